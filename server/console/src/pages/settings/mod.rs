//! The settings of topics and brokers, each with its meaning, its origin and the value that it overrides.

mod help;
pub(super) mod units;

use askama::Template;
use axum::response::Response;
use corelane_client::{Destination, admin, plain_setting};
use corelane_core::base::NodeId;
use corelane_core::compact::CompactSort;
use corelane_core::config;
use corelane_core::metadata::{ConfigResourceKind as Kind, ELR_VERSION};
use corelane_core::protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use corelane_core::protocol::{ErrorCode, KafkaString};
use corelane_tokio_client::Client;

use self::help::Help;
use super::topic_page::{self, check_unprotected};
use crate::context::Context;
use crate::failure::{Failure, Result, check, needs, only};
use crate::kafka::{Topic, await_propagation, feature_level};
use crate::session::fingerprint;
use crate::text::{Text, hex};

// Kafka's numbers for the sources of values.
const FROM_TOPIC: i8 = 1;
const FROM_BROKER: i8 = 2;
const FROM_CLUSTER: i8 = 3;
const FROM_FILE: i8 = 4;

// The titles of the sections.
const CHANGED: &str = "Changed";
const DEFAULTS: &str = "Defaults";
const UNUSED: &str = "Without effect in Corelane";

/// A section with more settings starts folded.
const UNFOLDED_SETTINGS_MAX: usize = 50;
const DIGEST_BYTES: usize = 8;
/// The settings of a topic that can make brokers delete its records.
const RETENTION: [&str; 3] = ["cleanup.policy", "retention.ms", "retention.bytes"];

pub(super) struct Section<'a> {
    pub(super) title: &'static str,
    pub(super) is_open: bool,
    pub(super) settings: Vec<&'a Setting>,
}

/// The sections that are not empty.
pub(super) fn sections(all: &[Setting]) -> Vec<Section<'_>> {
    let section = |title| {
        let settings: Vec<_> = all.iter().filter(|setting| setting.section == title).collect();
        let is_open = title == CHANGED || (title == DEFAULTS && settings.len() <= UNFOLDED_SETTINGS_MAX);
        (!settings.is_empty()).then_some(Section { title, is_open, settings })
    };
    [CHANGED, DEFAULTS, UNUSED].into_iter().filter_map(section).collect()
}

pub(super) struct Setting {
    section: &'static str,
    pub(super) name: Text,
    pub(super) value: Text,
    /// The value with a unit.
    pub(super) readable: Option<String>,
    pub(super) help: Text,
    pub(super) origin: &'static str,
    /// The value that holds without this one.
    pub(super) fallback: Text,
    /// It is set on this very topic or broker.
    pub(super) is_own: bool,
    pub(super) is_sensitive: bool,
    pub(super) is_read_only: bool,
    pub(super) can_reset: bool,
    /// The query of a change. It has the name, and a digest of the value that the page shows.
    pub(super) query: String,
}

/// A topic or a broker.
pub(super) struct Resource {
    kind: Kind,
    name: Text,
    own_source: i8,
    destination: Destination,
    /// The refusal to change its retention, if the cluster depends on it.
    protection: Option<Failure>,
    pub(super) page: String,
}

impl Resource {
    fn topic(context: &Context, name: Text) -> Self {
        let protection = check_unprotected(context, &name).err();
        let page = format!("/topic/settings?topic={}", name.url());
        Self { kind: Kind::TOPIC, name, own_source: FROM_TOPIC, destination: Destination::Any, protection, page }
    }

    pub(super) fn broker(id: i32) -> Self {
        let (name, page) = (Text::new(&id.to_string()), format!("/broker?id={id}"));
        let destination = Destination::Node(NodeId(id));
        Self { kind: Kind::BROKER, name, own_source: FROM_BROKER, destination, protection: None, page }
    }

    /// All settings, the most specific ones first.
    pub(super) async fn describe(&self, client: &Client) -> Result<Vec<Setting>> {
        let mut configs = self.configs(client).await?;
        configs.compact_sort_by_key(|config| (config.config_source, config.name.clone()));
        let has_elr = self.kind == Kind::BROKER && feature_level(client, ELR_VERSION).await? > 0;
        Ok(configs.iter().map(|config| self.setting(config, has_elr)).collect())
    }

    async fn configs(&self, client: &Client) -> Result<Vec<DescribeConfigsResourceResult>> {
        let request = admin::explain_configs(self.kind, self.name.raw(), true).to(self.destination.clone());
        let result = only(client.run(request).await?.results)?;
        if result.error_code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION {
            return Err(Failure::not_found(format!("There is no topic \"{}\".", self.name)));
        }
        check(result.error_code, result.error_message.as_ref()).map_err(needs("DescribeConfigs"))?;
        Ok(result.configs)
    }

    fn protection_of(&self, setting: &str) -> Option<&Failure> {
        self.protection.as_ref().filter(|_| RETENTION.contains(&setting))
    }

    /// A broker refuses more changes than its description says. Only Apache Kafka sends documentation.
    fn is_read_only(&self, config: &DescribeConfigsResourceResult, has_elr: bool) -> bool {
        let name = config.name.as_str();
        let is_refused = match config.documentation {
            // With eligible leader replicas, all brokers must have the same minimum.
            _ if name == "min.insync.replicas" && has_elr => true,
            Some(_) => config::STORES.contains(&name),
            None => !config::can_change_at_run_time(name),
        };
        config.read_only || self.protection_of(name).is_some() || (self.kind == Kind::BROKER && is_refused)
    }

    fn setting(&self, config: &DescribeConfigsResourceResult, has_elr: bool) -> Setting {
        // A synonym may have another unit, so its name belongs to its value.
        let fallback = config.synonyms.iter().find(|synonym| synonym.source > config.config_source);
        let fallback = fallback.and_then(|synonym| {
            let value = units::exact(&synonym.name, synonym.value.as_ref()?);
            Some(if synonym.name == config.name { value } else { format!("{}={value}", synonym.name) })
        });
        let help = match &config.documentation {
            Some(html) => Help::of_kafka(html),
            None => {
                Help::of_corelane(if self.kind == Kind::TOPIC { config::TOPIC } else { config::BROKER }, &config.name)
            }
        };
        Setting {
            section: match config.config_source {
                FROM_TOPIC..=FROM_FILE => CHANGED,
                _ if help.has_effect => DEFAULTS,
                _ => UNUSED,
            },
            readable: config.value.as_ref().and_then(|value| units::readable(&config.name, value)),
            help: Text::new(&help.text),
            name: Text::new(&config.name),
            value: Text::new(&units::exact(&config.name, config.value.as_deref().unwrap_or_default())),
            origin: match config.config_source {
                FROM_TOPIC => "topic",
                FROM_BROKER => "broker",
                FROM_CLUSTER => "cluster",
                FROM_FILE => "set at start",
                _ => "default",
            },
            fallback: Text::new(&fallback.unwrap_or_default()),
            is_own: config.config_source == self.own_source,
            is_sensitive: config.is_sensitive,
            is_read_only: self.is_read_only(config, has_elr),
            can_reset: config.config_source == self.own_source && self.protection_of(config.name.as_str()).is_none(),
            query: format!("name={}&shown={}", Text::new(&config.name).url(), digest(config)),
        }
    }

    async fn change(self, context: &Context) -> Result<Response> {
        let name = context.input.required("name")?;
        if let Some(refusal) = self.protection_of(name.raw()) {
            return Err(refusal.clone());
        }
        if let Some(present) = self.configs(&context.client).await?.iter().find(|config| config.name == name.raw())
            && context.input.is_outdated("shown", &digest(present))
        {
            let value = units::exact(name.raw(), present.value.as_deref().unwrap_or_default());
            return Err(Failure::needs_reload(format!("{name} is now \"{value}\"")));
        }
        let (value, verb) = if context.input.has("reset") {
            (None, "Reset")
        } else {
            (Some(plain_value(context.input.trimmed("name"), context.input.trimmed("value"))?.to_string()), "Changed")
        };
        let request = admin::alter_configs(self.kind, &[(self.name.raw(), vec![(name.raw(), value)])], false);
        let result = only(context.client.run(request.to(self.destination)).await?.responses)?;
        check(result.error_code, result.error_message.as_ref()).map_err(needs("AlterConfigs"))?;
        await_propagation().await;
        let kind = if self.kind == Kind::TOPIC { "topic" } else { "broker" };
        context.done(format!("{verb} {name} of {kind} {}.", self.name), &self.page).await
    }
}

/// A value may be too long for a URL.
fn digest(config: &DescribeConfigsResourceResult) -> String {
    hex(fingerprint(config.value.as_deref().unwrap_or_default()).get(..DIGEST_BYTES).unwrap_or_default())
}

/// Converts a value such as `7d` or `10 MiB/s` to the number that the broker takes.
pub(super) fn plain_value(name: &str, value: &str) -> Result<KafkaString> {
    let value = value.strip_suffix("/s").filter(|_| units::is_rate(name)).unwrap_or(value);
    plain_setting(name, value).map(KafkaString::from).map_err(|error| Failure::invalid(format!("{name}: {error}.")))
}

#[derive(Template)]
#[template(path = "topic_settings.html")]
struct TopicSettings<'a> {
    settings: Result<Vec<Setting>>,
    action: &'a str,
}

pub(super) async fn of_topic(context: Context) -> Result<Response> {
    let found = Topic::find(&context.client, &context.input.name("topic")?).await?;
    let topic = Resource::topic(&context, found.name.clone());
    let settings = topic.describe(&context.client).await;
    let action = format!("/topic/settings?{}", found.query());
    topic_page::render(&context, &found, "Settings", TopicSettings { settings, action: &action }).await
}

pub(super) async fn change_of_topic(context: Context) -> Result<Response> {
    let name = Topic::shown(&context).await?.name;
    Resource::topic(&context, name).change(&context).await
}

pub(super) async fn change_of_broker(context: Context) -> Result<Response> {
    Resource::broker(context.input.number("id")?).change(&context).await
}
