//! Decides which topics a viewer's charts add up.

use std::collections::BTreeSet;

use corelane_client::Destination;
use corelane_core::compact::CompactCollect;
use corelane_core::protocol::ErrorCode;

use super::{Selection, TopicKey};
use crate::context::Context;
use crate::failure::Result;
use crate::kafka::in_time;
use crate::limits::history::REQUEST_NAMES_MAX;

impl Selection {
    /// The totals, if the viewer may describe every topic in them. Otherwise the topics of the viewer's list.
    ///
    /// The caller must read the history before it awaits anything, because the next sample may add a hidden topic.
    pub(crate) async fn of_viewer(context: &Context, listed: BTreeSet<TopicKey>) -> Result<Self> {
        let history = &context.console.history;
        // Brokers log each denial, so a session remembers the first.
        let mut hidden = context.session.hidden_topic.lock().await;
        if hidden.is_some_and(|key| !listed.contains(&key) && history.names().contains(key)) {
            return Ok(Self::Only(listed));
        }
        *hidden = None;
        // A topic that is not listed is hidden or deleted. Only a request by name tells which.
        let unlisted = history.names().except(&listed).into_iter().flatten().map(owned).unzip();
        let (keys, names): (Vec<_>, Vec<_>) = unlisted;
        let (first, rest) = names.split_at(names.len().min(1));
        for part in first.chunks(1).chain(rest.chunks(REQUEST_NAMES_MAX)) {
            if let Some(denied) = first_denied(context, part).await? {
                *hidden = keys.iter().zip(&names).find(|(_, name)| *name == denied).map(|(key, _)| *key);
                return Ok(Self::Only(listed));
            }
        }
        let allowed = listed.iter().copied().chain(keys).collect_set();
        let is_all = history.names().except(&allowed).is_some_and(|mut others| others.next().is_none());
        Ok(if is_all { Self::All } else { Self::Only(allowed) })
    }
}

fn owned((key, name): (TopicKey, &str)) -> (TopicKey, String) {
    (key, name.to_owned())
}

async fn first_denied<'a>(context: &Context, names: &'a [String]) -> Result<Option<&'a String>> {
    let topics = in_time(&Destination::Any, context.client.metadata(Some(names))).await?.topics;
    let allowed = topics.iter().filter(|topic| topic.error_code != ErrorCode::TOPIC_AUTHORIZATION_FAILED);
    let allowed = allowed.filter_map(|topic| topic.name.as_deref()).collect_set();
    Ok(names.iter().find(|name| !allowed.contains(name.as_str())))
}
