//! Compares the results and settings of two runs.

use crate::report::Report;
use crate::run_file::{Run, Settings};
use crate::slo::Measured;

/// Equal runs differ by a few percent, so a smaller change gets no verdict.
const NOISE: f64 = 0.05;
/// The figure for the length of a run, which is neither good nor bad.
const RECORDS: &str = "records";

/// One measurement of both runs.
#[derive(Clone, Debug, PartialEq)]
pub struct Figure {
    /// The name, with the unit.
    pub name: &'static str,
    pub first: f64,
    pub second: f64,
    /// Lower is better.
    pub is_cost: bool,
}

impl Figure {
    /// The second value divided by the first. `None` if the first is zero.
    #[must_use]
    pub fn ratio(&self) -> Option<f64> {
        (self.first > 0.0).then(|| self.second / self.first)
    }

    /// Whether the second run is worse by more than noise.
    #[must_use]
    pub fn is_worse(&self) -> bool {
        let loss = self.ratio().map_or(0.0, |ratio| if self.is_cost { ratio - 1.0 } else { 1.0 - ratio });
        self.name != RECORDS && loss > NOISE
    }
}

/// A setting that differs between two runs: its name and both values.
pub type Difference = (String, Option<String>, Option<String>);

#[derive(Clone, Debug)]
pub struct Comparison {
    pub figures: Vec<Figure>,
    /// The settings and host facts that differ.
    pub differences: Vec<Difference>,
}

/// Compares two runs, by their steady state if they had a warm-up.
#[must_use]
pub fn compare(first: &Run, second: &Run) -> Comparison {
    let figure = |name, is_cost, of: &dyn Fn(&Report) -> f64| {
        let (first, second) = (of(first.counted()), of(second.counted()));
        Figure { name, first, second, is_cost }
    };
    let mut figures = vec![
        figure(RECORDS, false, &|report| report.records as f64),
        figure("records/s", false, &Measured::records_rate),
        figure("MB/s", false, &Report::megabytes_rate),
    ];
    if !first.counted().latency_us.is_empty() && !second.counted().latency_us.is_empty() {
        figures.push(figure("avg ms", true, &Report::mean_ms));
        for (name, quantile) in QUANTILES {
            figures.push(figure(name, true, &|report| report.latency_ms(*quantile)));
        }
    }
    let host = |run: &Run| {
        vec![
            ("kernel".to_owned(), run.host.kernel.clone()),
            ("processor".to_owned(), run.host.processor.clone()),
            ("processors".to_owned(), run.host.processors.to_string()),
            ("memory".to_owned(), run.host.memory_bytes.to_string()),
        ]
    };
    let kind = |run: &Run| {
        vec![
            ("load".to_owned(), run.load.clone()),
            ("version".to_owned(), run.version.clone()),
            ("broker".to_owned(), run.broker.clone()),
        ]
    };
    let broker = |run: &Run| -> Settings {
        run.broker_settings.iter().map(|(name, value)| (format!("broker {name}"), value.clone())).collect()
    };
    let mut differences = differences_of(&kind(first), &kind(second));
    differences.extend(differences_of(&first.settings, &second.settings));
    differences.extend(differences_of(&broker(first), &broker(second)));
    differences.extend(differences_of(&host(first), &host(second)));
    Comparison { figures, differences }
}

/// The reported quantiles, with their labels.
pub const QUANTILES: &[(&str, f64)] =
    &[("p50 ms", 0.5), ("p95 ms", 0.95), ("p99 ms", 0.99), ("p99.9 ms", 0.999), ("p99.99 ms", 0.9999), ("max ms", 1.0)];

fn differences_of(first: &Settings, second: &Settings) -> Vec<Difference> {
    let value = |settings: &Settings, name: &str| {
        settings.iter().find(|(found, _)| found == name).map(|(_, value)| value.clone())
    };
    let mut names: Vec<&String> = first.iter().chain(second).map(|(name, _)| name).collect();
    let mut seen = std::collections::BTreeSet::new();
    names.retain(|name| seen.insert(*name));
    names
        .into_iter()
        .map(|name| (name.clone(), value(first, name), value(second, name)))
        .filter(|(_, first, second)| first != second)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run_file::tests::sample;

    #[test]
    fn only_a_change_beyond_noise_is_worse() {
        let is_worse = |name, second, is_cost| Figure { name, first: 1.0, second, is_cost }.is_worse();
        assert_eq!([0.9, 0.996, 1.1].map(|second| is_worse("MB/s", second, false)), [true, false, false]);
        assert_eq!([0.9, 1.004, 1.1].map(|second| is_worse("p50 ms", second, true)), [false, false, true]);
        assert!(!is_worse(RECORDS, 0.5, false));
    }

    #[test]
    fn figures_are_set_side_by_side_with_what_else_differs() {
        let (first, mut second) = (sample(1), sample(2));
        second.settings.push(("linger.ms".to_owned(), "5".to_owned()));
        let Comparison { figures, differences } = compare(&first, &second);
        let figure = |name: &str| figures.iter().find(|figure| figure.name == name).unwrap();
        assert_eq!(figure("records/s").ratio(), Some(1.0));
        let p50 = figure("p50 ms");
        assert!(p50.is_cost && (p50.ratio().unwrap() - 2.0).abs() < 0.01, "{p50:?}");
        assert_eq!(
            differences,
            [
                ("linger.ms".to_owned(), None, Some("5".to_owned())),
                ("broker num.partitions".to_owned(), Some("1".to_owned()), Some("2".to_owned())),
            ]
        );
    }

    #[test]
    fn a_load_without_latencies_is_compared_by_its_rates() {
        let mut first = sample(1);
        first.steady = None;
        first.total.latency_us.reset();
        let names: Vec<&str> = compare(&first, &sample(1)).figures.iter().map(|figure| figure.name).collect();
        assert_eq!(names, ["records", "records/s", "MB/s"]);
    }
}
