//! CreateTopics in each version.

use corelane_core::base::Uuid;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{CreateTopicsRequest, create_topics_request, create_topics_response};
use corelane_simulation::client::Link;

use crate::wanted_topic;

pub(crate) async fn create_topics(version: i16, link: &mut Link) {
    let name = format!("create-{version}");
    let request = |topic, validate_only| CreateTopicsRequest { topics: vec![topic], timeout_ms: 5_000, validate_only };
    // Validate only, then create, then create a duplicate.
    for (validate_only, code) in
        [(true, ErrorCode::NONE), (false, ErrorCode::NONE), (false, ErrorCode::TOPIC_ALREADY_EXISTS)]
    {
        if validate_only && version == 0 {
            continue;
        }
        let answer = link.call(version, &request(wanted_topic(&name, 3), validate_only)).await.expect("is answered");
        let made = &answer.topics[0];
        assert_eq!((&*made.name, made.error_code), (&*name, code), "{:?}", made.error_message);
        if code.is_none() {
            check_created(version, made, 3, validate_only);
        } else {
            assert_eq!(made.error_message.as_ref().is_some_and(|why| !why.is_empty()), version >= 1);
        }
    }
    for (topic, code) in [
        (wanted_topic("bad name", 1), ErrorCode::INVALID_TOPIC_EXCEPTION),
        (wanted_topic(&format!("zero-{version}"), 0), ErrorCode::INVALID_PARTITIONS),
        (
            create_topics_request::CreatableTopic {
                replication_factor: 2,
                ..wanted_topic(&format!("two-{version}"), 1)
            },
            ErrorCode::INVALID_REPLICATION_FACTOR,
        ),
        (
            create_topics_request::CreatableTopic {
                configs: vec![create_topics_request::CreatableTopicConfig {
                    name: "no.such.setting".into(),
                    value: Some("1".into()),
                }],
                ..wanted_topic(&format!("setting-{version}"), 1)
            },
            ErrorCode::INVALID_CONFIG,
        ),
    ] {
        let name = topic.name.clone();
        let answer = link.call(version, &request(topic, false)).await.expect("is answered");
        assert_eq!(answer.topics[0].error_code, code, "{name}");
    }
    if version >= 4 {
        let default = create_topics_request::CreatableTopic {
            replication_factor: -1,
            ..wanted_topic(&format!("default-{version}"), -1)
        };
        let answer = link.call(version, &request(default, false)).await.expect("is answered");
        assert_eq!(answer.topics[0].error_code, ErrorCode::NONE);
        check_created(version, &answer.topics[0], 1, false);
    }
}

fn check_created(
    version: i16,
    made: &create_topics_response::CreatableTopicResult,
    partitions: i32,
    only_looked: bool,
) {
    let details = version >= 5;
    assert_eq!(made.num_partitions, if details { partitions } else { -1 });
    assert_eq!(made.replication_factor, if details { 1 } else { -1 });
    if version >= 7 && !only_looked {
        assert_ne!(made.topic_id, Uuid::ZERO);
    }
    if details {
        let configs = made.configs.as_ref().expect("tells the settings");
        let size = configs.iter().find(|config| &*config.name == "max.message.bytes").expect("is a setting");
        assert_eq!((size.value.as_deref(), size.config_source), (Some("1000000"), 1));
        let segment = configs.iter().find(|config| &*config.name == "segment.bytes").expect("is a setting");
        assert_eq!((segment.value.as_deref(), segment.config_source), (Some("1073741824"), 5));
    }
}
