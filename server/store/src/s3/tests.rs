//! The bucket on a recording network that has no sockets, and the real network against listeners on loopback.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use corelane_core::config::{S3Config, StoreBackend, StoreConfig};
use corelane_core::limits::{STORE_CREDENTIALS_AGE_MS_MAX, STORE_PART_BYTES};
use corelane_core::remote::store::{StoreError, StoreFault};
use hyper::{Request, Response};
use object_store::client::{HttpClient, HttpError, HttpRequest, HttpRequestBody, HttpResponse, HttpService};
use tempfile::NamedTempFile;

use super::guard::{Guard, origin};
use super::listing::without_foreign_keys;
use super::{Bucket, Network, Source};
use crate::lane::Lane;
use crate::tests::{batch, delete, get, put, upload};
use crate::{Backend, BlockingStore, Priority, Store, StoreThread};

const STORE: &str = "https://b.store.test";
const KEYS: [(&str, &str); 2] = [("aws.access.key.id", "of-settings"), ("aws.secret.access.key", "secret")];
const TEMPORARY: &str =
    r#"{"AccessKeyId":"of-agent","SecretAccessKey":"s","Token":"t","Expiration":"2999-01-01T00:00:00Z"}"#;
const ASSUMED: &str = "<R><AssumeRoleWithWebIdentityResult><Credentials><SessionToken>t</SessionToken>\
    <SecretAccessKey>s</SecretAccessKey><AccessKeyId>of-sts</AccessKeyId><Expiration>2999-01-01T00:00:00Z</Expiration>\
    </Credentials></AssumeRoleWithWebIdentityResult></R>";

type Script = fn(&HttpRequest) -> (u16, &'static str);

#[derive(Clone, Debug)]
struct Recorder {
    script: Script,
    requests: Arc<Mutex<Vec<HttpRequest>>>,
}

#[async_trait]
impl HttpService for Recorder {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (status, body) = (self.script)(&request);
        self.requests.lock().unwrap().push(request);
        let response = Response::builder().status(status).header("content-length", body.len()).header("etag", "e");
        Ok(response.header("location", "https://elsewhere.test/").body(body.to_owned().into()).unwrap())
    }
}

impl Recorder {
    fn new(script: Script) -> Self {
        Self { script, requests: Arc::default() }
    }

    fn seen(&self, show: fn(&HttpRequest) -> String) -> Vec<String> {
        self.requests.lock().unwrap().iter().map(show).collect()
    }

    fn origins(&self) -> Vec<String> {
        let mut origins = self.seen(origin);
        origins.dedup();
        origins
    }

    fn last_key_id(&self) -> String {
        let requests = self.requests.lock().unwrap();
        let header = requests.last().unwrap().headers()["authorization"].to_str().unwrap();
        header.split(['=', '/']).nth(1).unwrap().to_owned()
    }
}

fn config(settings: &[(&str, &str)], source: Option<&str>) -> S3Config {
    let usual = [("s3.bucket.name", "b"), ("s3.region", "r"), ("s3.endpoint.url", "https://store.test")];
    let plugin: BTreeMap<_, _> =
        usual.iter().chain(settings).map(|(name, value)| (format!("storage.{name}"), (*value).to_owned())).collect();
    let StoreBackend::S3(s3) = StoreConfig::parse(&plugin, source).unwrap().0.backend else { panic!("a directory") };
    *s3
}

fn open(network: impl HttpService, config: &S3Config, variables: &[(&str, &str)]) -> Result<BlockingStore, StoreError> {
    let variable = |name: &str| variables.iter().rfind(|(known, _)| *known == name).map(|(_, it)| (*it).to_owned());
    let bucket = Bucket::on(HttpClient::new(network), config, Source::find(config, &variable)?, || ())?;
    let store = Store { backend: Backend::Bucket(Arc::new(bucket)), pacer: Arc::default(), priority: Priority::NORMAL };
    StoreThread::start(store).map(BlockingStore)
}

fn with_keys(script: Script) -> (Recorder, BlockingStore) {
    let recorder = Recorder::new(script);
    (recorder.clone(), open(recorder, &config(&KEYS, None), &[]).unwrap())
}

fn file(text: &str) -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    std::fs::write(&file, text).unwrap();
    file
}

fn everyone_answers(request: &HttpRequest) -> (u16, &'static str) {
    match request.uri().path() {
        "/" => (200, ASSUMED),
        path if path.ends_with("/role") => (200, TEMPORARY),
        _ => (200, "role"),
    }
}

#[test]
fn each_source_contacts_only_its_own_service_and_never_falls_back() {
    let token = file("token");
    let token = token.path().to_str().unwrap();
    let keys = file("aws.access.key.id=of-file\nrsm.config.storage.aws.secret.access.key=s");
    let in_file = [("aws.credentials.file", keys.path().to_str().unwrap())];
    let all = [
        ("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "/role"),
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", "https://agent.test/role"),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", token),
        ("AWS_ACCESS_KEY_ID", "of-environment"),
        ("AWS_SECRET_ACCESS_KEY", "s"),
        ("AWS_WEB_IDENTITY_TOKEN_FILE", token),
        ("AWS_ROLE_ARN", "arn"),
        ("AWS_ENDPOINT_URL", "https://elsewhere.test"),
        ("HTTPS_PROXY", "http://proxy.test"),
    ];
    for (config, variables, service, key_id) in [
        (config(&KEYS, None), &all[..], None, "of-settings"),
        (config(&in_file, None), &all, None, "of-file"),
        (config(&[], Some("environment")), &all, None, "of-environment"),
        (config(&[], Some("web-identity")), &all, Some("https://sts.r.amazonaws.com"), "of-sts"),
        (config(&[], Some("container")), &all, Some("http://169.254.170.2"), "of-agent"),
        (config(&[], Some("container")), &all[1..], Some("https://agent.test"), "of-agent"),
        (config(&[], Some("instance")), &all, Some("http://169.254.169.254"), "of-agent"),
    ] {
        let working = Recorder::new(everyone_answers);
        open(working.clone(), &config, variables).unwrap().call(get("k", None)).unwrap();
        assert_eq!(working.origins(), Vec::from_iter(service.into_iter().chain([STORE])));
        assert_eq!(working.last_key_id(), key_id);

        let refusing = Recorder::new(|_| (403, ""));
        let error = open(refusing.clone(), &config, variables).unwrap().call(get("k", None)).unwrap_err();
        assert_eq!(error.fault, StoreFault::Denied, "{error}");
        assert_eq!(refusing.origins(), [service.unwrap_or(STORE)]);
    }
}

#[test]
fn an_incomplete_or_unsafe_source_contacts_nothing() {
    let recorder = Recorder::new(everyone_answers);
    let token = file("token\n");
    let token = ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", token.path().to_str().unwrap());
    let agent = |url| [("AWS_CONTAINER_CREDENTIALS_FULL_URI", url), token];
    let container = || config(&[], Some("container"));
    let at_metadata = [KEYS[0], KEYS[1], ("s3.endpoint.url", "http://169.254.169.254")];
    for (config, variables, expected) in [
        (config(&[], Some("environment")), &[][..], "AWS_ACCESS_KEY_ID"),
        (config(&[], Some("web-identity")), &[], "AWS_WEB_IDENTITY_TOKEN_FILE"),
        (container(), &[], "AWS_CONTAINER_CREDENTIALS_FULL_URI"),
        (container(), &agent("http://agent.test/role"), "https"),
        (container(), &agent("https://agent.test/role"), "line end"),
        (container(), &[("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "@elsewhere.test/")], "https"),
        (config(&[("aws.credentials.file", "/no/such/file")], None), &[], "/no/such/file"),
        (config(&[KEYS[0], KEYS[1], ("aws.session.token", "a\nb")], None), &[], "character"),
        (config(&at_metadata, None), &[], "metadata service"),
    ] {
        let error =
            open(recorder.clone(), &config, variables).and_then(|store| store.call(get("k", None))).unwrap_err();
        assert!(error.message.contains(expected), "{expected}: {error}");
    }
    assert_eq!(recorder.origins(), [""; 0]);
}

#[test]
fn the_guard_admits_one_origin() {
    let recorder = Recorder::new(everyone_answers);
    let guard = Guard::of_bucket(HttpClient::new(recorder.clone()), &STORE.parse().unwrap(), &config(&KEYS, None));
    let guard = guard.unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    for url in [STORE, "http://b.store.test", "https://b.store.test:1", "https://b.store.test@elsewhere.test"] {
        let request = Request::get(url).body(HttpRequestBody::empty()).unwrap();
        assert_eq!(runtime.block_on(guard.call(request)).is_ok(), url == STORE, "{url}");
    }
    assert_eq!(recorder.origins(), [STORE]);
}

#[test]
fn a_replaced_file_of_keys_is_read_again() {
    let keys = file("aws.access.key.id=old\naws.secret.access.key=s");
    let recorder = Recorder::new(everyone_answers);
    let config = config(&[("aws.credentials.file", keys.path().to_str().unwrap())], None);
    let store = open(recorder.clone(), &config, &[]).unwrap();
    store.call(get("k", None)).unwrap();
    std::fs::write(&keys, "aws.access.key.id=new\naws.secret.access.key=s").unwrap();
    std::thread::sleep(Duration::from_millis(STORE_CREDENTIALS_AGE_MS_MAX));
    store.call(get("k", None)).unwrap();
    assert_eq!(recorder.last_key_id(), "new");
}

#[test]
fn refusals_have_their_faults_and_remedies() {
    use StoreFault::{Damaged, Denied, NoBucket, NotFound, Unavailable};
    let table: [(Script, _, _, _); 10] = [
        (|_| (404, "<Code>NoSuchKey</Code>"), NotFound, "no such object", 1),
        (|_| (404, "<Code>NoSuchBucket</Code>"), NoBucket, "s3.bucket.name", 1),
        (|_| (404, "<html>"), NoBucket, "s3.endpoint.url", 1),
        (|_| (403, "<Code>InvalidAccessKeyId</Code><Key>of-settings</Key>"), Denied, "aws.access.key.id", 1),
        (|_| (403, "<Code>SignatureDoesNotMatch</Code>"), Denied, "aws.secret.access.key", 1),
        (|_| (403, "<Code>AccessDenied</Code>"), Denied, "s3:ListBucket", 1),
        (|_| (400, "<Code>AuthorizationHeaderMalformed</Code><Region>eu-1</Region>"), Denied, "region eu-1", 1),
        (|_| (302, ""), Denied, "no redirect is followed", 1),
        (|_| (416, ""), Damaged, "shorter", 1),
        (|_| (503, "<Code>SlowDown</Code>"), Unavailable, "503 SlowDown", 3),
    ];
    for (script, fault, expected, requests) in table {
        let (recorder, store) = with_keys(script);
        let error = store.call(get("k", None)).unwrap_err();
        assert!(error.message.contains(expected) && !error.message.contains("of-settings"), "{error}");
        assert_eq!((error.fault, recorder.seen(origin)), (fault, vec![STORE.to_owned(); requests]), "{error}");
        assert_eq!(store.call(delete("k")).is_ok(), fault == NotFound, "{error}");
    }
}

#[test]
fn an_object_of_another_length_is_no_success() {
    let (_, store) = with_keys(|_| (200, "short"));
    for call in [put("k"), upload("k", &batch(1), u64::MAX)] {
        let error = store.call(call).unwrap_err();
        assert!(error.message.contains("has 5 of the"), "{error}");
    }
}

#[test]
fn a_listing_leaves_out_the_keys_that_cannot_be_ours() {
    let entry = |key: &str| format!("<Contents><Key>{key}</Key></Contents>");
    let page = |keys: &[&str]| format!("<R>{}<Next>t</Next></R>", String::from_iter(keys.iter().map(|it| entry(it))));
    let all = page(&["a//b", "t/0/a.log", "/a.log", "a/../b", "a&#xA;", "a&#1;", "it&#39;s/a.log", "a/"]);
    assert_eq!(without_foreign_keys(all.as_bytes()), page(&["t/0/a.log", "it&#39;s/a.log"]));
}

#[test]
fn a_failed_upload_is_aborted_and_never_completed() {
    let segment = batch(STORE_PART_BYTES);
    let mut corrupt = segment.clone();
    corrupt[100] ^= 1;
    for (segment, fault) in [(segment, StoreFault::Denied), (corrupt, StoreFault::LocalFile)] {
        let (recorder, store) = with_keys(|request| match request.uri().query() {
            Some(query) if query.contains("partNumber=2") => (403, ""),
            _ => (200, "<R><UploadId>u</UploadId></R>"),
        });
        assert_eq!(store.call(upload("k", &segment, u64::MAX)).unwrap_err().fault, fault);
        let mut seen = recorder.seen(|request| format!("{} {}", request.method(), request.uri().query().unwrap()));
        seen.retain(|request| !request.starts_with("PUT"));
        assert_eq!(seen, ["POST uploads=", "DELETE uploadId=u"]);
    }
}

/// Answers on a single connection, a byte at a time, and then stays silent.
fn on_loopback(answer: &'static str, times: usize, silence_ms_max: u64) -> BlockingStore {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        let (mut socket, _) = listener.accept().unwrap();
        drop(listener);
        for _ in 0..times {
            assert!(socket.read(&mut [0; 4_096]).unwrap() > 0);
            answer.bytes().for_each(|byte| socket.write_all(&[byte]).unwrap());
        }
        let _ = socket.read_to_end(&mut Vec::new());
    });
    let network = Network::new(None, Lane::new(String::new(), 1, 1_000), silence_ms_max, || ());
    open(network, &config(&[KEYS[0], KEYS[1], ("s3.endpoint.url", &url)], None), &[]).unwrap()
}

#[test]
fn a_connection_is_used_again() {
    let store = on_loopback("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nab", 3, 60_000);
    for _ in 0..3 {
        assert_eq!(store.call(get("k", None)).unwrap(), "ab");
    }
}

#[test]
fn a_store_that_falls_silent_fails_the_call() {
    for answer in ["", "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\na"] {
        let error = on_loopback(answer, 1, 200).call(get("k", None)).unwrap_err();
        assert_eq!(error.fault, StoreFault::Unavailable, "{error}");
    }
}
