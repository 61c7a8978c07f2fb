//! The private authorities of a cluster. They sign the certificates by which the nodes know each other.

use corelane_core::base::NodeId;
use corelane_core::metadata::keys::Generation;
use corelane_core::security::certificates::{CLUSTER_AUTHORITY, subject_name};
use corelane_core::security::stores::{
    PrivateKey, read_key_store, read_trust_store, write_key_store, write_trust_store,
};
use rcgen::{Issuer, KeyPair};

use super::{Authority, TRUST_STORE_PASSWORD, pem, store_random, unsigned};
use crate::support::failure::Failure;
use crate::support::random::random_bits;

/// Only a rotation renews these certificates, and their expiry would stop the cluster.
const DAYS: u32 = 36_500;

/// The key store and the trust store of a node, in PKCS#12. A PEM store would inherit the password of the user's own
/// stores, and Kafka refuses a password for PEM.
pub struct NodeStores {
    pub keys: Vec<u8>,
    pub trust: Vec<u8>,
}

impl NodeStores {
    /// It is no secret. The mode of the file protects the key.
    pub(crate) const PASSWORD: &str = TRUST_STORE_PASSWORD;
}

/// A trust store with these certificates.
pub fn trust_store(certificates: &[Vec<u8>]) -> Result<Vec<u8>, Failure> {
    Ok(write_trust_store("ca", certificates, NodeStores::PASSWORD, &store_random()?))
}

/// The certificates in a node's trust store.
pub fn trusted_in(store: &[u8]) -> Result<Vec<Vec<u8>>, Failure> {
    read_trust_store(store, Some(NodeStores::PASSWORD)).map_err(|error| Failure::new(error.to_string()))
}

/// The certificate in a node's key store, and that of its issuer.
pub fn chain_in(store: &[u8]) -> Result<[Vec<u8>; 2], Failure> {
    let entry = read_key_store(store, Some(NodeStores::PASSWORD), None).map_err(|it| Failure::new(it.to_string()))?;
    entry.chain.try_into().map_err(|_| Failure::new("it is no key store from --cluster or --join"))
}

/// `None` for a certificate that is no authority of a cluster.
pub fn generation_of(certificate: &[u8]) -> Option<Generation> {
    match subject_name(certificate)?.strip_prefix("CN=")?.strip_prefix(CLUSTER_AUTHORITY)?.split(' ').nth(1) {
        Some(number) => number.parse().ok().map(Generation),
        None => Some(Generation(0)),
    }
}

pub struct ClusterAuthority(Authority);

impl ClusterAuthority {
    /// The first authority of a cluster.
    pub fn create() -> Result<Self, Failure> {
        Self::named(CLUSTER_AUTHORITY)
    }

    /// An authority of one node. Its name is unique, because a verifier tries every authority with the issuer's name.
    pub fn of_node(generation: Generation, id: NodeId) -> Result<Self, Failure> {
        Self::named(&format!("{CLUSTER_AUTHORITY} {generation} {id} {:x}", random_bits()? >> 96))
    }

    fn named(name: &str) -> Result<Self, Failure> {
        let key = KeyPair::generate().map_err(unsigned)?;
        let params = Authority::params(name, DAYS)?;
        let certificate = params.self_signed(&key).map_err(unsigned)?.der().to_vec();
        Ok(Self(Authority { issuer: Issuer::new(params, key), certificate }))
    }

    /// Reads the result of [`secret_pem`](Self::secret_pem): the authority, and the other certificates.
    pub fn parse(text: &str) -> Option<(Self, Vec<Vec<u8>>)> {
        const END: &str = "-----END CERTIFICATE-----";
        let (own, rest) = text.split_at(text.find(END)? + END.len());
        let others = if rest.contains("-----") { read_trust_store(rest.as_bytes(), None).ok()? } else { Vec::new() };
        let entry = read_key_store(own.as_bytes(), None, None).ok()?;
        let PrivateKey::Pkcs8(key) = entry.key else { return None };
        let certificate = entry.chain.into_iter().next()?;
        generation_of(&certificate)?;
        let params = Authority::params(subject_name(&certificate)?.strip_prefix("CN=")?, DAYS).ok()?;
        Some((Self(Authority { issuer: Issuer::new(params, KeyPair::try_from(key).ok()?), certificate }), others))
    }

    /// The authority's key and certificate, and then `others`.
    pub fn secret_pem(&self, others: &[Vec<u8>]) -> String {
        let certificates = std::iter::once(&self.0.certificate).chain(others).map(|each| pem("CERTIFICATE", each));
        pem("PRIVATE KEY", self.0.issuer.key().serialized_der()) + &certificates.collect::<String>()
    }

    /// In DER.
    pub fn certificate(&self) -> &Vec<u8> {
        &self.0.certificate
    }

    pub fn generation(&self) -> Generation {
        generation_of(&self.0.certificate).unwrap_or_default()
    }

    /// A key store with a new key, for a node that is reached at `hosts`. It serves both ends of a connection.
    pub fn issue(&self, common_name: &str, hosts: &[String]) -> Result<Vec<u8>, Failure> {
        let node = self.0.issue(common_name, hosts, DAYS)?;
        let chain: [&[u8]; 2] = [&node.certificate, &self.0.certificate];
        Ok(write_key_store("node", &node.key, &chain, NodeStores::PASSWORD, &store_random()?))
    }
}
