//! IncrementalAlterConfigs in each version.

use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{IncrementalAlterConfigsRequest, incremental_alter_configs_request};
use corelane_simulation::client::Link;

use crate::administration::{BROKER, NODE, TOPIC, setting};
use crate::{create, text};

const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;

pub(crate) async fn incremental_alter_configs(version: i16, link: &mut Link) {
    let topic = create(link, format!("change-{version}"), 1).await;
    let alter = async |link: &mut Link, kind, resource: &str, operation, name: &str, value: Option<&str>| {
        let configs = vec![incremental_alter_configs_request::AlterableConfig {
            name: text(name),
            config_operation: operation,
            value: value.map(text),
        }];
        let resource = incremental_alter_configs_request::AlterConfigsResource {
            resource_type: kind,
            resource_name: text(resource),
            configs,
        };
        let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
        let answer = link.call(version, &request).await.expect("is answered");
        answer.responses[0].error_code
    };
    let name = topic.name.clone();
    assert_eq!(alter(link, TOPIC, &name, SET, "flush.ms", Some("7")).await, ErrorCode::NONE);
    assert_eq!(setting(link, TOPIC, &name, "flush.ms").await, Some((Some("7".to_owned()), 1)));
    let kept = Some((Some("1000000".to_owned()), 1));
    assert_eq!(setting(link, TOPIC, &name, "max.message.bytes").await, kept, "what is not named stays");
    assert_eq!(alter(link, TOPIC, &name, DELETE, "flush.ms", None).await, ErrorCode::NONE);
    assert_eq!(setting(link, TOPIC, &name, "flush.ms").await.map(|(_, source)| source), Some(5));
    assert_eq!(alter(link, TOPIC, &name, APPEND, "flush.ms", Some("7")).await, ErrorCode::INVALID_CONFIG);
    assert_eq!(alter(link, TOPIC, &name, 9, "flush.ms", Some("7")).await, ErrorCode::INVALID_REQUEST);

    // A broker's setting applies to its topics, and is reported with the broker as its source.
    let node = NODE.to_string();
    assert_eq!(alter(link, BROKER, "", SET, "log.segment.bytes", Some("2000000")).await, ErrorCode::NONE);
    assert_eq!(setting(link, TOPIC, &name, "segment.bytes").await, Some((Some("2000000".to_owned()), 3)));
    assert_eq!(alter(link, BROKER, &node, SET, "log.segment.bytes", Some("3000000")).await, ErrorCode::NONE);
    assert_eq!(setting(link, TOPIC, &name, "segment.bytes").await, Some((Some("3000000".to_owned()), 2)));
    let of_all = Some((Some("2000000".to_owned()), 3));
    assert_eq!(setting(link, BROKER, "", "log.segment.bytes").await, of_all);
    for resource in ["", &node] {
        assert_eq!(alter(link, BROKER, resource, DELETE, "log.segment.bytes", None).await, ErrorCode::NONE);
    }
    let default = Some((Some("1073741824".to_owned()), 5));
    assert_eq!(setting(link, TOPIC, &name, "segment.bytes").await, default);
    assert_eq!(setting(link, BROKER, "", "log.segment.bytes").await, None);
    assert_eq!(alter(link, BROKER, &node, SET, "num.partitions", Some("3")).await, ErrorCode::INVALID_REQUEST);
    assert_eq!(alter(link, BROKER, "7", SET, "log.segment.bytes", Some("3")).await, ErrorCode::INVALID_REQUEST);
}
