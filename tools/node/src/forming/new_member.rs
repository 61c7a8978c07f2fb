//! The first start with `--cluster` or `--join`, and a move. It checks all that it can before it writes a file.

use std::fs;
use std::io::{self, ErrorKind};
use std::net::{TcpListener, ToSocketAddrs};
use std::path::Path;
use std::time::{Duration, Instant};

use corelane_client::Address;
use corelane_core::base::NodeId;
use corelane_core::config::{BrokerConfig, CLUSTER_TRUST_STORE, Setting};
use corelane_core::limits::PORT_WAIT_MS_MAX;
use corelane_tools::authority::cluster::{ClusterAuthority, NodeStores, trust_store};
use corelane_tools::storage::Directories;
use corelane_tools::storage::member::directory::{
    Directory, JOIN_FILE, Stage, check_empty, check_order, find_identity, has_metadata_log, has_run, metadata_folder,
};
use corelane_tools::storage::member::inherited;
use corelane_tools::storage::member::settings::{self, KEY_STORE, Place};
use corelane_tools::support::failure::Failure;
use corelane_tools::support::output::note;
use corelane_tools::support::random::random_id;

use super::admission;
use super::first_user::{self, FirstUser};
use super::join_file::JoinFile;
use super::node_keys::NodeKeys;
use super::peers::{Members, Peers};
use crate::protection::Protection;

const FIRST_ID: NodeId = NodeId(1);

pub(super) struct NewMember<'a> {
    pub(super) directory: &'a Directory,
    pub(super) user: &'a [Setting],
    pub(super) place: Place,
    pub(super) join_file: &'a Path,
}

impl NewMember<'_> {
    /// Makes a new directory, or that of a single node, the first of a cluster.
    pub(super) fn found(&self, first: Option<&FirstUser>) -> Result<(), Failure> {
        let provisional = self.check(&[])?;
        first_user::check(first, &provisional, self.user)?;
        let identity = find_identity(&provisional)?;
        self.directory.check_format()?;
        if self.directory.stage()?.is_some() {
            return Err(Failure::new(format!("{} has begun to join a cluster", self.directory.path.display()))
                .remedy("Repeat the command with --join, or name an empty directory."));
        }
        let cluster_id = match &identity {
            Some(identity) => identity.cluster_id.clone(),
            None => random_id()?.to_string(),
        };
        let existing = self.join_file.exists().then(|| JoinFile::read(self.join_file)).transpose()?;
        if let Some(existing) = existing.as_ref().filter(|existing| existing.cluster_id != cluster_id) {
            let (name, directory) = (self.join_file.display(), self.directory.path.display());
            let what = format!("{name} is for cluster {}, whose data are not in {directory}", existing.cluster_id);
            return Err(Failure::new(what)
                .remedy("To become a member of that cluster, use --join. For a new one, name another --join-file."));
        }
        let node_id = settings::chosen_id(self.user).or(identity.as_ref().map(|it| it.node_id)).unwrap_or(FIRST_ID);
        let member = settings::of_member(&self.place, node_id, &cluster_id, &[]);
        let config = self.read(&member)?;
        // The first snapshot comes before meta.properties, so an interrupted format leaves its folder.
        let metadata = metadata_folder(&config);
        let leftovers: &[&Path] = if has_metadata_log(&config) { &[] } else { &[&metadata] };
        let mut directories = scan(&config, &cluster_id, leftovers)?;
        match first {
            Some(first) if identity.is_some() => first_user::note_unused(first),
            Some(first) => first.credentials()?.iter().for_each(|user| directories.add_user(user)),
            None => {}
        }
        let is_new = existing.is_none();
        let join_file = match existing {
            Some(existing) => existing,
            None => JoinFile::new(&cluster_id, ClusterAuthority::create()?),
        };
        let (stores, _) = self.issue(&join_file, &config)?;
        directories.format_empty()?;
        if is_new {
            join_file.write(self.join_file)?;
        }
        if identity.is_none() {
            note(format!("corelane: this node begins the new cluster {cluster_id}; later starts need no --cluster"));
        }
        self.store(&stores, member)
    }

    /// Makes a new directory a member of the cluster that has a controller at `address`.
    ///
    /// With `replaces`, the dead node with the chosen id loses its vote.
    pub(super) fn join(&self, address: &Address, join_file: &JoinFile, replaces: bool) -> Result<(), Failure> {
        let (cluster_id, mut controllers) = (&join_file.cluster_id, vec![address.clone()]);
        let config = self.check(&controllers)?;
        let identity = find_identity(&config)?;
        if let Some(identity) = identity.as_ref().filter(|identity| identity.cluster_id != *cluster_id) {
            return Err(of_other_cluster(self.directory, &identity.cluster_id, cluster_id));
        }
        let (stores, mut peers) = self.issue(join_file, &config)?;
        // The election of a leader may need this member's vote.
        if let Some(identity) = identity.as_ref().filter(|_| has_metadata_log(&config))
            && let Ok(theirs) = peers.settings_of_any()
        {
            admission::check_access(&theirs, &config)?;
            let node_id = settings::chosen_id(self.user).unwrap_or(identity.node_id);
            let own = settings::of_member(&self.place, node_id, cluster_id, &controllers);
            let member = [own, inherited::settings(&theirs, self.user)].concat();
            scan(&self.read(&member)?, cluster_id, &[self.join_file])?;
            return self.store(&stores, member);
        }
        let members = members_at(address, &mut peers)?;
        let chosen = settings::chosen_id(self.user);
        let node_id = chosen.or(identity.as_ref().map(|it| it.node_id)).unwrap_or_else(|| members.lowest_unused_id());
        controllers.extend(members.voter_addresses.values().filter(|voter| *voter != address).cloned());
        admission::check_access(&members.settings, &config)?;
        let inherited = inherited::settings(&members.settings, self.user);
        let member = [settings::of_member(&self.place, node_id, cluster_id, &controllers), inherited.clone()].concat();
        let config = self.read(&member)?;
        let directories = scan(&config, cluster_id, &[self.join_file])?.without_voters();
        if identity.is_none() {
            admission::await_free_id(&mut peers, members, &config, replaces)?;
            self.directory.set_stage(Some(if chosen.is_some() { Stage::Vote } else { Stage::Register }))?;
        }
        directories.format_empty()?;
        for Setting { name, value, .. } in inherited {
            note(format!("corelane: this node takes {name}={value} from the cluster"));
        }
        self.store(&stores, member)?;
        // The cluster must be able to admit nodes after its first one has left.
        let copy = self.directory.path.join(JOIN_FILE);
        let kept = JoinFile::kept_in(self.directory, JOIN_FILE);
        if kept.is_none_or(|kept| kept.authority.generation() < join_file.authority.generation()) {
            join_file.write(&copy)?;
            note(format!("corelane: {} is a copy of the secret join file; only joins need it", copy.display()));
        }
        Ok(())
    }

    /// Asks the cluster as a join does, and changes nothing.
    pub(super) fn probe(&self, address: &Address, join_file: &JoinFile, config: &BrokerConfig) -> Result<(), Failure> {
        members_at(address, &mut self.issue(join_file, config)?.1).map(drop)
    }

    /// Gives a member a certificate and listeners for its new place. It asks no other node.
    pub(super) fn relocate(&self, stored: Vec<Setting>, controller: Option<&Address>) -> Result<(), Failure> {
        let join_file = JoinFile::read(self.join_file)?;
        let member = settings::moved(stored, &self.place, controller);
        let config = self.read(&member)?;
        if let Some(identity) = find_identity(&config)?.filter(|identity| identity.cluster_id != join_file.cluster_id) {
            return Err(of_other_cluster(self.directory, &identity.cluster_id, &join_file.cluster_id));
        }
        self.check_addresses(&config)?;
        let join_file = NodeKeys::current(self.directory, join_file)?;
        self.write(&self.issue(&join_file, &config)?.0, &member)
    }

    /// Gives a node whose first join a key rotation has overtaken the keys of a newer file, if the cluster takes them.
    pub(super) fn catch_up(&self, address: &Address, join_file: &JoinFile, stored: &[Setting]) -> Result<(), Failure> {
        let (stores, mut peers) = self.issue(join_file, &self.read(stored)?)?;
        members_at(address, &mut peers)?;
        note("corelane: the cluster has rotated its keys since this node began to join, so it takes new ones");
        join_file.write(&self.directory.path.join(JOIN_FILE))?;
        self.write_stores(&stores)
    }

    fn read(&self, member: &[Setting]) -> Result<BrokerConfig, Failure> {
        Ok(settings::read(&self.directory.path, member, self.user)?.0)
    }

    /// The settings before the ids are known.
    pub(super) fn provisional(&self, controllers: &[Address]) -> Result<BrokerConfig, Failure> {
        let node_id = settings::chosen_id(self.user).unwrap_or(FIRST_ID);
        self.read(&settings::of_member(&self.place, node_id, "", controllers))
    }

    /// Checks the settings and addresses, for which the ids do not matter.
    fn check(&self, controllers: &[Address]) -> Result<BrokerConfig, Failure> {
        let config = self.provisional(controllers)?;
        check_order(&config)?;
        Protection::check(&config, self.user, false)?;
        for doubt in settings::check(&config, &self.place, self.user)? {
            note(format!("corelane: {doubt}"));
        }
        self.check_addresses(&config)?;
        Ok(config)
    }

    fn check_addresses(&self, config: &BrokerConfig) -> Result<(), Failure> {
        (self.place.host.as_str(), 0).to_socket_addrs().map_err(|error| {
            Failure::new(format!("the host {} has no address: {error}", self.place.host))
                .remedy("Give the name or address at which other machines reach this one.")
        })?;
        let bound = config.listeners.iter().map(|listener| {
            let host = if listener.host.is_empty() { "0.0.0.0" } else { &listener.host };
            bind(host, listener.port).map_err(|error| {
                Failure::new(format!("listener {listener} cannot be opened: {error}"))
                    .remedy("A node needs three ports in a row. Choose the first with --port.")
            })
        });
        bound.collect::<Result<Vec<_>, _>>().map(drop)
    }

    /// Makes the stores of the node with this `config`, and opens them with its settings.
    fn issue(&self, join_file: &JoinFile, config: &BrokerConfig) -> Result<(NodeStores, Peers), Failure> {
        let hosts = settings::internal_listeners(config).map(|index| config.advertised[index].host.clone());
        let keys = join_file.authority.issue(&settings::common_name(&join_file.cluster_id), &hosts)?;
        let stores = NodeStores { keys, trust: trust_store(&join_file.trusted())? };
        let read = |path: &Path| match path.strip_prefix(&self.directory.path).ok().and_then(Path::to_str) {
            Some(KEY_STORE) => Ok(stores.keys.clone()),
            Some(CLUSTER_TRUST_STORE) => Ok(stores.trust.clone()),
            _ => fs::read(path),
        };
        let peers = Peers::new(config, &join_file.cluster_id, &read).map_err(|failure| {
            failure.remedy("Give the TLS settings for your clients the prefix of their listener, listener.name.NAME.")
        })?;
        Ok((stores, peers))
    }

    fn store(&self, stores: &NodeStores, member: Vec<Setting>) -> Result<(), Failure> {
        self.write(stores, &settings::as_started(member, self.user))
    }

    fn write(&self, stores: &NodeStores, member: &[Setting]) -> Result<(), Failure> {
        self.write_stores(stores)?;
        self.directory.store_settings(member)
    }

    /// The key comes last, because it tells the node's generation.
    fn write_stores(&self, stores: &NodeStores) -> Result<(), Failure> {
        self.directory.write(CLUSTER_TRUST_STORE, &stores.trust)?;
        self.directory.write(KEY_STORE, &stores.keys)
    }
}

fn members_at(address: &Address, peers: &mut Peers) -> Result<Members, Failure> {
    peers.await_members().map_err(|failure| {
        failure.during(&format!("--join {address}")).remedy(
            "Name the controller listener of a running node (port 9093 by default) by the host that this node was \
             given, and the present join.key of a member. `cluster remove` and `cluster rotate-keys` replace that file.",
        )
    })
}

/// Checks the directories that will be formatted. A node that has run gets none: its disk may not be mounted.
fn scan<'a>(config: &'a BrokerConfig, cluster_id: &'a str, expected: &[&Path]) -> Result<Directories<'a>, Failure> {
    let mut directories = Directories::scan(config, cluster_id)?;
    if has_run(config) && !directories.formatted.is_empty() {
        directories.empty.clear();
    }
    directories.empty.iter().try_for_each(|directory| check_empty(directory, expected))?;
    Ok(directories)
}

pub(super) fn of_other_cluster(directory: &Directory, own: &str, wanted: &str) -> Failure {
    Failure::new(format!("{} belongs to cluster {own}, and the join file to {wanted}", directory.path.display()))
        .remedy("A node joins with an empty directory; name one with --override log.dirs=DIRECTORY.")
}

/// Waits for a port that is in use: the io_uring of a node that has just ended may hold it for a moment.
fn bind(host: &str, port: u16) -> io::Result<TcpListener> {
    let deadline = Instant::now() + Duration::from_millis(PORT_WAIT_MS_MAX);
    loop {
        match TcpListener::bind((host, port)) {
            Err(error) if error.kind() == ErrorKind::AddrInUse && Instant::now() < deadline => {
                std::thread::sleep(Duration::from_millis(1));
            }
            other => return other,
        }
    }
}
