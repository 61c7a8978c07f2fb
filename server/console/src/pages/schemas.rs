//! The subjects of the schema registry: versions, differences, compatibility, registering and deleting.

use askama::Template;
use axum::http::Method;
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};

use super::diff::{Change, diff};
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::input::Input;
use crate::layout::Pager;
use crate::registry::{Stored, call, elements, get, string};
use crate::text::{Text, indented, visible_document};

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
    let config = get(&context, "/config").await?;
    context.page("Schemas", "Schemas", List { input, rows, pager, level: string(&config, "compatibilityLevel") }).await
}

#[derive(Template)]
#[template(path = "schema.html")]
struct Subject<'a> {
    subject: &'a Text,
    stored: &'a Stored,
    versions: Vec<i64>,
    previous: Option<i64>,
    lines: Vec<(Change, &'a str)>,
    text: &'a str,
    level: &'a str,
}

pub(super) async fn show(context: Context) -> Result<Response> {
    let subject = context.input.name("subject")?;
    let _permit = context.reader_permit().await?;
    let stored = Stored::of_subject(&context, &subject, context.input.optional_number("version")?).await?;
    let versions = get(&context, &format!("/subjects/{}/versions", subject.url())).await?;
    let versions: Vec<_> = elements(&versions).iter().filter_map(Value::as_i64).collect();
    let previous = versions.iter().copied().filter(|version| *version < stored.version).max();
    let text = indented(&stored.text);
    let new = visible_document(&text, true);
    let old = match previous {
        Some(_) => visible_document(&indented(&Stored::of_subject(&context, &subject, previous).await?.text), true),
        None => new.clone(),
    };
    let config = get(&context, &format!("/config/{}?defaultToGlobal=true", subject.url())).await?;
    let (lines, level) = (diff(&old, &new), string(&config, "compatibilityLevel"));
    let page = Subject { subject: &subject, stored: &stored, versions, previous, lines, text: &text, level };
    context.page("Schemas", &subject, page).await
}

pub(super) async fn create(context: Context) -> Result<Response> {
    register(&context, context.input.required("subject")?).await
}

pub(super) async fn add_version(context: Context) -> Result<Response> {
    register(&context, context.input.name("subject")?).await
}

/// Registers the schema of the form, or only checks its compatibility.
async fn register(context: &Context, subject: Text) -> Result<Response> {
    let input = &context.input;
    let references = input.lines("references")?.into_iter().map(reference).collect::<Result<Vec<_>>>()?;
    let schema = input.required("schema")?;
    let body = Some(json!({ "schema": schema.raw(), "schemaType": input.get("format"), "references": references }));
    let path = format!("/subjects/{}/versions", subject.url());
    if input.has("check") {
        let verdict = call(context, Method::POST, &format!("/compatibility{path}?verbose=true"), body).await?;
        if verdict.get("is_compatible") == Some(&Value::Bool(true)) {
            return Ok("The schema is compatible.".into_response());
        }
        let reasons: Vec<_> =
            verdict.get("messages").into_iter().flat_map(elements).filter_map(Value::as_str).collect();
        return Err(Failure::invalid(format!("The schema is not compatible.\n{}", reasons.join("\n"))));
    }
    let registered = call(context, Method::POST, &path, body).await?;
    let id = registered.get("id").unwrap_or(&Value::Null);
    context.done(format!("Registered schema {id} under {subject}."), &subject_page(&subject)).await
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
    let level = context.input.required("level")?;
    let (path, scope, target) = match context.input.name("subject") {
        Ok(subject) => (format!("/config/{}", subject.url()), subject.to_string(), subject_page(&subject)),
        Err(_) => ("/config".to_owned(), "the registry".to_owned(), "/schemas".to_owned()),
    };
    call(&context, Method::PUT, &path, Some(json!({ "compatibility": level.raw() }))).await?;
    context.done(format!("Set the compatibility of {scope} to {level}."), &target).await
}

/// Soft-deletes a version or a subject. Records that use it can still be decoded.
pub(super) async fn delete(context: Context) -> Result<Response> {
    let subject = context.input.name("subject")?;
    let (suffix, notice) = match context.input.optional_number::<u32>("version")? {
        Some(version) => (format!("/versions/{version}"), format!("Deleted version {version} of {subject}.")),
        None => (String::new(), format!("Deleted subject {subject}.")),
    };
    call(&context, Method::DELETE, &format!("/subjects/{}{suffix}", subject.url()), None).await?;
    context.done(notice, "/schemas").await
}

fn subject_page(subject: &Text) -> String {
    format!("/schema?subject={}", subject.url())
}
