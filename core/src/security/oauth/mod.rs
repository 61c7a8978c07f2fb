//! OAUTHBEARER tokens: JSON Web Tokens (RFC 7519) that an identity provider has signed, validated by Kafka's rules.
//!
//! | part of a token | rule |
//! | --- | --- |
//! | signature | by a key of the provider; never without one, and never by a shared secret |
//! | `exp`, `iat` | must be there; `exp` is ahead, and not before `iat` |
//! | `nbf` | has passed |
//! | `iss`, `aud` | those that the settings expect |
//! | `sub` | names the client |
//! | `scope` | counts for nothing, but must not repeat itself |

mod keys;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use serde_json::Value;

pub use keys::{KeySet, KeySetError};

use crate::base::Timestamp;
use crate::compact::CompactCollect;
use crate::protocol::KafkaString;

/// Seconds since 1970 that still fit as milliseconds.
const SECONDS_MAX: i64 = i64::MAX / 1_000;

/// The claims that a listener requires of tokens.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TokenRules {
    /// The expected issuer; `None` accepts any.
    pub issuer: Option<String>,
    /// The token must name at least one of these audiences; `None` accepts any.
    pub audience: Option<Vec<String>>,
    /// Seconds by which clocks may differ.
    pub clock_skew_seconds: i64,
    /// The claim that names the client.
    pub name_claim: String,
    /// The claim with its scope.
    pub scope_claim: String,
}

/// The identity in a valid token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bearer {
    /// The name of the client.
    pub name: KafkaString,
    pub expires_at: Timestamp,
}

/// Why a token is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TokenError {
    /// No key has the id that it names. There may be a new one.
    UnknownKey,
    /// The reason, for the broker's log. It contains no text from the client.
    Invalid(&'static str),
}

impl TokenRules {
    /// Validates a token that one of `keys` must have signed. Without `keys`, the token must be unsigned.
    ///
    /// # Errors
    /// The token is invalid, or its key is unknown.
    pub fn check(&self, token: &str, keys: Option<&KeySet>, now: Timestamp) -> Result<Bearer, TokenError> {
        use TokenError::Invalid;
        let parts: Vec<&str> = token.split('.').collect();
        let [header, claims, signature] = parts[..] else { return Err(Invalid("the token does not have three parts")) };
        let decoded = |part: &str| BASE64.decode(part).map_err(|_| Invalid("a part of the token is not base64url"));
        let parsed = |part| -> Result<Value, TokenError> {
            let value = serde_json::from_slice(&decoded(part)?);
            value.ok().filter(Value::is_object).ok_or(Invalid("a part of the token is not a JSON object"))
        };
        let header_fields = parsed(header)?;
        match keys {
            Some(keys) => {
                let signed = &token[..header.len() + 1 + claims.len()];
                keys.verify(&header_fields, signed.as_bytes(), &decoded(signature)?)?;
            }
            None if header_fields["alg"] == "none" && signature.is_empty() => {}
            None => return Err(Invalid("only tokens without a signature are taken here")),
        }
        self.check_claims(&parsed(claims)?, now).map_err(Invalid)
    }

    fn check_claims(&self, claims: &Value, now: Timestamp) -> Result<Bearer, &'static str> {
        let now = now.0.div_euclid(1_000);
        let time = |name: &str| match &claims[name] {
            Value::Null => Ok(None),
            value => seconds(value).map(Some).ok_or("a time in the token is not a number of seconds"),
        };
        let expires = time("exp")?.ok_or("the token has no exp claim")?;
        let issued = time("iat")?.ok_or("the token has no iat claim")?;
        let begins = time("nbf")?;
        if expires <= now - self.clock_skew_seconds {
            return Err("the token has expired");
        }
        if expires < issued || begins.is_some_and(|begins| expires < begins) {
            return Err("the token ends before it begins");
        }
        if begins.is_some_and(|begins| begins > now + self.clock_skew_seconds) {
            return Err("the token does not count yet");
        }
        if self.issuer.as_ref().is_some_and(|issuer| claims["iss"] != **issuer) {
            return Err("the issuer of the token is not the expected one");
        }
        if let Some(expected) = &self.audience {
            let audience = texts(&claims["aud"]).ok_or("the aud claim is neither a text nor a list of texts")?;
            if !audience.iter().any(|one| expected.iter().any(|expected| expected == one)) {
                return Err("the token is for another audience");
            }
        }
        let scopes = match &claims[self.scope_claim.as_str()] {
            scope @ (Value::String(_) | Value::Array(_)) => texts(scope).ok_or("the scope lists more than texts")?,
            // Kafka takes any other value for an empty scope.
            _ => Vec::new(),
        };
        let different = scopes.iter().map(|scope| scope.trim()).collect_set();
        if different.len() < scopes.len() || different.contains("") {
            return Err("the scope has a blank or repeated word");
        }
        let name = claims[self.name_claim.as_str()].as_str().map(str::trim).filter(|name| !name.is_empty());
        let name = name.ok_or("the token does not name the client")?;
        Ok(Bearer { name: KafkaString::copied(name), expires_at: Timestamp(expires * 1_000) })
    }
}

/// A time, which may have a fraction.
fn seconds(value: &Value) -> Option<i64> {
    #[expect(clippy::cast_possible_truncation, reason = "what does not fit is refused below")]
    let seconds = value.as_i64().or_else(|| value.as_f64().map(|seconds| seconds as i64))?;
    (0..=SECONDS_MAX).contains(&seconds).then_some(seconds)
}

/// One text or a list of them; none if the claim is missing.
fn texts(value: &Value) -> Option<Vec<&str>> {
    match value {
        Value::Null => Some(Vec::new()),
        Value::String(text) => Some(vec![text]),
        Value::Array(all) => all.iter().map(Value::as_str).collect(),
        _ => None,
    }
}

#[cfg(test)]
mod tests;
