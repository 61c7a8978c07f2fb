//! The search for the highest rate that holds: double the rate, bisect, then confirm it for the whole duration.

use super::result::Limit;

/// The search ends when the lowest rate that failed is within this factor of the highest that held.
const PRECISION: f64 = 1.06;
/// The search gives up below this many records a second.
const RATE_MIN: u64 = 100;
/// Each failed confirmation lowers the rate by the next of these factors. After the last, no rate is found.
const RETREATS: [f64; 5] = [0.9, 0.8, 0.7, 0.5, 0.25];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// A short trial.
    Step(u64),
    /// A trial of the whole duration.
    Confirm(u64),
    /// The capacity, if any rate held.
    Done(Option<u64>),
}

#[derive(Clone, Debug)]
pub struct Search {
    pub next: Next,
    /// The reason for the lowest rate that failed.
    pub limit: Limit,
    rate_max: u64,
    held: Option<u64>,
    failed: Option<u64>,
    is_repeating: bool,
    retreats: usize,
}

impl Search {
    #[must_use]
    pub fn new(first_rate: u64, rate_max: u64) -> Self {
        let next = Next::Step(first_rate.min(rate_max));
        Self { next, limit: Limit::MaxRate, rate_max, held: None, failed: None, is_repeating: false, retreats: 0 }
    }

    /// Takes the result of the trial that [`next`](Self::next) asked for: why it failed, and the rate that it reached.
    pub fn observe(&mut self, limit: Option<Limit>, completed_rate: f64) {
        let is_repeating = std::mem::take(&mut self.is_repeating);
        match (self.next, limit) {
            (Next::Done(_), _) => {}
            (Next::Confirm(rate), None) => self.next = Next::Done(Some(rate)),
            (Next::Confirm(rate), Some(limit)) => {
                let lower =
                    |factor| Next::Confirm(rounded(completed_rate.clamp(rate as f64 / 2.0, rate as f64) * factor));
                self.next = RETREATS.get(self.retreats).map_or(Next::Done(None), lower);
                self.retreats += 1;
                self.limit = limit;
            }
            (Next::Step(rate), None) => {
                self.held = Some(rate);
                self.next = self.narrow(completed_rate);
            }
            // One hiccup must not cap the search. A clear overload needs no second look.
            (Next::Step(rate), Some(_)) if !is_repeating && completed_rate > 0.8 * rate as f64 => {
                self.is_repeating = true
            }
            (Next::Step(rate), Some(limit)) => {
                self.failed = Some(rate);
                self.limit = limit;
                self.next = self.narrow(completed_rate);
            }
        }
    }

    fn narrow(&self, completed_rate: f64) -> Next {
        match (self.held, self.failed) {
            (Some(held), None) if held < self.rate_max => Next::Step((2 * held).min(self.rate_max)),
            (Some(held), Some(failed)) if failed as f64 > held as f64 * PRECISION && failed > held + 1 => {
                Next::Step(rounded((held as f64 * failed as f64).sqrt()))
            }
            (Some(held), _) => Next::Confirm(held),
            (None, Some(failed)) if failed > RATE_MIN => {
                Next::Step(rounded(completed_rate.min(failed as f64) / 3.0).max(RATE_MIN))
            }
            (None, _) => Next::Done(None),
        }
    }
}

/// Rounds to three digits, and to at least 1.
fn rounded(rate: f64) -> u64 {
    let unit = 10_u64.pow((rate as u64).max(100).ilog10() - 2);
    ((rate / unit as f64).round() as u64 * unit).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn find(first_rate: u64, mut holds: impl FnMut(Next, u64) -> bool) -> (Option<u64>, Limit) {
        let mut search = Search::new(first_rate, 5_000_000);
        for _ in 0..50 {
            match search.next {
                Next::Done(capacity) => return (capacity, search.limit),
                next @ (Next::Step(rate) | Next::Confirm(rate)) => {
                    search.observe((!holds(next, rate)).then_some(Limit::Objectives), rate as f64);
                }
            }
        }
        panic!("the search does not end: {search:?}");
    }

    #[test]
    fn the_capacity_is_found_from_below_and_from_above() {
        for capacity in [100, 101, 777, 10_000, 123_456, 4_999_999] {
            for first_rate in [1, 10_000, 10_000_000] {
                let found = find(first_rate, |_, rate| rate <= capacity).0.unwrap();
                assert!(found <= capacity && found as f64 * PRECISION >= capacity as f64, "{found} for {capacity}");
            }
        }
        assert_eq!(find(1, |_, rate| rate <= 5).0, Some(5));
        assert_eq!(find(10_000, |_, _| true), (Some(5_000_000), Limit::MaxRate));
        assert_eq!(find(10_000, |_, _| false), (None, Limit::Objectives));
    }

    #[test]
    fn one_hiccup_is_forgiven() {
        let mut is_first = true;
        assert_eq!(find(1_000, |_, rate| !std::mem::take(&mut is_first) && rate <= 8_000).0, Some(8_000));
    }

    #[test]
    fn only_a_confirmed_rate_counts() {
        let holds = |long| move |next, rate| rate <= if matches!(next, Next::Step(_)) { 8_000 } else { long };
        assert_eq!(find(1_000, holds(7_500)).0, Some(7_200));
        assert_eq!(find(1_000, holds(0)).0, None);
    }
}
