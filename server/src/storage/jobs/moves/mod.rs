//! Moves a log to another data directory. `docs/internals/disk-moves.md` has the steps, and the state after each.

pub(super) mod copy;
pub(super) mod switch;
pub(super) mod table;
