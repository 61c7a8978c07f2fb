//! The rows of a message list.

use askama::Template;
use corelane_core::base::TopicId;

use super::{Found, Marked, Part, Query, State, View};
use crate::failure::Result;
use crate::format;
use crate::input::Input;

/// A record in the message list. Its size is bounded, whatever that of the record.
pub(crate) struct Row {
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    pub(super) time: i64,
    state: State,
    cells: [Cell; 2],
    headers: Marked,
}

struct Cell {
    part: Part,
    label: &'static str,
    misfit: Option<&'static str>,
    preview: Marked,
}

impl Row {
    fn shown_time(&self) -> String {
        format::time(self.time)
    }
}

impl Found<'_> {
    pub(crate) fn row(&self) -> Row {
        let [key, value] = self.parts;
        let cells = [(Part::Key, key), (Part::Value, value)].map(|(part, content)| {
            let preview = Marked::of_content(content, part, self.matcher, View::Row);
            Cell { part, label: content.label(), misfit: content.misfit(), preview }
        });
        let headers = Marked::of_headers(self.record, self.matcher, View::Row);
        Row { partition: self.partition, offset: self.offset, time: self.time, state: self.state, cells, headers }
    }
}

#[derive(Template)]
#[template(path = "message_rows.html")]
pub(crate) struct Rows {
    query: String,
    rows: Vec<Row>,
}

impl Rows {
    /// The rows link to their records in the topic that the request names.
    pub(crate) fn new(input: &Input, topic_id: TopicId, rows: Vec<Row>) -> Result<Self> {
        input.name("topic").map(|_| Self { query: Query::record_url(input, topic_id), rows })
    }
}
