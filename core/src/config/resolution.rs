//! Remembers which values came from config providers, so that secrets are neither shown nor stored.

use super::definition::{Allowed, ConfigType};
use super::properties::Setting;
use super::security::definition_of;

/// The settings with free text that is no secret. Clients, other nodes or tools need their values.
pub const PUBLIC_TEXTS: &[&str] = &[
    "advertised.listeners",
    "authorizer.class.name",
    "broker.rack",
    "controller.listener.names",
    "controller.quorum.bootstrap.servers",
    "controller.quorum.voters",
    "cordoned.log.dirs",
    "corelane.admin.address",
    "corelane.console.address",
    "corelane.core.direct.listeners",
    "corelane.registry.address",
    "corelane.registry.topic",
    "corelane.web.listener.name",
    "inter.broker.listener.name",
    "listener.security.protocol.map",
    "listeners",
    "log.dir",
    "log.dirs",
    "metadata.log.dir",
    "process.roles",
    "sasl.enabled.mechanisms",
    "sasl.mechanism.controller.protocol",
    "sasl.mechanism.inter.broker.protocol",
    "security.inter.broker.protocol",
    "ssl.cipher.suites",
    "ssl.client.auth",
    "ssl.enabled.protocols",
    "ssl.endpoint.identification.algorithm",
    "ssl.keystore.type",
    "ssl.truststore.type",
];

/// A node that joins compares these with its cluster's values.
const COMPARED: [&str; 3] =
    ["sasl.oauthbearer.expected.audience", "sasl.oauthbearer.expected.issuer", "ssl.principal.mapping.rules"];

/// The outcome for a setting with placeholders.
#[derive(Clone, PartialEq, Eq)]
pub enum Resolution {
    /// The setting has its final value.
    Replaced {
        /// The value with its placeholders.
        written: String,
        /// Each placeholder, and its value.
        parts: Vec<(String, String)>,
    },
    /// The setting still has its placeholders, for this reason.
    Failed(String),
}

impl std::fmt::Debug for Resolution {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Resolution").finish_non_exhaustive()
    }
}

impl Setting {
    /// The value before its placeholders were replaced.
    #[must_use]
    pub fn written(&self) -> &str {
        self.resolution.as_deref().and_then(Resolution::written).unwrap_or(&self.value)
    }

    /// The value, with placeholders instead of any secrets from providers.
    #[must_use]
    pub fn storable(&self) -> &str {
        if may_be_secret(&self.name) { self.written() } else { &self.value }
    }
}

impl Resolution {
    pub(super) fn written(&self) -> Option<&str> {
        match self {
            Self::Replaced { written, .. } => Some(written),
            Self::Failed(_) => None,
        }
    }

    /// Puts the placeholders back into a message about the setting `name`. A message may quote a single element of the
    /// value, and in another case.
    pub(super) fn conceal(&self, name: &str, message: &str) -> String {
        let mut message = message.to_owned();
        let Self::Replaced { parts, .. } = self else { return message };
        // No message quotes a password, and replacing a common word would give it away.
        if !is_free_text(name) || definition_of(name).is_some_and(|it| it.kind == ConfigType::Password) {
            return message;
        }
        for (placeholder, value) in parts {
            for element in value.split([',', ';']).map(str::trim).filter(|element| !element.is_empty()) {
                message = replace_word(&message, element, placeholder);
            }
        }
        message
    }
}

/// Whether a provider's value for this setting counts as a secret.
pub(super) fn may_be_secret(name: &str) -> bool {
    let is_public = |name| PUBLIC_TEXTS.contains(&name) || COMPARED.contains(&name);
    is_free_text(name) && definition_of(name).is_none_or(|definition| !is_public(definition.name))
}

fn is_free_text(name: &str) -> bool {
    use ConfigType::{Class, List, Password, String};
    definition_of(name).is_none_or(|definition| {
        let is_choice = matches!(definition.allowed, Allowed::OneOf(_) | Allowed::OneOfIgnoringCase(_));
        matches!(definition.kind, Class | List | Password | String) && !is_choice
    })
}

/// Ignores case. A short `word` is replaced only where it is no part of a longer one.
fn replace_word(text: &str, word: &str, replacement: &str) -> String {
    const SHORT_BYTES_MAX: usize = 3;
    let mut replaced = String::new();
    let mut end = 0;
    for (start, _) in text.to_ascii_lowercase().match_indices(&word.to_ascii_lowercase()) {
        let after = start + word.len();
        let is_part =
            text[..start].ends_with(char::is_alphanumeric) || text[after..].starts_with(char::is_alphanumeric);
        if word.len() > SHORT_BYTES_MAX || !is_part {
            replaced.extend([&text[end..start], replacement]);
            end = after;
        }
    }
    replaced + &text[end..]
}
