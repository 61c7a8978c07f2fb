//! All trials of one cluster, and their summary for the terminal and the report.

use super::ledger::Audit;
use super::result::{Latency, Limit, Slo, Trial};
use super::search::{Next, Search};
use crate::comparison::QUANTILES;
use crate::run_file::Settings;

#[derive(Clone, Debug, Default)]
pub struct Outcome {
    pub name: String,
    /// Its address, and the settings of one broker.
    pub settings: Settings,
    pub search: Option<Search>,
    /// The trial at the given rate or at the capacity. Another may follow, at the other cluster's capacity.
    pub measured: Vec<Trial>,
    /// The trials on the way there.
    pub steps: Vec<Trial>,
    /// Of all trials, also the warm-up.
    pub audit: Audit,
}

impl Outcome {
    #[must_use]
    pub fn capacity(&self) -> Option<u64> {
        if let Next::Done(capacity) = self.search.as_ref()?.next { capacity } else { None }
    }

    /// The reason why the search ended, if it has.
    #[must_use]
    pub fn limit(&self) -> Option<Limit> {
        self.search.as_ref().filter(|search| matches!(search.next, Next::Done(_))).map(|search| search.limit)
    }

    /// The answer in sentences.
    #[must_use]
    pub fn conclusions(&self, slo: &Slo) -> Vec<String> {
        let name = &self.name;
        let mut lines: Vec<String> = self.limit().map(|limit| self.describe_capacity(limit, slo)).into_iter().collect();
        let verdict = |trial: &Trial| format!("{name} at {} records/s: {}.", grouped(trial.rate), trial.verdict(slo));
        lines.extend(self.measured.iter().map(verdict));
        let Audit { acknowledged, lost, duplicated, unread, expired } = self.audit;
        let unread = unread + expired;
        let unread = if unread > 0 { format!(", {} not read", grouped(unread)) } else { String::new() };
        let [acknowledged, lost, duplicated] = [acknowledged, lost, duplicated].map(grouped);
        lines.push(format!("{name}: {acknowledged} records checked, {lost} lost, {duplicated} duplicated{unread}."));
        lines
    }

    fn describe_capacity(&self, limit: Limit, slo: &Slo) -> String {
        let name = &self.name;
        let within = match slo.objectives.0.is_empty() {
            true => String::new(),
            false => format!(" within {} ({})", slo.objectives, slo.latency.name()),
        };
        let (at_least, reason) = match limit {
            Limit::Objectives => ("", "an objective was missed"),
            Limit::Throughput => ("", "the clients fell behind"),
            Limit::Generator => ("at least ", "the load generator was the limit"),
            Limit::MaxRate => ("at least ", "--max-rate ended the search"),
        };
        match self.measured.first() {
            None => format!("{name} held no rate{within}. At the lowest one, {reason}."),
            Some(trial) if !trial.missed(slo).is_empty() => format!("{name} held no rate{within}."),
            Some(trial) => format!(
                "{name} takes {at_least}{} records/s ({:.1} MB/s){within}. Above that, {reason}.",
                grouped(trial.rate),
                trial.published_bytes_rate() / 1e6
            ),
        }
    }
}

/// Compares two clusters at the same rate, in one sentence.
#[must_use]
pub fn comparison(outcomes: &[Outcome], slo: &Slo) -> Option<String> {
    let [first, second] = outcomes else { return None };
    let rate = first.measured.last()?.rate;
    let p99 = |outcome: &Outcome| {
        let latency = outcome.measured.last().filter(|trial| trial.rate == rate)?.latency(slo.latency)?;
        Some(format!("{:.2} ms on {}", latency.latency_ms(0.99), outcome.name))
    };
    Some(format!(
        "At {} records/s, the {} p99 is {} and {}.",
        grouped(rate),
        slo.latency.name(),
        p99(first)?,
        p99(second)?
    ))
}

/// A table with a column for each measured trial. The first row has the names of the clusters.
#[must_use]
pub fn figures(outcomes: &[Outcome]) -> Vec<Vec<String>> {
    let names = outcomes.iter().flat_map(|outcome| outcome.measured.iter().map(|_| outcome.name.clone()));
    let mut rows = vec![std::iter::once(String::new()).chain(names).collect()];
    let mut row = |label: &str, digits: usize, figure: &dyn Fn(&Trial) -> Option<f64>| {
        let figures: Vec<_> = outcomes.iter().flat_map(|outcome| &outcome.measured).map(figure).collect();
        let cell = |figure: &Option<f64>| match figure {
            None => "-".to_owned(),
            Some(figure) if digits == 0 => grouped(figure.round() as u64),
            Some(figure) => format!("{figure:.digits$}"),
        };
        if figures.iter().any(Option::is_some) {
            rows.push(std::iter::once(label.to_owned()).chain(figures.iter().map(cell)).collect());
        }
    };
    row("due, records/s", 0, &|trial| Some(trial.rate as f64));
    row("published, records/s", 0, &|trial| Some(trial.published_rate()));
    row("published, MB/s", 1, &|trial| Some(trial.published_bytes_rate() / 1e6));
    row("consumed, records/s", 0, &|trial| Some(trial.consumed_rate()));
    row("records due but not sent", 0, &|trial| Some(trial.totals.unsent as f64).filter(|count| *count > 0.0));
    row("records in a batch", 1, &|trial| Some(trial.batch_records()));
    for latency in Latency::ALL {
        let name = latency.name();
        for (label, quantile) in QUANTILES {
            row(&format!("{name} {label}"), 2, &|trial| Some(trial.latency(latency)?.latency_ms(*quantile)));
        }
        row(&format!("{name} p99 ms, worst second"), 2, &|trial| {
            trial.latency(latency)?;
            Some(trial.timeline.iter().map(|second| second[latency as usize].p99_us).max()? as f64 / 1e3)
        });
    }
    row("backlog built in, s", 1, &|trial| Some(trial.backlog?.build.as_secs_f64()));
    row("backlog drained in, s", 1, &|trial| Some(trial.backlog?.drain?.as_secs_f64()));
    row("generator: busiest thread, %", 0, &|trial| Some(trial.totals.busy? * 100.0));
    row("generator: own delay, p99 ms", 2, &|trial| Some(trial.totals.late.latency_ms(0.99)));
    rows
}

/// Writes a number with commas between its thousands.
#[must_use]
pub fn grouped(number: u64) -> String {
    if number < 1_000 { number.to_string() } else { format!("{},{:03}", grouped(number / 1_000), number % 1_000) }
}
