//! Microbenchmarks of the parts of the data path. They use no disk, no network and no system call but the clock.
//!
//! Each bench asserts its result once before it is timed, so that it never times a wrong result. README.md explains how
//! to run them and how to read the output.

mod group;
mod log;
mod metadata;
mod partition;
mod planner;
mod record;
mod ring;
mod samples;
mod wire;

use std::time::Duration;

use criterion::Criterion;

fn main() {
    // Short by default, so that all benches together take minutes. The command line can override this.
    let mut criterion = Criterion::default()
        .warm_up_time(Duration::from_millis(500))
        .measurement_time(Duration::from_secs(2))
        .without_plots()
        .configure_from_args();
    wire::benches(&mut criterion);
    record::benches(&mut criterion);
    partition::benches(&mut criterion);
    log::benches(&mut criterion);
    ring::benches(&mut criterion);
    metadata::benches(&mut criterion);
    group::benches(&mut criterion);
    planner::benches(&mut criterion);
    criterion.final_summary();
}
