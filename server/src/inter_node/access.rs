//! Authenticates this node to other nodes, by TLS and SASL.

use std::io;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use corelane_core::config::{Access, BrokerConfig, ConfigError};
use corelane_core::protocol::ErrorCode;
use corelane_core::security::client::Credentials;
use corelane_tls::{ClientSide, Purpose, TlsConnector, TlsError};

use crate::sys::Sys;
use crate::tls::follow;
use crate::transport::encrypted::Encrypted;

/// The remedy for an authorization error of this node's user.
pub(crate) const RIGHTS: &str = "allow this node's user ClusterAction on the cluster, and Describe on all topics: \
                                 `kafka-acls --add --allow-principal User:NAME --operation ClusterAction --cluster`, or \
                                 name it in super.users";

/// Whether an error means that this node's user is not authorized.
pub(crate) fn lacks_right(error: ErrorCode) -> bool {
    matches!(error, ErrorCode::CLUSTER_AUTHORIZATION_FAILED | ErrorCode::TOPIC_AUTHORIZATION_FAILED)
}

/// The TLS settings and credentials for connections to controllers and to other brokers.
#[derive(Clone, Debug, Default)]
pub struct ClusterAccess {
    pub(crate) controllers: NodeAccess,
    pub(crate) brokers: NodeAccess,
}

impl ClusterAccess {
    /// Reads keys and certificates with `read_file`.
    ///
    /// # Errors
    /// A setting or file is invalid. The error names it and the remedy.
    pub(crate) fn open(
        config: &BrokerConfig,
        read_file: impl Fn(&str) -> io::Result<Vec<u8>>,
    ) -> Result<Self, ConfigError> {
        let cluster = &config.cluster;
        let open = |Access { security, credentials }: &Access, listener: &str| -> Result<NodeAccess, ConfigError> {
            let purpose = Purpose::Listener { name: listener.to_owned(), is_between_nodes: config.takes_members() };
            let tls = security.protocol.has_tls().then(|| TlsConnector::open_for(purpose, security, &read_file));
            Ok(NodeAccess { tls: tls.transpose()?, credentials: credentials.clone() })
        };
        // The only controller connects to none until it gets company.
        let is_alone = config.controller.as_ref().is_some_and(|controller| !controller.names_others);
        let controllers = open(&cluster.controllers, &cluster.controller_listener);
        let controllers = if is_alone { controllers.unwrap_or_default() } else { controllers? };
        let inter_broker = config.listeners.get(cluster.inter_broker_listener).map_or("", |it| it.name.as_str());
        Ok(Self { controllers, brokers: open(&cluster.brokers, inter_broker)? })
    }

    /// Takes the stores that `config` names now. Open connections keep their sessions.
    pub(crate) async fn renew<S: Sys>(&self, sys: &S, config: &BrokerConfig, is_start: bool) {
        let cluster = &config.cluster;
        let to_controllers = config.with_renewed_stores(&cluster.controllers.security, &cluster.controller_listener);
        let to_brokers = config.renewed_security(cluster.inter_broker_listener);
        for (access, security) in [(&self.controllers, Some(to_controllers)), (&self.brokers, to_brokers)] {
            if let Some((connector, security)) = access.tls.as_ref().zip(security) {
                follow(sys, connector.stores(), security, is_start).await;
            }
        }
    }
}

/// The TLS settings and credentials for one kind of node.
#[derive(Clone, Debug, Default)]
pub(crate) struct NodeAccess {
    tls: Option<TlsConnector>,
    pub(crate) credentials: Option<Arc<Credentials>>,
}

impl NodeAccess {
    /// Whether a connection needs a TLS handshake or a login.
    pub(crate) fn is_secured(&self) -> bool {
        self.tls.is_some() || self.credentials.is_some()
    }

    /// How often key rotations have changed its stores.
    pub(crate) fn rotations(&self) -> u64 {
        self.tls.as_ref().map_or(0, |connector| connector.stores().rotations())
    }

    /// Performs the TLS handshake on a new connection to `host`, if TLS is configured.
    pub(crate) async fn begin_tls<S: Sys>(
        &self,
        sys: &S,
        connection: &S::Connection,
        host: &str,
    ) -> io::Result<Option<Box<Secured>>> {
        let Some(connector) = &self.tls else { return Ok(None) };
        let mut session = connector.session(host)?;
        loop {
            let records = session.take_outgoing();
            if !records.is_empty() {
                sys.send(connection, vec![records]).await?;
            }
            if !session.is_handshaking() {
                let connector = connector.clone();
                return Ok(Some(Box::new(Secured { connector, records: Encrypted::new(Box::new(session)) })));
            }
            let (received, incoming) = sys.receive(connection, session.receive_buffer(0), 0).await;
            if received? == 0 {
                let why = "the node closed the connection in the TLS handshake; compare the protocol of its listener, \
                           and look into its log";
                return Err(io::Error::new(io::ErrorKind::UnexpectedEof, why));
            }
            session.has_received(incoming);
            // Signing would block the shard for too long.
            let (continued, outcome) = sys
                .spawn_blocking(move || {
                    let outcome = session.decrypt(&mut BytesMut::new(), 0);
                    (session, outcome)
                })
                .await;
            session = continued;
            if let Err(error) = outcome {
                // Send the alert for the other node's log. A failure to send it does not matter.
                let _ = sys.send(connection, vec![session.take_outgoing()]).await;
                return Err(io::Error::new(io::ErrorKind::InvalidData, connector.explain(&error)));
            }
        }
    }
}

/// The TLS session of a connection that this node has opened.
pub(crate) struct Secured {
    connector: TlsConnector,
    records: Encrypted<ClientSide>,
}

impl Secured {
    /// As [`Sys::receive`].
    pub(crate) async fn receive<S: Sys>(
        &self,
        sys: &S,
        connection: &S::Connection,
        buffer: BytesMut,
        missing_bytes: usize,
    ) -> (io::Result<usize>, BytesMut) {
        let (received, buffer) = self.records.receive(sys, connection, buffer, missing_bytes).await;
        // In TLS 1.3, the rejection of our certificate arrives only after the handshake.
        let explained =
            received.map_err(|error| match error.get_ref().and_then(|inner| inner.downcast_ref::<TlsError>()) {
                Some(of_tls) => io::Error::new(error.kind(), self.connector.explain(of_tls)),
                None => error,
            });
        (explained, buffer)
    }

    /// As [`Sys::send`].
    pub(crate) async fn send<S: Sys>(&self, sys: &S, connection: &S::Connection, slices: Vec<Bytes>) -> io::Result<()> {
        self.records.send(sys, connection, slices).await
    }
}
