//! The durable state of share partitions.

mod message;

pub use message::{DeliveryState, Initialize, StateBatch, StateEpoch, StatePartition, StoredState, Summary, Write};
