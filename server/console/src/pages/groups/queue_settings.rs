//! The settings of a share group for order, back-off and delay.

use corelane_client::admin;
use corelane_core::config::queues::{BACKOFF, BACKOFF_MAX, DELAY, ORDER, TAKEOVER, turns_on};
use corelane_core::metadata::ConfigResourceKind;
use corelane_core::protocol::ErrorCode;
use corelane_tokio_client::Client;

use crate::pages::settings::units::readable;
use crate::text::Text;

/// The label, the name, and the setting that turns it on.
const SHOWN: [(&str, &str, &str); 5] = [
    ("Order", ORDER, ORDER),
    ("Takeover time", TAKEOVER, ORDER),
    ("Back-off", BACKOFF, BACKOFF),
    ("Longest back-off", BACKOFF_MAX, BACKOFF),
    ("Delay", DELAY, DELAY),
];

pub(super) struct Row {
    pub(super) label: &'static str,
    pub(super) name: &'static str,
    pub(super) value: String,
}

/// It is empty for other groups, and for brokers without these settings.
#[derive(Default)]
pub(super) struct QueueSettings {
    pub(super) rows: Vec<Row>,
    pub(super) problem: Option<&'static str>,
}

impl QueueSettings {
    pub(super) async fn read(client: &Client, group: &Text) -> Self {
        let failed = |problem| Self { rows: Vec::new(), problem: Some(problem) };
        let names = SHOWN.map(|(_, name, _)| name);
        let request = admin::describe_configs(ConfigResourceKind::GROUP, &[group.raw()], Some(&names));
        let configs = match client.run(request).await.ok().and_then(|mut response| response.results.pop()) {
            Some(result) if result.error_code.is_none() => result.configs,
            Some(result) if result.error_code == ErrorCode::GROUP_AUTHORIZATION_FAILED => {
                return failed("You need DescribeConfigs on the group to see its order, back-off and delay.");
            }
            _ => return failed("The order, back-off and delay of the group could not be read."),
        };
        let value_of = |name: &str| configs.iter().find(|it| it.name == name)?.value.as_deref();
        let rows = SHOWN.into_iter().filter_map(|(label, name, switch)| {
            let value = match turns_on(switch, value_of(switch)?) {
                true if name == ORDER => "by key".to_owned(),
                true => readable(name, value_of(name)?.trim()).unwrap_or_else(|| "0".to_owned()),
                false if name == switch => "off".to_owned(),
                false => return None,
            };
            Some(Row { label, name, value })
        });
        Self { rows: rows.collect(), problem: None }
    }
}
