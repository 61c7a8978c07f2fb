//! The object store of tiered storage: a directory, or a bucket with S3's API.
//!
//! One thread with a tokio runtime takes all calls of a node. Work that can block runs on a few more threads. Reads,
//! small writes and uploads each have a lane of their own, so a paced upload delays no read. A store that hangs
//! fills its lanes, and then calls fail; no thread is added, and none is waited for at a stop.

mod checksums;
mod direct_read;
mod directory;
mod lane;
mod pace;
mod range_buffers;
mod s3;
mod segment;
#[cfg(test)]
mod tests;
mod thread;

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use corelane_core::config::{StoreBackend, StoreConfig};
use corelane_core::remote::store::{StoreCall, StoreError, StoreFault};

use self::directory::Directory;
use self::pace::Pacer;
use self::s3::Bucket;
use self::segment::{Segment, SegmentFile};
pub use self::thread::{BlockingStore, StoreThread};

/// Set by a caller that no longer waits. An upload then ends at its next step.
pub type Cancelled = Arc<AtomicBool>;

/// How the store's threads leave the cores to the shards.
#[derive(Clone, Copy, Debug)]
pub struct Priority {
    /// Runs first on each thread.
    pub at_start: fn(),
    /// Runs between two pieces of long work.
    pub pause: fn(),
}

impl Priority {
    /// For a process without shards.
    pub const NORMAL: Self = Self { at_start: || (), pause: || () };
}

/// A store that is ready for calls, and has no thread yet.
pub struct Store {
    backend: Backend,
    pacer: Arc<Pacer>,
    priority: Priority,
}

enum Backend {
    Directory(Box<Directory>),
    Bucket(Arc<Bucket>),
}

impl Store {
    /// Reads the environment variables of the named source of credentials, and the trusted certificates. It contacts
    /// nothing.
    ///
    /// # Errors
    /// One of them is missing or unusable.
    pub fn open(config: &StoreConfig, priority: Priority) -> Result<Self, StoreError> {
        let backend = match &config.backend {
            StoreBackend::Directory(root) => Backend::Directory(Box::new(Directory::new(root))),
            StoreBackend::S3(s3) => Backend::Bucket(Arc::new(Bucket::open(s3, priority.pause)?)),
        };
        Ok(Self { backend, pacer: Arc::default(), priority })
    }

    async fn call(&self, call: StoreCall<SegmentFile>, cancelled: Cancelled) -> Result<Bytes, StoreError> {
        let done = match call {
            StoreCall::Get { key, range, bytes_max } => {
                check_key(&key)?;
                return match &self.backend {
                    Backend::Directory(directory) => directory.get(key, range, bytes_max).await,
                    Backend::Bucket(bucket) => bucket.get(&key, range, bytes_max).await,
                };
            }
            StoreCall::Put { key, contents } => {
                check_key(&key)?;
                match &self.backend {
                    Backend::Directory(directory) => directory.put(key, contents).await,
                    Backend::Bucket(bucket) => bucket.put(&key, contents).await,
                }
            }
            StoreCall::Upload { key, file, bytes, offsets, pace } => {
                check_key(&key)?;
                let segment = Segment::new(file, bytes, offsets, self.pacer.at(pace), cancelled, self.priority.pause);
                match &self.backend {
                    Backend::Directory(directory) => directory.upload(key, segment).await,
                    Backend::Bucket(bucket) => bucket.upload(key, segment).await,
                }
            }
            StoreCall::Delete { keys } => {
                keys.iter().try_for_each(|key| check_key(key))?;
                match &self.backend {
                    Backend::Directory(directory) => directory.delete(keys).await,
                    Backend::Bucket(bucket) => bucket.delete(&keys).await,
                }
            }
        };
        done.map(|()| Bytes::new())
    }

    /// It may end once it has `enough` objects.
    async fn list(&self, prefix: String, enough: usize) -> Result<Vec<(String, u64)>, StoreError> {
        if let Some((folder, _)) = prefix.rsplit_once('/') {
            check_key(folder)?;
        }
        let mut objects = match &self.backend {
            Backend::Directory(directory) => directory.list(prefix, enough).await?,
            Backend::Bucket(bucket) => bucket.list(&prefix, enough).await?,
        };
        objects.sort_unstable();
        Ok(objects)
    }
}

/// A key may come from a record of the metadata topic, and must not lead out of the store.
fn check_key(key: &str) -> Result<(), StoreError> {
    if key.split('/').any(|part| ["", ".", ".."].contains(&part)) || key.contains(char::is_control) {
        return Err(StoreError::new(StoreFault::Damaged, format!("{key:?} cannot be the key of an object")));
    }
    Ok(())
}

/// The bytes that a read takes from an object of `size`.
fn bytes_to_read(
    key: &str,
    size: u64,
    range: Option<&std::ops::Range<u64>>,
    bytes_max: u64,
) -> Result<usize, StoreError> {
    let damaged = |why| Err(StoreError::new(StoreFault::Damaged, format!("the object {key} {why}")));
    let bytes = match range {
        Some(range) if range.end > size => return damaged(format!("has {size} bytes, and should have {}", range.end)),
        Some(range) => range.end.saturating_sub(range.start),
        None => size,
    };
    match usize::try_from(bytes) {
        Ok(fitting) if bytes <= bytes_max => Ok(fitting),
        _ => damaged(format!("has {bytes} bytes to read, and the limit is {bytes_max}")),
    }
}

fn unavailable(message: impl Into<String>) -> StoreError {
    StoreError::new(StoreFault::Unavailable, message)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
