//! Sends on a connection. Each send is tried without a wait, because a socket nearly always accepts it.

use std::io;
use std::os::fd::AsFd;
use std::rc::Rc;

use bytes::{Buf, Bytes};
use corelane_core::base::FilePosition;

use super::Host;
use super::file::{self, File};
use super::socket::{SEND_BYTES_MAX, send_file_some, send_slice, send_some};

/// A smaller send never waits for a turn, so neither does an acknowledgement.
const PACED_BYTES_MIN: usize = 16 * 1024;

/// A connection to send on, and its shard.
pub(crate) trait Outlet {
    type Host: Host;
    /// Whether the socket is in blocking mode.
    const IS_BLOCKING: bool;

    fn shard(&self) -> &Rc<Self::Host>;
    fn socket(&self) -> &impl AsFd;
    /// Makes a call that fails with [`io::ErrorKind::WouldBlock`] if the send buffer is full.
    fn attempt(&self, call: impl FnOnce() -> io::Result<usize>) -> io::Result<usize>;
    /// One attempt to send the first slices. It does not wait for the peer.
    fn send_some(&self, slices: &[Bytes]) -> impl Future<Output = io::Result<usize>> {
        std::future::ready(self.attempt(|| send_some(self.socket(), slices)))
    }
    /// Resolves when the socket is writable or broken. The next attempt reports which.
    fn writable(&self) -> impl Future<Output = io::Result<()>>;
}

/// Sends all of `slices` in order.
pub(crate) async fn send(outlet: impl Outlet, mut slices: Vec<Bytes>) -> io::Result<()> {
    let mut first = 0;
    let is_paced = slices.iter().map(Bytes::len).sum::<usize>() >= PACED_BYTES_MIN;
    loop {
        while slices.get(first).is_some_and(Bytes::is_empty) {
            first += 1;
        }
        let Some(rest) = slices.get_mut(first..).filter(|rest| !rest.is_empty()) else { return Ok(()) };
        if is_paced {
            outlet.shard().pace().await;
        }
        match outlet.send_some(rest).await {
            Ok(mut sent) => {
                for slice in rest {
                    let part = sent.min(slice.len());
                    slice.advance(part);
                    sent -= part;
                    if sent == 0 {
                        break;
                    }
                }
            }
            Err(error) => wait_or_fail(&outlet, error).await?,
        }
    }
}

/// See [`Sys::send_some`](crate::sys::Sys::send_some).
pub(crate) async fn send_once(outlet: impl Outlet, slices: Vec<Bytes>) -> io::Result<usize> {
    let sent = outlet.send_some(&slices).await;
    drop(slices);
    match sent {
        Ok(sent) => Ok(sent),
        Err(error) => wait_or_fail(&outlet, error).await.map(|()| 0),
    }
}

/// Sends `len` bytes of a file from `position`.
pub(crate) async fn send_file<O: Outlet>(outlet: O, file: File, position: FilePosition, len: u32) -> io::Result<()> {
    let mut position = position.0;
    let end = position.saturating_add(u64::from(len));
    let direct_reads = &outlet.shard().resources().direct_reads;
    while position < end {
        direct_reads.wait(&file, position).await;
        outlet.shard().pace().await;
        let count = usize::try_from(end - position).unwrap_or(usize::MAX).min(SEND_BYTES_MAX);
        let send_copy = |bytes: &[u8]| outlet.attempt(|| send_slice(outlet.socket(), bytes));
        let sent = match direct_reads.read(&file, position, count, send_copy) {
            Some(sent) => sent,
            None => {
                file::make_resident(outlet.shard(), &file, position, count).await?;
                outlet.attempt(|| send_file_some(outlet.socket(), O::IS_BLOCKING, &file, position, count))
            }
        };
        match sent {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(sent) => position += sent as u64,
            Err(error) => wait_or_fail(&outlet, error).await?,
        }
    }
    Ok(())
}

/// Handles a failed attempt. Returns `Ok` once the next one may succeed.
async fn wait_or_fail(outlet: &impl Outlet, error: io::Error) -> io::Result<()> {
    match error.kind() {
        io::ErrorKind::WouldBlock => outlet.writable().await,
        io::ErrorKind::Interrupted => Ok(()),
        _ => Err(error),
    }
}
