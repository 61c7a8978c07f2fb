//! The links between machines: what is cut, what is slow, and which machines have no power.
//!
//! A test client has no machine. Its connections have no faults, as it stands for clients everywhere.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// From one machine to another.
pub(super) type Direction = (IpAddr, IpAddr);

#[derive(Default)]
pub(super) struct Links {
    cut: BTreeSet<Direction>,
    delays_ns: BTreeMap<Direction, u64>,
    without_power: BTreeSet<IpAddr>,
}

impl Links {
    pub(super) fn cut(&mut self, direction: Direction) {
        self.cut.insert(direction);
    }

    pub(super) fn delay(&mut self, direction: Direction, delay_ns: u64) {
        self.delays_ns.insert(direction, delay_ns);
    }

    pub(super) fn heal(&mut self, direction: Direction) {
        self.cut.remove(&direction);
        self.delays_ns.remove(&direction);
    }

    pub(super) fn heal_all(&mut self) {
        self.cut.clear();
        self.delays_ns.clear();
    }

    pub(super) fn set_power(&mut self, machine: IpAddr, has_power: bool) {
        if has_power {
            self.without_power.remove(&machine);
        } else {
            self.without_power.insert(machine);
        }
    }

    /// Whether something that one machine sends reaches the other now.
    pub(super) fn let_pass(&self, direction: Option<Direction>) -> bool {
        direction.is_none_or(|(from, to)| !self.cut.contains(&(from, to)) && !self.without_power.contains(&to))
    }

    /// Time on the way in addition to the usual.
    pub(super) fn delay_ns(&self, direction: Option<Direction>) -> u64 {
        direction.and_then(|direction| self.delays_ns.get(&direction).copied()).unwrap_or(0)
    }
}
