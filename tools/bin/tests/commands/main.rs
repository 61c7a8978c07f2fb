//! Tests that run the `corelane` program. They share one binary, so they are linked once and run in parallel.

mod administration;
mod check;
mod command_line;
mod format;
mod help;
mod kafka_tools;
mod log_dump;
mod perf;
mod perf_duration;
mod perf_sink;
mod short_forms;
mod support;
