//! PLAIN: the client sends its name and password as they are.

use std::collections::BTreeMap;
use std::fmt;

use ring::digest::{SHA256, digest};

use super::{LoginError, are_equal};
use crate::compact::CompactCollect;
use crate::protocol::KafkaString;
use crate::security::Principal;

/// The prefix of options that hold a user's password, as in `user_alice="secret"`.
const USER_PREFIX: &str = "user_";

/// Passwords by user.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct PlainUsers(BTreeMap<String, String>);

/// Passwords are not shown.
impl fmt::Debug for PlainUsers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl PlainUsers {
    /// The users among the options of a login module.
    #[must_use]
    pub fn from_options(options: BTreeMap<String, String>) -> Self {
        let user = |(key, password): (String, String)| Some((key.strip_prefix(USER_PREFIX)?.to_owned(), password));
        Self(options.into_iter().filter_map(user).collect_map())
    }

    /// Whether nobody can log in.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Checks `[authorization id] NUL name NUL password`.
    pub(super) fn check(&self, message: &[u8]) -> Result<Principal, LoginError> {
        let malformed =
            |reason| Err(LoginError { client_message: format!("Invalid SASL/PLAIN response: {reason}"), reason });
        let Ok(text) = std::str::from_utf8(message) else { return malformed("it is not UTF-8") };
        let parts: Vec<&str> = text.splitn(4, '\0').collect();
        let [authorization_id, name, password] = parts[..] else {
            return malformed("expected 3 tokens, separated by NUL");
        };
        if name.is_empty() {
            return malformed("username not specified");
        }
        if password.is_empty() {
            return malformed("password not specified");
        }
        let known = self.0.get(name);
        // Compare hashes, so that the timing reveals neither the password's length nor whether the user exists.
        let hash = |password: &str| digest(&SHA256, password.as_bytes());
        let fits = are_equal(hash(known.map_or("", String::as_str)).as_ref(), hash(password).as_ref());
        if known.is_none() || !fits {
            let client_message = "Authentication failed: Invalid username or password".to_owned();
            return Err(LoginError { client_message, reason: "the user or the password is wrong" });
        }
        if !authorization_id.is_empty() && authorization_id != name {
            let client_message =
                "Authentication failed: Client requested an authorization id that is different from username"
                    .to_owned();
            return Err(LoginError { client_message, reason: "the client asks to act as another user" });
        }
        Ok(Principal::user(KafkaString::copied(name)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_known_user_with_its_password_gets_in() {
        let options = [("user_alice", "s\u{e9}cret"), ("user_", "x"), ("username", "admin"), ("password", "p")];
        let options = options.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let users = PlainUsers::from_options(options.into_iter().collect());
        let check = |message: &str| users.check(message.as_bytes()).map_err(|error| error.client_message);
        let alice = Ok(Principal::user("alice".into()));
        assert_eq!(check("\0alice\0s\u{e9}cret"), alice);
        assert_eq!(check("alice\0alice\0s\u{e9}cret"), alice);
        let wrong = "Authentication failed: Invalid username or password";
        for (message, expected) in [
            ("\0alice\0secret", wrong),
            ("\0Alice\0s\u{e9}cret", wrong),
            ("\0name\0admin", wrong),
            ("bob\0alice\0secret", wrong),
            ("bob\0alice\0s\u{e9}cret", "authorization id"),
            ("alice\0s\u{e9}cret", "expected 3 tokens"),
            ("\0alice\0s\u{e9}cret\0", "expected 3 tokens"),
            ("\0\0x", "username not specified"),
            ("\0alice\0", "password not specified"),
            ("", "expected 3 tokens"),
        ] {
            let error = check(message).unwrap_err();
            assert!(error.contains(expected), "{message:?}: {error}");
        }
        assert!(users.check(b"\0alice\0\xff").is_err());
        assert!(!format!("{users:?}").contains("cret"));
    }
}
