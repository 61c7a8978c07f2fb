//! TLS for listeners and for clients, without I/O: records in, plain bytes out, and the other way round.
//!
//! rustls takes random numbers from the system, and the time for the dates of certificates. That is why this is no part of
//! `corelane_core`.

mod client;
mod explain;
mod parts;
mod session;
mod stores;
mod verifier;

pub use client::{PUBLIC_AUTHORITIES, TlsConnector};
pub use parts::{Parts, key_setting};
pub use session::{ClientSide, Engine, ServerSide, Session, TlsError};
pub use stores::{ReadFile, trusted};
pub use verifier::{NoUsableCertificate, ServerVerifier, authorities, check_dates};
