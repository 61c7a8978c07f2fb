//! The largest workload that one process takes on.

use super::Workload;
use super::records::{NUMBER_BYTES, Payload};

/// Bytes of a workload file or a driver file.
pub const FILE_BYTES_MAX: u64 = 1 << 20;
/// Unacknowledged bytes of all producers together. They fill their buffers whenever the rate is too high.
pub const BUFFERED_BYTES_MAX: usize = 4 << 30;
/// Records a second.
pub const RATE_MAX: u64 = 1_000_000_000;
/// One address has about this many ports for connections to one broker.
const CLIENTS_MAX: u64 = 25_000;
const PARTITIONS_MAX: u64 = 1_000_000;
/// The ledger has an entry for each group in each partition, and in it a number for each producer.
const READ_PARTITIONS_MAX: u64 = 10_000_000;
const LEDGER_NUMBERS_MAX: u64 = 200_000_000;
const RECORD_BYTES_MAX: u64 = 128 << 20;
const PAYLOAD_POOL_BYTES_MAX: u64 = 2 << 30;
/// The result has a row for each second.
const SECONDS_MAX: u64 = 7 * 24 * 3_600;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the workload has {found} {what}, and may have {min} to {max}; change {remedy}")]
pub struct OutOfRange {
    what: &'static str,
    found: u64,
    min: u64,
    max: u64,
    remedy: &'static str,
}

/// # Errors
/// The workload lacks something that it needs, or is too large.
pub fn check(workload: &Workload) -> Result<(), OutOfRange> {
    let Workload { topics, partitions, producers, groups, consumers, record_bytes, .. } = *workload;
    let product = |factors: &[usize]| factors.iter().fold(1_u64, |all, factor| all.saturating_mul(*factor as u64));
    let values = if let Payload::Random { count, .. } = workload.payload { count } else { 1 };
    let read_partitions = product(&[topics, partitions, groups]);
    let numbers = product(&[topics, partitions, groups, producers]);
    let pool_bytes = product(&[values, record_bytes]);
    let ranges = [
        ("topics", topics as u64, 1, CLIENTS_MAX, "--topics"),
        ("partitions", product(&[topics, partitions]), 1, PARTITIONS_MAX, "--partitions or --topics"),
        ("producers for each topic", producers as u64, 1, CLIENTS_MAX, "--producers"),
        ("groups", groups as u64, u64::from(workload.backlog_bytes > 0), CLIENTS_MAX, "--groups or --backlog"),
        ("consumers in each group", consumers as u64, u64::from(groups > 0), CLIENTS_MAX, "--consumers or --groups"),
        ("clients", workload.client_count() as u64, 1, CLIENTS_MAX, "--topics, --producers or --consumers"),
        ("partitions times groups", read_partitions, 0, READ_PARTITIONS_MAX, "--partitions or --groups"),
        ("partitions times groups times producers", numbers, 0, LEDGER_NUMBERS_MAX, "--partitions or --producers"),
        ("bytes in a record", record_bytes as u64, NUMBER_BYTES as u64, RECORD_BYTES_MAX, "--record-size"),
        ("bytes of payloads", pool_bytes, 1, PAYLOAD_POOL_BYTES_MAX, "randomizedPayloadPoolSize or --record-size"),
        ("records a second", workload.rate, 0, RATE_MAX, "--rate"),
        ("seconds of warm-up", workload.warm_up.as_secs(), 0, SECONDS_MAX, "--warm-up"),
        (
            "seconds",
            workload.duration.as_secs(),
            u64::from(workload.backlog_bytes == 0),
            SECONDS_MAX,
            "--duration or testDurationMinutes",
        ),
    ];
    for (what, found, min, max, remedy) in ranges {
        if !(min..=max).contains(&found) {
            return Err(OutOfRange { what, found, min, max, remedy });
        }
    }
    Ok(())
}
