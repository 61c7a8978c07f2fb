//! The files with a member's keys, and their changes in a rotation. docs/internals/key-rotation.md has the protocol.
//!
//! A step may be repeated at any later time, also from old metadata. It writes its file again even if that has the
//! right contents, because the last process may have been killed before its sync.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::thread;

use corelane_admin::reload_stores;
use corelane_core::base::NodeId;
use corelane_core::config::{BrokerConfig, CLUSTER_TRUST_STORE};
use corelane_core::metadata::keys::{Duty, Generation, Outcome, Phase};
use corelane_core::security::certificates::{alternative_names, names_as_issuer};
use corelane_server::node::keys::{self, Performed};
use corelane_tools::authority::cluster::{ClusterAuthority, chain_in, generation_of, trust_store, trusted_in};
use corelane_tools::storage::member::directory::{Directory, JOIN_FILE, find_identity};
use corelane_tools::storage::member::settings::{KEY_STORE, common_name};
use corelane_tools::support::failure::Failure;

use super::join_file::JoinFile;

/// The node's new authority, until the rotation retires the old ones.
const NEXT_JOIN_FILE: &str = "join.key.next";

/// The contents of a member's two stores.
pub(super) struct NodeKeys {
    directory: Directory,
    certificate: Vec<u8>,
    issuer: Vec<u8>,
    trusted: Vec<Vec<u8>>,
}

/// Lets this node take part in rotations, if it is a member of a cluster.
pub(crate) fn allow_rotations(config: &BrokerConfig) {
    if !config.takes_members() {
        return;
    }
    let config = config.clone();
    keys::allow(Box::new(move |duty| {
        let config = config.clone();
        let (sender, performed) = mpsc::channel();
        // If the thread cannot start, the node finds the channel closed.
        let _ = thread::Builder::new().name("key rotation".to_owned()).spawn(move || {
            let failed = |failure: Failure| Performed {
                outcome: Outcome::Failed(failure.to_string().lines().next().unwrap_or_default().to_owned()),
                has_retired: false,
            };
            let _ = sender.send(perform(&config, &duty).unwrap_or_else(failed));
        });
        performed
    }));
}

fn perform(config: &BrokerConfig, duty: &Duty) -> Result<Performed, Failure> {
    let Some(identity) = find_identity(config)?.filter(|_| config.has_cluster_keys()) else {
        return Err(Failure::new("its settings name other stores than those of --cluster or --join"));
    };
    let mut keys = NodeKeys::read(&Directory { path: config.log_dir.clone().into() })?;
    let before = (keys.certificate.clone(), keys.trusted.clone());
    let outcome = keys.step(duty, config.node_id, &identity.cluster_id)?;
    let has_retired = duty.phase == Phase::Retire || before.1.iter().any(|it| !keys.trusted.contains(it));
    if duty.phase > Phase::Offer && duty.phase < Phase::Done
        || before != (keys.certificate.clone(), keys.trusted.clone())
    {
        keys.put_to_use(has_retired)?;
    }
    Ok(Performed { outcome, has_retired })
}

impl NodeKeys {
    fn read(directory: &Directory) -> Result<Self, Failure> {
        let [certificate, issuer] = read_store(&directory.path.join(KEY_STORE), chain_in)?;
        let trusted = read_store(&directory.path.join(CLUSTER_TRUST_STORE), trusted_in)?;
        Ok(Self { directory: directory.clone(), certificate, issuer, trusted })
    }

    fn generation(&self) -> Generation {
        generation_of(&self.issuer).unwrap_or_default()
    }

    /// The join file from which a member may take a certificate: `given`, or else its own. It keeps its trust.
    pub(super) fn current(directory: &Directory, given: JoinFile) -> Result<JoinFile, Failure> {
        let own = JoinFile::kept_in(directory, JOIN_FILE);
        let Ok(keys) = Self::read(directory) else {
            // It has lost a store, and gets both from the newer file.
            return Ok(own.filter(|own| own.authority.generation() > given.authority.generation()).unwrap_or(given));
        };
        let is_current = |file: &JoinFile| {
            keys.trusted.contains(file.authority.certificate()) && file.authority.generation() >= keys.generation()
        };
        let found = [Some(given), own].into_iter().flatten().find(is_current);
        found.map(|file| file.trusting(&keys.trusted)).ok_or_else(|| {
            Failure::new("the join file is from before or after a key rotation, and does not fit this node's keys")
                .remedy("Name the join.key in the first data directory of another member.")
        })
    }

    /// The join file at `path`, if it shows that a key rotation has overtaken the first join of this node.
    pub(super) fn overtaken_by(directory: &Directory, path: &Path) -> Result<Option<JoinFile>, Failure> {
        let Some(Ok(file)) = directory.stage()?.map(|_| JoinFile::read(path)) else { return Ok(None) };
        Ok((file.authority.generation() > Self::read(directory)?.generation()).then_some(file))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path.join(name)
    }

    fn step(&mut self, duty: &Duty, id: NodeId, cluster_id: &str) -> Result<Outcome, Failure> {
        self.follow_trust(duty)?;
        let next = JoinFile::kept_in(&self.directory, NEXT_JOIN_FILE);
        // Authorities are retired by their generation, so one that any node has trusted is never used again.
        let used = self.trusted.iter().filter_map(|it| generation_of(it)).fold(self.generation(), Ord::max);
        let latest = next.as_ref().map(|it| it.authority.generation()).unwrap_or_default().max(used);
        let has_switched = duty.own.as_ref() == Some(&self.issuer);
        let next = next.filter(|it| match duty.phase {
            Phase::Offer => it.authority.generation() == duty.generation,
            _ => duty.own.as_ref() == Some(it.authority.certificate()),
        });
        match (duty.phase, next) {
            (Phase::Done, _) => {}
            (Phase::Offer, next) if used < duty.generation && latest <= duty.generation => {
                let authority = match next {
                    Some(next) => next.authority,
                    None => ClusterAuthority::of_node(duty.generation, id)?,
                };
                let next = JoinFile::new(cluster_id, authority);
                next.write(&self.path(NEXT_JOIN_FILE))?;
                return Ok(Outcome::Offered(next.authority.certificate().clone()));
            }
            (Phase::Trust, Some(_)) => {}
            (Phase::Switch, Some(next)) => self.switch(next)?,
            (Phase::Retire, next) if has_switched => {
                if next.is_some() {
                    fs::remove_file(self.path(NEXT_JOIN_FILE))?;
                }
            }
            _ => return Ok(Outcome::Needs(latest)),
        }
        Ok(Outcome::Done)
    }

    /// Adds the listed authorities, and drops the retired ones. A certificate that an operator has added stays.
    fn follow_trust(&mut self, duty: &Duty) -> Result<(), Failure> {
        let own = self.generation();
        let is_retired = |it: &Vec<u8>| own >= duty.oldest && generation_of(it).is_some_and(|it| it < duty.oldest);
        let is_new = |it: &&Vec<u8>| generation_of(it) >= Some(own.max(duty.oldest)) && !self.trusted.contains(it);
        let mut trusted = Vec::from_iter(self.trusted.iter().chain(duty.listed.iter().filter(is_new)).cloned());
        trusted.retain(|it| !is_retired(it));
        if trusted == self.trusted && !matches!(duty.phase, Phase::Trust | Phase::Retire) {
            return Ok(());
        }
        // The join file comes first, so that a repeated step cannot skip it.
        if let Some(file) =
            JoinFile::kept_in(&self.directory, JOIN_FILE).filter(|it| it.authority.generation() > Generation(0))
        {
            file.trusting(&trusted).write(&self.path(JOIN_FILE))?;
        }
        self.directory.write(CLUSTER_TRUST_STORE, trust_store(&trusted)?)?;
        self.trusted = trusted;
        Ok(())
    }

    /// The new join file is saved before the old one stops working.
    fn switch(&mut self, next: JoinFile) -> Result<(), Failure> {
        let next = next.trusting(&self.trusted);
        next.write(&self.path(JOIN_FILE))?;
        let names = alternative_names(&self.certificate).unwrap_or_default();
        let hosts = Vec::from_iter(names.iter().filter_map(|name| Some(name.split_once(':')?.1.to_owned())));
        let store = next.authority.issue(&common_name(&next.cluster_id), &hosts)?;
        self.directory.write(KEY_STORE, &store)?;
        [self.certificate, self.issuer] = chain_in(&store)?;
        Ok(())
    }

    /// Fails if any listener or connector of this process keeps other keys of the cluster than those of the files.
    fn put_to_use(&self, has_retired: bool) -> Result<(), Failure> {
        let of_cluster = |all: &[Vec<u8>]| Vec::from_iter(all.iter().filter(|it| generation_of(it).is_some()).cloned());
        let trusted = of_cluster(&self.trusted);
        let files = [KEY_STORE, CLUSTER_TRUST_STORE].map(|name| self.path(name));
        let in_use = reload_stores(&files, has_retired).map_err(|error| Failure::new(error.message))?;
        for (name, stores) in in_use {
            let theirs = of_cluster(stores.trusted());
            let is_node_key = |own: &Vec<u8>| theirs.iter().chain(&trusted).any(|it| names_as_issuer(own, it));
            let has_old_key = stores.chain().first().is_some_and(|own| *own != self.certificate && is_node_key(own));
            if has_old_key || !(theirs.is_empty() || theirs == trusted) {
                let remedy = "name the files in the data directory instead";
                return Err(Failure::new(format!(
                    "{name} uses a copy of {KEY_STORE} or {CLUSTER_TRUST_STORE}; {remedy}"
                )));
            }
        }
        Ok(())
    }
}

fn read_store<T>(path: &Path, parse: fn(&[u8]) -> Result<T, Failure>) -> Result<T, Failure> {
    let parsed = fs::read(path).map_err(Failure::from).and_then(|bytes| parse(&bytes));
    parsed.map_err(|failure| failure.during(&path.display().to_string()))
}
