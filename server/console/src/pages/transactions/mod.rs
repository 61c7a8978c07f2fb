//! Transactional ids: the list, and the page of one with the partitions of its open transaction.

pub(super) mod abort;
mod coordinators;
pub(super) mod hanging;

use askama::Template;
use axum::http::StatusCode;
use axum::response::Response;
use corelane_client::Destination;
use corelane_core::base::NodeId;
use corelane_core::compact::CompactSort;
use corelane_core::protocol::messages::describe_transactions_response::TransactionState;
use corelane_core::protocol::messages::list_transactions_response::TransactionState as Listed;
use futures_util::future::join;
use jiff::Timestamp;

use self::coordinators::{Coverage, Listing};
use self::hanging::Scan;
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::format::{self, Count, UNKNOWN};
use crate::input::Input;
use crate::kafka::{Topic, in_time};
use crate::lag;
use crate::layout::Pager;
use crate::limits::health::OPEN_TRANSACTIONS_MAX;
use crate::text::Text;

const ONGOING: &str = "Ongoing";
const STATES: [&str; 6] = [ONGOING, "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort", "Empty"];

fn is_unfinished(state: &str) -> bool {
    state == ONGOING || state.starts_with("Prepare")
}

/// The time for which the transaction has been open, by the console's clock.
fn age_ms(state: &TransactionState) -> Option<i64> {
    let started = state.transaction_start_time_ms;
    (is_unfinished(&state.transaction_state) && started >= 0)
        .then(|| (Timestamp::now().as_millisecond() - started).max(0))
}

fn span(ms: Option<i64>) -> String {
    ms.map_or_else(|| UNKNOWN.to_owned(), lag::span)
}

#[derive(Template)]
#[template(path = "transactions.html")]
struct List<'a> {
    input: &'a Input,
    rows: Vec<Row>,
    pager: Pager,
    failures: Vec<Failure>,
}

struct Row {
    id: Text,
    state: Text,
    coordinator: NodeId,
    producer: i64,
    age_ms: Option<i64>,
    partitions: Count,
}

impl Row {
    fn new((coordinator, listed): (NodeId, Listed), state: Option<TransactionState>) -> Self {
        Self {
            id: Text::new(&listed.transactional_id),
            state: Text::new(state.as_ref().map_or(&listed.transaction_state, |state| &state.transaction_state)),
            coordinator,
            producer: listed.producer_id,
            age_ms: state.as_ref().and_then(age_ms),
            partitions: Count(state.map(|state| state.topics.iter().map(|topic| topic.partitions.len() as i64).sum())),
        }
    }

    fn age(&self) -> String {
        span(self.age_ms)
    }
}

pub(super) async fn list(context: Context) -> Result<Response> {
    let Context { client, input, .. } = &context;
    let wanted = input.get("state");
    if !wanted.is_empty() && !STATES.contains(&wanted) {
        return Err(input.unknown("state", &format::list(STATES)));
    }
    let (listing, coverage) = join(coordinators::list(client, Vec::new()), Coverage::of_metadata(client)).await;
    let Listing { mut ids, mut failures, .. } = listing?;
    failures.extend(coverage.err().filter(|failure| failure.status != StatusCode::FORBIDDEN));
    let producer = input.trimmed("filter").parse().ok();
    ids.retain(|(_, it)| input.admits(&it.transactional_id) || producer == Some(it.producer_id));
    ids.retain(|(_, it)| wanted.is_empty() || *it.transaction_state == *wanted);
    ids.sort_by_cached_key(|(_, it)| (!is_unfinished(&it.transaction_state), it.transactional_id.clone()));

    let open = ids.partition_point(|(_, it)| is_unfinished(&it.transaction_state)).min(OPEN_TRANSACTIONS_MAX);
    let mut states = coordinators::describe(client, ids.split_at(open).0).await.into_iter();
    let mut rows: Vec<_> = ids.into_iter().map(|id| Row::new(id, states.next().and_then(Result::ok))).collect();
    rows.compact_sort_by_key(|row| std::cmp::Reverse(row.age_ms));
    let pager = Pager::paginate(input, &mut rows)?;
    context.page("Transactions", "Transactions", List { input, rows, pager, failures }).await
}

#[derive(Template)]
#[template(path = "transaction.html")]
struct Detail<'a> {
    id: &'a Text,
    state: TransactionState,
    age: String,
    timeout: String,
    rows: Vec<(Text, i32)>,
    pager: Pager,
    scan: Scan,
}

impl Detail<'_> {
    fn open_in(&self, topic: &Text, partition: &i32) -> Option<&hanging::Open> {
        self.scan.open.iter().find(|open| open.partition == *partition && open.topic == *topic)
    }
}

pub(super) async fn show(context: Context) -> Result<Response> {
    let Context { client, input, .. } = &context;
    let id = input.name("id")?;
    let state = coordinators::state_of(client, &id).await?;
    let mut rows = Vec::new();
    for topic in &state.topics {
        rows.extend(topic.partitions.iter().map(|index| (Text::new(&topic.topic), *index)));
    }
    rows.compact_sort();
    let pager = Pager::paginate(input, &mut rows)?;

    let mut names: Vec<_> = rows.iter().map(|(topic, _)| topic.raw().to_owned()).collect();
    names.dedup();
    let metadata = in_time(&Destination::Any, client.metadata(Some(&names))).await?;
    let mut topics: Vec<_> = metadata.topics.into_iter().map(Topic::from).collect();
    for topic in &mut topics {
        topic.partitions.retain(|index, _| rows.iter().any(|row| row.1 == *index && row.0 == topic.name));
    }
    let mut scan = Scan::read(client, &topics).await;
    scan.open.retain(|open| open.producer.producer_id.0 == state.producer_id);
    let (age, timeout) = (span(age_ms(&state)), span(Some(state.transaction_timeout_ms.into())));
    context.page("Transactions", &id, Detail { id: &id, state, age, timeout, rows, pager, scan }).await
}
