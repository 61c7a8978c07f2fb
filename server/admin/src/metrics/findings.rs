//! The findings of the health report, as far as this node can see them without asking another.

use corelane_control::health::{Facts, Kind, Severity, Usage, findings};

use super::names as n;
use super::page::Page;
use super::scrape::Reports;

pub(super) fn write(page: &mut Page, reports: &Reports) {
    let Some(mut own) = reports.shards.first().and_then(|shard| shard.node.clone()) else { return };
    own.usage = reports.shards.iter().fold(Usage::default(), |sum, shard| sum.with(&shard.usage));
    let has_tiering = own.usage.remote.is_some();
    let control = &reports.control;
    let found = findings(&Facts::of_node(&control.catalog.image, own, control.quorum.clone(), control.at));
    let mut samples = page.metric(&n::HEALTH_FINDINGS);
    // Prometheus sees the first two itself, in `up` and in `corelane_info`. The others need all brokers.
    let unseen = [Kind::BrokerSilent, Kind::MixedVersions, Kind::TransactionsHanging, Kind::ClockSkew];
    for kind in Kind::ALL.iter().filter(|kind| !unseen.contains(kind) && (has_tiering || !kind.needs_tiering())) {
        let count = found.iter().filter(|finding| finding.kind == *kind).count();
        samples.add(&[("kind", &kind.name()), ("severity", &kind.severity().name())], count);
    }
    // An expired certificate counts under its own severity too.
    let kind = Kind::CertificateExpires;
    for severity in [Severity::Degraded, Severity::Unavailable] {
        let count = found.iter().filter(|finding| finding.kind == kind && finding.severity == severity).count();
        samples.add(&[("kind", &kind.name()), ("severity", &severity.name())], count);
    }
}
