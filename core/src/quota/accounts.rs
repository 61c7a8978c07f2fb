//! The recent usage of clients, by quota account.

use std::collections::BTreeMap;

use ring::digest::{Context, SHA256, SHA256_OUTPUT_LEN};

use super::bucket::TokenBucket;
use super::client_quotas::{ClientLimit, QuotaKind};
use super::rate::{SampledRate, Window};
use crate::base::Monotonic;
use crate::limits::QUOTA_ACCOUNTS_MAX;
use crate::protocol::KafkaString;

/// Identifies an account. An empty name means that all users or all client ids share it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AccountKey {
    pub kind: QuotaKind,
    /// The user whose clients share it.
    pub user: KafkaString,
    /// The client id whose clients share it.
    pub client_id: KafkaString,
}

impl AccountKey {
    /// A hash for distributing accounts. All accounts of one user and client id have the same hash.
    #[must_use]
    pub fn spread(&self) -> u32 {
        crc32c::crc32c_append(crc32c::crc32c(self.user.as_bytes()), self.client_id.as_bytes())
    }

    /// A fixed-size substitute for the names, which clients choose and which may be 32 KB long. The hash is
    /// cryptographic, so a client cannot craft a collision with another account.
    fn digest(&self) -> AccountDigest {
        let mut context = Context::new(&SHA256);
        context.update(&(self.user.len() as u64).to_be_bytes());
        context.update(self.user.as_bytes());
        context.update(self.client_id.as_bytes());
        (self.kind, context.finish().as_ref().try_into().expect("is the length of SHA-256"))
    }
}

type AccountDigest = (QuotaKind, [u8; SHA256_OUTPUT_LEN]);

#[derive(Debug, Default)]
struct Account {
    used_ms: u64,
    rate: SampledRate,
    tokens: TokenBucket,
}

/// Whether a client gets the amount that it requested, and how long it must wait before its next request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Granted {
    pub is_granted: bool,
    pub wait_ms: u64,
}

/// The quota decision on a request that creates or deletes partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Permits {
    /// For each change whether it may be made.
    pub is_permitted: Vec<bool>,
    /// How long the client has to wait before the next one.
    pub wait_ms: u64,
}

/// The accounts of one shard. At [`QUOTA_ACCOUNTS_MAX`], the least recently used ones are evicted.
#[derive(Debug, Default)]
pub struct Accounts(BTreeMap<AccountDigest, Account>);

impl Accounts {
    /// Records a client's usage. Returns its throttle time in milliseconds, which is 0 within the limit.
    pub fn charge(&mut self, window: Window, limit: &ClientLimit, amount: f64, now: Monotonic) -> u64 {
        let now_ms = now.0 / 1_000_000;
        let account = self.account(&limit.account, now_ms);
        account.rate.add(window, amount, now_ms);
        let wait_ms = account.rate.excess_ms(window, limit.per_second, now_ms);
        match limit.account.kind {
            // As in Kafka, these throttle times are capped at one sample.
            QuotaKind::RequestTime | QuotaKind::Connection => wait_ms.min(window.sample_ms),
            _ => wait_ms,
        }
    }

    /// Like [`charge`](Self::charge), but an amount over the limit is denied and not counted.
    ///
    /// As in Kafka, an amount that exceeds a whole window is granted if the window is empty. Otherwise it could never
    /// pass.
    pub fn grant(&mut self, window: Window, limit: &ClientLimit, amount: f64, now: Monotonic) -> Granted {
        let is_alone = self.account(&limit.account, now.0 / 1_000_000).rate.is_empty(window, now.0 / 1_000_000);
        let wait_ms = self.charge(window, limit, amount, now);
        let is_granted = wait_ms == 0 || is_alone;
        if !is_granted {
            self.charge(window, limit, -amount, now);
        }
        Granted { is_granted, wait_ms }
    }

    /// Charges mutations, each given as a number of partitions. With `is_strict`, a mutation is refused while the
    /// bucket is in debt.
    pub fn permit(
        &mut self,
        window: Window,
        limit: &ClientLimit,
        changes: &[u32],
        is_strict: bool,
        now: Monotonic,
    ) -> Permits {
        let now_ms = now.0 / 1_000_000;
        let tokens = &mut self.account(&limit.account, now_ms).tokens;
        let mut refused_ms = 0;
        let permit = |count: &u32| {
            let debt_ms = tokens.debt_ms(window, limit.per_second, now_ms);
            let is_permitted = !is_strict || debt_ms == 0;
            if is_permitted {
                tokens.take(window, limit.per_second, f64::from(*count), now_ms);
            } else {
                refused_ms = debt_ms;
            }
            is_permitted
        };
        let is_permitted = changes.iter().map(permit).collect();
        let wait_ms = if is_strict { refused_ms } else { tokens.debt_ms(window, limit.per_second, now_ms) };
        Permits { is_permitted, wait_ms }
    }

    fn account(&mut self, key: &AccountKey, now_ms: u64) -> &mut Account {
        let digest = key.digest();
        if !self.0.contains_key(&digest) {
            self.evict_if_full();
        }
        let account = self.0.entry(digest).or_default();
        account.used_ms = now_ms;
        account
    }

    /// Evicts the older half of the accounts at the limit, so that a flood of new names has a low amortised cost.
    fn evict_if_full(&mut self) {
        if self.0.len() < QUOTA_ACCOUNTS_MAX {
            return;
        }
        let mut used: Vec<u64> = self.0.values().map(|account| account.used_ms).collect();
        let (_, median_ms, _) = used.select_nth_unstable(QUOTA_ACCOUNTS_MAX / 2);
        let (median_ms, mut left) = (*median_ms, QUOTA_ACCOUNTS_MAX / 2);
        self.0.retain(|_, account| {
            let stays = account.used_ms >= median_ms && left > 0;
            left -= usize::from(stays);
            stays
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOW: Window = Window { samples: 11, sample_ms: 1_000 };

    fn limit(kind: QuotaKind, user: &str, per_second: f64) -> ClientLimit {
        let account = AccountKey { kind, user: KafkaString::copied(user), client_id: KafkaString::EMPTY };
        ClientLimit { account, per_second }
    }

    #[test]
    fn what_is_held_back_does_not_count() {
        let (mut accounts, limit, now) = (Accounts::default(), limit(QuotaKind::Fetch, "ann", 1_000.0), Monotonic(0));
        assert_eq!(accounts.grant(WINDOW, &limit, 9_000.0, now), Granted { is_granted: true, wait_ms: 0 });
        for _ in 0..3 {
            assert_eq!(accounts.grant(WINDOW, &limit, 9_000.0, now), Granted { is_granted: false, wait_ms: 8_000 });
        }
        assert_eq!(accounts.grant(WINDOW, &limit, 1_000.0, now), Granted { is_granted: true, wait_ms: 0 });
    }

    #[test]
    fn what_is_larger_than_a_window_passes_alone() {
        let (mut accounts, limit, now) = (Accounts::default(), limit(QuotaKind::Fetch, "ann", 1_000.0), Monotonic(0));
        assert_eq!(accounts.grant(WINDOW, &limit, 30_000.0, now), Granted { is_granted: true, wait_ms: 20_000 });
        assert!(!accounts.grant(WINDOW, &limit, 30_000.0, now.plus_ms(5_000)).is_granted);
        assert!(accounts.grant(WINDOW, &limit, 30_000.0, now.plus_ms(20_000)).is_granted);
    }

    #[test]
    fn accounts_differ_by_where_the_user_ends_and_by_the_last_byte_of_a_long_client_id() {
        let (mut accounts, long) = (Accounts::default(), "c".repeat(32_000));
        for (user, client_id) in [("a", "bc"), ("ab", "c"), ("a", &format!("{long}1")), ("a", &format!("{long}2"))] {
            let mut limit = limit(QuotaKind::Produce, user, 1_000.0);
            limit.account.client_id = KafkaString::copied(client_id);
            assert_eq!(accounts.charge(WINDOW, &limit, 9_000.0, Monotonic(0)), 0);
            assert_eq!(accounts.charge(WINDOW, &limit, 9_000.0, Monotonic(0)), 8_000);
        }
    }

    #[test]
    fn waits_for_time_are_short() {
        let (mut accounts, limit) = (Accounts::default(), limit(QuotaKind::RequestTime, "ann", 1.0));
        assert_eq!(accounts.charge(WINDOW, &limit, 10_000.0, Monotonic(0)), 1_000);
    }

    /// The bucket holds 11 seconds' worth of partitions. A client that takes more owes the rest.
    #[test]
    fn partitions_are_permitted_while_nothing_is_owed() {
        let (mut accounts, now) = (Accounts::default(), Monotonic(0).plus_ms(1_000_000));
        let strict = limit(QuotaKind::ControllerMutation, "strict", 2.0);
        let permits = accounts.permit(WINDOW, &strict, &[20, 5, 1], true, now);
        assert_eq!(permits, Permits { is_permitted: vec![true, true, false], wait_ms: 1_500 });
        let permits = accounts.permit(WINDOW, &strict, &[1], true, now.plus_ms(1_500));
        assert_eq!(permits, Permits { is_permitted: vec![true], wait_ms: 0 });
        let old = limit(QuotaKind::ControllerMutation, "old", 1.0);
        let permits = accounts.permit(WINDOW, &old, &[12, 1], false, now);
        assert_eq!(permits, Permits { is_permitted: vec![true, true], wait_ms: 2_000 });
    }

    #[test]
    fn a_flood_of_names_keeps_those_that_came_last() {
        let mut accounts = Accounts::default();
        for (name, ms) in (0..QUOTA_ACCOUNTS_MAX * 3).zip(1..) {
            let limit = limit(QuotaKind::Produce, &name.to_string(), 1.0);
            accounts.charge(WINDOW, &limit, 100.0, Monotonic(0).plus_ms(ms / 8));
            assert!(accounts.0.len() <= QUOTA_ACCOUNTS_MAX);
            assert!(accounts.0.contains_key(&limit.account.digest()));
        }
    }
}
