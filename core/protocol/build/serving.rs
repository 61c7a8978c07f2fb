//! Writes what a broker needs to bound the cost of a request: the refusal of a whole request, the removal of repeated
//! names, and the weight of a response.

use std::fmt::Write;

use crate::emit::{ident, snake_case};
use crate::model::{Field, Message, Struct, Type};

/// `Weigh` for one struct of a response.
pub(crate) fn weigh(out: &mut String, item: &Struct) {
    let is_indirect = |it: &&Field| matches!(it.ty, Type::String | Type::Bytes | Type::Struct(_) | Type::Array(_));
    let terms: Vec<_> =
        item.fields.iter().filter(is_indirect).map(|field| format!("self.{}.heap_bytes()", ident(field))).collect();
    let sum = if terms.is_empty() { "0".to_owned() } else { terms.join(" + ") };
    let _ =
        writeln!(out, "\nimpl Weigh for {} {{\n#[inline]\nfn heap_bytes(&self) -> usize {{\n{sum}\n}}\n}}", item.name);
}

/// Statements that remove repeated elements from the lists within `value` that are marked `once`.
pub(crate) fn drop_repeats(message: &Message, item: &Struct, value: &str) -> String {
    let mut out = String::new();
    for field in item.fields.iter().filter(|field| field.once) {
        let (within, write) = match element(field) {
            Type::Struct(name) => (drop_repeats(message, message.find(name), "it"), "it.write(writer, version)"),
            Type::String => (String::new(), "{ writer.raw(it.as_bytes()); Ok(()) }"),
            _ => (String::new(), "{ writer.raw(&it.to_be_bytes()); Ok(()) }"),
        };
        let list = format!("&mut {value}.{}", ident(field));
        let _ = match field.nullable {
            Some(_) => writeln!(out, "if let Some(list) = {list} {{"),
            None => writeln!(out, "{{\nlet list = {list};"),
        };
        if !within.is_empty() {
            let _ = writeln!(out, "for it in list.iter_mut() {{\n{within}}}");
        }
        let _ = writeln!(out, "crate::repeats::keep_first(list, |writer, it| {write});\n}}");
    }
    out
}

/// An expression for the response that refuses the request `self` with `code` and `message`.
pub(crate) fn refusal(request: &Message, response: &Message) -> String {
    refused(request, response, &response.name, &Type::Struct(request.name.clone()), "self")
}

/// The struct `name` of the response, as the result for `value` of the request, which has the type `asked`.
fn refused(request: &Message, response: &Message, name: &str, asked: &Type, value: &str) -> String {
    let mut out = format!("{{\nlet mut part = super::{}::{name}::default();\n", snake_case(&response.name));
    let mut is_named = false;
    for field in &response.find(name).fields {
        let target = format!("part.{}", ident(field));
        match (field.name.as_str(), asked) {
            ("error_code", _) => _ = writeln!(out, "{target} = code;"),
            ("error_message", _) => _ = writeln!(out, "{target} = message.clone().into();"),
            (_, Type::Struct(asked)) => {
                for source in &request.find(asked).fields {
                    let (from, is_source) = (format!("{value}.{}", ident(source)), field.of.contains(&source.name));
                    if !matches!(field.ty, Type::Array(_) | Type::Struct(_)) {
                        if value != "self" && (is_source || source.name == field.name) && source.ty == field.ty {
                            let _ = writeln!(out, "{target} = {from}.clone().into();");
                        }
                    } else if is_source && let Type::Struct(result) = element(field) {
                        let result = refused(request, response, result, element(source), "it");
                        let _ =
                            writeln!(out, "for it in &{from} {{\nlet result = {result};\n{target}.push(result);\n}}");
                    }
                }
            }
            _ if field.ty == *asked && !is_named => {
                is_named = true;
                let _ = writeln!(out, "{target} = {value}.clone().into();");
            }
            _ => {}
        }
    }
    out + "part\n}"
}

fn element(field: &Field) -> &Type {
    match &field.ty {
        Type::Array(element) => element,
        other => other,
    }
}
