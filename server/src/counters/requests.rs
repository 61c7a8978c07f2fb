//! Counts requests by API and version, and their durations by API.

use std::cell::{Cell, RefCell};

use corelane_core::base::Monotonic;
use corelane_core::protocol::ApiKey;
use hdrhistogram::Histogram;

use super::latency::new_histogram;

/// The number of versions that are counted separately. No API has more.
const VERSIONS: usize = 32;

/// The requests of one API in one version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestCount {
    pub key: ApiKey,
    pub version: usize,
    pub count: u64,
    /// The part of `count` that came from followers.
    pub of_followers: u64,
}

/// How long the requests of an API took, from their last byte in to the last byte of their response out.
#[derive(Clone, Debug)]
pub struct RequestTimes {
    pub key: ApiKey,
    /// Their times in nanoseconds.
    pub times: Histogram<u64>,
}

/// The counters of one API.
struct Api {
    counts: [Cell<u64>; VERSIONS],
    /// Made with the first response: most brokers see few of the APIs.
    times: RefCell<Option<Box<Histogram<u64>>>>,
}

/// The requests of one shard.
pub(crate) struct Requests {
    apis: Vec<Api>,
    /// Fetches of followers by version. `apis` counts them too.
    follower_fetches: [Cell<u64>; VERSIONS],
}

impl Default for Requests {
    fn default() -> Self {
        let cells = || std::array::from_fn(|_| Cell::new(0));
        let api = || Api { counts: cells(), times: RefCell::default() };
        let last = ApiKey::ALL.iter().map(|key| *key as usize).max().unwrap_or_default();
        Self { apis: (0..=last).map(|_| api()).collect(), follower_fetches: cells() }
    }
}

impl Requests {
    /// Counts a request when its handler starts.
    pub(crate) fn begun(&self, key: ApiKey, version: i16) {
        if let Some(api) = self.apis.get(key as usize) {
            add(&api.counts, version);
        }
    }

    /// Counts a Fetch as a follower's, once its body is decoded.
    pub(crate) fn is_of_follower(&self, version: i16) {
        add(&self.follower_fetches, version);
    }

    /// Records the duration of a request when its response is sent.
    pub(crate) fn ended(&self, key: ApiKey, from: Monotonic, to: Monotonic) {
        if let Some(api) = self.apis.get(key as usize) {
            let mut times = api.times.borrow_mut();
            times.get_or_insert_with(|| Box::new(new_histogram())).saturating_record(to.since_ns(from));
        }
    }

    /// The counts that are not zero.
    pub(crate) fn counts(&self) -> Vec<RequestCount> {
        let all = ApiKey::ALL.iter().filter_map(|key| Some((*key, self.apis.get(*key as usize)?)));
        all.flat_map(|(key, api)| {
            let counts = api.counts.iter().map(Cell::get).enumerate().filter(|(_, count)| *count > 0);
            counts.map(move |(version, count)| {
                let of_followers = if key == ApiKey::Fetch { self.follower_fetches[version].get() } else { 0 };
                RequestCount { key, version, count, of_followers }
            })
        })
        .collect()
    }

    /// The durations for one API, if it has sent a response.
    pub(crate) fn times_of(&self, key: ApiKey) -> Option<Histogram<u64>> {
        self.apis.get(key as usize)?.times.borrow().as_deref().cloned()
    }

    /// The durations for each API that has sent a response.
    pub(crate) fn times(&self) -> Vec<RequestTimes> {
        ApiKey::ALL.iter().filter_map(|&key| Some(RequestTimes { key, times: self.times_of(key)? })).collect()
    }
}

fn add(counts: &[Cell<u64>; VERSIONS], version: i16) {
    // ApiVersions is answered in any version that a client names.
    let count = &counts[usize::try_from(version).unwrap_or(0).min(VERSIONS - 1)];
    count.set(count.get() + 1);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_told_apart_by_api_and_version() {
        let requests = Requests::default();
        for version in [11, 11, 13, i16::MAX, -1] {
            requests.begun(ApiKey::Fetch, version);
        }
        requests.ended(ApiKey::Fetch, Monotonic(0), Monotonic(1_000_000));
        let counts: Vec<_> = requests.counts().iter().map(|it| (it.key, it.version, it.count)).collect();
        let fetch = ApiKey::Fetch;
        assert_eq!(counts, [(fetch, 0, 1), (fetch, 11, 2), (fetch, 13, 1), (fetch, VERSIONS - 1, 1)]);
        let [RequestTimes { key, times }] = &requests.times()[..] else { panic!("one API has answered") };
        assert_eq!((*key, times.len()), (fetch, 1));
    }
}
