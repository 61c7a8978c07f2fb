//! The settings of a key rotation. docs/internals/key-rotation.md has the protocol.

use std::fmt;
use std::ops::Bound;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;

use super::image::MetadataImage;
use super::operations::{Operations, node_key};
use crate::base::NodeId;

/// A new value begins a rotation.
pub const REQUEST: &str = "corelane.operation.keys.request";
/// The running or the last [`Rotation`].
pub const ROTATION: &str = "corelane.operation.keys.rotation";
/// The field of a node that holds its [`Answer`].
pub const ANSWER: &str = "keys";
const AUTHORITY_PREFIX: &str = "corelane.operation.keys.authority.";

/// Counts the sets of authorities. That of `--cluster` is 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Generation(pub u64);

impl fmt::Display for Generation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    Offer,
    Trust,
    Switch,
    Retire,
    Done,
}

impl Phase {
    const ALL: [Self; 5] = [Self::Offer, Self::Trust, Self::Switch, Self::Retire, Self::Done];

    #[must_use]
    pub fn name(self) -> &'static str {
        ["offer", "trust", "switch", "retire", "done"][self as usize]
    }

    #[must_use]
    pub fn next(self) -> Self {
        Self::ALL.get(self as usize + 1).copied().unwrap_or(self)
    }

    fn parse(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|phase| phase.name() == text)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rotation<'a> {
    pub generation: Generation,
    pub phase: Phase,
    /// No node may trust an older authority.
    pub oldest: Generation,
    /// The value of [`REQUEST`] that it serves.
    pub request: &'a str,
}

impl fmt::Display for Rotation<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {} {}", self.generation, self.phase.name(), self.oldest, self.request)
    }
}

/// The result of a node's step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The certificate of its new authority, in DER.
    Offered(Vec<u8>),
    Done,
    /// It can only take part in a later generation than this.
    Needs(Generation),
    Failed(String),
}

/// A node's answer to one phase.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// The incarnation id. An answer of an earlier process says nothing about the present files.
    pub process: String,
    pub generation: Generation,
    pub phase: Phase,
    pub outcome: Outcome,
}

impl Answer {
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let [process, generation, phase, kind, rest] = words(text)?;
        let outcome = match kind {
            "offered" => Outcome::Offered(BASE64.decode(rest).ok()?),
            "done" => Outcome::Done,
            "needs" => Outcome::Needs(parse_generation(rest)?),
            "failed" => Outcome::Failed(rest.to_owned()),
            _ => return None,
        };
        let generation = parse_generation(generation)?;
        Some(Self { process: process.to_owned(), generation, phase: Phase::parse(phase)?, outcome })
    }
}

impl fmt::Display for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {} ", self.process, self.generation, self.phase.name())?;
        match &self.outcome {
            Outcome::Offered(certificate) => write!(f, "offered {}", BASE64.encode(certificate)),
            Outcome::Done => write!(f, "done -"),
            Outcome::Needs(generation) => write!(f, "needs {generation}"),
            Outcome::Failed(why) => write!(f, "failed {why}"),
        }
    }
}

/// The part of a rotation that one node acts on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Duty {
    pub generation: Generation,
    pub phase: Phase,
    pub oldest: Generation,
    /// The listed authorities, in DER.
    pub listed: Vec<Vec<u8>>,
    /// The one that is listed for this node in this generation.
    pub own: Option<Vec<u8>>,
}

/// The name and the value of the setting that lists an authority.
#[must_use]
pub fn listing(generation: Generation, id: NodeId, certificate: &[u8]) -> (String, String) {
    (authority_key(generation, id), BASE64.encode(certificate))
}

#[must_use]
pub fn authority_key(generation: Generation, id: NodeId) -> String {
    format!("{AUTHORITY_PREFIX}{generation}.{id}")
}

/// The last word has the rest of the text.
fn words<const N: usize>(text: &str) -> Option<[&str; N]> {
    Vec::from_iter(text.splitn(N, ' ')).try_into().ok()
}

fn parse_generation(text: &str) -> Option<Generation> {
    text.parse().ok().map(Generation)
}

impl<'a> Operations<'a> {
    #[must_use]
    pub fn rotation(self) -> Option<Rotation<'a>> {
        let [generation, phase, oldest, request] = words(self.get(ROTATION)?)?;
        let generation = parse_generation(generation)?;
        Some(Rotation { generation, phase: Phase::parse(phase)?, oldest: parse_generation(oldest)?, request })
    }

    /// The request that no rotation serves yet.
    #[must_use]
    pub fn new_key_request(self) -> Option<&'a str> {
        self.get(REQUEST).filter(|request| self.rotation().is_none_or(|it| it.request != *request))
    }

    #[must_use]
    pub fn is_rotating_keys(self) -> bool {
        self.new_key_request().is_some() || self.rotation().is_some_and(|it| it.phase != Phase::Done)
    }

    /// The listed authorities, each with its certificate in Base64.
    pub fn authorities(self) -> impl Iterator<Item = (Generation, NodeId, &'a str)> {
        let from_first = self.0.range::<str, _>((Bound::Included(AUTHORITY_PREFIX), Bound::Unbounded));
        let listed = from_first.map_while(|(name, value)| Some((name.strip_prefix(AUTHORITY_PREFIX)?, value)));
        listed.filter_map(|(name, value)| {
            let (generation, id) = name.split_once('.')?;
            Some((parse_generation(generation)?, NodeId(id.parse().ok()?), value.as_str()))
        })
    }

    #[must_use]
    pub fn key_duty(self, id: NodeId) -> Option<Duty> {
        let Rotation { generation, phase, oldest, .. } = self.rotation()?;
        let listed = self.authorities().filter_map(|(.., text)| BASE64.decode(text).ok()).collect();
        let own = self.get(&authority_key(generation, id)).and_then(|text| BASE64.decode(text).ok());
        Some(Duty { generation, phase, oldest, listed, own })
    }
}

impl MetadataImage {
    /// The outcome of the present phase in that node's registered process.
    #[must_use]
    pub fn key_outcome(&self, id: NodeId) -> Option<Outcome> {
        let operations = self.operations();
        let rotation = operations.rotation()?;
        let answer = Answer::parse(operations.get(&node_key(id, ANSWER))?)?;
        let of_controller = || self.controller(id).map(|it| it.incarnation_id);
        let process = self.broker(id).map(|it| it.incarnation_id).or_else(of_controller)?;
        let is_current = answer.generation == rotation.generation && answer.phase == rotation.phase;
        (is_current && answer.process == process.to_string()).then_some(answer.outcome)
    }
}
