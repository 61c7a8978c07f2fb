//! The length of a run: a number of records, a time, or whichever ends first.

use std::time::Duration;

use clap::Args;
use corelane_client::Unit;
use corelane_perf::report::Report;
use corelane_perf::run_file::Settings;

use super::sending::setting;
use crate::support::failure::Failure;
use crate::support::value_error::ValueError;

#[derive(Args, Debug)]
#[group(required = true, multiple = true)]
pub(super) struct LengthArguments {
    /// End after this many records.
    #[arg(long, alias = "messages", value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..))]
    num_records: Option<u64>,
    /// End this long after the first record, such as 30s or 5m.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    pub(super) duration: Option<Duration>,
}

impl LengthArguments {
    pub(super) fn records_max(&self) -> u64 {
        self.num_records.unwrap_or(u64::MAX)
    }

    /// These arguments, for the result file.
    pub(super) fn settings(&self) -> Settings {
        let records = self.num_records.map(|count| setting("num-records", count));
        records.into_iter().chain(self.duration.map(|time| setting("duration", format!("{time:?}")))).collect()
    }

    /// Fails if the time ran out during the warm-up. An empty report would meet every latency objective.
    pub(super) fn check_measured(&self, report: &Report) -> Result<(), Failure> {
        if self.duration.is_some() && report.is_empty() {
            return Err(Failure::new("the run ended before a record was measured")
                .remedy("Use a longer --duration, or fewer --warmup-records."));
        }
        Ok(())
    }
}

fn parse_duration(text: &str) -> Result<Duration, ValueError> {
    match Unit::Milliseconds.parse(text).map_err(|error| ValueError::Other(error.into()))? {
        0 => Err(ValueError::Expected("a time above 0, such as 30s")),
        ms => Ok(Duration::from_millis(ms)),
    }
}
