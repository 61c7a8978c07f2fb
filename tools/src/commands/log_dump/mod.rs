//! `corelane log dump`: prints the files of a data directory: segments, indexes, producer snapshots, metadata
//! snapshots, checkpoints and the small text files. It never writes. Damage is reported with its position in the file.

mod checkpoint;
mod decoder;
mod index;
mod metadata;
mod segment;

use std::ffi::OsString;
use std::path::{Path, PathBuf, absolute};

use clap::Args;
use corelane_core::compact::CompactSort;
use corelane_core::log::cut_file::CutFile;
use corelane_core::log::journal::{TailJournalId, Token};
use corelane_core::log::names::parse_metadata_snapshot_name;
use corelane_core::log::{SegmentFile, SegmentFileKind};

use self::decoder::Decoder;
use crate::support::failure::{Failure, first_of};
use crate::support::output::{OutputArguments, line, note};

/// Arguments of `corelane log dump`.
#[derive(Args, Debug)]
pub struct Dump {
    /// Files, or partition directories to dump all files of.
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
    #[command(flatten)]
    options: DumpOptions,
    #[command(flatten)]
    output: OutputArguments,
}

/// Selects the parts of a segment to print. The options are those of kafka-dump-log.sh.
#[derive(Args, Clone, Debug, Default)]
pub(crate) struct DumpOptions {
    /// Print records with their keys and values, not only batches.
    #[arg(long)]
    pub(crate) print_data_log: bool,
    /// Decompress every batch and iterate over its records.
    #[arg(long)]
    pub(crate) deep_iteration: bool,
    /// Print only the key and value of each record.
    #[arg(long)]
    pub(crate) skip_record_metadata: bool,
    /// Stop after this many bytes of a segment.
    #[arg(long, value_name = "BYTES")]
    pub(crate) max_bytes: Option<u64>,
    /// Only compare indexes with their segment.
    #[arg(long)]
    pub(crate) verify_index_only: bool,
    /// Compare indexes with their segment without printing their entries.
    #[arg(long)]
    pub(crate) index_sanity_check: bool,
    /// Read records as those of the metadata log; in its directory that is the default.
    #[arg(long)]
    pub(crate) cluster_metadata_decoder: bool,
    /// Read records as those of __consumer_offsets; in its directories that is the default.
    #[arg(long, conflicts_with = "cluster_metadata_decoder")]
    pub(crate) offsets_decoder: bool,
    /// Read records as those of __transaction_state; in its directories that is the default.
    #[arg(long, conflicts_with_all = ["cluster_metadata_decoder", "offsets_decoder"])]
    pub(crate) transaction_log_decoder: bool,
    /// Read records as those of __share_group_state; in its directories that is the default.
    #[arg(long, conflicts_with_all = ["cluster_metadata_decoder", "offsets_decoder", "transaction_log_decoder"])]
    pub(crate) share_group_state_decoder: bool,
}

impl DumpOptions {
    fn opens_batches(&self) -> bool {
        self.print_data_log
            || self.deep_iteration
            || self.cluster_metadata_decoder
            || self.offsets_decoder
            || self.transaction_log_decoder
            || self.share_group_state_decoder
    }

    fn decoder(&self, path: &Path) -> Decoder {
        let directory = path.parent().and_then(Path::file_name).unwrap_or_default().to_string_lossy().into_owned();
        match () {
            () if self.cluster_metadata_decoder => Decoder::Metadata,
            () if self.offsets_decoder => Decoder::Offsets,
            () if self.transaction_log_decoder => Decoder::Transactions,
            () if self.share_group_state_decoder => Decoder::ShareState,
            () if directory.starts_with("__cluster_metadata-") => Decoder::Metadata,
            () if directory.starts_with("__consumer_offsets-") => Decoder::Offsets,
            () if directory.starts_with("__transaction_state-") => Decoder::Transactions,
            () if directory.starts_with("__share_group_state-") => Decoder::ShareState,
            () => Decoder::Text,
        }
    }
}

impl Dump {
    pub fn run(&self) -> Result<(), Failure> {
        let Self { files, options, output } = self;
        let mut all = Vec::new();
        for file in files {
            match file.is_dir() {
                true => all.extend(files_in(file)?),
                false => all.push(file.clone()),
            }
        }
        dump(&all, options, output.json)
    }
}

/// The files of a directory that can be dumped, sorted by name. Cut records would pass for a part of the log.
fn files_in(directory: &Path) -> Result<Vec<PathBuf>, Failure> {
    let named = |error: std::io::Error| Failure::from(error).during(&directory.display().to_string());
    let mut files = Vec::new();
    for entry in std::fs::read_dir(directory).map_err(named)? {
        let path = entry.map_err(named)?.path();
        if path.is_file() && Kind::of(&path).is_some_and(|kind| kind != Kind::CutRecords) {
            files.push(path);
        }
    }
    files.compact_sort();
    match files.is_empty() {
        true => Err(Failure::new(format!("{}: there is no file that could be explained", directory.display()))),
        false => Ok(files),
    }
}

/// The type of a file, determined by its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Segment(SegmentFile),
    CutRecords,
    MetadataSnapshot,
    Checkpoint(checkpoint::Kind),
}

impl Kind {
    fn of(path: &Path) -> Option<Self> {
        let name = path.file_name()?.to_string_lossy();
        // An object of the remote store has its id between the offset and the suffix.
        let of_object = || Some(format!("{}.log", name.strip_suffix(".log")?.split_once('-')?.0));
        if let Some(segment) = SegmentFile::parse(&name).or_else(|| SegmentFile::parse(&of_object()?)) {
            return Some(Self::Segment(segment));
        }
        if CutFile::parse(&name).is_some() {
            return Some(Self::CutRecords);
        }
        if parse_metadata_snapshot_name(&name).is_some() || name == "bootstrap.checkpoint" {
            return Some(Self::MetadataSnapshot);
        }
        checkpoint::Kind::of(&name).map(Self::Checkpoint)
    }
}

/// Says so if the log in a folder is written behind. Its last segment may then end within a batch, before its indexes.
fn warn_of_tail_journal(folder: &Path) {
    let journal_of = |name: OsString| TailJournalId::of_token(Token::of(SegmentFile::parse(name.to_str()?)?)?);
    let mut entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    if let Some(journal) = entries.find_map(|entry| journal_of(entry.file_name())) {
        note(format!(
            "corelane: the last segment of {} may lack its newest records, which are in {}. If the broker has \
             crashed, `corelane log replay` on the data directory adds them.",
            folder.display(),
            journal.folder()
        ));
    }
}

/// Dumps each file. Fails at the end if one is damaged or cannot be read.
pub(crate) fn dump(files: &[PathBuf], options: &DumpOptions, json: bool) -> Result<(), Failure> {
    let mut folders = Vec::from_iter(files.iter().filter_map(|file| absolute(file).ok()?.parent().map(Path::to_owned)));
    folders.dedup();
    folders.iter().for_each(|folder| warn_of_tail_journal(folder));
    let mut failures = Vec::new();
    for path in files {
        if !json {
            line(format!("Dumping {}", path.display()))?;
        }
        let outcome = match Kind::of(path) {
            Some(Kind::Segment(SegmentFile { kind: SegmentFileKind::Log, base_offset, .. })) => {
                segment::dump(path, Some(base_offset), options, json)
            }
Some(Kind::CutRecords) => segment::dump(path, None, options, json),
 Some(Kind::MetadataSnapshot) => {
                let options = DumpOptions { cluster_metadata_decoder: true, ..options.clone() };
                segment::dump(path, None, &options, json)
            }
            Some(Kind::Segment(SegmentFile { kind: SegmentFileKind::OffsetIndex, base_offset, .. })) => {
                index::offsets(path, base_offset, options, json)
            }
            Some(Kind::Segment(SegmentFile { kind: SegmentFileKind::TimeIndex, base_offset, .. })) => {
                index::times(path, base_offset, options, json)
            }
            Some(Kind::Segment(SegmentFile { kind: SegmentFileKind::ProducerSnapshot, base_offset, .. })) => {
                checkpoint::producers(path, base_offset, json)
            }
            Some(Kind::Segment(SegmentFile { kind: SegmentFileKind::TransactionIndex, .. })) => {
                index::aborted(path, json)
            }
            Some(Kind::Checkpoint(kind)) => checkpoint::dump(path, kind, json),
            None => Err(Failure::new("its name is none of a data directory's files").remedy(
                "There are *.log, *.index, *.timeindex, *.txnindex, *.snapshot, *.checkpoint, *-checkpoint, partition.metadata, \
                 *.cut, meta.properties, quorum-state and .kafka_cleanshutdown.",
            )),
        };
        failures.extend(outcome.err().map(|failure| failure.during(&path.display().to_string())));
    }
    first_of(failures)
}
