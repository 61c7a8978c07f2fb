//! Result handling that all loads share: objectives, result files and HTML pages.

use std::fs;
use std::io::IsTerminal;
use std::path::{Path, PathBuf};

use clap::Args;
use corelane_blocking_client::driver::Cluster;
use corelane_perf::comparison::QUANTILES;
use corelane_perf::report::Report;
use corelane_perf::run_file::{Run, Settings};
use corelane_perf::slo::{Measured, Objectives};
use corelane_perf::{hgrm, html};
use hdrhistogram::Histogram;
use serde::Serialize;

use crate::cluster::configs;
use crate::support::admin::Admin;
use crate::support::failure::Failure;
use crate::support::output::note;

/// The objectives of a run and its output files.
#[derive(Args, Debug)]
pub(super) struct OutcomeArguments {
    /// Objectives, such as 'p99<5ms,p99.9<20ms,throughput>100MB/s'; the exit status is 1 if one is missed. The metrics
    /// are pNN, avg and max in us, ms or s, and throughput in MB/s, MiB/s or records/s.
    #[arg(long, value_name = "OBJECTIVES")]
    slo: Option<Objectives>,
    /// Save the run to this file for `corelane perf compare`, with the machine, the load's options and the broker's
    /// settings.
    #[arg(long, value_name = "FILE")]
    result: Option<PathBuf>,
    /// Write an HTML page with tables and plots to this file.
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
    /// Print progress on the standard error even if it is not a terminal.
    #[arg(long)]
    progress: bool,
}

impl OutcomeArguments {
    pub(super) fn shows_progress(&self) -> bool {
        self.progress || std::io::stderr().is_terminal()
    }

    /// Objectives are not met by a run that lacks records, under any name.
    pub(super) fn has_objectives(&self) -> bool {
        self.slo.is_some()
    }

    /// Tells a watching user that part of the latency is the producer's own wait.
    pub(super) fn explain_linger(&self, linger_ms: u64) {
        if linger_ms > 0 && self.shows_progress() {
            note(format!(
                "Latencies include up to {linger_ms} ms in which a batch waits for more records. \
                 --linger-ms 0 leaves that out."
            ));
        }
    }

    /// Writes the result file and the HTML page, if requested.
    pub(super) fn keep(&self, mut run: Run, settings: Settings, cluster: &Cluster) -> Result<(), Failure> {
        if self.result.is_none() && self.html.is_none() {
            return Ok(());
        }
        run.settings = settings;
        run.settings.extend(self.slo.as_ref().map(|slo| (Objectives::SETTING.to_owned(), slo.to_string())));
        run.broker = cluster.client.bootstrap.first().map(ToString::to_string).unwrap_or_default();
        run.broker_settings = match configs::broker_settings(&mut Admin::new(cluster.driver())) {
            Ok(settings) => settings,
            Err(failure) => {
                note(format!("what the broker is set to is not kept: {}", failure));
                Settings::new()
            }
        };
        if let Some(path) = &self.result {
            write_file(path, &run.encode())?;
        }
        if let Some(path) = &self.html {
            write_file(path, html::page(&format!("corelane perf {}", run.load), &[("run", &run)]).as_bytes())?;
        }
        Ok(())
    }

    /// Fails with every objective that was missed.
    pub(super) fn check(&self, run: &impl Measured) -> Result<(), Failure> {
        let missed = self.slo.as_ref().map(|objectives| objectives.missed(run)).unwrap_or_default();
        if missed.is_empty() {
            return Ok(());
        }
        let lines: Vec<String> = missed.iter().map(ToString::to_string).collect();
        Err(Failure::new(lines.join("\n")))
    }
}

/// Writes a file. The error includes its path.
pub(super) fn write_file(path: &Path, bytes: &[u8]) -> Result<(), Failure> {
    fs::write(path, bytes).map_err(|error| Failure::from(error).during(&path.display().to_string()))
}

/// The output file for latencies.
#[derive(Args, Debug)]
pub(super) struct HgrmArguments {
    /// Write the latencies to this file, in milliseconds, in the format of HdrHistogram's plotters.
    #[arg(long, value_name = "FILE")]
    hgrm: Option<PathBuf>,
}

impl HgrmArguments {
    pub(super) fn write(&self, latency_us: &Histogram<u64>) -> Result<(), Failure> {
        self.hgrm.as_ref().map_or(Ok(()), |path| write_file(path, hgrm::write(latency_us).as_bytes()))
    }
}

/// A report as JSON, with stable names; latencies in milliseconds.
#[derive(Serialize)]
pub(super) struct JsonReport<'a> {
    topic: &'a str,
    records: u64,
    bytes: u64,
    seconds: f64,
    avg_ms: f64,
    p50_ms: f64,
    p95_ms: f64,
    p99_ms: f64,
    p999_ms: f64,
    p9999_ms: f64,
    max_ms: f64,
}

impl<'a> JsonReport<'a> {
    pub(super) fn line(topic: &'a str, report: &Report) -> std::io::Result<String> {
        let ms = |quantile| report.latency_ms(quantile);
        let json = JsonReport {
            topic,
            records: report.records,
            bytes: report.bytes,
            seconds: report.seconds,
            avg_ms: report.mean_ms(),
            p50_ms: ms(0.5),
            p95_ms: ms(0.95),
            p99_ms: ms(0.99),
            p999_ms: ms(0.999),
            p9999_ms: ms(0.9999),
            max_ms: ms(1.0),
        };
        serde_json::to_string(&json).map_err(std::io::Error::other)
    }
}

/// Every quantile on one line.
pub(super) fn quantiles(report: &Report) -> String {
    let each = QUANTILES.iter().map(|(name, quantile)| {
        let name = name.trim_end_matches(" ms");
        let ordinal = name.strip_prefix('p').map_or(name.to_owned(), |number| format!("{number}th"));
        format!("{:.3} ms {ordinal}", report.latency_ms(*quantile))
    });
    each.collect::<Vec<_>>().join(", ")
}
