//! Consumes as a member of a group, and commits its position in each partition.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use corelane_blocking_client::driver::Driver;
use corelane_blocking_client::reader::{GroupReader, ReadError};
use corelane_client::{ConsumerOptions, Destination, MemberOptions, StartOffset};

use super::{Consume, Printer, interrupt, note_unavailable};
use crate::records::print::Format;
use crate::support::coordinator::note_missing_replicas;
use crate::support::failure::Failure;
use crate::support::output::note;

/// The time allowed for the final commit and for leaving the group.
pub(super) const LEAVE_MS: u64 = 10_000;
/// The minimum number of heartbeats per session timeout.
const HEARTBEATS_IN_SESSION: u32 = 3;
const HEARTBEAT_INTERVAL_MS: u64 = 3_000;
/// A first assignment that takes longer is explained, except in Kafka's tool.
const SLOW_JOIN_MS: u64 = 15_000;

/// Reads until a limit is reached or a signal arrives, then commits and leaves the group.
pub(super) fn read(
    consume: &Consume,
    group: &str,
    topics: BTreeSet<String>,
    driver: &mut Driver,
    printer: &mut Printer<'_>,
) -> Result<(), Failure> {
    // The reader retries after a failed lookup.
    let _ = note_missing_replicas(driver, &Destination::Group(group.to_owned()));
    let interrupted = interrupt::watch(driver.waker()).map_err(|error| Failure::from(error).during("signals"))?;
    let member = match &consume.membership {
        Some(member) => MemberOptions { group: group.to_owned(), topics, ..member.clone() },
        None => {
            let mut member = MemberOptions::new(group, topics);
            member.instance_id.clone_from(&consume.group_instance_id);
            member.session_timeout_ms = consume.session_timeout_ms;
            let interval_ms = u64::from(consume.session_timeout_ms / HEARTBEATS_IN_SESSION).max(1);
            member.heartbeat_interval_ms = interval_ms.min(HEARTBEAT_INTERVAL_MS);
            member.assignors.clone_from(&consume.assignor);
            member
        }
    };
    let start = match (consume.from_beginning, consume.offset) {
        (true, _) => StartOffset::Earliest,
        // With a group, only a client property can set this.
        (_, Some(start)) => start,
        _ => StartOffset::Latest,
    };
    let options = ConsumerOptions { isolation: consume.isolation(), reset: Some(start), ..consume.fetching };
    let mut reader = GroupReader::new(member, options, start, driver.now());

    let outcome = read_on(consume, group, driver, &mut reader, printer, || interrupted.load(Ordering::Relaxed));
    let deadline = driver.now().plus_ms(LEAVE_MS);
    let left = reader.leave(driver, deadline);
    outcome?;
    left.map_err(|error| failure(group, &error))
}

fn failure(group: &str, error: &ReadError) -> Failure {
    match error {
        ReadError::Partition(..) => Failure::new(error.to_string()),
        ReadError::Member(_) => Failure::new(format!("group {group}: {error}")),
        ReadError::LeaveTimedOut => Failure::new(format!("group {group}: its coordinator does not answer"))
            .remedy("What was printed last may not be committed, and would then be read again."),
    }
}

fn read_on(
    consume: &Consume,
    group: &str,
    driver: &mut Driver,
    reader: &mut GroupReader,
    printer: &mut Printer<'_>,
    is_interrupted: impl Fn() -> bool,
) -> Result<(), Failure> {
    let mut last_record = driver.now();
    let gives_hints = !matches!(consume.format, Format::Console(_));
    let mut explains_at = gives_hints.then_some(last_record.plus_ms(SLOW_JOIN_MS));
    while printer.wants_more() && !is_interrupted() {
        reader.step(driver);
        let now = driver.now();
        explains_at.take_if(|_| reader.has_assignment());
        if let Some(batch) = reader.poll_batch().map_err(|error| failure(group, &error))? {
            last_record = now;
            let next = printer.print(&batch)?.unwrap_or(batch.batch.header().last_offset().plus(1));
            // Flush first, so that no offset is committed before its record is written.
            printer.flush()?;
            reader.consumed(&batch, next);
            continue;
        }
        let gives_up = consume.timeout_ms.map(|ms| last_record.plus_ms(ms));
        let is_over = gives_up.is_some_and(|at| at <= now);
        if explains_at.take_if(|at| is_over || *at <= now).is_some() {
            note(format!(
                "hint: group {group} has assigned no partitions yet. It may wait for other members, or its \
                 coordinator may lack replicas or disk space; see `corelane cluster status`."
            ));
        }
        if is_over || (consume.exit && reader.is_at_end(now)) {
            return Ok(());
        }
        std::iter::from_fn(|| reader.poll_unavailable()).for_each(note_unavailable);
        reader.wait(driver, gives_up.into_iter().chain(explains_at).min());
    }
    Ok(())
}
