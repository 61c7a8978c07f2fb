//! Makes sure that a bucket has the bytes that were sent.
//!
//! Each object and part has a `Content-MD5`, because some stores ignore the SHA-256 in a request's signature.
//! A store may ignore that header too. So a write counts only if its ETag is that MD5, or else once it is read back.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use corelane_core::limits::STORE_STEP_BYTES;
use corelane_core::remote::store::{StoreError, StoreFault};
use hyper::HeaderMap;
use hyper::header::HeaderValue;
use object_store::aws::AmazonS3;
use object_store::path::Path;
use object_store::{ClientOptions, GetOptions, ObjectStore, PutPayload};

use super::guard::ForWrite;
use super::{Bucket, explain};
use crate::unavailable;

/// The length and the MD5 of an object or a part.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Digest {
    bytes: u64,
    md5: [u8; 16],
}

impl Digest {
    pub(super) fn of(contents: &PutPayload, pause: fn()) -> Self {
        let mut context = md5::Context::new();
        for step in contents.iter().flat_map(|piece| piece.chunks(STORE_STEP_BYTES)) {
            context.consume(step);
            pause();
        }
        Self { bytes: contents.content_length() as u64, md5: context.finalize().0 }
    }

    /// With encryption by a key service, and in some stores, an ETag is no MD5.
    pub(super) fn is_confirmed_by(&self, etag: &str) -> bool {
        etag.trim_matches('"').eq_ignore_ascii_case(&format!("{:x}", md5::Digest(self.md5)))
    }
}

impl Bucket {
    /// A client for one write. The crate signs its default headers, and takes no others.
    pub(super) fn client_for(&self, digest: &Digest) -> Result<AmazonS3, StoreError> {
        let value = HeaderValue::try_from(STANDARD.encode(digest.md5)).map_err(|it| unavailable(it.to_string()))?;
        let mut headers = HeaderMap::new();
        headers.insert("content-md5", value);
        self.builder
            .clone()
            .with_client_options(ClientOptions::new().with_default_headers(headers))
            .build()
            .map_err(explain)
    }

    pub(super) async fn put_whole(&self, path: &Path, contents: PutPayload) -> Result<(), StoreError> {
        let digest = Digest::of(&contents, self.pause);
        let client = self.client_for(&digest)?;
        let stored = client.put_opts(path, contents, self.attributes.clone().into()).await.map_err(explain)?;
        self.confirm(path, &[digest], stored.e_tag.is_some_and(|etag| digest.is_confirmed_by(&etag))).await
    }

    /// Checks the length of an object, and reads its parts back unless the store has confirmed them.
    pub(super) async fn confirm(&self, path: &Path, parts: &[Digest], are_confirmed: bool) -> Result<(), StoreError> {
        let mut options = GetOptions::default();
        options.extensions.insert(ForWrite);
        let bytes: u64 = parts.iter().map(|part| part.bytes).sum();
        let head = self.s3.get_opts(path, GetOptions { head: true, ..options.clone() }).await;
        match head.map(|object| object.meta.size).map_err(explain) {
            Ok(size) if size == bytes => {}
            Ok(size) => return Err(unavailable(format!("the store has {size} of the {bytes} bytes of {path}"))),
            Err(error) if error.fault == StoreFault::NotFound => {
                return Err(unavailable(format!("the store has accepted {path}, but does not have it")));
            }
            Err(error) => return Err(error),
        }
        let mut start = 0;
        for part in parts.iter().filter(|_| !are_confirmed) {
            let range = start..start + part.bytes;
            start = range.end;
            let read = self.download(path, Some(range), part.bytes, &options).await;
            let read = read.map_err(|error| unavailable(format!("{path} cannot be read back: {error}")))?;
            if Digest::of(&read.into(), self.pause) != *part {
                return Err(unavailable(format!(
                    "{path} came back with other bytes than were written; check the store, the network and any proxy"
                )));
            }
        }
        Ok(())
    }
}
