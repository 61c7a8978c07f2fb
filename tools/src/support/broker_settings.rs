//! Broker settings from a file and from `--override`.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use clap::Args;
use corelane_core::config::{BrokerConfig, ConfigError, Notice, Setting, parse_override, parse_properties};
use corelane_core::text_file::decode_text;

use super::arguments::plain_value;
use super::failure::Failure;
use super::java_options::JavaOptions;
use super::{config_providers, data_directory, jaas_file, metadata_directory, store_directory, user_names};

/// Where the settings of a broker are given.
#[derive(Args, Debug)]
pub struct BrokerSettings {
    /// Settings under Kafka's names; a server.properties of Apache Kafka is accepted as it is.
    #[arg(long, short = 'c', value_name = "FILE")]
    config: Option<PathBuf>,
    /// A setting that overrides the file; may be given several times.
    #[arg(long, value_name = "NAME=VALUE")]
    r#override: Vec<String>,
}

impl BrokerSettings {
    pub fn names_file(&self) -> bool {
        self.config.is_some()
    }

    /// Reads and validates the settings. Also returns notices about those without effect.
    pub fn read(&self) -> Result<(BrokerConfig, Vec<Notice>), Failure> {
        configure(&self.all()?)
    }

    /// Uses `file`, if given, instead of `--config`.
    pub fn with_file(mut self, file: Option<PathBuf>) -> Self {
        self.config = file.or(self.config);
        self
    }

    /// All settings; later ones override earlier ones. Without a file, the broker listens on localhost only.
    pub fn all(&self) -> Result<Vec<Setting>, Failure> {
        let mut settings = self.unexpanded()?;
        super::local_controller::expand(&mut settings)?;
        Ok(settings)
    }

    /// Like [`Self::all`], but `corelane.local.controller` is not expanded.
    pub fn unexpanded(&self) -> Result<Vec<Setting>, Failure> {
        let mut settings =
            self.file()?.unwrap_or_else(|| vec![Setting::built_in("listeners", "PLAINTEXT://localhost:9092")]);
        settings.extend(self.overrides()?);
        if self.names_file() {
            data_directory::add_to_file(&mut settings);
        } else if settings.iter().all(|setting| setting.name != "log.dirs") {
            settings.insert(0, Setting::built_in("log.dirs", &data_directory::without_file()));
        }
        config_providers::resolve(&mut settings);
        Ok(settings)
    }

    /// The settings of the `--config` file, if one is given.
    pub fn file(&self) -> Result<Option<Vec<Setting>>, Failure> {
        self.config.as_deref().map(read_server_properties).transpose()
    }

    pub fn overrides(&self) -> Result<Vec<Setting>, Failure> {
        parse_overrides(&self.r#override)
    }
}

/// Parses the values of `--override`, which may have units.
pub(crate) fn parse_overrides(texts: &[String]) -> Result<Vec<Setting>, Failure> {
    let parse = |text: &String| {
        let setting = parse_override(text).map_err(|error| refused(&[error]))?;
        let value = plain_value(&setting.name, &setting.value).map_err(|failure| failure.during("--override"))?;
        Ok(Setting { value, ..setting })
    };
    texts.iter().map(parse).collect()
}

/// Validates a broker's settings, together with those that the process's options for a Java VM stand for.
pub fn configure(settings: &[Setting]) -> Result<(BrokerConfig, Vec<Notice>), Failure> {
    configure_with(settings, &JavaOptions::of_process(), Vec::new())
}

/// `hints` are notices that may explain an error, so a failure has them too.
pub fn configure_with(
    settings: &[Setting],
    java: &JavaOptions,
    mut hints: Vec<Notice>,
) -> Result<(BrokerConfig, Vec<Notice>), Failure> {
    // Stored and derived settings have joined the user's since those were resolved.
    let mut settings = settings.to_vec();
    config_providers::resolve(&mut settings);
    let mut all = Vec::from_iter(java.allowed_key_urls());
    match jaas_file::broker_settings(java, &settings) {
        Ok(logins) => all.extend(logins),
        Err(problem) if jaas_file::is_needed(&settings) => return Err(Failure::new(problem.to_string())),
        Err(hint) => hints.push(hint),
    }
    all.extend(settings);
    match BrokerConfig::from_settings(&all) {
        Ok((mut config, mut notices)) => {
            notices.extend(metadata_directory::locate(&mut config, &all)?);
            notices.extend(java.kerberos_notice().filter(|_| config.uses_kerberos()));
            if config.security.iter().any(|security| security.kerberos().is_some()) {
                java.check_realm(corelane_gssapi::default_realm).map_err(|error| refused(&[error]))?;
            }
            store_directory::check(&config)?;
            Ok((config, [hints, notices].concat()))
        }
        Err(errors) => {
            let hints = hints.into_iter().map(|hint| ConfigError::new(hint.location, hint.message));
            Err(refused(&hints.chain(errors).collect::<Vec<_>>()))
        }
    }
}

pub fn read_file(path: &Path) -> Result<Vec<Setting>, Failure> {
    parse_properties(&path.display().to_string(), &read_small_text(path)?).map_err(|errors| refused(&errors))
}

/// Like [`read_file`], for an operator's file, which may come from a Kafka broker.
pub fn read_server_properties(path: &Path) -> Result<Vec<Setting>, Failure> {
    let name = path.display().to_string();
    let bytes = read_small_file(path)?;
    let text = decode_text(&bytes).map_err(|error| Failure::from(error).during(&name))?;
    let settings = parse_properties(&name, &text).map_err(|errors| refused(&errors))?;
    let errors = user_names::misread(&name, &bytes, &settings);
    if errors.is_empty() { Ok(settings) } else { Err(refused(&errors)) }
}

/// The text of a file with settings or secrets, in the encoding that its byte order mark names.
pub fn read_small_text(path: &Path) -> Result<String, Failure> {
    decode_text(&read_small_file(path)?).map_err(|error| Failure::from(error).during(&path.display().to_string()))
}

fn read_small_file(path: &Path) -> Result<Vec<u8>, Failure> {
    const BYTES_MAX: u64 = 16 << 20;
    let (name, mut bytes) = (path.display(), Vec::new());
    let read = File::open(path).and_then(|file| file.take(BYTES_MAX + 1).read_to_end(&mut bytes));
    if read.map_err(|error| Failure::new(format!("cannot read {name}: {error}")))? as u64 > BYTES_MAX {
        return Err(Failure::new(format!(
            "{name} has more than 16 MiB, which is too much for settings; check the path"
        )));
    }
    Ok(bytes)
}

/// A failure with a line for each error.
pub fn refused(errors: &[ConfigError]) -> Failure {
    let lines: Vec<String> = errors.iter().map(ToString::to_string).collect();
    Failure::new(lines.join("\ncorelane: "))
}
