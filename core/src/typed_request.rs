//! Requests whose type determines the type of their answer.
//!
//! Requests of many kinds share one queue, so requests and answers are enums there. Callers use the types in a
//! [`typed_requests!`](crate::typed_requests) table instead, so code that expects the wrong kind of answer does not
//! compile.

/// A request that is queued as a variant of `Requests` and answered by a variant of `Answers`.
pub trait TypedRequest<Requests, Answers> {
    type Answer;

    /// Wraps the request in the queue's enum.
    fn into_request(self) -> Requests;

    /// Unwraps the answer from the queue's enum.
    ///
    /// # Panics
    /// If the answer belongs to another kind of request, which is a bug in the broker.
    fn response_from(answers: Answers) -> Self::Answer;
}

/// Implements [`TypedRequest`] from a table. Each line has a request type, the function that wraps it, and the variant
/// and type of its answer.
#[macro_export]
macro_rules! typed_requests {
    ($requests:ident => $answers:ident; $($request:ty, $into:expr => $variant:ident($answer:ty);)*) => {
        $(impl $crate::typed_request::TypedRequest<$requests, $answers> for $request {
            type Answer = $answer;

            fn into_request(self) -> $requests {
                ($into)(self)
            }

            fn response_from(answers: $answers) -> $answer {
                match answers {
                    $answers::$variant(answer) => answer,
                    _ => unreachable!("an answer has the name of its question"),
                }
            }
        })*
    };
}
