//! TLS for downloads, with the same check of certificates as all other connections of the broker.
//!
//! ureq's own connector makes a root of each entry of a trust store, also of one that is no authority.

use std::fmt;
use std::io::{self, Read, Write};
use std::sync::Arc;

use corelane_tls::{ServerVerifier, TlsError};
use rustls::crypto::ring;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use ureq::unversioned::transport::{
    Buffers, ConnectionDetails, Connector, LazyBuffers, NextTimeout, Transport, TransportAdapter,
};

/// Begins TLS on each connection.
#[derive(Debug)]
pub(super) struct HttpsConnector(Arc<ClientConfig>);

impl HttpsConnector {
    /// `trusted` has the entries of the trust store, in DER.
    pub(super) fn new(trusted: Vec<Vec<u8>>) -> io::Result<Self> {
        #[expect(deprecated, reason = "it has no post-quantum key exchange, which the server does without")]
        let provider = ring::default_provider();
        let verifier = ServerVerifier::new(trusted, true, &provider)
            .map_err(|why| io::Error::other(format!("the trust store cannot be used: {why}")))?;
        let builder = ClientConfig::builder_with_provider(Arc::new(provider)).with_safe_default_protocol_versions();
        let builder =
            builder.map_err(io::Error::other)?.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
        Ok(Self(Arc::new(builder.with_no_client_auth())))
    }
}

impl<Socket: Transport> Connector<Socket> for HttpsConnector {
    type Out = Encrypted<Socket>;

    fn connect(
        &self,
        details: &ConnectionDetails<'_>,
        socket: Option<Socket>,
    ) -> Result<Option<Self::Out>, ureq::Error> {
        let Some(socket) = socket else { return Ok(None) };
        // A URI puts an IPv6 address in brackets.
        let host = details.uri.host().unwrap_or_default().trim_matches(['[', ']']);
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let session = ClientConnection::new(Arc::clone(&self.0), name).map_err(io::Error::other)?;
        // The handshake happens with the first write, within its timeout.
        let stream = StreamOwned::new(session, TransportAdapter::new(socket, Arc::clone(&details.current_time)));
        let buffers = LazyBuffers::new(details.config.input_buffer_size(), details.config.output_buffer_size());
        Ok(Some(Encrypted { stream, buffers }))
    }
}

/// A connection with TLS.
pub(super) struct Encrypted<Socket: Transport> {
    stream: StreamOwned<ClientConnection, TransportAdapter<Socket>>,
    /// Plain bytes.
    buffers: LazyBuffers,
}

impl<Socket: Transport> Transport for Encrypted<Socket> {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, amount: usize, timeout: NextTimeout) -> Result<(), ureq::Error> {
        self.stream.sock.set_timeout(timeout);
        self.stream.write_all(&self.buffers.output()[..amount]).map_err(explained)?;
        Ok(self.stream.flush()?)
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, ureq::Error> {
        self.stream.sock.set_timeout(timeout);
        let received = self.stream.read(self.buffers.input_append_buf())?;
        self.buffers.input_appended(received);
        Ok(received > 0)
    }

    fn is_open(&mut self) -> bool {
        self.stream.sock.get_mut().is_open()
    }

    fn is_tls(&self) -> bool {
        true
    }
}

/// Gives an error of the handshake its remedy.
fn explained(error: io::Error) -> io::Error {
    let explain = |cause: rustls::Error| {
        io::Error::other(TlsError::from(cause).to_string().replace(" ssl.", " the login module's option ssl."))
    };
    error.downcast().map_or_else(|other| other, explain)
}

impl<Socket: Transport> fmt::Debug for Encrypted<Socket> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Encrypted").finish_non_exhaustive()
    }
}
