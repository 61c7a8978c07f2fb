//! kafka-consumer-groups.sh.

use clap::{ArgGroup, Parser};
use corelane_client::ErrorCode;

use super::deletion::{Deletion, delete_committed};
use super::{ACTIONS, GroupOptions, broker_words, given};
use crate::commands::groups::{Family, GroupFilter, Listing, PLAN_WIDTHS, describe, list, reset, validate_regex};
use crate::support::admin::Admin;
use crate::support::failure::Failure;
use crate::support::output::{line, note, print_table};

/// List, describe and delete consumer groups, and reset their offsets.
#[derive(Debug, Parser)]
#[command(max_term_width = 100, group(ArgGroup::new("action").required(true).args(ACTIONS).arg("validate_regex")))]
#[command(mut_arg("bootstrap_server", |servers| servers.required(false).required_unless_present("validate_regex")))]
pub(in crate::kafka_tools) struct ConsumerGroups {
    #[command(flatten)]
    options: GroupOptions,
    /// Check whether a pattern is valid for a subscription.
    #[arg(long, value_name = "PATTERN")]
    validate_regex: Option<String>,
    /// With --list, print types, and filter by any that are given.
    #[arg(long = "type", value_name = "TYPES", num_args = 0..=1, default_missing_value = "", value_delimiter = ',', requires = "list")]
    kind: Option<Vec<String>>,
}

impl ConsumerGroups {
    pub(in crate::kafka_tools) fn run(&self) -> Result<(), Failure> {
        if let Some(pattern) = &self.validate_regex {
            return validate_regex(pattern);
        }
        let options = &self.options;
        let admin = &mut options.admin()?;
        if options.list {
            let (states, types) = (given(options.state.as_deref()), given(self.kind.as_deref()));
            return list(admin, &Listing { states, types, of: GroupFilter::Readers(Family::Consumer) }, false);
        }
        let groups = options.groups(admin, Family::Consumer)?;
        if options.describe {
            return self.describe(admin, &groups);
        }
        if options.delete {
            return Deletion::of(admin, &groups)?.print("consumer", "");
        }
        if options.reset_offsets {
            return self.reset(admin, groups);
        }
        match (&groups[..], options.reset.topics()) {
            ([_], []) => Err(Failure::of_usage("say which topics: --topic TOPIC[:PARTITIONS]")),
            ([group], topics) => delete_committed(admin, group, topics),
            _ => Err(Failure::of_usage("--delete-offsets is for one group")),
        }
    }

    fn describe(&self, admin: &mut Admin, groups: &[String]) -> Result<(), Failure> {
        let described = describe(admin, Family::Consumer, groups, self.options.view(), self.options.verbose, false);
        described.map_err(|failure| match (failure.code(), groups) {
            (Some(ErrorCode::GROUP_ID_NOT_FOUND), _) if is_of_other_type(&broker_words(&failure)) => {
                failure.remedy("Use kafka-share-groups.sh or kafka-streams-groups.sh; kafka-groups.sh lists the types.")
            }
            // Old brokers send no message.
            (Some(code @ ErrorCode::GROUP_ID_NOT_FOUND), [group]) => {
                failure.refused(code, &format!("Group {group} not found."))
            }
            _ => failure,
        })
    }

    fn reset(&self, admin: &mut Admin, groups: Vec<String>) -> Result<(), Failure> {
        let plan = self.options.reset.resolve(Family::Consumer, groups)?;
        if self.options.reset.is_undecided() {
            note("Nothing is changed without --execute; --dry-run says that this is meant.");
        }
        match reset(admin, &plan, false) {
            // Kafka's tool prints the error and an empty plan, and exits with success.
            Err(Failure::Because { broker: Some((ErrorCode::NON_EMPTY_GROUP, message)), remedy, .. }) => {
                line(format!("\nError: {message}"))?;
                remedy.into_iter().for_each(note);
                print_table(&["GROUP", "TOPIC", "PARTITION", "NEW-OFFSET"], &PLAN_WIDTHS, &[])
            }
            outcome => outcome,
        }
    }
}

/// Kafka answers GROUP_ID_NOT_FOUND both for a missing group and for one of another type. Only the message differs.
fn is_of_other_type(message: &str) -> bool {
    message.ends_with("not a consumer group.")
}
