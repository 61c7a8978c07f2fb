//! Client settings under Kafka's names, from the command line and from files.
//!
//! A file written for Kafka's own clients is accepted as it is. An unsupported setting gets a notice. It is an error
//! only if ignoring it would change the records written or their visibility.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::Path;
use std::str::FromStr;

use clap::Args;
use corelane_blocking_client::driver::Cluster;
use corelane_client::{
    Assignor, ConsumerOptions, IsolationLevel, MemberOptions, ProducerOptions, StartOffset, plain_setting,
};
use corelane_core::base::Timestamp;
use corelane_core::compact::CompactCollect;
use corelane_core::config::{Access, STORES, SecurityProtocol, Setting, SettingSource};
use corelane_core::record::Codec;
use corelane_core::security::client::Credentials;
use corelane_perf::groups;
use corelane_perf::report::wall_clock;
use corelane_tls::TlsConnector;

use super::arguments::{ClusterArguments, parse_pair};
use super::client_settings::{ClientSettings, SERVERS, parse_servers};
use super::failure::Failure;
use super::java_options::JavaOptions;
use super::output::note;
use super::producer_options::parse_acks;
use super::time::parse_duration;
use super::value_error::ValueError;
use super::{librdkafka, registry_properties};

/// The minimum number of heartbeats per session timeout.
const HEARTBEATS_IN_SESSION: u32 = 3;
/// The supported SASL settings.
const OF_SASL: &[&str] = &["sasl.mechanism", "sasl.jaas.config"];
/// The supported TLS settings, besides those of key stores and trust stores.
pub(crate) const OF_TLS: &[&str] =
    &["ssl.cipher.suites", "ssl.enabled.protocols", "ssl.endpoint.identification.algorithm"];
/// Settings that Kafka's tools always overwrite, so they need no notice.
const REPLACED: &[&str] = &["key.serializer", "value.serializer", "key.deserializer", "value.deserializer"];

/// Settings of the client.
#[derive(Args, Debug)]
pub(crate) struct PropertyArguments {
    /// Client settings under Kafka's names, such as linger.ms=10 batch.size=32768. They override --command-config.
    #[arg(long, alias = "producer-props", value_name = "NAME=VALUE", num_args = 1.., value_parser = parse_pair)]
    command_property: Vec<(String, String)>,
    /// Print the client's measurements at the end, under the names of Kafka's metrics.
    #[arg(long)]
    pub(crate) print_metrics: bool,
}

impl PropertyArguments {
    /// Reads the client settings of `cluster`, then `--command-property`.
    pub(crate) fn read(&self, cluster: &ClusterArguments) -> Result<Properties, Failure> {
        cluster.properties(&self.command_property)
    }
}

/// The client settings that have not been used yet. Each parser removes those that it uses.
#[derive(Debug, Default)]
pub struct Properties {
    /// The value and the source of each setting, by name.
    given: BTreeMap<String, (String, SettingSource)>,
}

impl Properties {
    /// Reads the file, if any. The command line's `pairs` override it.
    pub fn read(file: Option<&Path>, pairs: &[(String, String)]) -> Result<Self, Failure> {
        let file = file.map(ClientSettings::of_file).transpose()?.unwrap_or_default();
        Self::of(file.overridden_by(ClientSettings::of_pairs(pairs, "--command-property")))
    }

    pub(crate) fn of(mut settings: ClientSettings) -> Result<Self, Failure> {
        librdkafka::translate(&mut settings)?;
        Ok(Self { given: settings.iter().cloned().map(|it| (it.name, (it.value, it.location))).collect_map() })
    }

    /// The names of the remaining settings.
    pub(crate) fn unused(self) -> Vec<String> {
        self.given.into_keys().collect()
    }

    /// Returns a setting without removing it.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.given.get(name).map(|(value, _)| value.trim())
    }

    /// Removes settings that a tool overwrites, with a notice.
    pub(crate) fn overwrite(&mut self, names: &[&str]) {
        for name in names {
            if let Some((_, origin)) = self.given.remove(*name) {
                note(format!("{origin}: without effect here: {name}"));
            }
        }
    }

    /// Takes a setting as a string.
    pub fn text(&mut self, name: &str) -> Option<String> {
        self.given.remove(name).map(|(value, _)| value.trim().to_owned())
    }

    fn take<T, E: Display>(&mut self, name: &str, parse: impl Fn(&str) -> Result<T, E>) -> Result<Option<T>, Failure> {
        let Some((value, origin)) = self.given.remove(name) else { return Ok(None) };
        let wrong = |why: &dyn Display| Failure::new(format!("{origin}: {name}={value}: {why}"));
        let plain = plain_setting(name, value.trim()).map_err(|why| wrong(&why))?;
        parse(&plain).map(Some).map_err(|why| wrong(&why))
    }

    /// Takes a number, which is at least `min`.
    pub fn number<T: FromStr + PartialOrd + Display>(
        &mut self,
        name: &str,
        min: T,
        into: &mut T,
    ) -> Result<(), Failure> {
        let parse = |text: &str| {
            text.parse()
                .ok()
                .filter(|number| *number >= min)
                .ok_or_else(|| ValueError::BelowMinimum { min: min.to_string() })
        };
        if let Some(number) = self.take(name, parse)? {
            *into = number;
        }
        Ok(())
    }

    pub(crate) fn switch(&mut self, name: &str, into: &mut bool) -> Result<(), Failure> {
        let parse = |text: &str| text.to_ascii_lowercase().parse().map_err(|_| ValueError::Expected("true or false"));
        if let Some(on) = self.take(name, parse)? {
            *into = on;
        }
        Ok(())
    }

    /// Takes the connection settings and builds the cluster's client configuration.
    pub fn cluster(&mut self, arguments: &ClusterArguments, auto_create: bool) -> Result<Cluster, Failure> {
        self.reach(arguments.clone())?.cluster(auto_create)
    }

    /// Takes the connection settings and applies them to `arguments`.
    pub(crate) fn reach(&mut self, mut arguments: ClusterArguments) -> Result<ClusterArguments, Failure> {
        arguments = arguments.applied();
        arguments.connection.access = self.access()?;
        let servers = self.take(SERVERS, parse_servers)?;
        if let Some(servers) = servers.filter(|_| !arguments.has_servers()) {
            arguments = arguments.servers_of(servers);
        }
        if let Some(id) = self.text("client.id") {
            arguments = arguments.client_id(id);
        }
        let mut timeout_ms = arguments.timeout_ms();
        self.number("request.timeout.ms", 1, &mut timeout_ms)?;
        // Kafka's limit for a call with all its retries, which is the meaning of our request timeout.
        self.number("default.api.timeout.ms", 1, &mut timeout_ms)?;
        arguments = arguments.request_timeout_ms(timeout_ms);
        let count = |text: &str| text.parse::<u64>().map(Some).map_err(|_| ValueError::Expected("a number from 0 on"));
        let bytes = |text: &str| match text.parse::<i64>() {
            Ok(-1) => Ok(None),
            Ok(bytes @ 0..) => Ok(usize::try_from(bytes).ok()),
            _ => Err(ValueError::Expected("a number of bytes, or -1 for what the system gives")),
        };
        let connection = &mut arguments.connection;
        connection.retry_backoff_ms = self.take("retry.backoff.ms", count)?.flatten().or(connection.retry_backoff_ms);
        connection.metadata_age_ms_max =
            self.take("metadata.max.age.ms", count)?.flatten().or(connection.metadata_age_ms_max);
        let of_registry = self.given.extract_if(.., |name, _| registry_properties::is_setting(name));
        connection.registry.extend(of_registry.map(|(name, (value, location))| Setting {
            name,
            value,
            location,
            resolution: None,
        }));
        let buffers = &mut connection.buffers;
        buffers.send_bytes = self.take("send.buffer.bytes", bytes)?.flatten().or(buffers.send_bytes);
        buffers.receive_bytes = self.take("receive.buffer.bytes", bytes)?.flatten().or(buffers.receive_bytes);
        Ok(arguments)
    }

    /// Takes the SASL mechanisms with which web users log in as themselves. That applies if the settings enable SASL
    /// but name no user. The remaining settings then describe the connection without a login.
    pub fn user_mechanisms(&mut self) -> Result<Vec<String>, Failure> {
        let names_user = self.get("sasl.jaas.config").is_some();
        let Some((protocol, origin)) = self.given.get_mut("security.protocol") else { return Ok(Vec::new()) };
        let without_login = match SecurityProtocol::parse(protocol.trim()) {
            Some(SecurityProtocol::SaslPlaintext) if !names_user => SecurityProtocol::Plaintext,
            Some(SecurityProtocol::SaslSsl) if !names_user => SecurityProtocol::Ssl,
            _ => return Ok(Vec::new()),
        };
        without_login.name().clone_into(protocol);
        let unknown = || ValueError::UnknownMechanism { supported: Credentials::MECHANISMS.to_vec() };
        let missing = Failure::new(format!("{origin}: sasl.mechanism is missing; {}", unknown()));
        if let Some((_, origin)) = self.given.get("sasl.mechanism").filter(|(text, _)| text.contains("GSSAPI")) {
            return Err(Failure::new(format!(
                "{origin}: sasl.mechanism: web users cannot log in by Kerberos; use a listener with passwords, or give \
                 this program a login of its own in sasl.jaas.config"
            )));
        }
        let known = |name: &str| Credentials::MECHANISMS.contains(&name).then(|| name.to_owned()).ok_or_else(unknown);
        self.take("sasl.mechanism", |text| text.split(',').map(str::trim).map(known).collect())?.ok_or(missing)
    }

    /// Takes the TLS and SASL settings.
    fn access(&mut self) -> Result<groups::Access, Failure> {
        let setting = |(name, (value, location)): (&String, &(String, SettingSource))| Setting {
            name: name.clone(),
            value: value.clone(),
            location: location.clone(),
            resolution: None,
        };
        let mut settings: Vec<Setting> = self.given.iter().map(setting).collect();
        settings.extend(super::jaas_file::client_setting(&settings)?);
        let failed = |error: corelane_core::config::ConfigError| Failure::new(error.to_string());
        let access = Access::of_client(&settings).map_err(failed)?;
        if access.kerberos().is_some() {
            self.given.remove("sasl.kerberos.service.name");
            JavaOptions::of_process().kerberos_notice().inspect(|notice| note(format!("corelane: {notice}")));
        }
        let Access { security, credentials } = access;
        self.given.remove("security.protocol");
        let mut tls = None;
        if security.protocol.has_tls() {
            tls = Some(TlsConnector::open(&security, &|path| std::fs::read(path)).map_err(failed)?);
            OF_TLS.iter().chain(STORES).for_each(|name| drop(self.given.remove(*name)));
        }
        if security.protocol.has_sasl() {
            OF_SASL.iter().for_each(|name| drop(self.given.remove(*name)));
        }
        Ok(groups::Access { tls, credentials })
    }

    /// Takes the producer settings.
    pub(crate) fn producer(&mut self, options: &mut ProducerOptions) -> Result<(), Failure> {
        if let Some(acks) = self.take("acks", parse_acks)? {
            options.acks = acks;
        }
        self.switch("enable.idempotence", &mut options.is_idempotent)?;
        let codec = |text: &str| match text {
            "none" => Ok(Codec::None),
            "gzip" => Ok(Codec::Gzip),
            "snappy" => Ok(Codec::Snappy),
            "lz4" => Ok(Codec::Lz4),
            "zstd" => Ok(Codec::Zstd),
            _ => Err(ValueError::Expected("one of none, gzip, snappy, lz4 and zstd")),
        };
        if let Some(codec) = self.take("compression.type", codec)? {
            options.compression.codec = codec;
        }
        for (name, codec) in [
            ("compression.gzip.level", Codec::Gzip),
            ("compression.lz4.level", Codec::Lz4),
            ("compression.zstd.level", Codec::Zstd),
        ] {
            let level = self.take(name, |text| text.parse().map_err(|_| ValueError::Expected("a number")))?;
            if options.compression.codec == codec && level.is_some() {
                options.compression.level = level;
            }
        }
        self.number("linger.ms", 0, &mut options.linger_ms)?;
        self.number("batch.size", 0, &mut options.batch_bytes_max)?;
        self.number("max.request.size", 1, &mut options.request_bytes_max)?;
        self.number("buffer.memory", 1, &mut options.buffer_bytes_max)?;
        self.number("max.in.flight.requests.per.connection", 1, &mut options.in_flight_max)?;
        self.number("delivery.timeout.ms", 0, &mut options.delivery_timeout_ms)?;
        Ok(())
    }

    /// Takes the transactional id, if any, and the transaction timeout in milliseconds.
    pub(crate) fn transactions(&mut self) -> Result<(Option<String>, i32), Failure> {
        let mut timeout_ms = 60_000;
        self.number("transaction.timeout.ms", 1, &mut timeout_ms)?;
        let transactional_id = self.take("transactional.id", |text| match text {
            "" => Err(ValueError::Expected("not empty")),
            text => Ok(text.to_owned()),
        })?;
        Ok((transactional_id, timeout_ms))
    }

    /// Takes the fetch settings.
    pub(crate) fn consumer(&mut self, options: &mut ConsumerOptions) -> Result<(), Failure> {
        let isolation = |text: &str| match text {
            "read_uncommitted" => Ok(IsolationLevel::ReadUncommitted),
            "read_committed" => Ok(IsolationLevel::ReadCommitted),
            _ => Err(ValueError::Expected("read_uncommitted or read_committed")),
        };
        if let Some(isolation) = self.take("isolation.level", isolation)? {
            options.isolation = isolation;
        }
        self.number("max.partition.fetch.bytes", 0, &mut options.partition_bytes_max)?;
        self.fetch(options)
    }

    /// Takes the settings that consumers and share consumers both have.
    pub(crate) fn fetch(&mut self, options: &mut ConsumerOptions) -> Result<(), Failure> {
        self.number("fetch.max.wait.ms", 0, &mut options.wait_ms_max)?;
        self.number("fetch.min.bytes", 0, &mut options.bytes_min)?;
        self.number("fetch.max.bytes", 0, &mut options.bytes_max)?;
        self.switch("check.crcs", &mut options.check_crc)?;
        Ok(())
    }

    /// Takes the group membership settings. `auto.offset.reset` goes to `start`.
    pub fn member(&mut self, options: &mut MemberOptions, start: &mut StartOffset) -> Result<(), Failure> {
        if let Some(group) = self.text("group.id") {
            options.group = group;
        }
        let reset = |text: &str| match text.split_once(':') {
            None if text == "earliest" => Ok(StartOffset::Earliest),
            None if text == "latest" => Ok(StartOffset::Latest),
            Some(("by_duration", duration)) => {
                Ok(StartOffset::Time(Timestamp(wall_clock().0.saturating_sub(parse_duration(duration)?))))
            }
            _ => Err(ValueError::Expected("earliest, latest or by_duration:PT1H")),
        };
        if let Some(reset) = self.take("auto.offset.reset", reset)? {
            *start = reset;
        }
        if let Some(name) = self.text("group.instance.id") {
            options.instance_id = Some(name);
        }
        let assignors = |text: &str| text.split(',').map(|name| assignor(name.trim())).collect::<Result<Vec<_>, _>>();
        if let Some(assignors) = self.take("partition.assignment.strategy", assignors)? {
            options.assignors = assignors;
        }
        self.switch("enable.auto.commit", &mut options.commits)?;
        self.number("session.timeout.ms", 1, &mut options.session_timeout_ms)?;
        self.number("max.poll.interval.ms", 1, &mut options.rebalance_timeout_ms)?;
        self.number("heartbeat.interval.ms", 1, &mut options.heartbeat_interval_ms)?;
        let interval_ms_max = u64::from(options.session_timeout_ms / HEARTBEATS_IN_SESSION).max(1);
        options.heartbeat_interval_ms = options.heartbeat_interval_ms.min(interval_ms_max);
        self.number("auto.commit.interval.ms", 0, &mut options.commit_interval_ms)?;
        Ok(())
    }

    /// Prints a notice about the unused settings, or fails if one of them must not be ignored.
    pub fn finish(self) -> Result<(), Failure> {
        let mut passed_over: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (name, (value, origin)) in self.given {
            if let Some(why) = rejection_reason(&name, value.trim()) {
                return Err(Failure::new(format!("{origin}: {name}={value}: {why}")));
            }
            if !REPLACED.contains(&name.as_str()) {
                let origin = match origin {
                    SettingSource::File { path, .. } => path.to_string(),
                    other => other.to_string(),
                };
                passed_over.entry(origin).or_default().push(name);
            }
        }
        for (origin, names) in passed_over {
            note(format!("{origin}: without effect here: {}", names.join(", ")));
        }
        Ok(())
    }
}

/// The reason why a setting must not be ignored: it would change the records or their destination.
fn rejection_reason(name: &str, value: &str) -> Option<&'static str> {
    match (name, value) {
        (_, "") | ("partitioner.ignore.keys" | "transaction.two.phase.commit.enable", "false") => None,
        ("interceptor.classes" | "partitioner.class", _) => {
            Some("a Java class cannot run here, and without it other records would be written or read")
        }
        ("config.providers", _) => Some("nothing replaces the ${…} in other settings here"),
        ("partitioner.ignore.keys", _) => Some("records with a key always go to the partition of their key"),
        ("transactional.id" | "transaction.two.phase.commit.enable", _) => {
            Some("this tool does not write in transactions")
        }
        _ => None,
    }
}

/// Parses an assignor's protocol name or Java class name.
pub(crate) fn assignor(name: &str) -> Result<Assignor, ValueError> {
    match name.rsplit('.').next().unwrap_or(name) {
        "range" | "RangeAssignor" => Ok(Assignor::Range),
        "roundrobin" | "RoundRobinAssignor" => Ok(Assignor::RoundRobin),
        "sticky" | "StickyAssignor" => Ok(Assignor::Sticky),
        "cooperative-sticky" | "CooperativeStickyAssignor" => Ok(Assignor::CooperativeSticky),
        _ => Err(ValueError::UnknownAssignor(name.to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use corelane_blocking_client::driver::SocketBuffers;

    use super::*;

    fn properties(pairs: &[&str]) -> Properties {
        let command_property = pairs.iter().map(|pair| parse_pair(pair).unwrap()).collect();
        let cluster = ClusterArguments::of(Vec::new());
        PropertyArguments { command_property, print_metrics: false }.read(&cluster).unwrap()
    }

    fn cluster(pairs: &[&str]) -> (Properties, Result<Cluster, Failure>) {
        let mut properties = properties(pairs);
        let cluster = properties.cluster(&ClusterArguments::of(Vec::new()), false);
        (properties, cluster)
    }

    #[test]
    fn settings_reach_what_they_are_for() {
        let mut given = properties(&[
            "acks=1",
            "compression.type=zstd",
            "compression.zstd.level=7",
            "compression.gzip.level=9",
            "linger.ms=17",
            "batch.size=99",
            "enable.idempotence=false",
        ]);
        let mut options = ProducerOptions::default();
        given.producer(&mut options).unwrap();
        assert_eq!((options.linger_ms, options.batch_bytes_max, options.is_idempotent), (17, 99, false));
        assert_eq!((options.compression.codec, options.compression.level), (Codec::Zstd, Some(7)));
        given.finish().unwrap();

        let mut given = properties(&["fetch.min.bytes=7", "isolation.level=read_committed", "session.timeout.ms=6000"]);
        let (mut options, mut start) = (ConsumerOptions::default(), StartOffset::Latest);
        given.consumer(&mut options).unwrap();
        let mut member = MemberOptions::new("g", Default::default());
        given.member(&mut member, &mut start).unwrap();
        assert_eq!((options.bytes_min, options.isolation), (7, IsolationLevel::ReadCommitted));
        assert_eq!(member.session_timeout_ms, 6_000);

        let (given, cluster) = cluster(&["bootstrap.servers=h:1,i:2", "receive.buffer.bytes=5", "client.id=me"]);
        let cluster = cluster.unwrap();
        assert_eq!((cluster.client.bootstrap.len(), &*cluster.client.client_id), (2, "me"));
        assert_eq!(cluster.buffers, SocketBuffers { send_bytes: None, receive_bytes: Some(5) });
        given.finish().unwrap();
    }

    #[test]
    fn what_is_wrong_is_named() {
        let text = |failure: Failure| format!("{failure:?}");
        let said = text(cluster(&["security.protocol=TLS"]).1.unwrap_err());
        assert!(said.contains("--command-property: security.protocol: it is PLAINTEXT, SSL"), "{said}");
        for (pair, part) in
            [("acks=2", "0, 1 and all"), ("linger.ms=-1", "from 0 on"), ("compression.type=brotli", "zstd")]
        {
            let said = text(properties(&[pair]).producer(&mut ProducerOptions::default()).unwrap_err());
            assert!(said.contains(part), "{pair}: {said}");
        }
    }

    #[test]
    fn only_what_changes_records_is_not_passed_over() {
        let finish = |pairs: &[&str]| properties(pairs).finish().map_err(|failure| failure.to_string());
        // Kafka's tools ignore these too: SASL settings over PLAINTEXT, and settings that they overwrite.
        let settings =
            ["sasl.mechanism=PLAIN", "no.such=1", "max.poll.records=1", "key.serializer=x", "partitioner.class="];
        assert_eq!(finish(&settings), Ok(()));
        for pair in
            ["partitioner.class=x", "interceptor.classes=x", "transactional.id=x", "partitioner.ignore.keys=true"]
        {
            let said = finish(&[pair]).unwrap_err();
            assert!(said.contains(pair), "{said}");
        }
    }
}
