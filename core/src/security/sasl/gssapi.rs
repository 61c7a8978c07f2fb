//! GSSAPI: the client sends a Kerberos ticket (RFC 4752).
//!
//! | the client sends | the broker answers |
//! | --- | --- |
//! | its ticket | a proof of its identity, if the client asks for one; otherwise the next row's answer |
//! | an empty message | the signed offer of no security layer |
//! | its signed choice | nothing: the client has logged in |
//!
//! The last message proves that the client has the ticket's session key.

use bytes::Bytes;

use super::{LoginError, Step};
use crate::security::Principal;
use crate::security::kerberos::{Accepted, Context, KerberosError, NO_SECURITY_LAYER, NameRules};

/// Kafka's message for every refusal.
pub const REFUSAL: &str =
    "Authentication failed during authentication due to invalid credentials with SASL mechanism GSSAPI";

/// A login by GSSAPI.
#[derive(Default)]
pub struct Exchange(Option<Verified>);

struct Verified {
    user: Principal,
    context: Box<dyn Context>,
    has_offered: bool,
}

impl Exchange {
    /// Whether the next message is the ticket. Its check reads files, so the caller makes it, and then calls
    /// [`begin`](Self::begin).
    #[must_use]
    pub fn awaits_ticket(&self) -> bool {
        self.0.is_none()
    }

    /// # Errors
    /// The rules give the client no name.
    pub fn begin(&mut self, accepted: Accepted, rules: &NameRules) -> Result<Step, KerberosError> {
        let Accepted { client, default_realm, reply, mut context } = accepted;
        let user = Principal::user(rules.apply(&client, default_realm.as_deref())?.into());
        let has_offered = reply.is_empty();
        let challenge = if has_offered { context.wrap(&NO_SECURITY_LAYER)? } else { reply };
        self.0 = Some(Verified { user, context, has_offered });
        Ok(Step::Continue(challenge))
    }

    pub(super) fn step(&mut self, message: &[u8]) -> Result<Step, LoginError> {
        let failure = |reason| LoginError { client_message: REFUSAL.to_owned(), reason };
        let Verified { user, context, has_offered } = self.0.as_mut().ok_or_else(|| failure("there is no ticket"))?;
        if !*has_offered {
            if !message.is_empty() {
                return Err(failure("the message after the ticket is not empty"));
            }
            *has_offered = true;
            let offer = context.wrap(&NO_SECURITY_LAYER).map_err(|_| failure("the offer cannot be signed"))?;
            return Ok(Step::Continue(offer));
        }
        let choice = context.unwrap(message).map_err(|_| failure("the last message lacks the ticket's signature"))?;
        // A buffer size follows, and the name of another user to act as. Kafka ignores that name too.
        if choice.len() < NO_SECURITY_LAYER.len() || choice.first() != NO_SECURITY_LAYER.first() {
            return Err(failure("the client wants a security layer of GSSAPI; use SASL_SSL for encryption"));
        }
        Ok(Step::Done(user.clone(), Bytes::new(), None))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::security::kerberos::Signing;

    const OFFER: Step = Step::Continue(Bytes::from_static(b"signed\x01\0\0\0"));

    fn begin(reply: &'static str) -> (Exchange, Step) {
        let accepted = Accepted {
            client: "alice@R".to_owned(),
            default_realm: Some("R".to_owned()),
            reply: reply.into(),
            context: Box::new(Signing),
        };
        let mut exchange = Exchange::default();
        let step = exchange.begin(accepted, &NameRules::parse(["DEFAULT"].into_iter()).unwrap()).unwrap();
        (exchange, step)
    }

    #[test]
    fn the_ticket_names_the_user_whoever_the_client_wants_to_be() {
        let (mut exchange, step) = begin("proof");
        assert_eq!(step, Step::Continue("proof".into()));
        assert_eq!(exchange.step(b""), Ok(OFFER));
        let done = Step::Done(Principal::user("alice".into()), Bytes::new(), None);
        assert_eq!(exchange.step(b"signed\x01\0\x10\0admin"), Ok(done));
    }

    #[test]
    fn a_ticket_alone_logs_nobody_in() {
        assert!(Exchange::default().step(b"signed\x01\0\0\0").is_err());
        assert!(begin("proof").0.step(b"signed\x01\0\0\0").is_err());
        for choice in [&b""[..], b"\x01\0\0\0", b"signed\x01", b"signed\x04\0\0\0", b"signed\x07\0\0\0"] {
            let (mut exchange, step) = begin("");
            assert_eq!(step, OFFER);
            assert!(exchange.step(choice).is_err(), "{choice:?}");
        }
    }
}
