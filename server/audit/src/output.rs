//! Writes lines to the standard error, or as JSON to a file that it rotates by size.
//!
//! The file is closed whenever the backlog is empty, so other programs may move or remove it.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use corelane_core::config::AuditConfig;
use rustix::fs::{FileType, fstat};
use rustix::io::ioctl_fionread;

use crate::entry::{GAP, Line};

/// A quarter of a usual pipe.
const UNREAD_BYTES_MAX: u64 = 16 * 1024;
const READER_PAUSE: Duration = Duration::from_millis(5);

pub(crate) enum Output {
    StandardError {
        /// A failed write may have left the beginning of a line.
        is_torn: bool,
    },
    File(RotatedFile),
}

impl Output {
    pub(crate) fn open(config: &AuditConfig) -> io::Result<Self> {
        let Some(path) = &config.file else { return Ok(Self::StandardError { is_torn: false }) };
        let file = RotatedFile::new(path.into(), config);
        open(&file.path).map_err(|error| explain(&file.path, &error))?;
        Ok(Self::File(file))
    }

    pub(crate) fn write(&mut self, line: &Line) -> io::Result<()> {
        match self {
            Self::StandardError { is_torn } => {
                await_reader();
                let text = format!("{}{}", if *is_torn { "\n" } else { "" }, line.to_text());
                let written = io::stderr().write_all(text.as_bytes());
                *is_torn = written.is_err();
                written
            }
            Self::File(file) => {
                let written = file.append(line.to_json(file.node).as_bytes());
                if let (Err(error), false) = (&written, file.is_failing) {
                    let path = file.path.display();
                    tracing::warn!(%path, %error, "the audit log cannot be written; its entries wait in memory");
                }
                file.is_failing = written.is_err();
                // A disk whose syncs all fail would otherwise get one gap after the other.
                file.unsynced_lines += u64::from(written.is_ok() && line.entry.action != GAP);
                written
            }
        }
    }

    /// Returns the number of lines that a failed sync may have lost.
    pub(crate) fn sync(&mut self) -> u64 {
        let Self::File(file) = self else { return 0 };
        file.close();
        std::mem::take(&mut file.doubtful_lines)
    }
}

/// Shards write their warnings themselves, and would wait for a pipe that entries have filled.
fn await_reader() {
    let is_pipe = || fstat(io::stderr()).is_ok_and(|it| FileType::from_raw_mode(it.st_mode) == FileType::Fifo);
    while ioctl_fionread(io::stderr()).is_ok_and(|bytes| bytes > UNREAD_BYTES_MAX) && is_pipe() {
        thread::sleep(READER_PAUSE);
    }
}

/// Checks a place for the file, and changes nothing.
///
/// # Errors
/// The node could not write there. The error names the remedy.
pub fn check_file(path: &str) -> io::Result<()> {
    let path = Path::new(path);
    let checked = check_kind(path).and_then(|()| match File::options().append(true).open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => File::open(folder_of(path)),
        opened => opened,
    });
    checked.map(drop).map_err(|error| explain(path, &error))
}

fn explain(path: &Path, error: &io::Error) -> io::Error {
    let remedy = "set corelane.audit.file to a file in a folder that this user may write to";
    io::Error::new(error.kind(), format!("the audit log {} cannot be used: {error}; {remedy}", path.display()))
}

/// A rotation would rename a link or a device, such as /dev/stdout.
fn check_kind(path: &Path) -> io::Result<()> {
    match fs::symlink_metadata(path) {
        Ok(found) if !found.is_file() => Err(io::Error::other("it is no regular file")),
        _ => Ok(()),
    }
}

fn folder_of(path: &Path) -> &Path {
    path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Returns the file and its length. It ends with a whole line, also after a loss of power.
fn open(path: &Path) -> io::Result<(File, u64)> {
    check_kind(path)?;
    let mut file = File::options().read(true).append(true).create(true).mode(0o640).open(path)?;
    let Some(last) = file.metadata()?.len().checked_sub(1) else {
        File::open(folder_of(path))?.sync_all()?;
        return Ok((file, 0));
    };
    let mut byte = [0];
    file.read_exact_at(&mut byte, last)?;
    if byte == *b"\n" {
        return Ok((file, last + 1));
    }
    file.write_all(b"\n")?;
    Ok((file, last + 2))
}

pub(crate) struct RotatedFile {
    path: PathBuf,
    bytes_max: u64,
    /// With the present one.
    files_max: u32,
    node: i32,
    open: Option<(File, u64)>,
    unsynced_lines: u64,
    doubtful_lines: u64,
    is_failing: bool,
}

impl RotatedFile {
    fn new(path: PathBuf, config: &AuditConfig) -> Self {
        let AuditConfig { file_bytes_max: bytes_max, files_max, node, .. } = *config;
        Self { path, bytes_max, files_max, node, open: None, unsynced_lines: 0, doubtful_lines: 0, is_failing: false }
    }

    fn append(&mut self, line: &[u8]) -> io::Result<()> {
        let (file, bytes) = match &mut self.open {
            Some(open) => open,
            closed => closed.insert(open(&self.path)?),
        };
        if *bytes > 0 && *bytes + line.len() as u64 > self.bytes_max {
            self.close();
            self.rotate()?;
            return self.append(line);
        }
        if let Err(error) = file.write_all(line) {
            // If the torn line stays, `open` ends it.
            let _ = file.set_len(*bytes);
            self.close();
            return Err(error);
        }
        *bytes += line.len() as u64;
        Ok(())
    }

    fn close(&mut self) {
        let lines = std::mem::take(&mut self.unsynced_lines);
        if let Some(Err(error)) = self.open.take().map(|(file, _)| file.sync_data()) {
            tracing::warn!(path = %self.path.display(), %error, "the audit log cannot be synced");
            self.doubtful_lines += lines;
        }
    }

    /// Only the files below the first free number move. So an attempt that is repeated after an error drops no more.
    fn rotate(&self) -> io::Result<()> {
        let numbered = |number| match number {
            0 => self.path.clone(),
            _ => self.path.with_added_extension(format!("{number}")),
        };
        let last = self.files_max - 1;
        let free = (1..last).find(|number| !numbered(*number).exists()).unwrap_or(last);
        (0..free).rev().try_for_each(|number| fs::rename(numbered(number), numbered(number + 1)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file_in(folder: &Path) -> RotatedFile {
        RotatedFile::new(
            folder.join("audit.log"),
            &AuditConfig { file_bytes_max: 4, files_max: 3, ..Default::default() },
        )
    }

    fn contents(folder: &Path) -> Vec<String> {
        let read = |name| fs::read_to_string(folder.join(name)).unwrap_or_default();
        ["audit.log.3", "audit.log.2", "audit.log.1", "audit.log"].map(read).into()
    }

    #[test]
    fn the_oldest_file_goes_and_no_line_is_split() {
        let folder = tempfile::tempdir().unwrap();
        let mut file = file_in(folder.path());
        for line in ["a\n", "b\n", "c\n", "d\n", "longer\n"] {
            file.append(line.as_bytes()).unwrap();
        }
        assert_eq!(contents(folder.path()), ["", "a\nb\n", "c\nd\n", "longer\n"]);
        file.append(b"e\n").unwrap();
        assert_eq!(contents(folder.path()), ["", "c\nd\n", "longer\n", "e\n"]);
    }

    #[test]
    fn a_torn_line_is_ended_and_a_removed_file_returns() {
        let folder = tempfile::tempdir().unwrap();
        let mut file = file_in(folder.path());
        fs::write(&file.path, "{").unwrap();
        file.append(b"a\n").unwrap();
        assert_eq!(contents(folder.path())[3], "{\na\n");
        file.close();
        fs::remove_file(&file.path).unwrap();
        file.append(b"b\n").unwrap();
        assert_eq!(contents(folder.path()), ["", "", "", "b\n"]);
    }

    #[test]
    fn only_a_regular_file_in_an_existing_folder_is_taken() {
        let folder = tempfile::tempdir().unwrap();
        let check = |name| check_file(folder.path().join(name).to_str().unwrap()).map_err(|error| error.to_string());
        std::os::unix::fs::symlink("elsewhere", folder.path().join("link")).unwrap();
        assert!(check("link").unwrap_err().contains("it is no regular file"));
        assert!(check("missing/audit.log").unwrap_err().contains("set corelane.audit.file"));
        assert_eq!(check("audit.log"), Ok(()));
        assert!(!folder.path().join("audit.log").exists());
    }
}
