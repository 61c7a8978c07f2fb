//! kafka-groups.sh, and the options that the scripts for consumer, share and streams groups have in common.

mod consumer;
mod deletion;
mod share;
mod streams;

use clap::{ArgGroup, Args, Parser};

pub(super) use self::consumer::ConsumerGroups;
pub(super) use self::share::ShareGroups;
pub(super) use self::streams::StreamsGroups;
use super::Bootstrap;
use super::failure_style::words;
use crate::commands::groups::{Family, GroupFilter, ResetOptions, View, list_all};
use crate::support::admin::Admin;
use crate::support::failure::Failure;
use crate::support::output::{escaped, line, table};

/// A call has exactly one of these options.
const ACTIONS: [&str; 5] = ["list", "describe", "delete", "delete_offsets", "reset_offsets"];

#[derive(Args, Debug)]
#[command(group(ArgGroup::new("view").args(["members", "offsets", "state"])))]
struct GroupOptions {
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
    /// Delete a group's offsets in some topics.
    #[arg(long)]
    delete_offsets: bool,
    /// Reset the offsets of groups.
    #[arg(long)]
    reset_offsets: bool,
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
    /// Print more columns.
    #[arg(long, requires = "describe")]
    verbose: bool,
    /// Milliseconds to wait for a response.
    #[arg(long, value_name = "MS", default_value_t = 30_000)]
    timeout: u64,
    #[command(flatten)]
    reset: ResetOptions,
}

impl GroupOptions {
    fn admin(&self) -> Result<Admin, Failure> {
        self.bootstrap.cluster()?.request_timeout_ms(self.timeout).admin()
    }

    fn groups(&self, admin: &mut Admin, family: Family) -> Result<Vec<String>, Failure> {
        match (self.all_groups, &self.group[..]) {
            (true, _) => family.names(admin),
            (false, []) => Err(Failure::of_usage("name a group with --group, or all with --all-groups")),
            (false, groups) => Ok(groups.to_vec()),
        }
    }

    fn only_group(&self) -> Result<&str, Failure> {
        match &self.group[..] {
            [group] => Ok(group),
            _ => Err(Failure::of_usage("name exactly one group with --group")),
        }
    }

    fn view(&self) -> View {
        match (self.members, &self.state) {
            (true, _) => View::Members,
            (_, Some(_)) => View::State,
            _ => View::Offsets,
        }
    }

    /// The rules of the scripts for share and streams groups, which are stricter than kafka-consumer-groups.sh.
    fn check_combination(&self) -> Result<(), Failure> {
        let has_states = given(self.state.as_deref()).is_some_and(|states| !states.is_empty());
        let changes_offsets = self.reset_offsets || self.delete_offsets;
        let rules = [
            (self.reset_offsets && self.reset.is_undecided(), "--reset-offsets needs --execute or --dry-run"),
            (!self.reset_offsets && self.reset.is_dry_run(), "only --reset-offsets takes --dry-run"),
            (!changes_offsets && self.reset.names_topics(), "only --reset-offsets and --delete-offsets take topics"),
            (!self.list && has_states, "only --list takes a value for --state"),
            (self.list && !self.group.is_empty(), "--list takes no --group; use --describe"),
        ];
        rules.iter().find(|(is_broken, _)| *is_broken).map_or(Ok(()), |(_, rule)| Err(Failure::of_usage(*rule)))
    }

    /// Lists share or streams groups. `valid` has the states that such a group can be in.
    fn list_with_states(&self, admin: &mut Admin, family: Family, valid: &[&str]) -> Result<(), Failure> {
        let Some(wanted) = given(self.state.as_deref()) else {
            return family.names(admin)?.iter().try_for_each(|name| line(escaped(name)));
        };
        let is_same = |wanted: &String, state: &str| wanted.trim().eq_ignore_ascii_case(state);
        if !wanted.iter().all(|wanted| valid.iter().any(|state| is_same(wanted, state))) {
            let (wanted, valid) = (wanted.join(","), valid.join(", "));
            return Err(Failure::of_usage(format!("Invalid state list '{wanted}'. Valid states are: {valid}")));
        }
        let mut states = family.states(admin)?;
        states.retain(|_, state| wanted.is_empty() || wanted.iter().any(|wanted| is_same(wanted, state)));
        let rows: Vec<_> = states.into_iter().map(|(name, state)| vec![name, state]).collect();
        table(&["GROUP", "STATE"], &[15], &rows).iter().try_for_each(line)
    }
}

/// The values of an option that may also stand alone.
fn given(values: Option<&[String]>) -> Option<Vec<String>> {
    values.map(|values| values.iter().filter(|value| !value.is_empty()).cloned().collect())
}

/// The message of Java's exception for a failure.
fn broker_words(failure: &Failure) -> String {
    match failure {
        Failure::Because { broker: Some((code, message)), .. } => words(*code, message),
        _ => failure.to_string(),
    }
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
    /// Only share groups.
    #[arg(long)]
    share: bool,
    /// Only streams groups.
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
        let of = if self.consumer { GroupFilter::Readers(Family::Consumer) } else { GroupFilter::All };
        list_all(&mut self.bootstrap.admin()?, &of, kind.as_deref(), self.protocol.as_deref())
    }
}
