//! Clients of ours against listeners with good and bad certificates.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use corelane_core::config::{Access, Setting};
use rcgen::{CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use rustls::ServerConfig;
use rustls::crypto::ring;
use rustls::pki_types::PrivateKeyDer;
use rustls::server::WebPkiClientVerifier;

use super::*;
use crate::ServerSide;
use bytes::BytesMut;

fn pem(label: &str, der: &[u8]) -> String {
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", STANDARD.encode(der))
}

/// An authority, and a server that it has signed.
struct Signed {
    authority: CertifiedIssuer<'static, KeyPair>,
    server: Arc<ServerConfig>,
}

impl Signed {
    /// For a server at `host`. `wants_certificates`: also of its clients, by the same authority.
    fn new(host: &str, wants_certificates: bool) -> Self {
        let mut of_authority = CertificateParams::new(Vec::new()).unwrap();
        of_authority.is_ca = IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        let authority = CertifiedIssuer::self_signed(of_authority, KeyPair::generate().unwrap()).unwrap();
        let key = KeyPair::generate().unwrap();
        let certificate = CertificateParams::new(vec![host.to_owned()]).unwrap().signed_by(&key, &authority).unwrap();
        #[expect(deprecated, reason = "see the parts")]
        let provider = Arc::new(ring::default_provider());
        let mut roots = rustls::RootCertStore::empty();
        roots.add(authority.der().clone()).unwrap();
        let builder = ServerConfig::builder_with_provider(Arc::clone(&provider)).with_safe_default_protocol_versions();
        let builder = builder.unwrap();
        let builder = if wants_certificates {
            let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider).build().unwrap();
            builder.with_client_cert_verifier(verifier)
        } else {
            builder.with_no_client_auth()
        };
        let key = PrivateKeyDer::try_from(key.serialize_der()).unwrap();
        Self { authority, server: Arc::new(builder.with_single_cert(vec![certificate.der().clone()], key).unwrap()) }
    }

    /// Connects to `host` with a client that trusts the authority. The error is the client's explanation.
    fn connect(&self, host: &str, settings: &[(&str, &str)]) -> Result<(), String> {
        let pem = pem("CERTIFICATE", self.authority.der());
        let trust = [("ssl.truststore.type", "PEM"), ("ssl.truststore.certificates", pem.as_str())];
        self.connect_with(host, &[&trust[..], settings].concat())
    }

    fn connect_with(&self, host: &str, settings: &[(&str, &str)]) -> Result<(), String> {
        let protocol = [("security.protocol", "SSL")];
        let settings = protocol.iter().chain(settings).map(|(name, value)| Setting::built_in(name, value));
        let access = Access::of_client(&settings.collect::<Vec<_>>()).unwrap();
        let connector = TlsConnector::open(&access.security, &|_| Err(io::ErrorKind::NotFound.into()));
        let connector = connector.map_err(|error| error.to_string())?;
        let mut client = connector.session(host).map_err(|error| error.to_string())?;
        let mut server = Session::<ServerSide>::new(Arc::clone(&self.server)).unwrap();
        for _ in 0..4 {
            let _ = pass(&client.take_outgoing(), &mut server);
            pass(&server.take_outgoing(), &mut client).map_err(|error| connector.explain(&error).to_string())?;
        }
        assert!(!client.is_handshaking() && !server.is_handshaking());
        Ok(())
    }
}

fn pass<E: crate::Engine>(records: &[u8], to: &mut Session<E>) -> Result<(), TlsError> {
    let mut buffer = to.receive_buffer(records.len());
    buffer.extend_from_slice(records);
    to.has_received(buffer);
    to.decrypt(&mut BytesMut::new(), 0)
}

#[test]
fn a_server_must_be_the_host_that_was_connected_to_unless_that_is_switched_off() {
    let signed = Signed::new("broker.example.org", false);
    assert_eq!(signed.connect("broker.example.org", &[]), Ok(()));
    let error = signed.connect("10.0.0.1", &[]).unwrap_err();
    assert!(error.contains("is not for 10.0.0.1, but for") && error.contains("broker.example.org"), "{error}");
    assert_eq!(signed.connect("10.0.0.1", &[("ssl.endpoint.identification.algorithm", "")]), Ok(()));
    assert_eq!(Signed::new("127.0.0.1", false).connect("127.0.0.1", &[]), Ok(()));
}

#[test]
fn only_those_are_trusted_whom_the_trust_store_names() {
    let (signed, other) = (Signed::new("localhost", false), Signed::new("localhost", false));
    let trust =
        [("ssl.truststore.type", "PEM"), ("ssl.truststore.certificates", &pem("CERTIFICATE", other.authority.der()))];
    let error = signed.connect_with("localhost", &trust).unwrap_err();
    assert!(error.contains("signed by nobody in the trust store"), "{error}");
    let checks_nothing = [&trust[..], &[("ssl.endpoint.identification.algorithm", "")]].concat();
    assert!(signed.connect_with("localhost", &checks_nothing).is_err());
    let nobody = signed.connect_with("localhost", &[]).unwrap_err();
    assert!(nobody.contains("ssl.truststore.location: nobody is trusted"), "{nobody}");
}

#[test]
fn a_client_shows_its_certificate_if_it_has_one() {
    let signed = Signed::new("localhost", true);
    let error = signed.connect("localhost", &[]).unwrap_err();
    assert!(
        error.contains("it wants a certificate of its clients") && error.contains("ssl.keystore.location"),
        "{error}"
    );
    let own = |authority: &CertifiedIssuer<'static, KeyPair>| {
        let key = KeyPair::generate().unwrap();
        let certificate = CertificateParams::new(Vec::new()).unwrap().signed_by(&key, authority).unwrap();
        (pem("PRIVATE KEY", &key.serialize_der()), pem("CERTIFICATE", certificate.der()))
    };
    let show = |(key, chain): &(String, String)| {
        let store =
            [("ssl.keystore.type", "PEM"), ("ssl.keystore.key", key), ("ssl.keystore.certificate.chain", chain)];
        signed.connect("localhost", &store)
    };
    assert_eq!(show(&own(&signed.authority)), Ok(()));
    let error = show(&own(&Signed::new("localhost", true).authority)).unwrap_err();
    assert!(error.contains("refuses this side's certificate"), "{error}");
}
