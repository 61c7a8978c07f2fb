//! A certificate authority: signs the certificates of brokers and clients.

pub mod cluster;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use corelane_core::compact::CompactSort;
use corelane_core::security::stores::StoreRandom;
use jiff::civil::Date;
use jiff::tz::TimeZone;
use jiff::{Timestamp, ToSpan};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, date_time_ymd,
};

use crate::support::failure::Failure;
use crate::support::random::random_bits;
use crate::support::value_error::ValueError;

/// A trust store holds no secret, but Java requires a password to open it. This is Java's default.
pub(crate) const TRUST_STORE_PASSWORD: &str = "changeit";

/// The key of an authority, and its certificate.
pub(crate) struct Authority {
    pub(crate) issuer: Issuer<'static, KeyPair>,
    pub(crate) certificate: Vec<u8>,
}

/// A key and its certificate, in DER.
pub(crate) struct Identity {
    pub(crate) key: Vec<u8>,
    pub(crate) certificate: Vec<u8>,
}

impl Authority {
    pub(crate) fn params(name: &str, days: u32) -> Result<CertificateParams, Failure> {
        let mut params = params(name, &[], days)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        Ok(params)
    }

    /// Signs a broker certificate for `hosts`, or a client certificate if `hosts` is empty.
    pub(crate) fn issue(&self, name: &str, hosts: &[String], days: u32) -> Result<Identity, Failure> {
        let mut params = params(name, hosts, days)?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if !hosts.is_empty() {
            params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
        }
        let key = KeyPair::generate().map_err(unsigned)?;
        let certificate = params.signed_by(&key, &self.issuer).map_err(unsigned)?.der().to_vec();
        Ok(Identity { key: key.serialized_der().to_vec(), certificate })
    }

    /// Key, certificate and authority in one PEM file, which Kafka, librdkafka and Corelane accept as a key store.
    pub(crate) fn key_store_pem(&self, identity: &Identity) -> String {
        let certificates = [&identity.certificate, &self.certificate].map(|each| pem("CERTIFICATE", each)).concat();
        pem("PRIVATE KEY", &identity.key) + &certificates
    }
}

pub fn parse_host(text: &str) -> Result<String, ValueError> {
    let is_address = text.parse::<std::net::IpAddr>().is_ok();
    let is_name = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_' | '*');
    match !text.is_empty() && (is_address || text.chars().all(is_name)) {
        true => Ok(text.to_owned()),
        false => Err(ValueError::InvalidHost),
    }
}

pub(crate) fn store_random() -> Result<StoreRandom, Failure> {
    let mut random = [0; size_of::<StoreRandom>()];
    for part in random.chunks_mut(16) {
        part.copy_from_slice(&random_bits()?.to_be_bytes());
    }
    Ok(random)
}

/// Adds the loopback addresses for `localhost`, because some clients resolve the name and then verify the address.
fn with_loopback(hosts: &[String]) -> Vec<String> {
    let mut all = hosts.to_vec();
    if hosts.iter().any(|host| host == "localhost") {
        all.extend(["127.0.0.1".to_owned(), "::1".to_owned()]);
    }
    all.compact_sort();
    all.dedup();
    all
}

fn params(name: &str, hosts: &[String], days: u32) -> Result<CertificateParams, Failure> {
    let today = Timestamp::now().to_zoned_datetime(TimeZone::UTC).date();
    let moment = |date: Date| date_time_ymd(date.year().into(), date.month().unsigned_abs(), date.day().unsigned_abs());
    let of_date = |error: jiff::Error| Failure::new(format!("--days: {error}"));
    let mut params = CertificateParams::new(with_loopback(hosts)).map_err(unsigned)?;
    // Valid from yesterday, to allow for clock skew.
    params.not_before = moment(today.yesterday().map_err(of_date)?);
    params.not_after = moment(today.checked_add(i64::from(days).days()).map_err(of_date)?);
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    Ok(params)
}

pub(crate) fn unsigned(error: rcgen::Error) -> Failure {
    Failure::new(format!("a certificate could not be made: {error}"))
}

pub(crate) fn pem(label: &str, der: &[u8]) -> String {
    let text = BASE64.encode(der);
    let lines: Vec<&str> = text.as_bytes().chunks(64).filter_map(|line| std::str::from_utf8(line).ok()).collect();
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", lines.join("\n"))
}
