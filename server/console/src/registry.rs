//! Calls to the schema registry, as the user who is logged in.

use std::collections::BTreeSet;

use axum::body::{Body, to_bytes};
use axum::http::header::CONTENT_TYPE;
use axum::http::{Method, Request, StatusCode};
use corelane_formats::limits::{REFERENCES_MAX, SCHEMA_BYTES_MAX};
use corelane_formats::wire::SchemaId;
use corelane_formats::{Format, Reference, Schema};
use corelane_tokio_client::SessionLogin;
use serde_json::Value;
use tokio::time::timeout;

use crate::Login;
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::limits::REGISTRY_BYTES_MAX;
use crate::limits::replay::SUBJECT_TIME_MAX;
use crate::records::Part;
use crate::text::Text;

pub(crate) async fn get(context: &Context, path: &str) -> Result<Value> {
    call(context, Method::GET, path, None).await
}

pub(crate) async fn call(context: &Context, method: Method, path: &str, body: Option<Value>) -> Result<Value> {
    let Some(registry) = &context.console.options.registry else {
        return Err(Failure::not_found(
            "This console has no schema registry. Set corelane.registry.address in the broker, \
             or give `corelane console` the option --registry-address.",
        ));
    };
    let mut request = Request::builder().method(method).uri(path).header(CONTENT_TYPE, "application/json");
    if matches!(context.console.options.login, Login::Sasl(_)) {
        let (name, password) = (context.session.user.raw().to_owned(), context.session.password.clone());
        request = request.extension(SessionLogin { name, password });
    }
    let request = request.body(body.map_or_else(Body::empty, |body| body.to_string().into()));
    let (head, body) = registry(request.map_err(Failure::invalid)?).await.map_err(Failure::unavailable)?.into_parts();
    let body = to_bytes(body, REGISTRY_BYTES_MAX).await.map_err(Failure::unavailable)?;
    let unreadable = |_| Failure::unavailable(format!("The registry answered {} without JSON.", head.status));
    let body: Value = serde_json::from_slice(&body).map_err(unreadable)?;
    if head.status.is_success() { Ok(body) } else { Err(Failure::new(head.status, string(&body, "message"))) }
}

/// The subject that serializers use by default.
pub(crate) fn subject_of(topic: &Text, part: Part) -> Text {
    Text::new(&format!("{}-{}", topic.raw(), part.name()))
}

/// Whether a schema is a version of a subject, or was one before a soft deletion.
pub(crate) async fn has_schema(context: &Context, subject: &Text, id: SchemaId) -> Result<bool> {
    let ids = match id {
        SchemaId::Id(id) => vec![id.into()],
        SchemaId::Guid(_) => {
            let ids = optional(get(context, &format!("/schemas/guids/{id}/ids")).await)?;
            ids.iter().flat_map(elements).map(|entry| number(entry, "id")).collect()
        }
    };
    for id in ids {
        let subjects = optional(get(context, &format!("/schemas/ids/{id}/subjects?deleted=true")).await)?;
        if subjects.iter().flat_map(elements).any(|name| name == subject.raw()) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Bounds the calls of a page that also works without the registry.
pub(crate) async fn in_time<T>(calls: impl Future<Output = Result<T>>) -> Result<T> {
    timeout(SUBJECT_TIME_MAX, calls).await.map_err(|_| Failure::unavailable("The schema registry does not answer."))?
}

/// `None` if the registry does not have it.
pub(crate) fn optional<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(failure) if failure.status == StatusCode::NOT_FOUND => Ok(None),
        result => result.map(Some),
    }
}

/// A string member of a response. A missing one is empty.
pub(crate) fn string<'a>(object: &'a Value, name: &str) -> &'a str {
    object.get(name).and_then(Value::as_str).unwrap_or_default()
}

pub(crate) fn number(object: &Value, name: &str) -> i64 {
    object.get(name).and_then(Value::as_i64).unwrap_or_default()
}

pub(crate) fn elements(array: &Value) -> &[Value] {
    array.as_array().map_or(&[], Vec::as_slice)
}

/// A schema as the registry returns it.
pub(crate) struct Stored {
    pub(crate) id: i64,
    pub(crate) version: i64,
    pub(crate) format: Format,
    pub(crate) text: String,
    pub(crate) references: Vec<Link>,
}

/// A reference to another schema.
#[derive(Clone)]
pub(crate) struct Link {
    pub(crate) name: Text,
    pub(crate) subject: Text,
    pub(crate) version: i64,
}

impl Link {
    fn size_bytes(&self) -> usize {
        size_of::<Self>() + self.name.raw().len() + self.subject.raw().len()
    }
}

impl Stored {
    /// `None` if there is no such subject, or no registry.
    pub(crate) async fn latest(context: &Context, subject: &Text) -> Result<Option<Self>> {
        optional(Self::of_subject(context, subject, None).await)
    }

    /// A version of a subject, or its latest.
    pub(crate) async fn of_subject(context: &Context, subject: &Text, version: Option<i64>) -> Result<Self> {
        let version = version.map_or_else(|| "latest".to_owned(), |version| version.to_string());
        Self::at(context, &format!("/subjects/{}/versions/{version}", subject.url())).await
    }

    pub(crate) async fn at(context: &Context, path: &str) -> Result<Self> {
        let body = get(context, path).await?;
        let link = |link: &Value| Link {
            name: Text::new(string(link, "name")),
            subject: Text::new(string(link, "subject")),
            version: number(link, "version"),
        };
        Ok(Self {
            id: number(&body, "id"),
            version: number(&body, "version"),
            format: Format::from_name(string(&body, "schemaType")).unwrap_or_default(),
            text: string(&body, "schema").to_owned(),
            references: body.get("references").into_iter().flat_map(elements).map(link).collect(),
        })
    }

    /// Fetches the references, depth first, and parses the schema. Also returns the bytes of all texts.
    pub(crate) async fn resolve(&self, context: &Context) -> Result<(Schema, usize)> {
        enum Task {
            Fetch(Link),
            Add(Reference),
        }
        let mut tasks: Vec<_> = self.references.iter().rev().cloned().map(Task::Fetch).collect();
        let (mut seen, mut references, mut bytes) = (BTreeSet::new(), Vec::new(), self.text.len());
        let mut link_bytes = 0;
        while let Some(task) = tasks.pop() {
            match task {
                Task::Add(reference) => references.push(reference),
                Task::Fetch(link) if seen.insert(link.name.clone()) => {
                    // Old records may need a version that was soft-deleted since.
                    let path = format!("/subjects/{}/versions/{}?deleted=true", link.subject.url(), link.version);
                    let stored = Self::at(context, &path).await?;
                    bytes += stored.text.len();
                    link_bytes += stored.references.iter().map(Link::size_bytes).sum::<usize>();
                    if seen.len() > REFERENCES_MAX || bytes.max(link_bytes) > SCHEMA_BYTES_MAX {
                        return Err(Failure::invalid("The schema has too many references, or they are too large."));
                    }
                    tasks.push(Task::Add(Reference { name: link.name.raw().to_owned(), text: stored.text }));
                    tasks.extend(stored.references.into_iter().rev().map(Task::Fetch));
                }
                Task::Fetch(_) => {}
            }
        }
        let (format, text) = (self.format, self.text.clone());
        Ok((context.compute(move || Schema::parse(format, &text, &references)).await?, bytes))
    }
}
