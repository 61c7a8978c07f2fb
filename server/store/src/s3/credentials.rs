//! The one source of credentials. Only its own environment variables are read, and it never falls back to another.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use corelane_core::config::{AccessKeys, CredentialSource, S3Config, parse_properties};
use corelane_core::limits::{STORE_CONNECT_MS_MAX, STORE_CREDENTIALS_AGE_MS_MAX, STORE_DOCUMENT_BYTES_MAX};
use corelane_core::remote::store::{StoreError, StoreFault};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key, AwsCredential, AwsCredentialProvider};
use object_store::client::HttpClient;
use object_store::{CredentialProvider, StaticCredentialProvider};
use url::Url;

use super::explain;
use super::guard::{Guard, address, is_metadata_address};
use crate::lane::Lane;
use crate::lock;

const INSTANCE_URL: &str = "http://169.254.169.254";
const ECS_URL: &str = "http://169.254.170.2";

/// Looks up an environment variable that is not empty.
pub(super) type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

pub(super) enum Source {
    Keys(AccessKeys),
    File(PathBuf),
    /// A service that gives temporary keys, with the options that make the crate's builder choose it.
    Service(Url, Vec<(Key, String)>),
}

impl Source {
    pub(super) fn find(config: &S3Config, variables: Variables<'_>) -> Result<Self, StoreError> {
        let required = |name: &str| {
            variables(name).ok_or_else(|| {
                denied(format!(
                    "the source that corelane.remote.credentials names needs the environment variable {name}; set it, \
                     or name another source"
                ))
            })
        };
        match &config.credentials {
            CredentialSource::Keys(keys) => Ok(Self::Keys(keys.clone())),
            CredentialSource::File(path) => Ok(Self::File(path.clone())),
            CredentialSource::Environment => Ok(Self::Keys(AccessKeys {
                key_id: required("AWS_ACCESS_KEY_ID")?,
                secret_key: required("AWS_SECRET_ACCESS_KEY")?,
                session_token: variables("AWS_SESSION_TOKEN"),
            })),
            CredentialSource::WebIdentity => {
                let url = variables("AWS_ENDPOINT_URL_STS").unwrap_or_else(|| config.token_service_url());
                let url = service_url(&url, "AWS_ENDPOINT_URL_STS", |_| false)?;
                let options = vec![
                    (Key::WebIdentityTokenFile, required("AWS_WEB_IDENTITY_TOKEN_FILE")?),
                    (Key::RoleArn, required("AWS_ROLE_ARN")?),
                    (Key::RoleSessionName, variables("AWS_ROLE_SESSION_NAME").unwrap_or_else(|| "corelane".to_owned())),
                    (Key::StsEndpoint, url.to_string()),
                ];
                Ok(Self::Service(url, options))
            }
            CredentialSource::Container => {
                const RELATIVE: &str = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI";
                const FULL: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
                if let Some(path) = variables(RELATIVE) {
                    let url = service_url(&format!("{ECS_URL}{path}"), RELATIVE, |_| path.starts_with('/'))?;
                    let path = url[url::Position::BeforePath..].to_owned();
                    return Ok(Self::Service(url, vec![(Key::ContainerCredentialsRelativeUri, path)]));
                }
                let is_local = |url: &Url| address(url).is_some_and(|ip| ip.is_loopback() || is_metadata_address(ip));
                let url = service_url(&required(FULL)?, FULL, is_local)?;
                let options = vec![
                    (Key::ContainerAuthorizationTokenFile, required("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")?),
                    (Key::ContainerCredentialsFullUri, url.to_string()),
                ];
                Ok(Self::Service(url, options))
            }
            CredentialSource::Instance => {
                let url = service_url(INSTANCE_URL, "the instance's address", |_| true)?;
                Ok(Self::Service(url, vec![(Key::MetadataEndpoint, INSTANCE_URL.to_owned())]))
            }
        }
    }

    pub(super) fn url(&self) -> Option<&Url> {
        match self {
            Self::Service(url, _) => Some(url),
            Self::Keys(_) | Self::File(_) => None,
        }
    }

    pub(super) fn provider(
        self,
        mut builder: AmazonS3Builder,
        network: &HttpClient,
    ) -> Result<AwsCredentialProvider, StoreError> {
        let mut token_file = None;
        let provider: AwsCredentialProvider = match self {
            Self::Keys(AccessKeys { key_id, secret_key, session_token }) => {
                Arc::new(StaticCredentialProvider::new(AwsCredential { key_id, secret_key, token: session_token }))
            }
            Self::File(path) => Arc::new(Reread::new(path, keys_in)),
            Self::Service(url, options) => {
                for (key, value) in options {
                    if key == Key::ContainerAuthorizationTokenFile {
                        token_file = Some(Reread::new(value.clone().into(), check_token));
                    }
                    builder = builder.with_config(key, value);
                }
                // The crate exports its providers only as a part of a store.
                let store = builder.with_http_connector(Guard::of_credentials(network.clone(), &url)).build();
                Arc::clone(store.map_err(explain)?.credentials())
            }
        };
        Ok(Arc::new(Checked { provider, token_file }))
    }
}

/// A token must not cross the network in plain text.
fn service_url(text: &str, name: &str, may_be_plain: impl Fn(&Url) -> bool) -> Result<Url, StoreError> {
    let is_safe = |url: &Url| url.scheme() == "https" || (url.scheme() == "http" && may_be_plain(url));
    let url = Url::parse(text).ok().filter(|url| is_safe(url) && url.as_str().parse::<hyper::Uri>().is_ok());
    url.ok_or_else(|| denied(format!("{name} must lead to an https URL, or to the agent of this container")))
}

/// The crate panics at a key or a token that does not fit into a header. This refuses them first.
#[derive(Debug)]
struct Checked {
    provider: AwsCredentialProvider,
    token_file: Option<Reread<()>>,
}

#[async_trait]
impl CredentialProvider for Checked {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        if let Some(token_file) = &self.token_file {
            token_file.get().await.map_err(wrapped)?;
        }
        let keys = self.provider.get_credential().await?;
        if !fits_header(&keys.key_id) || !keys.token.as_deref().is_none_or(fits_header) {
            return Err(wrapped(denied("the access key id or the session token has a character that none can have")));
        }
        Ok(keys)
    }
}

/// A small file that may be replaced at any time.
#[derive(Debug)]
struct Reread<T> {
    path: PathBuf,
    parse: fn(&str) -> Result<T, &'static str>,
    newest: std::sync::Mutex<Option<(Instant, Arc<T>)>>,
    lane: Lane,
}

impl<T> Reread<T> {
    fn new(path: PathBuf, parse: fn(&str) -> Result<T, &'static str>) -> Self {
        let lane = Lane::new(format!("reads of {}", path.display()), 1, STORE_CONNECT_MS_MAX);
        Self { path, parse, newest: Default::default(), lane }
    }

    async fn get(&self) -> Result<Arc<T>, StoreError> {
        let age_max = Duration::from_millis(STORE_CREDENTIALS_AGE_MS_MAX);
        if let Some((_, fresh)) = lock(&self.newest).as_ref().filter(|(read_at, _)| read_at.elapsed() < age_max) {
            return Ok(Arc::clone(fresh));
        }
        let path = self.path.clone();
        let text = self.lane.run_blocking(Box::new(move |_| read_text(&path))).await?;
        let parsed = (self.parse)(&text).map_err(|why| denied(format!("{} {why}", self.path.display())))?;
        Ok(Arc::clone(&lock(&self.newest).insert((Instant::now(), Arc::new(parsed))).1))
    }
}

#[async_trait]
impl CredentialProvider for Reread<AwsCredential> {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        self.get().await.map_err(wrapped)
    }
}

fn read_text(path: &Path) -> Result<String, StoreError> {
    let mut text = String::new();
    let read = std::fs::File::open(path).and_then(|file| file.take(STORE_DOCUMENT_BYTES_MAX).read_to_string(&mut text));
    read.map_err(|error| denied(format!("the credentials in {} cannot be read: {error}", path.display())))?;
    Ok(text)
}

/// The plugin's format: the names of the broker's settings, with or without their prefix.
fn keys_in(text: &str) -> Result<AwsCredential, &'static str> {
    let settings = parse_properties("", text).map_err(|_| "is not a properties file")?;
    let find = |name: &str| settings.iter().rfind(|setting| setting.name == name && !setting.value.is_empty());
    let get = |name: &str| Some(find(&format!("rsm.config.storage.{name}")).or_else(|| find(name))?.value.clone());
    Ok(AwsCredential {
        key_id: get("aws.access.key.id").ok_or("needs a line aws.access.key.id=...")?,
        secret_key: get("aws.secret.access.key").ok_or("needs a line aws.secret.access.key=...")?,
        token: get("aws.session.token"),
    })
}

fn check_token(text: &str) -> Result<(), &'static str> {
    if fits_header(text) { Ok(()) } else { Err("must hold only the token, without a line end") }
}

fn fits_header(text: &str) -> bool {
    text.bytes().all(|byte| byte == b' ' || byte.is_ascii_graphic())
}

fn denied(message: impl Into<String>) -> StoreError {
    StoreError::new(StoreFault::Denied, message)
}

fn wrapped(error: StoreError) -> object_store::Error {
    object_store::Error::Generic { store: "S3", source: Box::new(error) }
}
