//! Makes a node a member without starting it, for `corelane setup`.

use std::fs::File;
use std::path::{Path, PathBuf};

use clap::Args;
use corelane_client::Address;
use corelane_core::base::NodeId;
use corelane_core::config::{BrokerConfig, Setting};
use corelane_tools::storage::member::directory::{Directory, JOIN_FILE};
use corelane_tools::storage::member::settings::{self, NODE_ID, Place};
use corelane_tools::support::failure::Failure;
use corelane_tools::support::output::quoted;

use super::certificate_hosts;
use super::first_user::{self, FirstUser, FirstUserArguments};
use super::join_file::JoinFile;
use super::new_member::NewMember;
use super::node_keys::NodeKeys;
use super::{DEFAULT_PORT, Forming, invitation, own_address, parse_controller, parse_own_host};

/// The options that say which cluster a node is for.
#[derive(Args, Debug)]
pub(crate) struct Enrolment {
    /// Make this node, new or with data, the first of a cluster. HOST is the name or address at which other machines
    /// reach it.
    #[arg(long, value_name = "HOST", value_parser = parse_own_host, group = "member")]
    #[arg(conflicts_with_all = ["join_file", "host", "replace"])]
    cluster: Option<String>,
    /// Join the cluster that has a controller listener at this address (port 9093 by default).
    #[arg(long, value_name = "HOST:PORT", value_parser = parse_controller, group = "member", requires = "join_file")]
    join: Option<Address>,
    /// A copy of the secret file that --cluster wrote on the first node.
    #[arg(long, value_name = "FILE", requires = "join")]
    join_file: Option<PathBuf>,
    /// Take the id, the replicas and the vote of a node whose data are lost.
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(i32).range(0..), requires = "join")]
    pub(crate) replace: Option<i32>,
    /// The name or address at which other machines reach this one [default: its address on the route to the cluster].
    #[arg(long, value_name = "HOST", value_parser = parse_own_host, requires = "join")]
    host: Option<String>,
    /// The port for clients. The next one is for controllers, and the one after it for other brokers [default: 9092].
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..=65_533), requires = "member")]
    port: Option<u16>,
    #[command(flatten)]
    first_user: FirstUserArguments,
}

/// A node that is not a member yet.
pub(crate) struct Newcomer {
    directory: Directory,
    user: Vec<Setting>,
    place: Place,
    is_host_named: bool,
    join_file: PathBuf,
    /// The file is read at once, because the owner of the data may not be allowed to.
    joins: Option<(Address, JoinFile)>,
    replaces: bool,
    /// Its file is read at once too.
    first_user: Option<FirstUser>,
}

impl Enrolment {
    pub(crate) fn names_cluster(&self) -> bool {
        self.cluster.is_some() || self.join.is_some()
    }

    fn forming(&self) -> Forming {
        Forming {
            cluster: self.cluster.clone(),
            join: self.join.clone(),
            join_file: self.join_file.clone(),
            host: self.host.clone(),
            moves: false,
            port: self.port,
            first_user: self.first_user.clone(),
        }
    }

    /// `port` counts unless a flag names one.
    pub(crate) fn newcomer(&self, mut user: Vec<Setting>, port: Option<u16>) -> Result<Newcomer, Failure> {
        let forming = self.forming();
        let (Some(directory), Some(host)) = (Directory::of(&user), forming.own_host()?) else {
            return Err(Failure::new("this node is not a member of a cluster from --cluster").remedy(
                "Make it the first with --cluster HOST, or a further one with --join HOST:PORT --join-file FILE.",
            ));
        };
        if let Some(id) = self.replace {
            if let Some(own) = settings::chosen_id(&user).filter(|own| *own != NodeId(id)) {
                let failure = Failure::new(format!("--replace {id}: the settings give this node the id {own}"));
                return Err(failure.remedy("Remove node.id and broker.id from them."));
            }
            user.push(Setting::built_in(NODE_ID, &id.to_string()));
        }
        let key = self.join_file.as_deref().map(JoinFile::read).transpose()?;
        Ok(Newcomer {
            join_file: self.join_file.clone().unwrap_or_else(|| directory.path.join(JOIN_FILE)),
            directory,
            user,
            place: Place { host, port: self.port.or(port).unwrap_or(DEFAULT_PORT) },
            is_host_named: forming.named_host().is_some(),
            joins: self.join.clone().zip(key),
            replaces: self.replace.is_some(),
            first_user: self.first_user.read()?,
        })
    }

    /// Whether this node must be enrolled again, because a key rotation has overtaken its first join.
    pub(crate) fn is_overtaken(&self, config: &BrokerConfig) -> Result<bool, Failure> {
        let Some(path) = &self.join_file else { return Ok(false) };
        Ok(NodeKeys::overtaken_by(&Directory { path: config.log_dir.clone().into() }, path)?.is_some())
    }

    /// The flags have no effect on a member, so they must describe it.
    pub(crate) fn check_repeated(&self, config: &BrokerConfig, user: &[Setting]) -> Result<(), Failure> {
        let checked = match self.replace.filter(|id| NodeId(*id) != config.node_id) {
            Some(id) => Err(Failure::new(format!("--replace {id}: this is node {} already", config.node_id))),
            None => self.forming().check_repeated(&Directory { path: config.log_dir.clone().into() }, config, user),
        };
        checked.map_err(|failure| {
            failure.remedy(
                "A new member needs empty directories in log.dirs. For a new address, see \"Change addresses\" in \
                 docs/operate/cluster.md.",
            )
        })
    }

    /// The step that follows for the cluster. `file` has this node's settings, unless they are the package's.
    pub(crate) fn advice(&self, config: &BrokerConfig, file: Option<&Path>) -> Option<String> {
        if self.cluster.is_some() {
            let join_file = Path::new(&config.log_dir).join(JOIN_FILE);
            let Some(file) = file else { return invitation(config, &join_file, "sudo corelane setup") };
            let command = format!("corelane setup --config {}", quoted(&file.to_string_lossy()));
            let text = invitation(config, &join_file, &command)?;
            return Some(format!("Each further node needs a settings file of its own that names log.dirs.\n{text}"));
        }
        (self.join.is_some() && self.replace.is_none()).then(|| {
            "No partition moves by itself. After the third node, run `corelane cluster grow`. After a further one, run \
             `corelane cluster balance`."
                .to_owned()
        })
    }
}

impl Newcomer {
    fn member(&self) -> NewMember<'_> {
        NewMember {
            directory: &self.directory,
            user: &self.user,
            place: self.place.clone(),
            join_file: &self.join_file,
        }
    }

    /// The id of the cluster that it joins.
    pub(crate) fn cluster_id(&self) -> Option<&str> {
        self.joins.as_ref().map(|(_, key)| key.cluster_id.as_str())
    }

    /// Its checked settings, with provisional ids. This writes nothing, and the node may still run.
    pub(crate) fn config(&self) -> Result<BrokerConfig, Failure> {
        let controllers = Vec::from_iter(self.joins.as_ref().map(|(address, _)| address.clone()));
        let config = self.member().provisional(&controllers)?;
        settings::check(&config, &self.place, &self.user)?;
        if self.joins.is_none() {
            first_user::check(self.first_user.as_ref(), &config, &self.user)?;
        } else if !self.is_host_named {
            certificate_hosts::check_chosen(&config, &self.place.host)?;
        }
        Ok(config)
    }

    /// Checks that the cluster answers, and accepts the join file.
    pub(crate) fn probe(&self, config: &BrokerConfig) -> Result<(), Failure> {
        self.joins.as_ref().map_or(Ok(()), |(address, key)| self.member().probe(address, key, config))
    }

    pub(crate) fn lock(&self) -> Result<File, Failure> {
        self.directory.lock()
    }

    /// Writes the files of a member. The caller holds the [lock](Self::lock).
    pub(crate) fn enrol(&self) -> Result<(), Failure> {
        if let (Some((address, key)), Some(stored)) = (&self.joins, self.directory.settings()?) {
            return self.member().catch_up(address, key, &stored);
        }
        match &self.joins {
            Some((address, key)) => self.member().join(address, key, self.replaces)?,
            None => self.member().found(self.first_user.as_ref())?,
        }
        own_address::record(&self.directory, (!self.is_host_named).then_some(&self.place.host))
    }
}
