//! Client telemetry (KIP-714): clients push the metrics that an operator has subscribed to.
//!
//! A subscription is a config resource in the metadata. A client requests its subscription, and then pushes those
//! metrics at the interval in the response.

mod pushes;
mod search;
mod subscriptions;

pub use pushes::TelemetryClients;
pub use search::{SubscriptionSearch, Subscriptions, WantedMetrics};
pub use subscriptions::{ClientSoftware, Subscription, TelemetryClient};
