//! Asks one node for its parts of a bundle. It answers all of them by itself, without a controller.

use std::net::{IpAddr, UdpSocket};
use std::time::Duration;

use corelane_client::{Address, admin};
use corelane_control::health::{LOG_KEY, REPORT_KEY};
use corelane_core::base::NodeId;
use corelane_core::config::{ConfigSource, list_elements};
use corelane_core::limits::{BUNDLE_ANSWER_MS_MAX, BUNDLE_SCRAPE_BYTES_MAX};
use corelane_core::metadata::ConfigResourceKind;
use ureq::Agent;

use super::settings::{self, Pair};
use super::{Collected, Part};
use crate::support::admin::Admin;
use crate::support::arguments::ClusterArguments;
use crate::support::failure::Failure;

const ADMIN_ADDRESS: &str = "corelane.admin.address";

/// The broker gets a connection of its own, since Metadata does not list one that is fenced.
pub(super) fn of_broker(cluster: &ClusterArguments, id: NodeId, address: &Address, pause: Duration) -> Collected {
    let name = format!("node {id}");
    let reached = cluster.clone().servers_of(vec![address.clone()]).admin();
    let (settings, mut admin) = match reached.and_then(|mut admin| Ok((describe(&mut admin, id, None)?, admin))) {
        Ok(found) => found,
        Err(failure) => return Collected { parts: vec![Part::new(name, Err(failure))], directories: Vec::new() },
    };
    let mut ask = |title: &str, key: &str, if_absent: &str| {
        let text = describe(&mut admin, id, Some(key)).and_then(|found| {
            let value = found.into_iter().find(|(name, _)| name == key).and_then(|(_, value)| value);
            value.ok_or_else(|| Failure::new(format!("it runs Kafka{if_absent}")))
        });
        Part::new(format!("{name}: {title}"), text)
    };
    let mut collected = by_settings(&name, &settings, &address.host, pause);
    collected.parts.push(ask("warnings and errors", LOG_KEY, ", or you lack AlterConfigs on the cluster"));
    // This goes last, because it waits for every disk and shard.
    collected.parts.push(ask("report", REPORT_KEY, ""));
    collected
}

/// The settings of a node on `host`, and the parts to which they lead.
pub(super) fn by_settings(name: &str, settings: &[Pair], host: &str, pause: Duration) -> Collected {
    // Only an address of this machine can be bound.
    let is_local = UdpSocket::bind((host, 0)).is_ok();
    let metrics =
        || metrics_address(settings::value(settings, ADMIN_ADDRESS), host, is_local).and_then(|it| scrape(&it));
    let mut parts = vec![
        Part::new(format!("{name}: settings"), Ok(settings::shown(settings))),
        Part::new(format!("{name}: metrics"), metrics()),
    ];
    if parts.iter().all(|part| part.text.is_ok()) {
        std::thread::sleep(pause);
        parts.push(Part::new(format!("{name}: metrics, later"), metrics()));
    }
    let directories = settings::value(settings, "log.dirs").or(settings::value(settings, "log.dir"));
    let directories = list_elements(directories.filter(|_| is_local).unwrap_or_default());
    Collected { parts, directories: directories.map(str::to_owned).collect() }
}

/// One key, or all settings that are set.
fn describe(admin: &mut Admin, id: NodeId, key: Option<&str>) -> Result<Vec<Pair>, Failure> {
    let keys = key.as_ref().map(std::slice::from_ref);
    let request = admin::describe_configs(ConfigResourceKind::BROKER, &[&id.to_string()], keys);
    let response = admin.within(BUNDLE_ANSWER_MS_MAX, |admin| admin.run(request))?;
    let result = response.results.first().ok_or_else(|| Failure::new("its answer is empty"))?;
    if !result.error_code.is_none() {
        return Err(Failure::new(format!("DescribeConfigs is refused: {}", result.error_code)));
    }
    let set = result.configs.iter().filter(|it| key.is_some() || it.config_source != ConfigSource::Default as i8);
    Ok(set.map(|it| (it.name.to_string(), it.value.as_ref().map(ToString::to_string))).collect())
}

/// Where this machine finds the metrics of a node on `host`.
fn metrics_address(setting: Option<&str>, host: &str, is_local: bool) -> Result<Address, Failure> {
    let parsed = setting.and_then(|it| it.rsplit_once(':')).and_then(|(bound, port)| Some((bound, port.parse().ok()?)));
    let (bound, port) = parsed.ok_or_else(|| {
        Failure::new(format!(
            "{ADMIN_ADDRESS} is not set; add {ADMIN_ADDRESS}=localhost:9404 to the node's settings, restart it, and \
             run this command on its machine"
        ))
    })?;
    let bound = bound.trim_matches(['[', ']']);
    let ip = bound.parse::<IpAddr>().ok();
    if !is_local && (bound == "localhost" || ip.is_some_and(|ip| ip.is_loopback())) {
        return Err(Failure::new(format!("only {host} itself reaches its {ADMIN_ADDRESS}; run this command there")));
    }
    let is_everywhere = bound.is_empty() || ip.is_some_and(|ip| ip.is_unspecified());
    Ok(Address { host: if is_everywhere { host } else { bound }.to_owned(), port })
}

fn scrape(address: &Address) -> Result<String, Failure> {
    let timeout = Some(Duration::from_millis(BUNDLE_ANSWER_MS_MAX));
    let agent =
        Agent::new_with_config(Agent::config_builder().timeout_global(timeout).max_redirects(0).proxy(None).build());
    let response = agent.get(format!("http://{address}/metrics")).call();
    let text = response.and_then(|mut it| it.body_mut().with_config().limit(BUNDLE_SCRAPE_BYTES_MAX).read_to_string());
    match text {
        Ok(text) if text.contains("\ncorelane_info{") => Ok(text),
        // Its page could have anything in it.
        Ok(_) => Err(Failure::new(format!("another program answers at {address}"))),
        Err(error) => Err(Failure::new(format!("{address}: {error}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_loopback_address_of_another_machine_is_not_asked_here() {
        for (setting, is_local, expected) in [
            ("0.0.0.0:9", false, Some("node:9")),
            ("[::]:9", false, Some("node:9")),
            ("inner:9", false, Some("inner:9")),
            ("[::1]:9", true, Some("[::1]:9")),
            ("[::1]:9", false, None),
            ("localhost:9", false, None),
            ("", true, None),
        ] {
            let found = metrics_address(Some(setting), "node", is_local).ok().map(|it| it.to_string());
            assert_eq!(found.as_deref(), expected, "{setting}");
        }
    }
}
