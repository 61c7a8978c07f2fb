//! The last hour of the brokers' load and of the topics' rates, in bounded memory.
//!
//! The history knows no users. Each page that shows it checks the viewer's rights first.

mod chart;
mod ends;
mod load;
mod names;
mod ranking;
mod rights;
mod ring;
mod time_use;
mod topics;
mod watched;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use corelane_core::base::TopicId;
use tokio::time::sleep;

pub(crate) use self::chart::{Chart, Unit, charts};
use self::ends::Ends;
pub(crate) use self::load::Load;
pub use self::load::{BrokerLoad, ClusterLoad, LoadSource, ShardLoad, Traffic};
use self::names::Names;
pub(crate) use self::ranking::Ranking;
pub(crate) use self::ring::{Moment, Ring};
pub use self::time_use::{BrokerTime, ClientTime, ShardTime};
pub(crate) use self::topics::{Selection, TopicKey};
use self::watched::Watched;
use crate::Console;
use crate::limits::history::INTERVAL;

/// The first samples follow each other quickly, so that a new broker soon has a line.
const FIRST_SAMPLES: usize = 10;
const FIRST_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct History {
    load: Mutex<Load>,
    ends: Mutex<Ends>,
    names: Mutex<Names>,
    watched: Mutex<Watched>,
}

impl History {
    pub(crate) fn load(&self) -> MutexGuard<'_, Load> {
        self.load.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn watched(&self) -> MutexGuard<'_, Watched> {
        self.watched.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn ends(&self) -> MutexGuard<'_, Ends> {
        self.ends.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn names(&self) -> MutexGuard<'_, Names> {
        self.names.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes the sum of the end offsets of every topic of the cluster, or `None` where one offset is unknown.
    pub(crate) fn record_ends<'a>(&self, at: Moment, ends: impl IntoIterator<Item = (&'a str, TopicId, Option<i64>)>) {
        let ends: Vec<_> = ends.into_iter().map(|(name, id, end)| (TopicKey::new(id, name), name, end)).collect();
        self.names().record(at, ends.iter().map(|&(key, name, _)| (key, name)));
        self.ends().record(at, ends.into_iter().map(|(key, _, end)| (key, end)));
    }
}

/// Fills the history for as long as the console runs.
pub(crate) async fn sample(console: Arc<Console>) {
    if let Some(source) = &console.options.load {
        repeat(|| sample_load(Arc::clone(&console), Arc::clone(source))).await;
    }
}

async fn sample_load(console: Arc<Console>, source: LoadSource) -> Duration {
    let cluster = source().await;
    let topics = cluster.brokers.values().flat_map(BrokerLoad::shards).flatten().flat_map(|shard| &shard.topics);
    console.history.names().record(Moment::now(), topics.map(|(id, name, _)| (TopicKey::new(*id, name), &**name)));
    let mut load = console.history.load();
    load.record(Moment::now(), cluster);
    if load.samples.iter().len() < FIRST_SAMPLES { FIRST_INTERVAL } else { INTERVAL }
}

/// Runs rounds for ever. Each returns the pause before the next. A round is a task, so a panic ends only that round.
pub(crate) async fn repeat<F: Future<Output = Duration> + Send + 'static>(mut round: impl FnMut() -> F) {
    let mut pause = FIRST_INTERVAL;
    loop {
        pause = tokio::spawn(round()).await.unwrap_or(pause);
        sleep(pause).await;
    }
}

#[cfg(test)]
mod tests {
    use tokio::runtime::Builder;
    use tokio::sync::mpsc::channel;

    use super::*;

    #[test]
    fn a_panic_ends_only_its_round() {
        let runtime = Builder::new_current_thread().enable_time().build().unwrap();
        let ((done, mut rounds), mut number) = (channel(1), 0);
        runtime.spawn(repeat(move || {
            number += 1;
            let done = done.clone();
            async move {
                assert_ne!(number, 2);
                done.send(number).await.unwrap();
                Duration::ZERO
            }
        }));
        assert_eq!([(); 2].map(|()| runtime.block_on(rounds.recv())), [Some(1), Some(3)]);
    }
}
