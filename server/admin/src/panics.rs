//! The panic policy. A panic fails one request on the threads of this crate, and ends the process on any other thread.
//!
//! docs/decisions/0021-a-panic-fails-one-web-request.md has the reasons.

use std::cell::Cell;
use std::future::poll_fn;
use std::io::{self, Write};
use std::panic::{self, AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::task::Poll;
use std::{process, thread};

use corelane_core::limits::{ADMIN_BLOCKING_THREADS_MAX, ADMIN_STACK_BYTES, PANIC_MESSAGE_CHARACTERS_MAX};
use corelane_server::sys::linux::let_shards_go_first;
use tokio::runtime::{Builder, Runtime};

thread_local! {
    static MAY_UNWIND: Cell<bool> = const { Cell::new(false) };
}

/// Makes a panic abort the process before anything is unwound, except on the threads that serve HTTP.
pub fn install_panic_hook() {
    let print = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        if !MAY_UNWIND.get() {
            print(info);
            process::abort();
        }
        // The message may quote a request, so it is cut and escaped.
        let message = format!("{:.PANIC_MESSAGE_CHARACTERS_MAX$}", info.payload_as_str().unwrap_or_default());
        let location = info.location().map(ToString::to_string).unwrap_or_default();
        let thread = thread::current();
        let name = thread.name().unwrap_or_default();
        let _ = writeln!(io::stderr(), "corelane: thread {name} panicked at {location} and goes on: {message:?}");
    }));
}

/// Starts a thread on which a panic unwinds. It gives way to the shards.
pub(crate) fn spawn(name: &str, run: impl FnOnce() + Send + 'static) -> io::Result<()> {
    let builder = thread::Builder::new().name(name.to_owned()).stack_size(ADMIN_STACK_BYTES);
    builder.spawn(move || {
        MAY_UNWIND.set(true);
        let_shards_go_first();
        run();
    })?;
    Ok(())
}

/// A runtime for a thread of [`spawn`]. A panic unwinds on its blocking threads too.
pub(crate) fn runtime(name: &str) -> io::Result<Runtime> {
    Builder::new_current_thread()
        .enable_all()
        .max_blocking_threads(ADMIN_BLOCKING_THREADS_MAX)
        .thread_name(format!("{name}-worker"))
        .thread_stack_size(ADMIN_STACK_BYTES)
        .on_thread_start(|| MAY_UNWIND.set(true))
        .build()
}

/// The output of a future, or `None` if it panics.
pub(crate) async fn caught<F: Future>(future: F) -> Option<F::Output> {
    let mut future = pin!(future);
    poll_fn(|cx| match catch_unwind(AssertUnwindSafe(|| future.as_mut().poll(cx))) {
        Ok(polled) => polled.map(Some),
        Err(_) => Poll::Ready(None),
    })
    .await
}
