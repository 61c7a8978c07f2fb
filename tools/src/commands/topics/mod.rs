//! `corelane topics`: list, create, describe, alter and delete.

mod describe;

use std::io::{self, IsTerminal};

use clap::{Args, Subcommand};
use corelane_client::state_in_topic;
use corelane_core::protocol::KafkaString;
use corelane_core::protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use serde::Serialize;

pub(crate) use self::describe::{Filter, describe};
use crate::cluster::topics::{alter, create, delete};
use crate::support::admin::Admin;
use crate::support::arguments::{ClusterArguments, parse_pair};
use crate::support::failure::Failure;
use crate::support::output::{OutputArguments, line, note, print_json};

/// Arguments of `corelane topics`.
#[derive(Args, Debug)]
pub struct Topics {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Print the name of every topic.
    List {
        #[command(flatten)]
        cluster: ClusterArguments,
        #[command(flatten)]
        output: OutputArguments,
        /// Exclude internal topics.
        #[arg(long)]
        exclude_internal: bool,
    },
    /// Create topics.
    Create {
        #[command(flatten)]
        cluster: ClusterArguments,
        #[command(flatten)]
        output: OutputArguments,
        #[command(flatten)]
        names: Names,
        /// Number of partitions; by default the broker's setting.
        #[arg(long, short = 'p', value_name = "COUNT")]
        partitions: Option<i32>,
        /// Replicas of each partition; by default the broker's setting.
        #[arg(long, short = 'r', alias = "replicas", value_name = "COUNT")]
        replication_factor: Option<i16>,
        /// A setting of the topic, such as retention.ms=7d or segment.bytes=1GiB; may be given several times.
        #[arg(long, short = 'c', value_name = "NAME=VALUE", value_parser = parse_pair)]
        config: Vec<(String, String)>,
        /// Succeed if the topic already exists.
        #[arg(long)]
        if_not_exists: bool,
    },
    /// Print partitions, leaders and configuration of the given topics, or of all.
    Describe {
        #[command(flatten)]
        cluster: ClusterArguments,
        #[command(flatten)]
        output: OutputArguments,
        #[command(flatten)]
        names: Names,
    },
    /// Give topics more partitions.
    Alter {
        #[command(flatten)]
        cluster: ClusterArguments,
        #[command(flatten)]
        output: OutputArguments,
        #[command(flatten)]
        names: Names,
        /// The new total number of partitions.
        #[arg(long, short = 'p', value_name = "COUNT")]
        partitions: i32,
    },
    /// Delete topics with all their records.
    Delete {
        #[command(flatten)]
        cluster: ClusterArguments,
        #[command(flatten)]
        output: OutputArguments,
        #[command(flatten)]
        names: Names,
        /// Succeed if the topic does not exist.
        #[arg(long)]
        if_exists: bool,
    },
}

/// Topics, as positional arguments or with `--topic` as in kafka-topics.sh.
#[derive(Args, Debug)]
struct Names {
    /// Topics.
    #[arg(value_name = "TOPIC")]
    plain: Vec<String>,
    /// The same as the positional argument.
    #[arg(long = "topic", short = 't', value_name = "TOPIC", value_delimiter = ',')]
    flagged: Vec<String>,
}

impl Names {
    fn all(&self) -> Vec<String> {
        self.plain.iter().chain(&self.flagged).cloned().collect()
    }

    fn at_least_one(&self) -> Result<Vec<String>, Failure> {
        let names = self.all();
        if names.is_empty() { Err(Failure::new("name a topic")) } else { Ok(names) }
    }

    /// At a terminal, the user must repeat the name of each topic that the cluster depends on. Scripts are not asked.
    fn confirmed(&self, harm: &str) -> Result<Vec<String>, Failure> {
        let names = self.at_least_one()?;
        for name in names.iter().filter(|_| io::stdin().is_terminal()) {
            let Some(state) = state_in_topic(name) else { continue };
            note(format!("{name} holds {state}. {harm} This cannot be undone. To go on, type its name:"));
            if io::stdin().lines().next().transpose()?.is_none_or(|answer| answer.trim() != name) {
                return Err(Failure::new(format!("{name} was not confirmed, so no topic was changed")));
            }
        }
        Ok(names)
    }
}

impl Topics {
    pub fn run(&self) -> Result<(), Failure> {
        match &self.action {
            Action::List { cluster, output, exclude_internal } => {
                list(&mut cluster.admin()?, *exclude_internal, output.json)
            }
            Action::Create { cluster, output, names, partitions, replication_factor, config, if_not_exists } => {
                let configs = config
                    .iter()
                    .map(|(name, value)| CreatableTopicConfig {
                        name: KafkaString::copied(name),
                        value: Some(KafkaString::copied(value)),
                    })
                    .collect();
                let template = CreatableTopic {
                    num_partitions: partitions.unwrap_or(-1),
                    replication_factor: replication_factor.unwrap_or(-1),
                    configs,
                    ..CreatableTopic::default()
                };
                let admin = &mut cluster.admin()?;
                let created = create(admin, &names.at_least_one()?, &template, *if_not_exists)?;
                admin.await_topics(&created.names);
                created.report("created", output)
            }
            Action::Describe { cluster, output, names } => {
                let admin = &mut cluster.admin()?;
                let mut names = names.all();
                if names.is_empty() {
                    names = admin
                        .topics(None)?
                        .into_iter()
                        .filter_map(|topic| topic.name)
                        .map(|name| name.to_string())
                        .collect();
                }
                describe(admin, &names, Filter::All, output.json)
            }
            Action::Alter { cluster, output, names, partitions } => {
                let names = names.confirmed("With more partitions, the cluster may not find that state any more.")?;
                alter(&mut cluster.admin()?, &names, *partitions, None)?.report("changed", output)
            }
            Action::Delete { cluster, output, names, if_exists } => {
                let names = names.confirmed("The cluster would lose that state.")?;
                delete(&mut cluster.admin()?, &names, *if_exists)?.report("deleted", output)
            }
        }
    }
}

fn list(admin: &mut Admin, exclude_internal: bool, json: bool) -> Result<(), Failure> {
    #[derive(Serialize)]
    struct Row {
        topic: String,
        id: String,
        is_internal: bool,
        partitions: usize,
    }
    let topics = admin.topics(None)?.into_iter().filter(|topic| !(exclude_internal && topic.is_internal));
    if json {
        return print_json(topics.map(|topic| Row {
            topic: topic.name.map_or_else(String::new, |name| name.to_string()),
            id: topic.topic_id.to_string(),
            is_internal: topic.is_internal,
            partitions: topic.partitions.len(),
        }));
    }
    topics.filter_map(|topic| topic.name).try_for_each(line)
}
