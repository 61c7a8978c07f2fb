//! Finds the settings that name other users in Kafka than here, because Kafka reads every file as ISO-8859-1.
//!
//! Neither reading is safe: a file in UTF-8 does not say whether it comes from Kafka, or has always been a node's.

use corelane_core::config::{ConfigError, Setting, parse_properties};
use corelane_core::security::JaasEntry;

/// These may have the prefix of a listener.
const NAMING: [&str; 3] = ["super.users", "sasl.kerberos.principal.to.local.rules", "ssl.principal.mapping.rules"];

/// An error for each such setting. `settings` are those of `bytes`, as they are read here.
pub(super) fn misread(file: &str, bytes: &[u8], settings: &[Setting]) -> Vec<ConfigError> {
    let as_kafka = parse_properties(file, &bytes.iter().copied().map(char::from).collect::<String>());
    let as_kafka = as_kafka.unwrap_or_default();
    let mut errors = Vec::new();
    for (index, ours) in settings.iter().enumerate().filter(|(_, ours)| !ours.value.is_ascii()) {
        let is_last = settings[index + 1..].iter().all(|later| later.name != ours.name);
        let theirs = as_kafka.iter().find(|theirs| theirs.name == ours.name && theirs.location == ours.location);
        let users = users_of(ours);
        if is_last
            && theirs.is_some_and(|theirs| users_of(theirs) != users)
            && let Some(letter) = users.concat().chars().find(|letter| !letter.is_ascii())
        {
            let escaped =
                letter.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04x}")).collect::<Vec<_>>();
            let message = format!(
                "{}: Kafka reads this file as ISO-8859-1, so the setting names other users there. To apply it as you \
                 see it, write each letter beyond ASCII as an escape, such as {} for {letter}",
                ours.name,
                escaped.concat()
            );
            errors.push(ConfigError::new(ours.location.clone(), message));
        }
    }
    errors
}

/// The parts of a setting that name users, without passwords and paths.
fn users_of(setting: &Setting) -> Vec<String> {
    if NAMING.iter().any(|name| setting.name.ends_with(name)) {
        return vec![setting.value.clone()];
    }
    if !setting.name.ends_with("sasl.jaas.config") {
        return Vec::new();
    }
    let user = |(name, value): (String, String)| match name.as_str() {
        "username" | "principal" => Some(value),
        _ => name.strip_prefix("user_").map(str::to_owned),
    };
    let options = JaasEntry::parse(&setting.value).map(|entry| entry.options).unwrap_or_default();
    options.into_iter().filter_map(user).filter(|user| !user.is_ascii()).collect()
}
