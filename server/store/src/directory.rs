//! A store in a directory, which may be a network mount.
//!
//! An object is written as `name#number`, synced, read back, and renamed. Then every folder up to the root is synced,
//! because another call may have made one and not synced it yet. The root is never created: it may be a missing mount.
//!
//! Objects leave the page cache once they are synced or read. They would push out the records of hot partitions. Large
//! ranges do not enter it, where the file system has direct I/O.

use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, ErrorKind, Write};
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use corelane_core::limits::{
    STORE_PART_BYTES, STORE_SILENCE_MS_MAX, STORE_STEP_BYTES, STORE_SYNC_MS_MAX, STORE_THREADS_MAX, STORE_UPLOADS_MAX,
};
use corelane_core::record::continued_checksum;
use corelane_core::remote::objects::is_topic_folder;
use corelane_core::remote::store::{StoreError, StoreFault};
use rustix::buffer::spare_capacity;
use rustix::fs::{Advice, fadvise};
use rustix::io::{pread, retry_on_intr};

use crate::lane::{Lane, Progress};
use crate::segment::Segment;
use crate::{bytes_to_read, direct_read};

/// A deletion may remove an empty folder just when a write has made it.
const CREATE_ATTEMPTS_MAX: usize = 8;

pub(crate) struct Directory {
    root: Root,
    reads: Lane,
    writes: Lane,
    uploads: Lane,
}

impl Directory {
    pub(crate) fn new(root: &Path) -> Self {
        let lane = |calls, threads, patience_ms| Lane::new(format!("{calls} {}", root.display()), threads, patience_ms);
        Self {
            root: Root(root.into()),
            reads: lane("reads from", STORE_THREADS_MAX, STORE_SILENCE_MS_MAX),
            writes: lane("writes to", STORE_THREADS_MAX, STORE_SYNC_MS_MAX),
            uploads: lane("uploads to", STORE_UPLOADS_MAX, STORE_SYNC_MS_MAX),
        }
    }

    pub(crate) async fn get(
        &self,
        key: String,
        range: Option<Range<u64>>,
        bytes_max: u64,
    ) -> Result<Bytes, StoreError> {
        let root = self.root.clone();
        self.reads.run_blocking(Box::new(move |_| root.read(&key, range, bytes_max))).await
    }

    pub(crate) async fn put(&self, key: String, contents: Bytes) -> Result<(), StoreError> {
        let root = self.root.clone();
        let job = move |progress: &Progress| {
            let mut staged = root.stage(&key)?;
            for part in contents.chunks(STORE_PART_BYTES) {
                staged.write(part)?;
                progress.step()?;
            }
            staged.publish(contents.len() as u64, progress)
        };
        self.writes.run_blocking(Box::new(job)).await
    }

    pub(crate) async fn upload(&self, key: String, mut segment: Segment) -> Result<(), StoreError> {
        let root = self.root.clone();
        let job = move |progress: &Progress| {
            let mut staged = root.stage(&key)?;
            let mut buffer = Vec::new();
            while !segment.is_read() {
                segment.read_step(&mut buffer, progress)?;
                staged.write(&buffer)?;
            }
            staged.publish(segment.bytes, progress)
        };
        self.uploads.run_blocking(Box::new(job)).await
    }

    pub(crate) async fn delete(&self, keys: Vec<String>) -> Result<(), StoreError> {
        let root = self.root.clone();
        let job = move |progress: &Progress| {
            keys.iter().try_for_each(|key| {
                root.delete(key).map_err(|error| root.failed("deleted", key, &error))?;
                progress.step()
            })
        };
        self.writes.run_blocking(Box::new(job)).await
    }

    pub(crate) async fn list(&self, prefix: String, enough: usize) -> Result<Vec<(String, u64)>, StoreError> {
        let root = self.root.clone();
        let job = move |progress: &Progress| {
            root.list(&prefix, enough, progress).map_err(|error| root.failed("listed", &prefix, &error))
        };
        self.reads.run_blocking(Box::new(job)).await
    }
}

/// The blocking operations.
#[derive(Clone)]
struct Root(Arc<Path>);

impl Root {
    fn read(&self, key: &str, range: Option<Range<u64>>, bytes_max: u64) -> Result<Bytes, StoreError> {
        let failed = |error| self.failed("read", key, &error);
        let file = File::open(self.0.join(key)).map_err(|error| match error.kind() {
            ErrorKind::NotFound if self.0.is_dir() => {
                StoreError::new(StoreFault::NotFound, format!("{} has no object {key}", self.0.display()))
            }
            _ => failed(error),
        })?;
        let size = file.metadata().map_err(failed)?.len();
        let bytes = bytes_to_read(key, size, range.as_ref(), bytes_max)?;
        let start = range.map_or(0, |range| range.start);
        if bytes >= STORE_STEP_BYTES
            && let Some(contents) = direct_read::read(&file, start, bytes)
        {
            return Ok(contents);
        }
        let mut contents = Vec::with_capacity(bytes);
        while contents.len() < bytes {
            let position = start + contents.len() as u64;
            if retry_on_intr(|| pread(&file, spare_capacity(&mut contents), position))
                .map_err(|it| failed(it.into()))?
                == 0
            {
                return Err(failed(ErrorKind::UnexpectedEof.into()));
            }
        }
        contents.truncate(bytes);
        let _ = fadvise(&file, start, NonZeroU64::new(bytes as u64), Advice::DontNeed);
        Ok(contents.into())
    }

    fn stage<'a>(&'a self, key: &'a str) -> Result<Staged<'a>, StoreError> {
        // Nodes that share the directory may write the same key.
        let path = self.0.join(format!("{key}#{}", RandomState::new().hash_one(key) as u32));
        let create = || {
            for (end, _) in key.match_indices('/') {
                allow(ErrorKind::AlreadyExists, fs::create_dir(self.0.join(&key[..end])))?;
            }
            File::create_new(&path)
        };
        let mut created = create();
        for _ in 1..CREATE_ATTEMPTS_MAX {
            if created.as_ref().is_err_and(|error| error.kind() == ErrorKind::NotFound) {
                created = create();
            }
        }
        let file = created.map_err(|error| self.failed("written", key, &error))?;
        Ok(Staged { root: self, key, path: Some(path), file, unsynced_bytes: 0, checksum: 0 })
    }

    /// The folders around an object, from its own to the root.
    fn folders(&self, key: &str) -> Vec<PathBuf> {
        key.rmatch_indices('/').map(|(end, _)| self.0.join(&key[..end])).chain([self.0.to_path_buf()]).collect()
    }

    fn delete(&self, key: &str) -> io::Result<()> {
        let path = self.0.join(key);
        match fs::remove_file(&path) {
            // No object can have a name that is too long.
            Err(error) if error.kind() == ErrorKind::InvalidFilename => return Ok(()),
            Err(error) if error.kind() == ErrorKind::NotFound => remove_staged(&path)?,
            removed => removed?,
        }
        // If another deletion has removed the folder, that removal must be durable instead.
        let folders = self.folders(key);
        let mut existing =
            folders.iter().filter_map(|folder| allow(ErrorKind::NotFound, File::open(folder)).transpose());
        existing.next().ok_or(ErrorKind::NotFound)??.sync_all()?;
        // This ends at the first folder that is not empty.
        let _ = folders.iter().take(folders.len() - 1).try_for_each(fs::remove_dir);
        Ok(())
    }

    fn list(&self, prefix: &str, enough: usize, progress: &Progress) -> io::Result<Vec<(String, u64)>> {
        fs::read_dir(&self.0)?;
        let first = &prefix[..prefix.rfind('/').map_or(0, |end| end + 1)];
        let mut objects = Vec::new();
        let mut folders = vec![first.to_owned()];
        while objects.len() < enough
            && let Some(folder) = folders.pop()
        {
            let mut read_folder = || -> io::Result<()> {
                for entry in allow(ErrorKind::NotFound, fs::read_dir(self.0.join(&folder)))?.into_iter().flatten() {
                    progress.step().map_err(io::Error::other)?;
                    let entry = entry?;
                    let key = format!("{folder}{}", entry.file_name().to_string_lossy());
                    if !key.starts_with(prefix) || staged_name(&key).is_some() {
                        continue;
                    }
                    match allow(ErrorKind::NotFound, entry.metadata())? {
                        Some(found) if found.is_dir() => folders.push(key + "/"),
                        Some(found) => objects.push((key, found.len())),
                        None => {}
                    }
                }
                Ok(())
            };
            let is_foreign = folder != first && !folder.split('/').any(is_topic_folder);
            match read_folder() {
                // Another user's folder, such as `lost+found`.
                Err(error) if error.kind() == ErrorKind::PermissionDenied && is_foreign => {}
                read => read?,
            }
        }
        Ok(objects)
    }

    fn failed(&self, done: &str, key: &str, error: &io::Error) -> StoreError {
        let root = self.0.display();
        let (fault, remedy) = match error.kind() {
            ErrorKind::NotFound | ErrorKind::NotADirectory if !self.0.is_dir() => {
                let remedy = "create or mount it, or correct rsm.config.storage.root";
                return StoreError::new(StoreFault::NoBucket, format!("the directory {root} does not exist; {remedy}"));
            }
            ErrorKind::PermissionDenied => (StoreFault::Denied, "; give the directory to the broker's user"),
            ErrorKind::ReadOnlyFilesystem => {
                (StoreFault::Denied, "; mount it for writing, and under systemd add it to ReadWritePaths")
            }
            _ => (StoreFault::Unavailable, ""),
        };
        StoreError::new(fault, format!("{} cannot be {done}: {error}{remedy}", self.0.join(key).display()))
    }
}

/// An object that is being written. Its file is removed unless it is published.
struct Staged<'a> {
    root: &'a Root,
    key: &'a str,
    /// `None` once it has its name.
    path: Option<PathBuf>,
    file: File,
    unsynced_bytes: usize,
    /// The CRC-32C of all that was written.
    checksum: u32,
}

impl Staged<'_> {
    /// Syncs on the way: one sync of a whole segment would occupy the device for seconds.
    fn write(&mut self, bytes: &[u8]) -> Result<(), StoreError> {
        if self.unsynced_bytes >= STORE_PART_BYTES {
            self.file.sync_data().map_err(|error| self.failed(&error))?;
            let _ = fadvise(&self.file, 0, None, Advice::DontNeed);
            self.unsynced_bytes = 0;
        }
        self.unsynced_bytes += bytes.len();
        self.checksum = continued_checksum(self.checksum, bytes);
        self.file.write_all(bytes).map_err(|error| self.failed(&error))
    }

    fn publish(mut self, bytes: u64, progress: &Progress) -> Result<(), StoreError> {
        self.file.sync_all().map_err(|error| self.failed(&error))?;
        let _ = fadvise(&self.file, 0, None, Advice::DontNeed);
        self.read_back(bytes, progress).map_err(|error| self.failed(&error))?;
        progress.step()?;
        self.rename().map_err(|error| self.failed(&error))
    }

    /// The file has left the page cache, so the bytes come from the device or the file server.
    fn read_back(&self, bytes: u64, progress: &Progress) -> io::Result<()> {
        let size = self.file.metadata()?.len();
        if size != bytes {
            return Err(io::Error::other(format!("it has {size} bytes after {bytes} were written")));
        }
        let mut buffer = vec![0; STORE_STEP_BYTES];
        let mut checksum = 0;
        for position in (0..bytes).step_by(STORE_STEP_BYTES) {
            progress.step().map_err(io::Error::other)?;
            let step = &mut buffer[..(bytes - position).min(STORE_STEP_BYTES as u64) as usize];
            self.file.read_exact_at(step, position)?;
            checksum = continued_checksum(checksum, step);
            if position.is_multiple_of(STORE_PART_BYTES as u64) {
                let _ = fadvise(&self.file, 0, NonZeroU64::new(position), Advice::DontNeed);
            }
        }
        let _ = fadvise(&self.file, 0, None, Advice::DontNeed);
        if checksum == self.checksum { Ok(()) } else { Err(io::Error::other("it came back with other bytes")) }
    }

    fn rename(&mut self) -> io::Result<()> {
        if let Some(path) = &self.path {
            fs::rename(path, self.root.0.join(self.key))?;
        }
        self.path = None;
        self.root.folders(self.key).iter().try_for_each(|folder| File::open(folder)?.sync_all())
    }

    fn failed(&self, error: &io::Error) -> StoreError {
        self.root.failed("written", self.key, error)
    }
}

impl Drop for Staged<'_> {
    fn drop(&mut self) {
        if let Some(path) = &self.path {
            let _ = fs::remove_file(path);
        }
    }
}

/// Removes the files that crashed writes of an object have left. Only an object that is absent can have any, because
/// each upload has a new name. So the deletion of a finished segment does not read its large folder.
fn remove_staged(object: &Path) -> io::Result<()> {
    let (Some(folder), Some(name)) = (object.parent(), object.file_name()) else { return Ok(()) };
    for entry in allow(ErrorKind::NotFound, fs::read_dir(folder))?.into_iter().flatten() {
        let entry = entry?;
        if entry.file_name().to_str().and_then(staged_name).is_some_and(|staged| staged == name) {
            allow(ErrorKind::NotFound, fs::remove_file(entry.path()))?;
        }
    }
    Ok(())
}

/// The name that a staged file will get.
fn staged_name(name: &str) -> Option<&str> {
    name.rsplit_once('#').filter(|(_, number)| number.parse::<u32>().is_ok()).map(|(name, _)| name)
}

/// Turns an expected error into `None`.
fn allow<T>(kind: ErrorKind, result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == kind => Ok(None),
        other => other.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_object_that_comes_back_with_other_bytes_is_not_published() {
        let folder = tempfile::TempDir::new().unwrap();
        let root = Root(folder.path().into());
        let job = move |progress: &Progress| {
            let mut staged = root.stage("a")?;
            staged.write(b"written")?;
            staged.file.write_all_at(b"x", 3).unwrap();
            staged.publish(7, progress)
        };
        let lane = Lane::new(String::new(), 1, STORE_SYNC_MS_MAX);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let error = runtime.block_on(lane.run_blocking(Box::new(job))).unwrap_err();
        assert!(error.message.ends_with("it came back with other bytes"), "{error}");
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
    }
}
