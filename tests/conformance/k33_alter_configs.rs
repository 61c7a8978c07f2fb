//! AlterConfigs in each version.

use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{AlterConfigsRequest, alter_configs_request};
use corelane_simulation::client::Link;

use crate::administration::{TOPIC, setting};
use crate::{create, text};

pub(crate) async fn alter_configs(version: i16, link: &mut Link) {
    let topic = create(link, format!("alter-{version}"), 1).await;
    let request = |resource: &str, name: &str, value: Option<&str>, validate_only| AlterConfigsRequest {
        resources: vec![alter_configs_request::AlterConfigsResource {
            resource_type: TOPIC,
            resource_name: text(resource),
            configs: vec![alter_configs_request::AlterableConfig { name: text(name), value: value.map(text) }],
        }],
        validate_only,
    };
    for (resource, name, value, validate_only, code) in [
        (&*topic.name, "flush.ms", Some("7"), true, ErrorCode::NONE),
        (&*topic.name, "flush.ms", Some("x"), false, ErrorCode::INVALID_CONFIG),
        (&*topic.name, "flush.ms", None, false, ErrorCode::INVALID_REQUEST),
        ("nowhere", "flush.ms", Some("7"), false, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
    ] {
        let answer = link.call(version, &request(resource, name, value, validate_only)).await.expect("is answered");
        let found = &answer.responses[0];
        assert_eq!((found.error_code, found.error_message.is_some()), (code, !code.is_none()));
        assert_eq!((found.resource_type, &*found.resource_name), (TOPIC, resource));
        assert_eq!(setting(link, TOPIC, &topic.name, "flush.ms").await.map(|(_, source)| source), Some(5));
    }
    // Every setting that is not named returns to its default, including those given at creation.
    let answer = link.call(version, &request(&topic.name, "flush.ms", Some("7"), false)).await.expect("is answered");
    assert_eq!(answer.responses[0].error_code, ErrorCode::NONE);
    assert_eq!(setting(link, TOPIC, &topic.name, "flush.ms").await, Some((Some("7".to_owned()), 1)));
    let default = Some((Some("1048588".to_owned()), 5));
    assert_eq!(setting(link, TOPIC, &topic.name, "max.message.bytes").await, default);
}
