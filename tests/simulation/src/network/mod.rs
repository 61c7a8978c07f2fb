//! An in-memory network. Connections deliver late and in pieces, and sometimes end silently.
//!
//! A connection is two pipes. A pipe holds what its sender's kernel took and the receiver has not taken; its bound is
//! the two socket buffers together. Bytes arrive in the order they were sent, each piece some time after it was.
//!
//! Machines have addresses, and the link between two of them can be cut, in one direction or both, delayed and healed.
//! Data in flight over a cut link arrives when the link is healed. A machine that loses power does not notify its
//! peers: they find out when they send something after it is back.

mod connection;
mod evidence;
mod links;
mod requests;

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use bytes::{Bytes, BytesMut};
use corelane_core::base::Monotonic;
use corelane_server::sys::is_zero_copy_receive;

use crate::executor::{Executor, Group};
use crate::random::Random;
use connection::{Connection, Parcel, Pipe};
pub use evidence::FalseEvidence;
use evidence::Misled;
use links::Links;
use requests::Requests;
pub(crate) use requests::api_of;
pub use requests::{Fate, Sent, Trouble};

/// Combined size of both socket buffers of one direction.
const PIPE_BYTES_MAX: usize = 256 * 1024;
/// Time a piece is on its way.
const TRAVEL_NS: u64 = 20_000;
/// Connections that wait to be accepted.
const BACKLOG_MAX: usize = 1024;

/// Wait before a connection that nobody has answered is tried again; it doubles each time, as in Linux.
const CONNECT_RETRY_MS: u64 = 1000;
/// Time after which a connection that nobody answers fails, as in Linux.
const CONNECT_TIMEOUT_MS: u64 = 127_000;

/// Number of a connection; never reused.
type Id = u64;

/// One end of a connection. A clone is the same end; it is closed with its last clone.
#[derive(Clone, Debug)]
pub struct End(Arc<EndInner>);

#[derive(Debug)]
struct EndInner {
    id: Id,
    /// 0 for the end that connected, 1 for the one that accepted.
    side: usize,
    /// Where dropped ends are noted, because a drop must not borrow the network.
    dropped: Arc<Mutex<Vec<(Id, usize)>>>,
}

impl Drop for EndInner {
    fn drop(&mut self) {
        self.dropped.lock().expect("no panic while it is held").push((self.id, self.side));
    }
}

/// A listening socket; closed when it is dropped.
#[derive(Debug)]
pub struct Listener {
    address: SocketAddr,
    dropped: Arc<Mutex<Vec<SocketAddr>>>,
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.dropped.lock().expect("no panic while it is held").push(self.address);
    }
}

/// The network. A clone is another handle on the same.
#[derive(Clone)]
pub struct Network {
    executor: Executor,
    state: Rc<RefCell<State>>,
    dropped_ends: Arc<Mutex<Vec<(Id, usize)>>>,
    dropped_listeners: Arc<Mutex<Vec<SocketAddr>>>,
}

struct State {
    listeners: BTreeMap<SocketAddr, Backlog>,
    connections: BTreeMap<Id, Connection>,
    links: Links,
    requests: Requests,
    misled: Misled,
    next_id: Id,
    next_port: u16,
    random: Random,
}

#[derive(Default)]
struct Backlog {
    waiting: VecDeque<(End, SocketAddr)>,
    acceptor: Option<Waker>,
}

impl Network {
    /// A network without sockets.
    #[must_use]
    pub fn new(executor: &Executor, random: Random) -> Self {
        let network = Self {
            executor: executor.clone(),
            state: Rc::new(RefCell::new(State {
                listeners: BTreeMap::new(),
                connections: BTreeMap::new(),
                links: Links::default(),
                requests: Requests::default(),
                misled: Misled::default(),
                next_id: 0,
                next_port: 40_000,
                random,
            })),
            dropped_ends: Arc::default(),
            dropped_listeners: Arc::default(),
        };
        let settled = network.clone();
        executor.settle_with(move || settled.settle());
        network
    }

    /// The executor it runs under.
    #[must_use]
    pub fn executor(&self) -> &Executor {
        &self.executor
    }

    /// Closes the sockets that were dropped since the last call.
    fn settle(&self) {
        let dropped = std::mem::take(&mut *self.dropped_listeners.lock().expect("no panic while it is held"));
        for address in dropped {
            self.executor.trace(format_args!("listener {address} closed"));
            let backlog = self.state.borrow_mut().listeners.remove(&address);
            drop(backlog);
        }
        let dropped = std::mem::take(&mut *self.dropped_ends.lock().expect("no panic while it is held"));
        for (id, side) in dropped {
            self.close(id, side);
        }
    }

    /// Listens.
    ///
    /// # Errors
    /// `AddrInUse`.
    pub fn listen(&self, mut address: SocketAddr) -> io::Result<Listener> {
        self.settle();
        let mut state = self.state.borrow_mut();
        if address.port() == 0 {
            address.set_port(state.next_port);
            state.next_port += 1;
        }
        if state.listeners.contains_key(&address) {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        state.listeners.insert(address, Backlog::default());
        self.executor.trace(format_args!("listen {address}"));
        Ok(Listener { address, dropped: Arc::clone(&self.dropped_listeners) })
    }

    /// The address with the port that was picked.
    #[must_use]
    pub fn local_address(&self, listener: &Listener) -> SocketAddr {
        listener.address
    }

    /// Connects, as a client does.
    ///
    /// # Errors
    /// `ConnectionRefused` if nobody listens there, or the backlog is full.
    pub fn connect(&self, address: SocketAddr) -> io::Result<End> {
        self.open(None, address)
    }

    /// Connects from a machine.
    ///
    /// # Errors
    /// `ConnectionRefused` if nobody listens there, `TimedOut` if nothing comes back for two minutes.
    pub async fn connect_from(&self, machine: IpAddr, address: SocketAddr) -> io::Result<End> {
        let directions =
            [(machine, address.ip()), (address.ip(), machine)].map(|(from, to)| (from != to).then_some((from, to)));
        let give_up = self.executor.now().plus_ms(CONNECT_TIMEOUT_MS);
        let mut retry_ms = CONNECT_RETRY_MS;
        loop {
            let travel_ns = {
                let mut state = self.state.borrow_mut();
                let State { links, random, .. } = &mut *state;
                directions.map(|direction| random.latency_ns(TRAVEL_NS) + links.delay_ns(direction)).iter().sum::<u64>()
            };
            self.executor.sleep_until(Group::TEST, Monotonic(self.executor.now().0 + travel_ns)).await;
            if directions.iter().all(|direction| self.state.borrow().links.let_pass(*direction)) {
                return self.open(Some(machine), address);
            }
            if self.executor.now() >= give_up {
                return Err(io::ErrorKind::TimedOut.into());
            }
            self.executor.sleep_ms(retry_ms).await;
            retry_ms *= 2;
        }
    }

    fn open(&self, machine: Option<IpAddr>, address: SocketAddr) -> io::Result<End> {
        self.settle();
        let mut state = self.state.borrow_mut();
        let id = state.next_id;
        let port = u16::try_from(50_000 + id % 10_000).unwrap_or(0);
        let peer = SocketAddr::new(machine.unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST)), port);
        let backlog = state.listeners.get_mut(&address).ok_or(io::ErrorKind::ConnectionRefused)?;
        if backlog.waiting.len() == BACKLOG_MAX {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        let [ours, theirs] =
            [0, 1].map(|side| End(Arc::new(EndInner { id, side, dropped: Arc::clone(&self.dropped_ends) })));
        backlog.waiting.push_back((theirs, peer));
        let acceptor = backlog.acceptor.take();
        state.next_id += 1;
        let connection = Connection { machines: [machine, Some(address.ip())], ..Connection::default() };
        state.connections.insert(id, connection);
        self.executor.trace(format_args!("connection {id} to {address}"));
        acceptor.into_iter().for_each(Waker::wake);
        Ok(ours)
    }

    /// The next connection of a listener.
    pub fn poll_accept(&self, listener: &Listener, context: &mut Context<'_>) -> Poll<io::Result<(End, SocketAddr)>> {
        let mut state = self.state.borrow_mut();
        let Some(backlog) = state.listeners.get_mut(&listener.address) else { return Poll::Pending };
        match backlog.waiting.pop_front() {
            Some(accepted) => Poll::Ready(Ok(accepted)),
            None => {
                backlog.acceptor = Some(context.waker().clone());
                Poll::Pending
            }
        }
    }

    /// Receives as [`corelane_server::sys::Sys::receive`] describes it.
    ///
    /// # Panics
    /// If a receive is begun while another is not complete: a real socket layer would lose bytes.
    pub async fn receive(&self, end: End, mut buffer: BytesMut, missing: usize) -> (io::Result<usize>, BytesMut) {
        let mut begun = false;
        let received = std::future::poll_fn(|context| {
            let mut state = self.state.borrow_mut();
            let State { connections, random, .. } = &mut *state;
            let pipe = pipe_to(connections, &end);
            assert!(begun || !pipe.receiving, "two receives at once on connection {}", end.0.id);
            begun = true;
            pipe.receiving = true;
            if pipe.broken_for_receiver {
                pipe.receiving = false;
                return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
            }
            if pipe.arrived.is_empty() {
                if pipe.end_arrived && pipe.travelling.is_empty() {
                    pipe.receiving = false;
                    return Poll::Ready(Ok(0));
                }
                pipe.receiver = Some(context.waker().clone());
                return Poll::Pending;
            }
            let mut most = pipe.arrived.len();
            if is_zero_copy_receive(&buffer, missing) {
                most = most.min(missing);
            }
            // A receive takes all that is there or, as often, stops in the middle of it.
            let taken = if random.chance(500) { most } else { random.index(most) + 1 };
            buffer.extend_from_slice(&pipe.arrived.split_to(taken));
            pipe.held_bytes -= taken;
            pipe.receiving = false;
            pipe.sender.take().into_iter().for_each(Waker::wake);
            Poll::Ready(Ok(taken))
        })
        .await;
        (received, buffer)
    }

    /// Whether bytes have arrived that nobody has received.
    #[must_use]
    pub fn holds_more(&self, end: &End) -> bool {
        let mut state = self.state.borrow_mut();
        !pipe_to(&mut state.connections, end).arrived.is_empty()
    }

    /// Whether the end of the connection has arrived.
    #[must_use]
    pub fn is_closed_by_peer(&self, end: &End) -> bool {
        let mut state = self.state.borrow_mut();
        let pipe = pipe_to(&mut state.connections, end);
        pipe.broken_for_receiver || (pipe.end_arrived && pipe.travelling.is_empty())
    }

    /// Whether nothing is in progress at this end.
    #[must_use]
    pub fn is_quiet(&self, end: &End) -> bool {
        let mut state = self.state.borrow_mut();
        !pipe_to(&mut state.connections, end).receiving && !pipe_from(&mut state.connections, end).sending
    }

    /// Sends as [`corelane_server::sys::Sys::send`] describes it.
    ///
    /// # Errors
    /// `BrokenPipe`, if either side has ended the connection.
    ///
    /// # Panics
    /// If a send is begun while another is not complete: their bytes would mix.
    pub async fn send(&self, end: End, slices: Vec<Bytes>) -> io::Result<()> {
        self.stall_if_due(&end, &slices);
        if self.is_intercepted(&end, &slices) || self.inspect(&end, &slices) == Fate::Lost {
            self.reset(&end);
        }
        let total: usize = slices.iter().map(Bytes::len).sum();
        let mut slices: VecDeque<Bytes> = slices.into_iter().filter(|slice| !slice.is_empty()).collect();
        self.send_from(end, total, move |most| {
            let Some(slice) = slices.front_mut() else { return Ok(Bytes::new()) };
            let piece = slice.split_to(most.min(slice.len()));
            if slice.is_empty() {
                slices.pop_front();
            }
            Ok(piece)
        })
        .await
    }

    /// Sends bytes that `take` supplies piece by piece, whenever the pipe has free space. `take` gets the largest
    /// allowed size, and must return at least one byte.
    ///
    /// # Errors
    /// `BrokenPipe`, if either side has ended the connection; those of `take`.
    ///
    /// # Panics
    /// If a send is begun while another is not complete: their bytes would mix.
    pub async fn send_from(
        &self,
        end: End,
        total: usize,
        mut take: impl FnMut(usize) -> io::Result<Bytes>,
    ) -> io::Result<()> {
        let mut left = total;
        let mut begun = false;
        let sent = std::future::poll_fn(|context| {
            let mut state = self.state.borrow_mut();
            let State { connections, links, random, .. } = &mut *state;
            let connection = connections.entry(end.0.id).or_default();
            let delay_ns = links.delay_ns(connection.direction(end.0.side));
            let pipe = &mut connection.pipes[end.0.side];
            assert!(begun || !pipe.sending, "two sends at once on connection {}", end.0.id);
            begun = true;
            pipe.sending = true;
            while left > 0 {
                if pipe.broken_for_sender || pipe.ended {
                    pipe.sending = false;
                    return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
                }
                let free_bytes = PIPE_BYTES_MAX - pipe.held_bytes;
                if free_bytes == 0 {
                    pipe.sender = Some(context.waker().clone());
                    return Poll::Pending;
                }
                let piece = match take(random.index(left.min(free_bytes)) + 1) {
                    Ok(piece) => piece,
                    Err(error) => {
                        pipe.sending = false;
                        return Poll::Ready(Err(error));
                    }
                };
                left -= piece.len();
                pipe.held_bytes += piece.len();
                let travel_ns = random.latency_ns(TRAVEL_NS) + delay_ns;
                self.put_on_the_way(pipe, Parcel::Piece(piece), travel_ns, (end.0.id, end.0.side));
            }
            pipe.sending = false;
            Poll::Ready(Ok(()))
        })
        .await;
        self.executor.trace(format_args!("connection {} side {} sent {total} bytes: {sent:?}", end.0.id, end.0.side));
        sent
    }

    /// Schedules the arrival of a parcel, after those that are in flight.
    fn put_on_the_way(&self, pipe: &mut Pipe, parcel: Parcel, travel_ns: u64, (id, side): (Id, usize)) {
        pipe.travelling.push_back(parcel);
        let now_ns = self.executor.now().0;
        pipe.last_arrival_ns = (now_ns + travel_ns).max(pipe.last_arrival_ns);
        let network = self.clone();
        // The kernel delivers accepted data even if the sender dies, so the event belongs to no process.
        self.executor.after(Group::TEST, pipe.last_arrival_ns - now_ns, move || network.arrive(id, side));
    }

    fn arrive(&self, id: Id, side: usize) {
        let mut state = self.state.borrow_mut();
        let State { connections, links, .. } = &mut *state;
        let Some(connection) = connections.get_mut(&id) else { return };
        // Parcels stay in order behind those that are held up.
        if connection.pipes[side].late > 0 || !connection.lets_pass(side, links) {
            connection.pipes[side].late += 1;
        } else if connection.deliver(side) {
            self.notify_peer(&mut state, id, 1 - side, Parcel::Reset);
        }
    }

    /// Notifies the peer of a side's shutdown, close or reset.
    fn notify_peer(&self, state: &mut State, id: Id, side: usize, parcel: Parcel) {
        let State { connections, links, random, .. } = state;
        let Some(connection) = connections.get_mut(&id) else { return };
        match connection.direction(side) {
            None if !connection.pipes[side].is_stalled => connection.learn(side, &parcel),
            direction => {
                let travel_ns = random.latency_ns(TRAVEL_NS) + links.delay_ns(direction);
                self.put_on_the_way(&mut connection.pipes[side], parcel, travel_ns, (id, side));
            }
        }
    }

    /// Ends both directions; what was sent is still delivered, what was not received here is lost.
    pub fn disconnect(&self, end: &End) {
        self.close(end.0.id, end.0.side);
    }

    fn close(&self, id: Id, side: usize) {
        let mut state = self.state.borrow_mut();
        let Some(connection) = state.connections.get_mut(&id) else { return };
        if connection.forgotten[side] {
            return;
        }
        let gone = connection.pipes[side].ended && connection.pipes[1 - side].broken_for_receiver;
        let had_said_all = connection.pipes[side].ended;
        connection.pipes[side].ended = true;
        connection.pipes[1 - side].broken_for_receiver = true;
        connection.pipes.iter_mut().for_each(Pipe::wake);
        if !gone {
            self.notify_peer(&mut state, id, side, Parcel::Close);
        }
        if !had_said_all {
            self.executor.trace(format_args!("connection {id} closed by side {side}"));
        }
    }

    /// Shuts down writing at this end, which can still read.
    pub fn finish_sending(&self, end: &End) {
        let mut state = self.state.borrow_mut();
        pipe_from(&mut state.connections, end).ended = true;
        self.notify_peer(&mut state, end.0.id, end.0.side, Parcel::End);
        self.executor.trace(format_args!("connection {} side {} has said all", end.0.id, end.0.side));
    }

    /// Ends both directions as a reset does: what is on its way is lost.
    pub fn reset(&self, end: &End) {
        let mut state = self.state.borrow_mut();
        if let Some(connection) = state.connections.get_mut(&end.0.id) {
            connection.pipes[end.0.side].broken_for_sender = true;
            connection.pipes[1 - end.0.side].broken_for_receiver = true;
            connection.pipes.iter_mut().for_each(Pipe::wake);
        }
        self.notify_peer(&mut state, end.0.id, end.0.side, Parcel::Reset);
        self.executor.trace(format_args!("connection {} reset by side {}", end.0.id, end.0.side));
    }

    /// Cuts the link between two machines in both directions.
    pub fn cut(&self, one: IpAddr, other: IpAddr) {
        self.cut_one_way(one, other);
        self.cut_one_way(other, one);
    }

    /// Blocks all traffic from `from` to `to`.
    pub fn cut_one_way(&self, from: IpAddr, to: IpAddr) {
        self.executor.trace(format_args!("link from {from} to {to} is cut"));
        self.state.borrow_mut().links.cut((from, to));
    }

    /// Adds a delay to all traffic between two machines.
    pub fn delay(&self, one: IpAddr, other: IpAddr, delay_ms: u64) {
        self.executor.trace(format_args!("link between {one} and {other} is delayed by {delay_ms} ms"));
        for direction in [(one, other), (other, one)] {
            self.state.borrow_mut().links.delay(direction, delay_ms * 1_000_000);
        }
    }

    /// Ends all faults between two machines. Data in flight arrives.
    pub fn heal(&self, one: IpAddr, other: IpAddr) {
        self.executor.trace(format_args!("link between {one} and {other} is healed"));
        for direction in [(one, other), (other, one)] {
            self.state.borrow_mut().links.heal(direction);
        }
        self.deliver_late();
    }

    /// Ends the faults of all links. Data in flight arrives.
    pub fn heal_all(&self) {
        self.executor.trace(format_args!("all links are healed"));
        self.state.borrow_mut().links.heal_all();
        self.state.borrow_mut().requests.end_delays();
        self.end_stalls();
    }

    /// Switches a machine off without notifying its peers.
    pub(crate) fn lose_power(&self, machine: IpAddr) {
        let mut state = self.state.borrow_mut();
        state.links.set_power(machine, false);
        for connection in state.connections.values_mut() {
            // Clients of the test see the end of a connection at once.
            for side in [0, 1] {
                if connection.direction(side).is_some_and(|(from, _)| from == machine) {
                    connection.forget(side);
                }
            }
        }
    }

    /// Switches a machine on again. It answers data of its old connections with a reset.
    pub(crate) fn restore_power(&self, machine: IpAddr) {
        self.state.borrow_mut().links.set_power(machine, true);
        self.deliver_late();
    }

    fn deliver_late(&self) {
        let mut state = self.state.borrow_mut();
        let State { connections, links, .. } = &mut *state;
        let mut unknown = Vec::new();
        for (id, connection) in connections.iter_mut() {
            for side in [0, 1] {
                if !connection.lets_pass(side, links) {
                    continue;
                }
                for _ in 0..std::mem::take(&mut connection.pipes[side].late) {
                    if connection.deliver(side) {
                        unknown.push((*id, 1 - side));
                    }
                }
            }
        }
        for (id, side) in unknown {
            self.notify_peer(&mut state, id, side, Parcel::Reset);
        }
    }
}

fn pipe_from<'a>(connections: &'a mut BTreeMap<Id, Connection>, end: &End) -> &'a mut Pipe {
    &mut connections.entry(end.0.id).or_default().pipes[end.0.side]
}

fn pipe_to<'a>(connections: &'a mut BTreeMap<Id, Connection>, end: &End) -> &'a mut Pipe {
    &mut connections.entry(end.0.id).or_default().pipes[1 - end.0.side]
}
