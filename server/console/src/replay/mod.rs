//! Replay: copies records from one topic to another, in a task that outlives the request.
//!
//! A `Plan` fixes the offsets. A `Job` runs its `Copier` in rounds of reading and writing. All of it is in memory, and
//! docs/operate/console/produce.md says what a crash leaves at each step.

mod copier;
pub(crate) mod dead_letter;
mod jobs;
mod plan;
mod record;
mod stop;
mod target;
mod writer;

pub(crate) use self::copier::attempt;
pub(crate) use self::jobs::{Job, Jobs, Phase, Status};
pub(crate) use self::plan::{Choices, Extent, Plan};
pub(crate) use self::record::content_bytes;
pub(crate) use self::stop::Skip;
pub(crate) use self::target::{Rules, Target};
