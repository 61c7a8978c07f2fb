//! A load runs as `corelane perf`, or under the name of Kafka's tool. Scripts parse that tool's lines and test its exit
//! status, so both follow it there.

use std::net::ToSocketAddrs;

use corelane_blocking_client::driver::Cluster;

use crate::support::arguments::DEFAULT_CLIENT_ID;
use crate::support::failure::Failure;
use crate::support::output::data_line;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Dialect<'a> {
    Corelane,
    /// Holds the lines with which Kafka's tool answers the deprecated options of the command line.
    Kafka(&'a [&'static str]),
}

impl Dialect<'_> {
    pub(super) fn is_kafka(self) -> bool {
        matches!(self, Self::Kafka(_))
    }

    /// Prints a line that only Kafka's tool has.
    pub(super) fn kafka_line(self, text: impl std::fmt::Display) -> Result<(), Failure> {
        if self.is_kafka() { data_line(text) } else { Ok(()) }
    }

    pub(super) fn print_deprecations(self) -> Result<(), Failure> {
        match self {
            Self::Corelane => Ok(()),
            Self::Kafka(lines) => lines.iter().try_for_each(data_line),
        }
    }

    /// Kafka's clients wait for a broker that is down, but fail at once if no bootstrap server has an address.
    pub(super) fn check_servers(self, cluster: &Cluster) -> Result<(), Failure> {
        let servers = &cluster.client.bootstrap;
        if !self.is_kafka() || servers.iter().any(|it| (it.host.as_str(), it.port).to_socket_addrs().is_ok()) {
            return Ok(());
        }
        Err(Failure::new("no host name of the bootstrap servers can be resolved").remedy("Check their spelling."))
    }

    /// Quotas and the names of metrics depend on the tool's default client id.
    pub(super) fn name_client(self, cluster: &mut Cluster, kafka_id: &str) {
        if self.is_kafka() && cluster.client.client_id == DEFAULT_CLIENT_ID {
            kafka_id.clone_into(&mut cluster.client.client_id);
        }
    }
}
