//! The frame of a topic's pages: its tabs, and the buttons that destroy its records.

use askama::Template;
use axum::response::Response;
use corelane_client::{DEFAULT_REGISTRY_TOPIC, state_in_topic};

use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::kafka::Topic;
use crate::text::Text;

#[derive(Template)]
#[template(path = "topic_page.html")]
struct Page<'a> {
    topic: &'a Text,
    query: String,
    tab: &'a str,
    refusal: Option<Failure>,
    /// The output of another template.
    content: String,
}

pub(super) async fn render(context: &Context, topic: &Topic, tab: &str, content: impl Template) -> Result<Response> {
    let refusal = check_unprotected(context, &topic.name).err();
    let page = Page { topic: &topic.name, query: topic.query(), tab, refusal, content: content.render()? };
    context.page("Topics", &topic.name, page).await
}

/// Fails for a topic that the cluster depends on. More partitions would hide its state, as a deletion loses it.
pub(super) fn check_unprotected(context: &Context, topic: &Text) -> Result<()> {
    let is_of_registry = topic.raw() == context.console.options.registry_topic;
    let Some(state) = state_in_topic(if is_of_registry { DEFAULT_REGISTRY_TOPIC } else { topic.raw() }) else {
        return Ok(());
    };
    Err(Failure::invalid(format!(
        "{topic} holds {state}. The console does not delete, empty or grow it, or change its retention."
    )))
}
