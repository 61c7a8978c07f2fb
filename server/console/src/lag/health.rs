//! The groups that are behind, for the health section.

use std::cmp::Reverse;

use corelane_core::compact::CompactSort;

use super::figures::Age;
use super::trend::{BEHIND_MS, COMMIT_INTERVAL_MS};
use super::{AllGroups, Trend};
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::format::Count;
use crate::limits::lag::BEHIND_GROUPS_MAX;
use crate::text::Text;

pub(crate) struct Behind {
    /// The groups that are furthest behind.
    pub(crate) groups: Vec<BehindGroup>,
    /// All groups that are behind.
    pub(crate) count: usize,
    /// The groups whose lag is not known.
    pub(crate) unknown: usize,
    pub(crate) total: usize,
    pub(crate) failures: Vec<Failure>,
}

pub(crate) struct BehindGroup {
    pub(crate) name: Text,
    pub(crate) records: Count,
    pub(crate) age: Age,
    pub(crate) trend: Trend,
}

pub(crate) async fn behind(context: &Context) -> Result<Behind> {
    let all = AllGroups::read(context, true).await?;
    let (mut found, mut unknown) = (Vec::new(), 0);
    let trend = |group| context.console.lag.trend(group, None);
    for group in all.groups.iter().filter(|group| group.failure.is_some() || group.series(None).next().is_some()) {
        let lag = group.lag(None);
        if lag.age.ms >= BEHIND_MS || (lag.age.ms >= COMMIT_INTERVAL_MS && trend(group).is_worsening()) {
            found.push((group, lag));
        } else if lag.records.0.is_none() || lag.age.known_ms().is_none() {
            unknown += 1;
        }
    }
    // Abandoned groups are the oldest, and must not hide those with members.
    found.compact_sort_by_key(|(group, lag)| (group.state.raw() == "Empty", Reverse(lag.age.ms)));
    let groups = found.iter().take(BEHIND_GROUPS_MAX).map(|(group, lag)| BehindGroup {
        name: group.name.clone(),
        records: lag.records,
        age: lag.age,
        trend: trend(group),
    });
    let (count, total) = (found.len(), all.groups.len());
    Ok(Behind { groups: groups.collect(), count, unknown, total, failures: all.failures.clone() })
}
