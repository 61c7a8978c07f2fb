//! kafka-consumer-groups.sh and kafka-groups.sh.

use clap::{ArgGroup, Parser};
use corelane_client::ErrorCode;

use super::Bootstrap;
use super::failure_style::{exception, words};
use crate::commands::groups::{
    GroupFilter, Listing, ResetOptions, View, delete_groups, delete_offsets, describe, group_names, list, list_all,
    parse_topics, reset, validate_regex,
};
use crate::support::admin::Admin;
use crate::support::failure::Failure;
use crate::support::output::{line, note, table};

/// List, describe and delete consumer groups, and reset their offsets.
#[derive(Debug, Parser)]
#[command(max_term_width = 100)]
#[command(group(ArgGroup::new("action").required(true).args(["list", "describe", "delete", "delete_offsets", "reset_offsets", "validate_regex"])))]
#[command(mut_arg("bootstrap_server", |servers| servers.required(false).required_unless_present("validate_regex")))]
#[command(group(ArgGroup::new("view").args(["members", "offsets", "state"])))]
pub(super) struct ConsumerGroups {
    #[command(flatten)]
    bootstrap: Bootstrap,
    /// Print the names of groups.
    #[arg(long)]
    list: bool,
    /// Print the offsets of groups, their members, or their state.
    #[arg(long)]
    describe: bool,
    /// Delete groups.
    #[arg(long)]
    delete: bool,
    /// Delete a group's committed offsets in some topics.
    #[arg(long)]
    delete_offsets: bool,
    /// Reset the offsets of groups.
    #[arg(long)]
    reset_offsets: bool,
    /// Check whether a pattern is valid for a subscription.
    #[arg(long, value_name = "PATTERN")]
    validate_regex: Option<String>,
    /// A group; may be given several times.
    #[arg(long, value_name = "GROUP", conflicts_with = "all_groups")]
    group: Vec<String>,
    /// All groups.
    #[arg(long)]
    all_groups: bool,
    /// Describe members.
    #[arg(long, requires = "describe")]
    members: bool,
    /// Describe offsets, the default.
    #[arg(long, requires = "describe")]
    offsets: bool,
    /// With --describe, print the state. With --list, print states, and filter by any that are given.
    #[arg(long, value_name = "STATES", num_args = 0..=1, default_missing_value = "", value_delimiter = ',')]
    state: Option<Vec<String>>,
    /// With --list, print types, and filter by any that are given.
    #[arg(long = "type", value_name = "TYPES", num_args = 0..=1, default_missing_value = "", value_delimiter = ',', requires = "list")]
    kind: Option<Vec<String>>,
    /// Print more columns.
    #[arg(long, requires = "describe")]
    verbose: bool,
    /// Milliseconds to wait for a response.
    #[arg(long, value_name = "MS", default_value_t = 30_000)]
    timeout: u64,
    #[command(flatten)]
    reset: ResetOptions,
}

impl ConsumerGroups {
    pub(super) fn run(&self) -> Result<(), Failure> {
        if let Some(pattern) = &self.validate_regex {
            return validate_regex(pattern);
        }
        let admin = &mut self.bootstrap.cluster()?.request_timeout_ms(self.timeout).admin()?;
        let named = |names: &Option<Vec<String>>| {
            names.as_ref().map(|names| names.iter().filter(|name| !name.is_empty()).cloned().collect())
        };
        if self.list {
            return list(
                admin,
                &Listing { states: named(&self.state), types: named(&self.kind), of: GroupFilter::Consumers },
                false,
            );
        }
        let groups = match (self.all_groups, &self.group[..]) {
            (true, _) => group_names(admin)?,
            (false, []) => return Err(Failure::of_usage("name a group with --group, or all with --all-groups")),
            (false, groups) => groups.to_vec(),
        };
        if self.describe {
            let view = match (self.members, &self.state) {
                (true, _) => View::Members,
                (_, Some(_)) => View::State,
                _ => View::Offsets,
            };
            let described = describe(admin, &groups, view, self.verbose, false);
            return described.map_err(|failure| match (failure.code(), &groups[..]) {
                (Some(code @ ErrorCode::GROUP_ID_NOT_FOUND), [group]) => {
                    failure.refused(code, &format!("Group {group} not found."))
                }
                _ => failure,
            });
        }
        if self.delete {
            return self.delete(admin, &groups);
        }
        if self.delete_offsets {
            return self.delete_offsets(admin, &groups);
        }
        let plan = self.reset.resolve(groups)?;
        if self.reset.is_undecided() {
            note("Nothing is changed without --execute; --dry-run says that this is meant.");
        }
        match reset(admin, &plan, false) {
            // Kafka's tool prints the error and an empty plan, and exits with success.
            Err(Failure::Because { broker: Some((ErrorCode::NON_EMPTY_GROUP, message)), remedy, .. }) => {
                line(format!("\nError: {message}\n"))?;
                remedy.into_iter().for_each(note);
                table(&["GROUP", "TOPIC", "PARTITION", "NEW-OFFSET"], &[15, 15, 10, 15], &[]).iter().try_for_each(line)
            }
            outcome => outcome,
        }
    }

    fn delete(&self, admin: &mut Admin, groups: &[String]) -> Result<(), Failure> {
        let (done, failed): (Vec<_>, Vec<_>) =
            delete_groups(admin, groups)?.into_iter().partition(|(_, code)| code.is_none());
        let names: Vec<String> = done.iter().map(|(group, _)| format!("'{group}'")).collect();
        if failed.is_empty() {
            return line(format!("Deletion of requested consumer groups ({}) was successful.", names.join(", ")));
        }
        line("\nError: Deletion of some consumer groups failed:")?;
        for (group, code) in failed {
            line(format!("* Group '{group}' could not be deleted due to: {}", explained(code)))?;
        }
        match names.is_empty() {
            true => Ok(()),
            false => line(format!("\nThese consumer groups were deleted successfully: {}", names.join(", "))),
        }
    }

    fn delete_offsets(&self, admin: &mut Admin, groups: &[String]) -> Result<(), Failure> {
        let [group] = groups else { return Err(Failure::of_usage("--delete-offsets is for one group")) };
        if self.reset.topics().is_empty() {
            return Err(Failure::of_usage("say which topics: --topic TOPIC[:PARTITIONS]"));
        }
        let mut rows: Vec<Vec<String>> = Vec::new();
        let mut partitions = Vec::new();
        for topic in self.reset.topics() {
            match parse_topics(admin, std::slice::from_ref(topic)) {
                Ok(of_topic) => partitions.extend(of_topic),
                Err(failure) => {
                    let code = failure.code().ok_or(failure)?;
                    rows.push(vec![topic.clone(), "-".to_owned(), format!("Error: {}", explained(code))]);
                }
            }
        }
        let (verdict, outcomes) = match delete_offsets(admin, group, &partitions) {
            Ok(outcomes) if outcomes.values().all(|code| code.is_none()) => {
                (format!("Request succeeded for deleting offsets from group {group}."), outcomes)
            }
            Ok(outcomes) => {
                ("\nError: Encountered some partition-level error, see the follow-up details.".to_owned(), outcomes)
            }
            Err(failure) => {
                let code = failure.code().ok_or(failure)?;
                let outcomes = partitions.into_iter().map(|at| (at, code)).collect();
                (format!("\nError: {}", words(code, "")), outcomes)
            }
        };
        let status = |code: ErrorCode| match code.is_none() {
            true => "Successful".to_owned(),
            false => format!("Error: {}", explained(code)),
        };
        rows.extend(outcomes.into_iter().map(|(at, code)| vec![at.topic, at.partition.to_string(), status(code)]));
        rows.sort();
        line(format!("{verdict}\n"))?;
        table(&["TOPIC", "PARTITION", "STATUS"], &[15, 10, 15], &rows).iter().try_for_each(line)
    }
}

/// An error as Java prints it: its class and its message.
fn explained(code: ErrorCode) -> String {
    format!("{}: {}", exception(code), words(code, ""))
}

/// List groups of all kinds.
#[derive(Debug, Parser)]
#[command(max_term_width = 100, group(ArgGroup::new("which").args(["consumer", "share", "streams", "group_type"])))]
pub(super) struct Groups {
    #[command(flatten)]
    bootstrap: Bootstrap,
    /// List the groups.
    #[arg(long, required = true)]
    list: bool,
    /// Only consumer groups, of either protocol.
    #[arg(long)]
    consumer: bool,
    /// Only share groups, which Corelane does not have.
    #[arg(long)]
    share: bool,
    /// Only streams groups, which Corelane does not have.
    #[arg(long)]
    streams: bool,
    /// Only groups of this type: classic, consumer, share or streams.
    #[arg(long, value_name = "TYPE")]
    group_type: Option<String>,
    /// Only groups of this protocol type.
    #[arg(long, value_name = "PROTOCOL")]
    protocol: Option<String>,
}

impl Groups {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let kind = match (self.share, self.streams, &self.group_type) {
            (true, ..) => Some("share".to_owned()),
            (_, true, _) => Some("streams".to_owned()),
            (.., kind) => kind.clone(),
        };
        let of = if self.consumer { GroupFilter::Consumers } else { GroupFilter::All };
        list_all(&mut self.bootstrap.admin()?, &of, kind.as_deref(), self.protocol.as_deref())
    }
}
