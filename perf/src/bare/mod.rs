//! A stand-in for a broker that does the least possible work, as a baseline for loads.
//!
//! **It is not a broker.** It persists nothing, has no transactions or ACLs, validates little, and never syncs. It
//! ignores sequence numbers, so a retried batch is stored twice. Every member of a group appears to be the only one,
//! and commits are discarded. One thread serves producers and consumers with epoll, and never spins. A load's result
//! against it is the limit of the load itself on that machine. Benchmarks compare brokers with this result, as *bare*.
//!
//! [`Mode`] selects how batches are stored. Connections, partitions, requests and queued responses are all bounded.

mod connection;
mod fetch;
mod group;
mod memory;
mod produce;
mod requests;
#[cfg(test)]
mod tests;
mod topics;

use std::collections::{BTreeSet, VecDeque};
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use corelane_core::protocol::wire::Reader;
use corelane_core::protocol::{ApiKey, KafkaString};
use rustix::buffer::spare_capacity;
use rustix::event::Timespec;
use rustix::event::epoll::{self, EventData, EventFlags};
use rustix::fd::OwnedFd;

use connection::{Connection, End};
use fetch::Poll;
use requests::{Cluster, RequestContext, decode};
use topics::Topics;

/// The limit on open connections. Further ones are closed right after `accept`.
const CONNECTIONS_MAX: usize = 20_000;
/// Events that are taken from the kernel at once.
const EVENTS_MAX: usize = 256;
/// The epoll tokens of the listener and the stop socket. Connections use their slot as the token.
const LISTENER: u64 = u64::MAX;
const STOP: u64 = u64::MAX - 1;

/// How produced batches are stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Mode {
    /// They are acknowledged and counted. Nothing can be read.
    Discard,
    /// Batches are verified by checksum and written to one file for each partition. They are acknowledged once they are
    /// in the page cache. Existing files are truncated. Nothing can be read.
    Append {
        /// The directory of the files. It must exist.
        directory: PathBuf,
    },
    /// The newest batches are kept in memory and can be fetched. A parked fetch gets its response before the produce
    /// that wakes it.
    Memory {
        /// The limit for each partition. A single larger batch is still kept.
        bytes_max: usize,
    },
}

#[derive(Clone, Debug)]
pub struct Settings {
    /// The address to listen on and to advertise. Port 0 selects a free port.
    pub address: SocketAddr,
    pub mode: Mode,
    /// The partition count of automatically created topics, at least 1.
    pub partitions: usize,
}

/// The stand-in.
pub struct Bare {
    listener: TcpListener,
    address: SocketAddr,
    epoll: OwnedFd,
    stop: UnixStream,
    stopper: UnixStream,
    connections: Vec<Option<Connection>>,
    free: Vec<usize>,
    /// The deadlines of parked fetches, with their connections' slots.
    deadlines: BTreeSet<(Instant, usize)>,
    topics: Topics,
    cluster: Cluster,
}

/// Stops a [`Bare`] from another thread.
pub struct Stopper(UnixStream);

impl Stopper {
    /// Makes [`Bare::run`] return.
    pub fn stop(mut self) {
        // The write fails only if the server has already stopped.
        let _ = self.0.write_all(&[0]);
    }

    /// The stop socket. Writing one byte to it stops the server, which a signal handler can do.
    #[must_use]
    pub fn into_socket(self) -> UnixStream {
        self.0
    }
}

impl Bare {
    /// # Errors
    /// The address is in use or not local, or there are no free file descriptors.
    pub fn bind(settings: &Settings) -> io::Result<Self> {
        let listener = TcpListener::bind(settings.address)?;
        listener.set_nonblocking(true)?;
        let address = listener.local_addr()?;
        let (stop, stopper) = UnixStream::pair()?;
        stop.set_nonblocking(true)?;
        let epoll = epoll::create(epoll::CreateFlags::CLOEXEC)?;
        epoll::add(&epoll, &listener, EventData::new_u64(LISTENER), EventFlags::IN)?;
        epoll::add(&epoll, &stop, EventData::new_u64(STOP), EventFlags::IN)?;
        let cluster = Cluster {
            host: KafkaString::from(address.ip().to_string()),
            port: i32::from(address.port()),
            next_producer_id: 0,
            members: 0,
        };
        Ok(Self {
            listener,
            address,
            epoll,
            stop,
            stopper,
            connections: Vec::new(),
            free: Vec::new(),
            deadlines: BTreeSet::new(),
            topics: Topics::new(settings.mode.clone(), settings.partitions.max(1)),
            cluster,
        })
    }

    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// # Errors
    /// There are no free file descriptors.
    pub fn stopper(&self) -> io::Result<Stopper> {
        self.stopper.try_clone().map(Stopper)
    }

    /// Serves until it is stopped. Calls `log_fault` for each connection that it closes because of the peer.
    ///
    /// # Errors
    /// Waiting for events or accepting a connection fails.
    pub fn run(mut self, mut log_fault: impl FnMut(&str)) -> io::Result<()> {
        let mut events = Vec::with_capacity(EVENTS_MAX);
        loop {
            let now = Instant::now();
            let wait = self.deadlines.first().map(|(deadline, _)| timespec(deadline.saturating_duration_since(now)));
            match epoll::wait(&self.epoll, spare_capacity(&mut events), wait.as_ref()) {
                Ok(_) | Err(rustix::io::Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
            for event in events.drain(..) {
                let (data, flags) = (event.data, event.flags);
                match data.u64() {
                    LISTENER => self.accept(&mut log_fault)?,
                    STOP => {
                        if matches!(self.stop.read(&mut [0]), Ok(1)) {
                            return Ok(());
                        }
                    }
                    slot => self.handle(usize::try_from(slot).unwrap_or(usize::MAX), flags, &mut log_fault),
                }
            }
            self.end_waits(&mut log_fault);
        }
    }

    fn accept(&mut self, log_fault: &mut impl FnMut(&str)) -> io::Result<()> {
        loop {
            let (socket, peer) = match self.listener.accept() {
                Ok(accepted) => accepted,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => continue,
                Err(error) => return Err(error),
            };
            if self.connections.len() - self.free.len() >= CONNECTIONS_MAX {
                log_fault(&format!("{peer} is connection {CONNECTIONS_MAX} + 1, and closed"));
                continue;
            }
            let slot = self.free.pop().unwrap_or_else(|| {
                self.connections.push(None);
                self.connections.len() - 1
            });
            let Ok(connection) = Connection::new(socket, peer) else {
                self.free.push(slot);
                continue;
            };
            epoll::add(&self.epoll, &connection.socket, EventData::new_u64(slot as u64), EventFlags::IN)?;
            if let Some(entry) = self.connections.get_mut(slot) {
                *entry = Some(connection);
            }
        }
    }

    /// Handles an epoll event of a connection.
    fn handle(&mut self, slot: usize, flags: EventFlags, log_fault: &mut impl FnMut(&str)) {
        let Some(connection) = self.connections.get_mut(slot).and_then(Option::as_mut) else { return };
        let received = if flags.contains(EventFlags::IN) {
            connection.receive()
        } else if flags.intersects(EventFlags::HUP | EventFlags::ERR) {
            Err(End::Gone)
        } else {
            Ok(())
        };
        match received.and_then(|()| connection.send()) {
            Ok(()) => self.process(slot, log_fault),
            Err(end) => self.close(slot, end, log_fault),
        }
    }

    /// Serves a connection's requests and the fetches that they wake. Woken fetches get their responses first.
    fn process(&mut self, slot: usize, log_fault: &mut impl FnMut(&str)) {
        let mut slots = VecDeque::from([slot]);
        while let Some(slot) = slots.pop_front() {
            let mut woken = Vec::new();
            let served = self.serve(slot, &mut woken);
            for waiting in woken {
                if self.answer_wait(waiting, false, log_fault) {
                    slots.push_back(waiting);
                }
            }
            let Some(connection) = self.connections.get_mut(slot).and_then(Option::as_mut) else { continue };
            // Responses from before a fault are still sent.
            match connection.send().and(served) {
                Ok(()) => {
                    // Serving may have paused for a full outbox. Epoll does not report requests that are already
                    // buffered.
                    if connection.has_work() {
                        slots.push_back(slot);
                    }
                    self.watch(slot);
                }
                Err(end) => self.close(slot, end, log_fault),
            }
        }
    }

    /// Serves all complete requests. Adds the connections that wait for the produced records to `woken`.
    fn serve(&mut self, slot: usize, woken: &mut Vec<usize>) -> Result<(), End> {
        let Some(connection) = self.connections.get_mut(slot).and_then(Option::as_mut) else { return Ok(()) };
        if !connection.is_open() {
            return Ok(());
        }
        let mut received = connection.received();
        let mut outcome = Ok(());
        while outcome.is_ok() && connection.is_open() {
            outcome = match received.next_frame() {
                Ok(Some(frame)) => {
                    let mut reader = Reader::new(frame);
                    serve(&mut reader, slot, connection, &mut self.topics, &mut self.cluster, woken)
                }
                Ok(None) => break,
                Err(end) => Err(end),
            };
        }
        if let Some(poll) = &connection.poll {
            self.deadlines.insert((poll.deadline, slot));
        }
        connection.give_back(received);
        outcome
    }

    /// Completes a connection's parked fetch if possible. Returns whether it did.
    fn answer_wait(&mut self, slot: usize, is_over: bool, log_fault: &mut impl FnMut(&str)) -> bool {
        let Some(connection) = self.connections.get_mut(slot).and_then(Option::as_mut) else { return false };
        let Some(poll) = &connection.poll else { return false };
        let Some(response) = poll.answer(&mut self.topics, is_over) else {
            poll.watch(&mut self.topics, slot);
            return false;
        };
        self.deadlines.remove(&(poll.deadline, slot));
        let answer = poll.context.answer(&response);
        connection.poll = None;
        let sent = answer.and_then(|answer| {
            connection.answer(answer);
            connection.send()
        });
        match sent {
            Ok(()) => true,
            Err(end) => {
                self.close(slot, end, log_fault);
                false
            }
        }
    }

    /// Completes the parked fetches whose deadline has passed.
    fn end_waits(&mut self, log_fault: &mut impl FnMut(&str)) {
        while let Some((deadline, slot)) = self.deadlines.first().copied()
            && deadline <= Instant::now()
        {
            self.deadlines.pop_first();
            if self.answer_wait(slot, true, log_fault) {
                self.process(slot, log_fault);
            }
        }
    }

    /// Updates the connection's epoll interest.
    fn watch(&mut self, slot: usize) {
        let Some(connection) = self.connections.get_mut(slot).and_then(Option::as_mut) else { return };
        let interest = connection.wanted_interest();
        if interest == connection.interest {
            return;
        }
        connection.interest = interest;
        let mut flags = EventFlags::empty();
        flags.set(EventFlags::IN, interest.0);
        flags.set(EventFlags::OUT, interest.1);
        // This cannot fail: the socket is open and registered, and the change allocates nothing.
        let _ = epoll::modify(&self.epoll, &connection.socket, EventData::new_u64(slot as u64), flags);
    }

    fn close(&mut self, slot: usize, end: End, log_fault: &mut impl FnMut(&str)) {
        let Some(connection) = self.connections.get_mut(slot).and_then(Option::take) else { return };
        self.free.push(slot);
        if let Some(poll) = &connection.poll {
            self.deadlines.remove(&(poll.deadline, slot));
        }
        if let End::Fault(what) = end {
            log_fault(&format!("{} {what}; its connection is closed", connection.peer));
        }
    }
}

fn serve(
    reader: &mut Reader,
    slot: usize,
    connection: &mut Connection,
    topics: &mut Topics,
    cluster: &mut Cluster,
    woken: &mut Vec<usize>,
) -> Result<(), End> {
    let context = RequestContext::read(reader)?;
    let answer = match context.api {
        ApiKey::Produce => match produce::serve(decode(context, reader)?, topics, woken)? {
            Some(response) => context.answer(&response)?,
            None => return Ok(()),
        },
        ApiKey::Fetch => {
            let poll = Poll::new(context, &decode(context, reader)?, topics);
            match poll.answer(topics, poll.deadline <= Instant::now()) {
                Some(response) => context.answer(&response)?,
                None => {
                    poll.watch(topics, slot);
                    connection.poll = Some(poll);
                    return Ok(());
                }
            }
        }
        _ => cluster.serve(context, reader, topics)?,
    };
    connection.answer(answer);
    Ok(())
}

fn timespec(time: Duration) -> Timespec {
    Timespec { tv_sec: i64::try_from(time.as_secs()).unwrap_or(i64::MAX), tv_nsec: i64::from(time.subsec_nanos()) }
}
