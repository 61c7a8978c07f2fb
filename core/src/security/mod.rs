//! Authentication, authorization and key stores.
//!
//! No `Debug` output contains a password or a key.

pub mod certificates;
pub mod client;
mod jaas;
pub mod kerberos;
pub mod mapping;
pub mod oauth;
mod principal;
pub mod sasl;
pub mod stores;
pub mod tokens;

pub use jaas::{
    JaasEntry, JaasError, JaasFile, JaasFileError, JaasSection, KERBEROS_MODULE, OAUTHBEARER_MODULE, PLAIN_MODULE,
    SCRAM_MODULE,
};
pub use principal::Principal;
pub mod acl;
