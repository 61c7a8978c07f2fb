//! Uploads a segment to a bucket. A thread of its own reads and hashes each part, and the store's thread sends it.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use corelane_core::limits::{STORE_PART_BYTES, STORE_STEP_BYTES};
use corelane_core::remote::store::StoreError;
use futures_util::FutureExt;
use object_store::PutPayload;
use object_store::multipart::{MultipartStore, PartId};
use object_store::path::Path;
use tokio::runtime::Handle;
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::JoinHandle;

use super::confirm::Digest;
use super::{Bucket, explain};
use crate::lane::Progress;
use crate::segment::Segment;
use crate::unavailable;

/// A wait for the network is reported as progress this often. Requests have timeouts of their own.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

pub(super) fn run(bucket: &Arc<Bucket>, path: &Path, segment: Segment, progress: &Progress) -> Result<(), StoreError> {
    let bytes = segment.bytes;
    let mut upload =
        Upload { bucket, path, segment, progress, sending: Vec::new(), sent: Vec::new(), digests: Vec::new() };
    if bytes <= STORE_PART_BYTES as u64 {
        let (contents, _memory) = upload.read_part()?;
        return upload.wait(bucket.put_whole(path, contents));
    }
    let id = upload.wait(bucket.s3.create_multipart_opts(path, bucket.attributes.clone().into())).map_err(explain)?;
    let uploaded = upload.send_parts(&id).and_then(|parts| {
        let are_confirmed =
            parts.iter().zip(&upload.digests).all(|(it, digest)| digest.is_confirmed_by(&it.content_id));
        let joined = upload.wait(bucket.s3.complete_multipart(path, &id, parts)).map_err(explain);
        // If the answer was lost, the repeated request finds no upload. The object may also be an earlier attempt's.
        let _memory = upload.wait(bucket.parts.acquire()).map_err(|_| ended())?;
        let confirmed = upload.wait(bucket.confirm(path, &upload.digests, are_confirmed && joined.is_ok()));
        confirmed.map_err(|error| joined.err().unwrap_or(error))
    });
    if uploaded.is_err() {
        upload.sending.iter().for_each(JoinHandle::abort);
        // If this fails too, the bucket's lifecycle rule removes the parts.
        let _ = upload.wait(bucket.s3.abort_multipart(path, &id));
    }
    uploaded
}

struct Upload<'a> {
    bucket: &'a Arc<Bucket>,
    path: &'a Path,
    segment: Segment,
    progress: &'a Progress,
    /// The parts that follow `sent`, in order.
    sending: Vec<JoinHandle<Result<PartId, StoreError>>>,
    sent: Vec<PartId>,
    /// Those of all parts so far.
    digests: Vec<Digest>,
}

impl Upload<'_> {
    fn send_parts(&mut self, id: &str) -> Result<Vec<PartId>, StoreError> {
        while !self.segment.is_read() {
            let (contents, memory) = self.read_part()?;
            while self.sending.first().is_some_and(JoinHandle::is_finished) {
                self.collect_first()?;
            }
            self.send_part(id.to_owned(), contents, memory)?;
        }
        while !self.sending.is_empty() {
            self.collect_first()?;
        }
        Ok(std::mem::take(&mut self.sent))
    }

    fn read_part(&mut self) -> Result<(PutPayload, OwnedSemaphorePermit), StoreError> {
        let memory = self.wait(Arc::clone(&self.bucket.parts).acquire_owned()).map_err(|_| ended())?;
        let mut steps = Vec::new();
        while !self.segment.is_read() && steps.len() < STORE_PART_BYTES / STORE_STEP_BYTES {
            let mut buffer = Vec::new();
            self.segment.read_step(&mut buffer, self.progress)?;
            steps.push(Bytes::from(buffer));
        }
        Ok((steps.into_iter().collect(), memory))
    }

    fn send_part(&mut self, id: String, contents: PutPayload, memory: OwnedSemaphorePermit) -> Result<(), StoreError> {
        let index = self.sent.len() + self.sending.len();
        let digest = Digest::of(&contents, self.bucket.pause);
        let client = self.bucket.client_for(&digest)?;
        self.digests.push(digest);
        let path = self.path.clone();
        let mut send = Box::pin(async move {
            let _memory = memory;
            client.put_part(&path, &id, index, contents).await.map_err(explain)
        });
        // The first poll hashes the part. On the store's thread, that would delay reads by milliseconds.
        let ended = send.as_mut().now_or_never();
        self.sending.push(tokio::spawn(async move {
            match ended {
                Some(result) => result,
                None => send.await,
            }
        }));
        Ok(())
    }

    fn collect_first(&mut self) -> Result<(), StoreError> {
        let first = self.sending.remove(0);
        let part = self.wait(first).map_err(|_| ended())??;
        self.sent.push(part);
        Ok(())
    }

    fn wait<T>(&self, future: impl Future<Output = T>) -> T {
        let mut future = pin!(future);
        loop {
            match Handle::current().block_on(tokio::time::timeout(REPORT_INTERVAL, &mut future)) {
                Ok(output) => return output,
                Err(_) => drop(self.progress.step()),
            }
        }
    }
}

fn ended() -> StoreError {
    unavailable("the upload has ended early")
}
