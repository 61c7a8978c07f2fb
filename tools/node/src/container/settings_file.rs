//! Finds the settings file that is mounted into a container.

use std::path::{Path, PathBuf};

use corelane_core::config::{Notice, Setting, list_elements};
use corelane_tools::support::broker_settings::{read_server_properties, read_small_text};
use corelane_tools::support::failure::Failure;

use super::secrets::notice;

/// The paths that the images of apache/kafka and Bitnami offer for mounts. The first file wins over all others.
const MOUNT_POINTS: [&str; 2] = ["/mnt/shared/config/server.properties", "/bitnami/kafka/config/server.properties"];
/// The images' own paths, and Confluent's. A folder that is mounted there may hold Kafka's sample files too.
const OWN_PATHS: [&str; 9] = [
    "/opt/bitnami/kafka/config/server.properties",
    "/opt/kafka/config/server.properties",
    "/etc/kafka/docker/server.properties",
    "/etc/kafka/server.properties",
    "/bitnami/kafka/config/kraft/server.properties",
    "/opt/bitnami/kafka/config/kraft/server.properties",
    "/opt/kafka/config/kraft/server.properties",
    "/etc/kafka/kraft/server.properties",
    "/etc/kafka/kafka.properties",
];
/// The first line of the file that packaging/container/confluent/configure writes. Nobody has mounted that file.
const GENERATED: &str = "# Written by /etc/confluent/docker/configure";

pub(super) struct SettingsFile {
    path: PathBuf,
    may_be_sample: bool,
    /// Further files with other contents.
    others: Vec<PathBuf>,
}

impl SettingsFile {
    /// `folder` comes from a variable. Each file that loses against another gets a notice.
    pub(super) fn find(folder: Option<&Path>, notices: &mut Vec<Notice>) -> Option<Self> {
        let named = folder.map(|folder| folder.join("server.properties"));
        let paths = named.clone().into_iter().chain(MOUNT_POINTS.into_iter().chain(OWN_PATHS).map(PathBuf::from));
        // A file that cannot be looked up fails the start when it is read.
        let existing = paths.filter(|path| path.try_exists().unwrap_or(true) || path.is_symlink());
        let mut files = existing
            .map(|path| (read_small_text(&path).unwrap_or_default(), path))
            .filter(|(text, _)| !text.starts_with(GENERATED));
        let (chosen, path) = files.next()?;
        let others: Vec<PathBuf> = files.filter(|(text, _)| *text != chosen).map(|(_, other)| other).collect();
        let may_be_sample = named.as_ref() != Some(&path) && OWN_PATHS.iter().any(|own| path == Path::new(own));
        if !may_be_sample {
            let message = format!("it is not read, because {} exists", path.display());
            notices.extend(others.iter().map(|other| notice(&other.to_string_lossy(), message.clone())));
        }
        Some(Self { path, may_be_sample, others })
    }

    pub(super) fn read(&self) -> Result<Vec<Setting>, Failure> {
        match self.others.first().filter(|_| self.may_be_sample) {
            Some(other) => Err(Failure::new(format!("{} and {} differ", self.path.display(), other.display()))
                .remedy(format!("Mount only one settings file, or mount the right one at {}.", MOUNT_POINTS[0]))),
            None => read_server_properties(&self.path),
        }
    }

    /// A sample's `log.dirs` would start an empty broker beside the data in the image's `default` directory.
    pub(super) fn check_keeps_data(&self, settings: &[Setting], default: &str) -> Result<(), Failure> {
        if !self.may_be_sample || !Path::new(default).join("meta.properties").exists() {
            return Ok(());
        }
        let last = |name: &str| settings.iter().rfind(|setting| setting.name == name);
        let Some(named) = last("log.dirs").or_else(|| last("log.dir")) else { return Ok(()) };
        if list_elements(&named.value).any(|directory| Path::new(directory).join("meta.properties").exists()) {
            return Ok(());
        }
        let path = self.path.display();
        Err(Failure::new(format!("{default} has this node's data, but with {path} it would start in {}", named.value))
            .remedy(format!("Set KAFKA_LOG_DIRS={default}. To start empty, mount the file at {}.", MOUNT_POINTS[0])))
    }
}
