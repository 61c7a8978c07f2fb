//! `corelane cluster local`: three nodes on this machine, each a process that can be killed.
//!
//! The directory has a settings file, a data directory and a log for each node. The nodes are children of this command,
//! which stops them when it ends.

use std::fs::{self, File, OpenOptions};
use std::io::{BufRead, BufReader, Seek, SeekFrom, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread;
use std::time::{Duration, Instant};

use clap::Args;
use corelane_core::config::{BrokerConfig, SecurityProtocol, Setting, parse_properties};
use rustix::process::{Pid, Signal, kill_process};
use rustix::thread::{CpuSet, sched_getaffinity};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM, SIGUSR1};
use signal_hook::iterator::Signals;

use crate::storage::Directories;
use crate::support::broker_settings::{configure, parse_overrides, read_file, refused};
use crate::support::data_directory;
use crate::support::durable_file::write_secret;
use crate::support::failure::Failure;
use crate::support::nohup::ignores_hang_up;
use crate::support::output::{line, note, quoted, table};
use crate::support::random::random_id;

const NODES: u16 = 3;
const DEFAULT_PORT: u16 = 9092;
const LOG_TAIL_LINES: usize = 5;
/// Time after which the command says which node it still waits for.
const QUIET_START_TIME_MAX: Duration = Duration::from_secs(10);
const ANONYMOUS: &str = "User:ANONYMOUS";

/// Loopback has no delay, so the timeouts are shorter than Kafka's. They still allow for a busy laptop.
const SETTINGS: &str = "\
process.roles=broker,controller
controller.listener.names=CONTROLLER
default.replication.factor=3
min.insync.replicas=2
controller.quorum.election.timeout.ms=200
controller.quorum.election.backoff.max.ms=200
controller.quorum.fetch.timeout.ms=1000
broker.heartbeat.interval.ms=500
broker.session.timeout.ms=3000
";

/// Arguments of `corelane cluster local`.
#[derive(Args, Debug)]
pub(crate) struct Local {
    /// Directory for the data, settings and logs of the nodes [default: ~/.local/share/corelane-local].
    #[arg(long, value_name = "DIRECTORY")]
    directory: Option<PathBuf>,
    /// The first of six ports: three for clients, then three for controllers. The first run chooses them [default:
    /// 9092].
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..=65_530))]
    port: Option<u16>,
    /// Serve the web console from node 1, on this port or on 8080.
    #[arg(long, value_name = "PORT", num_args = 0..=1, default_missing_value = "8080")]
    #[arg(value_parser = clap::value_parser!(u16).range(1..))]
    console: Option<u16>,
    /// A setting for all nodes in this run; may be given several times.
    #[arg(long, value_name = "NAME=VALUE")]
    r#override: Vec<String>,
}

enum Event {
    /// The node with this index serves clients.
    Ready(usize),
    /// Its process has closed its output.
    Ended(usize),
    Restart,
    Stop,
}

struct Node {
    id: u16,
    /// The data directory. The settings and the log have the same path, with an extension.
    path: PathBuf,
    console_port: Option<u16>,
    process: Option<Child>,
    /// The position in the log at which the output of the latest process begins.
    log_start: u64,
    is_ready: bool,
}

impl Local {
    pub(crate) fn run(&self) -> Result<(), Failure> {
        let started = Instant::now();
        let directory = self.directory.clone().unwrap_or_else(|| data_directory::of_local_cluster().into());
        let directory = std::path::absolute(directory)?;
        let node = |id: u16| Node {
            id,
            path: directory.join(format!("node-{id}")),
            console_port: self.console.filter(|_| id == 1),
            process: None,
            log_start: 0,
            is_ready: false,
        };
        let nodes: Vec<Node> = (1..=NODES).map(node).collect();
        let overrides = parse_overrides(&self.r#override)?;
        if !nodes.iter().all(|node| node.settings_path().exists()) {
            create(&directory, &nodes, self.port.unwrap_or(DEFAULT_PORT), &overrides)?;
        }
        let addresses = self.addresses(&nodes, &overrides)?;

        let (sender, events) = mpsc::channel();
        watch_signals(sender.clone())?;
        let mut cluster = Processes { nodes, overrides: &self.r#override, sender, events };
        let outcome = cluster.supervise(|nodes| announce(&directory, nodes, &addresses, started));
        cluster.stop();
        outcome
    }

    /// The addresses for clients. The metadata log has those of the controllers, so the ports cannot change.
    fn addresses(&self, nodes: &[Node], overrides: &[Setting]) -> Result<Vec<String>, Failure> {
        let mut listeners = Vec::new();
        for node in nodes {
            listeners.extend(read(read_file(&node.settings_path())?, overrides)?.advertised.into_iter().next());
        }
        if let Some(first) = listeners.first().filter(|first| self.port.is_some_and(|port| port != first.port)) {
            return Err(Failure::new(format!("this cluster was created with --port {}", first.port))
                .remedy("Leave --port out, or name another --directory."));
        }
        Ok(listeners.iter().map(|listener| format!("{}:{}", listener.host, listener.port)).collect())
    }
}

fn read(settings: Vec<Setting>, overrides: &[Setting]) -> Result<BrokerConfig, Failure> {
    let settings = [settings, overrides.to_vec()].concat();
    Ok(configure(&settings)?.0)
}

/// The remedy if only an ACL can let the nodes talk to each other.
fn missing_super_user(config: &BrokerConfig) -> Option<String> {
    let rules = config.authorizer.as_ref()?;
    let is_anonymous = config.cluster.controllers.security.protocol == SecurityProtocol::Plaintext;
    (is_anonymous && !rules.allows_without_acl && !rules.super_users.contains(ANONYMOUS)).then(|| {
        let users = Vec::from_iter(rules.super_users.iter().map(String::as_str).chain([ANONYMOUS])).join(";");
        format!("The nodes do not log in. Add --override {}.", quoted(&format!("super.users={users}")))
    })
}

/// Formats three voters. Their settings files come last, and mark the cluster as complete.
fn create(directory: &Path, nodes: &[Node], first_port: u16, overrides: &[Setting]) -> Result<(), Failure> {
    if fs::read_dir(directory).is_ok_and(|mut entries| entries.next().is_some()) {
        return Err(Failure::new(format!("{} is not empty, and holds no complete local cluster", directory.display()))
            .remedy("Name an empty directory with --directory."));
    }
    for port in first_port..=first_port + (2 * NODES - 1) {
        TcpListener::bind((Ipv4Addr::LOCALHOST, port)).map_err(|error| {
            Failure::new(format!("port {port} cannot be opened: {error}"))
                .remedy("The cluster needs six ports in a row. Choose the first with --port.")
        })?;
    }
    let controller = |node: &Node| format!("localhost:{}", first_port + (NODES + node.id - 1));
    let servers = nodes.iter().map(controller).collect::<Vec<_>>().join(",");
    let (mut voters, mut files) = (Vec::new(), Vec::new());
    for node in nodes {
        let (id, port, controller) = (node.id, first_port + (node.id - 1), controller(node));
        voters.push(format!("{id}@{controller}:{}", random_id()?));
        let text = format!(
            "node.id={id}\nlog.dirs={}\nlisteners=PLAINTEXT://localhost:{port},CONTROLLER://{controller}\n\
             controller.quorum.bootstrap.servers={servers}\n{SETTINGS}",
            node.path.display().to_string().replace('\\', "\\\\")
        );
        let settings = parse_properties(&node.settings_path().to_string_lossy(), &text);
        let config = read(settings.map_err(|errors| refused(&errors))?, overrides)?;
        if config.log_dirs != [node.path.to_string_lossy()] {
            return Err(Failure::new("each node needs its own directory, whose path has no comma")
                .remedy("Choose the place with --directory, and not with log.dirs."));
        }
        // A cluster that exists may have ACLs for its nodes. A new one has none.
        if let Some(remedy) = missing_super_user(&config) {
            return Err(Failure::new("the authorizer would refuse the nodes' own requests").remedy(remedy));
        }
        files.push((node.settings_path(), text, config));
    }
    let (cluster_id, voters) = (random_id()?.to_string(), voters.join(","));
    for (_, _, config) in &files {
        Directories::scan(config, &cluster_id)?.with_voters(&voters)?.format_empty()?;
    }
    files.iter().try_for_each(|(path, text, _)| write_secret(path, text))
}

fn watch_signals(events: Sender<Event>) -> Result<(), Failure> {
    let hang_up = (!ignores_hang_up()?).then_some(SIGHUP);
    let mut signals = Signals::new([SIGINT, SIGTERM, SIGUSR1].into_iter().chain(hang_up))?;
    thread::spawn(move || {
        signals.forever().try_for_each(|it| events.send(if it == SIGUSR1 { Event::Restart } else { Event::Stop }))
    });
    Ok(())
}

fn announce(directory: &Path, nodes: &[Node], addresses: &[String], started: Instant) -> Result<(), Failure> {
    let row = |(node, address): (&Node, &String)| vec![node.id.to_string(), address.clone(), node.pid().to_string()];
    let rows: Vec<Vec<String>> = nodes.iter().zip(addresses).map(row).collect();
    table(&["NODE", "ADDRESS", "PID"], &[4, 15, 3], &rows).iter().try_for_each(line)?;
    let servers = addresses.join(",");
    for text in [
        String::new(),
        format!("Data and logs:   {}", directory.display()),
        format!("Check it:        corelane cluster status -b {servers}"),
        nodes.iter().find_map(Node::console_line).unwrap_or_else(|| "Web console:     add --console".to_owned()),
        // Commands without an address ask the first node.
        format!("Kill node {NODES}:     kill -9 {}", nodes.last().map_or(0, Node::pid)),
        format!("Start it again:  kill -USR1 {}", std::process::id()),
        "Stop all:        Ctrl-C".to_owned(),
        String::new(),
        format!("ready in {} ms: {servers}", started.elapsed().as_millis()),
    ] {
        line(text)?;
    }
    Ok(())
}

struct Processes<'a> {
    nodes: Vec<Node>,
    overrides: &'a [String],
    sender: Sender<Event>,
    events: Receiver<Event>,
}

impl Processes<'_> {
    /// Starts the nodes, calls `announce` when all are ready, and returns at a stop signal.
    fn supervise(&mut self, announce: impl FnOnce(&[Node]) -> Result<(), Failure>) -> Result<(), Failure> {
        self.start_missing()?;
        let mut patience = QUIET_START_TIME_MAX;
        while let Some(late) = self.nodes.iter().find(|node| !node.is_ready) {
            let event = match self.events.recv_timeout(patience) {
                Err(RecvTimeoutError::Timeout) => {
                    note(late.report_wait(self.overrides)?);
                    patience = Duration::MAX;
                    continue;
                }
                event => event.unwrap_or(Event::Stop),
            };
            match event {
                Event::Ready(index) => self.nodes[index].is_ready = true,
                Event::Ended(index) => return Err(Failure::new(self.nodes[index].report_end()?)),
                Event::Restart => {}
                Event::Stop => return Ok(()),
            }
        }
        announce(&self.nodes)?;
        loop {
            let news = match self.events.recv().unwrap_or(Event::Stop) {
                Event::Ready(index) => {
                    let node = &mut self.nodes[index];
                    node.is_ready = true;
                    let console = node.console_line().unwrap_or_default();
                    format!("node {} is ready again, as process {}\n{console}", node.id, node.pid())
                }
                Event::Ended(index) => {
                    format!("{}\nStart it again:  kill -USR1 {}", self.nodes[index].report_end()?, std::process::id())
                }
                Event::Restart => format!("starting {} of {NODES} nodes", self.start_missing()?),
                Event::Stop => return Ok(()),
            };
            // A closed output must not stop the cluster.
            let _ = news.lines().try_for_each(line);
        }
    }

    /// Starts each node that does not run, on one core. Returns their number.
    fn start_missing(&mut self) -> Result<usize, Failure> {
        let allowed =
            sched_getaffinity(None).map_err(|error| Failure::new(format!("the cores cannot be looked up: {error}")))?;
        let cores = Vec::from_iter((0..CpuSet::MAX_CPU).filter(|core| allowed.is_set(*core)));
        let mut count = 0;
        for ((index, node), core) in self.nodes.iter_mut().enumerate().zip(cores.iter().cycle()) {
            if node.process.is_none() {
                node.start(index, *core, self.overrides, self.sender.clone())?;
                count += 1;
            }
        }
        Ok(count)
    }

    /// Stops the nodes cleanly, or at once after a second stop signal.
    fn stop(&mut self) {
        // The user may have paused a node.
        self.signal(&[Signal::TERM, Signal::CONT]);
        while self.nodes.iter().any(|node| node.process.is_some()) {
            match self.events.recv().unwrap_or(Event::Stop) {
                Event::Ended(index) => drop(self.nodes[index].wait()),
                Event::Stop => self.signal(&[Signal::KILL]),
                Event::Ready(_) | Event::Restart => {}
            }
        }
    }

    fn signal(&self, signals: &[Signal]) {
        for process in self.nodes.iter().filter_map(|node| node.process.as_ref()) {
            // A child keeps its id until it is waited for, so this reaches no other process and does not fail.
            let _ = signals.iter().try_for_each(|signal| kill_process(Pid::from_child(process), *signal));
        }
    }
}

impl Node {
    fn settings_path(&self) -> PathBuf {
        self.path.with_extension("properties")
    }

    fn log_path(&self) -> PathBuf {
        self.path.with_extension("log")
    }

    fn pid(&self) -> u32 {
        self.process.as_ref().map_or(0, Child::id)
    }

    /// The address and the login of this node's console, if it serves one.
    fn console_line(&self) -> Option<String> {
        let port = self.console_port?;
        let login = self.console_password().map(|password| format!(" as admin, with the password {password}"));
        Some(format!("Web console:     http://127.0.0.1:{port}{}", login.unwrap_or_default()))
    }

    /// The password that the process has made up and logged. As an argument, other users could read it.
    fn console_password(&self) -> Option<String> {
        let mut log = File::open(self.log_path()).ok()?;
        log.seek(SeekFrom::Start(self.log_start)).ok()?;
        BufReader::new(log).lines().map_while(Result::ok).find_map(|text| {
            let (_, rest) = text.split_once("as admin with the password ")?;
            rest.split(' ').next().map(str::to_owned)
        })
    }

    fn start(&mut self, index: usize, core: usize, overrides: &[String], events: Sender<Event>) -> Result<(), Failure> {
        let mut log = OpenOptions::new().create(true).append(true).mode(0o600).open(self.log_path())?;
        // A log that exists already may get the console's password too.
        log.set_permissions(fs::Permissions::from_mode(0o600))?;
        self.log_start = log.metadata()?.len();
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["start", "--stop-with-parent", "--cores", &format!("{core},"), "--config"]);
        // The directory may have been copied or moved since the settings were written.
        command.arg(self.settings_path()).arg(format!("--override=log.dirs={}", self.path.display()));
        command.args(overrides.iter().map(|setting| format!("--override={setting}")));
        command.args(self.console_port.map(|port| format!("--override=corelane.console.address=127.0.0.1:{port}")));
        // In the terminal's process group, a node would get Ctrl-C too. Its second signal would end it uncleanly.
        command.process_group(0).env_remove("NOTIFY_SOCKET");
        let mut process = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(log.try_clone()?).spawn()?;
        let output = process.stdout.take().map(BufReader::new);
        thread::spawn(move || {
            for text in output.into_iter().flat_map(|output| output.split(b'\n').map_while(Result::ok)) {
                // Neither a full disk nor the end of the command is this thread's concern.
                let _ = log.write_all(&[&text, &b"\n"[..]].concat());
                if text.starts_with(b"ready in ") {
                    let _ = events.send(Event::Ready(index));
                }
            }
            let _ = events.send(Event::Ended(index));
        });
        (self.process, self.is_ready) = (Some(process), false);
        Ok(())
    }

    fn wait(&mut self) -> std::io::Result<ExitStatus> {
        self.process.take().map_or(Ok(ExitStatus::default()), |mut process| process.wait())
    }

    /// Waits for the process, and describes its end. A node that has failed by itself has logged the reason.
    fn report_end(&mut self) -> Result<String, Failure> {
        let status = self.wait()?;
        let report = format!("node {} has ended ({status})", self.id);
        if status.code().is_none_or(|code| code == 0) {
            return Ok(report);
        }
        Ok(format!("{report}; {}", self.log_tail()?))
    }

    /// Describes a start that takes long.
    fn report_wait(&self, overrides: &[String]) -> Result<String, Failure> {
        let config = read(read_file(&self.settings_path())?, &parse_overrides(overrides)?)?;
        let remedy = missing_super_user(&config).map(|remedy| format!("\n{remedy}")).unwrap_or_default();
        Ok(format!("corelane: still waiting for node {}; {}{remedy}", self.id, self.log_tail()?))
    }

    fn log_tail(&self) -> Result<String, Failure> {
        let log = String::from_utf8_lossy(&fs::read(self.log_path())?).into_owned();
        let lines: Vec<&str> = log.lines().collect();
        let tail = lines[lines.len().saturating_sub(LOG_TAIL_LINES)..].join("\n");
        Ok(format!("{} ends with:\n{tail}", self.log_path().display()))
    }
}
