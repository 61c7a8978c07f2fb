//! Panics on request, so that tests can see what a release build does with them.
//!
//! This exists only in a process that was started with the environment variable `CORELANE_TEST_PANICS`.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::{env, panic, thread};

use axum::Router;
use axum::body::{Body, Bytes, HttpBody};
use axum::extract::Request;
use axum::http::HeaderValue;
use axum::middleware::{Next, from_fn};
use axum::response::Response;
use hyper::body::Frame;
use tokio::task::spawn_blocking;

const VARIABLE: &str = "CORELANE_TEST_PANICS";
/// Its value says where the panic happens.
const HEADER: &str = "corelane-panic";

/// The same routes, which obey the header if the variable is set.
pub(crate) fn add_to(router: Router) -> Router {
    if env::var_os(VARIABLE).is_none() {
        return router;
    }
    tracing::warn!("{VARIABLE} is set: any HTTP client can end this process; remove it outside of tests");
    router.layer(from_fn(obey))
}

async fn obey(mut request: Request, next: Next) -> Response {
    match request.headers().get(HEADER).map(HeaderValue::as_bytes) {
        Some(b"request") => fail(),
        Some(b"body") => *request.body_mut() = Body::new(FailingBody),
        Some(b"worker") => spawn_blocking(fail).await.unwrap_or_else(|error| panic::resume_unwind(error.into_panic())),
        Some(b"other-thread") => drop(thread::spawn(fail).join()),
        _ => {}
    }
    next.run(request).await
}

fn fail() {
    panic!("a test asked\nfor it");
}

/// Panics in the middle of the handler that reads it.
struct FailingBody;

impl HttpBody for FailingBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        fail();
        Poll::Ready(None)
    }
}
