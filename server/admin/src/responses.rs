//! Gives every request of a server a response: an error if its handler panics, or if too many bytes wait to be sent.

use std::sync::Arc;

use axum::body::{Bytes, to_bytes};
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use corelane_core::limits::{ADMIN_RESPONSES_BYTES_MAX, ADMIN_SMALL_RESPONSE_BYTES_MAX};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::panics::caught;

pub(crate) const PANICKED: &str = "The request failed because of a bug in Corelane. Its log says where. \
                                   If the request was a change, check whether it took effect.";
const FULL: &str = "Too many large responses wait for slow clients. Repeat the request later.";

/// Makes an error response in the form that a server's clients expect.
pub(crate) type ErrorForm = fn(StatusCode, &str) -> Response;

pub(crate) fn plain_error(status: StatusCode, message: &str) -> Response {
    (status, format!("{message}\n")).into_response()
}

/// The state of [`respond`] for one server.
#[derive(Clone)]
pub(crate) struct Responses {
    /// One permit for each byte.
    budget: Arc<Semaphore>,
    error: ErrorForm,
}

impl Responses {
    pub(crate) fn new(error: ErrorForm) -> Self {
        Self { budget: Arc::new(Semaphore::new(ADMIN_RESPONSES_BYTES_MAX as usize)), error }
    }

    /// The same bytes, which count against the budget until the connection drops them. `None` if there is no room.
    fn charge(&self, body: Bytes) -> Option<Bytes> {
        // The number of connections bounds these. A health check must never be refused.
        if body.len() <= ADMIN_SMALL_RESPONSE_BYTES_MAX {
            return Some(body);
        }
        // A response that is larger than the whole budget is sent alone.
        let bytes = u32::try_from(body.len()).unwrap_or(u32::MAX).min(ADMIN_RESPONSES_BYTES_MAX);
        let _permit = Arc::clone(&self.budget).try_acquire_many_owned(bytes).ok()?;
        Some(Bytes::from_owner(Charged { body, _permit }))
    }
}

/// A response without room is dropped. Waiting for room would keep it in memory.
pub(crate) async fn respond(State(responses): State<Responses>, request: Request, next: Next) -> Response {
    let Some(response) = caught(next.run(request)).await else {
        return (responses.error)(StatusCode::INTERNAL_SERVER_ERROR, PANICKED);
    };
    let (head, body) = response.into_parts();
    // Every body is in memory in one piece, so this neither waits nor copies.
    match to_bytes(body, usize::MAX).await.ok().and_then(|body| responses.charge(body)) {
        Some(body) => Response::from_parts(head, body.into()),
        None => (responses.error)(StatusCode::SERVICE_UNAVAILABLE, FULL),
    }
}

struct Charged {
    body: Bytes,
    _permit: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Charged {
    fn as_ref(&self) -> &[u8] {
        &self.body
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_responses_share_a_budget_until_their_last_byte_is_dropped() {
        let (responses, budget) = (Responses::new(plain_error), ADMIN_RESPONSES_BYTES_MAX as usize);
        let zeros = Bytes::from(vec![0; budget + 1]);
        let charge = |bytes| responses.charge(zeros.slice(..bytes));
        let (first, second) = (charge(budget / 2).unwrap(), charge(budget / 2).unwrap());
        let unsent = first.slice(1..);
        drop(first);
        assert!(charge(ADMIN_SMALL_RESPONSE_BYTES_MAX + 1).is_none());
        assert!(charge(ADMIN_SMALL_RESPONSE_BYTES_MAX).is_some());
        drop(unsent);
        assert!(charge(budget / 2).is_some() && charge(budget + 1).is_none());
        drop(second);
        assert!(charge(budget + 1).is_some());
    }
}
