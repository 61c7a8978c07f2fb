//! Writes the records of a log, and makes them durable.

pub(super) mod append;
pub(super) mod behind;
pub(super) mod direct_io;
pub(super) mod journaling;
pub(super) mod reserved_space;
pub(super) mod segment_end;
pub(super) mod sync;
pub(super) mod unsynced;
pub(super) mod write_out;
pub(super) mod writeback;
