//! kafka-share-groups.sh.

use clap::{ArgGroup, Parser};
use corelane_client::ErrorCode;
use corelane_core::compact::CompactCollect;

use super::deletion::Deletion;
use super::{ACTIONS, GroupOptions, broker_words};
use crate::commands::groups::{Family, PLAN_WIDTHS, delete_share_offsets, describe, print_plans, reset_group};
use crate::support::admin::Admin;
use crate::support::failure::Failure;
use crate::support::output::{line, print_table};

const STATES: &[&str] = &["Stable", "Empty", "Dead"];

/// List, describe and delete share groups, and reset their start offsets.
#[derive(Debug, Parser)]
#[command(max_term_width = 100, group(ArgGroup::new("action").required(true).args(ACTIONS)))]
pub(in crate::kafka_tools) struct ShareGroups {
    #[command(flatten)]
    options: GroupOptions,
}

impl ShareGroups {
    pub(in crate::kafka_tools) fn run(&self) -> Result<(), Failure> {
        let options = &self.options;
        options.check_combination()?;
        let admin = &mut options.admin()?;
        if options.list {
            return options.list_with_states(admin, Family::Share, STATES);
        }
        if options.delete_offsets {
            return self.delete_offsets(admin, options.only_group()?);
        }
        if options.reset_offsets {
            return self.reset(admin, options.only_group()?);
        }
        let groups = Vec::from_iter(options.groups(admin, Family::Share)?.collect_set());
        if options.delete {
            return Deletion::of_empty(admin, Family::Share, &groups)?.print("share", "");
        }
        describe(admin, Family::Share, &groups, options.view(), options.verbose, false)
    }

    fn reset(&self, admin: &mut Admin, group: &str) -> Result<(), Failure> {
        let reset = self.options.reset.resolve(Family::Share, vec![group.to_owned()])?;
        let plan = reset_group(admin, group, &reset).map_err(|failure| match failure.code() {
            Some(ErrorCode::NON_EMPTY_GROUP) => {
                Failure::of_usage(format!("Share group '{group}' is not empty.")).remedy("Stop its members first.")
            }
            // Here Kafka's tool prints no class of an exception.
            Some(_) => Failure::new(broker_words(&failure)),
            None => failure,
        })?;
        print_plans(&reset, &[(group.to_owned(), plan)], PLAN_WIDTHS)
    }

    fn delete_offsets(&self, admin: &mut Admin, group: &str) -> Result<(), Failure> {
        let topics = self.options.reset.topics();
        if topics.is_empty() {
            return Err(Failure::of_usage("say which topics: --topic TOPIC"));
        }
        let error = |failure: &Failure| format!("Error: {}", broker_words(failure));
        let rows: Vec<Vec<String>> = match delete_share_offsets(admin, group, topics) {
            Ok(results) => {
                let status = |result: Result<(), _>| result.map_or_else(|it| error(&it), |()| "Successful".to_owned());
                results.into_iter().map(|(topic, result)| vec![topic, status(result)]).collect()
            }
            Err(failure) if failure.code().is_some() => {
                line(format!("\n{}", error(&failure)))?;
                topics.collect_set().into_iter().map(|topic| vec![topic.clone(), error(&failure)]).collect()
            }
            Err(failure) => return Err(failure),
        };
        print_table(&["TOPIC", "STATUS"], &[15], &rows)
    }
}
