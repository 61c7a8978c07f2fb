//! A bucket with S3's API. The crate `object_store` builds and signs the requests.
//!
//! ```text
//! Bucket ──▶ object_store ──▶ guard (admits, repeats, explains) ──▶ network
//!                 └── credentials ──▶ guard
//! ```
//!
//! The builder of that crate falls back to the instance metadata service. So it always gets its credentials from
//! `credentials`, and the guard admits no host that the settings do not name.

mod confirm;
mod credentials;
mod guard;
mod listing;
mod network;
mod refusal;
mod signing;
#[cfg(test)]
mod tests;
mod upload;
mod watched;

use std::error::Error;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use corelane_core::config::S3Config;
use corelane_core::limits::{
    STORE_CONNECT_MS_MAX, STORE_PARTS_MAX, STORE_READS_MAX, STORE_RESUMES_MAX, STORE_SILENCE_MS_MAX, STORE_SYNC_MS_MAX,
    STORE_THREADS_MAX, STORE_UPLOADS_MAX, STORE_WRITES_MAX,
};
use corelane_core::remote::store::{StoreError, StoreFault};
use futures_util::TryStreamExt;
use object_store::aws::{AmazonS3, AmazonS3Builder};
use object_store::client::HttpClient;
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;
use object_store::{Attribute, Attributes, GetOptions, ObjectStore, ObjectStoreExt, RetryConfig};
use tokio::sync::Semaphore;
use url::Url;

use self::credentials::{Source, Variables};
use self::guard::Guard;
use self::network::Network;
use self::signing::Signing;
use crate::lane::Lane;
use crate::segment::Segment;
use crate::{bytes_to_read, unavailable};

/// A message keeps this much of an error that is not ours.
const FOREIGN_CHARACTERS_MAX: usize = 300;

pub(crate) struct Bucket {
    s3: AmazonS3,
    /// It has built `s3`.
    builder: AmazonS3Builder,
    pause: fn(),
    /// Those of each new object.
    attributes: Attributes,
    reads: Lane,
    writes: Lane,
    uploads: Lane,
    /// One permit for each part in memory.
    parts: Arc<Semaphore>,
}

impl Bucket {
    pub(crate) fn open(config: &S3Config, pause: fn()) -> Result<Self, StoreError> {
        let variables = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
        let source = Source::find(config, &variables)?;
        let has_tls =
            config.bucket_url.starts_with("https:") || source.url().is_some_and(|url| url.scheme() == "https");
        let tls = has_tls.then(|| network::tls(&variables as Variables<'_>)).transpose()?;
        let lookups = Lane::new("name lookups".to_owned(), STORE_THREADS_MAX, STORE_CONNECT_MS_MAX);
        Self::on(HttpClient::new(Network::new(tls, lookups, STORE_SILENCE_MS_MAX, pause)), config, source, pause)
    }

    fn on(network: HttpClient, config: &S3Config, source: Source, pause: fn()) -> Result<Self, StoreError> {
        let url = Url::parse(&config.bucket_url).map_err(|error| {
            StoreError::new(StoreFault::NoBucket, format!("rsm.config.storage.s3.endpoint.url is no URL: {error}"))
        })?;
        let builder = AmazonS3Builder::new()
            .with_bucket_name(&config.bucket)
            .with_region(&config.region)
            // With this option, the endpoint is taken as it is, wherever it names the bucket.
            .with_virtual_hosted_style_request(true)
            .with_endpoint(url.as_str().trim_end_matches('/'))
            // Some stores lack it.
            .with_disable_bulk_delete(true)
            // The guard repeats requests.
            .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() })
            .with_crypto_provider(Arc::new(Signing { pause }));
        let credentials = source.provider(builder.clone(), &network)?;
        let guard = Guard::of_bucket(network, &url, config)?;
        let builder = builder.with_credentials(credentials).with_http_connector(guard);
        let s3 = builder.clone().build().map_err(explain)?;
        let lane =
            |calls, max, patience_ms| Lane::new(format!("{calls} the bucket {}", config.bucket), max, patience_ms);
        Ok(Self {
            s3,
            builder,
            pause,
            attributes: config.storage_class.iter().map(|class| (Attribute::StorageClass, class.clone())).collect(),
            reads: lane("reads from", STORE_READS_MAX, STORE_SILENCE_MS_MAX),
            writes: lane("writes to", STORE_WRITES_MAX, STORE_SILENCE_MS_MAX),
            uploads: lane("uploads to", STORE_UPLOADS_MAX, STORE_SYNC_MS_MAX),
            parts: Arc::new(Semaphore::new(STORE_PARTS_MAX)),
        })
    }

    pub(crate) async fn get(&self, key: &str, range: Option<Range<u64>>, bytes_max: u64) -> Result<Bytes, StoreError> {
        self.reads.run(self.download(&path(key)?, range, bytes_max, &GetOptions::default())).await
    }

    /// Resumes an answer that breaks off, unless the object has changed.
    async fn download(
        &self,
        path: &Path,
        range: Option<Range<u64>>,
        bytes_max: u64,
        usual: &GetOptions,
    ) -> Result<Bytes, StoreError> {
        // HTTP has no empty range.
        let head = range.as_ref().is_some_and(Range::is_empty);
        let options = GetOptions { head, range: range.clone().filter(|_| !head).map(Into::into), ..usual.clone() };
        let mut object = self.s3.get_opts(path, options).await.map_err(explain)?;
        let first = object.meta.clone();
        let bytes = bytes_to_read(path.as_ref(), first.size, range.as_ref(), bytes_max)?;
        let start = range.map_or(0, |range| range.start);
        let mut contents = Vec::with_capacity(bytes);
        let mut resumes = 0;
        loop {
            let before = contents.len();
            let mut pieces = object.into_stream();
            let failure = loop {
                match pieces.try_next().await {
                    Ok(Some(piece)) if piece.len() <= bytes - contents.len() => contents.extend_from_slice(&piece),
                    Ok(Some(_)) => {
                        return Err(unavailable(format!("the store sent more of {path} than its {bytes} bytes")));
                    }
                    _ if contents.len() == bytes => return Ok(contents.into()),
                    Ok(None) => {
                        break unavailable(format!("the store sent {} of {bytes} bytes of {path}", contents.len()));
                    }
                    Err(error) => break explain(error),
                }
            };
            if resumes == STORE_RESUMES_MAX || (resumes > 0 && contents.len() == before) {
                return Err(failure);
            }
            resumes += 1;
            let rest = start + contents.len() as u64..start + bytes as u64;
            let options = GetOptions { range: Some(rest.into()), ..usual.clone() };
            object = self.s3.get_opts(path, options).await.map_err(explain)?;
            if object.meta.size != first.size || object.meta.e_tag != first.e_tag {
                return Err(failure);
            }
        }
    }

    pub(crate) async fn put(&self, key: &str, contents: Bytes) -> Result<(), StoreError> {
        self.writes.run(self.put_whole(&path(key)?, contents.into())).await
    }

    pub(crate) async fn upload(self: &Arc<Self>, key: String, segment: Segment) -> Result<(), StoreError> {
        let bucket = Arc::clone(self);
        let path = path(&key)?;
        self.uploads.run_blocking(Box::new(move |progress| upload::run(&bucket, &path, segment, progress))).await
    }

    pub(crate) async fn delete(&self, keys: &[String]) -> Result<(), StoreError> {
        for key in keys {
            let path = path(key)?;
            let delete = async {
                match self.s3.delete(&path).await.map_err(explain) {
                    Err(error) if error.fault == StoreFault::NotFound => Ok(()),
                    other => other,
                }
            };
            self.writes.run(delete).await?;
        }
        Ok(())
    }

    pub(crate) async fn list(&self, prefix: &str, enough: usize) -> Result<Vec<(String, u64)>, StoreError> {
        let mut objects = Vec::new();
        let mut page_token = None;
        loop {
            let options = PaginatedListOptions { page_token: page_token.clone(), ..Default::default() };
            let page = self.s3.list_paginated(Some(prefix), options).await.map_err(explain)?;
            objects.extend(page.result.objects.into_iter().map(|object| (object.location.into(), object.size)));
            match page.page_token.filter(|token| !token.is_empty() && objects.len() < enough) {
                None => return Ok(objects),
                next if next == page_token => return Err(unavailable("the store repeats a page of its listing")),
                next => page_token = next,
            }
        }
    }
}

/// `Path::from` would escape some characters, and the plugin does not.
fn path(key: &str) -> Result<Path, StoreError> {
    Path::parse(key).map_err(|error| StoreError::new(StoreFault::Damaged, error.to_string()))
}

/// Finds the error that the guard or a source of credentials has put inside the crate's.
fn explain(error: object_store::Error) -> StoreError {
    let mut causes = std::iter::successors(Some(&error as &(dyn Error + 'static)), |&cause| cause.source());
    causes.find_map(|cause| cause.downcast_ref::<StoreError>()).cloned().unwrap_or_else(|| {
        let text: String = error.to_string().chars().take(FOREIGN_CHARACTERS_MAX).collect();
        unavailable(text.replace(char::is_control, " "))
    })
}
