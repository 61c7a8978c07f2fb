//! Questions whose type names their answer.
//!
//! Questions of many kinds travel through one queue, so they and their answers are enums there. Those who ask use the
//! types of the table that [`typed_requests!`](crate::typed_requests) makes: an answer of another kind does not compile.

/// One of the questions that travel as `Questions` and are answered by `Answers`.
pub trait TypedRequest<Requests, Answers> {
    /// Its answer.
    type Answer;

    /// It, ready to travel.
    fn into_request(self) -> Requests;

    /// Its answer, as it arrived.
    ///
    /// # Panics
    /// If it answers a question of another kind, which only a defect of ours can do.
    fn response_from(answers: Answers) -> Self::Answer;
}

/// Makes [`TypedRequest`]s from a table. Each line has the type of a question, how it becomes one that travels, and the variant
/// and the type of its answer.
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
