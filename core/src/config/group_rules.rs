//! The rules that involve several of a broker's settings for groups.
//!
//! As in Kafka, a node does not start if one is broken.

use super::broker::Reader;
use super::definition::elements;
use super::streams_groups::check_value;

/// Each kind of group has these, with a `min.` and a `max.` setting.
const TIMING: [&str; 3] = ["session.timeout.ms", "heartbeat.interval.ms", "assignment.interval.ms"];
/// Only share groups have these, with the same two bounds.
const DELIVERY: [&str; 3] = ["record.lock.duration.ms", "delivery.count.limit", "partition.max.record.locks"];
/// The first of each pair must not exceed the second.
const ORDERED: [[&str; 2]; 4] = [
    ["group.share.max.size", "group.share.max.share.sessions"],
    ["group.streams.num.standby.replicas", "group.streams.max.standby.replicas"],
    ["group.streams.num.warmup.replicas", "group.streams.max.warmup.replicas"],
    ["group.streams.min.task.offset.interval.ms", "group.streams.task.offset.interval.ms"],
];

/// The setting `name` breaks a rule.
struct Conflict {
    name: String,
    rule: String,
}

impl Reader {
    pub(super) fn check_groups(&mut self) {
        self.check_protocols();
        for Conflict { name, rule } in self.group_conflicts() {
            self.fail(&name, rule);
        }
        let tags = "group.streams.rack.aware.assignment.tags";
        if let Err(rule) = check_value("streams.rack.aware.assignment.tags", self.text(tags)) {
            self.fail(tags, rule.to_string());
        }
    }

    fn check_protocols(&mut self) {
        const NAME: &str = "group.coordinator.rebalance.protocols";
        if !elements(self.text(NAME)).any(|protocol| protocol.eq_ignore_ascii_case("classic")) {
            self.fail(NAME, "the classic protocol cannot be disabled; add classic to the list".to_owned());
        }
        if elements(self.text(NAME)).any(|protocol| protocol == "share") {
            self.notice(NAME, format!("share in {NAME} has no effect: the feature share.version enables share groups"));
        }
    }

    fn group_conflicts(&self) -> Vec<Conflict> {
        let timing = ["consumer", "share", "streams"].into_iter().flat_map(|kind| self.timing_conflicts(kind));
        let delivery = DELIVERY.into_iter().filter_map(|setting| self.bounds_conflict("share", setting));
        let ordered = ORDERED.into_iter().filter_map(|[lower, upper]| self.conflict(lower, "at most", i64::le, upper));
        timing.chain(delivery).chain(ordered).collect()
    }

    fn timing_conflicts(&self, kind: &str) -> Vec<Conflict> {
        let [session, heartbeat, _] = TIMING.map(|setting| format!("group.{kind}.{setting}"));
        let bounds = TIMING.into_iter().filter_map(|setting| self.bounds_conflict(kind, setting));
        bounds.chain(self.conflict(&heartbeat, "less than", i64::lt, &session)).collect()
    }

    fn bounds_conflict(&self, kind: &str, setting: &str) -> Option<Conflict> {
        let [name, min, max] = ["", "min.", "max."].map(|bound| format!("group.{kind}.{bound}{setting}"));
        let [value, least, most] = [&name, &min, &max].map(|name| self.number(name));
        if most < least {
            return self.conflict(&max, "at least", i64::ge, &min);
        }
        (!(least..=most).contains(&value)).then(|| {
            let rule = format!("must be from {least} ({min}) to {most} ({max})");
            Conflict { name, rule }
        })
    }

    fn conflict(&self, name: &str, relation: &str, holds: fn(&i64, &i64) -> bool, other: &str) -> Option<Conflict> {
        let limit = self.number(other);
        (!holds(&self.number(name), &limit))
            .then(|| Conflict { name: name.to_owned(), rule: format!("must be {relation} {other}, which is {limit}") })
    }
}

#[cfg(test)]
mod tests {
    use crate::config::{BrokerConfig, parse_properties};

    #[test]
    fn conflicting_settings_of_share_and_streams_groups_are_refused() {
        for (text, expected) in [
            ("group.share.session.timeout.ms=10000", "group.share.session.timeout.ms: must be from 45000 "),
            ("group.share.record.lock.duration.ms=2000", "group.share.record.lock.duration.ms: must be from 15000 "),
            ("group.share.max.share.sessions=10", "must be at most group.share.max.share.sessions, which is 10"),
            ("group.share.min.heartbeat.interval.ms=6000", "from 6000 (group.share.min.heartbeat.interval.ms)"),
            (
                "group.streams.max.heartbeat.interval.ms=100",
                "group.streams.max.heartbeat.interval.ms: must be at least",
            ),
            ("group.streams.num.standby.replicas=3", "group.streams.num.standby.replicas: must be at most"),
            ("group.streams.rack.aware.assignment.tags=a,a", "group.streams.rack.aware.assignment.tags: "),
            ("group.streams.rack.aware.assignment.tags=${env:TAGS}", "group.streams.rack.aware.assignment.tags: "),
            ("errors.deadletterqueue.topic.name.prefix=${env:PREFIX}", "errors.deadletterqueue.topic.name.prefix: "),
        ] {
            let settings = parse_properties("f", &format!("config.providers=env\n{text}")).unwrap();
            let Err(errors) = BrokerConfig::from_settings(&settings) else { panic!("{text} is accepted") };
            assert!(errors.len() == 1 && errors[0].message.contains(expected), "{text}: {errors:?}");
        }
    }
}
