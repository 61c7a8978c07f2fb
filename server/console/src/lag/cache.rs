//! Keeps the last measurement of a few users. Each serves only the user with whose rights it was made.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::lock;
use crate::limits::lag::CACHED_SURVEYS_MAX;
use crate::text::Text;

/// Each entry has its user and the time at which it expires.
pub(super) struct Cache<T>(Mutex<VecDeque<(Text, Instant, Arc<T>)>>);

impl<T> Default for Cache<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T> Cache<T> {
    pub(super) fn get(&self, user: &Text) -> Option<Arc<T>> {
        let mut entries = lock(&self.0);
        entries.retain(|(_, expiry, _)| *expiry > Instant::now());
        entries.iter().find(|(owner, ..)| owner == user).map(|(.., value)| Arc::clone(value))
    }

    pub(super) fn remove(&self, user: &Text) {
        lock(&self.0).retain(|(owner, ..)| owner != user);
    }

    pub(super) fn insert(&self, user: &Text, value: T, lifetime: Duration) -> Arc<T> {
        self.remove(user);
        let (mut entries, value) = (lock(&self.0), Arc::new(value));
        entries.push_front((user.clone(), Instant::now() + lifetime, Arc::clone(&value)));
        entries.truncate(CACHED_SURVEYS_MAX);
        value
    }
}
