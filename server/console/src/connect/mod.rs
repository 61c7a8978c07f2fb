//! A client of Kafka Connect's REST API, for the clusters that the operator has configured.
//!
//! The settings of connectors stay in this module. A worker's error responses are never read, because they may quote
//! settings, and stack traces leave it only through a [`Mask`].

mod cluster;
mod mask;
mod settings;
mod status;
mod trace;
mod worker;

pub(crate) use self::cluster::{Action, ConnectCluster, is_addressable};
pub(crate) use self::mask::Mask;
pub use self::settings::ConnectClusters;
pub(crate) use self::status::{Instance, Kind, State, Summary};
pub(crate) use self::trace::{MaskedTrace, Trace};
