//! The rules that involve several of a broker's settings for groups.
//!
//! Kafka does not start if one is broken. Earlier releases of Corelane ignored the settings of share and streams
//! groups, and their files must still work. So conflicts among those settings get a notice, and the defaults apply.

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

/// The setting `name` breaks a rule because of the value of `other`.
struct Conflict {
    name: String,
    other: String,
    rule: String,
}

impl Reader {
    pub(super) fn check_groups(&mut self) {
        self.check_protocols();
        for Conflict { name, rule, .. } in self.timing_conflicts("consumer") {
            self.fail(&name, rule);
        }
        // A default may conflict with a further setting. The defaults agree with each other, so this ends.
        while let Some(Conflict { name, other, rule }) = self.share_or_streams_conflict() {
            if self.set.contains_key(&name) {
                self.ignore(&name, &format!("it {rule}"));
            } else {
                self.ignore(&other, &format!("{name} {rule}"));
            }
        }
        let tags = "group.streams.rack.aware.assignment.tags";
        if let Err(rule) = check_value("streams.rack.aware.assignment.tags", self.text(tags)) {
            self.ignore(tags, &format!("it {rule}"));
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

    fn share_or_streams_conflict(&self) -> Option<Conflict> {
        let timing = ["share", "streams"].into_iter().flat_map(|kind| self.timing_conflicts(kind));
        let delivery = DELIVERY.into_iter().filter_map(|setting| self.bounds_conflict("share", setting));
        let ordered = ORDERED.into_iter().filter_map(|[lower, upper]| self.conflict(lower, "at most", i64::le, upper));
        timing.chain(delivery).chain(ordered).next()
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
            Conflict { name, other: if value < least { min } else { max }, rule }
        })
    }

    fn conflict(&self, name: &str, relation: &str, holds: fn(&i64, &i64) -> bool, other: &str) -> Option<Conflict> {
        let limit = self.number(other);
        (!holds(&self.number(name), &limit)).then(|| Conflict {
            name: name.to_owned(),
            other: other.to_owned(),
            rule: format!("must be {relation} {other}, which is {limit}"),
        })
    }
}

#[cfg(test)]
mod tests {
    use crate::config::{BrokerConfig, parse_properties};

    #[test]
    fn conflicting_settings_of_share_and_streams_groups_get_a_notice_and_their_defaults() {
        for text in [
            "group.share.session.timeout.ms=10000",
            "group.share.record.lock.duration.ms=2000",
            "group.share.max.share.sessions=10",
            "group.share.min.heartbeat.interval.ms=6000",
            "group.share.min.session.timeout.ms=70000\ngroup.share.session.timeout.ms=80000",
            "group.streams.max.heartbeat.interval.ms=100",
            "group.streams.num.standby.replicas=3",
            "group.streams.rack.aware.assignment.tags=${env:TAGS}",
            "errors.deadletterqueue.topic.name.prefix=${env:PREFIX}",
        ] {
            let settings = parse_properties("f", &format!("config.providers=env\n{text}")).unwrap();
            let (config, notices) = BrokerConfig::from_settings(&settings).unwrap();
            for setting in &settings[1..] {
                assert_eq!(config.set(&setting.name), None, "{text}");
                let wanted = format!("{} has no effect: ", setting.name);
                assert!(notices.iter().any(|notice| notice.message.starts_with(&wanted)), "{text}: {notices:?}");
            }
        }
    }
}
