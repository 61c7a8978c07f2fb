//! The subjects of the schema registry: versions, differences, compatibility, registering and deleting.

use askama::Template;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};

use super::diff::{Change, diff};
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::input::Input;
use crate::layout::Pager;
use crate::registry::{Stored, call, elements, get, number, optional, string};
use crate::text::{Text, indented, visible_document};

/// The choice that removes the compatibility level of a subject.
const DEFAULT_LEVEL: &str = "DEFAULT";

#[derive(Template)]
#[template(path = "schemas.html")]
struct List<'a> {
    input: &'a Input,
    rows: Vec<(Text, Result<Stored>)>,
    pager: Pager,
    level: &'a str,
}

#[derive(Template)]
#[template(path = "no_registry.html")]
struct NoRegistry;

pub(super) async fn list(context: Context) -> Result<Response> {
    if context.console.options.registry.is_none() {
        return context.page("Schemas", "Schemas", NoRegistry).await;
    }
    let (input, _permit) = (&context.input, context.reader_permit().await?);
    let subjects = get(&context, "/subjects").await?;
    let mut subjects: Vec<_> = elements(&subjects).iter().filter_map(Value::as_str).map(Text::new).collect();
    subjects.retain(|subject| input.admits(subject.raw()));
    let pager = Pager::paginate(input, &mut subjects)?;
    let mut rows = Vec::new();
    for subject in subjects {
        let latest = Stored::of_subject(&context, &subject, None).await;
        rows.push((subject, latest.map(|latest| Stored { text: String::new(), references: Vec::new(), ..latest })));
    }
    let level = &level(&context, None).await?;
    context.page("Schemas", "Schemas", List { input, rows, pager, level }).await
}

#[derive(Template)]
#[template(path = "schema.html")]
struct Subject<'a> {
    subject: &'a Text,
    stored: &'a Stored,
    /// The schema id of the latest version.
    latest_id: i64,
    versions: Vec<i64>,
    previous: Option<i64>,
    lines: Vec<(Change, &'a str)>,
    text: &'a str,
    /// Empty if the subject has no level of its own.
    level: &'a str,
    default_level: &'a str,
}

pub(super) async fn show(context: Context) -> Result<Response> {
    let subject = context.input.name("subject")?;
    let _permit = context.reader_permit().await?;
    let stored = Stored::of_subject(&context, &subject, context.input.optional_number("version")?).await?;
    let versions = versions(&context, &subject).await?;
    let previous = versions.iter().copied().filter(|version| *version < stored.version).max();
    let latest_id = match versions.last() {
        Some(&latest) if latest != stored.version => Stored::of_subject(&context, &subject, Some(latest)).await?.id,
        _ => stored.id,
    };
    let text = indented(&stored.text);
    let new = visible_document(&text, true);
    let old = match previous {
        Some(_) => visible_document(&indented(&Stored::of_subject(&context, &subject, previous).await?.text), true),
        None => new.clone(),
    };
    let default_level = &level(&context, None).await?;
    let level = &level(&context, Some(&subject)).await?;
    let lines = diff(&old, &new);
    let page = Subject {
        subject: &subject,
        stored: &stored,
        latest_id,
        versions,
        previous,
        lines,
        text: &text,
        level,
        default_level,
    };
    context.page("Schemas", &subject, page).await
}

/// The versions of a subject, oldest first. One that does not exist has none.
async fn versions(context: &Context, subject: &Text) -> Result<Vec<i64>> {
    let versions = optional(get(context, &format!("/subjects/{}/versions", subject.url())).await)?;
    Ok(versions.iter().flat_map(elements).filter_map(Value::as_i64).collect())
}

/// The compatibility level of the registry or of a subject. It is empty if the subject has none of its own.
async fn level(context: &Context, subject: Option<&Text>) -> Result<String> {
    let config = optional(get(context, &config_path(subject)).await)?.unwrap_or_default();
    Ok(string(&config, "compatibilityLevel").to_owned())
}

fn config_path(subject: Option<&Text>) -> String {
    subject.map_or_else(|| "/config".to_owned(), |subject| format!("/config/{}", subject.url()))
}

pub(super) async fn create(context: Context) -> Result<Response> {
    let subject = context.input.required("subject")?;
    if !versions(&context, &subject).await?.is_empty() {
        return Err(Failure::invalid(format!("Subject {subject} exists already. Use New version on its page.")));
    }
    register(&context, &subject, &[]).await
}

pub(super) async fn add_version(context: Context) -> Result<Response> {
    let subject = context.input.name("subject")?;
    let versions = versions(&context, &subject).await?;
    if versions.is_empty() {
        return Err(Failure::needs_reload(format!("there is no subject {subject}")));
    }
    register(&context, &subject, &versions).await
}

/// Registers the schema of the form, or only checks its compatibility. `versions` are those that the subject has.
async fn register(context: &Context, subject: &Text, versions: &[i64]) -> Result<Response> {
    let input = &context.input;
    let references = input.lines("references")?.into_iter().map(reference).collect::<Result<Vec<_>>>()?;
    let schema = input.required("schema")?;
    let body = json!({ "schema": schema.raw(), "schemaType": input.get("format"), "references": references });
    let path = format!("/subjects/{}/versions", subject.url());
    if input.has("check") {
        check_compatibility(context, &path, body).await?;
        return Ok("The schema is compatible.".into_response());
    }
    let registered = match call(context, Method::POST, &path, Some(body.clone())).await {
        // The refusal has its reasons in one line, and the check has them apart.
        Err(refusal) if refusal.status == StatusCode::CONFLICT => {
            return Err(check_compatibility(context, &path, body).await.err().unwrap_or(refusal));
        }
        registered => registered?,
    };
    let version = number(&registered, "version");
    let notice = match versions.last().filter(|_| versions.contains(&version)) {
        Some(latest) => format!(
            "Nothing changed: this schema is version {version} of {subject} already. \
             The latest is still version {latest}."
        ),
        None => format!("Registered schema {} as version {version} of {subject}.", number(&registered, "id")),
    };
    context.done(notice, &subject_page(subject)).await
}

async fn check_compatibility(context: &Context, path: &str, body: Value) -> Result<()> {
    let verdict = call(context, Method::POST, &format!("/compatibility{path}?verbose=true"), Some(body)).await?;
    if verdict.get("is_compatible") == Some(&Value::Bool(true)) {
        return Ok(());
    }
    Err(Failure::invalid(describe_incompatibility(&verdict)))
}

/// Rewords a verdict for display. Confluent's API gives the version, the level and the reasons only as text.
fn describe_incompatibility(verdict: &Value) -> String {
    let mut headline = "The schema is not compatible".to_owned();
    let mut reasons = String::new();
    for message in verdict.get("messages").into_iter().flat_map(elements).filter_map(Value::as_str) {
        let detail = |name| message.strip_prefix(name).map(|rest| rest.trim_matches(['\'', '}']));
        let is_rule = |word: &str| word.bytes().all(|byte| byte.is_ascii_uppercase() || byte == b'_');
        if let Some(version) = detail("{oldSchemaVersion: ") {
            headline += &format!(" with version {version}");
        } else if let Some(level) = detail("{compatibility: ") {
            headline += &format!(" at the level {level}");
        } else if let Some((_, reason)) = message.split_once(" at ").filter(|(rule, _)| is_rule(rule)) {
            reasons += &format!("\nAt {reason}");
        } else {
            reasons += &format!("\n{message}");
        }
    }
    format!("{headline}.{reasons}")
}

fn reference(line: &str) -> Result<Value> {
    let parse = || {
        let (name, target) = line.split_once('=')?;
        let (subject, version) = target.rsplit_once(':')?;
        Some(json!({ "name": name.trim(), "subject": subject.trim(), "version": version.trim().parse::<i32>().ok()? }))
    };
    parse().ok_or_else(|| Failure::invalid(format!("Write the reference \"{line}\" as name=subject:version.")))
}

/// Sets the level of a subject, or the default level if the request names none.
pub(super) async fn set_compatibility(context: Context) -> Result<Response> {
    let wanted = context.input.required("level")?;
    let subject = context.input.name("subject").ok();
    let (scope, target) = match &subject {
        Some(subject) => (subject.to_string(), subject_page(subject)),
        None => ("the registry".to_owned(), "/schemas".to_owned()),
    };
    let present = level(&context, subject.as_ref()).await?;
    if context.input.is_outdated("shown", &present) {
        let present = if present.is_empty() { "the default" } else { &present };
        return Err(Failure::needs_reload(format!("the compatibility of {scope} is now {present}")));
    }
    let own = Some(wanted.raw()).filter(|level| *level != DEFAULT_LEVEL);
    call(&context, Method::PUT, &config_path(subject.as_ref()), Some(json!({ "compatibility": own }))).await?;
    context.done(format!("Set the compatibility of {scope} to {}.", own.unwrap_or("the default")), &target).await
}

/// Soft-deletes a version or a subject. Records that use it can still be decoded.
pub(super) async fn delete(context: Context) -> Result<Response> {
    let subject = context.input.name("subject")?;
    let version = context.input.optional_number::<u32>("version")?;
    // A subject gets new versions, and a permanent deletion frees their numbers.
    let present = Stored::of_subject(&context, &subject, version.map(i64::from)).await?;
    if context.input.is_outdated("shown", &present.id.to_string()) {
        return Err(Failure::needs_reload(format!(
            "{subject} has schema {} as version {}",
            present.id, present.version
        )));
    }
    let (suffix, notice) = match version {
        Some(version) => (format!("/versions/{version}"), format!("Deleted version {version} of {subject}.")),
        None => (String::new(), format!("Deleted subject {subject}.")),
    };
    call(&context, Method::DELETE, &format!("/subjects/{}{suffix}", subject.url()), None).await?;
    context.done(notice, "/schemas").await
}

fn subject_page(subject: &Text) -> String {
    format!("/schema?subject={}", subject.url())
}
