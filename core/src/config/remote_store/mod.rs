//! The object store of tiered storage, and the one source of its credentials.
//!
//! The settings are those of Aiven's plugin for Kafka, below `rsm.config.`. Without credentials, the plugin tries one
//! source after another, and at last the instance metadata service. Here the settings must name the source.
//!
//! No message repeats a value, because it may be a secret.

mod effects;

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::path::PathBuf;

use self::effects::{Effect, effect, source_of_class};

const BACKEND: &str = "storage.backend.class";
const ROOT: &str = "storage.root";
const KEY_PREFIX: &str = "key.prefix";
const BUCKET: &str = "storage.s3.bucket.name";
const REGION: &str = "storage.s3.region";
const ENDPOINT: &str = "storage.s3.endpoint.url";
const PATH_STYLE: &str = "storage.s3.path.style.access.enabled";
const STORAGE_CLASS: &str = "storage.s3.storage.class";
const KEY_ID: &str = "storage.aws.access.key.id";
const SECRET_KEY: &str = "storage.aws.secret.access.key";
const SESSION_TOKEN: &str = "storage.aws.session.token";
const CREDENTIALS_FILE: &str = "storage.aws.credentials.file";
const PROVIDER: &str = "storage.aws.credentials.provider.class";
const CERTIFICATE_CHECK: &str = "storage.aws.certificate.check.enabled";
const SOURCE: &str = "corelane.remote.credentials";

const DIRECTORY_CLASS: &str = "io.aiven.kafka.tieredstorage.storage.filesystem.FileSystemStorage";
const S3_CLASS: &str = "io.aiven.kafka.tieredstorage.storage.s3.S3Storage";
const ONLY_S3: &str = "Google's and Azure's own APIs are not supported. Use a directory, or a store with S3's API; \
    Google Cloud Storage offers one at https://storage.googleapis.com, with HMAC keys";

/// A setting's name without `rsm.config.`, and a message about it.
type Remark = (String, String);

/// Where remote segments are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreConfig {
    pub backend: StoreBackend,
    /// The beginning of every key (`rsm.config.key.prefix`).
    pub key_prefix: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreBackend {
    /// `rsm.config.storage.root`
    Directory(PathBuf),
    S3(Box<S3Config>),
}

/// A bucket of a store with S3's API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct S3Config {
    pub bucket: String,
    pub region: String,
    /// An object's URL is this, a slash and its key. The bucket is part of the host or of the path.
    pub bucket_url: String,
    /// The class of new objects, unless it is the bucket's default.
    pub storage_class: Option<String>,
    pub credentials: CredentialSource,
}

/// The only place where credentials are looked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CredentialSource {
    Keys(AccessKeys),
    /// A properties file with the keys, which may be replaced while the node runs.
    File(PathBuf),
    /// `AWS_ACCESS_KEY_ID` and its companions.
    Environment,
    /// A token file that the security token service exchanges for keys.
    WebIdentity,
    /// The agent of ECS, or of EKS Pod Identity.
    Container,
    /// The instance metadata service of EC2.
    Instance,
}

/// The keys that sign requests.
#[derive(Clone, PartialEq, Eq)]
pub struct AccessKeys {
    pub key_id: String,
    pub secret_key: String,
    pub session_token: Option<String>,
}

impl fmt::Debug for AccessKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

impl fmt::Display for StoreConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.backend {
            StoreBackend::Directory(root) => write!(f, "the directory {}", root.display()),
            StoreBackend::S3(s3) => write!(f, "the bucket {} at {}", s3.bucket, s3.bucket_url),
        }
    }
}

impl StoreConfig {
    /// Reads the settings of the plugin, named without `rsm.config.`, and the value of `corelane.remote.credentials`.
    /// Also returns the settings that have no effect, each with the reason.
    ///
    /// # Errors
    /// The first setting that is wrong or missing, and a message with the remedy.
    pub fn parse(plugin: &BTreeMap<String, String>, credentials: Option<&str>) -> Result<(Self, Vec<Remark>), Remark> {
        let given = Given(plugin);
        let credentials = credentials.map(str::trim).filter(|source| !source.is_empty());
        let is_s3 = given.names_s3()?;
        let mut notices = Vec::new();
        for (name, value) in plugin {
            match effect(name, value.trim()) {
                Effect::Refused(why) => return Err(remark(name, why)),
                Effect::Idle(why) => notices.push(remark(name, why)),
                Effect::OfS3 if !is_s3 => notices.push(remark(name, "the store is a directory")),
                Effect::OfDirectory if is_s3 => notices.push(remark(name, "the store is a bucket")),
                Effect::OfS3 if name == PROVIDER && given.overrules_class(credentials) => {
                    notices.push(remark(name, "other settings name the source of credentials"));
                }
                Effect::OfS3 | Effect::OfDirectory | Effect::Acts => {}
            }
        }
        let backend = if is_s3 {
            StoreBackend::S3(Box::new(given.s3(credentials)?))
        } else {
            notices.extend(credentials.map(|_| remark(SOURCE, "a directory needs no credentials")));
            StoreBackend::Directory(given.required(ROOT, "the directory for remote segments")?.into())
        };
        Ok((Self { backend, key_prefix: given.key_prefix()? }, notices))
    }

    /// Whether the value of a setting, named without `rsm.config.`, must be hidden. That of an unknown one must.
    #[must_use]
    pub fn is_secret(name: &str) -> bool {
        effects::is_secret(name)
    }
}

fn remark(name: &str, message: impl Into<String>) -> Remark {
    (name.to_owned(), message.into())
}

struct Given<'a>(&'a BTreeMap<String, String>);

impl Given<'_> {
    fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(|value| value.trim()).filter(|value| !value.is_empty())
    }

    fn required(&self, name: &str, what: &str) -> Result<&str, Remark> {
        self.get(name).ok_or_else(|| remark(name, format!("it is missing. Set it to {what}")))
    }

    /// A required value that becomes part of a URL.
    fn word(&self, name: &str, what: &str) -> Result<&str, Remark> {
        let value = self.required(name, what)?;
        if !is_word(value) {
            return Err(remark(name, format!("it must be {what}, of letters, digits, `.`, `-` and `_`")));
        }
        Ok(value)
    }

    fn names_s3(&self) -> Result<bool, Remark> {
        let has = |prefix: &str| self.0.keys().any(|name| name.starts_with(prefix));
        match self.get(BACKEND) {
            Some(S3_CLASS) => Ok(true),
            Some(DIRECTORY_CLASS) => Ok(false),
            Some(class) if class.ends_with(".GcsStorage") || class.ends_with(".AzureBlobStorage") => {
                Err(remark(BACKEND, ONLY_S3))
            }
            Some(_) => Err(remark(BACKEND, format!("the class is unknown. Use {S3_CLASS} or {DIRECTORY_CLASS}"))),
            None if self.get(ROOT).is_some() && has("storage.s3.") => {
                Err(remark(ROOT, "both a directory and a bucket are set. Remove the settings of one"))
            }
            None if self.get(ROOT).is_none() && !has("storage.") => {
                Err(remark(ROOT, format!("no store is set. Name a directory here, or a bucket in rsm.config.{BUCKET}")))
            }
            None => Ok(has("storage.s3.")),
        }
    }

    fn key_prefix(&self) -> Result<String, Remark> {
        let prefix = self.get(KEY_PREFIX).unwrap_or_default();
        // The last part goes on with the name of a topic.
        let mut folders = prefix.split('/').rev().skip(1);
        if folders.any(|folder| ["", ".", ".."].contains(&folder)) || prefix.contains(char::is_control) {
            let why = "it must not begin with `/`, or have `//`, a folder `.` or `..`, or a control character";
            return Err(remark(KEY_PREFIX, why));
        }
        Ok(prefix.to_owned())
    }

    fn s3(&self, source: Option<&str>) -> Result<S3Config, Remark> {
        let bucket = self.word(BUCKET, "the name of the bucket")?;
        let region = self.word(REGION, "the bucket's region, such as us-east-1")?;
        let storage_class = self.get(STORAGE_CLASS).filter(|class| *class != "STANDARD");
        if storage_class.is_some_and(|class| !is_word(class) || ["GLACIER", "DEEP_ARCHIVE"].contains(&class)) {
            let why = "it must be a class that can be read at once, such as STANDARD or INTELLIGENT_TIERING";
            return Err(remark(STORAGE_CLASS, why));
        }
        Ok(S3Config {
            bucket: bucket.to_owned(),
            region: region.to_owned(),
            bucket_url: self.bucket_url(bucket, region)?,
            storage_class: storage_class.map(str::to_owned),
            credentials: self.credentials(source)?,
        })
    }

    fn bucket_url(&self, bucket: &str, region: &str) -> Result<String, Remark> {
        let of_amazon = format!("https://s3.{region}.{}", amazon_domain(region));
        let endpoint = self.get(ENDPOINT).unwrap_or(&of_amazon).trim_end_matches('/');
        let Some((scheme, rest, host)) = split_url(endpoint) else {
            return Err(remark(ENDPOINT, "it must be a URL like https://host:port, in ASCII, without user or query"));
        };
        let is_address = host.parse::<IpAddr>().is_ok();
        // A certificate for `*.host` does not cover a bucket with a dot.
        let is_label = bucket.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
        let in_path = match self.get(PATH_STYLE).map(str::to_ascii_lowercase).as_deref() {
            None => is_address || !is_label || !host.contains('.'),
            Some("true") => true,
            Some("false") => is_address || !is_label,
            Some(_) => return Err(remark(PATH_STYLE, "it must be true or false")),
        };
        Ok(if in_path { format!("{endpoint}/{bucket}") } else { format!("{scheme}://{bucket}.{rest}") })
    }

    fn overrules_class(&self, named: Option<&str>) -> bool {
        named.is_some() || [KEY_ID, CREDENTIALS_FILE].iter().any(|name| self.get(name).is_some())
    }

    fn credentials(&self, named: Option<&str>) -> Result<CredentialSource, Remark> {
        let has_keys = [KEY_ID, SECRET_KEY, SESSION_TOKEN].iter().any(|name| self.get(name).is_some());
        let implied = match (has_keys, self.get(CREDENTIALS_FILE)) {
            (true, Some(_)) => return Err(remark(CREDENTIALS_FILE, "keys are set too. Keep either them or the file")),
            (true, None) => Some("keys"),
            (false, Some(_)) => Some("file"),
            (false, None) => None,
        };
        if let (Some(named), Some(implied)) = (named, implied)
            && named != implied
        {
            let why =
                format!("rsm.config.storage.aws.* sets the source `{implied}`. Name that, or remove those settings");
            return Err(remark(SOURCE, why));
        }
        let sources = "keys, file, environment, web-identity, container or instance";
        match named.or(implied).or_else(|| source_of_class(self.get(PROVIDER)?)) {
            Some("keys") => Ok(CredentialSource::Keys(AccessKeys {
                key_id: self.required(KEY_ID, "the id of the access key")?.to_owned(),
                secret_key: self.required(SECRET_KEY, "the secret of the access key")?.to_owned(),
                session_token: self.get(SESSION_TOKEN).map(str::to_owned),
            })),
            Some("file") => Ok(CredentialSource::File(self.required(CREDENTIALS_FILE, "a file with the keys")?.into())),
            Some("environment") => Ok(CredentialSource::Environment),
            Some("web-identity") => Ok(CredentialSource::WebIdentity),
            Some("container") => Ok(CredentialSource::Container),
            Some("instance") => Ok(CredentialSource::Instance),
            Some(_) => Err(remark(SOURCE, format!("it must be {sources}"))),
            None => Err(remark(
                SOURCE,
                format!(
                    "the bucket has no source of credentials, and none is tried by default. Set rsm.config.{KEY_ID} \
                     and rsm.config.{SECRET_KEY}, or set {SOURCE} to {sources}"
                ),
            )),
        }
    }
}

impl S3Config {
    /// The security token service of the bucket's region.
    #[must_use]
    pub fn token_service_url(&self) -> String {
        format!("https://sts.{}.{}", self.region, amazon_domain(&self.region))
    }
}

fn amazon_domain(region: &str) -> &'static str {
    if region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" }
}

fn is_word(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte))
}

/// The scheme of a plain URL, all that follows it, and its host.
fn split_url(url: &str) -> Option<(&str, &str, &str)> {
    let (scheme, rest) = url.split_once("://").filter(|(scheme, _)| ["http", "https"].contains(scheme))?;
    let mut parts = rest.split('/');
    let authority = parts.next()?;
    let (host, port) = match authority.strip_prefix('[') {
        Some(bracketed) => bracketed.split_once(']').filter(|(host, _)| host.parse::<IpAddr>().is_ok())?,
        None => Some(authority.split_at(authority.find(':').unwrap_or(authority.len())))
            .filter(|(host, _)| is_word(host))?,
    };
    let is_port = port.is_empty() || port.strip_prefix(':').is_some_and(|port| port.parse::<u16>().is_ok());
    (is_port && parts.all(is_word)).then_some((scheme, rest, host))
}

#[cfg(test)]
mod tests;
