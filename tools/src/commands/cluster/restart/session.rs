//! A client that outlasts the restarts of its brokers, and says why it waits.

use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::{Duration, Instant};

use clap::Args;
use corelane_blocking_client::driver::Cluster;
use corelane_client::Address;
use corelane_core::base::NodeId;
use corelane_core::limits::RESTART_PROBE_MS_MAX;

use crate::commands::cluster::operations;
use crate::support::admin::Admin;
use crate::support::arguments::ClusterArguments;
use crate::support::failure::Failure;
use crate::support::output::{line, note};

const POLL: Duration = Duration::from_millis(200);
/// Shorter waits are not mentioned.
const QUIET: Duration = Duration::from_secs(2);

#[derive(Args, Debug)]
pub(super) struct SessionArguments {
    #[command(flatten)]
    cluster: ClusterArguments,
    /// Fail after this long without progress.
    #[arg(long, value_name = "MS", default_value_t = 1_800_000)]
    timeout: u64,
}

impl SessionArguments {
    pub(super) fn open(&self) -> Result<Session, Failure> {
        let cluster = self.cluster.cluster(false)?;
        let mut admin = Admin::new(cluster.driver());
        // The first broker may be stopping.
        admin.brokers().or_else(|_| admin.brokers())?;
        Ok(Session { cluster, admin, timeout: Duration::from_millis(self.timeout) })
    }
}

pub(super) enum Progress<T> {
    Done(T),
    /// The text follows "waiting for".
    Waiting(String),
}

pub(super) struct Session {
    cluster: Cluster,
    admin: Admin,
    timeout: Duration,
}

impl Session {
    /// The addresses that the user has named.
    pub(super) fn bootstrap(&self) -> &[Address] {
        &self.cluster.client.bootstrap
    }

    /// Another client with the same credentials.
    pub(super) fn connect(&self, bootstrap: Vec<Address>) -> Admin {
        let mut cluster = self.cluster.clone();
        cluster.client.bootstrap = bootstrap;
        Admin::new(cluster.driver())
    }

    /// Moves to these brokers, because the one that restarts may refuse this client afterwards.
    pub(super) fn prefer(&mut self, mut addresses: Vec<Address>) {
        addresses.extend_from_slice(self.bootstrap());
        let mut admin = self.connect(addresses);
        if admin.within(RESTART_PROBE_MS_MAX, Admin::brokers).is_ok() {
            self.admin = admin;
        }
    }

    /// Whether any broker answers now.
    pub(super) fn has_answer(&mut self) -> bool {
        self.admin.within(RESTART_PROBE_MS_MAX, Admin::brokers).is_ok()
    }

    /// The address that the metadata gives this client for a broker.
    pub(super) fn address_of(&mut self, id: NodeId) -> Result<Address, Failure> {
        let ask = |admin: &mut Admin| admin.metadata(Some(&[]));
        let metadata = self.admin.within(RESTART_PROBE_MS_MAX, ask).inspect_err(|_| self.admin.reconnect())?;
        let broker = metadata.brokers.iter().find(|it| it.node_id == id);
        let broker = broker.ok_or_else(|| Failure::new("it is down, or lacks the listener that this command uses"))?;
        Ok(Address { host: broker.host.to_string(), port: u16::try_from(broker.port).unwrap_or_default() })
    }

    /// Repeats `look` until it is done, or a broker refuses it for good. `remedy` is for the timeout.
    pub(super) fn until<T>(
        &mut self,
        remedy: &str,
        mut look: impl FnMut(&mut Admin) -> Result<Progress<T>, Failure>,
    ) -> Result<T, Failure> {
        let mut wait = Wait { what: String::new(), since: Instant::now(), is_told: false };
        loop {
            let (what, detail) = match look(&mut self.admin) {
                Ok(Progress::Done(found)) => return Ok(found),
                Ok(Progress::Waiting(what)) => (what, String::new()),
                Err(failure) => ("an answer: ".to_owned(), self.recover(failure)?),
            };
            wait.pause(what, &detail, self.timeout).map_err(|failure| failure.remedy(remedy))?;
        }
    }

    pub(super) fn retry<T>(&mut self, mut call: impl FnMut(&mut Admin) -> Result<T, Failure>) -> Result<T, Failure> {
        self.until("`corelane cluster status` shows the nodes.", |admin| call(admin).map(Progress::Done))
    }

    /// The settings of running operations. Kafka's brokers show none.
    pub(super) fn operations(&mut self) -> Result<BTreeMap<String, String>, Failure> {
        Ok(self.retry(operations::read_if_shown)?.unwrap_or_default())
    }

    pub(super) fn delete(&mut self, names: &[String]) -> Result<(), Failure> {
        let changes: Vec<_> = names.iter().map(|name| (name.as_str(), None)).collect();
        if changes.is_empty() { Ok(()) } else { self.retry(|admin| operations::write(admin, &changes, false)) }
    }

    /// Returns the text of a failure that may pass.
    fn recover(&mut self, failure: Failure) -> Result<String, Failure> {
        if failure.code().is_some_and(|code| !code.is_retriable()) {
            return Err(failure);
        }
        self.admin.reconnect();
        Ok(failure.to_string().lines().next().unwrap_or_default().to_owned())
    }
}

struct Wait {
    what: String,
    since: Instant,
    is_told: bool,
}

impl Wait {
    /// A new `detail` is no progress.
    fn pause(&mut self, what: String, detail: &str, timeout: Duration) -> Result<(), Failure> {
        if what != self.what {
            *self = Self { what, since: Instant::now(), is_told: false };
        }
        if self.since.elapsed() >= timeout {
            return Err(Failure::new(format!("timed out waiting for {}{detail}", self.what)));
        }
        if self.since.elapsed() >= QUIET && !std::mem::replace(&mut self.is_told, true) {
            note(format!("Waiting for {}{detail}", self.what));
        }
        sleep(POLL);
        Ok(())
    }
}

pub(super) fn answers(admin: &mut Admin, id: NodeId) -> bool {
    admin.within(RESTART_PROBE_MS_MAX, |admin| admin.answers(id))
}

/// Prints a line. A closed output must not end the command early with success.
pub(super) fn say(text: &str) {
    let _ = line(text);
}
