//! The search for the subscriptions that apply to a client.
//!
//! Compiling and matching patterns takes too long for a shard, so the caller runs the steps on another thread. All
//! shards share the compiled patterns.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use super::subscriptions::{INTERVAL_MS_DEFAULT, Subscription, TelemetryClient};
use crate::compact::CompactCollect;
use crate::metadata::{ConfigOverrides, MetadataImage};

/// The metric name that subscribes to all metrics.
const ALL_METRICS: &str = "*";

/// The metrics that a client must push.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WantedMetrics {
    /// Changes whenever the metrics or the interval change.
    pub subscription_id: i32,
    /// Time between two pushes.
    pub interval_ms: i32,
    /// Prefixes of metric names. `*` selects all metrics, and an empty set selects none.
    pub metrics: BTreeSet<String>,
}

/// All subscriptions of one image. A clone shares them.
#[derive(Clone, Debug, Default)]
pub struct Subscriptions(Arc<Vec<Stored>>);

#[derive(Debug)]
struct Stored {
    settings: Arc<ConfigOverrides>,
    /// Set by the first search. A subscription that this broker cannot parse applies to no client.
    parsed: OnceLock<Option<Subscription>>,
}

impl Subscriptions {
    /// Takes the subscriptions of an image if they have changed. Images share unchanged settings.
    pub fn follow(&mut self, image: &MetadataImage) {
        let known = self.0.iter().map(|stored| Arc::as_ptr(&stored.settings));
        if !image.client_metrics_configs().map(Arc::as_ptr).eq(known) {
            let all = image.client_metrics_configs().cloned();
            self.0 = Arc::new(all.map(|settings| Stored { settings, parsed: OnceLock::new() }).collect());
        }
    }

    #[must_use]
    pub fn search(&self, client: TelemetryClient) -> SubscriptionSearch {
        let wanted = WantedMetrics { subscription_id: 0, interval_ms: INTERVAL_MS_DEFAULT, metrics: BTreeSet::new() };
        SubscriptionSearch { all: self.clone(), client, subscription_index: 0, pattern_index: 0, wanted }
    }
}

/// Merges all subscriptions that match a client.
#[derive(Debug)]
pub struct SubscriptionSearch {
    all: Subscriptions,
    client: TelemetryClient,
    subscription_index: usize,
    /// The earlier patterns of that subscription have matched.
    pattern_index: usize,
    wanted: WantedMetrics,
}

impl SubscriptionSearch {
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.subscription_index >= self.all.0.len()
    }

    /// Tries one pattern, or merges one subscription. Returns whether the search is done.
    pub fn step(&mut self) -> bool {
        let Some(Stored { settings, parsed }) = self.all.0.get(self.subscription_index) else { return true };
        if let Some(subscription) = parsed.get_or_init(|| Subscription::parse(settings).ok()) {
            match subscription.patterns.get(self.pattern_index) {
                Some(pattern) if pattern.matches(&self.client) => {
                    self.pattern_index += 1;
                    return false;
                }
                Some(_) => {}
                None => {
                    self.wanted.interval_ms = self.wanted.interval_ms.min(subscription.interval_ms);
                    self.wanted.metrics.extend(subscription.metrics.iter().cloned());
                }
            }
        }
        self.subscription_index += 1;
        self.pattern_index = 0;
        self.is_done()
    }

    /// Runs the remaining steps.
    #[must_use]
    pub fn finish(mut self) -> WantedMetrics {
        while !self.step() {}
        let mut wanted = self.wanted;
        if wanted.metrics.contains(ALL_METRICS) {
            wanted.metrics = [ALL_METRICS.to_owned()].collect_set();
        }
        let mut hash = crc32c::crc32c(&self.client.instance.0);
        hash = crc32c::crc32c_append(hash, &wanted.interval_ms.to_be_bytes());
        for name in &wanted.metrics {
            hash = crc32c::crc32c_append(hash, name.as_bytes());
            hash = crc32c::crc32c_append(hash, b",");
        }
        wanted.subscription_id = hash.cast_signed();
        wanted
    }
}
