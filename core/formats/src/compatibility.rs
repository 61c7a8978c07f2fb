//! The parts of a compatibility check that all formats share. Each check asks whether a reader's schema can read the
//! data of a writer's schema.

use std::collections::HashMap;
use std::fmt;

use indexmap::IndexSet;

use crate::error::{Result, prepend};
use crate::limits::{Budget, FINDINGS_MAX};

/// Says which of two schemas is the reader's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// The new schema reads data of the old one.
    Backward,
    /// The old schema reads data of the new one.
    Forward,
}

/// The registry's `compatibilityPolicy`. It affects JSON Schema only.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Policy {
    /// Documents may have any property that their schema allows, declared or not.
    #[default]
    Strict,
    /// Optional properties can be added and removed, whatever `additionalProperties` says.
    Lenient,
}

/// One reason why a schema cannot follow another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Incompatibility {
    /// The rule, under the name that Confluent's registry reports as `errorType`.
    pub kind: &'static str,
    /// The place in the schema.
    pub path: String,
    /// The problem and its remedy.
    pub message: String,
}

impl fmt::Display for Incompatibility {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} at {}: {}", self.kind, if self.path.is_empty() { "/" } else { &self.path }, self.message)
    }
}

/// The names of the two schemas in messages.
#[derive(Clone, Copy)]
pub(crate) struct Roles {
    pub reader: &'static str,
    pub writer: &'static str,
}

/// The first incompatibilities of a pair of types, with paths relative to that pair.
#[derive(Clone, Default)]
pub(crate) struct Findings(Vec<Incompatibility>);

impl Findings {
    pub(crate) fn one(kind: &'static str, message: String) -> Self {
        Self(vec![Incompatibility { kind, path: String::new(), message }])
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn add(&mut self, segment: &str, kind: &'static str, message: String) {
        self.merge(Self::one(kind, message).within(segment));
    }

    pub(crate) fn merge(&mut self, other: Self) {
        self.0.extend(other.0.into_iter().take(FINDINGS_MAX - self.0.len()));
    }

    pub(crate) fn within(mut self, segment: impl fmt::Display) -> Self {
        self.0.iter_mut().for_each(|finding| prepend(&mut finding.path, &segment));
        self
    }

    fn bytes(&self) -> usize {
        self.0.iter().map(|finding| finding.path.len() + finding.message.len()).sum()
    }
}

/// A comparison that could not finish never counts as compatible.
pub(crate) fn report(findings: Result<Findings>) -> Vec<Incompatibility> {
    let remedy = "change the schema, or set the subject's compatibility to NONE";
    findings.unwrap_or_else(|error| Findings::one("NOT_COMPARABLE", format!("{error}; {remedy}"))).0
}

/// The addresses of a reader's type and a writer's type.
type Pair = (usize, usize);

/// Remembers compared pairs, so that recursive types terminate and shared types do not take exponential time.
#[derive(Default)]
pub(crate) struct Memo {
    pub budget: Budget,
    /// Pairs that are compatible or still being compared, in the order in which they began.
    assumed: IndexSet<Pair>,
    failed: HashMap<Pair, Findings>,
}

impl Memo {
    pub(crate) fn pair<T>(reader: &T, writer: &T) -> Pair {
        (std::ptr::from_ref(reader).addr(), std::ptr::from_ref(writer).addr())
    }

    /// Returns the result if it is known. Otherwise the caller compares the pair and calls [`Self::end`].
    pub(crate) fn begin(&mut self, pair: Pair) -> Result<Option<Findings>> {
        if let Some(findings) = self.failed.get(&pair) {
            return self.budget.spend_bytes(findings.bytes()).map(|()| Some(findings.clone()));
        }
        if !self.assumed.insert(pair) {
            return self.budget.spend(1).map(|()| Some(Findings::default()));
        }
        self.budget.enter().map(|()| None)
    }

    pub(crate) fn end(&mut self, pair: Pair, findings: Findings) -> Result<Findings> {
        self.budget.leave();
        if !findings.is_empty() {
            // Pairs that began later may have passed only because this one was assumed to pass.
            while self.assumed.pop().is_some_and(|later| later != pair) {}
            self.budget.spend_bytes(findings.bytes())?;
            self.failed.insert(pair, findings.clone());
        }
        Ok(findings)
    }
}
