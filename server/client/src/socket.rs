//! Opens a connection to a broker, with or without TLS.

use std::io;

use corelane_client::Address;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::{TlsConnector, rustls};

use crate::Cluster;

/// A connection, plain or encrypted.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

pub(crate) type Socket = Box<dyn Stream>;

pub(crate) async fn connect(cluster: &Cluster, address: &Address) -> io::Result<Socket> {
    let stream = match &cluster.shortcut {
        Some((advertised, local)) if advertised == address => TcpStream::connect(local).await?,
        _ => TcpStream::connect((address.host.as_str(), address.port)).await?,
    };
    stream.set_nodelay(true)?;
    secure(stream, cluster.tls.as_ref(), &address.host).await
}

/// Begins TLS on a connection to `host`, if there is a connector.
///
/// # Errors
/// The handshake fails. The error names the cause and the remedy.
pub async fn secure(
    stream: TcpStream,
    tls: Option<&corelane_tls::TlsConnector>,
    host: &str,
) -> io::Result<Box<dyn Stream>> {
    let Some(tls) = tls else { return Ok(Box::new(stream)) };
    match TlsConnector::from(tls.config()).connect(tls.server_name(host)?, stream).await {
        Ok(stream) => Ok(Box::new(stream)),
        Err(error) => match error.downcast::<rustls::Error>() {
            Ok(cause) => Err(io::Error::other(tls.explain(&cause.into()))),
            Err(error) => Err(error),
        },
    }
}
