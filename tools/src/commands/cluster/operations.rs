//! Reads and writes the settings that hold the controller's [operations](corelane_core::metadata::operations).

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use corelane_client::{Destination, ErrorCode, admin};
use corelane_control::controller::refusal::Refusal;
use corelane_control::health::{self, NodeReport};
use corelane_core::compact::CompactCollect;
use corelane_core::metadata::ConfigResourceKind;
use corelane_core::metadata::operations::PREFIX;

use crate::cluster::refused;
use crate::cluster::settings::of_cluster_at;
use crate::support::admin::Admin;
use crate::support::failure::Failure;

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// A command outlasts a cluster that does not answer for this long.
const OUTAGE_MAX: Duration = Duration::from_secs(120);

/// All operations, as one broker knows them. It may lack the latest change.
pub(crate) fn read(admin: &mut Admin) -> Result<BTreeMap<String, String>, Failure> {
    read_if_shown(admin)?.ok_or_else(all_hide_them)
}

/// As [`read`], but it outlasts the loss of a node.
pub(super) fn read_through_outage(admin: &mut Admin) -> Result<BTreeMap<String, String>, Failure> {
    retry_through_outage(admin, &read_if_shown)?.ok_or_else(all_hide_them)
}

/// `None` if every broker that answers hides the operations, as Kafka does.
pub(super) fn read_if_shown(admin: &mut Admin) -> Result<Option<BTreeMap<String, String>>, Failure> {
    if let Some(settings) = read_at(admin, Destination::Any)? {
        return Ok(Some(settings));
    }
    Ok(admin.brokers()?.into_iter().find_map(|id| read_at(admin, Destination::Node(id)).ok().flatten()))
}

fn all_hide_them() -> Failure {
    Failure::new("all brokers that answer run Kafka or an older Corelane").remedy("Upgrade them.")
}

/// `None` if the broker hides the values, because it does not know their names.
fn read_at(admin: &mut Admin, to: Destination) -> Result<Option<BTreeMap<String, String>>, Failure> {
    let settings = of_cluster_at(admin, to)?;
    let names = settings.names().filter(|name| name.starts_with(PREFIX));
    let found: Option<Vec<_>> = names.map(|name| Some((name.to_owned(), settings.text(name)?.to_owned()))).collect();
    Ok(found.map(CompactCollect::collect_map))
}

/// Changes operations; `None` deletes one. A refusal has the code INVALID_REQUEST or UNSUPPORTED_VERSION.
pub(crate) fn write(admin: &mut Admin, changes: &[(&str, Option<&str>)], validate_only: bool) -> Result<(), Failure> {
    if changes.iter().any(|(_, value)| value.is_some()) {
        check_controller(admin)?;
    }
    alter(admin, changes, validate_only)
}

/// Kafka's controller would store an operation, and never carry it out.
fn check_controller(admin: &mut Admin) -> Result<(), Failure> {
    match alter(admin, &[(&format!("{PREFIX}probe"), Some(""))], true) {
        Err(failure) if failure.refusal() == Some(Refusal::UnknownOperation) => Ok(()),
        Err(failure) if failure.code() != Some(ErrorCode::INVALID_REQUEST) => Err(failure),
        _ => Err(Failure::new("the active controller runs Kafka or an older Corelane, and would not carry this out")
            .remedy("Upgrade all controllers first.")
            .refused(ErrorCode::UNSUPPORTED_VERSION, "")),
    }
}

fn alter(admin: &mut Admin, changes: &[(&str, Option<&str>)], validate_only: bool) -> Result<(), Failure> {
    let changes = changes.iter().map(|&(name, value)| (name, value.map(str::to_owned))).collect();
    let response = admin.run(admin::alter_configs(ConfigResourceKind::BROKER, &[("", changes)], validate_only))?;
    response.responses.iter().try_for_each(|result| match (result.error_code, result.error_message.as_deref()) {
        (ErrorCode::INVALID_REQUEST, Some(message)) => {
            let (_, sentence) = Refusal::decode(message);
            Err(Failure::new(sentence).refused(result.error_code, message))
        }
        (code, _) => refused(code, result.error_message.as_ref()),
    })
}

/// Repeats an attempt that the loss of a node may have failed.
pub(super) fn retry_through_outage<T>(
    admin: &mut Admin,
    attempt: &dyn Fn(&mut Admin) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let begun = Instant::now();
    loop {
        match attempt(admin) {
            Err(failure) if failure.code().is_none_or(|code| code.is_retriable()) && begun.elapsed() < OUTAGE_MAX => {
                std::thread::sleep(POLL_INTERVAL);
                admin.reconnect();
            }
            result => return result,
        }
    }
}

/// The reports of the brokers that answer. Each is asked only when its report is needed.
pub(super) fn node_reports(admin: &mut Admin) -> impl Iterator<Item = NodeReport> {
    let ids = admin.brokers().unwrap_or_default();
    ids.into_iter().filter_map(|id| NodeReport::of(&admin.call(Destination::Node(id), health::request(id)).ok()?))
}
