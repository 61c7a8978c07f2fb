//! The clients that a quota applies to, in forms, URLs and sentences.

use std::fmt;
use std::net::IpAddr;

use corelane_core::protocol::KafkaString;
use corelane_core::quota::QuotaEntity;

use crate::failure::{Failure, Result};
use crate::format::list;
use crate::input::Input;
use crate::text::Text;

/// The values of the field `entity`, with their labels. Each part that is no default has its name in a field.
pub(super) const SHAPES: [(&str, &str); 10] = [
    ("user", "A user"),
    ("client-id", "A client id"),
    ("user,client-id", "A user with a client id"),
    ("ip", "An IP address"),
    ("default-user", "Default for each user"),
    ("default-client-id", "Default for each client id"),
    ("user,default-client-id", "Default for each client id of a user"),
    ("default-user,client-id", "Default for each user with a client id"),
    ("default-user,default-client-id", "Default for each pair of user and client id"),
    ("default-ip", "Default for each IP address"),
];
const DEFAULT: &str = "default-";

#[derive(PartialEq, Eq)]
pub(super) struct Entity(pub(super) QuotaEntity);

impl Entity {
    /// The entity of a link, with its exact names.
    pub(super) fn linked(input: &Input) -> Result<Self> {
        Self::read(input, Input::name)
    }

    /// The entity that the user has typed.
    pub(super) fn typed(input: &Input) -> Result<Self> {
        Self::read(input, typed_name)
    }

    fn read(input: &Input, name: fn(&Input, &str) -> Result<Text>) -> Result<Self> {
        let (shape, shapes) = (input.get("entity"), SHAPES.map(|(shape, _)| shape));
        if !shapes.contains(&shape) {
            return Err(input.unknown("entity", &shapes.join("; ")));
        }
        let mut parts = Vec::new();
        for part in shape.split(',') {
            parts.push(match part.strip_prefix(DEFAULT) {
                Some(kind) => (KafkaString::copied(kind), None),
                None => (KafkaString::copied(part), Some(KafkaString::from(&name(input, part)?))),
            });
        }
        QuotaEntity::new(parts.iter().map(|(kind, name)| (kind, name))).map(Self).map_err(Failure::invalid)
    }

    /// The query that [`Self::linked`] reads.
    pub(super) fn query(&self) -> String {
        let (mut shape, mut names) = (Vec::new(), String::new());
        for (kind, name) in self.0.parts() {
            shape.push(format!("{}{kind}", if name.is_some() { "" } else { DEFAULT }));
            names.extend(name.map(|name| format!("&{kind}={}", Text::new(&name).url())));
        }
        format!("entity={}{names}", shape.join(","))
    }

    pub(super) fn is_address(&self) -> bool {
        self.0.ip.is_some()
    }

    /// An IPv6 address has many spellings.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        let address = |it: &Self| it.0.parts().next()?.1?.parse::<IpAddr>().ok().filter(|_| it.is_address());
        self == other || address(self).is_some_and(|own| address(other) == Some(own))
    }

    /// The type of each part in words, and its name unless it is the default.
    pub(super) fn labels(&self) -> Vec<(&'static str, Option<Text>)> {
        let label = |kind: &str| match kind {
            "user" => "user",
            "ip" => "IP address",
            _ => "client id",
        };
        self.0.parts().map(|(kind, name)| (label(&kind), name.as_deref().map(Text::new))).collect()
    }
}

impl fmt::Display for Entity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&list(self.labels().into_iter().map(|(label, name)| match name {
            Some(name) => format!("{label} {name}"),
            None => format!("default {label}"),
        })))
    }
}

/// Refuses names that brokers would store, but that would limit nobody.
fn typed_name(input: &Input, kind: &str) -> Result<Text> {
    let name = input.required(kind)?;
    let problem = match (kind, name.raw()) {
        (_, "*" | "<default>") => "is no wildcard here. Choose a default under \"Applies to\"",
        ("user", user) if user.starts_with("User:") => "is written as in an ACL. Leave out \"User:\"",
        ("ip", ip) if ip.parse::<IpAddr>().is_err() => "is not a single IP address, such as 192.0.2.7 or 2001:db8::7",
        _ => return Ok(name),
    };
    Err(Failure::invalid(format!("\"{name}\" {problem}.")))
}
