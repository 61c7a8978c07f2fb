//! Consumer, share and streams groups: the list of all, those of a topic, and the page of one.

pub(super) mod offset_reset;
mod progress;
mod requests;

use std::collections::BTreeMap;

use askama::Template;
use axum::response::Response;
use corelane_client::{Destination, GroupType};
use corelane_core::base::NodeId;
use corelane_core::protocol::messages::ListGroupsRequest;
use corelane_tokio_client::Client;

use self::progress::{Ends, Progress};
use crate::context::Context;
use crate::failure::{Failure, Result, check};
use crate::format::{self, Count};
use crate::input::Input;
use crate::kafka::Topic;
use crate::layout::Pager;
use crate::text::Text;

#[derive(Template)]
#[template(path = "groups.html")]
struct List<'a> {
    input: &'a Input,
    /// The list has only the groups with offsets in this topic, and their lag there.
    of_topic: Option<&'a Text>,
    rows: Vec<(Text, GroupType, Result<Summary>)>,
    pager: Pager,
    failures: Vec<Failure>,
}

struct Summary {
    state: Text,
    members: usize,
    topics: String,
    lag: Count,
}

impl<'a> List<'a> {
    async fn read(Context { client, input, .. }: &'a Context, of_topic: Option<&'a Text>) -> Result<Self> {
        let (mut groups, mut failures) = (BTreeMap::new(), Vec::new());
        for broker in client.metadata(Some(&[])).await?.brokers {
            match groups_of(client, broker.node_id, of_topic).await {
                Ok(found) => groups.extend(found),
                Err(failure) => {
                    failures.push(failure.about(format!("Groups of broker {} are missing", broker.node_id)))
                }
            }
        }
        let mut groups: Vec<_> = groups.into_iter().filter(|(name, _)| input.admits(name.raw())).collect();
        let pager = Pager::paginate(input, &mut groups)?;
        let (mut rows, mut ends) = (Vec::new(), Ends::new());
        for (name, kind) in groups {
            let summary = Progress::read(client, &name, &[kind], &mut ends).await.map(|progress| Summary {
                members: progress.members.len(),
                topics: format::list(progress.topics.keys()),
                lag: of_topic.map_or_else(|| progress.lag(), |topic| progress.lag_in(topic)),
                state: progress.state,
            });
            rows.push((name, kind, summary));
        }
        Ok(Self { input, of_topic, rows, pager, failures })
    }
}

async fn groups_of(client: &Client, broker: NodeId, topic: Option<&Text>) -> Result<BTreeMap<Text, GroupType>> {
    let response = client.call(Destination::Node(broker), ListGroupsRequest::default()).await?;
    check(response.error_code, None)?;
    let groups =
        response.groups.iter().map(|it| (Text::new(&it.group_id), GroupType::of_listing(&it.group_type))).collect();
    match topic {
        Some(topic) => requests::readers(client, broker, &groups, topic).await,
        None => Ok(groups),
    }
}

pub(super) async fn list(context: Context) -> Result<Response> {
    context.page("Groups", "Groups", List::read(&context, None).await?).await
}

pub(super) async fn of_topic(context: Context) -> Result<Response> {
    let topic = Topic::find(&context.client, &context.input.name("topic")?).await?.name;
    context.page("Topics", &topic, List::read(&context, Some(&topic)).await?).await
}

#[derive(Template)]
#[template(path = "group.html")]
struct GroupPage<'a> {
    name: &'a Text,
    progress: Progress,
}

pub(super) async fn show(context: Context) -> Result<Response> {
    let name = context.input.name("group")?;
    let progress = Progress::read(&context.client, &name, &GroupType::ALL, &mut Ends::new()).await?;
    context.page("Groups", &name, GroupPage { name: &name, progress }).await
}

pub(super) async fn delete(context: Context) -> Result<Response> {
    let name = context.input.name("group")?;
    requests::delete(&context.client, &name).await?;
    context.done(format!("Deleted group {name}."), "/groups").await
}
