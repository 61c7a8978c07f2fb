//! `corelane topics`: list, create, describe, alter and delete.

mod describe;

use clap::{Args, Subcommand};
use corelane_client::{Destination, ErrorCode};
use corelane_core::protocol::KafkaString;
use corelane_core::protocol::messages::create_partitions_request::{CreatePartitionsAssignment, CreatePartitionsTopic};
use corelane_core::protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use corelane_core::protocol::messages::delete_topics_request::DeleteTopicState;
use corelane_core::protocol::messages::describe_configs_response::DescribeConfigsResult;
use corelane_core::protocol::messages::{CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest};
use serde::Serialize;

pub(crate) use self::describe::{Filter, describe};

use crate::support::admin::{Admin, CHANGE_TIMEOUT_MS};
use crate::support::arguments::{ClusterArguments, parse_pair, plain_value};
use crate::support::failure::{Failure, first_of};
use crate::support::output::{OutputArguments, line, print_json};

/// Arguments of `corelane topics`.
#[derive(Args, Debug)]
pub(crate) struct Topics {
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
}

impl Topics {
    pub(crate) fn run(&self) -> Result<(), Failure> {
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
                alter(&mut cluster.admin()?, &names.at_least_one()?, *partitions, None)?.report("changed", output)
            }
            Action::Delete { cluster, output, names, if_exists } => {
                delete(&mut cluster.admin()?, &names.at_least_one()?, *if_exists)?.report("deleted", output)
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

/// The results of a change to several topics.
pub(crate) struct Changed {
    pub(crate) names: Vec<String>,
    pub(crate) failures: Vec<Failure>,
}

impl Changed {
    fn of(outcomes: impl Iterator<Item = (String, Result<(), Failure>)>) -> Self {
        let (mut names, mut failures) = (Vec::new(), Vec::new());
        for (name, outcome) in outcomes {
            match outcome {
                Ok(()) => names.push(name),
                Err(failure) => failures.push(failure),
            }
        }
        Self { names, failures }
    }

    /// Returns the topic names if every change succeeded, and reports the failures otherwise.
    pub(crate) fn all(self) -> Result<Vec<String>, Failure> {
        first_of(self.failures)?;
        Ok(self.names)
    }

    /// Like [`Self::all`], for many topics that fail for one reason.
    pub(crate) fn first_failure(self) -> Result<(), Failure> {
        self.failures.into_iter().next().map_or(Ok(()), Err)
    }

    /// Prints the topics that were created, changed or deleted, and reports the failures.
    fn report(self, done: &'static str, output: &OutputArguments) -> Result<(), Failure> {
        #[derive(Serialize)]
        struct Row {
            topic: String,
            outcome: &'static str,
        }
        match output.json {
            true => print_json(self.names.into_iter().map(|topic| Row { topic, outcome: done }))?,
            false => self.names.iter().try_for_each(|name| line(format!("{done} {name}")))?,
        }
        first_of(self.failures)
    }
}

fn outcome(
    name: &str,
    code: ErrorCode,
    message: Option<&KafkaString>,
    tolerated: Option<ErrorCode>,
) -> Result<(), Failure> {
    if code.is_none() || Some(code) == tolerated {
        return Ok(());
    }
    Err(Failure::of_topic(name, code, message.map_or("", |text| text.as_str())))
}

/// Fails if the broker has refused to describe the settings of topics. A listed topic may have been deleted since, and
/// a user may see a topic without its settings.
pub(crate) fn check_settings(results: &[DescribeConfigsResult]) -> Result<(), Failure> {
    let tolerated = [ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, ErrorCode::TOPIC_AUTHORIZATION_FAILED];
    let mut others = results.iter().filter(|it| !tolerated.contains(&it.error_code));
    others.try_for_each(|it| outcome(&it.resource_name, it.error_code, it.error_message.as_ref(), None))
}

/// Creates topics from `template`. With `if_not_exists`, an existing topic counts as a success.
pub(crate) fn create(
    admin: &mut Admin,
    names: &[String],
    template: &CreatableTopic,
    if_not_exists: bool,
) -> Result<Changed, Failure> {
    let mut template = template.clone();
    for config in &mut template.configs {
        if let Some(value) = &mut config.value {
            *value = plain_value(&config.name, value)?.into();
        }
    }
    let topic = |name: &String| CreatableTopic { name: KafkaString::copied(name), ..template.clone() };
    let request = CreateTopicsRequest {
        topics: names.iter().map(topic).collect(),
        timeout_ms: CHANGE_TIMEOUT_MS,
        validate_only: false,
    };
    let response = admin.call(Destination::Controller, request)?;
    let tolerated = if_not_exists.then_some(ErrorCode::TOPIC_ALREADY_EXISTS);
    Ok(Changed::of(response.topics.iter().map(|topic| {
        (topic.name.to_string(), outcome(&topic.name, topic.error_code, topic.error_message.as_ref(), tolerated))
    })))
}

pub(crate) fn delete(admin: &mut Admin, names: &[String], if_exists: bool) -> Result<Changed, Failure> {
    let topic =
        |name: &String| DeleteTopicState { name: Some(KafkaString::copied(name)), ..DeleteTopicState::default() };
    // Versions before 6 have a plain list of names.
    let request = DeleteTopicsRequest {
        topics: names.iter().map(topic).collect(),
        timeout_ms: CHANGE_TIMEOUT_MS,
        ..DeleteTopicsRequest::default()
    };
    let response = admin.call(Destination::Controller, request)?;
    let tolerated = if_exists.then_some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    Ok(Changed::of(response.responses.iter().map(|topic| {
        let name = topic.name.as_ref().map_or(String::new(), ToString::to_string);
        let outcome = outcome(&name, topic.error_code, topic.error_message.as_ref(), tolerated);
        (name, outcome)
    })))
}

/// Grows topics to `partitions` partitions. `assignments` lists the brokers of each new one.
pub(crate) fn alter(
    admin: &mut Admin,
    names: &[String],
    partitions: i32,
    assignments: Option<&[Vec<i32>]>,
) -> Result<Changed, Failure> {
    let assignment = |broker_ids: &Vec<i32>| CreatePartitionsAssignment { broker_ids: broker_ids.clone() };
    let topic = |name: &String| CreatePartitionsTopic {
        name: KafkaString::copied(name),
        count: partitions,
        assignments: assignments.map(|all| all.iter().map(assignment).collect()),
    };
    let request = CreatePartitionsRequest {
        topics: names.iter().map(topic).collect(),
        timeout_ms: CHANGE_TIMEOUT_MS,
        validate_only: false,
    };
    let response = admin.call(Destination::Controller, request)?;
    Ok(Changed::of(response.results.iter().map(|topic| {
        (topic.name.to_string(), outcome(&topic.name, topic.error_code, topic.error_message.as_ref(), None))
    })))
}
