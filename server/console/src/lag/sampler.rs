//! Records lag while nobody looks. It only describes, and pauses longer the more a sample costs.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use corelane_tokio_client::{Client, Cluster};

use super::record_times::Lookup;
use super::samples::STEP;
use super::surveyor::Surveyor;
use super::{GroupLag, LagHistory, lock};
use crate::failure::{Failure, Result};
use crate::history::{Moment, repeat};
use crate::limits::lag::{SAMPLE_LOOKUP_TIME_MAX, SAMPLE_POINTS_MAX, SAMPLING_LOAD_MAX};
use crate::{Console, Login};

/// The longest pause after a failed sample. Brokers log each refused login.
const RETRY_PAUSE: Duration = Duration::from_secs(60);

/// The outcome of the last background sample.
#[derive(Default)]
pub(super) struct Recording {
    pub(super) pause: Duration,
    /// The reason why there is none.
    obstacle: Option<&'static str>,
    series: HashSet<u64>,
    /// The samples use the inter-broker login, which may see less than a viewer.
    has_other_rights: bool,
}

impl Recording {
    fn covers(&self, group: &GroupLag) -> bool {
        group.series(None).all(|(series, _)| self.series.contains(&series))
    }

    /// Whether background samples may lack a topic of the group because their login may not describe it.
    pub(super) fn may_hide_part_of(&self, group: &GroupLag) -> bool {
        self.has_other_rights && !self.covers(group)
    }
}

impl LagHistory {
    /// Tells the viewer how the history of a group is recorded.
    pub(crate) fn recording_note(&self, group: &GroupLag) -> String {
        let recording = lock(&self.recording);
        let uncovered = "This group is new, or the background samples do not include it.";
        match recording.obstacle.or((!recording.covers(group)).then_some(uncovered)) {
            Some(reason) => format!("{reason} Lag is recorded only while a page shows it."),
            None => format!("Lag is recorded every {} s, also while nobody looks.", recording.pause.as_secs()),
        }
    }
}

/// Samples for ever, if the console has a way to.
pub(crate) async fn sample(console: &Arc<Console>) {
    let sources = &console.options.lag;
    let client = match console.options.login {
        _ if sources.is_single_node => None,
        Login::Password(_) => Some(console.options.connect.client()),
        Login::Sasl(_) => sources.inter_broker.as_ref().map(Cluster::client),
    };
    if client.is_none() && !sources.is_single_node {
        lock(&console.lag.recording).obstacle = Some("The console has no login of its own.");
        return;
    }
    repeat(|| round(Arc::clone(console), client.clone())).await;
}

/// Returns the pause until the next sample.
async fn round(console: Arc<Console>, client: Option<Client>) -> Duration {
    let outcome = sample_once(&console, client.as_ref()).await;
    let mut recording = lock(&console.lag.recording);
    *recording = outcome.unwrap_or_else(|failure| {
        tracing::debug!("console: lag was not sampled: {failure}");
        let pause = (recording.pause * 2).clamp(STEP, RETRY_PAUSE);
        Recording { pause, obstacle: Some("The last background sample failed."), series: HashSet::new(), ..*recording }
    });
    recording.pause
}

async fn sample_once(console: &Console, client: Option<&Client>) -> Result<Recording> {
    let (history, broker) = (&console.lag, console.options.lag.broker.as_deref());
    let surveyor = client.map(Surveyor::new);
    let survey = match (&surveyor, broker) {
        (Some(surveyor), _) => {
            let (mut survey, _) = history.survey(surveyor, None, true).await?;
            surveyor.read_ranges(&mut survey).await;
            survey
        }
        (None, Some(broker)) => broker.survey().await.map_err(Failure::unavailable)?,
        (None, None) => return Err(Failure::unavailable("this process has no broker")),
    };
    let at = Moment::now();
    let ends = survey.topics.iter().map(|(name, it)| (name.as_str(), it.id, it.logs.iter().map(|log| log.end).sum()));
    console.history.record_ends(at, ends);
    let lookup = Lookup { times: &history.times, broker, surveyor: surveyor.as_ref() };
    let lookup_cost = lookup.run(&survey, &|cost| cost < SAMPLE_LOOKUP_TIME_MAX).await;
    let groups = history.record(&survey, at, true);
    let series = groups.iter().flat_map(|group| group.series(None)).map(|(series, _)| series).take(SAMPLE_POINTS_MAX);
    // The shards' reports need no encoding.
    let cost = lookup_cost + survey.cost() / if client.is_some() { 1 } else { 2 };
    Ok(Recording {
        pause: cost.div_f64(SAMPLING_LOAD_MAX).max(STEP),
        obstacle: None,
        series: series.collect(),
        has_other_rights: console.options.lag.inter_broker.is_some(),
    })
}
