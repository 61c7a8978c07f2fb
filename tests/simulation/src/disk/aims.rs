//! Crashes that are aimed at a roll or a cleaning. Both are too short for crashes at drawn times.

use corelane_server::sys::OpenMode;

use super::{Crash, Disk, Operation};

/// A step in the life of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogStep {
    /// A new segment gets its name.
    Roll,
    /// The cleaner begins a copy of some segments.
    Cleaning,
    /// That copy begins to replace them.
    Swap,
}

/// A crash that comes so many points after the next such step in the first partition of a topic.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Aim {
    pub(crate) step: LogStep,
    pub(crate) topic: &'static str,
    pub(crate) points: u64,
    pub(crate) crash: Crash,
}

impl Aim {
    fn is_met_by(self, operation: &Operation) -> bool {
        let (path, suffix) = match (self.step, operation) {
            (LogStep::Roll, Operation::Open(path, OpenMode::Create | OpenMode::CreateNew)) => (path, ".log"),
            (LogStep::Cleaning, Operation::Open(path, _)) => (path, ".log.cleaned"),
            (LogStep::Swap, Operation::Rename(_, path)) => (path, ".log.swap"),
            _ => return false,
        };
        let path = path.to_string_lossy();
        path.ends_with(suffix) && path.contains(&format!("/{}-0/", self.topic))
    }
}

impl Disk {
    pub(super) fn strike_if_aimed_at(&mut self, operation: &Operation) {
        if let Some(aim) = self.aim.take_if(|aim| aim.is_met_by(operation)) {
            self.crash_at(self.points + aim.points, aim.crash);
            self.keeps_only_names = self.random.chance(500);
        }
    }
}
