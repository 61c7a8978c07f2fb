//! The limit on wrong passwords. The console and the registry of a process share it, since they take the same
//! passwords.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use ring::digest::{SHA256, digest};

use crate::lock;

/// Time for which a failed login counts.
const ATTEMPT_TIME_MAX: Duration = Duration::from_secs(60);
/// Failed logins for one name from one address.
const ATTEMPTS_OF_PAIR_MAX: usize = 5;
/// Failed logins for one name, and failed logins from one address.
const ATTEMPTS_OF_EITHER_MAX: usize = 30;
/// Failed logins in all.
const ATTEMPTS_MAX: usize = 1_024;
/// Pairs of a name and an address whose last successful login is remembered. One more replaces the oldest.
const KNOWN_PAIRS_MAX: usize = 1_024;

/// Recent logins. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Attempts(Arc<Mutex<Recent>>);

/// A login whose password is being checked. If it is dropped without a verdict, it counts as failed.
#[derive(Debug)]
pub struct Attempt {
    attempts: Attempts,
    entry: Entry,
}

/// A login is refused before its password is checked.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("Too many failed logins. Try again in a minute.")]
pub struct TooManyAttempts;

#[derive(Debug, Default)]
struct Recent {
    /// Logins that failed or are in progress.
    counted: Vec<Entry>,
    /// Only their own failures count against these. Otherwise a stranger could cut producers off from the registry.
    known: VecDeque<Pair>,
}

/// A hash, so that a long name takes no memory.
type Fingerprint = [u8; 32];

#[derive(Clone, Copy, Debug, PartialEq)]
struct Pair {
    name: Fingerprint,
    address: Option<IpAddr>,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    at: Instant,
    pair: Pair,
    /// Until the verdict. Parallel logins with one password are one guess.
    password: Option<Fingerprint>,
}

impl Attempts {
    /// Counts a login from its start, so that parallel guesses cannot pass the limit. Call this before any look at the
    /// password, also in a cache.
    ///
    /// # Errors
    /// Too many logins have failed for this name, or from this address.
    pub fn begin(
        &self,
        name: &str,
        password: &str,
        address: Option<IpAddr>,
        now: Instant,
    ) -> Result<Attempt, TooManyAttempts> {
        let pair = Pair { name: fingerprint(name), address };
        let entry = Entry { at: now, pair, password: Some(fingerprint(password)) };
        let mut recent = lock(&self.0);
        recent.counted.retain(|old| now.duration_since(old.at) < ATTEMPT_TIME_MAX);
        if !recent.counted.iter().any(|old| old.is_same_guess(&entry)) {
            if !recent.allows(pair) {
                return Err(TooManyAttempts);
            }
            recent.counted.push(entry);
        }
        Ok(Attempt { attempts: self.clone(), entry })
    }
}

impl Attempt {
    /// The password is right.
    pub fn accept(self) {
        let mut recent = lock(&self.attempts.0);
        recent.counted.retain(|old| !old.is_same_guess(&self.entry));
        recent.known.retain(|pair| *pair != self.entry.pair);
        recent.known.truncate(KNOWN_PAIRS_MAX - 1);
        recent.known.push_front(self.entry.pair);
    }

    /// The password is wrong.
    pub fn refuse(self) {
        let mut recent = lock(&self.attempts.0);
        if let Some(entry) = recent.counted.iter_mut().find(|old| old.is_same_guess(&self.entry)) {
            entry.password = None;
        }
    }
}

impl Recent {
    fn allows(&self, pair: Pair) -> bool {
        let count = |is_counted: &dyn Fn(Pair) -> bool| self.counted.iter().filter(|old| is_counted(old.pair)).count();
        let is_below_shared_limits = count(&|old| old.name == pair.name) < ATTEMPTS_OF_EITHER_MAX
            && count(&|old| old.address == pair.address) < ATTEMPTS_OF_EITHER_MAX
            && self.counted.len() < ATTEMPTS_MAX;
        count(&|old| old == pair) < ATTEMPTS_OF_PAIR_MAX && (is_below_shared_limits || self.known.contains(&pair))
    }
}

impl Entry {
    fn is_same_guess(&self, other: &Self) -> bool {
        (self.pair, self.password) == (other.pair, other.password)
    }
}

fn fingerprint(text: &str) -> Fingerprint {
    digest(&SHA256, text.as_bytes()).as_ref().try_into().expect("SHA-256 has 32 bytes")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn begin(attempts: &Attempts, at: Instant, host: u8, user: u8, password: u8) -> Option<Attempt> {
        attempts.begin(&user.to_string(), &password.to_string(), Some([127, 0, 0, host].into()), at).ok()
    }

    #[test]
    fn attempts_are_limited_by_name_and_address_for_a_while() {
        let (attempts, now) = (Attempts::default(), Instant::now());
        let guess = |at, host, user| begin(&attempts, at, host, user, 0).map(Attempt::refuse).is_some();
        assert_eq!((0..99).filter(|_| guess(now, 1, 1)).count(), ATTEMPTS_OF_PAIR_MAX);
        assert_eq!((100..199).filter(|user| guess(now, 2, *user)).count(), ATTEMPTS_OF_EITHER_MAX);
        assert_eq!((100..199).filter(|host| guess(now, *host, 2)).count(), ATTEMPTS_OF_EITHER_MAX);
        assert!(guess(now, 3, 1));
        assert!(guess(now + ATTEMPT_TIME_MAX, 1, 1));
    }

    #[test]
    fn parallel_logins_count_once_for_each_password_also_without_a_verdict() {
        let (attempts, now) = (Attempts::default(), Instant::now());
        let parallel: Vec<_> = (0..99).map(|_| begin(&attempts, now, 1, 1, 0).unwrap()).collect();
        parallel.into_iter().for_each(Attempt::accept);
        assert_eq!((0..99).filter_map(|password| begin(&attempts, now, 1, 1, password)).count(), ATTEMPTS_OF_PAIR_MAX);
    }

    #[test]
    fn others_cannot_lock_out_a_user_who_has_logged_in_from_an_address() {
        let (attempts, now) = (Attempts::default(), Instant::now());
        begin(&attempts, now, 1, 1, 0).unwrap().accept();
        for other in 100..199 {
            drop([begin(&attempts, now, other, 1, 1), begin(&attempts, now, 1, other, 1)]);
        }
        assert!(begin(&attempts, now, 2, 1, 0).is_none());
        begin(&attempts, now, 1, 1, 0).unwrap().accept();
        assert_eq!((1..99).filter_map(|password| begin(&attempts, now, 1, 1, password)).count(), ATTEMPTS_OF_PAIR_MAX);
        assert!(begin(&attempts, now, 1, 1, 0).is_none(), "the right password must not be told from a wrong one");
    }
}
