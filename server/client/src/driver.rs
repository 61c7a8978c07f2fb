//! Moves the bytes of one `corelane_core` client, for one call at a time.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use corelane_client::{Address, AdminCall, Answer, Client, ClientConfig, LinkId, RequestError};
use corelane_core::base::{Monotonic, NodeId};
use corelane_core::security::kerberos::KerberosError;
use ring::rand::{SystemRandom, generate};
use tokio::io::{AsyncRead, AsyncWriteExt, ReadBuf};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout, timeout_at};

use crate::Cluster;
use crate::socket::{Socket, connect};

/// Time that a broker has to accept a connection, or the bytes of a request.
const SOCKET_TIME_MAX: Duration = Duration::from_secs(10);
/// Bytes that are read from a socket at once.
const READ_BYTES: usize = 64 * 1024;
/// Bytes that one call may receive.
const RESPONSE_BYTES_MAX: usize = 128 * 1024 * 1024;

pub(crate) struct Driver {
    client: Client,
    sockets: BTreeMap<LinkId, Socket>,
    buffer: Vec<u8>,
    /// Bytes that the current call has received.
    received_bytes: usize,
    start: Instant,
}

impl Driver {
    /// Requests for any broker go to `address`.
    pub(crate) fn new(cluster: &Cluster, address: &Address) -> Self {
        let seed = generate(&SystemRandom::new()).expect("getrandom(2) does not fail on a supported kernel");
        let nonce_seed = u128::from_ne_bytes(seed.expose());
        let config = ClientConfig { nonce_seed, bootstrap: vec![address.clone()], ..cluster.config.clone() };
        Self {
            client: Client::new(config),
            sockets: BTreeMap::new(),
            buffer: vec![0; READ_BYTES],
            received_bytes: 0,
            start: Instant::now(),
        }
    }

    pub(crate) fn now(&self) -> Monotonic {
        Monotonic(u64::try_from(self.start.elapsed().as_nanos()).unwrap_or(u64::MAX))
    }

    pub(crate) fn begin_call(&mut self, brokers: &BTreeMap<NodeId, Address>) {
        for (node, address) in brokers {
            self.client.learn_broker(*node, address.clone());
        }
        self.received_bytes = 0;
        // Brokers close idle connections. A request that is sent on one would be lost, and cannot safely be repeated.
        while self.poll_receive(&mut Context::from_waker(Waker::noop())).is_ready() {}
    }

    /// Returns the result of a call, or queues its next request.
    pub(crate) fn advance(&mut self, call: &mut AdminCall) -> Option<Result<Answer, RequestError>> {
        let now = self.now();
        self.client.advance(now);
        self.close_abandoned();
        while let Some((id, answer)) = self.client.poll_answer(now) {
            if let Ok(Some(result)) = call.handle_answer(now, &mut self.client, id, answer) {
                return Some(result);
            }
        }
        call.advance(now, &mut self.client);
        None
    }

    /// Connects and sends. Then waits for bytes, or until the client or the call is due.
    pub(crate) async fn exchange(&mut self, cluster: &Cluster, call_due: Option<Monotonic>) {
        let now = self.now();
        self.open_planned(cluster).await;
        self.get_tickets().await;
        self.transmit().await;
        let due = self.client.poll_timeout().into_iter().chain(call_due).min().unwrap_or(now);
        // The next turn handles a timeout.
        let _ = timeout_at(self.start + Duration::from_nanos(due.0), poll_fn(|cx| self.poll_receive(cx))).await;
    }

    async fn open_planned(&mut self, cluster: &Cluster) {
        while let Some((link, address)) = self.client.poll_connect(self.now()) {
            match in_time(connect(cluster, &address)).await {
                Ok(socket) => {
                    self.sockets.insert(link, socket);
                    self.client.handle_open(link);
                }
                Err(error) => self.close(link, error.to_string()),
            }
        }
    }

    async fn get_tickets(&mut self) {
        while let Some((link, initiator, host)) = self.client.poll_ticket() {
            let (sender, receiver) = oneshot::channel();
            corelane_gssapi::get_ticket(initiator, host, move |ticket| drop(sender.send(ticket)));
            let due = self.start + Duration::from_nanos(self.client.poll_timeout().unwrap_or_default().0);
            let ticket = timeout_at(due, receiver).await.ok().and_then(Result::ok);
            let late = || Err(KerberosError::retriable("the KDC has given no Kerberos ticket in time".to_owned()));
            self.client.handle_ticket(self.now(), link, ticket.unwrap_or_else(late));
        }
    }

    async fn transmit(&mut self) {
        while let Some((link, bytes)) = self.client.poll_transmit() {
            let Some(socket) = self.sockets.get_mut(&link) else { continue };
            let write = async {
                socket.write_all(&bytes).await?;
                socket.flush().await
            };
            if let Err(error) = in_time(write).await {
                self.close(link, error.to_string());
            }
        }
    }

    /// Hands the client the next bytes of any socket, or its end.
    fn poll_receive(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let now = self.now();
        let mut buffer = ReadBuf::new(&mut self.buffer);
        let ready =
            self.sockets.iter_mut().find_map(|(link, socket)| match Pin::new(socket).poll_read(cx, &mut buffer) {
                Poll::Ready(result) => Some((*link, result)),
                Poll::Pending => None,
            });
        let Some((link, result)) = ready else { return Poll::Pending };
        self.received_bytes += buffer.filled().len();
        match result {
            Err(error) => self.close(link, error.to_string()),
            Ok(()) if buffer.filled().is_empty() => self.close(link, "the broker closed the connection".to_owned()),
            Ok(()) if self.received_bytes > RESPONSE_BYTES_MAX => {
                self.close(link, format!("the response is larger than {RESPONSE_BYTES_MAX} bytes"));
            }
            Ok(()) => self.client.handle_bytes(now, link, buffer.filled()),
        }
        Poll::Ready(())
    }

    fn close_abandoned(&mut self) {
        while let Some(link) = self.client.poll_close() {
            self.sockets.remove(&link);
        }
    }

    fn close(&mut self, link: LinkId, reason: String) {
        self.sockets.remove(&link);
        self.client.handle_closed(self.now(), link, reason);
    }
}

async fn in_time<T>(operation: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout(SOCKET_TIME_MAX, operation).await?
}
