//! `.corelane_run`: the facts about the last run that no file of Kafka's holds.
//!
//! - The first line names the boot of the machine. If it is the same at the next start, the page cache has survived.
//!   With [`BOOT_SUFFIX`], format version 5 does not take that to mean that the segments have all records.
//! - [`MOUNT`] shows that it has not, because the file system was mounted again.
//! - [`RELOCATED`] is missing in directories of the first data format, which need a
//!   [relocation](crate::coordination::relocation). Releases of that format replace the file at each start, so the line
//!   also goes when one of them has used the directory in between.
//! - A broker of a cluster adds [`OF_CLUSTER`], because nothing else says so before it has partitions.
//! - [`JOURNAL`] marks a directory whose first start knew journals. Kafka and format versions below 4 cannot
//!   replay them, so a directory without the line gets none by default.
//! - A node with several data directories counts the others, so that its next start notices one that was taken out.

use std::io;
use std::path::Path;

use bytes::Bytes;
use corelane_core::log::PreviousRun;

use super::failed_sync::NO_BOOT;
use super::reserve_file::{Priority, Reserve};
use crate::sys::Sys;

/// Kafka's record of a clean stop, in each data directory.
pub(crate) const CLEAN_SHUTDOWN: &str = ".kafka_cleanshutdown";

pub(super) const RUN_FILE: &str = ".corelane_run";

/// Follows the id of the boot.
const BOOT_SUFFIX: &str = "+tails";

/// The line of a directory that needs no relocation.
const RELOCATED: &str = "coordinators=kafka";

/// The line of a broker of a cluster.
const OF_CLUSTER: &str = "roles=broker";

/// The line that makes `corelane.append.engine=auto` choose the journal.
const JOURNAL: &str = "append.engine=journal";

/// Precedes the number of other data directories.
const OTHER_DIRECTORIES: &str = "other.directories=";

/// Precedes the [id of the mount](Sys::mount_id).
const MOUNT: &str = "mount=";

/// The content of the file. The default is that of a missing file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RunFile {
    /// The id of the machine's boot; empty if it is not known.
    pub(crate) boot_id: String,
    pub(crate) mount_id: Option<u64>,
    /// Groups and transactional ids are in the partitions that Kafka maps them to.
    pub(crate) is_relocated: bool,
    /// The node was a broker of a cluster.
    pub(crate) is_of_cluster: bool,
    pub(crate) journals_by_default: bool,
    pub(crate) other_directories: usize,
}

impl RunFile {
    fn parse(text: &str) -> Self {
        let boot_id = text.lines().next().unwrap_or_default().trim_end_matches(BOOT_SUFFIX).to_owned();
        let has = |wanted: &str| text.lines().skip(1).any(|line| line == wanted);
        let others = text.lines().find_map(|line| line.strip_prefix(OTHER_DIRECTORIES)?.parse().ok());
        Self {
            boot_id,
            mount_id: text.lines().find_map(|line| line.strip_prefix(MOUNT)?.parse().ok()),
            is_relocated: has(RELOCATED),
            is_of_cluster: has(OF_CLUSTER),
            journals_by_default: has(JOURNAL),
            other_directories: others.unwrap_or(0),
        }
    }

    fn to_text(&self) -> String {
        let is_boot = !["", NO_BOOT].contains(&self.boot_id.as_str());
        let mut text = format!("{}{}", self.boot_id, if is_boot { BOOT_SUFFIX } else { "" });
        let lines =
            [(self.is_relocated, RELOCATED), (self.is_of_cluster, OF_CLUSTER), (self.journals_by_default, JOURNAL)];
        for (_, line) in lines.iter().filter(|(is, _)| *is) {
            text = format!("{}\n{line}\n", text.trim_end());
        }
        if self.other_directories > 0 {
            text = format!("{}\n{OTHER_DIRECTORIES}{}\n", text.trim_end(), self.other_directories);
        }
        if let Some(mount_id) = self.mount_id {
            text = format!("{}\n{MOUNT}{mount_id}\n", text.trim_end());
        }
        text
    }

    /// How a run without a clean stop has ended, given the present boot and mount.
    pub(crate) fn previous(&self, boot_id: &str, mount_id: Option<u64>) -> PreviousRun {
        let is_remounted = self.mount_id.zip(mount_id).is_some_and(|(before, now)| before != now);
        let same_boot = !self.boot_id.is_empty() && self.boot_id == boot_id;
        if same_boot && !is_remounted { PreviousRun::SameBoot } else { PreviousRun::OtherBoot }
    }

    /// Reads the file of a data directory.
    ///
    /// # Errors
    /// It cannot be read.
    pub(crate) async fn read<S: Sys>(sys: &S, root: &Path) -> io::Result<Self> {
        let bytes = sys.read_file(root.join(RUN_FILE)).await?;
        Ok(bytes.map(|bytes| Self::parse(&String::from_utf8_lossy(&bytes))).unwrap_or_default())
    }

    /// Replaces the file.
    ///
    /// # Errors
    /// It cannot be written.
    pub(crate) async fn write<S: Sys>(&self, sys: &S, root: &Path) -> io::Result<()> {
        let path = root.join(RUN_FILE);
        Reserve::beside(sys, &path, Priority::Start).replace_file(&path, Bytes::from(self.to_text())).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_comes_back() {
        for (is_relocated, is_of_cluster, other_directories) in
            [(false, false, 0), (true, false, 1), (true, true, 12), (false, true, 0)]
        {
            let run = RunFile {
                boot_id: "79e05564-ad94".to_owned(),
                mount_id: is_of_cluster.then_some(21_307),
                is_relocated,
                is_of_cluster,
                journals_by_default: other_directories > 0,
                other_directories,
            };
            assert_eq!(RunFile::parse(&run.to_text()), run);
        }
        assert_eq!(RunFile::parse(""), RunFile::default());
        assert!(!RunFile::parse("79e05564-ad94\nanything else").is_relocated);
    }
}
