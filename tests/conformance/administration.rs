//! Fixtures for the tests of the admin APIs.

use corelane_core::protocol::messages::{DescribeConfigsRequest, describe_configs_request};
use corelane_simulation::client::Link;

use crate::text;

pub(crate) const TOPIC: i8 = 2;
pub(crate) const BROKER: i8 = 4;
/// The node that the simulation runs.
pub(crate) const NODE: i32 = 1;

/// Value and source of a setting.
pub(crate) async fn setting(link: &mut Link, kind: i8, resource: &str, name: &str) -> Option<(Option<String>, i8)> {
    let requested = describe_configs_request::DescribeConfigsResource {
        resource_type: kind,
        resource_name: text(resource),
        configuration_keys: Some(vec![text(name)]),
    };
    let request = DescribeConfigsRequest { resources: vec![requested], ..Default::default() };
    let answer = link.call(4, &request).await.expect("is answered");
    let row = answer.results[0].configs.first()?;
    Some((row.value.as_ref().map(ToString::to_string), row.config_source))
}

pub(crate) const ANY: i8 = 1;
pub(crate) const LITERAL: i8 = 3;
