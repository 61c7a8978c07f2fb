//! The thread of the store, and the two ways to call it: with a callback from a shard, and blocking from a command.

use std::fs::File;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use corelane_core::config::StoreConfig;
use corelane_core::limits::STORE_THREADS_MAX;
use corelane_core::remote::store::{StoreCall, StoreError};
use futures_util::future::BoxFuture;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

use crate::segment::SegmentFile;
use crate::{Cancelled, Priority, Store, unavailable};

/// A directory has threads for reads, small writes and uploads; a bucket for name lookups, credentials and uploads.
const LANES: usize = 3;

/// A running store. Dropping it abandons the calls, and waits for nothing.
pub struct StoreThread {
    store: Arc<Store>,
    runtime: Handle,
    _stop: oneshot::Sender<()>,
}

impl StoreThread {
    /// All threads of the store inherit the cores and the blocked signals of the caller.
    ///
    /// # Errors
    /// The thread or its runtime cannot be made.
    pub fn start(store: Store) -> Result<Self, StoreError> {
        let failed = |error| unavailable(format!("the thread of the object store could not be started: {error}"));
        let at_start = store.priority.at_start;
        let runtime = Builder::new_current_thread()
            .enable_all()
            .max_blocking_threads(LANES * STORE_THREADS_MAX)
            .thread_name("corelane-object")
            .on_thread_start(at_start)
            // Tokio panics if it has no blocking thread and the system refuses one. So the first one stays.
            .thread_keep_alive(Duration::from_secs(u32::MAX.into()))
            .build()
            .map_err(failed)?;
        let handle = runtime.handle().clone();
        let (stop, stopped) = oneshot::channel();
        let run = move || {
            at_start();
            runtime.spawn_blocking(|| ());
            let _ = runtime.block_on(stopped);
            runtime.shutdown_background();
        };
        thread::Builder::new().name("corelane-store".to_owned()).spawn(run).map_err(failed)?;
        Ok(Self { store: Arc::new(store), runtime: handle, _stop: stop })
    }

    /// Begins a call. `answer` runs on the store's thread.
    pub fn submit<F: AsRef<File> + Send + Sync + 'static>(
        &self,
        call: StoreCall<F>,
        cancelled: Cancelled,
        answer: Box<dyn FnOnce(Result<Bytes, StoreError>) + Send>,
    ) {
        let call = match call {
            StoreCall::Put { key, contents } => StoreCall::Put { key, contents },
            StoreCall::Upload { key, file, bytes, offsets, pace } => {
                StoreCall::Upload { key, file: Box::new(file) as SegmentFile, bytes, offsets, pace }
            }
            StoreCall::Get { key, range, bytes_max } => StoreCall::Get { key, range, bytes_max },
            StoreCall::Delete { keys } => StoreCall::Delete { keys },
        };
        let store = Arc::clone(&self.store);
        self.spawn(Box::pin(async move { answer(store.call(call, cancelled).await) }));
    }

    fn spawn(&self, task: BoxFuture<'static, ()>) {
        self.runtime.spawn(task);
    }
}

/// The store of a command. Several threads may call it at once.
pub struct BlockingStore(pub(crate) StoreThread);

impl BlockingStore {
    /// Contacts nothing yet.
    ///
    /// # Errors
    /// As [`Store::open`] and [`StoreThread::start`].
    pub fn open(config: &StoreConfig) -> Result<Self, StoreError> {
        StoreThread::start(Store::open(config, Priority::NORMAL)?).map(Self)
    }

    /// # Errors
    /// The call has failed, or made no progress.
    pub fn call(&self, call: StoreCall<Arc<File>>) -> Result<Bytes, StoreError> {
        let (answer, answered) = mpsc::channel();
        self.0.submit(call, Cancelled::default(), Box::new(move |result| drop(answer.send(result))));
        answered.recv().unwrap_or_else(|_| Err(ended()))
    }

    /// The whole key and the size of each object that begins with `prefix`, in the order of the keys.
    ///
    /// # Errors
    /// The listing has failed, or made no progress.
    pub fn list(&self, prefix: &str) -> Result<Vec<(String, u64)>, StoreError> {
        self.list_until(prefix, usize::MAX)
    }

    /// Whether an object begins with `prefix`.
    ///
    /// # Errors
    /// The listing has failed, or made no progress.
    pub fn has_any(&self, prefix: &str) -> Result<bool, StoreError> {
        Ok(!self.list_until(prefix, 1)?.is_empty())
    }

    fn list_until(&self, prefix: &str, enough: usize) -> Result<Vec<(String, u64)>, StoreError> {
        let (answer, answered) = mpsc::channel();
        let store = Arc::clone(&self.0.store);
        let prefix = prefix.to_owned();
        self.0.spawn(Box::pin(async move { drop(answer.send(store.list(prefix, enough).await)) }));
        answered.recv().unwrap_or_else(|_| Err(ended()))
    }
}

fn ended() -> StoreError {
    unavailable("the thread of the object store has ended")
}
