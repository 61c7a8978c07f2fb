//! The toy's log of one partition: one file, with an index, epochs and producers in memory.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::path::PathBuf;

use bytes::{Bytes, BytesMut};
use corelane_core::base::{FilePosition, LeaderEpoch, Offset};
use corelane_core::record::batch::Batch;
use corelane_core::record::{BatchHeader, Batches};
use corelane_server::sys::{OpenMode, Sys as _};

use super::Mistake;
use crate::sys::{SimulatedFile, SimulatedSys};

/// Batches of a producer that are recognized if they come again.
const BATCHES_KNOWN_MAX: usize = 5;

struct Stored {
    end_offset: i64,
    bytes: Bytes,
}

/// A producer's last batches: first and last sequence number, and end offset.
type Known = VecDeque<(i32, i32, i64)>;

/// How a batch of an idempotent producer relates to those before it.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Order {
    Next,
    /// A duplicate of the batch that ends at this offset.
    Repeated(i64),
    Wrong,
}

pub(super) struct Log {
    sys: SimulatedSys,
    file: SimulatedFile,
    epochs_path: PathBuf,
    mistake: Mistake,
    batches: Vec<Stored>,
    /// Each epoch with its first offset.
    epochs: Vec<(i32, i64)>,
    producers: BTreeMap<i64, Known>,
}

impl Log {
    /// Opens or creates a log, and truncates a torn tail.
    pub(super) async fn open(sys: &SimulatedSys, directory: PathBuf, mistake: Mistake) -> io::Result<Self> {
        sys.create_directory(directory.clone()).await?;
        let file = sys.open(directory.join("00000000000000000000.log"), OpenMode::Create).await?;
        let len = usize::try_from(sys.len(&file)?).map_err(io::Error::other)?;
        let contents = sys.read_at(&file, FilePosition(0), len).await?;
        let epochs_path = directory.join("leader-epoch-checkpoint");
        let epochs = sys.read_file(epochs_path.clone()).await?.unwrap_or_default();
        let mut log = Self {
            sys: sys.clone(),
            file,
            epochs_path,
            mistake,
            batches: Vec::new(),
            epochs: Vec::new(),
            producers: BTreeMap::new(),
        };
        for batch in Batches::new(contents).map_while(Result::ok) {
            if !batch.is_crc_valid() || batch.header().base_offset().0 != log.end_offset() {
                break;
            }
            log.remember(&batch);
        }
        let end_offset = log.end_offset();
        let entries = parse_epochs(&epochs).filter(|(_, start)| *start < end_offset);
        entries.for_each(|(epoch, start)| log.note_epoch(epoch, start));
        log.sys.truncate(&log.file, log.size_bytes()).await?;
        Ok(log)
    }

    pub(super) fn end_offset(&self) -> i64 {
        self.batches.last().map_or(0, |batch| batch.end_offset)
    }

    pub(super) fn last_epoch(&self) -> i32 {
        self.epochs.last().map_or(-1, |(epoch, _)| *epoch)
    }

    fn size_bytes(&self) -> u64 {
        self.batches.iter().map(|batch| batch.bytes.len() as u64).sum()
    }

    fn note_epoch(&mut self, epoch: i32, start: i64) {
        if epoch > self.last_epoch() {
            self.epochs.push((epoch, start));
        }
    }

    fn remember(&mut self, batch: &Batch) {
        let header = batch.header();
        let end_offset = header.last_offset().plus(1).0;
        self.note_epoch(header.leader_epoch().0, header.base_offset().0);
        if header.has_producer() {
            let known = self.producers.entry(header.producer_id().0).or_default();
            known.push_back((header.base_sequence().0, header.last_sequence().0, end_offset));
            if known.len() > BATCHES_KNOWN_MAX {
                known.pop_front();
            }
        }
        self.batches.push(Stored { end_offset, bytes: batch.bytes().clone() });
    }

    /// Whether a batch of a producer may follow.
    pub(super) fn order(&self, header: &BatchHeader) -> Order {
        let sequences = (header.base_sequence().0, header.last_sequence().0);
        let Some(known) = self.producers.get(&header.producer_id().0).filter(|_| header.has_producer()) else {
            return Order::Next;
        };
        if let Some((.., end)) = known.iter().find(|(first, last, _)| (*first, *last) == sequences) {
            return Order::Repeated(*end);
        }
        if known.back().is_some_and(|(_, last, _)| last + 1 == sequences.0) { Order::Next } else { Order::Wrong }
    }

    /// Notes that an epoch begins at the end, whether or not anything is appended in it.
    pub(super) async fn begin_epoch(&mut self, epoch: i32) -> io::Result<()> {
        self.note_epoch(epoch, self.end_offset());
        self.write_epochs().await
    }

    async fn write_epochs(&self) -> io::Result<()> {
        let text: String = self.epochs.iter().map(|(epoch, start)| format!("{epoch} {start}\n")).collect();
        self.sys.replace_file(&self.epochs_path, text.into()).await
    }

    /// Appends a producer's batch with the next offset, and returns its end.
    pub(super) async fn append(&mut self, batch: &Batch, epoch: i32) -> io::Result<i64> {
        let mut header = *batch.header();
        header.set_position(Offset(self.end_offset()), LeaderEpoch(epoch));
        let mut bytes = BytesMut::from(&header.bytes()[..]);
        bytes.extend_from_slice(&batch.payload());
        self.append_as_is(bytes.freeze()).await?;
        Ok(self.end_offset())
    }

    /// Appends batches that another replica has.
    pub(super) async fn append_as_is(&mut self, mut bytes: Bytes) -> io::Result<()> {
        while let Ok(batch) = Batch::split_from(&mut bytes) {
            if batch.header().base_offset().0 != self.end_offset() {
                return Err(io::Error::other("the batch does not follow"));
            }
            let epoch = batch.header().leader_epoch().0;
            let position = FilePosition(self.size_bytes());
            self.sys.write_at(&self.file, position, vec![batch.bytes().clone()]).await?;
            let is_new = epoch > self.last_epoch();
            self.remember(&batch);
            if is_new {
                self.write_epochs().await?;
            }
        }
        Ok(())
    }

    /// Removes everything from an offset on.
    pub(super) async fn truncate(&mut self, end_offset: i64) -> io::Result<()> {
        let mut kept = std::mem::take(&mut self.batches);
        kept.retain(|batch| batch.end_offset <= end_offset);
        let (epochs, producers) = (std::mem::take(&mut self.epochs), std::mem::take(&mut self.producers));
        for mut stored in kept {
            self.remember(&Batch::split_from(&mut stored.bytes).expect("was one"));
        }
        let is_kept = |start: i64| start < end_offset || self.mistake == Mistake::KeepsTruncatedEpochs;
        self.epochs = epochs.into_iter().filter(|(_, start)| is_kept(*start)).collect();
        if self.mistake == Mistake::KeepsTruncatedProducers {
            self.producers = producers;
        }
        self.write_epochs().await?;
        self.sys.truncate(&self.file, self.size_bytes()).await
    }

    pub(super) async fn sync(&self) -> io::Result<()> {
        self.sys.sync_data(&self.file).await
    }

    /// The largest known epoch up to `epoch`, and its end offset.
    pub(super) fn end_of_epoch(&self, epoch: i32) -> (i32, i64) {
        let next = self.epochs.iter().position(|(known, _)| *known > epoch).unwrap_or(self.epochs.len());
        let end = self.epochs.get(next).map_or(self.end_offset(), |(_, start)| *start);
        next.checked_sub(1).and_then(|at| self.epochs.get(at)).map_or((-1, end), |(known, _)| (*known, end))
    }

    /// First offset of the last epoch.
    pub(super) fn epoch_start(&self) -> i64 {
        self.epochs.last().map_or(0, |(_, start)| *start)
    }

    /// Whole batches from `offset` on that end below `below`, up to about `bytes_max`.
    pub(super) fn read(&self, offset: i64, below: i64, bytes_max: usize) -> Bytes {
        let mut read = BytesMut::new();
        for batch in self.batches.iter().filter(|batch| batch.end_offset > offset && batch.end_offset <= below) {
            if !read.is_empty() && read.len() + batch.bytes.len() > bytes_max {
                break;
            }
            read.extend_from_slice(&batch.bytes);
        }
        read.freeze()
    }
}

fn parse_epochs(text: &[u8]) -> impl Iterator<Item = (i32, i64)> {
    let lines: Vec<String> = String::from_utf8_lossy(text).lines().map(str::to_owned).collect();
    lines.into_iter().filter_map(|line| {
        let (epoch, start) = line.split_once(' ')?;
        Some((epoch.parse().ok()?, start.parse().ok()?))
    })
}
