//! The findings of `corelane tiered verify`, as lines and as an exit status.

use std::ops::Range;
use std::process::ExitCode;

use corelane_core::base::Offset;
use corelane_core::remote::METADATA_TOPIC;
use corelane_core::replication::PartitionKey;
use corelane_tools::support::failure::Failure;
use corelane_tools::support::output::{counted, line, print_json};
use serde::Serialize;

/// The exit status if records are lost or cannot be read, as in `corelane cluster verify`.
pub(super) const DAMAGED: u8 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Gap,
    Missing,
    WrongSize,
    Unreadable,
    Corrupt,
    Unverified,
    Orphan,
    Leftover,
}

impl Kind {
    fn name(self) -> &'static str {
        match self {
            Self::Gap => "gap",
            Self::Missing => "missing",
            Self::WrongSize => "wrong_size",
            Self::Unreadable => "unreadable",
            Self::Corrupt => "corrupt",
            Self::Unverified => "unverified",
            Self::Orphan => "orphan",
            Self::Leftover => "leftover",
        }
    }
}

impl Serialize for Kind {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

const DAMAGE: &[Kind] = &[Kind::Gap, Kind::Missing, Kind::WrongSize, Kind::Unreadable, Kind::Corrupt];

#[derive(Debug, Serialize)]
pub(super) struct Finding {
    kind: Kind,
    topic: Option<String>,
    partition: Option<i32>,
    first_offset: Option<i64>,
    last_offset: Option<i64>,
    key: Option<String>,
    message: String,
}

impl Finding {
    fn new(kind: Kind, message: String) -> Self {
        Self { kind, topic: None, partition: None, first_offset: None, last_offset: None, key: None, message }
    }

    pub(super) fn of_partition(kind: Kind, topic: &str, partition: PartitionKey, message: String) -> Self {
        Self { topic: Some(topic.to_owned()), partition: Some(partition.index.0), ..Self::new(kind, message) }
    }

    pub(super) fn of_record(partition: i32, fault: &str) -> Self {
        let topic = Some(METADATA_TOPIC.to_owned());
        Self { topic, partition: Some(partition), ..Self::new(Kind::Unreadable, fault.to_owned()) }
    }

    pub(super) fn of_orphan(key: String, size: u64) -> Self {
        Self::new(Kind::Orphan, format!("an object of {size} bytes belongs to no segment of this cluster"))
            .with_key(key)
    }

    pub(super) fn at(self, offsets: Range<Offset>) -> Self {
        Self { first_offset: Some(offsets.start.0), last_offset: Some(offsets.end.plus(-1).0), ..self }
    }

    pub(super) fn with_key(self, key: String) -> Self {
        Self { key: Some(key), ..self }
    }

    fn text(&self) -> String {
        let mut parts = vec![self.kind.name().to_owned()];
        parts.extend(self.topic.as_ref().zip(self.partition).map(|(topic, index)| format!("{topic}-{index}")));
        parts.extend(self.first_offset.zip(self.last_offset).map(|(first, last)| format!("offsets {first} to {last}")));
        parts.push(self.message.clone());
        parts.extend(self.key.clone());
        parts.join(": ")
    }
}

pub(super) struct Report {
    partitions: usize,
    /// The segments that the logs need.
    pub(super) segments: usize,
    pub(super) findings: Vec<Finding>,
    /// The missing objects may be intact in another store.
    pub(super) is_store_foreign: bool,
}

impl Report {
    pub(super) fn new(partitions: usize) -> Self {
        Self { partitions, segments: 0, findings: Vec::new(), is_store_foreign: false }
    }

    pub(super) fn count(&self, kinds: &[Kind]) -> usize {
        self.findings.iter().filter(|finding| kinds.contains(&finding.kind)).count()
    }

    pub(super) fn print(&self, json: bool) -> Result<(), Failure> {
        if json {
            return print_json(&self.findings);
        }
        self.findings.iter().try_for_each(|finding| line(finding.text()))?;
        if self.is_store_foreign {
            line("This is not the cluster's store. Check the mount, the bucket and the key prefix.")?;
        } else if self.count(&[Kind::Missing, Kind::WrongSize]) > 0 {
            line("Check that the settings name the cluster's store, and no old copy. If so, restore those objects.")?;
        }
        let gaps = self.count(&[Kind::Gap]);
        if gaps > 0 {
            line("If the store still has the segments of a gap, `corelane tiered rebuild` lists them again.")?;
        }
        line(format!(
            "{}, {}: {}, {} missing or damaged, {} not verified, {}, {}",
            counted(self.partitions, "tiered partition"),
            counted(self.segments, "remote segment"),
            counted(gaps, "gap"),
            self.count(DAMAGE) - gaps,
            self.count(&[Kind::Unverified]),
            counted(self.count(&[Kind::Orphan]), "orphan"),
            counted(self.count(&[Kind::Leftover]), "leftover"),
        ))
    }

    pub(super) fn exit_code(&self) -> ExitCode {
        if self.count(DAMAGE) > 0 {
            DAMAGED.into()
        } else if self.count(&[Kind::Unverified]) > 0 {
            ExitCode::FAILURE
        } else {
            ExitCode::SUCCESS
        }
    }
}
