//! `corelane cluster grow`: turns a node that others have joined into a cluster that survives the loss of any node.
//!
//! The command remembers nothing. Each round reads the cluster's state and takes the first step that is missing, so it
//! continues in the same way after the failure of a node and after its own restart.

mod checks;
mod min_isr;
mod nodes;
mod replicas;

use std::time::{Duration, Instant};

use clap::Args;
use corelane_blocking_client::driver::Cluster;
use corelane_client::{Address, ErrorCode};
use corelane_core::metadata::ELR_VERSION;

use self::nodes::Nodes;
use self::replicas::Topics;
use super::features::{UPGRADE, finalized_level, update_features};
use super::moves;
use crate::cluster::settings;
use crate::support::admin::Admin;
use crate::support::arguments::ClusterArguments;
use crate::support::failure::Failure;
use crate::support::output::line;

/// The number of brokers, of voters and of each partition's replicas.
const REPLICAS: usize = 3;
/// The pause between two rounds. Brokers apply a change in that time, and a step that they missed is only repeated.
const ROUND_INTERVAL: Duration = Duration::from_millis(250);
/// The time between two lines about a wait.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// Arguments of `corelane cluster grow`.
#[derive(Args, Debug)]
pub(crate) struct GrowArguments {
    #[command(flatten)]
    cluster: ClusterArguments,
    /// Give up after this many seconds without progress.
    #[arg(long, value_name = "SECONDS", default_value_t = 300, value_parser = clap::value_parser!(u64).range(1..))]
    timeout: u64,
}

/// The result of a round, with the text for the user.
#[derive(PartialEq, Eq)]
enum Step {
    Changed(String),
    Waiting(String),
    Copying(moves::Progress),
    Finished(String),
}

/// Takes a step, or returns `None` if the cluster does not need it.
type Attempt<'a> = &'a dyn Fn(&mut Admin) -> Result<Option<Step>, Failure>;

impl GrowArguments {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let mut cluster = self.cluster.cluster(false)?;
        let mut admin = Admin::new(cluster.driver());
        // A wrong address or login is reported at once.
        learn_brokers(&mut admin, &mut cluster)?;
        let (mut last, mut progressed_at) = (None, Instant::now());
        let mut reported_at: Option<Instant> = None;
        loop {
            let awaited = match learn_brokers(&mut admin, &mut cluster).and_then(|()| next_step(&mut admin)) {
                Ok(Step::Finished(summary)) => return line(summary),
                Ok(step) if last.as_ref().is_some_and(|last| step.repeats(last)) => match step {
                    Step::Changed(_) => "Waiting for the brokers to apply this change.".to_owned(),
                    step => step.text(),
                },
                Ok(step) => {
                    progressed_at = Instant::now();
                    let step = last.insert(step);
                    if let Step::Changed(change) = step {
                        report(change);
                        reported_at = None;
                        std::thread::sleep(ROUND_INTERVAL);
                        continue;
                    }
                    step.text()
                }
                Err(failure) if is_temporary(&failure) => {
                    // The next round asks another broker, because this one may be cut off from the controllers.
                    cluster.client.bootstrap.rotate_left(1);
                    admin = Admin::new(cluster.driver());
                    format!("Waiting for the cluster: {}", failure.to_string().lines().next().unwrap_or_default())
                }
                Err(failure) if failure.is_rejection() => {
                    return Err(failure.remedy(
                        "Every broker must accept these client settings, and its certificate needs the host that it \
                         advertises. `corelane start --move` with --host changes that host. Then repeat this command.",
                    ));
                }
                Err(failure) => return Err(failure),
            };
            if progressed_at.elapsed() > Duration::from_secs(self.timeout) {
                return Err(Failure::new(format!("no progress for {} s. {awaited}", self.timeout))
                    .remedy("Repeat `corelane cluster grow` when the cause is gone. It continues where it stopped."));
            }
            if reported_at.is_none_or(|at| at.elapsed() >= REPORT_INTERVAL) {
                reported_at = Some(Instant::now());
                report(&awaited);
            }
            std::thread::sleep(ROUND_INTERVAL);
        }
    }
}

impl Step {
    fn text(&self) -> String {
        match self {
            Self::Changed(text) | Self::Waiting(text) | Self::Finished(text) => text.clone(),
            Self::Copying(progress) => format!("Copying: {progress}."),
        }
    }

    /// Producers add to the size of a copy that is stuck, and that is no progress.
    fn repeats(&self, last: &Self) -> bool {
        match (self, last) {
            (Self::Copying(now), Self::Copying(last)) => {
                (now.partitions, now.copied_bytes) == (last.partitions, last.copied_bytes)
            }
            _ => self == last,
        }
    }
}

/// A closed output must not end the work, because the command would then exit with success.
fn report(text: &str) {
    let _ = line(text);
}

/// Adds the brokers to the bootstrap addresses, so that the command outlives the one that it was given.
fn learn_brokers(admin: &mut Admin, cluster: &mut Cluster) -> Result<(), Failure> {
    for broker in admin.metadata(Some(&[]))?.brokers {
        let address = Address { host: broker.host.to_string(), port: u16::try_from(broker.port).unwrap_or_default() };
        if !cluster.client.bootstrap.contains(&address) {
            cluster.client.bootstrap.push(address);
        }
    }
    Ok(())
}

/// A failure without a code is a lost connection, unless TLS or the login has failed.
fn is_temporary(failure: &Failure) -> bool {
    !failure.is_rejection() && failure.code().is_none_or(ErrorCode::is_retriable)
}

fn next_step(admin: &mut Admin) -> Result<Step, Failure> {
    // Every broker must answer. The controllers take seconds to notice a dead one, and the steps below must not act
    // on its partitions meanwhile.
    let nodes = Nodes::read(admin)?;
    if let Some(step) = nodes.await_brokers() {
        return Ok(step);
    }
    if let Some(step) = nodes.add_voter(admin)? {
        return Ok(step);
    }
    if finalized_level(admin, ELR_VERSION)? == 0 {
        update_features(admin, &[(ELR_VERSION, 1)], UPGRADE, false)?;
        return Ok(Step::Changed("Turned on eligible leader replicas.".to_owned()));
    }
    if let Some(progress) = moves::progress(admin)? {
        return Ok(Step::Copying(progress));
    }
    let topics = Topics::read(admin)?;
    let defaults = settings::of_cluster(admin)?;
    let steps: [Attempt<'_>; 6] = [
        &|admin| nodes.create_internal_topics(admin, &topics),
        // A change of the minimum clears the eligible leader replicas. A partition without a leader needs them.
        &|_| Ok(topics.await_leaders()),
        &|admin| min_isr::restore(admin, &topics, &defaults),
        &|admin| topics.add_replicas(admin, &nodes, &defaults),
        &|_| Ok(topics.await_in_sync()),
        &|admin| min_isr::raise(admin, &topics, &defaults),
    ];
    for step in steps {
        if let Some(step) = step(admin)? {
            return Ok(step);
        }
    }
    let done = format!("Done. Every partition has at least {REPLICAS} replicas in sync.");
    let remarks = nodes.remarks(&topics).into_iter().chain(nodes.remark_on_hidden(admin, &topics));
    let lines: Vec<String> = remarks.chain(min_isr::remarks(admin, &topics)?).chain([done]).collect();
    Ok(Step::Finished(lines.join("\n")))
}

/// The first few names, for a message.
fn some_of<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    const NAMED_MAX: usize = 5;
    let names: Vec<&str> = names.into_iter().collect();
    match names.split_at_checked(NAMED_MAX) {
        Some((named, rest)) if !rest.is_empty() => format!("{} and {} more", named.join(", "), rest.len()),
        _ => names.join(", "),
    }
}
