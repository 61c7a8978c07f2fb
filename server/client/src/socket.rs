//! Opens a connection to a broker, with or without TLS.

use std::io;

use corelane_client::Address;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::{TlsConnector, rustls};

use crate::Cluster;

pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

pub(crate) type Socket = Box<dyn Stream>;

pub(crate) async fn connect(cluster: &Cluster, address: &Address) -> io::Result<Socket> {
    let stream = match &cluster.shortcut {
        Some((advertised, local)) if advertised == address => TcpStream::connect(local).await?,
        _ => TcpStream::connect((address.host.as_str(), address.port)).await?,
    };
    stream.set_nodelay(true)?;
    let Some(tls) = &cluster.tls else { return Ok(Box::new(stream)) };
    match TlsConnector::from(tls.config()).connect(tls.server_name(&address.host)?, stream).await {
        Ok(stream) => Ok(Box::new(stream)),
        Err(error) => match error.downcast::<rustls::Error>() {
            Ok(cause) => Err(io::Error::other(tls.explain(&cause.into()))),
            Err(error) => Err(error),
        },
    }
}
