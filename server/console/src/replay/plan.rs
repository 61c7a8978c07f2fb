//! The decisions that a replay begins with.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::ops::Range;

use corelane_client::partition_of_key;
use corelane_core::record::Record;
use serde::{Deserialize, Serialize};

use super::{Target, dead_letter};
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::input::Input;
use crate::kafka::Topic;
use crate::limits::replay::QUERY_BYTES_MAX;
use crate::records::{Query, Start};
use crate::text::Text;

/// The query and the options of the form.
pub(crate) struct Choices {
    pub(crate) source: Text,
    /// The fields of `query`, for a `Reader`.
    pub(crate) input: Input,
    pub(crate) query: Query,
    /// Only the dead letters of this topic are copied.
    pub(crate) origin: Option<Text>,
    pub(crate) keeps_partitions: bool,
    pub(crate) keeps_times: bool,
    pub(crate) records_per_second: Option<NonZeroU32>,
    /// Selects the dead letters that are replaced by the records that they name.
    pub(crate) wants_original: fn(Record<'_>) -> bool,
}

impl Choices {
    pub(crate) const FIELDS: [&str; 6] = ["origin", "partitions", "times", "transactions", "letters", "rate"];

    pub(crate) fn read(form: &Input) -> Result<Self> {
        let is = |name, value| match form.get(name) {
            "" => Ok(false),
            found if found == value => Ok(true),
            _ => Err(form.unknown(name, &format!("{value}, or nothing"))),
        };
        let committed = ("committed", if is("transactions", "all")? { "" } else { "on" });
        let input = Input::of(Query::FIELDS.iter().map(|name| (*name, form.get(name))).chain([committed]));
        if Query::url(&input).len() + form.get("origin").len() > QUERY_BYTES_MAX {
            return Err(Failure::invalid("The query is too long for a replay."));
        }
        let query = Query::read(&input)?;
        if query.start == Start::Live {
            return Err(Failure::invalid("A live tail has no end, so it cannot be replayed. Choose a start time."));
        }
        Ok(Self {
            source: form.name("topic")?,
            input,
            query,
            origin: form.has("origin").then(|| form.name("origin")).transpose()?,
            keeps_partitions: is("partitions", "keep")?,
            keeps_times: is("times", "keep")?,
            records_per_second: form.optional_number("rate")?,
            wants_original: match form.get("letters") {
                "" => dead_letter::is_empty,
                "originals" => dead_letter::is_of_share_group,
                "unchanged" => |_| false,
                _ => return Err(form.unknown("letters", "originals, unchanged, or nothing")),
            },
        })
    }

    pub(crate) fn admits_origin(&self, record: Record<'_>) -> bool {
        self.origin.as_ref().is_none_or(|topic| dead_letter::origin(record) == Some(topic.raw()))
    }

    /// The query that reads the originals of dead letters.
    pub(crate) fn input_of_originals(&self, target: &Text) -> Input {
        Input::of([("topic", target.raw()), ("committed", self.input.get("committed"))])
    }
}

/// The offsets that a preview has fixed. The browser keeps them until the start. Forged ones give no access.
#[derive(Deserialize, Serialize)]
pub(crate) struct Extent {
    /// Becomes the id of the job, so that a repeated start finds it.
    pub(crate) id: u64,
    pub(crate) source_id: String,
    pub(crate) ranges: BTreeMap<i32, Range<i64>>,
}

impl Extent {
    pub(crate) fn offsets(&self) -> i64 {
        self.ranges.values().map(|range| range.end - range.start).fold(0, i64::saturating_add)
    }
}

pub(crate) struct Plan {
    pub(crate) choices: Choices,
    pub(crate) extent: Extent,
    pub(crate) target: Text,
    pub(super) target_id: String,
    /// As at the start, so that a key stays in one partition if the target grows.
    target_partitions: i32,
}

impl Plan {
    pub(crate) async fn read(context: &Context) -> Result<Self> {
        let choices = Choices::read(&context.input)?;
        let source = Topic::find(&context.client, &choices.source).await?;
        let invalid = || Failure::invalid("This preview is not valid. Press Preview again.");
        let extent: Extent = serde_json::from_str(context.input.get("extent")).map_err(|_| invalid())?;
        check_is_same(&source, &extent.source_id)?;
        for (partition, range) in &extent.ranges {
            if !source.partitions.contains_key(partition) || !(0..range.end).contains(&range.start) {
                return Err(invalid());
            }
        }
        let Target { topic, .. } = Target::find(context, &context.input.required("target")?, &choices, &extent).await?;
        topic.check_id(context.input.get("target_id"))?;
        let target_partitions = topic.partitions.len().max(1) as i32;
        Ok(Self { choices, extent, target_id: topic.id.to_string(), target: topic.name, target_partitions })
    }

    /// Whether it copies some of these offsets to this topic.
    pub(crate) fn overlaps(&self, extent: &Extent, target: &Topic) -> bool {
        let is_shared = |(partition, own): (&i32, &Range<i64>)| {
            extent.ranges.get(partition).is_some_and(|other| own.start < other.end && other.start < own.end)
        };
        self.extent.source_id == extent.source_id
            && self.target_id == target.id.to_string()
            && self.extent.ranges.iter().any(is_shared)
    }

    pub(super) fn target_partition(&self, source_partition: i32, key: Option<&[u8]>) -> i32 {
        match key {
            Some(key) if !self.choices.keeps_partitions => partition_of_key(key, self.target_partitions).0,
            _ => source_partition % self.target_partitions,
        }
    }
}

pub(super) fn check_is_same(topic: &Topic, id: &str) -> Result<()> {
    if topic.id.to_string() == id {
        return Ok(());
    }
    Err(Failure::invalid(format!("The topic {} was deleted and created again. Start a new replay.", topic.name)))
}
