//! Quotas of clients: how much each may send, fetch, change and take of the broker's time, and how long it waits if that
//! was more.
//!
//! [`ClientQuotas`] has the limits, as the metadata says them. The most specific one that fits a client also names the
//! account that the client shares with others. [`Accounts`] count by Kafka's rules, so that a client waits here as long as
//! there.

mod accounts;
mod bucket;
mod client_quotas;
mod connections;
mod entity;
mod rate;

pub use accounts::{AccountKey, Accounts, Granted, Permits};
pub use client_quotas::{CONNECTION_CREATION_RATE, ClientLimit, ClientQuotas, QuotaKind};
pub use connections::{AddressLimit, Admission, ConnectionCounts, ConnectionLimit, ConnectionLimits};
pub use entity::{EntityName, QuotaEntity, UnknownEntityType};
pub use rate::{SampledRate, Window};
