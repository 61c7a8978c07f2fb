//! Turns a response that is no success into a fault and a remedy.
//!
//! A message takes only the error's code and the region from a response. The rest may repeat a key or a token.

use corelane_core::config::{CredentialSource, S3Config};
use corelane_core::remote::store::{StoreError, StoreFault};
use hyper::http::response::Parts;
use hyper::{Method, StatusCode};

const WORD_BYTES_MAX: usize = 64;

/// The codes of a body that does not match its checksum.
const DAMAGED: [&str; 3] = ["BadDigest", "InvalidDigest", "XAmzContentSHA256Mismatch"];
/// The codes that pass, whatever their status.
const PASSING: [&str; 4] = ["RequestTimeout", "InternalError", "SlowDown", "ServiceUnavailable"];

pub(super) fn is_error(document: &[u8]) -> bool {
    str::from_utf8(document).is_ok_and(|text| text.contains("<Error>") || text.contains("<Error "))
}

pub(super) struct Refusal<'a> {
    method: &'a Method,
    path: &'a str,
    status: StatusCode,
    /// S3's name of the error, or nothing.
    code: &'a str,
    /// The region that the store expects.
    region: Option<&'a str>,
}

impl<'a> Refusal<'a> {
    pub(super) fn new(method: &'a Method, path: &'a str, head: &'a Parts, document: &'a [u8]) -> Self {
        let document = str::from_utf8(document).unwrap_or_default();
        let element = |tag: &str| word(document.split_once(tag)?.1.split_once('<')?.0);
        let region = head.headers.get("x-amz-bucket-region").and_then(|value| word(value.to_str().ok()?));
        let code = element("<Code>").unwrap_or_default();
        Self { method, path, status: head.status, code, region: region.or_else(|| element("<Region>")) }
    }

    /// Whether the same request may succeed in a moment.
    pub(super) fn may_pass(&self) -> bool {
        self.status.is_server_error()
            || matches!(self.status.as_u16(), 408 | 429)
            || PASSING.contains(&self.code)
            || DAMAGED.contains(&self.code)
    }

    pub(super) fn of_bucket(&self, config: &S3Config) -> StoreError {
        let (fault, why) = self.cause(config);
        StoreError::new(fault, format!("{why} ({} for {} {})", self.answer(), self.method, self.path))
    }

    pub(super) fn of_credentials(&self, origin: &str) -> StoreError {
        let fault = if self.may_pass() { StoreFault::Unavailable } else { StoreFault::Denied };
        let remedy = "check the role, and corelane.remote.credentials";
        StoreError::new(fault, format!("{origin} gives no credentials ({}); {remedy}", self.answer()))
    }

    fn cause(&self, config: &S3Config) -> (StoreFault, String) {
        let S3Config { bucket, region, bucket_url, credentials, .. } = config;
        let check = |setting| match credentials {
            CredentialSource::Keys(_) => format!("check rsm.config.storage.aws.{setting}"),
            CredentialSource::File(path) => format!("check {}", path.display()),
            _ => "check the source that corelane.remote.credentials names".to_owned(),
        };
        let denied = |why| (StoreFault::Denied, why);
        match (self.status.as_u16(), self.code, self.region.filter(|expected| expected != region)) {
            (301 | 307 | 400, _, Some(expected)) => denied(format!(
                "the bucket {bucket} is in the region {expected}, not in {region}; correct rsm.config.storage.s3.region"
            )),
            (_, "AuthorizationHeaderMalformed" | "InvalidRegion" | "PermanentRedirect", _) => denied(format!(
                "the store does not accept the region {region} for {bucket}; correct rsm.config.storage.s3.region"
            )),
            (300..400, ..) => denied(format!(
                "{bucket_url} redirects, and no redirect is followed; correct rsm.config.storage.s3.endpoint.url"
            )),
            (_, "NoSuchBucket" | "InvalidBucketName", _) => (
                StoreFault::NoBucket,
                format!("the bucket {bucket} does not exist; create it, or correct rsm.config.storage.s3.bucket.name"),
            ),
            (404, code, _) if code == "NoSuchKey" || self.method == Method::HEAD => {
                (StoreFault::NotFound, format!("the bucket {bucket} has no such object"))
            }
            // A web server's 404 must not pass for an object that is deleted.
            (404, "", _) => (
                StoreFault::NoBucket,
                format!("{bucket_url} does not answer like a bucket; check rsm.config.storage.s3.endpoint.url"),
            ),
            (_, code, _) if DAMAGED.contains(&code) => (
                StoreFault::Unavailable,
                format!("the bytes were damaged on their way to {bucket_url}; check the network and any proxy"),
            ),
            (416, ..) => (StoreFault::Damaged, "the object is shorter than it should be".to_owned()),
            (_, "InvalidAccessKeyId", _) => {
                denied(format!("the store does not know the access key id; {}", check("access.key.id")))
            }
            (_, "SignatureDoesNotMatch", _) => {
                denied(format!("the secret key does not match the access key id; {}", check("secret.access.key")))
            }
            (_, "ExpiredToken" | "InvalidToken" | "TokenRefreshRequired", _) => {
                denied(format!("the session token is wrong or has expired; {}", check("session.token")))
            }
            (_, "RequestTimeTooSkewed", _) => {
                denied("the clock of this machine differs too much from the store's; synchronize it".to_owned())
            }
            (_, "InvalidObjectState", _) => {
                denied("the object is archived; restore it, and remove the lifecycle rule that archives".to_owned())
            }
            (401 | 403, ..) => denied(format!(
                "access to the bucket {bucket} is denied; check its name, and that the credentials have s3:GetObject, \
                 s3:PutObject, s3:DeleteObject, s3:AbortMultipartUpload and s3:ListBucket"
            )),
            _ => (StoreFault::Unavailable, format!("the store at {bucket_url} answers with an error")),
        }
    }

    fn answer(&self) -> String {
        format!("{} {}", self.status.as_u16(), self.code).trim_end().to_owned()
    }
}

fn word(text: &str) -> Option<&str> {
    let is_plain = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    (is_plain && (1..=WORD_BYTES_MAX).contains(&text.len())).then_some(text)
}
