//! `/config` and `/mode`, of one subject or of the whole registry.

use corelane_formats::Direction::{self, Backward, Forward};
use corelane_formats::Policy;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{Api, Outcome, reply, reply_after};
use crate::error::{Code, Error, Result};
use crate::record::{GLOBAL_CONTEXT, Key, Record, is_blank};
use crate::state::Settings;

/// The name of the level in records and in the response to GET. PUT calls it `compatibility`.
const LEVEL: &str = "compatibilityLevel";
const POLICY: &str = "compatibilityPolicy";
const NORMALIZE: &str = "normalize";
const VALIDATE: &str = "validateNewSchemas";
/// Switches of Confluent's registry that are always off here.
const ALWAYS_OFF: [&str; 2] = ["validateFields", "validateRules"];

/// A compatibility level.
#[derive(Clone, Copy)]
pub(super) struct Level {
    pub(super) name: &'static str,
    pub(super) directions: &'static [Direction],
    /// All earlier versions count, not only the latest.
    pub(super) is_transitive: bool,
}

const DEFAULT_LEVEL: Level = Level { name: "BACKWARD", directions: &[Backward], is_transitive: false };
const LEVELS: [Level; 7] = [
    Level { name: "NONE", directions: &[], is_transitive: false },
    DEFAULT_LEVEL,
    Level { name: "BACKWARD_TRANSITIVE", directions: &[Backward], is_transitive: true },
    Level { name: "FORWARD", directions: &[Forward], is_transitive: false },
    Level { name: "FORWARD_TRANSITIVE", directions: &[Forward], is_transitive: true },
    Level { name: "FULL", directions: &[Backward, Forward], is_transitive: false },
    Level { name: "FULL_TRANSITIVE", directions: &[Backward, Forward], is_transitive: true },
];

/// The configuration that applies to a subject.
pub(super) struct Rules {
    pub(super) level: Level,
    pub(super) policy: Policy,
    pub(super) normalizes: bool,
    pub(super) validates: bool,
    /// A setting that another registry has stored and this one cannot follow.
    unsupported: Option<String>,
}

impl Rules {
    pub(super) fn check_supported(&self) -> Result<()> {
        let Some(name) = &self.unsupported else { return Ok(()) };
        let remedy = "DELETE the /config of the subject or the registry that has it, and set the level again";
        Err(Error::unsupported(&format!("the stored setting '{name}'"), remedy))
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "UPPERCASE")]
pub(super) enum Mode {
    ReadWrite,
    ReadOnly,
    /// Read-only, whatever the modes of subjects say.
    #[serde(rename = "READONLY_OVERRIDE")]
    ReadOnlyOverride,
    Import,
}

impl Api<'_> {
    pub(super) fn rules(self, subject: &str) -> Rules {
        let mut config = self.config(Some(subject));
        let mut take = |name| config.remove(name).unwrap_or_default();
        let (level, policy, normalize, validate) = (take(LEVEL), take(POLICY), take(NORMALIZE), take(VALIDATE));
        let level = LEVELS.into_iter().find(|known| level == known.name);
        let other = config.into_iter().find(|(_, value)| !is_blank(value)).map(|(name, _)| name);
        Rules {
            level: level.unwrap_or(DEFAULT_LEVEL),
            policy: if policy == "LENIENT" { Policy::Lenient } else { Policy::Strict },
            normalizes: normalize == true,
            validates: validate != false,
            unsupported: if level.is_some() { other } else { Some(LEVEL.to_owned()) },
        }
    }

    /// Each setting of the subject, else of the registry, else its default. The global context counts only if neither
    /// has a configuration, as in Confluent's registry.
    fn config(self, subject: Option<&str>) -> Settings {
        let of = |scope| self.state.settings(&Key::config(scope));
        let layers = match [of(None), of(subject)] {
            [None, None] => [of(Some(GLOBAL_CONTEXT)), None],
            layers => layers,
        };
        let stored =
            layers.into_iter().flatten().flatten().filter(|(name, value)| name != "subject" && !value.is_null());
        [(LEVEL.to_owned(), json!(DEFAULT_LEVEL.name))].into_iter().chain(stored).collect()
    }

    pub(super) fn get_config(self, subject: Option<&str>) -> Result<Outcome> {
        self.check_set(&Key::config(subject), Code::ConfigNotSet, "compatibility")?;
        reply(&self.config(subject))
    }

    pub(super) fn set_config(self, subject: Option<&str>) -> Result<Outcome> {
        let (body, mut changes) = (self.request.json::<Settings>()?, Settings::new());
        // Beside other members, a null comes from a client that sends all its fields.
        if body.len() == 1 && body.get("compatibility").is_some_and(Value::is_null) {
            self.check_writable(subject)?;
            return reply_after(self.clear_level(&Key::config(subject)), &body);
        }
        for (name, value) in body {
            let (name, value) = match name.as_str() {
                switch @ (NORMALIZE | VALIDATE) if value.is_boolean() => (switch, value),
                other if is_blank(&value) && (value != false || ALWAYS_OFF.contains(&other)) => continue,
                NORMALIZE | VALIDATE => {
                    return Err(Code::InvalidConfig.because(format!("{name} must be true or false.")));
                }
                "compatibility" | LEVEL => (LEVEL, one_of(&name, &value, &LEVELS.map(|level| level.name))?),
                POLICY => (POLICY, one_of(&name, &value, &["STRICT", "LENIENT"])?),
                _ => {
                    let remedy = "it has compatibility, compatibilityPolicy, normalize and validateNewSchemas";
                    return Err(Error::unsupported(&format!("the setting '{name}'"), remedy));
                }
            };
            changes.insert(name.to_owned(), value);
        }
        if changes.is_empty() {
            return Err(Code::InvalidConfig.because(r#"The body sets nothing; send, say, {"compatibility": "FULL"}."#));
        }
        self.check_writable(subject)?;
        let record = self.update(&Key::config(subject), changes.clone());
        if let Some(level) = changes.remove(LEVEL) {
            changes.insert("compatibility".to_owned(), level);
        }
        reply_after(vec![record], &changes)
    }

    fn clear_level(self, key: &Key) -> Vec<Record> {
        let mut settings = self.state.settings(key).unwrap_or_default();
        match settings.remove(LEVEL) {
            None => Vec::new(),
            Some(_) if settings.keys().all(|name| name == "subject") => self.state.tombstones(key),
            Some(_) => vec![key.with(&settings)],
        }
    }

    pub(super) fn delete_config(self, subject: Option<&str>) -> Result<Outcome> {
        self.check_writable(subject)?;
        reply_after(self.unset(&Key::config(subject))?, &self.config(subject))
    }

    pub(super) fn mode(self, subject: Option<&str>) -> Mode {
        // Under a mode that this registry does not have, such as FORWARD, it must not give out ids.
        let stored = |scope| {
            let name = self.state.settings(&Key::mode(scope))?.remove("mode")?;
            Some(Mode::deserialize(name).unwrap_or(Mode::ReadOnly))
        };
        match stored(None).or_else(|| stored(Some(GLOBAL_CONTEXT))) {
            Some(Mode::ReadOnlyOverride) => Mode::ReadOnlyOverride,
            global => stored(subject).or(global).unwrap_or(Mode::ReadWrite),
        }
    }

    pub(super) fn check_writable(self, subject: Option<&str>) -> Result<()> {
        if matches!(self.mode(subject), Mode::ReadWrite | Mode::Import) {
            return Ok(());
        }
        let scope = subject.map_or_else(|| "The registry".to_owned(), |subject| format!("Subject '{subject}'"));
        Err(Code::NotPermitted.because(format!("{scope} is in read-only mode; change that at /mode.")))
    }

    pub(super) fn get_mode(self, subject: Option<&str>) -> Result<Outcome> {
        self.check_set(&Key::mode(subject), Code::ModeNotSet, "mode")?;
        reply(&json!({"mode": self.mode(subject)}))
    }

    pub(super) fn set_mode(self, subject: Option<&str>) -> Result<Outcome> {
        let body: Settings = self.request.json()?;
        if body.get("mode").is_some_and(Value::is_null) {
            return reply_after(self.unset(&Key::mode(subject)).unwrap_or_default(), &json!({"mode": null}));
        }
        let name = json!(body.get("mode").and_then(Value::as_str).map(str::to_ascii_uppercase));
        let mode = Mode::deserialize(&name).map_err(|_| {
            Code::InvalidMode.because("The supported modes are READWRITE, READONLY, READONLY_OVERRIDE and IMPORT.")
        })?;
        if mode == Mode::Import && self.mode(subject) != mode && !self.request.flag("force")? {
            let mut live = self.state.all_versions().filter(|version| !version.deleted);
            if live.any(|version| subject.is_none_or(|it| it == version.subject || it == GLOBAL_CONTEXT)) {
                return Err(Code::NotPermitted.because("Cannot import beside existing schemas without force=true."));
            }
        }
        let changes = Settings::from_iter([("mode".to_owned(), name)]);
        reply_after(vec![self.update(&Key::mode(subject), changes.clone())], &changes)
    }

    pub(super) fn delete_mode(self, subject: Option<&str>) -> Result<Outcome> {
        if subject.is_none() && self.request.flag("recursive")? {
            return Err(Error::unsupported("the parameter recursive", "delete the mode of each subject"));
        }
        reply_after(self.unset(&Key::mode(subject))?, &json!({"mode": self.mode(subject)}))
    }

    fn check_set(self, key: &Key, code: Code, what: &str) -> Result<()> {
        match key.subject().filter(|subject| *subject != GLOBAL_CONTEXT) {
            Some(subject) if self.state.settings(key).is_none() && !self.request.flag("defaultToGlobal")? => {
                Err(code.because(format!("Subject '{subject}' has no {what} of its own; add defaultToGlobal=true.")))
            }
            _ => Ok(()),
        }
    }

    fn update(self, key: &Key, changes: Settings) -> Record {
        let mut settings = self.state.settings(key).unwrap_or_default();
        settings.extend(changes);
        settings.extend(key.subject().map(|subject| ("subject".to_owned(), json!(subject))));
        key.with(&settings)
    }

    fn unset(self, key: &Key) -> Result<Vec<Record>> {
        match (self.state.settings(key), key.subject()) {
            (Some(_), _) => Ok(self.state.tombstones(key)),
            (None, Some(subject)) => Err(Error::subject_not_found(subject)),
            (None, None) => Ok(Vec::new()),
        }
    }
}

fn one_of(name: &str, value: &Value, words: &[&str]) -> Result<Value> {
    let found = words.iter().find(|word| value.as_str().is_some_and(|text| text.eq_ignore_ascii_case(word)));
    let wrong = || Code::InvalidConfig.because(format!("{name} must be one of {}.", words.join(", ")));
    found.map(|word| json!(word)).ok_or_else(wrong)
}
