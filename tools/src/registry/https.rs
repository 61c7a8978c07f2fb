//! TLS for the registry's client, with the same stores, checks and error messages as connections to brokers.

use std::fmt;
use std::io::{self, Read, Write};
use std::sync::Arc;

use corelane_tls::TlsConnector;
use rustls::{ClientConnection, StreamOwned};
use ureq::unversioned::transport::{
    Buffers, ConnectionDetails, Connector, Either, LazyBuffers, NextTimeout, Transport, TransportAdapter,
};

use super::settings::with_prefix;

/// Begins TLS on the connections of https URLs. It is empty if there is no such URL.
#[derive(Debug)]
pub(super) struct HttpsConnector(pub(super) Option<TlsConnector>);

impl<Socket: Transport> Connector<Socket> for HttpsConnector {
    type Out = Either<Socket, Encrypted<Socket>>;

    fn connect(
        &self,
        details: &ConnectionDetails<'_>,
        socket: Option<Socket>,
    ) -> Result<Option<Self::Out>, ureq::Error> {
        let Some(socket) = socket else { return Ok(None) };
        let Some(tls) = self.0.clone().filter(|_| details.needs_tls()) else { return Ok(Some(Either::A(socket))) };
        // A URI puts an IPv6 address in brackets.
        let host = details.uri.host().unwrap_or_default().trim_matches(['[', ']']);
        let session = ClientConnection::new(tls.config(), tls.server_name(host).map_err(io::Error::from)?)?;
        let stream = StreamOwned::new(session, TransportAdapter::new(socket, Arc::clone(&details.current_time)));
        let buffers = LazyBuffers::new(details.config.input_buffer_size(), details.config.output_buffer_size());
        Ok(Some(Either::B(Encrypted { stream, buffers, tls })))
    }
}

pub(super) struct Encrypted<Socket: Transport> {
    stream: StreamOwned<ClientConnection, TransportAdapter<Socket>>,
    /// Plain bytes.
    buffers: LazyBuffers,
    tls: TlsConnector,
}

impl<Socket: Transport> Encrypted<Socket> {
    fn explain(&self, error: io::Error) -> ureq::Error {
        let why = match error.downcast::<rustls::Error>() {
            Ok(rustls::Error::InvalidMessage(_)) => "it does not speak TLS".to_owned(),
            Ok(cause) => with_prefix(&self.tls.explain(&cause.into())),
            Err(other) => return other.into(),
        };
        io::Error::other(why).into()
    }
}

impl<Socket: Transport> Transport for Encrypted<Socket> {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, amount: usize, timeout: NextTimeout) -> Result<(), ureq::Error> {
        self.stream.sock.set_timeout(timeout);
        let sent = self.stream.write_all(&self.buffers.output()[..amount]).and_then(|()| self.stream.flush());
        sent.map_err(|error| self.explain(error))
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, ureq::Error> {
        self.stream.sock.set_timeout(timeout);
        let received = self.stream.read(self.buffers.input_append_buf()).map_err(|error| self.explain(error))?;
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

impl<Socket: Transport> fmt::Debug for Encrypted<Socket> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Encrypted").finish_non_exhaustive()
    }
}
