//! The settings of topics and clients. A built-in workload's override the driver file's, and flags override both.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use clap::Args;
use corelane_client::{Acks, ConsumerOptions, IsolationLevel, MemberOptions, ProducerOptions, StartOffset};
use corelane_core::compact::CompactCollect;
use corelane_core::config::Setting;
use corelane_perf::run_file::Settings;
use corelane_perf::slo::Metric;
use corelane_perf::workload::ledger::Allowed;
use corelane_perf::workload::limits::BUFFERED_BYTES_MAX;
use corelane_perf::workload::result::Slo;
use corelane_perf::workload::trial::ClientOptions;
use corelane_perf::workload::{DriverSettings, Workload, file};

use super::targets::Target;
use super::workload::read_yaml;
use crate::commands::perf::sending::{producer_settings, setting};
use crate::support::arguments::{ClusterArguments, parse_pair, plain_value};
use crate::support::client_properties::Properties;
use crate::support::client_settings::{ClientSettings, SERVERS};
use crate::support::failure::Failure;
use crate::support::output::{counted, note};

const MIN_IN_SYNC: &str = "min.insync.replicas";
const AUTO_COMMIT: &str = "enable.auto.commit";
const DEFAULT_REPLICAS: usize = 3;

#[derive(Args, Debug)]
pub(super) struct SettingArguments {
    /// A Kafka driver file of the OpenMessaging Benchmark, with the settings of topics and clients.
    #[arg(long, short = 'd', value_name = "FILE", alias = "drivers")]
    driver: Option<PathBuf>,
    /// Replicas of each partition [default: the driver file's; or 3, and fewer on fewer brokers].
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// A setting of the topics, such as retention.bytes=1GB. May be repeated.
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_pair)]
    topic_config: Vec<(String, String)>,
    /// A setting of the producers, such as linger.ms=0. May be repeated.
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_pair)]
    producer_property: Vec<(String, String)>,
    /// A setting of the consumers, such as fetch.min.bytes=1000. May be repeated.
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_pair)]
    consumer_property: Vec<(String, String)>,
}

pub(super) struct RunSettings {
    pub(super) driver_name: Option<String>,
    pub(super) replication_factor: Option<i16>,
    pub(super) topic: BTreeMap<String, String>,
    pub(super) clients: ClientOptions,
    /// The driver file's address, TLS and authentication.
    pub(super) access: ClientSettings,
    /// All other settings of each kind of client. Timeouts and socket buffers are among them.
    pub(super) producer: ClientSettings,
    pub(super) consumer: ClientSettings,
}

impl SettingArguments {
    pub(super) fn read(&self, built_in: DriverSettings, workload: &Workload) -> Result<RunSettings, Failure> {
        let driver = self.driver.as_deref().map(|path| read_yaml(path, file::driver)).transpose()?.unwrap_or_default();
        for Setting { name, value, location, .. } in driver.producer.iter().chain(&driver.common).chain(&driver.topic) {
            let mut own = built_in.producer.iter().chain(&built_in.topic);
            if let Some(own) = own.find(|own| own.name == *name && own.value != *value) {
                note(format!("{location}: {name} has no effect: {} sets it to {}", workload.name, own.value));
            }
        }
        let (access, common): (Vec<_>, Vec<_>) = driver.common.into_iter().partition(is_of_access);
        let layered = |layers: [&[Setting]; 3], pairs, flag| {
            let files: ClientSettings = layers.concat().into_iter().collect();
            files.overridden_by(ClientSettings::of_pairs(pairs, flag))
        };
        let producer =
            layered([&common, &driver.producer, &built_in.producer], &self.producer_property, "--producer-property");
        let consumer =
            layered([&common, &driver.consumer, &built_in.consumer], &self.consumer_property, "--consumer-property");
        if let Some(Setting { name, location, .. }) = producer.iter().chain(consumer.iter()).find(|it| is_of_access(it))
        {
            return Err(Failure::new(format!("{location}: {name} must be the same for all clients"))
                .remedy("Put it into commonConfig, a profile or the file of --command-config."));
        }
        // The benchmark uses version 3 of Kafka's client, whose default is 0.
        let default_linger_ms = if self.driver.is_some() { 0 } else { ProducerOptions::default().linger_ms };
        let mut clients = client_options(&producer, &consumer, &common, default_linger_ms)?;
        // The benchmark's consumer commits by itself, unless its driver file asks for automatic commits.
        if !clients.member.commits || (self.driver.is_some() && consumer.get(AUTO_COMMIT).is_none()) {
            clients.member =
                MemberOptions { commits: true, commit_interval_ms: driver.commit_interval_ms, ..clients.member };
            if self.driver.is_none() || consumer.get("auto.commit.interval.ms").is_some() {
                let when = match driver.commit_interval_ms {
                    0 => "after every fetch, and at no interval",
                    _ => "at the driver's own interval",
                };
                note(format!("Without {AUTO_COMMIT}=true, consumers commit {when}."));
            }
        } else if clients.member.commit_interval_ms == 0 {
            note("With auto.commit.interval.ms=0, consumers commit after every fetch.");
        }
        let share_bytes = BUFFERED_BYTES_MAX / workload.producer_count();
        if clients.producer.buffer_bytes_max > share_bytes {
            clients.producer.buffer_bytes_max = share_bytes;
            note(format!(
                "buffer.memory is lowered to {share_bytes}, so that all producers together hold at most {} GiB",
                BUFFERED_BYTES_MAX >> 30
            ));
        }
        let of_files = driver.topic.into_iter().chain(built_in.topic).map(|it| (it.name, it.value));
        let mut topic = of_files.chain(self.topic_config.iter().cloned()).collect_map();
        for (name, value) in &mut topic {
            *value = plain_value(name, value)?;
        }
        let replication_factor = self.replication_factor.or(driver.replication_factor);
        let access = access.into_iter().collect();
        Ok(RunSettings { driver_name: driver.name, replication_factor, topic, clients, access, producer, consumer })
    }
}

fn is_of_access(setting: &Setting) -> bool {
    [SERVERS, "metadata.broker.list", "security.", "sasl.", "ssl."].iter().any(|start| setting.name.starts_with(start))
}

/// Prints a notice about each setting that has no effect.
fn client_options(
    producer: &ClientSettings,
    consumer: &ClientSettings,
    common: &[Setting],
    default_linger_ms: u64,
) -> Result<ClientOptions, Failure> {
    let mut options = ClientOptions {
        producer: ProducerOptions { may_reorder: true, linger_ms: default_linger_ms, ..ProducerOptions::default() },
        consumer: ConsumerOptions { reset: Some(StartOffset::Earliest), ..ConsumerOptions::default() },
        member: MemberOptions::new("", BTreeSet::new()),
    };
    let mut of_producer = Properties::of(producer.clone())?;
    of_producer.producer(&mut options.producer)?;
    let is_asked_for = producer.get("enable.idempotence").is_some();
    options.producer.is_idempotent &= is_asked_for || options.producer.acks == Acks::All;
    if options.producer.is_idempotent && (options.producer.acks != Acks::All || options.producer.in_flight_max > 5) {
        return Err(Failure::new("idempotence needs acks=all, and max.in.flight.requests.per.connection of at most 5")
            .remedy("Add --producer-property enable.idempotence=false."));
    }
    of_producer.number("request.timeout.ms", 1, &mut options.producer.request_timeout_ms)?;
    if producer.get("delivery.timeout.ms").is_none() {
        // The Java client raises its default in the same way.
        let one_try_ms =
            options.producer.linger_ms.saturating_add(options.producer.request_timeout_ms.unsigned_abs().into());
        options.producer.delivery_timeout_ms = options.producer.delivery_timeout_ms.max(one_try_ms);
    }
    // Our producer always retries until the delivery timeout.
    if of_producer.get("retries") == Some(&i32::MAX.to_string()) {
        of_producer.text("retries");
    }
    let mut of_consumer = Properties::of(consumer.clone())?;
    of_consumer.consumer(&mut options.consumer)?;
    // The topics are empty when the consumers join, so every `auto.offset.reset` gives the same start.
    of_consumer.member(&mut options.member, &mut StartOffset::Earliest)?;
    if options.member.instance_id.take().is_some() || !options.member.group.is_empty() {
        note("group.id and group.instance.id have no effect here: the run makes its own groups. See --prefix.");
    }
    for Setting { name, .. } in common {
        // It is enough that one kind of client uses a common setting.
        if of_consumer.text(name).is_none() {
            of_producer.text(name);
        }
    }
    for mut properties in [of_producer, of_consumer] {
        properties.reach(ClusterArguments::of(Vec::new()))?;
        properties.finish()?;
    }
    Ok(options)
}

impl RunSettings {
    /// Gives the topics the same replicas on every cluster, whatever the brokers' defaults are.
    pub(super) fn fit_replication(&mut self, targets: &[Target]) -> Result<(), Failure> {
        let Some(Target { name, brokers, .. }) = targets.iter().min_by_key(|target| target.brokers) else {
            return Ok(());
        };
        let replicas = *self.replication_factor.get_or_insert(DEFAULT_REPLICAS.min(*brokers) as i16);
        if usize::from(replicas.unsigned_abs()) > *brokers {
            return Err(Failure::new(format!(
                "{name} has {}, too few for {replicas} replicas",
                counted(*brokers, "broker")
            ))
            .remedy(format!("Use --replication-factor {brokers}.")));
        }
        let in_sync = self.topic.entry(MIN_IN_SYNC.to_owned()).or_insert((replicas - 1).clamp(1, 2).to_string());
        if in_sync.parse().is_ok_and(|count: i16| count > replicas) {
            note(format!("{MIN_IN_SYNC} is lowered from {in_sync} to the replication factor, {replicas}"));
            *in_sync = replicas.to_string();
        }
        Ok(())
    }

    pub(super) fn allowed(&self) -> Allowed {
        let expires = |(name, value): (&String, &String)| match name.as_str() {
            "retention.ms" | "retention.bytes" => value != "-1",
            name => name == "cleanup.policy" && value.contains("compact"),
        };
        Allowed { expiry: self.topic.iter().any(expires), reordering: !self.clients.producer.is_idempotent }
    }

    /// Warns of an objective that the producer's own wait can break at any rate.
    pub(super) fn explain_linger(&self, slo: &Slo) {
        let linger_ms = self.clients.producer.linger_ms;
        for objective in slo.objectives.0.iter().filter(|it| it.is_upper && it.bound <= linger_ms as f64 * 1e3) {
            if !matches!(objective.metric, Metric::Bytes | Metric::Records) {
                note(format!(
                    "{} includes up to {linger_ms} ms in which a batch waits for more records.",
                    objective.text
                ));
                note("--producer-property linger.ms=0 leaves that out.");
            }
        }
    }

    /// The effective settings of topics, producers and consumers, under Kafka's names.
    pub(super) fn by_kind(&self) -> [(&'static str, Settings); 3] {
        let ClientOptions { producer, consumer, member } = &self.clients;
        let is_committed = consumer.isolation == IsolationLevel::ReadCommitted;
        let consumer = vec![
            setting(AUTO_COMMIT, member.commit_interval_ms > 0),
            setting("auto.commit.interval.ms", member.commit_interval_ms),
            setting("fetch.min.bytes", consumer.bytes_min),
            setting("fetch.max.bytes", consumer.bytes_max),
            setting("fetch.max.wait.ms", consumer.wait_ms_max),
            setting("max.partition.fetch.bytes", consumer.partition_bytes_max),
            setting("isolation.level", if is_committed { "read_committed" } else { "read_uncommitted" }),
        ];
        let topic = self.topic.clone().into_iter().collect();
        [("topic", topic), ("producer", producer_settings(producer)), ("consumer", consumer)]
    }
}
