//! Kafka's config providers for variables, files and directories (KIP-421). They replace `${provider:[path:]key}`.
//!
//! Only the commands resolve placeholders, in the operator's own settings. The server has no [`ProviderInput`], so no
//! request can make it read a variable or a file (CVE-2026-112375).

use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use super::definition::elements;
use super::properties::{Setting, parse_properties};
use super::resolution::Resolution;
use super::unchecked::last_value;
use crate::pattern::java::JavaPattern;

pub(super) const PROVIDERS: &str = "config.providers";
const PACKAGE: &str = "org.apache.kafka.common.config.provider.";

/// The variables and files of the process.
pub trait ProviderInput {
    /// `None` if it is not set, or is not UTF-8.
    fn variable(&self, name: &str) -> Option<String>;

    /// The text of a file.
    ///
    /// # Errors
    /// It cannot be read. The error names the file.
    fn file(&self, path: &Path) -> Result<String, Box<dyn std::error::Error>>;
}

/// Why a placeholder has no value. No text quotes the content of a variable or a file.
#[derive(Debug, thiserror::Error)]
enum LookupError {
    #[error("the provider is not declared; add {name} to {PROVIDERS}, and set {PROVIDERS}.{name}.class={class}")]
    Undeclared { name: String, class: String },
    #[error("the Java class {0} cannot run here; use Kafka's provider for variables, files or directories")]
    ForeignClass(String),
    #[error("it has no closing brace, or contains another placeholder")]
    Malformed,
    #[error("write it as ${{{0}:{1}}}")]
    WrongForm(String, &'static str),
    #[error("{0} does not allow it")]
    NotAllowed(String),
    #[error("{0} must be {1}")]
    InvalidParameter(String, &'static str),
    #[error("the variable is not set, or is not UTF-8; set it in the environment of this command")]
    NoVariable,
    #[error("{0}")]
    Unreadable(Box<dyn std::error::Error>),
    #[error("{0} is not of the form name=value, or has an invalid escape")]
    NotProperties(String),
    #[error("the file has no such key")]
    NoKey,
    #[error("its value is a placeholder too, and those are not resolved; give the value itself there")]
    Recursive,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Variable,
    File,
    Directory,
}

impl Kind {
    /// A placeholder with one of these names counts even if its provider is not declared.
    fn of_usual_name(name: &str) -> Option<Self> {
        match name {
            "env" => Some(Self::Variable),
            "file" => Some(Self::File),
            "dir" | "directory" => Some(Self::Directory),
            _ => None,
        }
    }

    fn of_class(class: &str) -> Option<Self> {
        let class = class.strip_prefix(PACKAGE)?;
        [Self::Variable, Self::File, Self::Directory].into_iter().find(|kind| kind.class() == class)
    }

    fn class(self) -> &'static str {
        match self {
            Self::Variable => "EnvVarConfigProvider",
            Self::File => "FileConfigProvider",
            Self::Directory => "DirectoryConfigProvider",
        }
    }

    /// The setting that restricts the provider `name`.
    fn parameter(self, name: &str) -> String {
        let parameter = if self == Self::Variable { "allowlist.pattern" } else { "allowed.paths" };
        format!("{PROVIDERS}.{name}.param.{parameter}")
    }
}

#[derive(Clone, Default)]
struct Provider {
    is_listed: bool,
    class: Option<String>,
    /// The value of its [`Kind::parameter`].
    allowed: Option<String>,
}

/// A placeholder in a value.
struct Placeholder<'a> {
    start: usize,
    provider: &'a str,
    /// The text between the first colon and the brace; `None` if it is malformed.
    argument: Option<&'a str>,
}

impl Placeholder<'_> {
    fn text(&self) -> String {
        format!("${{{}:{}}}", self.provider, self.argument.unwrap_or("…"))
    }
}

/// The providers that settings declare, by name. A faulty declaration fails only the placeholders that use it.
#[derive(Clone, Default)]
pub struct ConfigProviders(BTreeMap<String, Provider>);

impl ConfigProviders {
    /// Reads `config.providers` and the settings below it.
    #[must_use]
    pub fn of(settings: &[Setting]) -> Self {
        let mut providers = Self::default();
        providers.declare(last_value(settings, PROVIDERS).unwrap_or_default());
        for setting in settings {
            let Some(name) = below_providers(&setting.name).and_then(|it| it.strip_suffix(".class")) else { continue };
            let class = setting.value.trim();
            let allowed = Kind::of_class(class).and_then(|kind| last_value(settings, &kind.parameter(name)));
            let provider = providers.0.entry(name.to_owned()).or_default();
            provider.class = Some(class.to_owned()).filter(|class| !class.is_empty());
            provider.allowed = allowed.map(str::to_owned);
        }
        providers
    }

    /// Adds the names in a value of `config.providers`.
    pub(super) fn declare(&mut self, names: &str) {
        for name in elements(names) {
            self.0.entry(name.to_owned()).or_default().is_listed = true;
        }
    }

    /// Replaces the placeholders, and records the outcome in each setting that has some. A failure becomes an error
    /// when the settings are checked, if that setting has an effect. Resolved settings are not resolved again.
    pub fn resolve(&self, settings: &mut [Setting], input: &dyn ProviderInput) {
        for setting in settings {
            let is_resolved = matches!(setting.resolution.as_deref(), Some(Resolution::Replaced { .. }));
            // As in Kafka, the providers take their own settings as they are written.
            if !is_resolved && !is_declaration(&setting.name) && self.has_placeholder(&setting.value) {
                setting.resolution = Some(Arc::new(self.replace(&mut setting.value, input)));
            }
        }
    }

    /// Whether `value` has a placeholder of a declared provider, or of `env`, `file`, `dir` or `directory`.
    pub(super) fn has_placeholder(&self, value: &str) -> bool {
        self.placeholders(value).next().is_some()
    }

    /// The reason why a setting still has a placeholder, if it has one.
    #[must_use]
    pub fn why_unresolved(&self, setting: &Setting) -> Option<String> {
        match setting.resolution.as_deref() {
            Some(Resolution::Failed(why)) => Some(why.clone()),
            _ => self
                .has_placeholder(&setting.value)
                .then(|| "a placeholder is not resolved here; write the value itself".to_owned()),
        }
    }

    /// Why a setting below `config.providers` has no effect; `None` if it has one.
    pub(super) fn why_idle(&self, setting: &str) -> Option<String> {
        let is_read = self.0.iter().any(|(name, provider)| {
            let kind = provider.class.as_deref().and_then(Kind::of_class).filter(|_| provider.is_listed);
            kind.is_some_and(|kind| setting == format!("{PROVIDERS}.{name}.class") || setting == kind.parameter(name))
        });
        (!is_read).then(|| format!("no provider for variables, files or directories in {PROVIDERS} reads it"))
    }

    /// Takes linear time, because clients choose some values.
    fn placeholders<'a>(&self, value: &'a str) -> impl Iterator<Item = Placeholder<'a>> {
        let last_brace = value.rfind('}');
        value.match_indices("${").zip(value.split("${").skip(1)).filter_map(move |((start, _), text)| {
            let (provider, rest) = text.split_once(':')?;
            // Behind a quote, a JAAS entry goes on with other passwords, which an error must not show.
            let argument = rest.split_once('}').map(|(argument, _)| argument).filter(|it| !it.contains('"'));
            let is_usual = Kind::of_usual_name(provider).is_some() && last_brace > Some(start);
            (is_usual || self.0.contains_key(provider)).then_some(Placeholder { start, provider, argument })
        })
    }

    /// Changes `value` only if all its placeholders have values.
    fn replace(&self, value: &mut String, input: &dyn ProviderInput) -> Resolution {
        let mut resolved = String::new();
        let mut parts = Vec::new();
        let mut end = 0;
        for placeholder in self.placeholders(value) {
            let text = placeholder.text();
            let part = match self.look_up(&placeholder, input) {
                Ok(part) => part,
                Err(why) => {
                    let message = format!("{text} cannot be resolved: {why}");
                    return Resolution::Failed(message.replace(char::is_control, "\u{fffd}"));
                }
            };
            resolved.extend([&value[end..placeholder.start], &part]);
            end = placeholder.start + text.len();
            parts.push((text, part));
        }
        resolved.push_str(&value[end..]);
        // Kafka trims every value, also passwords.
        Resolution::Replaced { written: std::mem::replace(value, resolved.trim().to_owned()), parts }
    }

    fn look_up(&self, placeholder: &Placeholder<'_>, input: &dyn ProviderInput) -> Result<String, LookupError> {
        let name = placeholder.provider;
        let Provider { is_listed, class, allowed } = self.0.get(name).cloned().unwrap_or_default();
        let kind = match class {
            Some(class) if is_listed => Kind::of_class(&class).ok_or(LookupError::ForeignClass(class))?,
            class => {
                let usual = Kind::of_usual_name(name).map_or("CLASS", Kind::class);
                let class = class.unwrap_or_else(|| format!("{PACKAGE}{usual}"));
                return Err(LookupError::Undeclared { name: name.to_owned(), class });
            }
        };
        let argument = placeholder.argument.ok_or(LookupError::Malformed)?;
        let (path, key) = argument.split_once(':').unwrap_or(("", argument));
        let restriction = Restriction { setting: kind.parameter(name), allowed };
        let wrong_form = |form| Err(LookupError::WrongForm(name.to_owned(), form));
        let value = match kind {
            Kind::Variable if !path.is_empty() => wrong_form("VARIABLE"),
            Kind::Variable => input.variable(restriction.variable(key)?).ok_or(LookupError::NoVariable),
            Kind::File if path.is_empty() => wrong_form("FILE:KEY"),
            Kind::File => property(&restriction.path(path)?, key, input),
            Kind::Directory if path.is_empty() || key.contains('/') => wrong_form("DIRECTORY:FILE_NAME"),
            Kind::Directory => content(&restriction.path(path)?.join(key), input),
        }?;
        if self.has_placeholder(&value) { Err(LookupError::Recursive) } else { Ok(value) }
    }
}

/// Whether this is `config.providers`, or a setting below it.
pub(super) fn is_declaration(name: &str) -> bool {
    name == PROVIDERS || below_providers(name).is_some()
}

fn below_providers(name: &str) -> Option<&str> {
    name.strip_prefix(PROVIDERS)?.strip_prefix('.')
}

/// A provider's `allowlist.pattern` or `allowed.paths`.
struct Restriction {
    setting: String,
    allowed: Option<String>,
}

impl Restriction {
    fn variable(self, name: &str) -> Result<&str, LookupError> {
        let Some(pattern) = &self.allowed else { return Ok(name) };
        match JavaPattern::of_request(pattern) {
            Ok(pattern) if pattern.matches(name) == Ok(true) => Ok(name),
            Ok(_) => Err(LookupError::NotAllowed(self.setting)),
            Err(_) => {
                Err(LookupError::InvalidParameter(self.setting, "a short regular expression without look-around"))
            }
        }
    }

    /// As in Kafka, only names are compared, so a symbolic link may lead elsewhere.
    fn path(self, path: &str) -> Result<PathBuf, LookupError> {
        let Some(list) = self.allowed.filter(|list| !list.is_empty()) else { return Ok(path.into()) };
        if elements(&list).any(|allowed| !allowed.starts_with('/')) {
            return Err(LookupError::InvalidParameter(self.setting, "a list of absolute paths"));
        }
        let path = without_dots(path);
        let is_allowed = elements(&list).any(|allowed| path.starts_with(without_dots(allowed)));
        if is_allowed { Ok(path) } else { Err(LookupError::NotAllowed(self.setting)) }
    }
}

fn without_dots(path: &str) -> PathBuf {
    let mut plain = PathBuf::new();
    for component in Path::new(path).components() {
        if component == Component::ParentDir {
            plain.pop();
        } else {
            plain.push(component);
        }
    }
    plain
}

fn property(path: &Path, key: &str, input: &dyn ProviderInput) -> Result<String, LookupError> {
    let text = input.file(path).map_err(LookupError::Unreadable)?;
    // The parser's own message quotes the line.
    let properties = parse_properties(&path.to_string_lossy(), &text).map_err(|errors| {
        LookupError::NotProperties(errors.first().map(|error| error.location.to_string()).unwrap_or_default())
    })?;
    last_value(&properties, key).map(str::to_owned).ok_or(LookupError::NoKey)
}

/// A file of one line loses its line break, which would end a quoted password in a JAAS entry.
fn content(path: &Path, input: &dyn ProviderInput) -> Result<String, LookupError> {
    let text = input.file(path).map_err(LookupError::Unreadable)?;
    let line = text.trim_end_matches(['\r', '\n']);
    Ok(if line.contains('\n') { text } else { line.to_owned() })
}
