//! A socket that fails once no byte has moved in either direction for too long. That also closes an unused one.
//!
//! It moves bytes in steps, between which a shard on the same core can run.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use corelane_core::limits::STORE_STEP_BYTES;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep, sleep};

pub(super) struct Watched {
    socket: TcpStream,
    silence_ms_max: Arc<AtomicU64>,
    moved_at: Instant,
    timer: Pin<Box<Sleep>>,
    pause: fn(),
}

impl Watched {
    pub(super) fn new(socket: TcpStream, silence_ms_max: Arc<AtomicU64>, pause: fn()) -> Self {
        Self { socket, silence_ms_max, moved_at: Instant::now(), timer: Box::pin(sleep(Duration::ZERO)), pause }
    }

    fn watch<T>(&mut self, polled: Poll<io::Result<T>>, context: &mut Context<'_>) -> Poll<io::Result<T>> {
        if polled.is_ready() {
            (self.pause)();
            self.moved_at = Instant::now();
        }
        let silence_max = Duration::from_millis(self.silence_ms_max.load(Relaxed));
        // After a write too: hyper does not poll its pending read again until something wakes it.
        self.timer.as_mut().reset(self.moved_at + silence_max);
        let timer = self.timer.as_mut().poll(context);
        if polled.is_ready() {
            return polled;
        }
        ready!(timer);
        Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, format!("silent for {} s", silence_max.as_secs()))))
    }
}

impl AsyncRead for Watched {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.socket).poll_read(context, into);
        self.watch(polled, context)
    }
}

impl AsyncWrite for Watched {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut bytes = 0;
        let step = slices.iter().position(|slice| {
            bytes += slice.len();
            bytes >= STORE_STEP_BYTES
        });
        let slices = step.map_or(slices, |last| &slices[..=last]);
        let polled = Pin::new(&mut self.socket).poll_write_vectored(context, slices);
        self.watch(polled, context)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}
