//! The passwords whose connections a command has lately closed.
//!
//! The shards close those that they serve. This list catches the others: a connection may be in its login, or on its
//! way between two shards.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

use corelane_core::base::Monotonic;
use corelane_core::limits::{REVOKED_LOGINS_MAX, REVOKED_MS};
use corelane_core::protocol::KafkaString;
use corelane_core::security::sasl::Hash;

/// Each with the time at which it is forgotten, the oldest first.
#[derive(Debug, Default)]
pub(crate) struct RevokedLogins(Mutex<VecDeque<(Monotonic, KafkaString, Hash)>>);

impl RevokedLogins {
    pub(crate) fn add(&self, user: &KafkaString, hashes: &[Hash], now: Monotonic) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.extend(hashes.iter().map(|hash| (now.plus_ms(REVOKED_MS), user.clone(), *hash)));
        while all.len() > REVOKED_LOGINS_MAX || all.front().is_some_and(|(until, ..)| *until <= now) {
            all.pop_front();
        }
    }

    pub(crate) fn contains(&self, user: &str, hash: Hash, now: Monotonic) -> bool {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.iter().any(|(until, name, of)| now < *until && *of == hash && **name == *user)
    }
}
