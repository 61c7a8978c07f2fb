//! The size and the free space of a node's disks.

use corelane_core::limits::{
    BALANCE_DISK_MARGIN_PERCENT, BALANCE_DISK_PERCENT_MAX, DISK_WARNING_PERCENT, MOVE_MARGIN_BYTES,
    PLAN_FREE_DISK_PARTS,
};

/// The bytes that copies may take on a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Room {
    pub sum_bytes: u64,
    /// The most on any one disk.
    pub disk_bytes: u64,
    pub space: Space,
}

/// The sums of a node's disks. All are 0 if the node does not tell them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Space {
    pub total_bytes: u64,
    /// With the logs that must leave cordoned disks, so it may exceed the total.
    pub used_bytes: u64,
    pub floor_bytes: u64,
}

impl Room {
    #[must_use]
    pub const fn of_one_disk(bytes: u64) -> Self {
        Self { sum_bytes: bytes, disk_bytes: bytes, space: Space { total_bytes: 0, used_bytes: 0, floor_bytes: 0 } }
    }

    /// A disk that is nearly full still gives half of its free space to a removal, but stays above its floor.
    pub fn add_disk(&mut self, total_bytes: u64, usable_bytes: u64, floor_bytes: u64) {
        let spare_bytes = (total_bytes / PLAN_FREE_DISK_PARTS).min(usable_bytes / 2);
        let bytes = usable_bytes.saturating_sub(spare_bytes.max(floor_bytes.saturating_add(MOVE_MARGIN_BYTES)));
        let space = Space { total_bytes, used_bytes: total_bytes.saturating_sub(usable_bytes), floor_bytes };
        self.include(Self { space, ..Self::of_one_disk(bytes) });
    }

    /// Adds other disks of the same node.
    pub fn include(&mut self, other: Self) {
        self.sum_bytes = self.sum_bytes.saturating_add(other.sum_bytes);
        self.disk_bytes = self.disk_bytes.max(other.disk_bytes);
        self.space.add(other.space);
    }

    /// The same disks, when they take no copies.
    #[must_use]
    pub fn closed(self) -> Self {
        Self { space: self.space, ..Self::default() }
    }

    /// Whether one more replica of this size fits.
    #[must_use]
    pub fn fits(self, bytes: u64) -> bool {
        bytes <= self.sum_bytes.min(self.disk_bytes)
    }

    /// Disks of the same size whose free space limits no plan.
    #[must_use]
    pub fn unlimited(self) -> Self {
        Self { sum_bytes: u64::MAX, disk_bytes: u64::MAX, ..self.without_ceiling() }
    }

    /// The same free space, all of which a balance may use.
    #[must_use]
    pub fn without_ceiling(self) -> Self {
        Self { space: Space { total_bytes: self.space.total_bytes, ..Space::default() }, ..self }
    }
}

impl Space {
    pub(super) fn add(&mut self, other: Self) {
        self.total_bytes = self.total_bytes.saturating_add(other.total_bytes);
        self.used_bytes = self.used_bytes.saturating_add(other.used_bytes);
        self.floor_bytes = self.floor_bytes.saturating_add(other.floor_bytes);
    }

    pub(super) fn margin_bytes(self) -> u64 {
        self.total_bytes / 100 * BALANCE_DISK_MARGIN_PERCENT
    }

    /// The used bytes from which the health report warns.
    fn warning_bytes(self) -> u64 {
        self.near_floor_bytes().min(self.total_bytes / 100 * DISK_WARNING_PERCENT)
    }

    fn near_floor_bytes(self) -> u64 {
        self.total_bytes.saturating_sub(self.floor_bytes.saturating_mul(2))
    }

    /// The most bytes of replicas that leave a margin to the warning, on a node that has `bytes` now.
    pub(super) fn replica_bytes_below_warning(self, bytes: u64) -> u64 {
        bytes.saturating_add(self.warning_bytes()).saturating_sub(self.used_bytes.saturating_add(self.margin_bytes()))
    }

    /// The most bytes of replicas that a balance leaves on a node that has `bytes` now. It is lower than that only if
    /// the health report warns of the disks.
    pub(super) fn replica_bytes_max(self, bytes: u64, cluster: Self) -> u64 {
        let percent_bytes = self.total_bytes / 100;
        if percent_bytes == 0 {
            return u64::MAX;
        }
        let usual_percent = (cluster.used_bytes / (cluster.total_bytes / 100).max(1)).min(100);
        let percent =
            (usual_percent + BALANCE_DISK_MARGIN_PERCENT).clamp(BALANCE_DISK_PERCENT_MAX, DISK_WARNING_PERCENT);
        let ceiling = (percent_bytes * percent).min(self.near_floor_bytes().saturating_sub(self.margin_bytes()));
        if self.used_bytes >= self.warning_bytes() {
            return bytes.saturating_sub(self.used_bytes - ceiling);
        }
        bytes.saturating_add(ceiling.saturating_sub(self.used_bytes))
    }
}
