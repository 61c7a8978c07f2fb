//! Replay: copies records from one topic to another, in a task that outlives the request.
//!
//! A `Plan` fixes the offsets. A `Job` runs its `Copier` in rounds of reading and writing. All of it is in memory.
//!
//! | step | in memory | who has been told | after `kill -9` or a restart of the process |
//! | --- | --- | --- | --- |
//! | preview | nothing | The browser has the offsets. | Nothing was written. |
//! | start | query, offsets, password | the user, and the log at level `info` | The replay is gone. |
//! | read | also about 1 MiB of records | nobody | Earlier copies stay. |
//! | write | also one numbered batch for each target partition | the target's leaders | Each batch is stored whole or not at all. |
//! | count | the new count and offsets | The page shows them after `acks=all`. | The target has at least the records that the page showed. |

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
