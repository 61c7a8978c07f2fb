//! The actions for the compatibility level and the mode, of one subject or of the whole registry.

use clap::Args;
use serde_json::{Value, json};
use ureq::http::{Method, StatusCode};

use crate::registry::{Registry, RegistryError, SUBJECT_NOT_FOUND, context_of, parse_subject, segment};
use crate::support::failure::Failure;
use crate::support::output::{OutputArguments, line, note, print_json};

const INVALID_LEVEL: u32 = 42203;
const LEVEL: &str = "compatibilityLevel";
const LEVELS: [&str; 7] =
    ["NONE", "BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE"];
const MODES: [&str; 4] = ["READWRITE", "READONLY", "READONLY_OVERRIDE", "IMPORT"];

#[derive(Args, Debug)]
pub(super) struct Compatibility {
    #[command(flatten)]
    scope: Scope,
    /// The new level.
    #[arg(long, value_name = "LEVEL", value_parser = LEVELS, ignore_case = true)]
    set: Option<String>,
}

impl Compatibility {
    pub(super) fn run(&self, registry: &mut Registry, output: OutputArguments) -> Result<(), Failure> {
        self.scope.hint_at_set();
        let path = self.scope.path("config");
        if let Some(level) = &self.set {
            registry.call::<Value>(&Method::PUT, &path, Some(&json!({"compatibility": level.to_ascii_uppercase()})))?;
        }
        if self.scope.reset {
            self.reset(registry, &path)?;
        }
        print_in_effect(registry, &path, LEVEL, output)
    }

    /// DELETE removes the whole configuration, so it serves only if the level is all of it.
    fn reset(&self, registry: &mut Registry, path: &str) -> Result<(), Failure> {
        let config: Value = match registry.get(path) {
            Err(RegistryError::Refused { status: StatusCode::NOT_FOUND, .. }) => {
                return self.scope.check_exists(registry);
            }
            config => config?,
        };
        let others = config.as_object().into_iter().flatten().filter(|(name, it)| *name != LEVEL && !it.is_null());
        let others: Vec<_> = others.map(|(name, _)| name.as_str()).collect();
        if others.is_empty() {
            return self.scope.delete(registry, path);
        }
        let inherited = self.scope.subject.as_deref().map(|subject| {
            let context = context_of(subject).filter(|context| *context != subject);
            in_effect(registry, &path_of("config", context))
        });
        let inherited = inherited.transpose()?;
        if Self::clear_level(registry, path, &config[LEVEL], inherited.as_ref())? {
            return Ok(());
        }
        let failure = Failure::new(format!("this registry resets the level only together with {}", others.join(", ")));
        Err(failure.remedy(format!("Choose a level with --set, or remove them all with the request DELETE {path}.")))
    }

    /// Returns false, with the level as it was, if the registry cannot do that. Older ones refuse or ignore a null.
    /// Confluent's then gives a subject the default of its settings file, which may not be the registry's level.
    fn clear_level(
        registry: &mut Registry,
        path: &str,
        level: &Value,
        inherited: Option<&Value>,
    ) -> Result<bool, RegistryError> {
        let echo: Value = match registry.call(&Method::PUT, path, Some(&json!({"compatibility": null}))) {
            Err(RegistryError::Refused { code: INVALID_LEVEL, .. }) => return Ok(false),
            echo => echo?,
        };
        let now = in_effect(registry, path)?;
        let is_cleared =
            echo.get("compatibility").is_some_and(Value::is_null) && inherited.is_none_or(|it| it[LEVEL] == now[LEVEL]);
        if !is_cleared {
            registry.call::<Value>(&Method::PUT, path, Some(&json!({"compatibility": level})))?;
        }
        Ok(is_cleared)
    }
}

#[derive(Args, Debug)]
pub(super) struct Mode {
    #[command(flatten)]
    scope: Scope,
    /// The new mode.
    #[arg(long, value_name = "MODE", value_parser = MODES, ignore_case = true)]
    set: Option<String>,
    /// Set IMPORT although there are schemas.
    #[arg(long, requires = "set")]
    force: bool,
}

impl Mode {
    pub(super) fn run(&self, registry: &mut Registry, output: OutputArguments) -> Result<(), Failure> {
        self.scope.hint_at_set();
        let path = self.scope.path("mode");
        if let Some(mode) = &self.set {
            let body = json!({"mode": mode.to_ascii_uppercase()});
            registry.call::<Value>(&Method::PUT, &format!("{path}?force={}", self.force), Some(&body))?;
        }
        if self.scope.reset {
            self.scope.delete(registry, &path)?;
        }
        print_in_effect(registry, &path, "mode", output)
    }
}

#[derive(Args, Debug)]
struct Scope {
    /// The subject; the whole registry if none is named.
    #[arg(value_parser = parse_subject)]
    subject: Option<String>,
    /// Return to the default. For a subject, that is the registry's setting.
    #[arg(long, conflicts_with = "set")]
    reset: bool,
}

impl Scope {
    fn path(&self, root: &str) -> String {
        path_of(root, self.subject.as_deref())
    }

    fn hint_at_set(&self) {
        if let Some(name) = &self.subject
            && LEVELS.iter().chain(&MODES).any(|word| word.eq_ignore_ascii_case(name))
        {
            note(format!("hint: {name} is taken as a subject. To change the setting, write --set {name}."));
        }
    }

    /// A registry calls a subject missing if it has no setting of its own.
    fn delete(&self, registry: &mut Registry, path: &str) -> Result<(), Failure> {
        match registry.call::<Value>(&Method::DELETE, path, None) {
            Err(RegistryError::Refused { code: SUBJECT_NOT_FOUND, .. }) => self.check_exists(registry),
            outcome => Ok(outcome.map(drop)?),
        }
    }

    fn check_exists(&self, registry: &mut Registry) -> Result<(), Failure> {
        if let Some(subject) = self.subject.as_deref().filter(|subject| context_of(subject) != Some(subject)) {
            registry.get::<Value>(&format!("/subjects/{}/versions?deleted=true", segment(subject)))?;
        }
        Ok(())
    }
}

fn path_of(root: &str, subject: Option<&str>) -> String {
    subject.map_or_else(|| format!("/{root}"), |subject| format!("/{root}/{}", segment(subject)))
}

fn in_effect(registry: &mut Registry, path: &str) -> Result<Value, RegistryError> {
    registry.get(&format!("{path}?defaultToGlobal=true"))
}

fn print_in_effect(registry: &mut Registry, path: &str, field: &str, output: OutputArguments) -> Result<(), Failure> {
    let settings = in_effect(registry, path)?;
    if output.json { print_json([settings]) } else { line(settings[field].as_str().unwrap_or("-")) }
}
