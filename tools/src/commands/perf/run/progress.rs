//! Shows a running trial on the standard error: one line that a terminal overwrites, or a line now and then in a log.

use std::io::{IsTerminal, Write};
use std::time::{Duration, Instant};

use corelane_perf::workload::outcome::grouped;
use corelane_perf::workload::result::{Latency, Slo, Trial};
use corelane_perf::workload::trial::{Phase, Progress};

use crate::support::failure::Failure;
use crate::support::output::note;

const TERMINAL_INTERVAL: Duration = Duration::from_secs(1);
const LOG_INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct ProgressLine {
    latency: Latency,
    is_terminal: bool,
    phase: Option<(Phase, Instant)>,
    shown_at: Instant,
    /// The published and consumed records at that time.
    counts: [u64; 2],
    retries_noted_at: Option<Instant>,
}

impl ProgressLine {
    pub(super) fn new(cluster: &str, rate: u64, purpose: &str, latency: Latency) -> Self {
        note(format!("{cluster} at {} records/s{purpose}", grouped(rate)));
        let is_terminal = std::io::stderr().is_terminal();
        Self { latency, is_terminal, phase: None, shown_at: Instant::now(), counts: [0; 2], retries_noted_at: None }
    }

    pub(super) fn show(&mut self, progress: &Progress) {
        let now = Instant::now();
        if let Some(reason) = &progress.retrying
            && self.retries_noted_at.is_none_or(|at| now - at >= LOG_INTERVAL)
        {
            self.retries_noted_at = Some(now);
            self.clear();
            note(format!("  a producer retries: {reason}"));
        }
        let counts = [progress.published, progress.consumed];
        let Some((phase, since)) = self.phase.filter(|(phase, _)| *phase == progress.phase) else {
            *self = Self { phase: Some((progress.phase, now)), shown_at: now, counts, ..*self };
            return self.overwrite(&format!("  {}", name(progress.phase)));
        };
        let elapsed = now - self.shown_at;
        if elapsed < if self.is_terminal { TERMINAL_INTERVAL } else { LOG_INTERVAL } {
            return;
        }
        let rate = |index: usize| grouped(((counts[index] - self.counts[index]) as f64 / elapsed.as_secs_f64()) as u64);
        let mut text = format!("  {} {} s", name(phase), (now - since).as_secs());
        if phase == Phase::Finishing {
            text += &format!(": {} unacknowledged, {} unread", grouped(progress.unacknowledged), grouped(progress.lag));
        } else if phase != Phase::Joining {
            text += &format!(": {}/s in, {}/s out, lag {}", rate(0), rate(1), grouped(progress.lag));
        }
        if let Some(second) = progress.latest.map(|second| second[self.latency as usize]).filter(|it| it.records > 0) {
            text += &format!(", p99 {:.1} ms", second.p99_us as f64 / 1e3);
        }
        *self = Self { shown_at: now, counts, ..*self };
        if self.is_terminal { self.overwrite(&text) } else { note(text) }
    }

    pub(super) fn clear(&self) {
        self.overwrite("");
    }

    pub(super) fn finish(&self, result: &Result<Trial, Failure>, slo: &Slo) {
        self.clear();
        let Ok(trial) = result else { return note("  broken off; cleaning up") };
        let latencies = trial.latency(self.latency).map_or(String::new(), |report| {
            format!(
                ", {} p50 {:.2} ms, p99 {:.2} ms",
                self.latency.name(),
                report.latency_ms(0.5),
                report.latency_ms(0.99)
            )
        });
        note(format!("  {}/s{latencies}: {}", grouped(trial.completed_rate().round() as u64), trial.verdict(slo)));
    }

    fn overwrite(&self, text: &str) {
        if self.is_terminal {
            // A write error cannot be reported anywhere else.
            let _ = write!(std::io::stderr(), "\r\x1b[K{text:.79}");
        }
    }
}

fn name(phase: Phase) -> &'static str {
    match phase {
        Phase::Joining => "joining",
        Phase::WarmingUp => "warming up",
        Phase::BuildingBacklog => "building backlog",
        Phase::DrainingBacklog => "draining backlog",
        Phase::Measuring => "running",
        Phase::Finishing => "finishing",
    }
}
