//! A sample value of a JSON Schema. It proposes a few values for each place, and takes the first that passes the check.

use indexmap::IndexSet;

use super::check::Checker;
use super::sample_text::matching;
use super::{Array, Combinator, JsonSchema, Node, NodeId, Object, Patterns, ROOT, Shape};
use crate::error::{Error, Result, bail};
use crate::json::{Json, Members};
use crate::sample::{KEY, TEXT, Walk, number};

/// Constants of an `enum` that are tried.
const CONSTANTS_MAX: usize = 16;

impl JsonSchema {
    pub(crate) fn sample(&self, mut walk: Walk, patterns: &mut Patterns) -> Result<Json> {
        let mut sampler = Sampler { nodes: &self.nodes, checker: Checker::new(&self.nodes, patterns) };
        sampler.value(&[ROOT], 0, &mut walk).map_err(|error| match sampler.checker.undecided {
            Some(cause) => Error::new(format!("{error}: {cause}")),
            None => error,
        })
    }
}

struct Sampler<'a> {
    nodes: &'a [Node],
    checker: Checker<'a>,
}

/// The nodes that one value must fit, with one branch of each choice.
struct Demands<'a>(Vec<&'a Node>);

impl<'a> Sampler<'a> {
    /// A value that fits all of `ids`. Different variants differ where they can, for `uniqueItems`.
    fn value(&mut self, ids: &[NodeId], variant: usize, walk: &mut Walk) -> Result<Json> {
        let mut alternatives = vec![(ids.iter().copied().collect::<IndexSet<_>>(), 0)];
        while let Some((mut chosen, next)) = alternatives.pop() {
            walk.charge(0)?;
            let Some(id) = chosen.get_index(next) else {
                match self.propose(ids, &chosen, variant, walk) {
                    Ok(value) => return Ok(value),
                    Err(error) if alternatives.is_empty() => return Err(error),
                    Err(_) => continue,
                }
            };
            let mut branches = Vec::new();
            match &self.nodes[*id].shape {
                Shape::Reference(target) => chosen.extend([target]),
                Shape::Parts(parts) | Shape::Combined(Combinator::All, parts) => chosen.extend(parts),
                Shape::Combined(_, choice) => branches.extend(choice),
                Shape::Conditional { then, otherwise, .. } => {
                    branches.extend([*then, *otherwise].map(|it| it.unwrap_or(*id)))
                }
                _ => {}
            }
            walk.charge(branches.len() * chosen.len())?;
            branches.sort_by_key(|branch: &NodeId| matches!(self.nodes[*branch].shape, Shape::Null));
            for branch in branches.iter().rev() {
                alternatives.push((chosen.iter().chain([branch]).copied().collect(), next + 1));
            }
            if branches.is_empty() {
                alternatives.push((chosen, next + 1));
            }
        }
        bail!("no value was found that fits")
    }

    fn propose(&mut self, ids: &[NodeId], chosen: &IndexSet<NodeId>, variant: usize, walk: &mut Walk) -> Result<Json> {
        let nodes = self.nodes;
        let demands = Demands(chosen.iter().map(|id| &nodes[*id]).collect());
        for text in demands.constants(variant) {
            walk.charge(text.len())?;
            if let Ok(value) = Json::parse(text).and_then(|value| self.checked(ids, value)) {
                return Ok(value);
            }
        }
        let containers = chosen.iter().filter(|id| matches!(nodes[**id].shape, Shape::Object(_) | Shape::Array(_)));
        let name = format!("{:?}", containers.collect::<Vec<_>>());
        let candidates = match demands.shape() {
            Some(Shape::Object(_)) => {
                let full = walk.nested(name.clone(), |walk| self.object(&demands, true, variant, walk))?;
                if let Ok(value) = self.checked(ids, full) {
                    return Ok(value);
                }
                vec![walk.nested(name, |walk| self.object(&demands, false, variant, walk))?]
            }
            Some(Shape::Array(_)) => {
                vec![walk.nested(name, |walk| self.array(&demands, walk))?, Json::Array(Vec::new())]
            }
            Some(Shape::String { .. }) => demands.strings(variant, &mut self.checker, walk)?,
            Some(Shape::Number { .. }) => demands.numbers(variant),
            _ => vec![Json::String(numbered(TEXT, variant)), number(variant), Json::Bool(variant > 0), Json::Null],
        };
        match candidates.into_iter().find_map(|value| self.checked(ids, value).ok()) {
            Some(value) => Ok(value),
            None => bail!("no value was found that fits"),
        }
    }

    fn checked(&mut self, ids: &[NodeId], value: Json) -> Result<Json> {
        ids.iter().try_for_each(|id| self.checker.check(*id, &value).map(drop)).map(|()| value)
    }

    fn object(&mut self, demands: &Demands<'a>, is_full: bool, variant: usize, walk: &mut Walk) -> Result<Json> {
        let objects = demands.objects();
        let names = objects.iter().flat_map(|object| object.properties.keys().chain(&object.required));
        walk.charge(names.clone().map(|name| objects.len() + name.len() / 16).sum())?;
        let mut names: IndexSet<String> = names.cloned().collect();
        let count_min = demands.least("minProperties").unwrap_or_default() as usize;
        for index in 0..count_min.max(1).saturating_sub(names.len()) {
            walk.charge(0)?;
            let pattern = objects.iter().find_map(|object| object.patterns.keys().next());
            let name = pattern.map(|it| matching(it, 0, index, &mut self.checker, walk)).transpose()?;
            names.insert(name.unwrap_or_else(|| numbered(KEY, index)));
        }
        let mut members = Members::new();
        for name in names {
            let is_required = objects.iter().any(|object| object.required.contains(&name));
            let mut make = |walk: &mut Walk| {
                walk.charge(name.len())?;
                let schemas = self.schemas_of_property(&objects, &name)?;
                self.value(&schemas, variant, walk).map_err(|error| error.within(&name))
            };
            let value = match (is_required || members.len() < count_min, is_full) {
                (true, _) => Some(make(walk)?),
                (false, true) => walk.optional(make)?,
                (false, false) => None,
            };
            members.extend(value.map(|value| (name, value)));
        }
        Ok(Json::Object(Box::new(members)))
    }

    fn schemas_of_property(&mut self, objects: &[&Object], name: &str) -> Result<Vec<NodeId>> {
        let mut schemas = Vec::new();
        for object in objects {
            let declared = self.checker.declared(object, name)?;
            schemas.extend(object.rest.additional.filter(|_| declared.is_empty()).into_iter().chain(declared));
        }
        Ok(schemas)
    }

    fn array(&mut self, demands: &Demands<'a>, walk: &mut Walk) -> Result<Json> {
        let arrays = demands.arrays();
        let has_contains = arrays.iter().any(|array| array.contains.is_some());
        let contained = if has_contains { demands.least("minContains").unwrap_or(1.0) as usize } else { 0 };
        let count_min = contained.max(demands.least("minItems").unwrap_or_default() as usize);
        let is_unique = arrays.iter().any(|array| array.is_unique);
        let mut items = Vec::new();
        for index in 0..arrays.iter().map(|array| array.tuple.len()).fold(count_min.max(1), usize::max) {
            let schemas = arrays.iter().flat_map(|array| {
                let own = array.tuple.get(index).copied().or(array.items).or(array.rest.additional);
                own.into_iter().chain(array.contains.filter(|_| index < contained))
            });
            let schemas: Vec<_> = schemas.collect();
            let mut make = |walk: &mut Walk| self.value(&schemas, if is_unique { index } else { 0 }, walk);
            let item = if index < count_min { Some(make(walk)?) } else { walk.optional(make)? };
            let Some(item) = item else { break };
            items.push(item);
        }
        Ok(Json::Array(items))
    }
}

impl<'a> Demands<'a> {
    /// The values that the schema itself names, as JSON.
    fn constants(&self, variant: usize) -> impl Iterator<Item = &'a str> {
        self.0.iter().flat_map(move |node| {
            let values = if let Shape::Values(values) = &node.shape { values.get_range(variant..) } else { None };
            let values = values.into_iter().flatten().take(CONSTANTS_MAX).map(String::as_str);
            node.example.as_deref().filter(|_| variant == 0).into_iter().chain(values)
        })
    }

    /// The declared type, or else one that the keywords suggest.
    fn shape(&self) -> Option<&'a Shape> {
        let typed = self.0.iter().filter(|node| {
            matches!(node.shape, Shape::Null | Shape::Boolean | Shape::Number { .. } | Shape::String { .. })
                || matches!(node.shape, Shape::Array(_) | Shape::Object(_))
        });
        typed.min_by_key(|node| node.is_inferred).map(|node| &node.shape)
    }

    fn objects(&self) -> Vec<&'a Object> {
        self.0.iter().filter_map(|node| if let Shape::Object(it) = &node.shape { Some(&**it) } else { None }).collect()
    }

    fn arrays(&self) -> Vec<&'a Array> {
        self.0.iter().filter_map(|node| if let Shape::Array(it) = &node.shape { Some(&**it) } else { None }).collect()
    }

    /// The strictest of the lower bounds with this keyword.
    fn least(&self, keyword: &str) -> Option<f64> {
        self.0.iter().filter_map(|node| node.limit(keyword)).reduce(f64::max)
    }

    fn most(&self, keyword: &str) -> Option<f64> {
        self.0.iter().filter_map(|node| node.limit(keyword)).reduce(f64::min)
    }

    fn strings(&self, variant: usize, checker: &mut Checker<'_>, walk: &mut Walk) -> Result<Vec<Json>> {
        let length_min = self.least("minLength").unwrap_or_default() as usize;
        walk.charge(length_min)?;
        let mut plain = numbered(TEXT, variant);
        plain += &"x".repeat(length_min.saturating_sub(plain.len()));
        plain.truncate(self.most("maxLength").map_or(usize::MAX, |length| length as usize));
        let mut texts = vec![plain];
        for node in &self.0 {
            if let Shape::String { pattern: Some(pattern) } = &node.shape {
                texts.extend(matching(pattern, length_min, variant, checker, walk));
            }
        }
        Ok(texts.into_iter().map(Json::String).collect())
    }

    fn numbers(&self, variant: usize) -> Vec<Json> {
        let low = self.least("minimum").into_iter().chain(self.least("exclusiveMinimum")).reduce(f64::max);
        let high = self.most("maximum").into_iter().chain(self.most("exclusiveMaximum")).reduce(f64::min);
        let divisor = self.0.iter().find_map(|node| match &node.shape {
            Shape::Number { multiple_of: Some(it), .. } => Some((it.mantissa as f64, it.exponent)),
            _ => None,
        });
        let (mantissa, exponent) = divisor.unwrap_or((1.0, 0));
        // The way through text gives 0.3 for three times 0.1.
        let multiple = |count: f64| format!("{}e{exponent}", count * mantissa).parse().unwrap_or(f64::NAN);
        let (step, variant) = (multiple(1.0), variant as f64);
        let above = low.filter(|low| *low >= 0.0).map_or(0.0, |low| (low / step).floor() + 1.0) + variant;
        let below = high.map(|high| (high / step).ceil() - 1.0 - variant);
        let multiples = [above, above + 1.0].into_iter().chain(below).map(multiple);
        let others = [low, high, low.zip(high).map(|(low, high)| low.midpoint(high))];
        multiples.chain(others.into_iter().flatten()).filter(|it| it.is_finite()).map(number).collect()
    }
}

fn numbered(word: &str, variant: usize) -> String {
    if variant == 0 { word.to_owned() } else { format!("{word}{variant}") }
}
