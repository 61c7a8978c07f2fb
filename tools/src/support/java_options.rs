//! The system properties (`-Dname=value`) that Kafka's scripts would pass to a Java VM. Three of them act here.

use std::collections::BTreeMap;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

use corelane_core::config::{ConfigError, Notice, Setting, SettingSource};

const KAFKA_OPTS: &str = "KAFKA_OPTS";
/// In the order in which a Java VM would see them. The last value of a property wins.
const VARIABLES: [&str; 4] = ["JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", KAFKA_OPTS, "EXTRA_ARGS"];
const JAAS_FILE: &str = "java.security.auth.login.config";
const KERBEROS_FILE: &str = "java.security.krb5.conf";
const KERBEROS_REALM: &str = "java.security.krb5.realm";
const KRB5_CONFIG: &str = "KRB5_CONFIG";
const ALLOWED_URLS: &str = "org.apache.kafka.sasl.oauthbearer.allowed.urls";

/// Executes the program again with `KRB5_CONFIG`, if that is unset and Java's option names a file. The Kerberos library
/// takes the path only from that variable, and a process cannot safely change its own environment.
///
/// # Errors
/// The program cannot be executed.
pub fn apply_kerberos_file() -> std::io::Result<()> {
    let options = JavaOptions::of_process();
    let Some((path, _)) = options.properties.get(KERBEROS_FILE) else { return Ok(()) };
    if path.is_empty() || std::env::var_os(KRB5_CONFIG).is_some() {
        return Ok(());
    }
    let mut arguments = std::env::args_os();
    let name = arguments.next().unwrap_or_default();
    Err(Command::new(std::env::current_exe()?).arg0(name).args(arguments).env(KRB5_CONFIG, path).exec())
}

#[derive(Default)]
pub struct JavaOptions {
    properties: BTreeMap<String, (String, SettingSource)>,
    /// Whether `KAFKA_OPTS` has options that act, and whether it has others.
    has_used: bool,
    has_unused: bool,
    /// `KRB5_CONFIG`
    kerberos_file: Option<String>,
}

impl JavaOptions {
    pub(crate) fn of_process() -> Self {
        Self::of(|name| std::env::var(name).ok())
    }

    pub fn of(variable: impl Fn(&str) -> Option<String>) -> Self {
        let mut options = Self { kerberos_file: variable(KRB5_CONFIG), ..Self::default() };
        for source in VARIABLES {
            for word in variable(source).unwrap_or_default().split_whitespace() {
                // The list form of a compose file keeps quotes in the value.
                let property = word.trim_matches('"').strip_prefix("-D").and_then(|rest| rest.split_once('='));
                if source == KAFKA_OPTS {
                    let is_used = matches!(property, Some((JAAS_FILE | KERBEROS_FILE | ALLOWED_URLS, _)));
                    options.has_used |= is_used;
                    options.has_unused |= !is_used;
                }
                if let Some((name, value)) = property {
                    let location = SettingSource::Environment(source.into());
                    options.properties.insert(name.to_owned(), (value.trim_matches('"').to_owned(), location));
                }
            }
        }
        options
    }

    /// Takes `path` for the JAAS file, unless an option names one.
    pub fn or_jaas_file(mut self, path: Option<PathBuf>) -> Self {
        if let Some(path) = path {
            self.properties.entry(JAAS_FILE.to_owned()).or_insert((path.display().to_string(), SettingSource::BuiltIn));
        }
        self
    }

    /// The path of the JAAS file, and the variable that names it. Java also takes a second `=` and a `file:` URL.
    pub fn jaas_file(&self) -> Option<(&str, &SettingSource)> {
        let (value, location) = self.properties.get(JAAS_FILE)?;
        let value = value.strip_prefix('=').unwrap_or(value);
        Some((value.strip_prefix("file:").unwrap_or(value), location))
    }

    pub(super) fn allowed_key_urls(&self) -> Option<Setting> {
        let (value, location) = self.properties.get(ALLOWED_URLS)?.clone();
        Some(Setting { name: "corelane.oauthbearer.allowed.urls".to_owned(), value, location, resolution: None })
    }

    /// Replaces each `${name}` by that property, as Java does in a JAAS file. `None` if one is unset or empty.
    pub(super) fn expand(&self, text: &str) -> Option<String> {
        let (mut expanded, mut rest) = (String::new(), text);
        while let Some((before, after)) = rest.split_once("${")
            && let Some((name, after)) = after.split_once('}')
        {
            expanded.push_str(before);
            match name {
                "/" => expanded.push('/'),
                _ if name.starts_with('{') => expanded.extend(["${", name, "}"]),
                _ => expanded.push_str(&self.properties.get(name).filter(|(value, _)| !value.is_empty())?.0),
            }
            rest = after;
        }
        Some(expanded + rest)
    }

    /// A notice if `KRB5_CONFIG` overrides the `krb5.conf` that Java would read.
    pub(super) fn kerberos_notice(&self) -> Option<Notice> {
        let (path, location) = self.properties.get(KERBEROS_FILE)?;
        let used = self.kerberos_file.as_deref()?;
        let message = format!("-D{KERBEROS_FILE} has no effect, and Kerberos reads {used}; set KRB5_CONFIG={path}");
        (path != used).then(|| Notice::new(location.clone(), message))
    }

    /// Refuses an option that gives Java another default realm. The rule `DEFAULT` admits the users of that realm.
    pub(super) fn check_realm(&self, default_realm: impl FnOnce() -> Option<String>) -> Result<(), ConfigError> {
        let Some((realm, location)) = self.properties.get(KERBEROS_REALM) else { return Ok(()) };
        let Some(other) = default_realm().filter(|other| other != realm) else { return Ok(()) };
        let message = format!(
            "-D{KERBEROS_REALM} names {realm}, but Kerberos takes its default realm {other} from krb5.conf, so other \
             principals would get the users' names; set default_realm = {realm} there, or remove the option"
        );
        Err(ConfigError::new(location.clone(), message))
    }

    /// A notice if `KAFKA_OPTS` has options for the Java VM itself.
    pub fn notice(&self) -> Option<Notice> {
        let effect = if self.has_used { "only its options for logins have an effect" } else { "it has no effect" };
        let message = format!("{effect}: there is no Java VM here");
        self.has_unused.then(|| Notice::new(SettingSource::Environment(KAFKA_OPTS.into()), message))
    }
}
