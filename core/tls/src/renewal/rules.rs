//! Decides whether new stores may replace those in use. Nobody watches a renewal, so it must not lock peers out.

use std::net::IpAddr;
use std::time::Duration;

use corelane_core::base::Timestamp;
use corelane_core::config::{ConfigError, ListenerSecurity};
use corelane_core::security::certificates::{is_authority, names_as_issuer, subject_name, validity};
use corelane_core::security::stores::{AllowedChanges, check_renewal};
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::sign::CertifiedKey;

use crate::parts::key_setting;
use crate::verifier::ServerVerifier;

const TRUST_STORES: [&str; 2] = ["ssl.truststore.location", "ssl.truststore.certificates"];

/// The use of a TLS configuration.
#[derive(Clone, Debug)]
pub enum Purpose {
    /// A listener of this node, or its connections to that listener of other nodes.
    Listener { name: String, is_between_nodes: bool },
    /// The console and the registry. No principal depends on their certificate, so its names may change.
    Https,
    /// Any other client.
    Client,
}

impl Purpose {
    pub(super) fn name(&self) -> Option<&str> {
        match self {
            Self::Listener { name, .. } => Some(name),
            Self::Https => Some("https"),
            Self::Client => None,
        }
    }
}

/// The certificates of a key store and a trust store, in DER.
#[derive(Debug)]
pub struct Certificates {
    pub(super) chain: Vec<Vec<u8>>,
    pub(super) trusted: Vec<Vec<u8>>,
    pub(super) has_trust_store: bool,
}

impl Certificates {
    /// Those that were read by these settings.
    #[must_use]
    pub fn new(security: &ListenerSecurity, key: Option<&CertifiedKey>, trusted: Option<Vec<Vec<u8>>>) -> Self {
        Self {
            chain: key.iter().flat_map(|key| &key.cert).map(|certificate| certificate.to_vec()).collect(),
            trusted: trusted.unwrap_or_default(),
            has_trust_store: TRUST_STORES.iter().any(|name| security.set(name).is_some()),
        }
    }

    /// The authorities of the trust store that the chain names. No signature is checked.
    fn anchors(&self) -> impl Iterator<Item = &Vec<u8>> {
        self.trusted.iter().filter(|it| self.chain.iter().any(|own| names_as_issuer(own, it)) && is_authority(it))
    }

    /// The own certificate, and its issuers.
    #[must_use]
    pub fn chain(&self) -> &[Vec<u8>] {
        &self.chain
    }

    #[must_use]
    pub fn trusted(&self) -> &[Vec<u8>] {
        &self.trusted
    }

    /// Whether a node with this trust store accepts this chain, apart from its hosts and its own dates.
    fn trusts_itself(&self, now: Timestamp) -> bool {
        let chain: Vec<CertificateDer<'_>> = self.chain.iter().map(|it| it.as_slice().into()).collect();
        let Some((own, issuers)) = chain.split_first() else { return false };
        let (start, end) = validity(own).unwrap_or_default();
        let at = UnixTime::since_unix_epoch(Duration::from_secs((now.0 / 1_000).max(start).min(end).unsigned_abs()));
        let any_host = ServerName::from(IpAddr::from([0, 0, 0, 0]));
        #[expect(deprecated, reason = "it only verifies signatures")]
        let provider = rustls::crypto::ring::default_provider();
        let verifier = ServerVerifier::new(self.trusted.clone(), false, &provider);
        verifier.is_ok_and(|it| it.verify_server_cert(own, issuers, &any_host, &[], at).is_ok())
    }

    pub(super) fn authority_end_seconds(&self) -> Option<i64> {
        let issuers = self.chain.iter().chain(self.anchors()).filter(|it| Some(*it) != self.chain.first());
        issuers.filter_map(|issuer| end_seconds(issuer)).min()
    }
}

pub(super) fn end_seconds(certificate: &[u8]) -> Option<i64> {
    validity(certificate).map(|(_, end)| end)
}

pub(super) struct Refused {
    pub(super) error: ConfigError,
    /// The time at which the cause passes by itself.
    pub(super) until: Option<Timestamp>,
}

impl From<ConfigError> for Refused {
    fn from(error: ConfigError) -> Self {
        Self { error, until: None }
    }
}

/// `security` has the settings of `next`.
pub(super) fn check(
    purpose: &Purpose,
    present: &Certificates,
    next: &Certificates,
    security: &ListenerSecurity,
    now: Timestamp,
) -> Result<(), Refused> {
    if present.has_trust_store != next.has_trust_store {
        let why = if next.has_trust_store {
            "Cannot add SSL truststore to an existing listener for which no truststore was configured; set it in the \
             broker's file and restart"
        } else {
            "Cannot remove the SSL truststore from an existing listener for which a truststore was configured; remove \
             it from the broker's file and restart"
        };
        return Err(security.error(TRUST_STORES[0], why).into());
    }
    let (Some(old), Some(new), Some(last)) = (present.chain.first(), next.chain.first(), next.chain.last()) else {
        return Ok(());
    };
    let of_key = |why: &str| Refused::from(security.error(key_setting(security), why));
    let is_allowed = |name| matches!(purpose, Purpose::Https) || security.value(name) == Some("true");
    let allowed =
        AllowedChanges { subject: is_allowed("ssl.allow.dn.changes"), hosts: is_allowed("ssl.allow.san.changes") };
    check_renewal(old, new, allowed).map_err(|why| of_key(&why.to_string()))?;
    let mut intermediates = present.chain.iter().skip(1).filter(|it| !names_as_issuer(it, it));
    if let Some(missing) = intermediates.find(|it| names_as_issuer(last, it) && !names_as_issuer(last, last)) {
        let issuer = subject_name(missing).unwrap_or_default();
        return Err(of_key(&format!("the chain lacks its issuer {issuer}, which it had before; add it, or restart")));
    }
    let is_between_nodes = matches!(purpose, Purpose::Listener { is_between_nodes: true, .. });
    if is_between_nodes && present.trusts_itself(now) && !next.trusts_itself(now) {
        let why = "it does not accept this node's certificate, so the nodes would refuse each other; add its \
                   authority on every node first";
        return Err(security.error(TRUST_STORES[0], why).into());
    }
    // A certificate that has expired in use does not hold up a new trust store.
    match validity(new).filter(|_| new != old) {
        Some((start, _)) if now.0 < start * 1_000 => Err(Refused {
            until: Some(Timestamp(start * 1_000)),
            ..of_key("the certificate is not valid yet; wait for its start, or correct this machine's clock")
        }),
        Some((_, end)) if now.0 > end * 1_000 => Err(of_key("the certificate has expired; issue a new one")),
        _ => Ok(()),
    }
}
