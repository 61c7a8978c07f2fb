//! Links between machines are cut, delayed and healed, and machines lose power, as real ones do.

use std::cell::RefCell;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;

use bytes::{Bytes, BytesMut};
use corelane_server::sys::Sys;
use corelane_simulation::disk::Crash;
use corelane_simulation::machine::{Machine, Simulation};
use corelane_simulation::network::{End, Network};
use corelane_simulation::sys::SimulatedSys;

const SEEDS: u64 = 10;
const LIMIT_MS: u64 = 600_000;
const PORT: u16 = 9092;

/// Sends back what it receives, on one connection after another.
async fn echo(sys: SimulatedSys, address: SocketAddr) {
    let listener = sys.listen(address).expect("listens");
    loop {
        let (socket, _peer) = sys.accept(&listener).await.expect("accepts");
        let connection = sys.adopt(socket).expect("adopts");
        let echoing = sys.clone();
        sys.spawn("echo", async move {
            while let (Ok(1..), bytes) = echoing.receive(&connection, BytesMut::new(), 0).await {
                if echoing.send(&connection, vec![bytes.freeze()]).await.is_err() {
                    return;
                }
            }
        });
    }
}

/// A client on one machine, with the server's machine.
#[derive(Clone)]
struct Client {
    sys: SimulatedSys,
    network: Network,
    own: IpAddr,
    server: Machine,
}

impl Client {
    async fn connect(&self) -> io::Result<End> {
        self.sys.connect(SocketAddr::new(self.server.address(), PORT)).await
    }

    async fn send(&self, connection: &End, text: &'static str) -> io::Result<()> {
        self.sys.send(connection, vec![Bytes::from_static(text.as_bytes())]).await
    }

    /// Receives up to `len` bytes within `ms`.
    async fn receive(&self, connection: &End, len: usize, ms: u64) -> Result<String, io::ErrorKind> {
        let mut buffer = BytesMut::new();
        let deadline = self.sys.now().plus_ms(ms);
        while buffer.len() < len && self.sys.now() < deadline {
            let left_ms = deadline.since_ns(self.sys.now()) / 1_000_000 + 1;
            let receiving = self.sys.receive(connection, BytesMut::new(), 0);
            match self.network.executor().within(left_ms, receiving).await {
                Some((Ok(0), _)) => return Err(io::ErrorKind::UnexpectedEof),
                Some((Ok(_), bytes)) => buffer.extend_from_slice(&bytes),
                Some((Err(error), _)) => return Err(error.kind()),
                None => break,
            }
        }
        Ok(String::from_utf8_lossy(&buffer).into_owned())
    }

    async fn pause(&self, ms: u64) {
        self.sys.sleep_until(self.sys.now().plus_ms(ms)).await;
    }
}

fn start_server(server: &Machine) {
    let address = SocketAddr::new(server.address(), PORT);
    server.start(1, move |sys| echo(sys, address));
}

/// Runs a client beside a server that echoes, for several seeds.
fn with_server<F: Future<Output = ()> + 'static>(act: impl Fn(Client) -> F + Clone + 'static) {
    for seed in 0..SEEDS {
        let simulation = Simulation::new(seed);
        let (machine, server) = (simulation.machine("client"), simulation.machine("server"));
        start_server(&server);
        simulation.run(10, simulation.executor.sleep_ms(1)).expect("listens meanwhile");
        let (network, own, act) = (simulation.network.clone(), machine.address(), act.clone());
        let finished = Rc::new(RefCell::new(false));
        let noted = Rc::clone(&finished);
        let process = machine.start(1, move |sys| {
            let client = Client { sys, network: network.clone(), own, server: server.clone() };
            let (acting, noted) = (act(client), Rc::clone(&noted));
            async move {
                acting.await;
                *noted.borrow_mut() = true;
            }
        });
        simulation.run(LIMIT_MS, async move { process.ended().await }).expect("ends");
        assert!(*finished.borrow(), "seed {seed}");
    }
}

#[test]
fn what_is_under_way_over_a_cut_link_arrives_in_order_when_it_is_healed() {
    with_server(|client| async move {
        let connection = client.connect().await.expect("somebody listens");
        client.network.cut(client.own, client.server.address());
        for text in ["one ", "two ", "three"] {
            client.send(&connection, text).await.expect("the kernel takes it");
        }
        let (network, own, server) = (client.network.clone(), client.own, client.server.address());
        let begun = client.sys.now();
        client.network.executor().spawn_client("healer", async move {
            network.executor().sleep_ms(5000).await;
            network.heal(own, server);
        });
        assert_eq!(client.receive(&connection, 13, 10_000).await.as_deref(), Ok("one two three"));
        assert!(client.sys.now() >= begun.plus_ms(5000));
    });
}

#[test]
fn a_link_can_be_cut_one_way() {
    with_server(|client| async move {
        let connection = client.connect().await.expect("somebody listens");
        let (own, server) = (client.own, client.server.address());
        client.network.delay(own, server, 100);
        client.send(&connection, "before").await.expect("sends");
        client.pause(150).await;
        client.network.cut_one_way(own, server);
        assert_eq!(client.receive(&connection, 6, 1000).await.as_deref(), Ok("before"), "the other way is open");
        client.send(&connection, "after").await.expect("the kernel takes it");
        client.pause(1000).await;
        client.network.heal_all();
        assert_eq!(client.receive(&connection, 5, 1000).await.as_deref(), Ok("after"));
    });
}

#[test]
fn a_slow_link_delays_everything() {
    with_server(|client| async move {
        client.network.delay(client.own, client.server.address(), 300);
        let begun = client.sys.now();
        let connection = client.connect().await.expect("somebody listens");
        client.send(&connection, "x").await.expect("sends");
        assert_eq!(client.receive(&connection, 1, 5000).await.as_deref(), Ok("x"));
        let ms = client.sys.now().since_ns(begun) / 1_000_000;
        assert!((1200..1300).contains(&ms), "two ways there and back take {ms} ms");
    });
}

#[test]
fn a_connect_hangs_until_the_link_is_healed_or_time_is_over() {
    with_server(|client| async move {
        let (own, server) = (client.own, client.server.address());
        client.network.cut_one_way(server, own);
        let begun = client.sys.now();
        assert_eq!(client.connect().await.map_err(|error| error.kind()).err(), Some(io::ErrorKind::TimedOut));
        assert!(client.sys.now() >= begun.plus_ms(120_000));
        let network = client.network.clone();
        client.network.executor().spawn_client("healer", async move {
            network.executor().sleep_ms(2000).await;
            network.heal(own, server);
        });
        let begun = client.sys.now();
        assert!(client.connect().await.is_ok());
        assert!(client.sys.now() >= begun.plus_ms(2000));
        let nobody = client.sys.connect(SocketAddr::new(server, PORT + 1)).await;
        assert_eq!(nobody.map_err(|error| error.kind()).err(), Some(io::ErrorKind::ConnectionRefused));
    });
}

#[test]
fn a_loss_of_power_is_silent_until_the_machine_is_back_and_asked() {
    with_server(|client| async move {
        let (sending, listening) =
            (client.connect().await.expect("is there"), client.connect().await.expect("is there"));
        client.server.crash(Crash::PowerLoss);
        client.pause(1000).await;
        client.send(&sending, "hello").await.expect("nobody says no");
        assert_eq!(client.receive(&listening, 1, 5000).await.as_deref(), Ok(""));
        start_server(&client.server);
        client.pause(100).await;
        assert_eq!(client.receive(&sending, 5, 1000).await, Err(io::ErrorKind::ConnectionReset));
        assert!(client.send(&sending, "again").await.is_err());
        assert!(client.connect().await.is_ok());
    });
}

#[test]
fn a_killed_process_ends_its_connections() {
    with_server(|client| async move {
        let connection = client.connect().await.expect("is there");
        client.server.crash(Crash::Kill);
        client.pause(100).await;
        assert!(client.receive(&connection, 1, 1000).await.is_err());
        let refused = client.connect().await.map_err(|error| error.kind());
        assert_eq!(refused.err(), Some(io::ErrorKind::ConnectionRefused));
    });
}

#[test]
fn a_process_without_cpu_answers_when_it_has_some_again() {
    with_server(|client| async move {
        let connection = client.connect().await.expect("is there");
        client.server.pause(3000);
        let begun = client.sys.now();
        client.send(&connection, "x").await.expect("its kernel takes it");
        assert_eq!(client.receive(&connection, 1, 10_000).await.as_deref(), Ok("x"));
        assert!(client.sys.now() >= begun.plus_ms(3000));
    });
}

#[test]
fn only_addresses_have_names() {
    with_server(|client| async move {
        let found = client.sys.resolve("10.0.0.7".to_owned(), PORT).await.expect("is an address");
        assert_eq!(found, ["10.0.0.7:9092".parse().expect("is one")]);
        let unknown = client.sys.resolve("broker-7".to_owned(), PORT).await;
        assert_eq!(unknown.map_err(|error| error.kind()), Err(io::ErrorKind::NotFound));
    });
}
