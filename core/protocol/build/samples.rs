//! Generates test support: a random sampler for each message, a list of all messages, and a list of all fields with
//! their schema attributes.

use std::fmt::Write;

use crate::emit::{ident, snake_case};
use crate::model::{Field, Message, Struct, Type, Versions};

/// Implementations of the tests' `Sample` trait, and the functions `codecs` and `fields`.
pub(crate) fn all(messages: &[Message], records: &[Message]) -> String {
    let mut out = String::new();
    let mut list = String::new();
    let mut fields = String::new();
    for (root, group) in [("messages", messages), ("records", records)] {
        for message in group {
            let path = format!("corelane_protocol::{root}::{}", snake_case(&message.name));
            for item in &message.structs {
                sample(&mut out, &path, item);
                facts(&mut fields, message, &path, item);
            }
            let _ = writeln!(list, "Codec::of::<corelane_protocol::{root}::{}>(),", message.name);
        }
    }
    // `inline` leaves the machine code to the tests that call these. A build of the workspace has the feature too.
    let _ = writeln!(
        out,
        "/// Every message and record.\n#[inline]\n#[must_use]\npub fn codecs() -> Vec<Codec> {{\nvec![\n{list}]\n}}
        /// Every field of every struct.\n#[inline]\n#[must_use]\npub fn fields() -> Vec<Field> {{
        let structs: &[fn() -> Vec<Field>] = &[\n{fields}];
        structs.iter().flat_map(|fields| fields()).collect()\n}}
        fn debug_text(value: &dyn std::fmt::Debug) -> String {{\nformat!(\"{{value:?}}\")\n}}"
    );
    out
}

/// Each struct gets a function. The time to compile one function with all fields grows faster than their number.
fn facts(out: &mut String, message: &Message, path: &str, item: &Struct) {
    if item.fields.is_empty() {
        return;
    }
    let _ = writeln!(out, "|| {{\nlet default = {path}::{}::default();\nvec![", item.name);
    for field in &item.fields {
        fact(out, message, item, field);
    }
    out.push_str("]\n},\n");
}

fn fact(out: &mut String, message: &Message, item: &Struct, field: &Field) {
    let range = |versions: Versions| format!("{}..={}", versions.min, versions.max);
    let _ = writeln!(
        out,
        "        Field {{ message: \"{}\", owner: \"{}\", name: \"{}\", owner_versions: {}, versions: {}, nullable: {}, \
         ignorable: {}, default: debug_text(&default.{}{}) }},",
        message.name,
        item.name,
        field.name,
        range(item.versions),
        range(field.versions),
        field.nullable.map_or("None".to_owned(), |nullable| format!("Some({})", range(nullable))),
        field.ignorable,
        ident(field),
        if matches!(field.ty, Type::Newtype(..)) { ".0" } else { "" },
    );
}

fn sample(out: &mut String, path: &str, item: &Struct) {
    let _ = writeln!(out, "#[allow(unused_variables, clippy::field_reassign_with_default, clippy::let_and_return)]");
    let _ = writeln!(out, "impl Sample for {path}::{} {{", item.name);
    let _ = writeln!(out, "#[inline]\nfn sample(source: &mut Source, version: i16) -> Self {{");
    let mutable = if item.fields.is_empty() { "" } else { "mut " };
    let _ = writeln!(out, "let {mutable}this = Self::default();");
    for field in &item.fields {
        let (min, max) = (field.versions.min, field.versions.max);
        let _ = writeln!(out, "if ({min}..={max}).contains(&version) {{ this.{} = {}; }}", ident(field), value(field));
    }
    let _ = writeln!(out, "this\n}}\n}}\n");
}

fn value(field: &Field) -> String {
    let drawn =
        if matches!(field.ty, Type::Array(_)) { "source.list(version)" } else { "Sample::sample(source, version)" };
    match field.nullable {
        None => drawn.to_owned(),
        Some(nullable) => {
            let (min, max) = (nullable.min, nullable.max);
            format!("if ({min}..={max}).contains(&version) && source.one_in(4) {{ None }} else {{ Some({drawn}) }}")
        }
    }
}
