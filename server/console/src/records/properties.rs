//! Seeded property tests. serde_json says what random JSON means, and searches and filters must agree with it.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::iter::once;

use serde_json::{Value, json};

use super::Part;
use super::filter::{Document, Filter, Source};
use super::needle::Needle;

const SEEDS: u64 = 3_000;
const CHARACTERS: [char; 24] = [
    'a', 'A', 'b', 'n', 'u', '0', ' ', ' ', ',', ':', '{', ']', '"', '\\', '/', '\n', '\t', '\0', 'ë', 'Ë', 'Σ', 'ς',
    '😀', '𐐀',
];

struct Random {
    seed: u64,
    draws: u64,
}

fn seeds() -> impl Iterator<Item = Random> {
    (0..SEEDS).map(|seed| Random { seed, draws: 0 })
}

impl Random {
    fn below(&mut self, end: usize) -> usize {
        self.draws += 1;
        BuildHasherDefault::<DefaultHasher>::new().hash_one((self.seed, self.draws)) as usize % end
    }

    fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())].clone()
    }

    fn text(&mut self) -> String {
        (0..self.below(6)).map(|_| self.pick(&CHARACTERS)).collect()
    }

    fn integer(&mut self) -> i128 {
        self.pick(&[-1, 99, 1 << 53, i64::MIN.into(), i64::MAX.into(), (u64::MAX - 2).into()]) + self.below(3) as i128
    }

    fn value(&mut self, depth: usize) -> Value {
        match self.below(if depth == 0 { 4 } else { 8 }) {
            0 => self.pick(&[json!(null), json!(true), json!(-0.25)]),
            1 => json!(self.integer()),
            2 | 3 => json!(self.text()),
            4 | 5 => (0..self.below(4)).map(|_| self.value(depth - 1)).collect(),
            _ => (0..self.below(4)).map(|_| (self.text(), self.value(depth - 1))).collect(),
        }
    }

    /// One piece for each character. The pieces of two spellings of a value correspond to each other.
    fn pieces(&mut self, value: &Value) -> Vec<String> {
        let (brackets, children): (_, Vec<_>) = match value {
            Value::String(text) => {
                let characters = text.chars().map(|character| self.character(character));
                return once("\"".into()).chain(characters).chain(once("\"".into())).collect();
            }
            Value::Array(elements) => (["[", "]"], elements.iter().map(|element| self.pieces(element)).collect()),
            Value::Object(members) => {
                let member = |(name, value)| [self.pieces(&json!(name)), self.spaced(":"), self.pieces(value)].concat();
                (["{", "}"], members.iter().map(member).collect())
            }
            _ => return value.to_string().chars().map(String::from).collect(),
        };
        [self.spaced(brackets[0]), children.join(&self.spaced(",")[..]), self.spaced(brackets[1])].concat()
    }

    fn spaced(&mut self, sign: &str) -> Vec<String> {
        let spaces = ["", "", " ", "\r\n\t "];
        vec![[self.pick(&spaces), sign, self.pick(&spaces)].concat()]
    }

    fn character(&mut self, character: char) -> String {
        let (units, short) = (character.encode_utf16(&mut [0; 2]).to_vec(), json!(character).to_string());
        match self.below(8) {
            0 => units.iter().map(|unit| format!("\\u{unit:04x}")).collect(),
            1 => units.iter().map(|unit| format!("\\u{unit:04X}")).collect(),
            2 | 3 if character == '/' => r"\/".into(),
            _ => short[1..short.len() - 1].into(),
        }
    }

    fn spell(&mut self, value: &Value) -> String {
        let json = self.pieces(value).concat();
        assert_eq!(serde_json::from_str::<Value>(&json).unwrap(), *value, "seed {}", self.seed);
        json
    }

    fn slice<'a, T>(&mut self, items: &'a [T]) -> &'a [T] {
        let rest = &items[self.below(items.len())..];
        &rest[..=self.below(rest.len().min(12))]
    }
}

fn fold(text: &str) -> String {
    text.to_lowercase().replace('ς', "σ")
}

/// Also checks that the marks agree with the search, and cut no character.
fn finds(needle: &str, text: &str) -> bool {
    let found = Needle::new(needle);
    let spans = found.spans(text.as_bytes());
    assert!(spans.iter().all(|span| text.get(span.clone()).is_some_and(|it| !it.is_empty())), "{needle} in {text}");
    assert_eq!(found.is_in(text.as_bytes()), !spans.is_empty(), "{needle} in {text}");
    !spans.is_empty()
}

#[test]
fn any_piece_of_one_spelling_is_found_in_another() {
    for mut random in seeds() {
        let value = json!([random.value(3)]);
        let (json, pieces) = (random.spell(&value), random.pieces(&value));
        for needle in [random.slice(&pieces).concat(), value.to_string(), format!("{value:#}")] {
            assert!(finds(&needle, &json), "seed {}: {needle} in {json}", random.seed);
        }
    }
}

#[test]
fn any_piece_of_the_stored_text_or_of_a_parsed_string_is_found() {
    for mut random in seeds() {
        let text = random.text() + "x" + &random.text();
        let value = json!([random.value(2), text]);
        let json = random.spell(&value);
        for source in [&json, &text] {
            let needle: String = random.slice(&source.chars().collect::<Vec<_>>()).iter().collect();
            assert!(finds(&needle.to_uppercase(), &json), "seed {}: {needle} in {json}", random.seed);
        }
    }
}

#[test]
fn a_member_is_found_only_with_the_same_string_and_is_marked_exactly() {
    for mut random in seeds() {
        let text = random.text();
        let others = [text.to_uppercase(), text.replace(' ', ""), text.replace(',', ", "), random.text()];
        let other = random.pick(&others);
        let member = json!({ "x": text });
        let (json, needle) = (random.spell(&json!(["Ëİ", member, 1])), random.spell(&json!({ "x": other })));
        assert_eq!(finds(&needle, &json), fold(&text) == fold(&other), "seed {}: {needle} in {json}", random.seed);
        for span in Needle::new(&needle).spans(json.as_bytes()) {
            assert_eq!(serde_json::from_str::<Value>(&json[span]).unwrap(), member, "seed {}", random.seed);
        }
    }
}

fn admits(filter: &str, json: &str) -> bool {
    let document = Document { source: Source::Part(Part::Value), bytes: Some(json.as_bytes()), times: &[] };
    filter.parse::<Filter>().unwrap().admits(&once(document))
}

#[test]
fn a_filter_compares_the_field_at_its_path() {
    for mut random in seeds() {
        let (field, operand, order) = if random.below(2) == 0 {
            let (field, operand) = (random.integer(), random.integer());
            let spellings = [format!("{operand}"), format!("{operand}.00"), format!("{operand:e}")];
            (random.pick(&[json!(field), json!(field.to_string())]), random.pick(&spellings), field.cmp(&operand))
        } else {
            let texts = [random.text(), random.text()];
            let operand = random.pick(&texts);
            (json!(texts[0]), random.spell(&json!(operand)), texts[0].cmp(&operand))
        };
        let (mut value, mut path) = (field, String::new());
        for _ in 0..random.below(4) {
            let (name, other) = (random.text(), random.value(2));
            (value, path) = match random.below(2) {
                0 => (json!([other, value, other]), format!("[1]{path}")),
                _ => (json!({ &name: value, format!("{name} "): other }), format!("[{}]{path}", json!(name))),
            };
        }
        let json = random.spell(&value);
        let expected = [order.is_eq(), order.is_ne(), order.is_lt(), order.is_le(), order.is_gt(), order.is_ge()];
        let found = ["=", "!=", "<", "<=", ">", ">="].map(|sign| admits(&format!("value{path}{sign}{operand}"), &json));
        assert_eq!(found, expected, "seed {}: {path} and {operand} in {json}", random.seed);
    }
}
