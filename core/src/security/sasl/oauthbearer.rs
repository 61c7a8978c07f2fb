//! OAUTHBEARER: the client sends a token that says who it is (RFC 7628).
//!
//! A failure takes two round trips. The broker sends a JSON error as a challenge, the client replies with the single
//! byte 1, and only then the login fails.

use bytes::Bytes;

use super::scram::unescape;
use super::{LoginError, Step, Users};
use crate::security::Principal;

/// The challenge that reports an invalid token.
const INVALID_TOKEN: &str = r#"{"status":"invalid_token"}"#;
/// Separates the fields of a message. By itself, it is the client's reply to an error.
const SEPARATOR: char = '\x01';

/// A login by OAUTHBEARER.
#[derive(Default)]
pub struct Exchange {
    /// The login has failed, and the client knows why.
    refused: Option<LoginError>,
}

impl Exchange {
    pub(super) fn step(&mut self, message: &[u8], users: &dyn Users) -> Result<Step, LoginError> {
        if let Some(refused) = self.refused.take() {
            return Err(refused);
        }
        let (authorization_id, token) = parse(message).ok_or_else(|| {
            let client_message = "Authentication failed during authentication due to invalid credentials with SASL \
                                  mechanism OAUTHBEARER";
            LoginError { client_message: client_message.to_owned(), reason: "the message is malformed" }
        })?;
        match users.bearer(token) {
            Ok(bearer) if authorization_id.as_ref().is_some_and(|id| **id != *bearer.name) => {
                let client_message = "Authentication failed: Client requested an authorization id that is different \
                                      from the token's principal name";
                Err(LoginError {
                    client_message: client_message.to_owned(),
                    reason: "the client asks to act as another user",
                })
            }
            Ok(bearer) => Ok(Step::Done(Principal::user(bearer.name), Bytes::new(), Some(bearer.expires_at))),
            Err(reason) => {
                self.refused = Some(LoginError { client_message: INVALID_TOKEN.to_owned(), reason });
                Ok(Step::Continue(Bytes::from_static(INVALID_TOKEN.as_bytes())))
            }
        }
    }
}

/// Returns the authorization id, if there is one, and the token.
fn parse(message: &[u8]) -> Option<(Option<String>, &str)> {
    let text = std::str::from_utf8(message).ok()?.strip_prefix("n,")?;
    let (authorization_id, fields) = text.split_once(',')?;
    let authorization_id = match authorization_id {
        "" => None,
        id => Some(id.strip_prefix("a=").and_then(unescape)?),
    };
    let fields = fields.strip_prefix(SEPARATOR)?.strip_suffix(SEPARATOR)?;
    if !fields.is_empty() && !fields.ends_with(SEPARATOR) {
        return None;
    }
    let mut token = None;
    for field in fields.split_terminator(SEPARATOR) {
        let (key, value) = field.split_once('=')?;
        let is_value = |byte: u8| matches!(byte, b'\t' | b'\n' | b'\r' | b' '..=b'~');
        if key.is_empty() || !key.bytes().all(|byte| byte.is_ascii_alphabetic()) || !value.bytes().all(is_value) {
            return None;
        }
        // Others are extensions.
        if key == "auth" {
            token = Some(value);
        }
    }
    let (scheme, token) = token?.split_once(' ')?;
    let is_token = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    let token = token.trim_start_matches(' ');
    let is_good = scheme.eq_ignore_ascii_case("bearer") && !token.is_empty() && token.bytes().all(is_token);
    is_good.then_some((authorization_id, token))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::Timestamp;
    use crate::security::oauth::Bearer;
    use crate::security::sasl::{Hash, PlainUsers, ScramCredential};

    /// Knows one token.
    struct Provider(PlainUsers);

    impl Users for Provider {
        fn plain(&self) -> &PlainUsers {
            &self.0
        }

        fn scram(&self, _: &str, _: Hash) -> Option<ScramCredential> {
            None
        }

        fn secret(&self) -> &[u8] {
            b""
        }

        fn bearer(&self, token: &str) -> Result<Bearer, &'static str> {
            let bearer = Bearer { name: "a,b".into(), expires_at: Timestamp(5) };
            if token == "a.b-c_1." { Ok(bearer) } else { Err("another token") }
        }
    }

    fn step(exchange: &mut Exchange, message: &str) -> Result<Step, LoginError> {
        exchange.step(message.as_bytes(), &Provider(PlainUsers::default()))
    }

    #[test]
    fn a_token_may_come_with_a_name_and_extensions() {
        for message in [
            "n,,\x01auth=Bearer a.b-c_1.\x01\x01",
            "n,a=a=2Cb,\x01auth=bEARER   a.b-c_1.\x01\x01",
            "n,,\x01logicalCluster=x y=z\x01auth=Bearer a.b-c_1.\x01other=1\x01\x01",
        ] {
            let expected = Step::Done(Principal::user("a,b".into()), Bytes::new(), Some(Timestamp(5)));
            assert_eq!(step(&mut Exchange::default(), message), Ok(expected), "{message:?}");
        }
        for message in [
            "",
            "n,,",
            "n,,\x01",
            "n,,\x01\x01",
            "y,,\x01auth=Bearer a.b-c_1.\x01\x01",
            "n,,\x01auth=Bearer a.b-c_1.\x01",
            "n,,\x01auth=Basic a.b-c_1.\x01\x01",
            "n,,\x01auth=Bearer\x01\x01",
            "n,,\x01auth=Bearer \x01\x01",
            "n,,\x01auth=Bearer a b\x01\x01",
            "n,,\x01a1=x\x01auth=Bearer a.b-c_1.\x01\x01",
            "n,a=b,\x01auth=Bearer a.b-c_1.\x01\x01",
            "n,a=,\x01auth=Bearer a.b-c_1.\x01\x01",
        ] {
            assert!(step(&mut Exchange::default(), message).is_err(), "{message:?}");
        }
    }

    #[test]
    fn a_refusal_takes_two_rounds() {
        let mut exchange = Exchange::default();
        let first = step(&mut exchange, "n,,\x01auth=Bearer x\x01\x01");
        assert_eq!(first, Ok(Step::Continue(Bytes::from_static(INVALID_TOKEN.as_bytes()))));
        // The login fails even if the client now sends a valid token.
        let error = step(&mut exchange, "n,,\x01auth=Bearer a.b-c_1.\x01\x01").unwrap_err();
        assert_eq!((error.client_message.as_str(), error.reason), (INVALID_TOKEN, "another token"));
    }
}
