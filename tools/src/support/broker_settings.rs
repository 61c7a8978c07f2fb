//! The settings of a broker, as commands take them: a file, and single ones on the command line.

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
    /// A setting that wins over the file; may be given several times.
    #[arg(long, value_name = "NAME=VALUE")]
    r#override: Vec<String>,
}

impl BrokerSettings {
    /// Reads and checks them; also gives those that have no effect.
    pub(crate) fn read(&self) -> Result<(BrokerConfig, Vec<Notice>), Failure> {
        BrokerConfig::from_settings(&self.all()?).map_err(|errors| refused(&errors))
    }

    /// The same with the settings of `file`, if there is one.
    pub(crate) fn with_file(mut self, file: Option<PathBuf>) -> Self {
        self.config = file.or(self.config);
        self
    }

    /// Every setting, those that win last. Without a file the broker is for this machine alone.
    fn all(&self) -> Result<Vec<Setting>, Failure> {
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

    /// Those of the file, if one is named.
    pub(crate) fn file(&self) -> Result<Option<Vec<Setting>>, Failure> {
        self.config.as_deref().map(read_file).transpose()
    }

    /// Those of the command line.
    pub(crate) fn overrides(&self) -> Result<Vec<Setting>, Failure> {
        self.r#override.iter().map(|text| parse_override(text).map_err(|error| refused(&[error]))).collect()
    }
}

/// The settings in a file.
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

/// Where a user's programs keep their data by the XDG convention, or here if there is no home.
fn default_data_directory() -> String {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let base = variable("XDG_DATA_HOME").or_else(|| variable("HOME").map(|home| home.join(".local/share")));
    let directory = base.map_or_else(|| PathBuf::from("corelane-data"), |base| base.join("corelane"));
    directory.to_string_lossy().into_owned()
}
