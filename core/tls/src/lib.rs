//! TLS for listeners and for clients, without I/O: records in, plain bytes out, and the other way round.
//!
//! rustls reads random numbers and the clock from the system, which is why this crate is not part of `corelane_core`.

mod client;
mod explain;
pub mod http_transport;
mod own_key;
mod parts;
mod refusal;
mod renewal;
mod session;
mod stores;
mod trust;
mod verifier;
mod version_1;

pub use client::{PUBLIC_AUTHORITIES, SessionFailure, TlsConnector};
pub use parts::Parts;
pub use renewal::{
    Build, Certificates, Expiry, Purpose, Renewable, Rotated, STORE_LOCATIONS, expiries, renew_changed, take_rotated,
};
pub use session::{ClientSide, Engine, ServerSide, Session, TlsError};
pub use stores::{ReadFile, trusted};
pub use trust::TrustStore;
pub use verifier::{NoUsableCertificate, ServerVerifier};
