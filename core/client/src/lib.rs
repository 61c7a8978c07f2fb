//! A Kafka client without I/O: bytes in, bytes out, time as an argument.
//!
//! [`Client`] manages connections and metadata. [`Producer`], [`Consumer`], [`AdminCall`] and [`GroupMember`] send
//! their requests through it and handle its responses. The caller owns the sockets and the clock; see [`Client`].

mod aborted;
pub mod admin;
mod assignor;
mod batch_queue;
mod calendar;
mod cluster;
mod connection;
mod consumer;
mod delivery;
mod description;
mod error;
mod fetch_session;
mod fetched;
mod header_line;
mod member;
mod metadata;
mod metrics;
mod partitioner;
mod producer;
mod request;
mod share;
mod shared_name;
mod state_topics;
mod sticky;
mod transactions;
mod units;

pub use aborted::Aborted;
pub use admin::call::{AdminCall, Destination};
pub use admin::request::{AdminRequest, RawRequest};
pub use assignor::{Assignment, Assignor, Subscription, decode_assignment, decode_subscription, range_assignment};
pub use calendar::parse_period;
pub use cluster::{Client, ClientConfig, LinkId, SendOptions};
pub use connection::{Answer, ConnectionError};
pub use consumer::Consumer;
pub use corelane_core::protocol::ErrorCode;
pub use delivery::{Acks, AppendError, Delivery, DeliveryError, ProducerOptions, RecordId, RecordToSend};
pub use description::{GroupDescription, GroupType, MemberDescription, Subtopology, Tasks};
pub use fetched::{ConsumerError, ConsumerOptions, CorruptBatch, FetchedBatch, IsolationLevel, StartOffset};
pub use header_line::{EMPTY_HEADER_NAME, HeaderLineError, parse_header_line};
pub use member::{AssignedPartition, GroupMember, MemberError, MemberEvent, MemberOptions};
pub use metadata::{Address, AddressError, ClusterMetadata, PartitionMetadata, TopicMetadata};
pub use metrics::{FetchMetrics, ProducerMetrics, Samples};
pub use partitioner::{StickyPartition, murmur2, partition_of_key};
pub use producer::Producer;
pub use request::{RequestError, RequestId, Target};
pub use share::{AcknowledgeType, AcquiredBatch, ShareConsumer, ShareError, ShareOptions};
pub use state_topics::{DEFAULT_REGISTRY_TOPIC, state_in_topic};
pub use sticky::cooperative_sticky_assignment;
pub use transactions::TransactionOptions;
pub use units::{UNLIMITED, Unit, UnitError, plain_setting, unlimited_value};

#[cfg(test)]
mod tests;
