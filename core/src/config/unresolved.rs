//! Keeps placeholders out of a broker's values, and the values of placeholders out of its messages.
//!
//! Kafka leaves a placeholder that it cannot resolve in the value, where its text may become a password.

use super::broker::{ConfigError, Reader};
use super::properties::{Setting, SettingSource};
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
            let idle = format!("{name} has no effect: ");
            // `host.name` has no effect, and still must not be ignored.
            let is_refused = self.errors.iter().any(|error| error.message.starts_with(&format!("{name}: ")));
            if is_refused || !self.notices.iter().any(|notice| notice.message.starts_with(&idle)) {
                errors.push(ConfigError::new(location.clone(), format!("{name}: {why}")));
            }
        }
        let others = settings.iter().filter(|setting| !self.unresolved.contains_key(&setting.name));
        if errors.is_empty() { Ok(others.cloned().collect()) } else { Err(errors) }
    }

    /// An error hides any provided text, since a secret in the wrong setting may be its cause.
    pub(super) fn conceal_resolved(&mut self) {
        for (name, resolution) in &self.resolutions {
            let conceal = |location: &SettingSource, message: &mut String| {
                let is_here = self.set.get(name).is_some_and(|(_, own)| own == location);
                if let Some(rest) = message.strip_prefix(name.as_str()).filter(|_| is_here) {
                    *message = format!("{name}{}", resolution.conceal(name, rest));
                }
            };
            self.errors.iter_mut().for_each(|error| conceal(&error.location, &mut error.message));
            if may_be_secret(name) {
                self.notices.iter_mut().for_each(|notice| conceal(&notice.location, &mut notice.message));
            }
        }
    }
}
