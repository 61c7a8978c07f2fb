//! Rates that are sampled as the viewer while a page is open, for a console without a login of its own.

use std::collections::VecDeque;

use super::{Ends, TopicKey};
use crate::limits::history::WATCHED_MAX;
use crate::text::Text;

/// A user, and the topic of the page if it has one.
type Page = (Text, Option<TopicKey>);

/// The page that was seen last is at the end.
#[derive(Default)]
pub(crate) struct Watched(VecDeque<(Page, Ends)>);

impl Watched {
    pub(crate) fn with<T>(&mut self, page: &Page, visit: impl FnOnce(&mut Ends) -> T) -> T {
        let known = self.0.iter().position(|(other, _)| other == page).and_then(|index| self.0.remove(index));
        let mut entry = known.unwrap_or_else(|| (page.clone(), Ends::of_total()));
        let result = visit(&mut entry.1);
        if self.0.len() >= WATCHED_MAX {
            self.0.pop_front();
        }
        self.0.push_back(entry);
        result
    }
}
