//! Waits until a descriptor other than a tokio socket can be read.

use std::io;
use std::os::fd::OwnedFd;
use std::sync::Arc;

use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// A descriptor that the runtime of its thread watches.
pub(super) struct Readable(AsyncFd<Arc<OwnedFd>>);

impl Readable {
    /// Must be called where a runtime runs or was entered.
    pub(super) fn new(descriptor: Arc<OwnedFd>) -> io::Result<Self> {
        // SAFETY: an `Arc<OwnedFd>` is one descriptor, which stays open at least as long as it.
        let watched = unsafe { AsyncFd::register_with_interest(descriptor, Interest::READABLE) };
        Ok(Self(watched.map_err(io::Error::from)?))
    }

    /// Resolves once for each readiness event.
    pub(super) async fn wait(&self) -> io::Result<()> {
        self.0.readable().await?.clear_ready();
        Ok(())
    }
}
