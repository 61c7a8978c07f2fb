//! The list of a user's replays, the page of one, and its actions.

pub(super) mod preview;
mod survey;

use std::sync::Arc;

use askama::Template;
use axum::response::Response;
use corelane_core::compact::CompactSort;

use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::format::{self, Count};
use crate::layout::{self, Pager};
use crate::limits::PREVIEW_BYTES_MAX;
use crate::records::Query;
use crate::replay::{Choices, Job, Phase, Plan, Skip, Status};
use crate::text::{Text, shortened};

const SECTION: &str = "Replays";

/// A job at one moment.
struct View {
    plan: Arc<Plan>,
    status: Status,
    started: String,
}

struct Partition {
    index: i32,
    first: i64,
    last: i64,
    next: Option<i64>,
}

impl View {
    fn new(job: &Job) -> Self {
        let started = format::time(job.started_ms).split('.').take(1).collect();
        Self { plan: Arc::clone(&job.plan), status: job.status(), started }
    }

    /// The label and the style of its badge.
    fn badge(&self) -> (&'static str, &'static str) {
        match self.status.phase {
            Phase::Running if self.status.problem.is_some() => ("retrying", "caution"),
            Phase::Running => ("running", "accent"),
            Phase::Cancelling => ("cancelling", "caution"),
            Phase::Cancelled if self.status.problem.is_none() => ("cancelled", ""),
            Phase::Cancelled | Phase::Stopped => ("stopped", "bad"),
            Phase::Finished if self.status.progress.skips.listed.is_empty() => ("finished", "good"),
            Phase::Finished => ("finished with skips", "caution"),
        }
    }

    fn partitions(&self) -> impl Iterator<Item = Partition> {
        self.plan.extent.ranges.iter().map(|(&index, range)| {
            let next = self.status.progress.next.get(&index).copied();
            Partition { index, first: range.start, last: range.end - 1, next }
        })
    }

    fn copied(&self) -> Count {
        Count(Some(self.status.progress.copied))
    }

    fn skipped(&self) -> Count {
        Count(Some(self.status.progress.skips.records))
    }

    fn left(&self) -> Count {
        Count(Some(self.partitions().filter_map(|it| Some(it.last - it.next? + 1)).fold(0, i64::saturating_add)))
    }

    fn percent(&self) -> u128 {
        let [left, all] = [self.left().0.unwrap_or_default(), self.plan.extent.offsets().max(1)].map(|it| it as u128);
        100_u128.saturating_sub((100 * left).div_ceil(all))
    }
}

#[derive(Template)]
#[template(path = "replays.html")]
struct List {
    views: Vec<View>,
    is_active: bool,
}

#[derive(Template)]
#[template(path = "replay_job.html")]
struct Page {
    selection: Selection,
    view: View,
    partitions: Vec<Partition>,
    pager: Pager,
}

/// A query in words, and as the query of a URL.
struct Selection {
    terms: Vec<(&'static str, Text)>,
    url: String,
}

impl Selection {
    fn new(Choices { input, origin, .. }: &Choices) -> Self {
        let labels = [
            ("partition", "in partition"),
            ("time", "from"),
            ("offset", "from offset"),
            ("end_time", "until"),
            ("end_offset", "up to offset"),
            ("search", "that contain"),
            ("where", "where"),
        ];
        let applies = |name: &str| {
            !input.get(name).is_empty() && (!matches!(name, "time" | "offset") || input.get("from") == name)
        };
        let term = |(name, label)| (label, Text::new(&shortened(input.get(name), PREVIEW_BYTES_MAX)));
        let origin = origin.iter().map(|topic| ("that failed in", topic.clone()));
        let terms = origin.chain(labels.into_iter().filter(|(name, _)| applies(name)).map(term)).collect();
        Self { terms, url: Query::url(input) }
    }
}

pub(super) async fn list(context: Context) -> Result<Response> {
    let views: Vec<_> = context.console.replays.of(&context.session.user).iter().map(|job| View::new(job)).collect();
    let is_active = views.iter().any(|view| view.status.phase.is_active());
    render(&context, List { views, is_active }).await
}

pub(super) async fn show(context: Context) -> Result<Response> {
    let view = View::new(&*find(&context)?);
    let mut partitions: Vec<_> = view.partitions().collect();
    partitions.compact_sort_by_key(|partition| partition.next.is_none());
    let pager = Pager::paginate(&context.input.without("fragment"), &mut partitions)?;
    render(&context, Page { selection: Selection::new(&view.plan.choices), view, partitions, pager }).await
}

pub(super) async fn start(context: Context) -> Result<Response> {
    let plan = Plan::read(&context).await?;
    let (url, about) = (url(&plan), about(&plan));
    if context.console.replays.start(&context, plan)? {
        tracing::info!(user = %context.session.user, "console: Started {about}.");
    }
    Ok(layout::go_to(&url))
}

pub(super) async fn cancel(context: Context) -> Result<Response> {
    let job = find(&context)?;
    job.cancel();
    Ok(layout::go_to(&url(&job.plan)))
}

pub(super) async fn resume(context: Context) -> Result<Response> {
    let (job, input) = (find(&context)?, &context.input);
    let skip = match input.get("skip") {
        "" => Skip::Nothing,
        "one" => Skip::One,
        "all" => Skip::AllAlike,
        _ => return Err(input.unknown("skip", "one, all, or nothing")),
    };
    context.console.replays.resume(&context, &job, input.number("run")?, skip)?;
    tracing::info!(user = %context.session.user, skip = input.get("skip"), "console: Continued {}.", about(&job.plan));
    Ok(layout::go_to(&url(&job.plan)))
}

pub(super) async fn remove(context: Context) -> Result<Response> {
    let job = find(&context)?;
    context.console.replays.remove(&job)?;
    context.done(format!("Removed {} from the list. Its copies stay.", about(&job.plan)), "/replays").await
}

async fn render(context: &Context, content: impl Template) -> Result<Response> {
    if context.input.has("fragment") { layout::html(&content) } else { context.page(SECTION, SECTION, content).await }
}

fn find(context: &Context) -> Result<Arc<Job>> {
    let id: u64 = context.input.number("id")?;
    let job = context.console.replays.of(&context.session.user).into_iter().find(|job| job.plan.extent.id == id);
    let missing = "You have no such replay. It may have been removed, or ended by a restart of the console.";
    job.ok_or_else(|| Failure::not_found(missing))
}

fn url(plan: &Plan) -> String {
    format!("/replay/job?id={}", plan.extent.id)
}

fn about(plan: &Plan) -> String {
    format!("the replay from {} to {}", plan.choices.source, plan.target)
}
