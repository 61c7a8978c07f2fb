//! The SCRAM user with which a new cluster begins. Without one, nobody could log in to create the others.

use std::path::PathBuf;

use clap::Args;
use corelane_core::config::{BrokerConfig, Setting, last_value};
use corelane_core::security::sasl::{Hash, Mechanism, NewUser};
use corelane_tools::storage::member::directory::{find_identity, has_run};
use corelane_tools::storage::member::settings::AUTHORIZER;
use corelane_tools::support::failure::Failure;
use corelane_tools::support::output::note;
use corelane_tools::support::password;
use corelane_tools::support::random::random_bits;

#[derive(Args, Clone, Debug)]
pub(super) struct FirstUserArguments {
    /// With --cluster: create this SCRAM user in a new cluster. With an authorizer, it must be in super.users.
    #[arg(long, value_name = "NAME", requires_all = ["cluster", "password_file"], conflicts_with = "join")]
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    first_user: Option<String>,
    /// The file whose first line is the password of --first-user. Only the first start reads it.
    #[arg(long, value_name = "FILE", requires = "first_user", conflicts_with = "join")]
    password_file: Option<PathBuf>,
}

pub(super) struct FirstUser {
    name: String,
    password: String,
}

impl FirstUserArguments {
    pub(super) fn read(&self) -> Result<Option<FirstUser>, Failure> {
        let (Some(name), Some(file)) = (&self.first_user, &self.password_file) else { return Ok(None) };
        Ok(Some(FirstUser { name: name.clone(), password: password::read(name, Some(file))? }))
    }
}

impl FirstUser {
    /// One for each hash, so that the mechanism can change later.
    pub(super) fn credentials(&self) -> Result<Vec<NewUser>, Failure> {
        let with = |hash| Ok(NewUser::with_password(hash, &self.name, &self.password, random_bits()?));
        Hash::ALL.into_iter().map(with).collect()
    }
}

/// Refuses a new cluster that nobody could administer, and a user that would not be created.
pub(super) fn check(first: Option<&FirstUser>, config: &BrokerConfig, user: &[Setting]) -> Result<(), Failure> {
    let Some(FirstUser { name, .. }) = first else {
        if needs_scram_user(config) && find_identity(config)?.is_none() {
            return Err(Failure::new(
                "nobody could log in: the listeners take only SCRAM, and a new cluster has no user",
            )
            .remedy("Add --first-user NAME --password-file FILE (docs/start/secure-cluster.md)."));
        }
        return Ok(());
    };
    if has_run(config) {
        return Err(Failure::new("--first-user: this node has run before, so it keeps the users that it has")
            .remedy("Create the user with `corelane users set` while it runs alone, and leave --first-user out."));
    }
    let setting = |key: &'static str| last_value(user, key).unwrap_or_default().trim();
    let is_super = setting("super.users").split(';').any(|it| it.trim().strip_prefix("User:") == Some(name.as_str()));
    let allows_all = setting("allow.everyone.if.no.acl.found").eq_ignore_ascii_case("true");
    if !setting(AUTHORIZER).is_empty() && !allows_all && !is_super {
        return Err(Failure::new(format!("--first-user: the authorizer would deny {name} everything"))
            .remedy(format!("Add User:{name} to super.users, on every node.")));
    }
    Ok(())
}

/// A formatted directory has its first users already.
pub(super) fn note_unused(first: &FirstUser) {
    note(format!("corelane: --first-user {} has no effect, because the directory is formatted already", first.name));
}

/// Whether every listener for clients takes only SCRAM. The nodes' own listener with mTLS is not for clients.
pub(crate) fn needs_scram_user(config: &BrokerConfig) -> bool {
    let is_of_nodes = |index: usize| {
        index == config.cluster.inter_broker_listener && config.security[index].client_auth() == Some("required")
    };
    let takes_only_scram = |index: usize| {
        let sasl = config.security[index].sasl.as_ref();
        sasl.is_some_and(|sasl| sasl.mechanisms.keys().all(|it| matches!(it, Mechanism::Scram(_))))
    };
    config.broker_listeners().any(takes_only_scram)
        && config.broker_listeners().all(|index| takes_only_scram(index) || is_of_nodes(index))
}
