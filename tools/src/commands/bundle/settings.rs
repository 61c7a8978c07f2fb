//! Chooses the settings that a bundle may show. A setting that is added later stays out unless it is a plain number
//! or a choice.

use corelane_core::config::{Allowed, BROKER, ConfigType, Definition, PUBLIC_TEXTS, find};

/// A setting's name and value. A node hides the values of passwords by itself.
pub(super) type Pair = (String, Option<String>);

/// One line for each setting. Unknown names are only counted: after a lost backslash, a line of a key becomes a name.
pub(super) fn shown(settings: &[Pair]) -> String {
    let line = |(name, value): &Pair| {
        let definition = definition_of(name)?;
        let value = value.as_deref().filter(|value| is_harmless(definition, value.trim()));
        Some(format!("{name}={}", value.unwrap_or("[left out]")))
    };
    let mut lines: Vec<String> = settings.iter().filter_map(line).collect();
    if lines.len() < settings.len() {
        lines.push(format!("# left out, with their names: {} more", settings.len() - lines.len()));
    }
    lines.join("\n")
}

pub(super) fn value<'a>(settings: &'a [Pair], name: &str) -> Option<&'a str> {
    settings.iter().rfind(|(known, _)| known == name)?.1.as_deref().map(str::trim).filter(|it| is_plain(it))
}

fn definition_of(name: &str) -> Option<&'static Definition> {
    let Some(rest) = name.strip_prefix("listener.name.") else { return find(BROKER, name) };
    rest.match_indices('.').find_map(|(dot, _)| find(BROKER, &rest[dot + 1..]))
}

/// A stray backslash makes the next line a part of the value.
fn is_plain(value: &str) -> bool {
    !value.contains(['=', '\n']) && !crate::support::arguments::may_hold_secret(&value.replace("SCRAM-SHA", ""))
}

fn is_harmless(definition: &Definition, value: &str) -> bool {
    let is_among = |words: &[&str]| value.split(',').all(|it| words.iter().any(|w| w.eq_ignore_ascii_case(it.trim())));
    match (definition.kind, definition.allowed) {
        (ConfigType::Boolean, _) => is_among(&["true", "false"]),
        (ConfigType::Int | ConfigType::Short | ConfigType::Long | ConfigType::Double, _) => {
            value.parse::<f64>().is_ok()
        }
        (_, Allowed::OneOf(words) | Allowed::OneOfIgnoringCase(words)) => is_among(words),
        _ => PUBLIC_TEXTS.contains(&definition.name) && is_plain(value),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_listed_settings_exist_and_are_no_passwords() {
        for name in PUBLIC_TEXTS {
            assert!(find(BROKER, name).is_some_and(|it| it.kind != ConfigType::Password), "{name}");
        }
    }

    #[test]
    fn only_harmless_values_are_shown() {
        for (name, value, is_shown) in [
            ("num.partitions", "3", true),
            ("num.partitions", "3hunter2", false),
            ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-512", true),
            ("listener.name.a.b.ssl.client.auth", "required", true),
            ("listener.name.a.plain.sasl.jaas.config", "hunter2", false),
            ("ssl.key.password", "123456", false),
            ("sasl.oauthbearer.jwks.endpoint.url", "https://u:hunter2@h", false),
            ("log.dirs", "/datassl.key.password: hunter2", false),
            ("log.dirs", "/datauser_ann=hunter2", false),
        ] {
            let expected = format!("{name}={}", if is_shown { value } else { "[left out]" });
            assert_eq!(shown(&[(name.to_owned(), Some(value.to_owned()))]), expected);
        }
        assert!(!shown(&[("hunter2".to_owned(), None)]).contains("hunter2"));
    }
}
