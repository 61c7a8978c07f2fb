//! Connections to other brokers and to controllers.

pub(crate) mod access;
pub(crate) mod channel;
pub(crate) mod peer_queue;
pub(crate) mod peers;
pub(crate) mod retries;
