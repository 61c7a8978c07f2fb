//! A schema registry with Confluent's REST API and storage format.
//!
//! The registry is a Kafka client without an identity of its own. Each request reads the topic to its end as the user
//! who sent it, so the broker's ACLs decide, and every instance sees every acknowledged change.
//!
//! `api` decides without I/O: from a request and the `state` it makes a response and the `record`s to append. `store`
//! appends them only if the `topic` has not grown meanwhile, and otherwise asks `api` again.

mod api;
mod audit;
mod contract;
mod error;
mod http;
mod limits;
mod logins;
mod record;
mod state;
mod store;
mod topic;

pub use self::http::{Options, error_response, router};
