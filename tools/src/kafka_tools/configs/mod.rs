//! kafka-configs.sh, for topics, brokers and groups.

use clap::{ArgGroup, Parser};
use corelane_client::ErrorCode;

use super::BootstrapOrControllers;
use crate::commands::configs::{Changes, EntityArguments, alter, describe};
use crate::support::failure::Failure;
use crate::support::output::line;

/// Describe and change the settings of topics, brokers and groups.
#[derive(Debug, Parser)]
#[command(max_term_width = 100)]
#[command(group(ArgGroup::new("action").required(true).args(["describe", "alter"])))]
pub(super) struct Configs {
    #[command(flatten)]
    bootstrap: BootstrapOrControllers,
    /// Print the dynamic settings.
    #[arg(long)]
    describe: bool,
    /// Change settings.
    #[arg(long)]
    alter: bool,
    /// Print all settings, including defaults.
    #[arg(long, requires = "describe")]
    all: bool,
    #[command(flatten)]
    entity: EntityArguments,
    #[command(flatten)]
    changes: Changes,
}

impl Configs {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let admin = &mut self.bootstrap.admin()?;
        if self.alter {
            return alter(admin, &self.entity, &self.changes.deleting_unset());
        }
        match describe(admin, &self.entity, self.all, false) {
            Err(failure) => match (self.entity.single(), failure.code()) {
                // Kafka's tool does not treat a missing entity as an error.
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
