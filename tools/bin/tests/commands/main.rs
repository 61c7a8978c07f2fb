//! Tests that run the `corelane` program. They share one binary, so they are linked once and run in parallel.

mod administration;
mod check;
mod command_line;
mod format;
mod kafka_tools;
mod log_dump;
mod perf;
mod perf_sink;
mod support;
