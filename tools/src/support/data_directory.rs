//! The data directory of a command whose settings name none.
//!
//! In the container image it is the volume, because all other files go with the container. Earlier images had the same
//! defaults as any machine. Such a directory stays in use if it has data, or if the user has mounted a volume for it.

use std::fs;
use std::path::{Path, PathBuf};

use corelane_core::config::Setting;

use super::output::note;

/// Only the image has this link to the program (packaging/container/root).
const IMAGE_MARK: &str = "/usr/lib/kafka/corelane";
/// The data directory of apache/kafka's image.
const VOLUME: &str = "/var/lib/kafka/data";
/// The data directory of Bitnami's image. It is used if one of `BITNAMI_MOUNTS` is mounted.
const BITNAMI_VOLUME: &str = "/bitnami/kafka/data";
const BITNAMI_MOUNTS: [&str; 3] = ["/bitnami", "/bitnami/kafka", BITNAMI_VOLUME];
/// The default of `log.dir`.
const KAFKA_DEFAULT: &str = "/tmp/kafka-logs";

pub fn is_in_image() -> bool {
    Path::new(IMAGE_MARK).exists()
}

/// The directory in the container's volume.
pub fn volume() -> &'static str {
    volume_among(&mounts())
}

/// The default of a broker without a settings file.
pub fn without_file() -> String {
    if follows_image() { in_image(of_user(), volume()) } else { of_user() }
}

/// The default of `cluster local`. A broker's data directory may have no other folders than partitions.
pub(crate) fn of_local_cluster() -> String {
    let usual = format!("{}-local", of_user());
    if follows_image() && !Path::new(volume()).join("meta.properties").exists() {
        return in_image(usual, &format!("{}/local", volume()));
    }
    usual
}

/// Completes the settings of a file. Outside the image, Kafka's default applies.
pub(crate) fn add_to_file(settings: &mut Vec<Setting>) {
    if is_in_image() && !settings.iter().any(|setting| matches!(setting.name.as_str(), "log.dirs" | "log.dir")) {
        settings.push(Setting::built_in("log.dirs", &in_image(KAFKA_DEFAULT.to_owned(), volume())));
    }
}

fn follows_image() -> bool {
    is_in_image() && variable("XDG_DATA_HOME").is_none()
}

/// The XDG data directory, or `corelane-data` in the working directory if there is no home.
fn of_user() -> String {
    let base = variable("XDG_DATA_HOME").or_else(|| variable("HOME").map(|home| home.join(".local/share")));
    let directory = base.map_or_else(|| PathBuf::from("corelane-data"), |base| base.join("corelane"));
    directory.to_string_lossy().into_owned()
}

fn variable(name: &str) -> Option<PathBuf> {
    std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from)
}

fn in_image(usual: String, in_volume: &str) -> String {
    let reason = if has_data(&usual) {
        "has data"
    } else if !has_data(in_volume) && is_on_mounted_disk(&usual, &mounts()) {
        "is on a mounted volume"
    } else {
        return in_volume.to_owned();
    };
    note(format!(
        "corelane: {usual} {reason}, so it is used instead of {in_volume}; make sure that it outlasts the container \
         (see docs/reference/container.md)"
    ));
    usual
}

fn has_data(directory: &str) -> bool {
    match fs::read_dir(directory) {
        Ok(entries) => entries.flatten().any(|entry| entry.file_name() != "lost+found"),
        // The start reports a directory that cannot be read.
        Err(_) => Path::new(directory).exists(),
    }
}

/// Each line has a device, a mount point and a kind of file system.
fn mounts() -> String {
    String::from_utf8_lossy(&fs::read("/proc/self/mounts").unwrap_or_default()).into_owned()
}

fn volume_among(mounts: &str) -> &'static str {
    let mut points = mounts.lines().filter_map(|line| line.split(' ').nth(1));
    if points.any(|point| BITNAMI_MOUNTS.contains(&point)) { BITNAMI_VOLUME } else { VOLUME }
}

fn is_on_mounted_disk(directory: &str, mounts: &str) -> bool {
    mounts.lines().any(|line| {
        let mut fields = line.split(' ').skip(1);
        fields.next().is_some_and(|point| point != "/" && Path::new(directory).starts_with(point))
            && fields.next() != Some("tmpfs")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_go_to_the_volume_that_is_mounted() {
        for (mount, volume, has_home) in [
            ("/var/lib/kafka/data ext4", VOLUME, false),
            ("/bitnami ext4", BITNAMI_VOLUME, false),
            ("/bitnami/kafka ext4", BITNAMI_VOLUME, false),
            ("/var/lib/kafka ext4", VOLUME, true),
            ("/var/lib/kafka tmpfs", VOLUME, false),
            ("/var/lib/kaf ext4", VOLUME, false),
        ] {
            let mounts = format!("overlay / overlay rw 0 0\n/dev/a {mount} rw 0 0\n");
            assert_eq!(volume_among(&mounts), volume, "{mount}");
            assert_eq!(is_on_mounted_disk("/var/lib/kafka/.local/share/corelane", &mounts), has_home, "{mount}");
        }
    }
}
