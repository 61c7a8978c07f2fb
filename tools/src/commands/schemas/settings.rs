//! The actions for the compatibility level and the mode, of one subject or of the whole registry.

use clap::Args;
use serde_json::{Value, json};
use ureq::http::Method;

use crate::registry::{Registry, parse_subject, segment};
use crate::support::failure::Failure;
use crate::support::output::{OutputArguments, line, note, print_json};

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
        let path = self.scope.path("config");
        if let Some(level) = &self.set {
            registry.call::<Value>(&Method::PUT, &path, Some(&json!({"compatibility": level.to_ascii_uppercase()})))?;
        }
        self.scope.reset_and_print(registry, &path, "compatibilityLevel", output)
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
        let path = self.scope.path("mode");
        if let Some(mode) = &self.set {
            let body = json!({"mode": mode.to_ascii_uppercase()});
            registry.call::<Value>(&Method::PUT, &format!("{path}?force={}", self.force), Some(&body))?;
        }
        self.scope.reset_and_print(registry, &path, "mode", output)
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
        self.subject.as_ref().map_or_else(|| format!("/{root}"), |subject| format!("/{root}/{}", segment(subject)))
    }

    /// Applies `--reset`, and prints the setting that is in effect.
    fn reset_and_print(
        &self,
        registry: &mut Registry,
        path: &str,
        field: &str,
        output: OutputArguments,
    ) -> Result<(), Failure> {
        if let Some(name) = &self.subject
            && LEVELS.iter().chain(&MODES).any(|word| word.eq_ignore_ascii_case(name))
        {
            note(format!("hint: {name} is taken as a subject. To change the setting, write --set {name}."));
        }
        if self.reset {
            registry.call::<Value>(&Method::DELETE, path, None)?;
        }
        let settings: Value = registry.get(&format!("{path}?defaultToGlobal=true"))?;
        if output.json { print_json([settings]) } else { line(settings[field].as_str().unwrap_or("-")) }
    }
}
