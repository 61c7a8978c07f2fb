//! Renewals with files in memory and a chosen time.

use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use corelane_core::config::{SecurityProtocol, Setting};
use corelane_core::security::stores::read_trust_store;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd};

use super::*;

fn year(year: i32) -> Timestamp {
    Timestamp(date_time_ymd(year, 1, 1).unix_timestamp() * 1_000)
}

/// In PEM. All have the same key.
fn certificate(subject: &str, issuer: &str, from: i32, until: i32) -> String {
    static KEY: LazyLock<KeyPair> = LazyLock::new(|| KeyPair::generate().unwrap());
    with_key(&KEY, subject, issuer, from, until)
}

fn with_key(key: &KeyPair, subject: &str, issuer: &str, from: i32, until: i32) -> String {
    let named = |name: &str| {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = if name == "node" { IsCa::ExplicitNoCa } else { IsCa::Ca(BasicConstraints::Unconstrained) };
        params.not_before = date_time_ymd(from, 1, 1);
        params.not_after = date_time_ymd(until, 1, 1);
        params
    };
    let made = named(subject).signed_by(key, &Issuer::new(named(issuer), key)).unwrap();
    format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", STANDARD.encode(made.der()))
}

/// The configuration is the text of the key store.
fn build(security: &ListenerSecurity, read_file: ReadFile<'_>) -> Result<(String, Certificates), ConfigError> {
    let read = |path: &str| {
        read_trust_store(&read_file(path).unwrap(), None).map_err(|why| security.error(path, &why.to_string()))
    };
    let certificates = Certificates { chain: read("keys")?, trusted: read("trust")?, has_trust_store: true };
    Ok((String::from_utf8(read_file("keys").unwrap()).unwrap(), certificates))
}

struct Node {
    stores: Arc<Renewable<String>>,
    root: String,
    intermediate: String,
}

impl Node {
    fn new(name: &str) -> Self {
        let (root, intermediate) = (certificate("root", "root", 2020, 2040), certificate("sub", "root", 2020, 2045));
        let keys = certificate("node", "sub", 2020, 2031) + &intermediate;
        let settings = [Setting::built_in(STORE_LOCATIONS[0], "keys"), Setting::built_in(STORE_LOCATIONS[1], "trust")];
        let security = ListenerSecurity::of_client(SecurityProtocol::Ssl, &settings);
        let purpose = Purpose::Listener { name: name.to_owned(), is_between_nodes: true };
        let read = |path: &str| Ok(if path == "keys" { &keys } else { &root }.clone().into_bytes());
        let stores = Renewable::open(purpose, &security, &read, build).unwrap();
        Self { stores, root, intermediate }
    }

    /// The warning, if there is one.
    fn poll(&self, keys: &str, now: i32) -> String {
        let read = |path: &str| Ok(if path == "keys" { keys } else { self.root.as_str() }.as_bytes().to_vec());
        self.stores.poll(&read, year(now)).err().map(|error| error.message).unwrap_or_default()
    }
}

#[test]
fn a_change_counts_once_two_reads_agree() {
    let node = Node::new("SETTLES");
    let ends = || {
        let own = expiries().into_iter().find(|it| it.name == "SETTLES")?;
        Some([own.certificate_seconds, own.authority_seconds?].map(|seconds| Timestamp(seconds * 1_000)))
    };
    let leaf = certificate("node", "sub", 2020, 2032);
    let whole = leaf.clone() + &node.intermediate;
    for (keys, end) in [("", 2031), (leaf.as_str(), 2031), (whole.as_str(), 2031), (whole.as_str(), 2032)] {
        assert_eq!(node.poll(keys, 2030), "");
        assert_eq!(ends(), Some([year(end), year(2040)]));
    }
    drop(node);
    assert_eq!(ends(), None);
}

#[test]
fn a_store_that_would_lock_peers_out_gets_one_warning() {
    let node = Node::new("REFUSES");
    let present = node.stores.config();
    let early = certificate("node", "root", 2031, 2035);
    for (keys, expected) in [
        (present[..100].to_owned(), "keys: "),
        (certificate("node", "sub", 2020, 2035), "lacks its issuer CN=sub"),
        (certificate("other", "root", 2020, 2035), "is CN=other"),
        (with_key(&KeyPair::generate().unwrap(), "node", "root", 2020, 2035), "the nodes would refuse each other"),
        (certificate("node", "root", 2020, 2021), "has expired"),
        (early.clone(), "not valid yet"),
    ] {
        let [first, second, third] = [2030; 3].map(|now| node.poll(&keys, now));
        assert!(first.is_empty() && second.contains(expected) && third.is_empty(), "{expected}: {second}");
        assert!(node.stores.is_refused());
        assert_eq!(node.stores.config(), present);
    }
    assert_eq!(node.poll(&early, 2031), "");
    assert_eq!(*node.stores.config(), early);
    assert!(!node.stores.is_refused());
}
