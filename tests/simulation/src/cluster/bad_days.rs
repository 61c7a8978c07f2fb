//! Draws bad days: incidents with other faults in the middle of them, on clusters of every shape.

use super::faults::{self, Fault};
use super::incidents::{Damage, Incident};
use super::{ClusterCase, REPLICAS};
use crate::disk::Crash;
use crate::random::Random;

/// Draws of an incident among which every kind occurs.
const DRAWS_MAX: usize = 10_000;
/// Longer than `initial.broker.registration.timeout.ms`.
const LONG_OUTAGE_MS: u64 = 70_000;

impl ClusterCase {
    /// A case with the clients of [`drawn_busy`](Self::drawn_busy), and with incidents that are wanted.
    ///
    /// # Panics
    /// If none is.
    #[must_use]
    pub fn drawn_bad_day(seed: u64, is_wanted: impl Fn(&Incident) -> bool) -> Self {
        let mut random = Random::new(seed, "bad day");
        let mut case = Self {
            brokers: [3, 3, 4, 5][random.index(4)],
            is_combined: random.chance(750),
            has_dynamic_voters: random.chance(500),
            has_second_directory: random.chance(300),
            shards: [1, 1, 2, 3][random.index(4)],
            // Deletions would hide the loss of all but the last records.
            deletes_records: random.chance(250),
            has_transactions: random.chance(500),
            faults: Vec::new(),
            rest_ms: random.below(3000),
            ..Self::drawn_busy(seed)
        };
        if !Self::has_default_timers(seed) {
            case.settings.push(("replica.lag.time.max.ms", "5000"));
            case.settings.push(("replica.high.watermark.checkpoint.interval.ms", "1000"));
            case.settings.push(("log.flush.offset.checkpoint.interval.ms", "3000"));
        }
        for _ in 0..random.between(1, 3) {
            let incident = (0..DRAWS_MAX).map(|_| case.draw_incident(&mut random)).find(&is_wanted);
            case.add_other_faults(&mut random, 1);
            case.add_incident(random.between(500, 4000), incident.expect("some kind of incident is wanted"));
            case.add_other_faults(&mut random, 2);
        }
        case
    }

    /// Plans an incident, and adapts the nodes to it.
    pub fn add_incident(&mut self, wait_ms: u64, incident: Incident) {
        self.has_second_directory |= matches!(
            incident,
            Incident::FailedDirectory { .. }
                | Incident::Mishap { damage: Damage::DiskTakenOut, .. }
                | Incident::Outage { damage: Some(Damage::DiskTakenOut), .. }
        );
        if matches!(incident, Incident::SlowElection { .. }) {
            // A new segment takes four more syncs. With one for each batch, every leader would resign.
            self.controller_settings.retain(|(name, _)| *name != "internal.metadata.log.segment.bytes");
        }
        self.faults.push((wait_ms, Fault::Incident(incident)));
    }

    fn add_other_faults(&mut self, random: &mut Random, count_max: u64) {
        for _ in 0..random.between(0, count_max) {
            let broker = random.index(self.brokers);
            let ms = [random.between(10, 1000), random.between(1000, 15_000)][random.index(2)];
            let fault = match faults::draw_lasting(random, self.brokers, broker, ms) {
                // Only incidents empty a voter, one at a time.
                Fault::LoseDisk { .. } | Fault::RestartController { .. } if self.is_combined => {
                    Fault::SlowSyncs { broker, ms_max: random.between(5, 700), ms }
                }
                fault => fault,
            };
            let wait_ms_max = [100, 2000, 8000][random.index(3)];
            self.faults.push((random.below(wait_ms_max), fault));
        }
    }

    fn draw_incident(&self, random: &mut Random) -> Incident {
        let broker = random.index(self.brokers);
        let end = [None, None, Some(Crash::Kill), Some(Crash::Kill), Some(Crash::PowerLoss)][random.index(5)];
        let ms = random.between(1000, 15_000);
        match random.below(13) {
            0 | 1 => Incident::Mishap { broker, end, damage: draw_damage(random) },
            2..=5 => {
                let damage = random.chance(800).then(|| draw_damage(random));
                // Only a voter waits for the quorum without a limit.
                let is_long = self.is_combined && broker < REPLICAS && random.chance(100);
                let others_down_ms = if is_long { LONG_OUTAGE_MS } else { random.below(5000) };
                Incident::Outage { broker, end, damage, down_ms: ms - 1000, others_down_ms }
            }
            6 => Incident::NewAddresses { broker, count: 1 + random.index(REPLICAS) },
            7 => Incident::OneDiskFull { broker, ms },
            8 => Incident::AllDisksFull { ms: 2 * ms, end: random.chance(600).then_some(end) },
            9 => Incident::FailedDirectory { broker, ms, restarts: random.chance(500) },
            10 => Incident::HangingSyncs { broker, ms: 2 * ms },
            11 => Incident::SlowElection { sync_ms: random.between(100, 800) },
            // By default, the cleaner pauses for 15 s, and a marker goes in its third pass.
            _ if Self::has_default_timers(self.seed) => Incident::AwayDuringCompaction { broker, end, ms: 35_000 + ms },
            _ => Incident::AwayDuringCompaction { broker, end, ms },
        }
    }
}

pub(super) fn draw_damage(random: &mut Random) -> Damage {
    match random.below(6) {
        0 => Damage::LostTails,
        1 | 2 => Damage::Restored { age_ms: random.between(500, 8000), is_cold: random.chance(500) },
        3 => Damage::Emptied,
        4 => Damage::LostFolders,
        _ => Damage::DiskTakenOut,
    }
}
