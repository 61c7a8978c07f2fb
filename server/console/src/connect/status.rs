//! The responses of workers. `T` is the type of a stack trace, which lists do not keep.

use std::collections::BTreeMap;

use serde::Deserialize;

use crate::text::Text;

/// The settings of a connector.
pub(super) type Config = BTreeMap<String, Option<String>>;

#[derive(Deserialize)]
pub(super) struct WithInfo {
    pub(super) info: Info,
}

#[derive(Deserialize)]
pub(super) struct Info {
    pub(super) config: Config,
}

#[derive(Deserialize)]
pub(super) struct WithStatus<T> {
    pub(super) status: Status<T>,
}

#[derive(Deserialize)]
pub(crate) struct Status<T> {
    pub(crate) connector: Instance<T>,
    pub(crate) tasks: Vec<Instance<T>>,
    #[serde(rename = "type")]
    kind: Option<Kind>,
}

/// A connector or a task on its worker.
#[derive(Deserialize)]
pub(crate) struct Instance<T> {
    /// Only tasks have one.
    #[serde(default)]
    pub(crate) id: u32,
    pub(crate) state: State,
    worker_id: Option<String>,
    pub(crate) trace: Option<T>,
}

#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Kind {
    Source,
    Sink,
    #[serde(other)]
    Unknown,
}

/// The states that need attention sort first.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, PartialOrd, Ord)]
#[serde(rename_all = "UPPERCASE")]
pub(crate) enum State {
    Failed,
    Unassigned,
    Restarting,
    Paused,
    Stopped,
    Running,
    #[serde(other)]
    Unknown,
}

/// A connector with the number of its tasks in each state.
pub(crate) struct Summary {
    pub(crate) name: Text,
    pub(crate) kind: Kind,
    pub(crate) state: State,
    pub(crate) worker: Text,
    pub(crate) tasks: BTreeMap<State, usize>,
}

impl<T> Status<T> {
    pub(crate) fn summary(&self, name: Text) -> Summary {
        let mut tasks = BTreeMap::new();
        for task in &self.tasks {
            *tasks.entry(task.state).or_default() += 1;
        }
        let kind = self.kind.unwrap_or(Kind::Unknown);
        Summary { name, kind, state: self.connector.state, worker: self.connector.worker(), tasks }
    }
}

impl<T> Instance<T> {
    pub(crate) fn worker(&self) -> Text {
        Text::new(self.worker_id.as_deref().unwrap_or_default())
    }
}

impl Summary {
    /// Connect calls a connector running even if all its tasks have failed.
    pub(crate) fn has_failed(&self) -> bool {
        self.state == State::Failed || self.tasks.contains_key(&State::Failed)
    }

    pub(crate) fn is_suspended(&self) -> bool {
        matches!(self.state, State::Paused | State::Stopped)
    }

    pub(crate) fn running_tasks(&self) -> usize {
        self.tasks.get(&State::Running).copied().unwrap_or_default()
    }

    pub(crate) fn all_tasks(&self) -> usize {
        self.tasks.values().sum()
    }
}

impl Kind {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Source => "source",
            Self::Sink => "sink",
            Self::Unknown => "unknown",
        }
    }
}

impl State {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Failed => "failed",
            Self::Unassigned => "unassigned",
            Self::Restarting => "restarting",
            Self::Paused => "paused",
            Self::Stopped => "stopped",
            Self::Running => "running",
            Self::Unknown => "unknown",
        }
    }

    /// The class of its badge.
    pub(crate) fn style(self) -> &'static str {
        match self {
            Self::Failed => "bad",
            Self::Running => "good",
            Self::Paused | Self::Stopped => "",
            Self::Unassigned | Self::Restarting | Self::Unknown => "caution",
        }
    }
}
