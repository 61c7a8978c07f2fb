//! Client quotas: limits on bytes, mutations and broker time, and the throttle time for exceeding them.
//!
//! [`ClientQuotas`] holds the limits from the metadata. The most specific quota that matches a client also names the
//! account that the client shares with others. [`Accounts`] count by Kafka's rules, so a client is throttled as long as
//! it would be there. The number of accounts is bounded.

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
