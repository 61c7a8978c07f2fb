//! Drives a [`Client`] with non-blocking sockets, a clock and `poll`.
//!
//! The thread that runs the driver also reads and writes the sockets, so no handoff between threads distorts a
//! measurement. Only connecting and getting Kerberos tickets run on other threads, because they may wait for DNS or
//! the KDC.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};
use std::net::{Shutdown, TcpStream, ToSocketAddrs};
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use corelane_client::{Address, AdminCall, Answer, Client, ClientConfig, LinkId, RequestError, RequestId, Target};
use corelane_core::base::{Monotonic, NodeId};
use corelane_core::protocol::Request;
use corelane_core::protocol::messages::MetadataRequest;
use corelane_core::security::kerberos::{KerberosError, Ticket};
use corelane_tls::TlsConnector;
use rustix::event::{EventfdFlags, PollFd, PollFlags, Timespec, eventfd, poll};
use rustix::net::sockopt::{set_socket_recv_buffer_size, set_socket_send_buffer_size};

use crate::poller::{Event, Registration};
use crate::secure::{Channel, Taken, random_bits};

/// Time that an address has to accept a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The size of one read. It is small, so that a thread on the same core does not wait long for the call to end.
const READ_BYTES: usize = 64 * 1024;
/// Consecutive reads from one socket before the others are served.
const READS_MAX: usize = 8;

/// The sizes of the kernel's socket buffers. `None` keeps the system's default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SocketBuffers {
    /// `send.buffer.bytes`
    pub send_bytes: Option<usize>,
    /// `receive.buffer.bytes`
    pub receive_bytes: Option<usize>,
}

/// How a cluster is reached.
#[derive(Clone, Debug)]
pub struct Cluster {
    pub client: ClientConfig,
    pub buffers: SocketBuffers,
    /// `None` means plaintext.
    pub tls: Option<TlsConnector>,
}

impl Cluster {
    /// Creates a new client with its driver.
    #[must_use]
    pub fn driver(&self) -> Driver {
        self.driver_since(Instant::now())
    }

    /// Like [`driver`](Self::driver), with a clock that counts from `start`.
    pub fn driver_since(&self, start: Instant) -> Driver {
        let client = ClientConfig { nonce_seed: random_bits(), ..self.client.clone() };
        Driver { buffers: self.buffers, tls: self.tls.clone(), start, ..Driver::new(Client::new(client)) }
    }
}

/// Counters of a driver's socket traffic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    pub connections: u64,
    pub bytes_in: u64,
    pub bytes_out: u64,
    /// The number of reads and writes.
    pub calls: u64,
    /// Requests that were answered, or have failed.
    pub answers: u64,
}

impl Traffic {
    pub fn add(&mut self, other: &Self) {
        self.connections += other.connections;
        self.bytes_in += other.bytes_in;
        self.bytes_out += other.bytes_out;
        self.calls += other.calls;
        self.answers += other.answers;
    }
}

/// Wakes the driver from another thread.
#[derive(Clone, Debug)]
pub struct Waker(Arc<OwnedFd>);

impl Waker {
    /// Ends the present wait, or else the next one.
    pub fn wake(&self) {
        // The write fails only if 2^64 wakeups are pending, and those wake the driver anyway.
        let _ = rustix::io::write(&self.0, &1_u64.to_ne_bytes());
    }
}

/// An open connection.
struct Socket {
    stream: TcpStream,
    /// The client's limit on requests in flight bounds its unsent bytes.
    channel: Channel,
    /// The last write would have blocked.
    is_full: bool,
}

impl Socket {
    fn set_full(&mut self, is_full: bool, link: LinkId, registration: Option<&Registration>) {
        if let Some(registration) = registration.filter(|_| is_full != self.is_full) {
            registration.watch_output(&self.stream, link, is_full);
        }
        self.is_full = is_full;
    }
}

/// The result of another thread's work for a connection.
enum Outcome {
    /// With the host name.
    Connected(String, io::Result<TcpStream>),
    Ticket(Result<Ticket, KerberosError>),
}

/// A client with its sockets.
pub struct Driver {
    pub client: Client,
    sockets: BTreeMap<LinkId, Socket>,
    connector: Sender<(LinkId, Outcome)>,
    connected: Receiver<(LinkId, Outcome)>,
    waker: Waker,
    registration: Option<Registration>,
    buffers: SocketBuffers,
    tls: Option<TlsConnector>,
    buffer: Vec<u8>,
    start: Instant,
    traffic: Traffic,
}

impl Driver {
    /// Drives `client`.
    ///
    /// # Panics
    /// The process has no descriptor left.
    pub fn new(client: Client) -> Self {
        let (connector, connected) = channel();
        let wakes = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK).expect("a descriptor is left");
        Self {
            client,
            sockets: BTreeMap::new(),
            connector,
            connected,
            waker: Waker(Arc::new(wakes)),
            registration: None,
            buffers: SocketBuffers::default(),
            tls: None,
            buffer: vec![0; READ_BYTES],
            start: Instant::now(),
            traffic: Traffic::default(),
        }
    }

    /// Time since the driver was made.
    pub fn now(&self) -> Monotonic {
        Monotonic(u64::try_from(self.start.elapsed().as_nanos()).unwrap_or(u64::MAX))
    }

    pub fn traffic(&self) -> Traffic {
        self.traffic
    }

    pub fn waker(&self) -> Waker {
        self.waker.clone()
    }

    /// Writes pending bytes, then waits for input, at most until `until`.
    pub fn poll_io(&mut self, until: Option<Monotonic>) {
        let due = self.advance();
        Self::wait_for_any(&mut [self], [due, until].into_iter().flatten().min());
        self.advance();
    }

    /// Runs the client's timers and writes pending bytes. Returns the client's next timeout.
    pub fn advance(&mut self) -> Option<Monotonic> {
        self.client.advance(self.now());
        self.flush();
        self.client.poll_timeout()
    }

    /// Waits for input on any of `drivers`, at most until `deadline`. Their clocks must share one start. Handles the
    /// input, and returns the indexes of the drivers that had any.
    pub fn wait_for_any(drivers: &mut [&mut Self], deadline: Option<Monotonic>) -> Vec<usize> {
        let Some(now) = drivers.first().map(|driver| driver.now()) else { return Vec::new() };
        let mut fds = Vec::new();
        for driver in drivers.iter() {
            fds.push(PollFd::new(&*driver.waker.0, PollFlags::IN));
            for socket in driver.sockets.values() {
                let flags = if socket.is_full { PollFlags::IN | PollFlags::OUT } else { PollFlags::IN };
                fds.push(PollFd::new(&socket.stream, flags));
            }
        }
        let wait = deadline.map(|deadline| Duration::from_nanos(deadline.since_ns(now)));
        // A timeout too large for a timespec is treated as infinite.
        let timeout = wait.and_then(|wait| Timespec::try_from(wait).ok());
        if poll(&mut fds, timeout.as_ref()).is_err() {
            // A signal interrupted the wait. Callers look for signals after every wait.
            return Vec::new();
        }
        let mut flags = fds.iter().map(PollFd::revents);
        let mut ready = Vec::new();
        for (index, driver) in drivers.iter().enumerate() {
            let is_woken = flags.next().is_some_and(|wakes| !wakes.is_empty());
            let sockets = driver.sockets.keys().copied().zip(flags.by_ref());
            let sockets: Vec<_> = sockets.filter(|(_, flags)| !flags.is_empty()).collect();
            if is_woken || !sockets.is_empty() {
                ready.push((index, is_woken, sockets));
            }
        }
        let mut came = Vec::with_capacity(ready.len());
        for (index, is_woken, sockets) in ready {
            if let Some(driver) = drivers.get_mut(index) {
                driver.take_in(is_woken, &sockets);
                came.push(index);
            }
        }
        came
    }

    /// Lets a poller do the waiting. The driver must have no socket yet.
    pub fn register(&mut self, registration: Registration) -> io::Result<()> {
        self.registration.insert(registration).add(&*self.waker.0, None)
    }

    pub fn handle_event(&mut self, event: Event) {
        match event {
            Event::Woken => self.take_in(true, &[]),
            Event::Ready(link, flags) => self.take_in(false, &[(link, flags)]),
        }
    }

    pub fn has_unsent_bytes(&self) -> bool {
        self.sockets.values().any(|socket| socket.is_full)
    }

    fn take_in(&mut self, is_woken: bool, ready: &[(LinkId, PollFlags)]) {
        if is_woken {
            let _ = rustix::io::read(&self.waker.0, &mut [0; 8]);
        }
        while let Ok((link, outcome)) = self.connected.try_recv() {
            match outcome {
                Outcome::Connected(host, result) => self.take_connected(link, host, result),
                Outcome::Ticket(ticket) => self.client.handle_ticket(self.now(), link, ticket),
            }
        }
        for &(link, flags) in ready {
            if flags.contains(PollFlags::OUT)
                && let Some(socket) = self.sockets.get_mut(&link)
            {
                socket.set_full(false, link, self.registration.as_ref());
            }
            if flags.intersects(PollFlags::IN | PollFlags::HUP | PollFlags::ERR) {
                self.receive(link);
            }
        }
    }

    fn take_connected(&mut self, link: LinkId, host: String, result: io::Result<TcpStream>) {
        let register =
            |stream| self.registration.iter().try_for_each(|it| it.add(&stream, Some(link))).map(|()| stream);
        let stream = match result.and_then(register) {
            Ok(stream) => stream,
            Err(error) => return self.client.handle_closed(self.now(), link, error.to_string()),
        };
        match Channel::new(self.tls.as_ref(), &host) {
            Ok(channel) => {
                // With TLS, the connection opens only after the handshake.
                if channel.is_open() {
                    self.client.handle_open(link);
                }
                self.sockets.insert(link, Socket { stream, channel, is_full: false });
                self.traffic.connections += 1;
            }
            Err(error) => self.client.handle_refused(self.now(), link, error.to_string()),
        }
    }

    /// Reads what a socket has.
    fn receive(&mut self, link: LinkId) {
        for _ in 0..READS_MAX {
            // The client may have closed the connection because of the previous read.
            let Some(socket) = self.sockets.get_mut(&link) else { return };
            let length = match socket.stream.read(&mut self.buffer) {
                Ok(0) => return self.lost(link, "the broker closed the connection".to_owned()),
                Ok(length) => length,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
                Err(error) => return self.lost(link, error.to_string()),
            };
            self.traffic.calls += 1;
            self.traffic.bytes_in += length as u64;
            let now = Monotonic(u64::try_from(self.start.elapsed().as_nanos()).unwrap_or(u64::MAX));
            match socket.channel.receive(self.buffer.get(..length).unwrap_or_default()) {
                Taken::Plain(bytes) => self.client.handle_bytes(now, link, bytes),
                Taken::Decrypted { has_opened, bytes, failure } => {
                    if has_opened {
                        self.client.handle_open(link);
                    }
                    if !bytes.is_empty() {
                        self.client.handle_bytes(now, link, &bytes);
                    }
                    if let Some(why) = failure {
                        return self.refused(link, why);
                    }
                }
            }
            self.close();
            if length < READ_BYTES {
                return;
            }
        }
    }

    fn lost(&mut self, link: LinkId, reason: String) {
        let now = self.now();
        match self.sockets.remove(&link) {
            Some(socket) if !socket.channel.is_open() => {
                let reason = format!("{reason} in the TLS handshake; perhaps its listener has no TLS");
                self.client.handle_disconnect(now, link, reason);
            }
            _ => self.client.handle_closed(now, link, reason),
        }
    }

    /// Handles a TLS failure. Sends the alert to the broker if that does not block.
    fn refused(&mut self, link: LinkId, why: String) {
        if let Some(mut socket) = self.sockets.remove(&link) {
            let _ = socket.channel.outgoing.write(&mut socket.stream);
        }
        self.client.handle_refused(self.now(), link, why);
    }

    fn close(&mut self) {
        while let Some(link) = self.client.poll_close() {
            if let Some(socket) = self.sockets.remove(&link) {
                let _ = socket.stream.shutdown(Shutdown::Both);
            }
        }
    }

    /// The function by which another thread hands over its outcome.
    fn reporter(&self, link: LinkId) -> impl FnOnce(Outcome) + Send + use<> {
        let connector = self.connector.clone();
        let waker = self.waker();
        move |outcome| {
            // The receiver is gone if the command has ended.
            let _ = connector.send((link, outcome));
            waker.wake();
        }
    }

    /// Opens, closes and writes.
    fn flush(&mut self) {
        self.close();
        while let Some((link, address)) = self.client.poll_connect(self.now()) {
            let report = self.reporter(link);
            let buffers = self.buffers;
            thread::spawn(move || {
                let stream = connect(&address, buffers);
                report(Outcome::Connected(address.host, stream));
            });
        }
        while let Some((link, initiator, host)) = self.client.poll_ticket() {
            let report = self.reporter(link);
            corelane_gssapi::get_ticket(initiator, host, move |ticket| report(Outcome::Ticket(ticket)));
        }
        while let Some((link, bytes)) = self.client.poll_transmit() {
            if let Some(socket) = self.sockets.get_mut(&link) {
                socket.channel.send(bytes);
            }
        }
        let mut lost = Vec::new();
        for (link, socket) in &mut self.sockets {
            if socket.is_full {
                continue;
            }
            match socket.channel.flush(&mut socket.stream) {
                Ok(written) => {
                    socket.set_full(written.is_full, *link, self.registration.as_ref());
                    self.traffic.calls += written.calls;
                    self.traffic.bytes_out += written.bytes as u64;
                }
                Err(error) => lost.push((*link, error.to_string())),
            }
        }
        for (link, reason) in lost {
            self.lost(link, reason);
        }
    }

    /// Waits until the leaders of these topics have read everything that was sent to them. With acks=0 there are no
    /// responses, and records that are still in a socket may be lost when it closes. The response to a later request
    /// proves that they were read.
    ///
    /// # Errors
    /// A broker does not answer.
    pub fn wait_until_taken(&mut self, topics: &[String]) -> Result<(), RequestError> {
        for node in self.leaders(topics) {
            let request = MetadataRequest { topics: Some(Vec::new()), ..MetadataRequest::default() };
            self.call(Target::Node(node), request)?;
        }
        Ok(())
    }

    pub fn leaders(&self, topics: &[String]) -> BTreeSet<NodeId> {
        let known = topics.iter().filter_map(|topic| self.client.cluster().topic(topic)?.as_ref().ok());
        known.flat_map(|topic| topic.partitions.iter().filter_map(|partition| partition.leader)).collect()
    }

    /// Sends a request and waits for its answer. Answers to other requests are dropped.
    pub fn call<R: Request + Send + 'static>(
        &mut self,
        target: Target,
        request: R,
    ) -> Result<R::Response, RequestError> {
        let now = self.now();
        let id = self.client.send(now, target, request);
        loop {
            while let Some((answered, result)) = self.poll_answer() {
                if answered == id {
                    return result.and_then(|answer| answer.decode::<R>().map_err(RequestError::Malformed));
                }
            }
            self.poll_io(None);
        }
    }

    /// Drives a call to its end. Answers to other requests are dropped.
    pub fn settle(&mut self, mut call: AdminCall) -> Result<Answer, RequestError> {
        loop {
            call.advance(self.now(), &mut self.client);
            while let Some((id, result)) = self.poll_answer() {
                let now = self.now();
                if let Ok(Some(end)) = call.handle_answer(now, &mut self.client, id, result) {
                    return end;
                }
            }
            self.poll_io(call.poll_timeout());
        }
    }

    pub fn poll_answer(&mut self) -> Option<(RequestId, Result<Answer, RequestError>)> {
        let now = self.now();
        let answer = self.client.poll_answer(now);
        self.traffic.answers += u64::from(answer.is_some());
        answer
    }
}

/// Tries each address that the name stands for.
fn connect(address: &Address, buffers: SocketBuffers) -> io::Result<TcpStream> {
    let mut last = io::Error::new(io::ErrorKind::NotFound, "the name has no address");
    for address in (address.host.as_str(), address.port).to_socket_addrs()? {
        match TcpStream::connect_timeout(&address, CONNECT_TIMEOUT) {
            Ok(socket) => {
                socket.set_nodelay(true)?;
                socket.set_nonblocking(true)?;
                if let Some(bytes) = buffers.send_bytes {
                    set_socket_send_buffer_size(&socket, bytes)?;
                }
                if let Some(bytes) = buffers.receive_bytes {
                    set_socket_recv_buffer_size(&socket, bytes)?;
                }
                return Ok(socket);
            }
            Err(error) => last = error,
        }
    }
    Err(last)
}
