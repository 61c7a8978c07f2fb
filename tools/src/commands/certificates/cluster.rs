//! The private authority of a cluster. It signs the certificates by which the nodes know each other.

use corelane_core::security::certificates::subject_name;
use corelane_core::security::stores::{PrivateKey, read_key_store};
use rcgen::{Issuer, KeyPair};

use super::{Authority, pem, unsigned};
use crate::support::failure::Failure;

const NAME: &str = "Corelane cluster CA";
/// Nothing renews these certificates, and their expiry would stop the cluster.
const DAYS: u32 = 36_500;

pub(crate) struct ClusterAuthority(Authority);

impl ClusterAuthority {
    pub(crate) fn create() -> Result<Self, Failure> {
        let (key, params) = (KeyPair::generate().map_err(unsigned)?, Authority::params(NAME, DAYS)?);
        let certificate = params.self_signed(&key).map_err(unsigned)?.der().to_vec();
        Ok(Self(Authority { issuer: Issuer::new(params, key), certificate }))
    }

    /// Reads the result of [`secret_pem`](Self::secret_pem).
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let entry = read_key_store(text.as_bytes(), None, None).ok()?;
        let PrivateKey::Pkcs8(key) = entry.key else { return None };
        let certificate = entry.chain.into_iter().next()?;
        subject_name(&certificate).filter(|name| *name == format!("CN={NAME}"))?;
        let issuer = Issuer::new(Authority::params(NAME, DAYS).ok()?, KeyPair::try_from(key).ok()?);
        Some(Self(Authority { issuer, certificate }))
    }

    /// The authority's key and certificate.
    pub(crate) fn secret_pem(&self) -> String {
        pem("PRIVATE KEY", self.0.issuer.key().serialized_der()) + &self.trust_store_pem()
    }

    pub(crate) fn trust_store_pem(&self) -> String {
        pem("CERTIFICATE", &self.0.certificate)
    }

    /// A new key and certificate for a node that is reached at `hosts`. It serves both ends of a connection.
    pub(crate) fn issue_key_store_pem(&self, common_name: &str, hosts: &[String]) -> Result<String, Failure> {
        Ok(self.0.key_store_pem(&self.0.issue(common_name, hosts, DAYS)?))
    }
}
