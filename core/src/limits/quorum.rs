//! Waits of the metadata quorum after mistakes and on slow disks.

/// The election timeout doubles after each candidacy that leads to no commit, at most so many times.
pub const ELECTION_TIMEOUT_DOUBLINGS_MAX: u32 = 3;

/// Time without a leader after which a voter looks for the others at all addresses that it knows.
pub const MOVED_VOTER_SEARCH_MS: u64 = 5_000;

/// Time for which an observer looks for another leader than one that lacks committed records.
pub const FALSE_LEADER_WAIT_MS_MAX: u64 = 30_000;

/// Fetch timeouts after which a leader of an earlier epoch must have a majority.
pub const OTHER_LEADER_FETCH_TIMEOUTS: u64 = 4;

/// Fetch timeouts for the first batch of an epoch. It takes three syncs, because `leader-epoch-checkpoint` changes too.
pub const EPOCH_OPENING_FETCH_TIMEOUTS: u64 = 2;

const _: () =
    assert!(3 * EPOCH_OPENING_FETCH_TIMEOUTS < 2 * OTHER_LEADER_FETCH_TIMEOUTS, "a lone leader resigns first");

/// Time for which the only voter listens for another leader before it serves. By default, that one announces itself
/// every second.
pub const OTHER_LEADER_WAIT_MS: u64 = 1_250;
