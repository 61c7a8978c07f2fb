//! Consumer, share and streams groups: the list of all, those of a topic, and the page of one.

pub(super) mod list;
pub(super) mod offset_reset;
mod progress;
mod queue_settings;
mod requests;
mod waits;

use askama::Template;
use axum::response::Response;
use corelane_client::GroupType;

use self::progress::Progress;
use self::queue_settings::QueueSettings;
use crate::context::Context;
use crate::failure::Result;
use crate::input::Input;
use crate::lag::{Lag, OneGroup};
use crate::{history, layout};

/// The order of groups or partitions that the field `sort` asks for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Order {
    Name,
    Records,
    Age,
}

impl Order {
    fn read(input: &Input) -> Result<Self> {
        match input.get("sort") {
            "" | "name" => Ok(Self::Name),
            "lag" => Ok(Self::Records),
            "age" => Ok(Self::Age),
            _ => Err(input.unknown("sort", "name, lag, age")),
        }
    }

    /// A sort key that puts the largest lag first, and an unknown one last.
    fn key(self, lag: Lag) -> i64 {
        let value = match self {
            Self::Name => None,
            Self::Records => lag.records.0,
            Self::Age => lag.age.known_ms(),
        };
        -value.unwrap_or(-1)
    }
}

/// The query with which a page refreshes itself.
fn same_query(input: &Input) -> String {
    input.query_with("page", input.get("page"))
}

#[derive(Template)]
#[template(path = "group.html")]
struct GroupPage<'a> {
    progress: &'a Progress<'a>,
    queue: QueueSettings,
}

pub(super) async fn show(context: Context) -> Result<Response> {
    let progress = Progress::read(&context).await?;
    let queue = match progress.group.kind {
        GroupType::Share => QueueSettings::read(&context.client, &progress.group.name).await,
        _ => QueueSettings::default(),
    };
    context.page("Groups", &progress.group.name, GroupPage { progress: &progress, queue }).await
}

pub(super) async fn refresh(context: Context) -> Result<Response> {
    layout::html(&Progress::read(&context).await?)
}

pub(super) async fn charts(context: Context) -> Result<Response> {
    let total = match OneGroup::recent_total(&context, &context.input.name("group")?) {
        Some(total) => total,
        None => progress::measure(&context).await?.1.total,
    };
    Ok(history::charts(context.console.lag.charts(&total)))
}

pub(super) async fn delete(context: Context) -> Result<Response> {
    let name = context.input.name("group")?;
    requests::delete(&context.client, &name).await?;
    context.done(format!("Deleted group {name}."), "/groups").await
}
