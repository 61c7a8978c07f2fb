//! The counters of the share partitions of one shard.

/// The counts since the start of the process.
#[derive(Clone, Copy, Debug, Default)]
pub struct ShareCounts {
    /// Confirmed acknowledgements of offsets, by the number of their type.
    pub acknowledged: [u64; 5],
    /// Offsets whose lock ran out.
    pub lock_timeouts: u64,
    /// Writes to share coordinators.
    pub state_writes: u64,
    pub failed_state_writes: u64,
}

/// The counts, and the sizes of the moment.
#[derive(Clone, Copy, Debug, Default)]
pub struct ShareReport {
    pub counts: ShareCounts,
    /// Share partitions in memory.
    pub partitions: usize,
    /// Their ranges, with each locked offset as one.
    pub ranges: u64,
    /// ShareFetch requests that wait for records.
    pub waiting_fetches: usize,
    /// The sessions of the node. Only shard 0 reports them.
    pub sessions: usize,
    /// The partitions in those sessions.
    pub session_partitions: usize,
}
