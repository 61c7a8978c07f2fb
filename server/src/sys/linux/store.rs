//! The way from a shard to the object store of tiered storage.
//!
//! The store has threads of its own, in a crate that this one does not know. The program installs it before the shards
//! start. An answer comes back through the shard's doorbell, like that of any other job.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use corelane_core::remote::store::{StoreCall, StoreError, StoreFault};

use super::{File, Resources};

type Answer = Box<dyn FnOnce(Result<Bytes, StoreError>) + Send>;

/// Begins a call without blocking. The flag is set once the caller no longer waits.
type Submit = Box<dyn Fn(StoreCall<File>, Arc<AtomicBool>, Answer) + Send + Sync>;

static STORE: OnceLock<Submit> = OnceLock::new();

/// Sets the one store of this process. It is never dropped, so a stop does not wait for it.
pub fn install_store(submit: Submit) {
    assert!(STORE.set(submit).is_ok(), "a process runs one node");
}

pub(in crate::sys) fn call(
    resources: &Resources,
    call: StoreCall<File>,
) -> impl Future<Output = Result<Bytes, StoreError>> + 'static + use<> {
    let (work, finish) = resources.jobs.await_result();
    let waiting = Waiting(Arc::default());
    match STORE.get() {
        Some(submit) => submit(call, Arc::clone(&waiting.0), Box::new(finish)),
        None => finish(Err(StoreError::new(StoreFault::Unavailable, "this process has no object store"))),
    }
    async move {
        let _waiting = waiting;
        work.await
    }
}

struct Waiting(Arc<AtomicBool>);

impl Drop for Waiting {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}
