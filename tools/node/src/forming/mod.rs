//! `corelane start --cluster` and `--join`: forms a cluster without a settings file.
//!
//! The first start stores ordinary Kafka settings and a certificate in the data directory. Every start reads them from
//! there, so the flags may be repeated or left out.

mod admission;
mod certificate_hosts;
pub(crate) mod enrolment;
mod first_join;
pub(crate) mod first_start;
mod first_user;
mod home_identity;
pub(crate) mod identity_file;
mod join_file;
mod new_member;
mod node_keys;
mod own_address;
mod peers;

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, ToSocketAddrs, UdpSocket};
use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args};
use corelane_client::Address;
use corelane_core::config::{BrokerConfig, Listener, Notice, Setting, SettingSource};
use corelane_tools::authority::parse_host;
use corelane_tools::storage::identity;
use corelane_tools::storage::member::directory::{Directory, JOIN_FILE, SETTINGS, Stage, find_identity, renumber};
use corelane_tools::storage::member::settings::{self, NODE_ID, Place};
use corelane_tools::support::broker_settings::{BrokerSettings, configure};
use corelane_tools::support::failure::Failure;
use corelane_tools::support::output::note;
use corelane_tools::support::value_error::ValueError;

pub(crate) use self::first_join::{FirstJoin, Joining};
use self::first_user::FirstUserArguments;
pub(crate) use self::first_user::needs_scram_user;
use self::identity_file::IdentityFile;
use self::join_file::JoinFile;
use self::new_member::{NewMember, of_other_cluster};
use self::node_keys::NodeKeys;
pub(crate) use self::node_keys::allow_rotations;
use self::peers::Peers;

const DEFAULT_PORT: u16 = 9092;
const DEFAULT_CONTROLLER_PORT: u16 = DEFAULT_PORT + 1;

/// The options that make a node a member of a cluster.
#[derive(Args, Debug)]
#[command(next_help_heading = "Forming a cluster", group = ArgGroup::new("mode"))]
pub(crate) struct Forming {
    /// Make this node, new or with data, the first of a cluster. HOST is the name or address at which other machines
    /// reach it. Later starts need no flag.
    #[arg(long, value_name = "HOST", value_parser = parse_own_host, groups = ["member", "mode"])]
    #[arg(conflicts_with = "from_environment")]
    cluster: Option<String>,
    /// Join the cluster that has a controller listener at this address (port 9093 by default). The second and third
    /// node become voters. Later starts need no flag.
    #[arg(long, value_name = "HOST:PORT", value_parser = parse_controller, groups = ["member", "mode"])]
    #[arg(requires = "join_file", conflicts_with = "from_environment")]
    join: Option<Address>,
    /// The secret file that --cluster writes and --join reads [default for --cluster: join.key in the data directory].
    #[arg(long, value_name = "FILE", requires = "member")]
    join_file: Option<PathBuf>,
    /// With --join: the name or address at which other machines reach this one [default: its address on the route to
    /// the cluster].
    #[arg(long, value_name = "HOST", value_parser = parse_own_host, requires = "member", conflicts_with = "cluster")]
    host: Option<String>,
    /// With --cluster or --join: this member has a new address. It keeps its data and its settings, and needs no
    /// running cluster.
    #[arg(long = "move", requires = "member")]
    moves: bool,
    /// The port for clients. With --dev, 0 takes a free one. With --cluster or --join, the next one is for controllers,
    /// and the one after it for other brokers [default: 9092].
    #[arg(long, value_name = "PORT", conflicts_with = "from_environment", help_heading = None::<&str>)]
    pub(crate) port: Option<u16>,
    #[command(flatten)]
    first_user: FirstUserArguments,
}

/// The settings of a start, and its tasks in forming a cluster.
pub(crate) struct Startup {
    pub(crate) config: BrokerConfig,
    pub(crate) notices: Vec<Notice>,
    /// The settings from the user, without the stored ones.
    pub(crate) given: Vec<Setting>,
    pub(crate) first_join: Option<FirstJoin>,
    /// Tells the user how to add nodes.
    pub(crate) invitation: Option<String>,
}

fn parse_own_host(text: &str) -> Result<String, ValueError> {
    let is_wildcard = text.contains('*') || text.parse::<IpAddr>().is_ok_and(|address| address.is_unspecified());
    let host = parse_host(text).ok().filter(|_| !is_wildcard);
    host.ok_or(ValueError::Expected("one name or address of this machine, without a port"))
}

fn parse_controller(text: &str) -> Result<Address, corelane_client::AddressError> {
    let address = Address::parse(text)?;
    let has_port = text.trim().rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    Ok(if has_port { address } else { Address { port: DEFAULT_CONTROLLER_PORT, ..address } })
}

impl Forming {
    /// Prepares the data directory if a flag asks for it, and reads the user's settings over the stored ones.
    pub(crate) fn read(&self, arguments: &BrokerSettings) -> Result<Startup, Failure> {
        if let Some(port) = self.port.filter(|port| !(1..=65_533).contains(port)) {
            // The range depends on the other flags, so the parser cannot check it. It is still a usage error.
            let message = format!("--port {port}: without --dev, a node needs one from 1 to 65533\n");
            clap::Error::raw(clap::error::ErrorKind::ValueValidation, message).exit();
        }
        let has_flag = self.cluster.is_some() || self.join.is_some();
        let given = if has_flag { arguments.all()? } else { first_start::prepare(arguments)? };
        let as_given = || self.read_plain(given.clone());
        let mut user = given.clone();
        // That default is for single nodes.
        user.retain(|setting| setting.name != "listeners" || setting.location != SettingSource::BuiltIn);
        let Some(directory) = Directory::of(&user) else { return as_given() };
        let join_file = self.join_file.clone().unwrap_or_else(|| directory.path.join(JOIN_FILE));
        let identity_file = IdentityFile::of(&user);
        // A join has its own checks, and never begins a cluster.
        match &identity_file {
            _ if self.join.is_some() => {}
            Some(file) => file.check()?,
            None => home_identity::check(&directory.path, self.cluster.is_some() && !self.moves)?,
        }
        let is_stored = directory.settings()?.is_some();
        if !is_stored || self.moves {
            self.store_member(&directory, &user, &join_file)?;
        }
        let Some(stored) = directory.settings()? else { return as_given() };
        let (config, notices) = settings::read(&directory.path, &stored, &user)?;
        if is_stored {
            settings::check_later_start(&config, &stored, &user)?;
            self.check_repeated(&directory, &config, &user)?;
            own_address::check(&directory, &config, self.named_host().is_some())?;
        }
        self.catch_up(&directory, &stored, &user)?;
        certificate_hosts::note_mismatched(&config);
        let invitation = self.cluster.as_ref().and_then(|_| invitation(&config, &join_file, "corelane start"));
        let mut startup = Startup { config, notices, given, first_join: None, invitation };
        if let Some(stage) = directory.stage()? {
            startup.resume_join(directory, stored, &user, stage)?;
        }
        match identity_file {
            Some(file) => file.record_or_advise(),
            None => home_identity::record_or_advise(&startup.config),
        }
        Ok(startup)
    }

    /// The start of a node that no flag has made a member.
    fn read_plain(&self, mut given: Vec<Setting>) -> Result<Startup, Failure> {
        if let Some(port) = self.port {
            let mut named = given.iter().filter(|it| matches!(&*it.name, "listeners" | "advertised.listeners"));
            if let Some(Setting { name, location, .. }) = named.rfind(|it| it.location != SettingSource::BuiltIn) {
                return Err(Failure::new(format!(
                    "{location}: {name} and --port both name the port; remove one of them"
                )));
            }
            // Only the port changes: without a file the broker listens on localhost, and with one everywhere.
            let host = if given.iter().any(|it| it.name == "listeners") { "localhost" } else { "" };
            let listener = Setting::built_in("listeners", &format!("PLAINTEXT://{host}:{port}"));
            given.push(Setting { location: SettingSource::Argument("--port"), ..listener });
        }
        let (config, notices) = configure(&given)?;
        if self.port.is_some() && config.takes_members() {
            // A restart by the controller would lose the flag.
            return Err(Failure::new("--port: these settings are for a node of a cluster; set listeners in them"));
        }
        Ok(Startup::new(config, notices, given))
    }

    /// Writes the files of a new member, or of one that moves, if a flag asks for that.
    fn store_member(&self, directory: &Directory, user: &[Setting], join_file: &Path) -> Result<(), Failure> {
        let Some(host) = self.own_host()? else { return Ok(()) };
        let _lock = directory.lock()?;
        let stored = directory.settings()?;
        let port = self.port.or_else(|| Some(Place::of(stored.as_ref()?)?.port)).unwrap_or(DEFAULT_PORT);
        let new = NewMember { directory, user, place: Place { host, port }, join_file };
        match (stored, &self.join) {
            (Some(stored), controller) => new.relocate(stored, controller.as_ref())?,
            (None, _) if self.moves => {
                return Err(Failure::new(format!("--move: {} has no {SETTINGS}", directory.path.display()))
                    .remedy("Name the member's directory with --override log.dirs=DIRECTORY, or leave --move out."));
            }
            (None, Some(address)) => {
                if self.named_host().is_none() {
                    certificate_hosts::check_chosen(&new.provisional(std::slice::from_ref(address))?, &new.place.host)?;
                }
                new.join(address, &JoinFile::read(join_file)?, false)?;
            }
            (None, None) => new.found(self.first_user.read()?.as_ref())?,
        }
        own_address::record(directory, self.named_host().is_none().then_some(&new.place.host))
    }

    /// Repeats a first join that a key rotation has overtaken.
    fn catch_up(&self, directory: &Directory, stored: &[Setting], user: &[Setting]) -> Result<(), Failure> {
        let (Some(address), Some(path), Some(place)) = (&self.join, &self.join_file, Place::of(stored)) else {
            return Ok(());
        };
        let Some(file) = NodeKeys::overtaken_by(directory, path)? else { return Ok(()) };
        let _lock = directory.lock()?;
        // All nodes may have been restored from before that rotation. Then this one still has the right keys.
        if let Err(failure) = (NewMember { directory, user, place, join_file: path }).catch_up(address, &file, stored) {
            note(format!("corelane: this node keeps its keys: {failure}"));
        }
        Ok(())
    }

    fn named_host(&self) -> Option<&String> {
        self.cluster.as_ref().or(self.host.as_ref())
    }

    /// The host of this node, if it is to become a member.
    fn own_host(&self) -> Result<Option<String>, Failure> {
        match (self.named_host(), &self.join) {
            (Some(host), _) => Ok(Some(host.clone())),
            (None, Some(address)) => address_towards(address).map(|own| Some(own.to_string())).map_err(|error| {
                Failure::new(format!("--join {address}: {error}")).remedy("Check the host, and the route to it.")
            }),
            (None, None) => Ok(None),
        }
    }

    /// Flags have no effect on a member, so they must say the same as at its first start.
    fn check_repeated(&self, directory: &Directory, config: &BrokerConfig, user: &[Setting]) -> Result<(), Failure> {
        let (Some(identity), Some(current)) = (find_identity(config)?, controller_listener(config)) else {
            return Ok(());
        };
        if let Some(path) = self.join_file.as_ref().filter(|path| path.exists()) {
            let wanted = JoinFile::read(path)?.cluster_id;
            if wanted != identity.cluster_id {
                return Err(of_other_cluster(directory, &identity.cluster_id, &wanted));
            }
        }
        let host = self.named_host();
        if host.is_none() && self.port.is_none() {
            return Ok(());
        }
        let port = self.port.unwrap_or(current.port.saturating_sub(1));
        let place = Place { host: host.unwrap_or(&current.host).clone(), port };
        let member = settings::of_member(&place, config.node_id, &identity.cluster_id, &[]);
        if controller_listener(&settings::read(&directory.path, &member, user)?.0) == Some(current) {
            return Ok(());
        }
        let path = directory.path.display();
        Err(Failure::new(format!("{path} belongs to node {}, which is at {current}", config.node_id)).remedy(
            "For a further node, name another directory with --override log.dirs=DIRECTORY. To move this one, repeat \
             this command with --move and the join file.",
        ))
    }
}

impl Startup {
    pub(crate) fn new(config: BrokerConfig, notices: Vec<Notice>, given: Vec<Setting>) -> Self {
        Self { config, notices, given, first_join: None, invitation: None }
    }

    /// Goes on with the first join. A node that has never served takes another id if its own was taken meanwhile.
    fn resume_join(
        &mut self,
        directory: Directory,
        mut stored: Vec<Setting>,
        user: &[Setting],
        stage: Stage,
    ) -> Result<(), Failure> {
        // The broker reports a directory without an identity.
        let Some(meta) = identity(Path::new(self.config.metadata_log_dir()))? else { return Ok(()) };
        let mut peers = Peers::new(&self.config, &meta.cluster_id, &|path| std::fs::read(path))?;
        let stage = if settings::chosen_id(user).is_some() { Stage::Vote } else { stage };
        if stage == Stage::Register {
            let _lock = directory.lock()?;
            let members = peers.await_members().map_err(|failure| {
                failure.during("this node has not joined yet").remedy("Start it again when the cluster runs.")
            })?;
            if members.has_voter(self.config.node_id) || members.rival_of(&self.config).is_some() {
                let (taken, id) = (self.config.node_id, members.lowest_unused_id());
                note(format!("corelane: another node has taken the id {taken}, so this one becomes node {id}"));
                stored.iter_mut().filter(|it| it.name == NODE_ID).for_each(|it| it.value = id.to_string());
                directory.store_settings(&stored)?;
                (self.config, self.notices) = settings::read(&directory.path, &stored, user)?;
            }
            renumber(&self.config)?;
        }
        let (config, directory_id) = (self.config.clone(), meta.directory_id.unwrap_or_default());
        self.first_join = Some(FirstJoin { directory, config, directory_id, peers, stage });
        Ok(())
    }
}

/// Whether `--cluster` or `--join` has prepared the data directory.
pub(crate) fn is_member(config: &BrokerConfig) -> bool {
    Path::new(&config.log_dir).join(SETTINGS).exists()
}

fn controller_listener(config: &BrokerConfig) -> Option<&Listener> {
    config.advertised.get(config.broker_listeners().end)
}

fn invitation(config: &BrokerConfig, join_file: &Path, command: &str) -> Option<String> {
    let Listener { host, port, .. } = controller_listener(config)?.clone();
    // A key rotation saves the new file there.
    let own = Path::new(&config.log_dir).join(JOIN_FILE);
    let join_file = if own.exists() { &own } else { join_file };
    let (address, name) = (Address { host, port }, Path::new(join_file.file_name()?).display());
    let path = join_file.display();
    let inter_broker = config.cluster.inter_broker_listener;
    let has_tls = config.broker_listeners().any(|it| it != inter_broker && config.security[it].protocol.has_tls());
    let host = if has_tls { "Add its settings, and --host with a name that its certificate has.\n" } else { "" };
    join_file.exists().then(|| {
        format!(
            "To add a node, copy the secret file {path} to its machine, and run there:\n    \
             {command} --join {address} --join-file {name}\n\
             {host}With three nodes, `corelane cluster grow` replicates the topics."
        )
    })
}

/// The address from which this machine would reach `address`. Connecting a UDP socket sends nothing.
fn address_towards(address: &Address) -> std::io::Result<IpAddr> {
    let peer = (address.host.as_str(), address.port).to_socket_addrs()?.min_by_key(|peer| peer.is_ipv6());
    let peer = peer.ok_or(std::io::ErrorKind::NotFound)?;
    let any: IpAddr = if peer.is_ipv6() { Ipv6Addr::UNSPECIFIED.into() } else { Ipv4Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect(peer)?;
    Ok(socket.local_addr()?.ip())
}
