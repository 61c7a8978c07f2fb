//! Keeps placeholders out of a broker's values, and the values of placeholders out of its messages.
//!
//! Kafka leaves a placeholder that it cannot resolve in the value, where its text may become a password.

use super::broker::{ConfigError, Reader};
use super::properties::Setting;
use super::resolution::may_be_secret;

impl Reader {
    /// Records whether the latest value of a setting has or had placeholders.
    pub(super) fn note_resolution(&mut self, setting: &Setting) {
        let name = &setting.name;
        self.unresolved.remove(name);
        self.resolutions.remove(name);
        if let Some(why) = self.providers.why_unresolved(setting) {
            self.unresolved.insert(name.clone(), (why, setting.location.clone()));
        } else if let Some(resolution) = &setting.resolution {
            self.resolutions.insert(name.clone(), resolution.clone());
        }
    }

    /// Drops the settings with placeholders. That is an error unless a notice says that the setting has no effect, so
    /// no list of settings has to be complete.
    pub(super) fn without_unresolved(&self, settings: &[Setting]) -> Result<Vec<Setting>, Vec<ConfigError>> {
        let mut errors = Vec::new();
        for (name, (why, location)) in &self.unresolved {
            // `host.name` has no effect, and still must not be ignored.
            let is_refused = self.errors.iter().any(|error| error.setting.as_ref() == Some(name));
            if is_refused || !self.notices.iter().any(|notice| notice.says_no_effect(name)) {
                errors.push(ConfigError::of_setting(location.clone(), name, why));
            }
        }
        let others = settings.iter().filter(|setting| !self.unresolved.contains_key(&setting.name));
        if errors.is_empty() { Ok(others.cloned().collect()) } else { Err(errors) }
    }

    /// Puts the placeholders of the setting `name` back into a text that may quote its value.
    pub(super) fn conceal(&self, name: &str, text: String) -> String {
        match self.resolutions.get(name) {
            Some(resolution) => resolution.conceal(name, &text),
            None => text,
        }
    }

    /// As [`Self::conceal`], but leaves a value that is no secret.
    pub(super) fn conceal_secret(&self, name: &str, text: String) -> String {
        if may_be_secret(name) { self.conceal(name, text) } else { text }
    }
}
