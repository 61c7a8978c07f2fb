//! Looks into settings before they are validated, for code that adds defaults to them. Mistakes are reported later.

use std::collections::BTreeMap;

use super::definition::elements;
use super::listener::Listener;
use super::properties::Setting;
use super::security::SecurityProtocol;
use crate::compact::CompactCollect;

/// The value that wins.
#[must_use]
pub fn last_value<'a>(settings: &'a [Setting], name: &str) -> Option<&'a str> {
    settings.iter().rfind(|setting| setting.name == name).map(|setting| setting.value.as_str())
}

/// The names of the node's own listeners, in upper case.
pub fn listener_names(settings: &[Setting]) -> impl Iterator<Item = String> {
    elements(last_value(settings, "listeners").unwrap_or_default())
        .filter_map(|it| Some(Listener::parse(it).ok()?.name))
}

/// The protocols of the node's listeners and of the one by which it reaches the controllers, by lower-case name.
#[must_use]
pub fn listener_protocols(settings: &[Setting]) -> BTreeMap<String, SecurityProtocol> {
    let list = |name| elements(last_value(settings, name).unwrap_or_default());
    let own = listener_names(settings);
    let with_protocol = |listener: String| {
        let mapped = list("listener.security.protocol.map").filter_map(|entry| entry.rsplit_once(':'));
        let mapped = mapped.filter(|(name, _)| name.trim().eq_ignore_ascii_case(&listener)).last();
        let protocol = SecurityProtocol::parse(mapped.map_or(listener.as_str(), |(_, protocol)| protocol.trim()))?;
        Some((listener.to_ascii_lowercase(), protocol))
    };
    own.chain(list("controller.listener.names").take(1).map(str::to_owned)).filter_map(with_protocol).collect_map()
}
