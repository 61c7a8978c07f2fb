//! Checks a value against a JSON Schema before the console produces it.

use std::collections::HashSet;

use regex_syntax::hir::Hir;

use super::patterns::Patterns;
use super::{Array, Combinator, JsonSchema, Node, NodeId, Object, ROOT, Shape};
use crate::error::{Error, Result, bail, ensure};
use crate::json::{Decimal, Json, Members};
use crate::limits::Budget;

/// The positions of the properties or items of a value that some keyword has checked.
type Evaluated = HashSet<usize>;

impl JsonSchema {
    pub(crate) fn check(&self, value: &Json) -> Result<()> {
        let mut patterns = Patterns::default();
        let mut checker = Checker::new(&self.nodes, &mut patterns);
        let result = checker.check(ROOT, value);
        checker.undecided.map_or(result.map(drop), Err)
    }
}

pub(super) struct Checker<'a> {
    nodes: &'a [Node],
    patterns: &'a mut Patterns,
    budget: Budget,
    /// A part of the schema could not be applied. This fails the check even inside a `not` or an `anyOf`.
    pub undecided: Option<Error>,
}

impl<'a> Checker<'a> {
    pub(super) fn new(nodes: &'a [Node], patterns: &'a mut Patterns) -> Self {
        Self { nodes, patterns, budget: Budget::default(), undecided: None }
    }

    pub(super) fn check(&mut self, id: NodeId, value: &Json) -> Result<Evaluated> {
        let mut evaluated = Evaluated::new();
        self.budget.enter()?;
        let result = self.apply(id, value, &mut evaluated);
        self.budget.leave();
        result?;
        self.budget.spend(evaluated.len())?;
        Ok(evaluated)
    }

    /// A check whose failure is no error.
    fn attempt(&mut self, id: NodeId, value: &Json) -> Result<Option<Evaluated>> {
        let result = self.check(id, value).ok();
        self.budget.spend(1).map(|()| result)
    }

    fn apply(&mut self, id: NodeId, value: &Json, evaluated: &mut Evaluated) -> Result<()> {
        let node = &self.nodes[id];
        let subschema = match (&node.shape, value) {
            (Shape::Parts(parts), _) => return parts.iter().try_for_each(|part| self.apply(*part, value, evaluated)),
            (Shape::Combined(combinator, branches), _) => {
                return self.combined(*combinator, branches, value, evaluated);
            }
            (Shape::Array(array), Json::Array(items)) => return self.array(node, array, items, evaluated),
            (Shape::Object(object), Json::Object(members)) => {
                check_bounds(node, |_| Some(members.len() as f64))?;
                self.dependencies(object, value, evaluated)?;
                return self.properties(object, members, evaluated);
            }
            (Shape::Not(inner), _) => {
                ensure!(self.attempt(*inner, value)?.is_none(), "\"not\" forbids {}", value.describe());
                None
            }
            (Shape::Conditional { condition, then, otherwise }, _) => match self.attempt(*condition, value)? {
                Some(positions) => {
                    evaluated.extend(positions);
                    *then
                }
                None => *otherwise,
            },
            (Shape::Reference(target), _) => Some(*target),
            _ => return self.scalar(node, value),
        };
        if let Some(id) = subschema {
            evaluated.extend(self.check(id, value)?);
        }
        Ok(())
    }

    fn scalar(&mut self, node: &Node, value: &Json) -> Result<()> {
        self.budget.spend_bytes(value.text_bytes())?;
        match (&node.shape, value) {
            (Shape::Any, _) | (Shape::Null, Json::Null) | (Shape::Boolean, Json::Bool(_)) => {}
            (Shape::Never, _) => bail!("the schema does not allow a value here"),
            (Shape::Invalid(error), _) => return Err(self.undecided.insert(error.clone()).clone()),
            (Shape::Values(values), _) => {
                ensure!(values.contains(&self.key(value)?), "{} is not an allowed value", value.describe());
            }
            (Shape::Number { is_integer, multiple_of }, Json::Number(digits)) => {
                let number: f64 = digits.parse().map_err(Error::new)?;
                ensure!(!is_integer || number.fract() == 0.0, "expected an integer, found {digits:.40}");
                let divides = |divisor| Decimal::parse(digits).is_some_and(|number| number.is_multiple_of(divisor));
                ensure!(multiple_of.is_none_or(divides), "{digits:.40} violates \"multipleOf\"");
                check_bounds(node, |_| Some(number))?;
            }
            (Shape::String { pattern }, Json::String(text)) => {
                check_bounds(node, |_| Some(text.chars().count() as f64))?;
                if let Some(pattern) = pattern {
                    ensure!(self.matches(pattern, text)?, "the string does not match the pattern '{pattern:.80}'");
                }
            }
            (shape, _) => ensure!(node.is_inferred, "expected {}, found {}", shape.name(), value.describe()),
        }
        Ok(())
    }

    fn combined(
        &mut self,
        how: Combinator,
        branches: &[NodeId],
        value: &Json,
        evaluated: &mut Evaluated,
    ) -> Result<()> {
        let mut passed = 0;
        let mut reason = None;
        for branch in branches {
            match self.check(*branch, value) {
                Ok(positions) => {
                    evaluated.extend(positions);
                    passed += 1;
                }
                Err(error) if how == Combinator::All => return Err(error),
                // For a nullable value, the other branch has the useful reason.
                Err(_) if matches!(self.nodes[*branch].shape, Shape::Null) => {}
                Err(error) => reason = reason.or(Some(error)),
            }
            self.budget.spend(1)?;
        }
        match (how, passed, reason) {
            (Combinator::All, ..) | (Combinator::Any, 1.., _) | (Combinator::One, 1, _) => Ok(()),
            (_, 0, Some(reason)) => bail!("the value fits no alternative; the first says: {reason}"),
            _ => bail!("the value fits {passed} alternatives of \"{}\"", how.keyword()),
        }
    }

    fn array(&mut self, node: &Node, array: &Array, items: &[Json], evaluated: &mut Evaluated) -> Result<()> {
        self.budget.spend(items.len())?;
        let after_tuple = if array.tuple.is_empty() { array.items } else { array.rest.additional };
        let mut seen = HashSet::new();
        let mut contained = 0_usize;
        for (index, item) in items.iter().enumerate() {
            ensure!(!array.is_unique || seen.insert(self.key(item)?), "item {index} violates \"uniqueItems\"");
            if let Some(contains) = array.contains
                && self.attempt(contains, item)?.is_some()
            {
                contained += 1;
                evaluated.insert(index);
            }
            let unevaluated = array.rest.unevaluated.filter(|_| !evaluated.contains(&index));
            if let Some(schema) = array.tuple.get(index).copied().or(after_tuple).or(unevaluated) {
                self.check(schema, item).map_err(|error| error.within(index))?;
                evaluated.insert(index);
            }
        }
        let needs_one = array.contains.is_some() && node.limit("minContains").is_none();
        ensure!(contained > 0 || !needs_one, "no item fits \"contains\"");
        check_bounds(node, |keyword| match keyword {
            "minContains" | "maxContains" => array.contains.map(|_| contained as f64),
            _ => Some(items.len() as f64),
        })
    }

    fn dependencies(&mut self, object: &Object, value: &Json, evaluated: &mut Evaluated) -> Result<()> {
        self.required(&object.required, value)?;
        for (name, _) in value.as_object().into_iter().flatten() {
            self.budget.spend_bytes(name.len())?;
            if let Some(required) = object.dependent_required.get(name) {
                self.required(required, value)?;
            }
            if let Some(schema) = object.dependent_schemas.get(name) {
                evaluated.extend(self.check(*schema, value)?);
            }
        }
        Ok(())
    }

    fn required(&mut self, names: &indexmap::IndexSet<String>, value: &Json) -> Result<()> {
        for name in names {
            self.budget.spend_bytes(name.len())?;
            ensure!(value.get(name).is_some(), "the required property '{name:.80}' is missing");
        }
        Ok(())
    }

    fn properties(&mut self, object: &Object, members: &Members, evaluated: &mut Evaluated) -> Result<()> {
        for (index, (name, value)) in members.iter().enumerate() {
            if let Some(names) = object.names {
                self.check(names, &name.as_str().into()).map_err(|error| error.within(name))?;
            }
            let mut schemas = self.declared(object, name)?;
            if schemas.is_empty() {
                schemas
                    .extend(object.rest.additional.or(object.rest.unevaluated.filter(|_| !evaluated.contains(&index))));
            }
            for schema in schemas {
                self.check(schema, value).map_err(|error| error.within(name))?;
                evaluated.insert(index);
            }
        }
        Ok(())
    }

    /// The schemas that `properties` and `patternProperties` give a property.
    pub(super) fn declared(&mut self, object: &Object, name: &str) -> Result<Vec<NodeId>> {
        let mut schemas = Vec::from_iter(object.properties.get(name).copied());
        for (pattern, schema) in &object.patterns {
            schemas.extend(self.matches(pattern, name)?.then_some(*schema));
        }
        Ok(schemas)
    }

    pub(super) fn tree(&mut self, pattern: &str) -> Result<Hir> {
        self.patterns.tree(pattern, &mut self.budget)
    }

    fn matches(&mut self, pattern: &str, text: &str) -> Result<bool> {
        self.patterns.matches(pattern, text, &mut self.budget).inspect_err(|error| self.undecided = Some(error.clone()))
    }

    fn key(&mut self, value: &Json) -> Result<String> {
        let key = value.equality_key();
        self.budget.spend(key.len()).map(|()| key)
    }
}

/// `measure` returns the quantity that a keyword limits, or `None` if the keyword does not apply.
fn check_bounds(node: &Node, measure: impl Fn(&str) -> Option<f64>) -> Result<()> {
    for (bound, limit) in &node.bounds {
        if let Some(found) = measure(bound.keyword) {
            ensure!((bound.admits)(&found, limit), "\"{}\" is {limit}, found {found}", bound.keyword);
        }
    }
    Ok(())
}
