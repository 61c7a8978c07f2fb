//! Streams groups.

mod durable;

pub(super) use self::durable::DurableMembers;
