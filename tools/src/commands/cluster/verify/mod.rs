//! `corelane cluster verify`: compares the records that the replicas of each partition serve. It only reads.

mod comparison;
mod reader;
mod report;
mod source;

use std::collections::BTreeMap;
use std::ops::Range;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use corelane_client::Destination;
use corelane_core::base::{NodeId, Offset};
use corelane_core::compact::CompactSort;
use corelane_core::protocol::messages::metadata_response::MetadataResponsePartition;

use self::comparison::{REPLICAS_MAX, Rules, SUSPECT_BYTES, compare};
use self::report::{Finding, Kind, Report, Verdict};
use self::source::{Bounds, Source};
use crate::cluster::settings;
use crate::cluster::tiered::{EARLIEST_LOCAL, TIERED, offset};
use crate::support::admin::{Admin, TopicPartition};
use crate::support::failure::Failure;
use crate::support::output::{counted, line, note};

/// The exit status if replicas differ.
const DAMAGED: u8 = 3;
const CLEANUP_POLICY: &str = "cleanup.policy";

/// Arguments of `corelane cluster verify`.
#[derive(Debug, clap::Args)]
pub(crate) struct VerifyArguments {
    /// Only these topics. By default, all that you may describe, internal ones too.
    #[arg(long, value_name = "TOPIC", value_delimiter = ',')]
    topic: Vec<String>,
    /// Only compacted topics.
    #[arg(long)]
    compacted: bool,
    /// The longest wait for a replica that lags, or for the end of a transaction.
    #[arg(long, value_name = "MS", default_value_t = 30_000, value_parser = clap::value_parser!(u64).range(1..))]
    wait: u64,
    /// The memory for keys in which compacted replicas differ. With less, a log may be read more often.
    #[arg(long, value_name = "BYTES", default_value_t = 256 << 20, value_parser = clap::value_parser!(u64).range(1..))]
    key_memory: u64,
}

impl VerifyArguments {
    pub(super) fn run(&self, admin: &mut Admin, json: bool) -> Result<ExitCode, Failure> {
        match self.verify_topics(admin, json) {
            // Success would say that the replicas agree.
            Err(Failure::OutputClosed) => Ok(ExitCode::FAILURE),
            other => other,
        }
    }

    fn verify_topics(&self, admin: &mut Admin, json: bool) -> Result<ExitCode, Failure> {
        let mut unreachable = BTreeMap::new();
        let mut verdicts = Vec::new();
        let mut skipped_topics = 0;
        for topic in admin.topics((!self.topic.is_empty()).then_some(&self.topic[..]))? {
            let name = topic.name.as_deref().unwrap_or_default();
            let (partitions, rules) = match self.describe(admin, name) {
                Ok((_, rules)) if self.compacted && !rules.compacts => continue,
                Ok(described) => described,
                Err(failure) => {
                    note(format!("corelane: {failure}"));
                    skipped_topics += 1;
                    continue;
                }
            };
            let mut left = partitions.into_iter();
            while let Some(state) = left.next() {
                let index = state.partition_index;
                let began = Instant::now();
                let partition = TopicPartition::new(name, state.partition_index.0);
                let wait = Duration::from_millis(self.wait);
                let source =
                    Source { admin, partition, is_tiered: rules.is_tiered, wait, unreachable: &mut unreachable };
                let report = verify(source, state, rules);
                if json { report.print_json() } else { report.print() }?;
                verdicts.push(report.verdict());
                // A leader that has died meanwhile would cost the whole wait for each of its partitions.
                if began.elapsed() >= wait
                    && let Ok((mut current, _)) = self.describe(admin, name)
                {
                    current.retain(|it| it.partition_index > index);
                    if current.len() >= left.len() {
                        left = current.into_iter();
                    }
                }
            }
        }
        conclude(&verdicts, skipped_topics, json)
    }

    /// Asks for the metadata again, because the topics before this one may have taken hours.
    fn describe(&self, admin: &mut Admin, name: &str) -> Result<(Vec<MetadataResponsePartition>, Rules), Failure> {
        let mut topic = admin.topics(Some(&[name.to_owned()]))?.pop().unwrap_or_default();
        if !topic.error_code.is_none() {
            return Err(Failure::of_topic(name, topic.error_code, ""));
        }
        topic.partitions.compact_sort_by_key(|partition| partition.partition_index);
        let context = format!("topic {name}: DescribeConfigs for {CLEANUP_POLICY}");
        let described = settings::of_topics(admin, Destination::Any, [name].into_iter(), &[CLEANUP_POLICY, TIERED])
            .map_err(|failure| failure.during(&context))?;
        let policy = described.get(name).and_then(|settings| settings.text(CLEANUP_POLICY));
        let policy = policy.ok_or_else(|| Failure::new("the response has no value").during(&context))?.to_lowercase();
        let compacts = policy.contains("compact");
        let suspects_max = usize::try_from(self.key_memory.div_ceil(SUSPECT_BYTES)).unwrap_or(usize::MAX);
        let tiering = described.get(name).and_then(|settings| settings.text(TIERED));
        let is_tiered = tiering.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
        // An empty policy allows DeleteRecords.
        Ok((
            topic.partitions,
            Rules { compacts, deletes: !compacts || policy.contains("delete"), is_tiered, suspects_max },
        ))
    }
}

fn conclude(verdicts: &[Verdict], skipped_topics: usize, json: bool) -> Result<ExitCode, Failure> {
    let count = |wanted| verdicts.iter().filter(|verdict| **verdict == wanted).count();
    if !json && !verdicts.is_empty() {
        line(format!(
            "{}: {} consistent, {} damaged, {} not verified, {} with a single replica",
            counted(verdicts.len(), "partition"),
            count(Verdict::Consistent),
            count(Verdict::Damaged),
            count(Verdict::Unverified),
            count(Verdict::SingleReplica)
        ))?;
    }
    if count(Verdict::Damaged) > 0 {
        Ok(ExitCode::from(DAMAGED))
    } else if skipped_topics > 0 {
        Err(Failure::new(format!("{} could not be verified", counted(skipped_topics, "topic"))))
    } else if count(Verdict::Unverified) > 0 {
        Err(Failure::new("some replicas could not be verified")
            .remedy("Remove the cause, and repeat the command. `corelane cluster status` shows faults of brokers."))
    } else if verdicts.is_empty() {
        Err(Failure::new("there is no topic to verify")
            .remedy("If you expected one, check your ACLs: you need Read and DescribeConfigs on each."))
    } else {
        Ok(ExitCode::SUCCESS)
    }
}

fn verify(mut source: Source<'_>, state: MetadataResponsePartition, rules: Rules) -> Report {
    let mut findings = Vec::new();
    let mut reached = Vec::new();
    for &broker in &state.replica_nodes {
        let bounds = if state.leader_id < NodeId(0) {
            Err(Finding::unverified(broker, "the partition has no leader"))
        } else if !state.isr_nodes.contains(&broker) {
            Err(Finding::unverified(broker, "it is offline or not in sync"))
        } else if reached.len() == REPLICAS_MAX {
            Err(Finding::unverified(broker, &format!("the command compares at most {REPLICAS_MAX} replicas")))
        } else {
            source.bounds(broker)
        };
        match bounds {
            Ok(bounds) => reached.push((broker, bounds)),
            Err(finding) => findings.push(finding),
        }
    }
    if reached.len() > 1 {
        let (mut brokers, mut offsets) = await_stable(&mut source, &reached, &mut findings);
        if rules.is_tiered {
            // Each replica would download the same objects for the earlier offsets.
            offsets.start = offset(source.admin, &source.partition, EARLIEST_LOCAL).unwrap_or_else(|error| {
                let reason = format!("it does not tell its first local offset: {error}");
                findings.push(Finding::unverified(state.leader_id, &reason));
                offsets.end
            });
        }
        loop {
            match compare(&mut source, &brokers, offsets.clone(), rules) {
                Ok(differences) => {
                    findings.extend(differences);
                    break;
                }
                Err(finding) => {
                    brokers.retain(|broker| *broker != finding.broker);
                    findings.push(finding);
                }
            }
        }
    }
    let partition = source.partition;
    Report { partition, leader: state.leader_id, replicas: state.replica_nodes, is_compacted: rules.compacts, findings }
}

/// Waits until the replicas serve all records that were acknowledged when they were `reached`. Returns the replicas and
/// the offsets that can be compared.
fn await_stable(
    source: &mut Source<'_>,
    reached: &[(NodeId, Bounds)],
    findings: &mut Vec<Finding>,
) -> (Vec<NodeId>, Range<Offset>) {
    let since = Instant::now();
    let start = reached.iter().map(|(_, bounds)| bounds.start).min().unwrap_or(Offset(0));
    let target = reached.iter().map(|(_, bounds)| bounds.high_watermark).max().unwrap_or(start);
    let mut end = target;
    let mut brokers = Vec::new();
    for &(broker, first) in reached {
        let mut current = Ok(first);
        let mut has_time = true;
        while has_time && current.as_ref().is_ok_and(|bounds| bounds.last_stable < target) {
            has_time = source.back_off(since);
            current = source.bounds(broker);
        }
        match current {
            Err(finding) => findings.push(finding),
            Ok(own) if own.last_stable >= target => brokers.push(broker),
            Ok(own) if own.high_watermark < target => {
                findings.push(Finding::unverified(broker, &format!("it lags at offset {}", own.high_watermark)));
            }
            Ok(own) if reached.iter().any(|(_, other)| other.last_stable > own.last_stable) => {
                findings.push(Finding::at(broker, Kind::OpenTransaction, own.last_stable));
            }
            Ok(own) => {
                let reason = format!(
                    "a transaction is open from offset {} on; raise --wait, or see `corelane transactions list`",
                    own.last_stable
                );
                findings.push(Finding::unverified(broker, &reason));
                end = end.min(own.last_stable);
                brokers.push(broker);
            }
        }
    }
    (brokers, start..end)
}
