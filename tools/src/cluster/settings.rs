//! Reads and changes single settings of the cluster, its brokers and its topics.

use std::collections::BTreeMap;

use corelane_client::admin::ConfigChange;
use corelane_client::{Destination, ErrorCode, admin};
use corelane_core::base::NodeId;
use corelane_core::metadata::ConfigResourceKind as Kind;
use corelane_core::protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult,
};

use super::refused;
use crate::support::admin::Admin;
use crate::support::failure::Failure;

/// The source of a value that is set on the topic.
const OF_TOPIC: i8 = 1;
/// The sources of a value that is set on one broker: at run time, and at its start.
const OF_BROKER: [i8; 2] = [2, 4];
const DEFAULT: i8 = 5;

/// The described settings of one resource.
#[derive(Default)]
pub struct Settings(Vec<DescribeConfigsResourceResult>);

impl Settings {
    fn of(result: DescribeConfigsResult) -> Result<Self, Failure> {
        refused(result.error_code, result.error_message.as_ref())?;
        Ok(Self(result.configs))
    }

    fn find(&self, name: &str) -> Option<&DescribeConfigsResourceResult> {
        self.0.iter().find(|setting| setting.name == name)
    }

    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|setting| setting.name.as_str())
    }

    /// The names of the settings that have no default value here.
    pub(crate) fn explicit_names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter(|setting| setting.config_source != DEFAULT).map(|setting| setting.name.as_str())
    }

    pub fn text(&self, name: &str) -> Option<&str> {
        self.find(name)?.value.as_deref()
    }

    /// The values of all rows with this name.
    pub(crate) fn texts(&self, name: &str) -> impl Iterator<Item = &str> {
        self.0.iter().filter(move |setting| setting.name == name).filter_map(|setting| setting.value.as_deref())
    }

    pub fn number(&self, name: &str) -> Option<usize> {
        self.text(name)?.trim().parse().ok()
    }

    /// The text, if it is set on this broker alone.
    pub(crate) fn broker_text(&self, name: &str) -> Option<&str> {
        self.find(name).filter(|setting| OF_BROKER.contains(&setting.config_source))?.value.as_deref()
    }

    /// The same, if it was set at run time.
    pub(crate) fn dynamic_broker_text(&self, name: &str) -> Option<&str> {
        self.find(name).filter(|setting| setting.config_source == OF_BROKER[0])?.value.as_deref()
    }

    /// The number, if the topic does not inherit it.
    pub(crate) fn own_number(&self, name: &str) -> Option<usize> {
        self.find(name).filter(|setting| setting.config_source == OF_TOPIC).and_then(|_| self.number(name))
    }
}

fn describe_one(admin: &mut Admin, to: Destination, broker: &str, keys: Option<&[&str]>) -> Result<Settings, Failure> {
    let request = admin::describe_configs(Kind::BROKER, &[broker], keys).to(to);
    Settings::of(admin.run(request)?.results.pop().unwrap_or_default())
}

/// Asks the broker itself.
pub(crate) fn of_broker(admin: &mut Admin, id: NodeId, keys: &[&str]) -> Result<Settings, Failure> {
    describe_one(admin, Destination::Node(id), &id.to_string(), Some(keys))
}

pub(crate) fn all_of_broker(admin: &mut Admin, id: NodeId) -> Result<Settings, Failure> {
    describe_one(admin, Destination::Node(id), &id.to_string(), None)
}

/// All settings of the only node that `admin` is connected to.
pub fn of_connected(admin: &mut Admin, id: NodeId) -> Result<Settings, Failure> {
    describe_one(admin, Destination::Any, &id.to_string(), None)
}

/// Like [`of_connected`], but only these settings.
pub(crate) fn some_of_connected(admin: &mut Admin, id: NodeId, keys: &[&str]) -> Result<Settings, Failure> {
    describe_one(admin, Destination::Any, &id.to_string(), Some(keys))
}

/// The dynamic settings that apply to all brokers.
pub(crate) fn of_cluster(admin: &mut Admin) -> Result<Settings, Failure> {
    of_cluster_at(admin, Destination::Any)
}

pub(crate) fn of_cluster_at(admin: &mut Admin, to: Destination) -> Result<Settings, Failure> {
    describe_one(admin, to, "", None)
}

/// A topic inherits the defaults of the broker that is asked. Topics that do not exist are left out.
pub(crate) fn of_topics<'a>(
    admin: &mut Admin,
    to: Destination,
    topics: impl Iterator<Item = &'a str>,
    keys: &[&str],
) -> Result<BTreeMap<String, Settings>, Failure> {
    let request = admin::describe_configs(Kind::TOPIC, &Vec::from_iter(topics), Some(keys)).to(to);
    let results = admin.run(request)?.results.into_iter();
    let found = results.filter(|result| result.error_code != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    found.map(|result| Ok((result.resource_name.to_string(), Settings::of(result)?))).collect()
}

/// Changes cluster-wide settings. `None` deletes one.
pub(crate) fn alter_cluster(admin: &mut Admin, changes: &[(String, Option<usize>)]) -> Result<(), Failure> {
    let changes = changes.iter().map(|(name, value)| (name.as_str(), value.map(|it| it.to_string())));
    alter(admin, Kind::BROKER, vec![("", changes.collect())])
}

/// Changes one setting of several topics. `None` deletes it.
pub(crate) fn alter_topics(admin: &mut Admin, name: &str, values: &[(&str, Option<usize>)]) -> Result<(), Failure> {
    let resources = values.iter().map(|&(topic, value)| (topic, vec![(name, value.map(|it| it.to_string()))]));
    alter(admin, Kind::TOPIC, resources.collect())
}

fn alter(admin: &mut Admin, kind: Kind, mut resources: Vec<(&str, Vec<ConfigChange<'_>>)>) -> Result<(), Failure> {
    resources.retain(|(_, changes)| !changes.is_empty());
    if resources.is_empty() {
        return Ok(());
    }
    let response = admin.run(admin::alter_configs(kind, &resources, false))?;
    response.responses.iter().try_for_each(|result| refused(result.error_code, result.error_message.as_ref()))
}
