//! Java's properties format, and the values of settings.

use corelane_core::config::{
    BROKER, BrokerConfig, GROUP, Setting, TOPIC, parse_override, parse_properties, validate_broker_config,
    validate_group_configs, validate_topic_config, validate_topic_configs,
};
use corelane_core::text_file::decode_text;

use crate::Target;

#[must_use]
pub fn all() -> Vec<Target> {
    vec![file(), change()]
}

/// A `server.properties` file and the configuration that it describes.
fn file() -> Target {
    Target {
        name: "properties".into(),
        call: Box::new(read_file),
        sample: Box::new(|random| {
            let mut text = String::new();
            for _ in 0..random.below(5) {
                let line: &str = PROPERTIES[random.below(PROPERTIES.len())];
                text.push_str(line);
            }
            text.into_bytes()
        }),
        cases: 500,
        // A one-letter name yields a setting with its location, and an error text if the name is unknown.
        memory_per_byte_max: 500,
        memory_bytes_max: 64 * 1024,
    }
}

fn read_file(data: &[u8]) {
    let Ok(text) = decode_text(data) else { return };
    let _ = parse_override(&text);
    let Ok(settings) = parse_properties("server.properties", &text) else { return };
    let _ = BrokerConfig::from_settings(&settings);
}

/// A `name=value` that a client sets for a topic, a group or a broker.
fn change() -> Target {
    let broker = BrokerConfig::default();
    let call = move |data: &[u8]| {
        let Ok(Setting { name, value, .. }) = parse_override(&String::from_utf8_lossy(data)) else { return };
        let _ = validate_broker_config(&broker, &name, &value, false);
        let _ = validate_group_configs(&broker, &[(name.clone(), value.clone())].into());
        if validate_topic_config(&name, &value).is_ok() {
            let _ = validate_topic_configs(&broker, &[(name, value)].into());
        }
    };
    let definitions = Vec::from_iter([BROKER, TOPIC, GROUP].into_iter().flatten());
    Target {
        name: "change of a setting".into(),
        call: Box::new(call),
        sample: Box::new(move |random| format!("{}={}", random.pick(&definitions).name, random.pick(VALUES)).into()),
        ..file()
    }
}

const VALUES: &[&str] =
    &["1", "-1", "2147483647", "9223372036854775807", "0.5", "true", "0:1,2:3", "by_duration:P1DT2H"];

const PROPERTIES: &[&str] = &[
    "# a comment\n",
    "listeners=PLAINTEXT://localhost:9092\n",
    "listeners = A://[::1]:0,\\\n  B://:9093\nlistener.security.protocol.map=A:PLAINTEXT,B:PLAINTEXT\n",
    "advertised.listeners=PLAINTEXT://broker.example:9092\n",
    "node.id : 7\n",
    "log.dirs /data\n",
    "log.segment.bytes=1048576\n",
    "log.retention.hours=168\n",
    "num.partitions=\\u0033\n",
    "unclean.leader.election.enable=false\n",
    "flush.messages=1\n",
    "compression.type=zstd\n",
    "!another = comment\r\n",
    "name\\=with\\ escapes = \\t value \\\n   goes on\n",
];
