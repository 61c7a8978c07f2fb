//! `corelane cluster elect`: elects leaders for the partitions that need one.

use corelane_client::{ErrorCode, admin};
use corelane_control::controller::UNCLEAN_DRY_RUN;
use corelane_control::controller::refusal::explained_leader;
use corelane_core::compact::CompactSort;
use corelane_core::protocol::messages::elect_leaders_response::PartitionResult;

use crate::cluster::refused;
use crate::support::admin::{Admin, CHANGE_TIMEOUT_MS, TopicPartition};
use crate::support::failure::Failure;
use crate::support::output::{line, note, print_json};

#[derive(Debug, clap::Args)]
pub(crate) struct ElectArguments {
    /// Instead, let the most complete running replica lead each partition that has no leader. Records that it lacks
    /// are lost.
    #[arg(long)]
    unclean: bool,
    /// Print the replicas that --unclean would elect and where their logs end, and change nothing.
    #[arg(long, requires = "unclean")]
    dry_run: bool,
    /// Elect only in this topic. May be repeated.
    #[arg(long, value_name = "TOPIC")]
    topic: Vec<String>,
}

/// The result for a partition that needed an election, with the name of its topic.
type Outcome<'a> = (&'a str, &'a PartitionResult);

pub(super) fn elect(admin: &mut Admin, arguments: &ElectArguments, json: bool) -> Result<(), Failure> {
    let kind = if arguments.dry_run { UNCLEAN_DRY_RUN } else { arguments.unclean.into() };
    let named = (!arguments.topic.is_empty()).then(|| admin.partitions_of(&arguments.topic)).transpose()?;
    let named = named.as_ref().map(|all| all.iter().map(TopicPartition::as_pair).collect());
    let response = admin.run(admin::elect_leaders(kind, named, CHANGE_TIMEOUT_MS))?;
    if arguments.dry_run && response.error_code == ErrorCode::INVALID_REQUEST {
        return Err(Failure::new("the active controller has no dry run, and does not compare logs").remedy(
            "It elects the first running replica that `corelane topics describe` lists. Stop the brokers that lack \
             records before you elect.",
        ));
    }
    refused(response.error_code, None)?;
    let topics = response.replica_election_results.iter();
    let results = topics.flat_map(|topic| topic.partition_result.iter().map(|result| (&*topic.topic, result)));
    let mut needed = Vec::from_iter(results.filter(|(_, it)| it.error_code != ErrorCode::ELECTION_NOT_NEEDED));
    needed.compact_sort_by_key(|(topic, result)| (*topic, result.partition_id));
    let failed = Vec::from_iter(needed.iter().map(|(_, it)| it.error_code).filter(|code| !code.is_none()));
    let elected = needed.len() - failed.len();
    if arguments.dry_run {
        print_plan(&needed, elected, json)?;
    } else if json {
        print_json([serde_json::json!({ "elected": elected, "failed": failed.len() })])?;
    } else {
        line(format!("Partitions with a new leader: {elected}"))?;
    }
    if arguments.unclean && !arguments.dry_run {
        needed.iter().map(describe).for_each(note);
    }
    failed.first().map_or(Ok(()), |code| {
        let verb = if arguments.dry_run { "would fail" } else { "has failed" };
        Err(Failure::new(format!("the election {verb} for {} of the partitions: {code}", failed.len()))
            .remedy("`corelane cluster status` shows their replicas."))
    })
}

fn print_plan(outcomes: &[Outcome<'_>], elected: usize, json: bool) -> Result<(), Failure> {
    if json {
        return print_json(outcomes.iter().map(|(topic, result)| {
            let reason = result.error_message.as_deref();
            let leader = reason.and_then(explained_leader).map(|id| id.0);
            serde_json::json!({ "topic": topic, "partition": result.partition_id, "leader": leader, "reason": reason })
        }));
    }
    outcomes.iter().map(describe).try_for_each(line)?;
    line(format!("Partitions that would get a leader: {elected}"))
}

fn describe((topic, result): &Outcome<'_>) -> String {
    let index = result.partition_id;
    match (result.error_code, result.error_message.as_deref().filter(|message| !message.is_empty())) {
        (ErrorCode::NONE, Some(message)) => format!("{topic}-{index}: {message}"),
        (ErrorCode::NONE, None) => format!("{topic}-{index}: the first running replica (the logs were not compared)"),
        (code, message) => format!("{topic}-{index}: no leader: {}", message.unwrap_or(code.message())),
    }
}
