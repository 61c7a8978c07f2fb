//! TLS for the registry's client, with the same stores, checks and error messages as connections to brokers.

use std::io;

use corelane_tls::TlsConnector;
use corelane_tls::http_transport::{self, TlsTransport};
use rustls::ClientConnection;
use ureq::unversioned::transport::{ConnectionDetails, Connector, Either, Transport};

use super::settings::with_prefix;

/// Begins TLS on the connections of https URLs. It is empty if there is no such URL.
#[derive(Debug)]
pub(super) struct HttpsConnector(pub(super) Option<TlsConnector>);

impl<Socket: Transport> Connector<Socket> for HttpsConnector {
    type Out = Either<Socket, TlsTransport<Socket>>;

    fn connect(
        &self,
        details: &ConnectionDetails<'_>,
        socket: Option<Socket>,
    ) -> Result<Option<Self::Out>, ureq::Error> {
        let Some(socket) = socket else { return Ok(None) };
        let Some(tls) = self.0.clone().filter(|_| details.needs_tls()) else { return Ok(Some(Either::A(socket))) };
        let name = tls.server_name(http_transport::host(details)).map_err(io::Error::from)?;
        let session = ClientConnection::new(tls.config(), name)?;
        let explain = move |error| match error {
            rustls::Error::InvalidMessage(_) => "it does not speak TLS".to_owned(),
            cause => with_prefix(&tls.explain(&cause.into()).to_string()),
        };
        Ok(Some(Either::B(TlsTransport::new(session, socket, details, Box::new(explain)))))
    }
}
