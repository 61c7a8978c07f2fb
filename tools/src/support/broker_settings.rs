//! Broker settings from a file and from `--override`.

use std::path::{Path, PathBuf};

use clap::Args;
use corelane_core::config::{
    BrokerConfig, ConfigError, Notice, Setting, decode_properties, parse_override, parse_properties,
};

use super::failure::Failure;

/// Where the settings of a broker are given.
#[derive(Args, Debug)]
pub(crate) struct BrokerSettings {
    /// Settings under Kafka's names; a server.properties of Apache Kafka is accepted as it is.
    #[arg(long, short = 'c', value_name = "FILE")]
    config: Option<PathBuf>,
    /// A setting that overrides the file; may be given several times.
    #[arg(long, value_name = "NAME=VALUE")]
    r#override: Vec<String>,
}

impl BrokerSettings {
    /// Reads and validates the settings. Also returns notices about those without effect.
    pub(crate) fn read(&self) -> Result<(BrokerConfig, Vec<Notice>), Failure> {
        BrokerConfig::from_settings(&self.all()?).map_err(|errors| refused(&errors))
    }

    /// Uses `file`, if given, instead of `--config`.
    pub(crate) fn with_file(mut self, file: Option<PathBuf>) -> Self {
        self.config = file.or(self.config);
        self
    }

    /// All settings; later ones override earlier ones. Without a file, the broker listens on localhost only.
    pub(crate) fn all(&self) -> Result<Vec<Setting>, Failure> {
        let mut settings = match self.file()? {
            Some(settings) => settings,
            None => vec![
                Setting::built_in("listeners", "PLAINTEXT://localhost:9092"),
                Setting::built_in("log.dirs", &default_data_directory()),
            ],
        };
        settings.extend(self.overrides()?);
        Ok(settings)
    }

    /// The settings of the `--config` file, if one is given.
    pub(crate) fn file(&self) -> Result<Option<Vec<Setting>>, Failure> {
        self.config.as_deref().map(read_file).transpose()
    }

    pub(crate) fn overrides(&self) -> Result<Vec<Setting>, Failure> {
        self.r#override.iter().map(|text| parse_override(text).map_err(|error| refused(&[error]))).collect()
    }
}

pub(crate) fn read_file(path: &Path) -> Result<Vec<Setting>, Failure> {
    let name = path.display().to_string();
    let bytes = std::fs::read(path).map_err(|error| Failure::new(format!("cannot read {name}: {error}")))?;
    parse_properties(&name, &decode_properties(&bytes)).map_err(|errors| refused(&errors))
}

/// A failure with a line for each error.
pub(crate) fn refused(errors: &[ConfigError]) -> Failure {
    let lines: Vec<String> = errors.iter().map(ToString::to_string).collect();
    Failure::new(lines.join("\ncorelane: "))
}

/// The XDG data directory, or `corelane-data` in the working directory if there is no home.
pub(crate) fn default_data_directory() -> String {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let base = variable("XDG_DATA_HOME").or_else(|| variable("HOME").map(|home| home.join(".local/share")));
    let directory = base.map_or_else(|| PathBuf::from("corelane-data"), |base| base.join("corelane"));
    directory.to_string_lossy().into_owned()
}
