//! Delegation tokens as passwords. An authenticated user can get one and hand it to a program, which logs in with it.

use std::fmt;
use std::num::NonZeroU32;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use ring::hmac;

use super::sasl::scram::{ITERATIONS, salt_password};
use super::sasl::{Hash, ScramCredential};
use crate::base::Timestamp;
use crate::protocol::KafkaString;

/// The secret that signs tokens, and for how long they live.
#[derive(Clone)]
pub struct TokenRules {
    secret: hmac::Key,
    /// Milliseconds that a token lives unless it is renewed (`delegation.token.expiry.time.ms`).
    pub renewal_ms: i64,
    /// Milliseconds that it lives at most (`delegation.token.max.lifetime.ms`).
    pub lifetime_ms: i64,
}

/// The secret is not shown.
impl fmt::Debug for TokenRules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "tokens for {} ms, {} ms at most", self.renewal_ms, self.lifetime_ms)
    }
}

impl TokenRules {
    /// Tokens that this secret signs (`delegation.token.secret.key`).
    #[must_use]
    pub fn new(secret: &str, renewal_ms: i64, lifetime_ms: i64) -> Self {
        Self { secret: hmac::Key::new(hmac::HMAC_SHA512, secret.as_bytes()), renewal_ms, lifetime_ms }
    }

    /// The signature of a token.
    #[must_use]
    pub fn sign(&self, id: &str) -> Bytes {
        Bytes::copy_from_slice(hmac::sign(&self.secret, id.as_bytes()).as_ref())
    }

    /// Whether a signature is that of a token.
    #[must_use]
    pub fn has_signed(&self, id: &str, signature: &[u8]) -> bool {
        hmac::verify(&self.secret, id.as_bytes(), signature).is_ok()
    }

    /// Derives the SCRAM credential of a token, with its HMAC as the password. This takes milliseconds.
    #[must_use]
    pub fn credential(&self, id: &str, hash: Hash, salt: Bytes) -> ScramCredential {
        let (iterations, password) = (*ITERATIONS.start(), BASE64.encode(self.sign(id)));
        let times = NonZeroU32::new(iterations.unsigned_abs()).unwrap_or(NonZeroU32::MIN);
        ScramCredential::from_salted_password(hash, &salt_password(hash, &password, &salt, times), salt, iterations)
    }
}

/// A token as a login needs it.
#[derive(Clone, Debug)]
pub struct TokenLogin {
    pub credential: ScramCredential,
    /// The user that the token's bearer acts as.
    pub owner: KafkaString,
    pub expires_at: Timestamp,
}
