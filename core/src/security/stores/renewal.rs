//! The rules for replacing a certificate while a broker runs.
//!
//! As in Kafka, clients must still recognise the broker: the subject stays the same, and no host name is dropped.

use std::collections::BTreeSet;

use crate::security::certificates::{alternative_names, subject_name};

/// The changes that a listener's next certificate may have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AllowedChanges {
    /// The subject (`ssl.allow.dn.changes`).
    pub subject: bool,
    /// Host names and addresses may be missing (`ssl.allow.san.changes`).
    pub hosts: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RenewalError {
    #[error(
        "the subject of the certificate is {after}, and that of the present one is {before}; issue it for the same \
         subject, or set ssl.allow.dn.changes=true in the broker's file and restart"
    )]
    SubjectChanged { before: String, after: String },
    #[error(
        "the certificate lacks {}, which the present one has; issue it for the same hosts, or set \
         ssl.allow.san.changes=true in the broker's file and restart",
        .missing.join(", ")
    )]
    MissingHosts { missing: Vec<String> },
}

/// Checks that `new` may follow `old`, both in DER.
///
/// # Errors
/// The subject differs or a host name is missing, and `allowed` forbids that.
pub fn check_renewal(old: &[u8], new: &[u8], allowed: AllowedChanges) -> Result<(), RenewalError> {
    let subject = |certificate| subject_name(certificate).unwrap_or_default();
    let (before, after) = (subject(old), subject(new));
    if !allowed.subject && before != after {
        return Err(RenewalError::SubjectChanged { before, after });
    }
    let hosts = |certificate| -> BTreeSet<String> { alternative_names(certificate).unwrap_or_default() };
    let (before, after) = (hosts(old), hosts(new));
    let missing: Vec<String> = before.difference(&after).cloned().collect();
    if !allowed.hosts && !missing.is_empty() {
        return Err(RenewalError::MissingHosts { missing });
    }
    Ok(())
}
