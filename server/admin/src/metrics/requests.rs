//! Requests: how many, and how long they took.

use std::collections::BTreeMap;

use corelane_core::protocol::ApiKey;

use super::names as n;
use super::page::Page;
use super::scrape::Reports;

/// The stage whose times Kafka's names have too.
const SYNC: &str = "sync";

pub(super) fn write(page: &mut Page, reports: &Reports) {
    let mut counts: BTreeMap<(&str, usize), u64> = BTreeMap::new();
    let of_shards = reports.shards.iter().flat_map(|shard| &shard.requests).map(|it| (it, it.of_followers));
    // No consumer fetches the metadata log.
    let of_control = reports.control.requests.iter().map(|it| (it, it.count));
    for (request, of_followers) in of_shards.chain(of_control) {
        let mut add = |name, count| *counts.entry((name, request.version)).or_default() += count;
        add(request.key.name(), request.count);
        // As in Kafka, a Fetch counts a second time by who sent it.
        if request.key == ApiKey::Fetch {
            add("FetchFollower", of_followers);
            add("FetchConsumer", request.count - of_followers);
        }
    }
    let mut samples = page.metric(&n::REQUESTS);
    for ((name, version), count) in &counts {
        samples.add(&[("request", name), ("version", version)], count);
    }

    // The names of APIs begin with a capital, those of stages do not.
    let (apis, stages): (Vec<_>, Vec<_>) =
        reports.times.iter().partition(|(name, _)| name.starts_with(char::is_uppercase));
    let mut samples = page.metric(&n::TOTAL_TIME_MS);
    for (name, times) in reports.recent.times.iter().filter(|(name, _)| apis.iter().any(|(api, _)| api == name)) {
        samples.add_quantiles_ms(&[("request", name)], times);
    }
    let mut samples = page.metric(&n::TOTAL_TIME_COUNT);
    for (name, times) in apis {
        samples.add(&[("request", name)], times.len());
    }

    let mut samples = page.metric(&n::STAGE_SECONDS);
    for (stage, times) in stages.iter().filter(|(stage, _)| **stage != SYNC) {
        samples.add_histogram(&[("stage", stage)], times);
    }
    if let Some(times) = reports.times.get(SYNC) {
        page.metric(&n::SYNC_SECONDS).add_histogram(&[], times);
        page.single(&n::FLUSH_COUNT, times.len());
    }
    if let Some(times) = reports.recent.times.get(SYNC) {
        page.metric(&n::FLUSH_MS).add_quantiles_ms(&[], times);
    }
}
