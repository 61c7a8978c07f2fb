//! Settings from the environment variables of Kafka's container images: apache/kafka and Confluent (`KAFKA_…`), and
//! Bitnami (`KAFKA_CFG_…`, `ALLOW_PLAINTEXT_LISTENER`).
//!
//! A variable that names a setting is checked like a line of a file. The rest of this file is about the others. The
//! caller first takes out those for users and key stores, which need files.

use super::broker::{ConfigError, Notice};
use super::definition::elements;
use super::listener::Listener;
use super::properties::{Setting, SettingSource, parse_properties};
use super::roles::{NodeKind, VOTERS};
use super::security::LISTENER_PREFIX;
use super::unchecked::{last_value, listener_protocols};
use std::collections::BTreeMap;

const PREFIX: &str = "KAFKA_";
/// Bitnami's prefix for settings.
const BITNAMI_PREFIX: &str = "KAFKA_CFG_";
/// Bitnami's prefix for its own TLS variables.
const BITNAMI_TLS_PREFIX: &str = "KAFKA_TLS_";
const CLIENT_AUTH: &str = "ssl.client.auth";
/// The JVM option that turns on revocation checks, in lower case.
const CHECKS_REVOCATION: &str = "-dcom.sun.net.ssl.checkrevocation=true";

const JAVA: &str = "there is no Java VM here";
const LOG_LEVEL: &str = "the variable RUST_LOG sets the log level";

/// Variables that are no settings and have no effect, with the reason; sorted.
const IDLE: &[(&str, &str)] = &[
    ("KAFKA_CREATE_TOPICS", "a topic is created when a client names it, or by kafka-topics.sh --create"),
    ("KAFKA_GC_LOG_OPTS", JAVA),
    ("KAFKA_HEAP_OPTS", JAVA),
    ("KAFKA_JMX_HOSTNAME", JAVA),
    ("KAFKA_JMX_OPTS", JAVA),
    ("KAFKA_JMX_PORT", "there is no Java VM here; corelane.admin.address serves metrics"),
    ("KAFKA_JVM_PERFORMANCE_OPTS", JAVA),
    ("KAFKA_LOG4J_LOGGERS", LOG_LEVEL),
    ("KAFKA_LOG4J_OPTS", LOG_LEVEL),
    ("KAFKA_LOG4J_ROOT_LOGLEVEL", LOG_LEVEL),
    ("KAFKA_SKIP_KRAFT_STORAGE_INIT", "a directory that has its identity is left alone"),
    ("KAFKA_TOOLS_LOG4J_LOGLEVEL", LOG_LEVEL),
    ("KAFKA_VERSION", "the program has a version of its own"),
];

/// Bitnami's additional names for settings, which do not follow the naming rule.
const ALIASES: &[(&str, &str)] = &[
    ("KAFKA_LOGS_DIRS", "log.dirs"),
    ("KAFKA_MAX_MESSAGE_BYTES", "message.max.bytes"),
    ("KAFKA_SEGMENT_BYTES", "log.segment.bytes"),
];

/// Variables that say which cluster the node belongs to. The first that is set counts.
const CLUSTER_IDS: [&str; 3] = ["CLUSTER_ID", "KAFKA_CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID"];

/// Bitnami's variable for `kafka-storage format --initial-controllers`.
const INITIAL_CONTROLLERS: &str = "KAFKA_INITIAL_CONTROLLERS";

/// The variable that names the directory of `server.properties`. The caller reads that file.
pub const MOUNTED_CONFIG: &str = "KAFKA_MOUNTED_CONF_DIR";

/// The configuration in a container's environment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Environment {
    /// Later settings override earlier ones.
    pub settings: Vec<Setting>,
    /// Variables that have no effect.
    pub notices: Vec<Notice>,
    /// The id of the node's cluster.
    pub cluster_id: Option<String>,
    /// The first voters of a dynamic quorum, as `id@host:port:directory,...`.
    pub initial_controllers: Option<String>,
    /// The variables are those of Bitnami's image.
    pub is_bitnami: bool,
    /// Some variable is one that Bitnami's image has for TLS.
    has_bitnami_tls: bool,
    listens_where_advertised: bool,
}

impl Environment {
    /// Reads all variables of the process, and skips those of other programs.
    ///
    /// # Errors
    /// Every variable that must not be ignored, and every value that cannot be read.
    pub fn read(variables: &BTreeMap<String, String>) -> Result<Self, Vec<ConfigError>> {
        let is_set = |name: &str| variables.get(name).is_some_and(|value| !value.is_empty());
        let bitnami = |name: &String| {
            name.starts_with(BITNAMI_PREFIX) || matches!(&**name, "ALLOW_PLAINTEXT_LISTENER" | "KAFKA_ENABLE_KRAFT")
        };
        let mut read = Self {
            cluster_id: CLUSTER_IDS.iter().find(|name| is_set(name)).map(|name| variables[*name].trim().to_owned()),
            initial_controllers: is_set(INITIAL_CONTROLLERS).then(|| variables[INITIAL_CONTROLLERS].trim().to_owned()),
            is_bitnami: variables.keys().any(bitnami),
            has_bitnami_tls: variables.keys().any(|name| is_bitnami_tls(name)),
            ..Self::default()
        };
        let mut errors = Vec::new();
        let mut strong = Vec::new();
        for (name, value) in variables {
            match meaning(name, value) {
                Meaning::Nothing => {}
                Meaning::Idle(reason) => {
                    let message = format!("it has no effect: {reason}");
                    read.notices.push(Notice::new(location(name), message));
                }
                Meaning::Refused(message) => errors.push(ConfigError::new(location(name), message)),
                Meaning::Setting(setting) => match parse(name, &setting, value) {
                    // In Bitnami's image, the variables that name settings win over these.
                    Ok(setting) if name.starts_with(BITNAMI_TLS_PREFIX) => read.settings.insert(0, setting),
                    Ok(setting) if name.starts_with(BITNAMI_PREFIX) => read.settings.push(setting),
                    Ok(setting) => strong.push(setting),
                    Err(error) => errors.push(error),
                },
            }
        }
        // Bitnami's image lets the names without CFG win.
        read.settings.append(&mut strong);
        read.listens_where_advertised = !read.is_bitnami && !is_set("KAFKA_LISTENERS");
        read.listen_where_advertised();
        if errors.is_empty() { Ok(read) } else { Err(errors) }
    }

    /// Without `KAFKA_LISTENERS`, the apache/kafka image opens the ports that it advertises. Call this again after
    /// placeholders are resolved.
    pub fn listen_where_advertised(&mut self) {
        let advertised = self.settings.iter().find(|setting| setting.name == "advertised.listeners");
        let Some(advertised) = advertised.filter(|_| self.listens_where_advertised) else { return };
        let listeners: Result<Vec<Listener>, _> = elements(&advertised.value).map(Listener::parse).collect();
        // A malformed listener is reported later, under `advertised.listeners`.
        let Ok(listeners) = listeners else { return };
        let everywhere = |listener| Listener { host: "0.0.0.0".to_owned(), ..listener }.to_string();
        let value = listeners.into_iter().map(everywhere).collect::<Vec<_>>().join(",");
        if !value.is_empty() {
            let setting = Setting {
                name: "listeners".to_owned(),
                value,
                location: advertised.location.clone(),
                resolution: None,
            };
            self.settings.retain(|setting| setting.name != "listeners");
            self.settings.push(setting);
        }
    }

    /// Appends these settings to those of a file, which they override. Without listener settings, the node advertises
    /// port 9092 of the container's host, as the apache/kafka image does.
    #[must_use]
    pub fn over(&self, file: Vec<Setting>) -> Vec<Setting> {
        // With a file, Bitnami's image applies no defaults of its own.
        let has_bitnami_defaults = (self.is_bitnami || self.has_bitnami_tls) && file.is_empty();
        let mut settings = file;
        settings.extend(self.settings.iter().cloned());
        if has_bitnami_defaults && last_value(&settings, CLIENT_AUTH).is_none() && has_tls_listener(&settings) {
            let location = location("KAFKA_TLS_CLIENT_AUTH (`required` unless it is set, as in Bitnami's image)");
            settings.push(Setting {
                name: CLIENT_AUTH.to_owned(),
                value: "required".to_owned(),
                location,
                resolution: None,
            });
        }
        if has_bitnami_defaults && self.is_bitnami {
            self.fit_internal_topics(&mut settings);
        }
        let says = |name: &str| settings.iter().any(|setting| setting.name == name);
        if !self.is_bitnami && !["listeners", "advertised.listeners", "process.roles"].into_iter().any(says) {
            settings.push(Setting::built_in("listeners", "PLAINTEXT://:9092"));
            settings.push(Setting::built_in("advertised.listeners", "PLAINTEXT://localhost:9092"));
        }
        settings
    }

    /// Bitnami's image gives internal topics one replica, so files for it set nothing even for two nodes. Kafka's three
    /// replicas would stop groups and transactions there. One replica for each voter fits, and survives what they do.
    fn fit_internal_topics(&self, settings: &mut Vec<Setting>) {
        const OF_TRANSACTIONS: &str = "transaction.state.log.replication.factor";
        let count = |list: Option<&str>| elements(list.unwrap_or_default()).count();
        let voters = match count(last_value(settings, VOTERS)) {
            0 => count(self.initial_controllers.as_deref()),
            voters => voters,
        };
        let has_other_brokers = match NodeKind::of(settings) {
            NodeKind::Broker | NodeKind::Combined => true,
            NodeKind::Single => voters > 1,
            NodeKind::Controller => false,
        };
        if !has_other_brokers || !(1..3).contains(&voters) {
            return;
        }
        let replicas = voters.to_string();
        let mut defaults = vec![("offsets.topic.replication.factor", &*replicas), (OF_TRANSACTIONS, &*replicas)];
        let chosen = last_value(settings, OF_TRANSACTIONS).and_then(|text| text.parse::<i16>().ok());
        if chosen.is_none_or(|replicas| replicas < 3) {
            // With Kafka's 2, the restart of one broker would stop all transactions.
            defaults.push(("transaction.state.log.min.isr", "1"));
        }
        for (name, value) in defaults {
            if last_value(settings, name).is_none() {
                settings.push(Setting::built_in(name, value));
            }
        }
    }
}

fn has_tls_listener(settings: &[Setting]) -> bool {
    listener_protocols(settings).values().any(|protocol| protocol.has_tls())
}

/// The prefix is not enough: Kubernetes creates such variables for a service called kafka-tls.
fn is_bitnami_tls(variable: &str) -> bool {
    matches!(variable, "KAFKA_TLS_TYPE" | "KAFKA_TLS_TRUSTSTORE_FILE") || client_auth_setting(variable).is_some()
}

/// The setting that `KAFKA_TLS_CLIENT_AUTH` or `KAFKA_TLS_<LISTENER>_CLIENT_AUTH` of Bitnami's image stands for.
fn client_auth_setting(variable: &str) -> Option<String> {
    match variable.strip_prefix(BITNAMI_TLS_PREFIX)?.strip_suffix("CLIENT_AUTH")? {
        "" => Some(CLIENT_AUTH.to_owned()),
        listener => {
            Some(format!("{LISTENER_PREFIX}{}.{CLIENT_AUTH}", listener.strip_suffix('_')?.to_ascii_lowercase()))
        }
    }
}

enum Meaning {
    /// It belongs to another program, or changes nothing.
    Nothing,
    /// It has no effect, for this reason.
    Idle(&'static str),
    /// It must not be ignored, for this reason.
    Refused(String),
    /// The setting of this name.
    Setting(String),
}

fn meaning(name: &str, value: &str) -> Meaning {
    let is_no = || ["no", "false", "0"].iter().any(|no| value.trim().eq_ignore_ascii_case(no));
    match name {
        "KAFKA_OPTS" | "KAFKA_JVM_PERFORMANCE_OPTS" | "JAVA_TOOL_OPTIONS" | "JDK_JAVA_OPTIONS" | "EXTRA_ARGS"
            if value.to_ascii_lowercase().contains(CHECKS_REVOCATION) =>
        {
            let message = "revoked certificates would be accepted, because revocation is not checked; replace their \
                           authority in the trust store, and remove -Dcom.sun.net.ssl.checkRevocation";
            return Meaning::Refused(message.to_owned());
        }
        "KAFKA_ENABLE_KRAFT" if is_no() => return Meaning::Idle("there is no other way; ZooKeeper is not used"),
        "KAFKA_ENABLE_KRAFT" | MOUNTED_CONFIG | INITIAL_CONTROLLERS => return Meaning::Nothing,
        // The caller reads these too.
        "KAFKA_OPTS" | "KAFKA_TLS_TYPE" | "KAFKA_TLS_TRUSTSTORE_FILE" => return Meaning::Nothing,
        _ => {}
    }
    let Some(rest) = name.strip_prefix(PREFIX).filter(|rest| !rest.is_empty()) else { return Meaning::Nothing };
    if CLUSTER_IDS.contains(&name) || is_service_link(rest, value) {
        return Meaning::Nothing;
    }
    if let Some(wanted) = name.strip_suffix("_COMMAND") {
        return Meaning::Refused(format!("commands in variables are not run; give the value itself in {wanted}"));
    }
    if let Some(setting) = client_auth_setting(name) {
        return if value.is_empty() { Meaning::Nothing } else { Meaning::Setting(setting) };
    }
    if let Ok(at) = IDLE.binary_search_by(|(idle, _)| (*idle).cmp(name)) {
        return Meaning::Idle(IDLE[at].1);
    }
    if let Some((_, setting)) = ALIASES.iter().find(|(alias, _)| *alias == name) {
        return Meaning::Setting((*setting).to_owned());
    }
    Meaning::Setting(match name.strip_prefix(BITNAMI_PREFIX) {
        Some(rest) => {
            let dotted = rest.to_ascii_lowercase().replace('_', ".");
            dotted.replace("sasl.ssl", "sasl_ssl").replace("sasl.plaintext", "sasl_plaintext")
        }
        None => rest.to_ascii_lowercase().replace('_', ".").replace("...", "-").replace("..", "_"),
    })
}

/// Whether Kubernetes or a Docker link created the variable for a service called kafka. Otherwise `KAFKA_PORT` would be
/// taken for the setting `port`.
fn is_service_link(rest: &str, value: &str) -> bool {
    let is_address = value.starts_with("tcp://") || value.starts_with("udp://");
    let of_port = |rest: &str| {
        let (_, port) = rest.rsplit_once("PORT_")?;
        let (number, protocol) = port.split_once('_')?;
        Some(number.parse::<u16>().is_ok() && (protocol.starts_with("TCP") || protocol.starts_with("UDP")))
    };
    let is_of_service = rest.starts_with("SERVICE_") || rest.contains("_SERVICE_");
    (rest.ends_with("PORT") && is_address)
        || of_port(rest).unwrap_or_default()
        || (is_of_service && (rest.ends_with("SERVICE_HOST") || rest.contains("SERVICE_PORT")))
}

/// The images write `name=value` into a properties file, so a value has the escapes of one.
fn parse(variable: &str, name: &str, value: &str) -> Result<Setting, ConfigError> {
    let wrong = |message| ConfigError::new(location(variable), message);
    let settings = parse_properties(variable, &format!("{name}={value}"))
        .map_err(|errors| wrong(errors.into_iter().map(|error| error.message).collect::<Vec<_>>().join("; ")))?;
    match <[Setting; 1]>::try_from(settings) {
        Ok([setting]) => Ok(Setting { location: location(variable), ..setting }),
        // Kafka would take the second line for another setting. It may be the middle of a key.
        Err(_) => Err(wrong("the value has several lines; end each but the last with a backslash".to_owned())),
    }
}

fn location(variable: &str) -> SettingSource {
    SettingSource::Environment(variable.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::BrokerConfig;

    fn read(variables: &[(&str, &str)]) -> Result<Environment, Vec<String>> {
        let variables = variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        Environment::read(&variables).map_err(|errors| errors.iter().map(ToString::to_string).collect())
    }

    fn pairs(environment: &Environment) -> Vec<(&str, &str)> {
        environment.settings.iter().map(|setting| (setting.name.as_str(), setting.value.as_str())).collect()
    }

    #[test]
    fn tables_are_sorted() {
        assert!(IDLE.windows(2).all(|pair| pair[0].0 < pair[1].0));
    }

    #[test]
    fn names_are_made_as_each_image_makes_them() {
        for (variable, setting) in [
            ("KAFKA_NUM_PARTITIONS", "num.partitions"),
            ("KAFKA_A__B___C_D", "a_b-c.d"),
            ("KAFKA_LISTENER_NAME_SASL__SSL_SCRAM___SHA___256_SASL_JAAS_CONFIG", {
                "listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config"
            }),
            ("KAFKA_CFG_NUM_PARTITIONS", "num.partitions"),
            ("KAFKA_CFG_LISTENER_NAME_SASL_SSL_X", "listener.name.sasl_ssl.x"),
            ("KAFKA_LOGS_DIRS", "log.dirs"),
            ("KAFKA_CORELANE_ADMIN_ADDRESS", "corelane.admin.address"),
        ] {
            assert_eq!(pairs(&read(&[(variable, "1")]).unwrap()), [(setting, "1")], "{variable}");
        }
    }

    #[test]
    fn values_are_read_as_in_a_properties_file() {
        for (value, expected) in [(" a b ", "a b"), ("a\\tb", "a\tb"), ("1,\\\n  2\n", "1,2"), ("", ""), ("a=b", "a=b")]
        {
            assert_eq!(pairs(&read(&[("KAFKA_X", value)]).unwrap()), [("x", expected)], "{value:?}");
        }
        let refused = read(&[("KAFKA_SSL_KEYSTORE_KEY", "-----BEGIN\nsecret\n")]).unwrap_err();
        assert_eq!(
            refused,
            ["KAFKA_SSL_KEYSTORE_KEY: the value has several lines; end each but the last with a backslash"]
        );
    }

    #[test]
    fn names_without_cfg_win() {
        let both = read(&[("KAFKA_NUM_PARTITIONS", "1"), ("KAFKA_CFG_NUM_PARTITIONS", "2")]).unwrap();
        assert_eq!(pairs(&both), [("num.partitions", "2"), ("num.partitions", "1")]);
        assert!(both.is_bitnami);
    }

    #[test]
    fn ports_that_are_advertised_are_opened_as_by_apaches_image() {
        const ADVERTISED: (&str, &str) = ("KAFKA_ADVERTISED_LISTENERS", "A://broker:9092,B://localhost:29092");
        let opened = |more: &[(&str, &str)]| {
            let environment = read(&[&[ADVERTISED], more].concat()).unwrap();
            pairs(&environment).iter().rfind(|(name, _)| *name == "listeners").map(|(_, value)| (*value).to_owned())
        };
        assert_eq!(opened(&[]).as_deref(), Some("A://0.0.0.0:9092,B://0.0.0.0:29092"));
        assert_eq!(opened(&[("KAFKA_LISTENERS", "")]).as_deref(), Some("A://0.0.0.0:9092,B://0.0.0.0:29092"));
        assert_eq!(opened(&[("KAFKA_LISTENERS", "A://:1")]).as_deref(), Some("A://:1"));
        assert_eq!(opened(&[("ALLOW_PLAINTEXT_LISTENER", "yes")]), None);
    }

    #[test]
    fn an_unconfigured_node_is_reached_through_its_published_port() {
        let advertised = |environment: &Environment, file: Vec<Setting>| {
            let (config, _) = BrokerConfig::from_settings(&environment.over(file)).unwrap();
            config.advertised.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
        };
        let nothing = read(&[("PATH", "/bin"), ("KAFKA_HEAP_OPTS", "-Xmx1g")]).unwrap();
        assert_eq!(advertised(&nothing, vec![]), "PLAINTEXT://localhost:9092");
        assert_eq!(advertised(&nothing, vec![Setting::built_in("listeners", "PLAINTEXT://h:1")]), "PLAINTEXT://h:1");
        // Bitnami's image advertises the name of the container.
        let bitnami = read(&[("KAFKA_CFG_NODE_ID", "0")]).unwrap();
        assert_eq!(advertised(&bitnami, vec![]), "PLAINTEXT://:9092");
    }

    #[test]
    fn internal_topics_fit_the_voters_of_bitnamis_files() {
        const NAMES: [&str; 3] = [
            "offsets.topic.replication.factor",
            "transaction.state.log.replication.factor",
            "transaction.state.log.min.isr",
        ];
        const STATIC: &str = "KAFKA_CFG_CONTROLLER_QUORUM_VOTERS";
        const TWO: (&str, &str) = (STATIC, "0@a:1,1@b:1");
        for (variables, expected) in [
            (&[TWO][..], "2 2 1"),
            (&[(STATIC, "0@a:1")], "- - -"),
            (&[(STATIC, "0@a:1"), ("KAFKA_CFG_PROCESS_ROLES", "broker")], "1 1 1"),
            (&[(STATIC, "0@a:1,1@b:1,2@c:1,3@d:1")], "- - -"),
            (&[TWO, ("KAFKA_CFG_PROCESS_ROLES", "controller")], "- - -"),
            (&[TWO, ("KAFKA_CFG_TRANSACTION_STATE_LOG_REPLICATION_FACTOR", "3")], "2 3 -"),
            (&[TWO, ("KAFKA_CFG_TRANSACTION_STATE_LOG_MIN_ISR", "2")], "2 2 2"),
            (&[("KAFKA_CFG_NODE_ID", "0"), (INITIAL_CONTROLLERS, "0@a:1:x,1@b:1:y")], "2 2 1"),
            (&[("KAFKA_CONTROLLER_QUORUM_VOTERS", TWO.1)], "- - -"),
        ] {
            let settings = read(variables).unwrap().over(vec![]);
            assert_eq!(
                NAMES.map(|name| last_value(&settings, name).unwrap_or("-")).join(" "),
                expected,
                "{variables:?}"
            );
        }
    }

    #[test]
    fn what_asks_for_security_is_refused_by_name() {
        for (variable, value) in [
            ("KAFKA_OPTS", "-Xss1m -Dcom.sun.net.ssl.checkRevocation=true"),
            ("KAFKA_NODE_ID_COMMAND", "hostname | tr -d a-z"),
        ] {
            let errors = read(&[(variable, value)]).unwrap_err();
            assert!(errors.len() == 1 && errors[0].starts_with(&format!("{variable}: ")), "{errors:?}");
        }
        let sasl = read(&[("KAFKA_ADVERTISED_LISTENERS", "SASL_SSL://h:1")]).unwrap();
        let errors = BrokerConfig::from_settings(&sasl.over(vec![])).unwrap_err();
        assert!(errors[0].to_string().starts_with("KAFKA_ADVERTISED_LISTENERS: listeners: SASL_SSL://"), "{errors:?}");
    }

    #[test]
    fn clients_need_certificates_where_bitnamis_image_demands_them() {
        const LISTENERS: [(&str, &str); 2] = [
            ("KAFKA_CFG_LISTENERS", "IN_SIDE://localhost:1,OUT://localhost:2"),
            ("KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP", "IN_SIDE:SSL,OUT:SSL"),
        ];
        let configure = |variables: &[(&str, &str)], file: Vec<Setting>| {
            BrokerConfig::from_settings(&read(variables).unwrap().over(file))
        };
        let demands = |variables: &[(&str, &str)], file: Vec<Setting>| {
            let (config, _) = configure(variables, file).unwrap();
            config.security.iter().map(|it| it.value(CLIENT_AUTH).unwrap()).collect::<Vec<_>>().join(" ")
        };
        for (more, expected) in [
            (&[][..], "required required"),
            (&[("KAFKA_TLS_CLIENT_AUTH", "")], "required required"),
            (&[("KAFKA_TLS_CLIENT_AUTH", "requested")], "requested requested"),
            (&[("KAFKA_TLS_IN_SIDE_CLIENT_AUTH", "none")], "none required"),
            (&[("KAFKA_TLS_CLIENT_AUTH", "none"), ("KAFKA_TLS_OUT_CLIENT_AUTH", "required")], "none required"),
            (&[("KAFKA_TLS_CLIENT_AUTH", "none"), ("KAFKA_CFG_SSL_CLIENT_AUTH", "required")], "required required"),
            (&[("KAFKA_CFG_SSL_CLIENT_AUTH", "none")], "none none"),
        ] {
            assert_eq!(demands(&[&LISTENERS[..], more].concat(), vec![]), expected, "{more:?}");
        }
        for variable in ["KAFKA_TLS_CLIENT_AUTH", "KAFKA_TLS_OUT_CLIENT_AUTH"] {
            let errors = configure(&[&LISTENERS[..], &[(variable, "yes")]].concat(), vec![]).unwrap_err();
            assert!(errors[0].to_string().starts_with(variable), "{errors:?}");
        }
        assert_eq!(demands(&LISTENERS, vec![Setting::built_in("num.partitions", "2")]), "none none", "beside a file");
        let apache = ("KAFKA_LISTENERS", "SSL://localhost:1");
        assert_eq!(demands(&[apache], vec![]), "none");
        assert_eq!(demands(&[apache, ("KAFKA_TLS_SERVICE_HOST", "10.0.0.1")], vec![]), "none");
        assert_eq!(demands(&[apache, ("KAFKA_TLS_TYPE", "PEM")], vec![]), "required");
        let (_, notices) = configure(&[("KAFKA_CFG_LISTENERS", "PLAINTEXT://localhost:1")], vec![]).unwrap();
        assert_eq!(notices, [], "the default is not mentioned where no listener has TLS");
    }

    #[test]
    fn what_has_no_effect_gets_a_notice_unless_it_is_somebody_elses() {
        let environment = read(&[
            ("ALLOW_PLAINTEXT_LISTENER", "yes"),
            ("KAFKA_ENABLE_KRAFT", "yes"),
            ("KAFKA_HEAP_OPTS", "-Xmx1g"),
            ("KAFKA_KRAFT_CLUSTER_ID", "abc"),
            ("KAFKA_PORT", "tcp://10.0.0.1:9092"),
            ("KAFKA_PORT_9092_TCP_ADDR", "10.0.0.1"),
            ("KAFKA_SERVICE_HOST", "10.0.0.1"),
            ("KAFKA_SERVICE_PORT_CLIENT", "9092"),
            ("KAFKA_UI_PORT", "tcp://10.0.0.2:80"),
            ("KAFKA_UI_SERVICE_PORT", "80"),
            ("LISTENERS", "x"),
        ])
        .unwrap();
        let notices: Vec<String> = environment.notices.iter().map(ToString::to_string).collect();
        assert_eq!(notices, ["KAFKA_HEAP_OPTS: it has no effect: there is no Java VM here"]);
        assert_eq!((pairs(&environment), environment.cluster_id.as_deref()), (vec![], Some("abc")));
        // With a plain number, it is the obsolete setting `port`.
        assert_eq!(pairs(&read(&[("KAFKA_PORT", "9093")]).unwrap()), [("port", "9093")]);
    }
}
