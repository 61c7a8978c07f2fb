//! The lines that wait for the writer.
//!
//! Anybody can cause failures and logins. So only the first ones of a period get lines, and the rest become sums. They
//! also have memory of their own, and cannot displace a change. A line that finds no memory becomes part of a gap.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use corelane_core::limits::{
    AUDIT_ATTEMPT_BYTES_MAX, AUDIT_ATTEMPTS_MAX, AUDIT_CHANGE_BYTES_MAX, AUDIT_PERIOD_MS, AUDIT_SUMS_MAX,
};

use crate::entry::{Actor, Entry, GAP, Line};

#[derive(Default)]
pub(crate) struct Backlog {
    lines: VecDeque<Line>,
    change_bytes: usize,
    attempt_bytes: usize,
    period: Option<Period>,
    /// The entries of all gaps.
    pub(crate) lost: u64,
    /// The writer has a line, or has not synced one.
    pub(crate) has_unwritten: bool,
}

/// The failures and logins of a few seconds.
struct Period {
    ends_at: Instant,
    lines: usize,
    /// By client, action and result.
    sums: BTreeMap<(Option<Actor>, &'static str, &'static str), u64>,
}

impl Backlog {
    pub(crate) fn push(&mut self, line: Line, now: Instant) {
        if line.entry.is_change() {
            return self.enqueue(line);
        }
        self.end_period_if_due(now);
        let ends_at = now + Duration::from_millis(AUDIT_PERIOD_MS);
        let period = self.period.get_or_insert_with(|| Period { ends_at, lines: 0, sums: BTreeMap::new() });
        if period.lines < AUDIT_ATTEMPTS_MAX {
            period.lines += 1;
            return self.enqueue(line);
        }
        let mut key = (line.actor.as_deref().map(Actor::without_client), line.entry.action, line.entry.result);
        // Actions and results are few.
        if period.sums.len() >= AUDIT_SUMS_MAX && !period.sums.contains_key(&key) {
            key.0 = None;
        }
        *period.sums.entry(key).or_default() += 1;
    }

    pub(crate) fn pop(&mut self, now: Instant) -> Option<Line> {
        self.end_period_if_due(now);
        let line = self.lines.pop_front()?;
        if line.entry.action != GAP {
            *self.memory_of(&line).0 -= line.bytes();
        }
        Some(line)
    }

    /// Notes that the writer has synced its lines. Returns false if there are new ones.
    pub(crate) fn rest(&mut self) -> bool {
        self.has_unwritten = !self.lines.is_empty();
        if !self.has_unwritten {
            self.lines.shrink_to(AUDIT_ATTEMPTS_MAX);
        }
        !self.has_unwritten
    }

    pub(crate) fn next_sums_at(&self) -> Option<Instant> {
        self.period.as_ref().map(|period| period.ends_at)
    }

    pub(crate) fn end_period(&mut self) {
        for ((actor, action, result), count) in self.period.take().into_iter().flat_map(|period| period.sums) {
            let line = Line::now(actor.map(Arc::new), Entry::new(action, "").failed(result));
            self.enqueue(line.counting(count));
        }
    }

    /// A gap needs no memory of the bounds: a line that has some lies between any two.
    pub(crate) fn mark_gap(&mut self, count: u64) {
        if count == 0 {
            return;
        }
        self.lost += count;
        self.has_unwritten = true;
        match self.lines.back_mut().filter(|last| last.entry.action == GAP).and_then(|gap| gap.count.as_mut()) {
            Some(so_far) => *so_far += count,
            None => self.lines.push_back(Line::now(None, Entry::new(GAP, "").failed("LOST")).counting(count)),
        }
    }

    fn end_period_if_due(&mut self, now: Instant) {
        if self.next_sums_at().is_some_and(|at| at <= now) {
            self.end_period();
        }
    }

    fn enqueue(&mut self, line: Line) {
        let (used_bytes, bytes_max) = self.memory_of(&line);
        if *used_bytes + line.bytes() > bytes_max {
            return self.mark_gap(line.count.unwrap_or(1));
        }
        *used_bytes += line.bytes();
        self.has_unwritten = true;
        self.lines.push_back(line);
    }

    fn memory_of(&mut self, line: &Line) -> (&mut usize, usize) {
        match line.entry.is_change() {
            true => (&mut self.change_bytes, AUDIT_CHANGE_BYTES_MAX),
            false => (&mut self.attempt_bytes, AUDIT_ATTEMPT_BYTES_MAX),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PERIOD: Duration = Duration::from_millis(AUDIT_PERIOD_MS);

    fn of(user: usize, entry: Entry) -> Line {
        Line::now(Some(Arc::new(Actor::new(Some(&user.to_string()), None, None))), entry)
    }

    fn change() -> Line {
        of(0, Entry::new("delete topic", "t").values(Some(&"x".repeat(4_000)), None))
    }

    fn failure(user: usize) -> Line {
        of(user, change().entry.failed("TOPIC_AUTHORIZATION_FAILED"))
    }

    fn drain(backlog: &mut Backlog, now: Instant) -> Vec<Line> {
        let lines = Vec::from_iter(std::iter::from_fn(|| backlog.pop(now)));
        assert_eq!((backlog.change_bytes, backlog.attempt_bytes), (0, 0));
        lines
    }

    fn total<'a>(lines: impl IntoIterator<Item = &'a Line>) -> usize {
        lines.into_iter().map(|line| line.count.unwrap_or(1) as usize).sum()
    }

    #[test]
    fn a_flood_of_failures_becomes_sums_that_add_up() {
        let mut backlog = Backlog::default();
        let now = Instant::now();
        (0..10_000).for_each(|index| backlog.push(failure(if index % 2 == 0 { 0 } else { index }), now));
        assert_eq!(drain(&mut backlog, now).len(), AUDIT_ATTEMPTS_MAX);
        let sums = drain(&mut backlog, now + PERIOD);
        assert_eq!((sums.len(), total(&sums)), (AUDIT_SUMS_MAX + 1, 10_000 - AUDIT_ATTEMPTS_MAX));
        let of_first = sums.iter().filter(|it| it.actor == failure(0).actor);
        assert_eq!(total(of_first), 5_000 - AUDIT_ATTEMPTS_MAX / 2);
        assert_eq!((backlog.lost, backlog.next_sums_at()), (0, None));
    }

    #[test]
    fn failures_take_no_memory_of_changes_while_the_writer_stands_still() {
        let mut backlog = Backlog::default();
        let mut now = Instant::now();
        for _ in 0..100 {
            (0..AUDIT_ATTEMPTS_MAX).for_each(|user| backlog.push(failure(user), now));
            now += PERIOD;
        }
        assert!(backlog.lost > 0);
        let fitting = AUDIT_CHANGE_BYTES_MAX / change().bytes();
        (0..fitting).for_each(|_| backlog.push(change(), now));
        assert_eq!(drain(&mut backlog, now).iter().filter(|it| it.entry.is_change()).count(), fitting);
    }

    #[test]
    fn a_gap_stands_where_its_entries_are_missing() {
        let mut backlog = Backlog::default();
        let now = Instant::now();
        let fitting = AUDIT_CHANGE_BYTES_MAX / change().bytes();
        (0..fitting + 7).for_each(|_| backlog.push(change(), now));
        backlog.pop(now).unwrap();
        (0..3).for_each(|_| backlog.push(change(), now));
        let lines = drain(&mut backlog, now);
        let end = Vec::from_iter(lines[fitting - 2..].iter().map(|it| (it.entry.action, it.count)));
        assert_eq!(end, [("delete topic", None), (GAP, Some(7)), ("delete topic", None), (GAP, Some(2))]);
        assert_eq!(backlog.lost, 9);
    }
}
