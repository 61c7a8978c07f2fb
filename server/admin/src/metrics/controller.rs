//! The node's own controller and its quorum. A broker without one leaves these metrics to its controllers.

use corelane_core::metadata::{MetadataImage, Partition};
use corelane_server::metrics::report::ControllerReport;

use super::names as n;
use super::page::Page;
use super::scrape::Reports;

pub(super) fn write(page: &mut Page, reports: &Reports) {
    let Some(controller) = &reports.control.controller else { return };
    let image = &reports.control.catalog.image;
    page.single(&n::ACTIVE_CONTROLLERS, u8::from(controller.is_active));
    write_image(page, image);
    page.single(&n::LAST_APPLIED_OFFSET, controller.applied_end.plus(-1));
    page.single(&n::LAST_COMMITTED_OFFSET, controller.high_watermark.plus(-1));
    page.single(&n::METADATA_ERRORS, u8::from(controller.is_failed));
    page.single(&n::EXPIRED_SESSIONS, controller.expired_sessions);
    page.single(&n::UNCLEAN_ELECTIONS, controller.unclean_elections);
    page.single(&n::ELECTIONS_FROM_ELR, controller.elections_from_elr);
    write_quorum(page, controller);
}

fn write_image(page: &mut Page, image: &MetadataImage) {
    let partitions = |counts: fn(&Partition) -> bool| {
        let all = image.topics().flat_map(|topic| topic.partitions());
        all.filter(|(_, partition)| counts(partition)).count()
    };
    page.single(&n::OFFLINE_PARTITIONS, partitions(|partition| partition.leader.is_none()));
    page.single(&n::TOPICS, image.topic_count());
    page.single(&n::PARTITIONS, image.partition_count());
    let fenced = image.brokers.values().filter(|broker| broker.fenced).count();
    page.single(&n::ACTIVE_BROKERS, image.brokers.len() - fenced);
    page.single(&n::FENCED_BROKERS, fenced);
    let is_elsewhere = |partition: &Partition| partition.leader.as_ref() != partition.replicas.first();
    page.single(&n::PREFERRED_REPLICA_IMBALANCE, partitions(is_elsewhere));
}

fn write_quorum(page: &mut Page, controller: &ControllerReport) {
    page.single(&n::RAFT_LEADER, controller.leader.map_or(-1, |leader| leader.0));
    page.single(&n::RAFT_VOTE, controller.voted.map_or(-1, |candidate| candidate.0));
    page.metric(&n::RAFT_STATE).add(&[("current_state", &controller.role.as_str())], 1);
    page.single(&n::RAFT_VOTERS, controller.voters);
    page.single(&n::RAFT_EPOCH, controller.epoch);
    page.single(&n::RAFT_HIGH_WATERMARK, controller.high_watermark);
    page.single(&n::RAFT_LOG_END, controller.log_end);
    page.single(&n::RAFT_OBSERVERS, controller.observers);
}
