//! Translates the command lines of older Kafka releases, which tutorials still show, to today's tools and options.

use std::ffi::OsString;
use std::path::PathBuf;

use super::advice::JAVA_PAGE;
use crate::support::arguments::may_hold_secret;
use crate::support::failure::Failure;
use crate::support::output::{note, quoted};

/// The scripts that are translated to another tool.
pub(super) const SCRIPTS: &[&str] = &[
    "kafka-create-topic",
    "kafka-delete-topic",
    "kafka-list-topic",
    "kafka-preferred-replica-election",
    "kafka-run-class",
];

/// The main classes of tools, without their packages, which differ between releases.
const CLASSES: &[(&str, &str)] = &[
    ("AclCommand", "kafka-acls"),
    ("BrokerApiVersionsCommand", "kafka-broker-api-versions"),
    ("ClientMetricsCommand", "kafka-client-metrics"),
    ("ClusterTool", "kafka-cluster"),
    ("ConfigCommand", "kafka-configs"),
    ("ConsoleConsumer", "kafka-console-consumer"),
    ("ConsoleProducer", "kafka-console-producer"),
    ("ConsoleShareConsumer", "kafka-console-share-consumer"),
    ("ConsumerGroupCommand", "kafka-consumer-groups"),
    ("ConsumerOffsetChecker", "kafka-consumer-offset-checker"),
    ("ConsumerPerformance", "kafka-consumer-perf-test"),
    ("DelegationTokenCommand", "kafka-delegation-tokens"),
    ("DeleteRecordsCommand", "kafka-delete-records"),
    ("DeleteTopicCommand", "kafka-delete-topic"),
    ("DumpLogSegments", "kafka-dump-log"),
    ("EndToEndLatency", "kafka-e2e-latency"),
    ("FeatureCommand", "kafka-features"),
    ("GetOffsetShell", "kafka-get-offsets"),
    ("GroupsCommand", "kafka-groups"),
    ("JmxTool", "kafka-jmx"),
    ("LeaderElectionCommand", "kafka-leader-election"),
    ("LogDirsCommand", "kafka-log-dirs"),
    ("MetadataQuorumCommand", "kafka-metadata-quorum"),
    ("MirrorMaker", "kafka-mirror-maker"),
    ("ProducerPerformance", "kafka-producer-perf-test"),
    ("ReassignPartitionsCommand", "kafka-reassign-partitions"),
    ("ShareGroupCommand", "kafka-share-groups"),
    ("SimpleConsumerShell", "kafka-simple-consumer-shell"),
    ("StorageTool", "kafka-storage"),
    ("StreamsGroupCommand", "kafka-streams-groups"),
    ("StreamsResetter", "kafka-streams-application-reset"),
    ("TopicCommand", "kafka-topics"),
    ("TransactionsCommand", "kafka-transactions"),
];

/// Options that kafka-consumer-perf-test took and ignored before they were removed.
const IGNORED_BY_CONSUMER_PERF: &[&str] =
    &["--threads", "--num-fetch-threads", "--batch-size", "--message-size", "--compression-codec"];

const BOOTSTRAP: &str = "--bootstrap-server";
const LOCAL_BROKER: &str = "localhost:9092";
/// The ZooKeeper of tutorials. Any other address may belong to another cluster than the local broker's.
const LOCAL_ZOOKEEPER: &[&str] = &["localhost:2181", "127.0.0.1:2181", "localhost", "127.0.0.1", ":2181"];

/// A call of one of Kafka's scripts.
pub(super) struct Call {
    /// The path by which the script was called.
    program: PathBuf,
    /// The script's name, without `.sh`.
    pub(super) name: String,
    arguments: Vec<OsString>,
    /// Whether the user should see the translation.
    is_outdated: bool,
}

impl Call {
    pub(super) fn of(line: Vec<OsString>) -> Option<Self> {
        let mut line = line.into_iter();
        let program = PathBuf::from(line.next()?);
        let called = program.file_name()?.to_string_lossy();
        let name = called.strip_suffix(".sh").unwrap_or(&called).to_owned();
        Some(Self { program, name, arguments: line.collect(), is_outdated: false })
    }

    /// The command line. Usage messages show its first word.
    pub(super) fn line(&self) -> Vec<OsString> {
        [self.file_name().into()].into_iter().chain(self.arguments.iter().cloned()).collect()
    }

    fn file_name(&self) -> String {
        let suffix = if self.program.extension().is_some() { ".sh" } else { "" };
        format!("{}{suffix}", self.name)
    }

    /// Replaces a script that Kafka has removed, or a Java class, with the tool that does its job.
    pub(super) fn translate_script(&mut self) -> Result<(), Failure> {
        if self.name == "kafka-run-class" {
            self.name = self.take_class()?.to_owned();
        }
        match self.name.as_str() {
            "kafka-create-topic" => {
                self.rename("--replica", "--replication-factor");
                self.rename("--partition", "--partitions");
                self.rename("--replica-assignment-list", "--replica-assignment");
                self.switch_to("kafka-topics", &["--create"]);
            }
            "kafka-delete-topic" => {
                self.escape_topic()?;
                self.switch_to("kafka-topics", &["--delete"]);
            }
            "kafka-list-topic" => self.switch_to("kafka-topics", &["--describe"]),
            "kafka-preferred-replica-election" => {
                if self.find("--path-to-json-file").is_none() {
                    self.arguments.push("--all-topic-partitions".into());
                }
                self.switch_to("kafka-leader-election", &["--election-type", "preferred"]);
            }
            "kafka-topics" if self.find("--alter").is_some() && self.find("--partitions").is_none() => {
                self.translate_topic_configs();
            }
            _ => {}
        }
        Ok(())
    }

    fn take_class(&mut self) -> Result<&'static str, Failure> {
        if self.arguments.first().is_none_or(|first| first.to_string_lossy().starts_with('-')) {
            return Err(Failure::new("the first argument must be a class")
                .remedy("Use the class of one of Kafka's tools, such as kafka.tools.GetOffsetShell."));
        }
        let class = self.arguments.remove(0).to_string_lossy().into_owned();
        let of_kafka = class.trim_start_matches("org.apache.").strip_prefix("kafka.");
        let simple_name = of_kafka.and_then(|rest| rest.rsplit('.').next());
        let tool = CLASSES.iter().find(|(known, _)| Some(*known) == simple_name).map(|(_, tool)| *tool);
        tool.ok_or_else(|| {
            Failure::new(format!("the Java class {class} cannot run here")).remedy(format!(
                "Java clients and Kafka Streams work with Corelane. Use the script in Kafka's archive: see {JAVA_PAGE}."
            ))
        })
    }

    /// The old script took one name. kafka-topics takes a pattern, in which `a.b` also matches `a_b`.
    fn escape_topic(&mut self) -> Result<(), Failure> {
        let Some((at, topic)) = self.take("--topic") else { return Ok(()) };
        if !topic.chars().all(|character| character.is_ascii_alphanumeric() || "._-".contains(character)) {
            return Err(Failure::new(format!("`{topic}` is not the name of one topic"))
                .remedy("Use kafka-topics.sh --delete for a pattern."));
        }
        self.insert(at, &["--topic", &topic.replace('.', r"\.")]);
        Ok(())
    }

    fn translate_topic_configs(&mut self) {
        self.rename("--deleteConfig", "--delete-config");
        while let Some((at, setting)) = self.take("--config") {
            let setting = match setting.split_once('=') {
                Some((name, list)) if list.contains(',') => format!("{name}=[{list}]"),
                _ => setting,
            };
            self.insert(at, &["--add-config", &setting]);
        }
        if self.find("--add-config").or(self.find("--delete-config")).is_some() {
            self.switch_to("kafka-configs", &[]);
        }
    }

    /// Replaces the options that Kafka has removed, and prints the result if it differs by more than a name.
    pub(super) fn translate_options(&mut self) -> Result<(), Failure> {
        match self.name.as_str() {
            // In other tools, --broker-list names ids.
            "kafka-console-producer" | "kafka-get-offsets" => self.rename("--broker-list", BOOTSTRAP),
            "kafka-consumer-perf-test" => {
                self.rename("--broker-list", BOOTSTRAP);
                for option in IGNORED_BY_CONSUMER_PERF {
                    while self.take(option).is_some() {
                        note(format!("Kafka has removed {option}. It is without effect here."));
                    }
                }
            }
            "kafka-streams-application-reset" => self.rename("--bootstrap-servers", BOOTSTRAP),
            "kafka-leader-election" => self.rename("--admin.config", "--command-config"),
            "kafka-acls" => self.translate_authorizer(),
            _ => {}
        }
        // These chose the clients that are the only ones today.
        self.arguments.retain(|argument| argument != "--new-consumer" && argument != "--new-producer");
        if let Some((at, zookeeper)) = self.take("--zookeeper") {
            if self.find(BOOTSTRAP).is_none() {
                self.insert(at, &[BOOTSTRAP, LOCAL_BROKER]);
                if !LOCAL_ZOOKEEPER.contains(&zookeeper.as_str()) {
                    let what = format!("Corelane has no ZooKeeper, and cannot tell the brokers of {zookeeper}");
                    return Err(Failure::new(what).remedy(format!("Name a broker, as in:\n    {}", self.for_shell())));
                }
            }
            note(format!("Corelane has no ZooKeeper. Running this instead:\n    {}", self.for_shell()));
        } else if self.is_outdated {
            note(format!("Kafka has removed this form. Running this instead:\n    {}", self.for_shell()));
        }
        Ok(())
    }

    fn translate_authorizer(&mut self) {
        const OPTION: &str = "--authorizer-properties";
        let Some((at, property)) = self.take(OPTION) else { return };
        match property.strip_prefix("zookeeper.connect=") {
            Some(address) => {
                self.insert(at, &["--zookeeper", address]);
                self.take("--authorizer");
            }
            None => self.insert(at, &[OPTION, &property]),
        }
    }

    fn switch_to(&mut self, tool: &str, arguments: &[&str]) {
        tool.clone_into(&mut self.name);
        self.insert(0, arguments);
        self.is_outdated = true;
    }

    /// The position of `--option` or `--option=value`.
    fn find(&self, option: &str) -> Option<usize> {
        self.arguments.iter().position(|argument| argument.to_string_lossy().split('=').next() == Some(option))
    }

    /// Removes an option, and returns its position and value. One without a value stays for the parser to report.
    fn take(&mut self, option: &str) -> Option<(usize, String)> {
        let at = self.find(option)?;
        let (value, last) = match self.arguments[at].to_str()?.split_once('=') {
            Some((_, value)) => (value.to_owned(), at),
            None => (self.arguments.get(at + 1)?.to_str().filter(|it| !it.starts_with("--"))?.to_owned(), at + 1),
        };
        self.arguments.drain(at..=last);
        Some((at, value))
    }

    fn insert(&mut self, at: usize, words: &[&str]) {
        self.arguments.splice(at..at, words.iter().map(OsString::from));
    }

    fn rename(&mut self, old: &str, new: &str) {
        while let Some((at, value)) = self.take(old) {
            self.insert(at, &[new, &value]);
        }
    }

    fn for_shell(&self) -> String {
        let program = self.program.with_file_name(self.file_name()).into_os_string();
        let words = [&program].into_iter().chain(&self.arguments);
        words.map(|word| quoted(&without_secrets(&word.to_string_lossy()))).collect::<Vec<_>>().join(" ")
    }
}

/// Cuts a word off before its first secret value.
fn without_secrets(word: &str) -> String {
    let mut heads = word.match_indices('=').map(|(at, _)| &word[..at]);
    heads.find(|head| may_hold_secret(head)).map_or_else(|| word.to_owned(), |head| format!("{head}=..."))
}
