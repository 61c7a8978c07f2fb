//! The form of a replay, with a preview that fixes its offsets.

use askama::Template;
use axum::response::Response;
use corelane_core::compact::CompactCollect;

use super::survey::Survey;
use super::{SECTION, Selection, View};
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::format::counted;
use crate::input::Input;
use crate::kafka::LATEST;
use crate::limits::PAGE_ROWS_MAX;
use crate::records::{Cursor, Reader, Rows};
use crate::replay::{Choices, Extent, Target};
use crate::session::random;
use crate::text::Text;

#[derive(Template)]
#[template(path = "replay.html")]
struct Page<'a> {
    input: &'a Input,
    source: &'a Text,
    selection: Selection,
    target: Text,
    origins: Vec<Origin>,
    has_share_letters: bool,
    summary: String,
    warnings: Vec<String>,
    /// The reason why the replay cannot start.
    refusal: Option<Failure>,
    rows: Rows,
    originals: Option<Rows>,
    /// The fields of the form that starts the replay, if it can start.
    start: Vec<(&'static str, String)>,
}

/// A topic that dead letters name.
struct Origin {
    topic: Text,
    count: String,
    /// The preview of only its letters, with it as the target.
    url: String,
}

pub(in crate::pages) async fn show(context: Context) -> Result<Response> {
    let (input, choices) = (&context.input, Choices::read(&context.input)?);
    let reading = context.with_input(choices.input.clone());
    let mut reader = Reader::new(&reading).await?;
    let (extent, mut warnings) = fix_extent(&reading, &mut reader, &choices).await?;
    let source_id = reader.topic.id;
    let mut survey = Survey::read(&reading, reader, &choices, &extent).await?;
    let target = input.required("target").unwrap_or_else(|_| survey.only_origin().unwrap_or_default());
    let (mut start, mut refusal, mut originals) = (Vec::new(), None, None);
    if !target.raw().is_empty() {
        match Target::find(&context, &target, &choices, &extent).await {
            Ok(found) => {
                originals = survey.read_originals(&context, &choices, &target).await?;
                survey.judge(&context, &choices, &found).await;
                if survey.may_have_records() {
                    warnings.extend(repetition(&context, &extent, &found));
                    start.push(("target_id", found.topic.id.to_string()));
                    start.extend(Choices::FIELDS.map(|name| (name, input.get(name).to_owned())));
                    start.push(("target", target.raw().to_owned()));
                    start.push(("extent", serde_json::to_string(&extent).map_err(Failure::invalid)?));
                }
            }
            Err(failure) => refusal = Some(failure),
        }
    }
    warnings.append(&mut survey.warnings);
    let origins = survey.origins.iter().map(|(topic, count)| Origin::new(input, topic, *count));
    let page = Page {
        input,
        source: &choices.source,
        selection: Selection::new(&choices),
        target,
        origins: origins.collect(),
        has_share_letters: survey.share_letters > 0 || input.has("letters"),
        summary: survey.summary(&extent),
        warnings,
        refusal,
        rows: Rows::new(input, source_id, survey.rows)?,
        originals,
        start,
    };
    context.page(SECTION, format!("Replay {}", choices.source), page).await
}

/// Also returns a warning if an open transaction may have cut the extent short.
async fn fix_extent(context: &Context, reader: &mut Reader<'_>, choices: &Choices) -> Result<(Extent, Vec<String>)> {
    let ends = reader.topic.offsets(&context.client, LATEST).await;
    let stable = reader.topic.visible_offsets(&context.client, LATEST, choices.input.has("committed")).await;
    let ranges = Cursor::new(reader, &choices.query).await?.ranges().collect_map();
    if let Some(warning) = reader.warnings.first() {
        let advice = "Try again, or choose one partition in the message list.";
        return Err(Failure::unavailable(format!("A replay would be incomplete now. {warning} {advice}")));
    }
    let last = choices.input.optional_number("end_offset")?.unwrap_or(i64::MAX);
    let is_cut =
        |index: &&i32| matches!((stable.of(**index), ends.of(**index)), (Ok(cut), Ok(end)) if cut < end && cut <= last);
    let cut = reader.topic.partitions.keys().filter(is_cut).count() as i64;
    let warning = (cut > 0).then(|| {
        format!("A transaction is open in {}. All records from its start on are left out.", counted(cut, "partition"))
    });
    let extent = Extent { id: u64::from_ne_bytes(random()?), source_id: reader.topic.id.to_string(), ranges };
    Ok((extent, Vec::from_iter(warning)))
}

/// A warning if a listed replay of this user has copied some of these offsets to the target.
fn repetition(context: &Context, extent: &Extent, target: &Target) -> Option<String> {
    let jobs = context.console.replays.of(&context.session.user);
    let mut earlier = jobs.iter().filter(|job| job.plan.overlaps(extent, &target.topic)).map(|job| View::new(job));
    let earlier = earlier.find(|view| view.status.progress.copied > 0 || view.status.phase.is_active())?;
    let (started, name) = (earlier.started, &target.topic.name);
    Some(format!("Your replay of {started} UTC covers some of these offsets. {name} would get its records twice."))
}

impl Origin {
    fn new(input: &Input, topic: &Text, count: i64) -> Self {
        let url = format!("{}&target={}", input.without("target").query_with("origin", topic.raw()), topic.url());
        Self { topic: topic.clone(), count: counted(count, "letter"), url }
    }
}

/// The first topics whose names contain the filter, one in each line.
pub(in crate::pages) async fn targets(context: Context) -> Result<String> {
    let topics = context.client.metadata(None).await?.topics;
    let names = topics.iter().filter(|topic| !topic.is_internal).filter_map(|topic| topic.name.as_deref());
    Ok(names.filter(|name| context.input.admits(name)).take(PAGE_ROWS_MAX).collect::<Vec<_>>().join("\n"))
}
