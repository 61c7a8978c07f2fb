//! kafka-configs.sh.

mod clients;
mod entities;

use clap::{ArgGroup, ArgMatches, Parser};
use corelane_client::ErrorCode;
use corelane_core::metadata::ConfigResourceKind;

use self::entities::{EntityOptions, Kind, Name};
use super::BootstrapOrControllers;
use crate::commands::configs::{Changes, EntityArguments, EntityType, alter, describe, resource_names};
use crate::support::admin::Admin;
use crate::support::failure::Failure;
use crate::support::output::line;

/// Describe and change settings, quotas and SCRAM credentials.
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
    entity: EntityOptions,
    #[command(flatten)]
    changes: Changes,
}

impl Configs {
    pub(super) fn run(&self, matches: &ArgMatches) -> Result<(), Failure> {
        let parts = self.entity.parts(matches)?;
        let admin = &mut self.bootstrap.admin()?;
        let (kind, name) = parts[0];
        let resource_type = match kind {
            Kind::Users | Kind::Clients | Kind::Ips if self.alter => {
                return clients::alter(admin, &parts, &self.changes);
            }
            Kind::Users | Kind::Clients | Kind::Ips => return clients::describe(admin, &parts),
            Kind::Topics => EntityType::Topics,
            Kind::Brokers => EntityType::Brokers,
            Kind::BrokerLoggers => EntityType::BrokerLoggers,
            Kind::Groups => EntityType::Groups,
            Kind::ClientMetrics => EntityType::ClientMetrics,
        };
        let entity = EntityArguments::of(resource_type, name.exact(), name == Name::Default);
        match name {
            _ if self.alter => alter(admin, &entity, &self.changes.deleting_silently()),
            Name::Exact(name) => self.describe_one(admin, &entity, kind, name),
            Name::Default | Name::Any => describe(admin, &entity, self.all, false),
        }
    }

    /// Kafka's tool does not treat a missing entity as an error.
    fn describe_one(&self, admin: &mut Admin, entity: &EntityArguments, kind: Kind, name: &str) -> Result<(), Failure> {
        let missing = |noun: &str| line(format!("The {noun} '{name}' doesn't exist and doesn't have dynamic config."));
        if kind == Kind::ClientMetrics
            && !self.all
            && !resource_names(admin, ConfigResourceKind::CLIENT_METRICS)?.iter().any(|it| it == name)
        {
            return missing("client-metric");
        }
        describe(admin, entity, self.all, false).or_else(|failure| match (kind, failure.code()) {
            (Kind::Topics, Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)) => missing("topic"),
            (Kind::Brokers, Some(ErrorCode::BROKER_ID_NOT_REGISTERED)) => missing("broker"),
            _ => Err(failure),
        })
    }
}
