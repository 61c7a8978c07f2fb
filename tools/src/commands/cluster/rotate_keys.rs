//! `corelane cluster rotate-keys`: asks for a [key rotation](corelane_core::metadata::keys), and watches it.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use clap::Args;
use corelane_control::controller::refusal::Refusal;
use corelane_core::config::CLUSTER_TRUST_STORE;
use corelane_core::metadata::keys::{Phase, REQUEST};
use corelane_core::metadata::operations::Operations;

use super::operations::{self, POLL_INTERVAL, node_reports, retry_through_outage};
use crate::cluster::settings::all_of_broker;
use crate::storage::member::settings::KEY_STORE;
use crate::support::admin::Admin;
use crate::support::failure::Failure;
use crate::support::output::{line, note};
use crate::support::random::random_id;

/// A rotation in which all members take part has ended by then.
const QUIET: Duration = Duration::from_secs(20);
const JOIN_FILES: &str =
    "Each node saves a new join.key in its first data directory. Copies of the old one stop working.";
/// The ends of the names of settings that hold or name a secret.
const SECRETS: [&str; 9] = [
    "ssl.keystore.location",
    "ssl.keystore.key",
    "sasl.jaas.config",
    "delegation.token.secret.key",
    "client.secret",
    "corelane.console.password",
    "corelane.web.client.config",
    "aws.secret.access.key",
    "aws.credentials.file",
];

/// Arguments of `corelane cluster rotate-keys`.
#[derive(Args, Debug)]
pub(crate) struct RotateArguments {
    /// Do not wait for the end. `corelane cluster status` shows whether old keys still work.
    #[arg(long)]
    no_wait: bool,
}

impl RotateArguments {
    pub(super) fn run(&self, admin: &mut Admin) -> Result<(), Failure> {
        note_other_secrets(admin)?;
        let id = random_id()?.to_string();
        retry_through_outage(admin, &|admin| operations::write(admin, &[(REQUEST, Some(&id))], false))
            .map_err(explain)?;
        note(JOIN_FILES);
        if self.no_wait {
            return line("The rotation has begun.");
        }
        note("The cluster carries this out, also after Ctrl-C.");
        let begun = Instant::now();
        let mut told = None;
        let mut first = None;
        loop {
            let settings = operations::read_through_outage(admin)?;
            let now = Operations(&settings);
            // The broker that answers may be behind, and a later request may replace this one.
            let rotation = now.rotation();
            first = first.or(rotation.filter(|it| it.request == id).map(|it| it.generation));
            match first.zip(rotation) {
                Some((first, it)) if it.generation >= first && it.phase == Phase::Done => {
                    return line("The nodes have new keys. The old ones no longer work.");
                }
                None if begun.elapsed() >= QUIET && now.get(REQUEST) != Some(&id) => {
                    let failure = Failure::new("the broker does not show this rotation; another may have replaced it");
                    return Err(failure.remedy("Repeat the command."));
                }
                _ => {}
            }
            if begun.elapsed() >= QUIET
                && let Some(cause) = node_reports(admin)
                    .find_map(|it| it.operations.old_keys)
                    .filter(|cause| told.as_ref() != Some(cause))
            {
                line(format!("Old keys still work. {cause}"))?;
                told = Some(cause);
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

fn explain(failure: Failure) -> Failure {
    match failure.refusal() {
        Some(Refusal::UnknownOperation) => {
            Failure::new("the active controller runs an older Corelane").remedy("Upgrade all nodes first.")
        }
        Some(Refusal::NoKeys) => failure.remedy("Replace the certificates or passwords of your own."),
        _ => failure,
    }
}

/// Says what the disk of a removed node still opens.
pub(super) fn note_after_removal(admin: &mut Admin, operations: Operations<'_>) {
    if operations.is_rotating_keys() {
        note(format!("The nodes now rotate their keys, so that its disk opens nothing. {JOIN_FILES}"));
    }
    // The removal has succeeded all the same.
    let _ = note_other_secrets(admin);
}

/// Names the secrets in the settings of the brokers that answer, as far as this user may read them.
fn note_other_secrets(admin: &mut Admin) -> Result<(), Failure> {
    let mut names = BTreeSet::new();
    for id in admin.brokers()? {
        let Ok(settings) = all_of_broker(admin, id) else {
            note(format!("The settings of node {id} cannot be read, so its secrets are not named."));
            continue;
        };
        let is_generated = |name: &str| {
            let trust = settings.text(&name.replace("keystore", "truststore")).unwrap_or_default();
            settings
                .text(name)
                .is_some_and(|keys| keys.strip_suffix(KEY_STORE) == trust.strip_suffix(CLUSTER_TRUST_STORE))
                && trust.ends_with(CLUSTER_TRUST_STORE)
        };
        let is_secret = |name: &&str| SECRETS.iter().any(|end| name.ends_with(end)) && !is_generated(name);
        names.extend(settings.explicit_names().filter(is_secret).map(str::to_owned));
    }
    if !names.is_empty() {
        note(format!(
            "No rotation changes the secrets in {}. Replace those yourself.",
            Vec::from_iter(names).join(", ")
        ));
    }
    note("A node's disk also has records, and the salted hashes of SCRAM passwords. Erase it when the node has left.");
    Ok(())
}
