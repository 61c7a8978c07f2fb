//! Looks up host names on dedicated threads. A name server and a device may each be slow, and must not wait for each
//! other.
//!
//! Callers time out sooner than the system's resolver, and retry. They then share the lookup in progress, so one name
//! takes only one thread.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::{Arc, Mutex};
use std::thread;

use corelane_core::limits::NAME_LOOKUPS_MAX;

use super::thread_limit;
use super::workers::lock;

/// Finds the addresses of a name, and blocks meanwhile.
type Lookup = dyn Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync;
/// Takes the result to one caller.
type Deliver = Box<dyn FnOnce(io::Result<Vec<SocketAddr>>) + Send>;

/// The lookups of one shard.
pub(crate) struct Resolver {
    lookup: Arc<Lookup>,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    /// The callers of each name that is queued or being looked up, with the ports that they want.
    callers: BTreeMap<String, Vec<(u16, Deliver)>>,
    /// Names that wait for a thread.
    queued: VecDeque<String>,
    threads: usize,
}

impl Default for Resolver {
    fn default() -> Self {
        Self { lookup: Arc::new(|host| Ok((host, 0).to_socket_addrs()?.collect())), state: Arc::default() }
    }
}

impl Resolver {
    /// Calls `deliver` with the addresses of a host. For an IP address, it does so at once.
    pub(crate) fn resolve(
        &self,
        host: String,
        port: u16,
        deliver: impl FnOnce(io::Result<Vec<SocketAddr>>) + Send + 'static,
    ) {
        if let Ok(address) = host.parse::<IpAddr>() {
            return deliver(Ok(vec![SocketAddr::new(address, port)]));
        }
        let mut state = lock(&self.state);
        if let Some(callers) = state.callers.get_mut(&host) {
            return callers.push((port, Box::new(deliver)));
        }
        if state.threads < NAME_LOOKUPS_MAX {
            let (lookup, shared) = (Arc::clone(&self.lookup), Arc::clone(&self.state));
            match thread::Builder::new().name("corelane-dns".to_owned()).spawn(move || run(&*lookup, &shared)) {
                Ok(_) => state.threads += 1,
                Err(error) if state.threads == 0 => return deliver(Err(thread_limit::explained(error))),
                // A running thread takes the name.
                Err(_) => {}
            }
        }
        state.callers.insert(host.clone(), vec![(port, Box::new(deliver))]);
        state.queued.push_back(host);
    }
}

/// Looks up names until none is queued.
fn run(lookup: &Lookup, shared: &Mutex<State>) {
    loop {
        let host = {
            let mut state = lock(shared);
            let Some(host) = state.queued.pop_front() else {
                state.threads -= 1;
                return;
            };
            host
        };
        let found = lookup(&host);
        let callers = lock(shared).callers.remove(&host).unwrap_or_default();
        for (port, deliver) in callers {
            let with_port = |mut address: SocketAddr| {
                address.set_port(port);
                address
            };
            deliver(match &found {
                Ok(addresses) => Ok(addresses.iter().copied().map(with_port).collect()),
                Err(error) => Err(io::Error::new(error.kind(), error.to_string())),
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{RwLock, mpsc};

    use super::*;

    const FOUND: [u8; 4] = [127, 0, 0, 7];

    /// A resolver whose lookups of names that begin with "slow" last while the lock is held for writing.
    fn resolver(gate: &Arc<RwLock<()>>) -> Resolver {
        let gate = Arc::clone(gate);
        let lookup = move |host: &str| {
            let _open = host.starts_with("slow").then(|| gate.read());
            Ok(vec![(FOUND, 0).into()])
        };
        Resolver { lookup: Arc::new(lookup), state: Arc::default() }
    }

    fn look_up(resolver: &Resolver, host: &str, port: u16) -> mpsc::Receiver<Vec<SocketAddr>> {
        let (sender, receiver) = mpsc::channel();
        resolver.resolve(host.to_owned(), port, move |found| sender.send(found.unwrap()).unwrap());
        receiver
    }

    #[test]
    fn a_name_that_takes_long_delays_no_other_however_often_it_is_asked_for() {
        let gate = Arc::default();
        let (resolver, closed) = (resolver(&gate), gate.write());
        let slow: Vec<_> = (0..100).map(|port| (port, look_up(&resolver, "slow", port))).collect();
        assert_eq!(look_up(&resolver, "quick", 9092).recv().unwrap(), [(FOUND, 9092).into()]);
        drop(closed);
        for (port, found) in slow {
            assert_eq!(found.recv().unwrap(), [(FOUND, port).into()]);
        }
    }

    #[test]
    fn threads_are_bounded_and_an_ip_address_needs_none() {
        let gate = Arc::default();
        let (resolver, closed) = (resolver(&gate), gate.write());
        let slow: Vec<_> =
            (0..3 * NAME_LOOKUPS_MAX).map(|number| look_up(&resolver, &format!("slow-{number}"), 1)).collect();
        assert_eq!(lock(&resolver.state).threads, NAME_LOOKUPS_MAX);
        assert_eq!(look_up(&resolver, "::1", 9092).try_recv().unwrap(), ["[::1]:9092".parse().unwrap()]);
        drop(closed);
        assert!(slow.iter().all(|found| found.recv().is_ok()));
    }
}
