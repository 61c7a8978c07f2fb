//! JSON Schema compatibility: the reader may drop or loosen the writer's demands, but not add or tighten any.
//!
//! As in Confluent's registry, this compares the structure of two schemas, and does not decide in general whether one
//! set of documents contains another. Objects and arrays are in `compare_containers`.

use indexmap::IndexSet;

use super::patterns::Patterns;
use super::{Combinator, JsonSchema, Node, NodeId, ROOT, Shape};
use crate::compatibility::{Findings, Memo, Policy, Roles};
use crate::error::{Result, bail};
use crate::limits::DEPTH_MAX;

pub(crate) fn compare(reader: &JsonSchema, writer: &JsonSchema, roles: Roles, policy: Policy) -> Result<Findings> {
    let (reader, writer) = (&reader.nodes[..], &writer.nodes[..]);
    Comparison { reader, writer, roles, policy, memo: Memo::default(), patterns: Patterns::default() }.nodes(ROOT, ROOT)
}

pub(super) struct Comparison<'a> {
    pub reader: &'a [Node],
    pub writer: &'a [Node],
    pub roles: Roles,
    pub policy: Policy,
    pub memo: Memo,
    pub patterns: Patterns,
}

type Branches<'a> = (Combinator, &'a [NodeId]);

/// A one-to-one assignment of the branches of one schema to those of the other.
struct Matching<'a> {
    /// Each of these needs a partner.
    seekers: &'a [NodeId],
    candidates: &'a [NodeId],
    reader_seeks: bool,
    /// For each candidate, its seeker.
    partners: Vec<Option<usize>>,
}

impl Comparison<'_> {
    pub(super) fn nodes(&mut self, read_id: NodeId, written_id: NodeId) -> Result<Findings> {
        let (read, written) = (target(self.reader, read_id)?, target(self.writer, written_id)?);
        let pair = Memo::pair(read, written);
        if let Some(known) = self.memo.begin(pair)? {
            return Ok(known);
        }
        let findings = match (branches(read), branches(written)) {
            _ if matches!(read.shape, Shape::Any) || matches!(written.shape, Shape::Never) => Ok(Findings::default()),
            // One alternative may take all of the writer's conditions, as when an enum becomes optional.
            (Some(read @ (Combinator::Any | Combinator::One, ids)), Some(written @ (Combinator::All, _))) => {
                match self.combinations(read, written)? {
                    findings if findings.is_empty() => Ok(findings),
                    findings => self.any_pair(ids, &[written_id], findings),
                }
            }
            (Some(read), Some(written)) => self.combinations(read, written),
            (Some((how, ids)), None) if how != Combinator::All || ids.len() == 1 => {
                self.any_pair(ids, &[written_id], self.type_changed(read, written))
            }
            (None, Some((how, ids))) if how == Combinator::All || ids.len() == 1 => {
                self.any_pair(&[read_id], ids, self.type_changed(read, written))
            }
            _ => self.shapes(read, written),
        };
        self.memo.end(pair, findings?)
    }

    fn shapes(&mut self, read: &Node, written: &Node) -> Result<Findings> {
        if std::mem::discriminant(&read.shape) != std::mem::discriminant(&written.shape) {
            return Ok(self.type_changed(read, written));
        }
        let mut findings = match (&read.shape, &written.shape) {
            (Shape::Object(read), Shape::Object(written)) => self.objects(read, written),
            (Shape::Array(read), Shape::Array(written)) => self.arrays(read, written),
            (Shape::Not(read), Shape::Not(written)) => self.negations(*read, *written),
            (Shape::Values(read), Shape::Values(written)) => self.values(read, written),
            (read, written) => self.scalars(read, written),
        }?;
        for (bound, limit) in &read.bounds {
            match written.limit(bound.keyword) {
                Some(other) if other == *limit || (bound.admits)(&other, limit) => {}
                Some(_) => findings.merge(self.stricter(bound.keyword, bound.tightened)),
                None => findings.merge(self.stricter(bound.keyword, bound.added)),
            }
        }
        Ok(findings)
    }

    fn scalars(&mut self, read: &Shape, written: &Shape) -> Result<Findings> {
        let (keyword, kind) = match (read, written) {
            (Shape::Number { is_integer: true, .. }, Shape::Number { is_integer: false, .. }) => {
                ("type", "TYPE_NARROWED")
            }
            (Shape::Number { multiple_of: Some(read), .. }, Shape::Number { multiple_of, .. }) => match multiple_of {
                Some(written) if written.is_multiple_of(*read) => return Ok(Findings::default()),
                Some(written) if read.is_multiple_of(*written) => ("multipleOf", "MULTIPLE_OF_EXPANDED"),
                Some(_) => ("multipleOf", "MULTIPLE_OF_CHANGED"),
                None => ("multipleOf", "MULTIPLE_OF_ADDED"),
            },
            (Shape::String { pattern: Some(read) }, Shape::String { pattern }) => {
                self.memo.budget.spend_bytes(read.len())?;
                match pattern {
                    Some(written) if written == read => return Ok(Findings::default()),
                    Some(_) => ("pattern", "PATTERN_CHANGED"),
                    None => ("pattern", "PATTERN_ADDED"),
                }
            }
            _ => return Ok(Findings::default()),
        };
        Ok(self.stricter(keyword, kind))
    }

    fn values(&mut self, read: &IndexSet<String>, written: &IndexSet<String>) -> Result<Findings> {
        let Roles { reader, writer } = self.roles;
        self.spend_on(read.iter().chain(written))?;
        let Some(missing) = written.difference(read).next() else { return Ok(Findings::default()) };
        let kind = if read.is_subset(written) { "ENUM_ARRAY_NARROWED" } else { "ENUM_ARRAY_CHANGED" };
        Ok(Findings::one(kind, format!("{writer} allows the value {missing:.80}, and {reader} does not"))
            .within("enum"))
    }

    /// The reader may forbid only what the writer forbids, so the two change places.
    fn negations(&mut self, read: NodeId, written: NodeId) -> Result<Findings> {
        std::mem::swap(&mut self.reader, &mut self.writer);
        let reversed = self.nodes(written, read)?;
        std::mem::swap(&mut self.reader, &mut self.writer);
        Ok(if reversed.is_empty() { reversed } else { self.stricter("not", "NOT_TYPE_EXTENDED") })
    }

    /// No findings if some pair is compatible. Otherwise `findings`, with the reasons of the pairs of the same type.
    fn any_pair(&mut self, read: &[NodeId], written: &[NodeId], mut findings: Findings) -> Result<Findings> {
        for &read in read {
            for &written in written {
                let reasons = self.nodes(read, written)?;
                if reasons.is_empty() {
                    return Ok(reasons);
                }
                if target(self.reader, read)?.shape.name() == target(self.writer, written)?.shape.name() {
                    findings.merge(reasons);
                }
            }
        }
        Ok(findings)
    }

    fn combinations(&mut self, (read_as, read): Branches<'_>, (written_as, written): Branches<'_>) -> Result<Findings> {
        if let Some(findings) = self.combinators((read_as, read), (written_as, written)) {
            return Ok(findings);
        }
        let reader_seeks = read.len() < written.len();
        let (seekers, candidates) = if reader_seeks { (read, written) } else { (written, read) };
        let mut matching = Matching { seekers, candidates, reader_seeks, partners: vec![None; candidates.len()] };
        for (seeker, id) in seekers.iter().enumerate() {
            self.memo.budget.spend_bytes(candidates.len())?;
            if self.assign(&mut matching, seeker, &mut vec![false; candidates.len()])? {
                continue;
            }
            let Roles { reader, writer } = self.roles;
            let findings = Findings::one(
                "COMBINED_TYPE_SUBSCHEMAS_CHANGED",
                format!("the subschemas of {writer} do not each have a compatible one of their own in {reader}"),
            );
            // No free candidate fits. Their reasons tell the user what to change.
            let free = candidates.iter().zip(&matching.partners).filter(|(_, partner)| partner.is_none());
            let free: Vec<NodeId> = free.map(|(id, _)| *id).collect();
            return if reader_seeks {
                self.any_pair(&[*id], &free, findings)
            } else {
                self.any_pair(&free, &[*id], findings)
            };
        }
        Ok(Findings::default())
    }

    /// The findings that follow from the keywords and the numbers of branches alone.
    fn combinators(&self, (read_as, read): Branches<'_>, (written_as, written): Branches<'_>) -> Option<Findings> {
        let Roles { reader, writer } = self.roles;
        // With a single branch, all three keywords mean the same.
        let is_no_stricter = match (read_as, read.len(), written_as, written.len()) {
            (Combinator::Any, ..) | (Combinator::One, _, _, 1) | (_, 1, Combinator::All, _) | (_, 1, _, 1) => true,
            _ => read_as == written_as,
        };
        let (kind, message) = if !is_no_stricter {
            let (read_as, written_as) = (read_as.keyword(), written_as.keyword());
            ("COMBINED_TYPE_CHANGED", format!("{read_as} in {reader} may refuse values of {written_as} in {writer}"))
        } else if read_as == Combinator::All && read.len() > written.len() {
            ("PRODUCT_TYPE_EXTENDED", format!("{reader} has more conditions than {writer}"))
        } else if written_as != Combinator::All && read.len() < written.len() {
            ("SUM_TYPE_NARROWED", format!("{reader} has fewer alternatives than {writer}"))
        } else {
            return None;
        };
        Some(Findings::one(kind, message))
    }

    /// Finds a partner for a seeker, and moves earlier seekers if it must (an augmenting path). Branches rarely change
    /// places, so the search begins at the seeker's own position.
    fn assign(&mut self, matching: &mut Matching<'_>, seeker: usize, visited: &mut [bool]) -> Result<bool> {
        self.memo.budget.enter()?;
        let mut found = false;
        for candidate in (seeker..visited.len()).chain(0..seeker) {
            let (own, other) = (matching.seekers[seeker], matching.candidates[candidate]);
            let (read, written) = if matching.reader_seeks { (own, other) } else { (other, own) };
            if !self.nodes(read, written)?.is_empty() || std::mem::replace(&mut visited[candidate], true) {
                continue;
            }
            found = matching.partners[candidate].map_or(Ok(true), |rival| self.assign(matching, rival, visited))?;
            if found {
                matching.partners[candidate] = Some(seeker);
                break;
            }
        }
        self.memo.budget.leave();
        Ok(found)
    }

    fn type_changed(&self, read: &Node, written: &Node) -> Findings {
        if read.is_connect_bytes && written.is_connect_bytes {
            return Findings::default();
        }
        let (Roles { reader, writer }, read, written) = (self.roles, read.shape.name(), written.shape.name());
        Findings::one("TYPE_CHANGED", format!("{reader} has {read} where {writer} has {written}; keep the type"))
    }

    pub(super) fn stricter(&self, keyword: &str, kind: &'static str) -> Findings {
        let Roles { reader, writer } = self.roles;
        let message = format!("\"{keyword}\" in {reader} may refuse values that {writer} allows; leave it as it was");
        Findings::one(kind, message).within(keyword)
    }

    pub(super) fn spend_on<'n>(&mut self, mut names: impl Iterator<Item = &'n String>) -> Result<()> {
        names.try_for_each(|name| self.memo.budget.spend_bytes(name.len()))
    }
}

/// The node at the end of a chain of references.
pub(super) fn target(nodes: &[Node], mut id: NodeId) -> Result<&Node> {
    for _ in 0..DEPTH_MAX {
        match &nodes[id].shape {
            Shape::Reference(next) => id = *next,
            Shape::Invalid(error) => return Err(error.clone()),
            _ => return Ok(&nodes[id]),
        }
    }
    bail!("a chain of $ref is circular, or longer than the limit of {DEPTH_MAX}")
}

fn branches(node: &Node) -> Option<Branches<'_>> {
    match &node.shape {
        Shape::Combined(combinator, branches) => Some((*combinator, branches)),
        Shape::Parts(parts) => Some((Combinator::All, parts)),
        _ => None,
    }
}
