//! `corelane start`: reads and checks the settings, then hands over to the server.

use std::io::Write;
use std::time::Instant;

use clap::Args;
use corelane_admin::PreparedWeb;
use corelane_core::config::{BrokerConfig, Notice, SettingSource};
use corelane_core::limits::SHARDS_MAX;
use corelane_server::logging::Logging;
use corelane_server::node::{Ready, process};
use corelane_server::settings::START_NOTICES;
use corelane_server::sys::linux::allowed_cores;
use corelane_tools::support::broker_settings::BrokerSettings;
use corelane_tools::support::failure::Failure;
use corelane_tools::support::metadata_directory;
use corelane_tools::support::notices::{self, open_listeners};
use corelane_tools::support::output::{counted, note};

use self::cores::Cores;
use self::dev::{Dev, DevFiles, ReadyFile};
use self::http::OwnWeb;
use self::recovery::Recovery;
use self::restart::Program;
use crate::container::output::{kafka_ready_lines, to_properties};
use crate::container::{Container, notice_of_loopback};
use crate::forming::{FirstJoin, Forming, Joining, Startup, allow_rotations, first_start, needs_scram_user};
use crate::logging::start_audit;
use crate::protection::{Protection, safeguards};

mod cores;
mod dev;
pub(crate) mod hang_up;
mod host_name;
mod http;
mod parent;
mod ports;
mod recovery;
mod restart;
mod service;
mod store;

/// Arguments of `corelane start`.
#[derive(Args, Debug)]
pub(crate) struct Start {
    #[command(flatten)]
    settings: BrokerSettings,
    /// Cores to run on: a number of cores, or which ones, as 0,1 or 2-5. By default a broker takes all that the process
    /// may use, and a node that is only a controller takes one. Without this option, shards are pinned only if they
    /// take all those cores.
    #[arg(long, value_name = "CORES", value_parser = Cores::parse)]
    cores: Option<Cores>,
    /// Number of shards, for tests and benchmarks. They are assigned to the cores round-robin. The default is one per
    /// core; more make the broker slower.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..=SHARDS_MAX as i64))]
    shards: Option<u16>,
    /// Also read settings from the environment variables of Kafka's container images (KAFKA_..., KAFKA_CFG_...). They
    /// override the file. Without --config, a server.properties mounted in the container is used.
    #[arg(long)]
    from_environment: bool,
    /// Print the settings as a properties file instead of starting. The image's `configure` script uses it.
    #[arg(long, hide = true, requires = "from_environment", conflicts_with = "mode")]
    print_settings: bool,
    /// Check the settings, and print which node they describe instead of starting it. The node may be running.
    #[arg(long, hide = true, conflicts_with_all = ["mode", "recover_quorum"])]
    check_settings: bool,
    /// Make this controller the only voter, because a majority of the voters is gone for good. Changes that only they
    /// had are lost. Use it for one start, on the survivor with the longest metadata log.
    #[arg(long)]
    recover_quorum: bool,
    /// Stop when the parent process ends, so that a test runner that is killed leaves no broker behind.
    #[arg(long)]
    stop_with_parent: bool,
    #[command(flatten)]
    forming: Forming,
    #[command(flatten)]
    dev: Dev,
}

/// The outcome of the steps that a start and its check share.
struct Prepared {
    protection: Protection,
    web: Option<OwnWeb<PreparedWeb>>,
    store: Option<corelane_store::Store>,
    /// The core of each shard.
    cores: Vec<usize>,
    is_unpinned: bool,
    notices: Vec<String>,
}

impl Start {
    /// Runs a broker until it receives a stop signal.
    pub(crate) fn run(&self, log: Logging) -> Result<(), Failure> {
        let program = Program::remember();
        if self.stop_with_parent {
            parent::stop_with_parent()?;
        }
        let container = if self.from_environment { Some(Container::from_environment()?) } else { None };
        let (Startup { mut config, notices, given, first_join, invitation }, dev_files) = match &container {
            Some(container) => (container.read(&self.settings)?, DevFiles::default()),
            None if self.dev.is_on => self.dev.read(&self.settings, self.forming.port)?,
            None => (self.forming.read(&self.settings)?, DevFiles::default()),
        };
        if let Some(container) = container.as_ref().filter(|_| self.print_settings) {
            return Ok(write!(std::io::stdout().lock(), "{}", to_properties(&container.settings(&self.settings)?))?);
        }
        let protection = Protection::check(&config, &given, self.settings.names_file())?;
        if self.check_settings {
            let prepared = self.prepare(&mut config, protection, notices)?;
            return check(config, &prepared, log);
        }
        let recovery = Recovery::prepare(&mut config, self.recover_quorum)?;
        if let Some(container) = &container {
            container.prepare(&config)?;
        }
        first_start::prepare_single(&config)?;
        let mut prepared = self.prepare(&mut config, protection, notices)?;
        if let Some(loss) = prepared.protection.notice.take() {
            prepared.notices.insert(0, loss);
        }
        print_introduction(&config, invitation, &prepared.notices)?;
        program.allow_restarts(&config);
        allow_rotations(&config);
        let joining = first_join.map(FirstJoin::spawn).transpose()?;
        let ready_file = dev_files.ready_file.as_ref();
        self.serve(config, log, joining.clone(), recovery, prepared, ready_file)?;
        ready_file.map_or(Ok(()), ReadyFile::check)?;
        program.restart_if_due()?;
        joining.map_or(Ok(()), |joining| joining.restart_if_id_is_lost())
    }

    /// Every step that can refuse a start belongs here or in [`process::open_settings`], unless it needs a port or the
    /// lock of a directory. The node may be running, so nothing is changed.
    fn prepare(
        &self,
        config: &mut BrokerConfig,
        mut protection: Protection,
        mut notices: Vec<Notice>,
    ) -> Result<Prepared, Failure> {
        if config.advertises_machine() {
            name_machine(config, &mut notices)?;
        }
        let mut notices = Vec::from_iter(notices.iter().map(ToString::to_string).chain(open_listeners(config)));
        notices.extend(notice_of_loopback(config).filter(|_| !self.from_environment));
        let web = config.web.clone().map(|web| OwnWeb::prepare(config, web, &mut notices)).transpose()?;
        protection.compare(safeguards::of(config, web.as_ref().is_some_and(|web| web.has_users)));
        config.audit().file.as_deref().map_or(Ok(()), corelane_audit::check_file)?;
        let allowed =
            allowed_cores().map_err(|error| Failure::new(format!("the cores cannot be looked up: {error}")))?;
        let cores = self.shard_cores(config, &allowed, &mut notices)?;
        // Nodes that each use a part of the machine would all choose its first cores.
        let is_unpinned = self.cores.is_none() && !allowed.iter().all(|core| cores.contains(core));
        Ok(Prepared { protection, web, store: store::open(config)?, cores, is_unpinned, notices })
    }

    /// The core of each shard.
    fn shard_cores(
        &self,
        config: &BrokerConfig,
        allowed: &[usize],
        notices: &mut Vec<String>,
    ) -> Result<Vec<usize>, Failure> {
        let first = |count| allowed.iter().copied().take(count).collect();
        let cores: Vec<usize> = match self.cores.clone() {
            Some(cores) => cores.choose(allowed).map_err(|error| Failure::new(error.to_string()))?,
            // A test suite runs many brokers at once.
            None if self.dev.is_on && self.shards.is_none() => first(1),
            // Its work is on the control thread, and its shard holds no partitions.
            None if !config.is_broker => first(1),
            None if self.shards.is_some() => first(cores::within_quota()),
            None => first(cores::within_memory(notices)),
        };
        Ok(cores.iter().copied().cycle().take(self.shards.map_or(cores.len(), usize::from)).collect())
    }

    /// Hands over to the server.
    fn serve(
        &self,
        config: BrokerConfig,
        log: Logging,
        joining: Option<Joining>,
        recovery: Option<Recovery>,
        Prepared { protection, web, store, cores, is_unpinned, mut notices }: Prepared,
        ready_file: Option<&ReadyFile>,
    ) -> Result<(), Failure> {
        hang_up::stop_at_hang_up()?;
        let _audit = start_audit(&config.audit())?;
        store.map(store::start).transpose()?;
        let has_taken_port = self.dev.is_on && ports::is_any_taken(&config);
        // Start HTTP before the logs are opened, so that a long recovery does not look like a stuck broker.
        let (queries, web) =
            http::start(&config, web, cores.len()).map_err(|failure| dev::explain_ports(failure, has_taken_port))?;
        notices.extend(web.iter().flat_map(OwnWeb::notices));
        START_NOTICES.get_or_init(|| notices::bounded(&notices));
        let started = Instant::now();
        let is_broker = config.is_broker;
        let needs_user = is_broker && needs_scram_user(&config);
        let ready_file = ready_file.map(ReadyFile::writer).zip(config.advertised.first().cloned());
        let kafka_lines = self.from_environment.then(|| kafka_ready_lines(&config));
        // This runs on the thread of shard 0.
        let announce = move |ready: Ready| {
            protection.record();
            if let Some(recovery) = recovery {
                recovery.finish();
            }
            if needs_user && !ready.has_scram_users {
                note(
                    "corelane: nobody can log in: the listeners take only SCRAM, and there is no user. Open a PLAINTEXT \
                     listener on localhost for one start, and run `corelane users set` (docs/start/secure-cluster.md)",
                );
            }
            print_ready(&ready, started, is_broker);
            let endpoints = web.map(|web| web.serve(&ready)).unwrap_or_default();
            if let Some(lines) = kafka_lines {
                // A closed output must not stop the broker.
                let _ = writeln!(std::io::stdout().lock(), "{lines}");
            }
            if let Some((write, listener)) = ready_file {
                write(http::locate(listener, &ready).map(|(advertised, _)| advertised), endpoints);
            }
            if let Some(joining) = joining {
                joining.broker_is_ready();
            }
            service::notify_ready();
        };
        parent::note_node_runs();
        let outcome = process::run(config, &cores, is_unpinned, log, queries, Box::new(announce), corelane_cold::code);
        outcome.map_err(|error| dev::explain_ports(Failure::new(error.to_string()), has_taken_port))
    }
}

/// `--check-settings`. The notices follow a failure, because they may explain it, and only its beginning is reported.
fn check(config: BrokerConfig, prepared: &Prepared, log: Logging) -> Result<(), Failure> {
    let notices = Vec::from_iter(notices::bounded(&prepared.notices).iter().map(|it| format!("corelane: {it}")));
    let explain = |why: String| Failure::new([&[why], &notices[..]].concat().join("\n"));
    let node = restart::describe(&config).map_err(|failure| explain(failure.to_string()))?;
    metadata_directory::check_present(&config).map_err(|failure| explain(failure.to_string()))?;
    if !std::env::var(restart::ALLOWS_LESS_PROTECTION).is_ok_and(|value| value == "true") {
        prepared.protection.check_restart(&config).map_err(|failure| explain(failure.to_string()))?;
    }
    store::check(&config).map_err(|failure| explain(failure.to_string()))?;
    let settings =
        process::open_settings(config, prepared.cores.len(), log).map_err(|error| explain(error.to_string()))?;
    ports::check(&settings, std::env::var(restart::OWN_PORTS).ok().as_deref())?;
    writeln!(std::io::stdout().lock(), "{node}")?;
    notices.iter().for_each(note);
    Ok(())
}

/// Advertises the machine's name on the listeners that have no host.
fn name_machine(config: &mut BrokerConfig, notices: &mut Vec<Notice>) -> Result<(), Failure> {
    let listener = if config.is_broker { "PLAINTEXT" } else { &config.cluster.controller_listener };
    let remedy = format!("set advertised.listeners={listener}://host:port");
    let name = match host_name::canonical_host_name() {
        Ok(name) => name,
        Err(why) if config.takes_members() => {
            return Err(Failure::new(format!("{why}: other brokers have to connect to this one; {remedy}")));
        }
        Err(why) => {
            let message =
                format!("{why}: clients are told localhost, which only those on this machine can connect to; {remedy}");
            notices.push(Notice::new(SettingSource::BuiltIn, message));
            "localhost".to_owned()
        }
    };
    config.name_machine(&name);
    Ok(())
}

fn print_introduction(config: &BrokerConfig, invitation: Option<String>, notices: &[String]) -> Result<(), Failure> {
    let mut out = std::io::stdout().lock();
    writeln!(out, "corelane {}: data in {}", env!("CARGO_PKG_VERSION"), config.log_dir)?;
    if let Some(invitation) = invitation {
        writeln!(out, "{invitation}")?;
    }
    out.flush()?;
    notices.iter().for_each(|notice| note(format!("corelane: {notice}")));
    Ok(())
}

fn print_ready(ready: &Ready, started: Instant, is_broker: bool) {
    let listening = ready.listening.iter().map(|(name, addresses)| {
        let addresses: Vec<String> = addresses.iter().map(ToString::to_string).collect();
        format!("{name} on {}", addresses.join(" and "))
    });
    let listening: Vec<String> = listening.collect();
    let (partitions, ms) = (ready.partitions, started.elapsed().as_millis());
    let role = if ready.is_active_controller { "active controller" } else { "standby controller" };
    let serves = if is_broker { counted(partitions, "partition") } else { role.to_owned() };
    // A closed output must not stop the broker.
    let _ = writeln!(std::io::stdout().lock(), "ready in {ms} ms: {}, {serves}", listening.join(", "));
}
