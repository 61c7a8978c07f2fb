//! kafka-configs.sh, for topics, brokers and groups.

use clap::{ArgGroup, Parser};
use corelane_client::ErrorCode;

use super::Bootstrap;
use crate::commands::configs::{Changes, EntityArguments, alter, describe};
use crate::support::failure::Failure;
use crate::support::output::line;

/// Describe and change what topics, brokers and groups are set to.
#[derive(Debug, Parser)]
#[command(max_term_width = 100)]
#[command(group(ArgGroup::new("action").required(true).args(["describe", "alter"])))]
pub(super) struct Configs {
    #[command(flatten)]
    bootstrap: Bootstrap,
    /// Print what was set.
    #[arg(long)]
    describe: bool,
    /// Change it.
    #[arg(long)]
    alter: bool,
    /// Print everything, also defaults.
    #[arg(long, requires = "describe")]
    all: bool,
    #[command(flatten)]
    entity: EntityArguments,
    #[command(flatten)]
    changes: Changes,
}

impl Configs {
    /// Does what is asked.
    pub(super) fn run(&self) -> Result<(), Failure> {
        let admin = &mut self.bootstrap.admin()?;
        if self.alter {
            return alter(admin, &self.entity, &self.changes.deleting_unset());
        }
        match describe(admin, &self.entity, self.all, false) {
            Err(failure) => match (self.entity.single(), failure.code()) {
                // For Kafka's tool this is an answer like others.
                (
                    Some((kind, name)),
                    Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::BROKER_ID_NOT_REGISTERED),
                ) => line(format!("The {kind} '{name}' doesn't exist and doesn't have dynamic config.")),
                _ => Err(failure),
            },
            done => done,
        }
    }
}
