//! The settings of `--dev`. The file wins over its defaults, its flags over the file, and `--override` over all.

use corelane_core::config::{BrokerConfig, Notice, Setting, SettingSource};
use corelane_tools::support::broker_settings::configure;
use corelane_tools::support::failure::Failure;
use corelane_tools::support::{data_directory, local_controller, metadata_directory};

const DEFAULT_PORT: u16 = 9092;
/// `localhost` would be two addresses, and a port that is free on the first may be taken on the second.
const FREE_PORT: &str = "127.0.0.1:0";
const LOG_DIRS: [&str; 2] = ["log.dirs", "log.dir"];

/// Checks the settings. `temporary` is the data directory of `--temporary`.
pub(super) fn read(
    file: Vec<Setting>,
    overrides: Vec<Setting>,
    port: Option<u16>,
    mut temporary: Option<&str>,
) -> Result<(BrokerConfig, Vec<Notice>), Failure> {
    let mut notices = Vec::new();
    if let Some(Setting { name, location, .. }) = port.and(find(&file, &["listeners", "advertised.listeners"])) {
        return Err(Failure::new(format!("{location}: {name} and --port both name the port; remove one of them")));
    }
    if let Some(winner) = port.and(find(&overrides, &["listeners"])) {
        notices.push(notice(winner, "wins over --port"));
    }
    if let Some(winner) = temporary.and(find(&overrides, &LOG_DIRS)) {
        notices.push(notice(winner, "wins over --temporary, so the data stay after the stop"));
        temporary = None;
    }
    let mut given = [file, overrides].concat();
    if temporary.is_some() {
        let replaced = given.extract_if(.., |it| LOG_DIRS.contains(&&*it.name) || it.name == metadata_directory::NAME);
        notices.extend(replaced.map(|setting| notice(&setting, "has no effect: --temporary names the directory")));
    }
    local_controller::remove(&mut given, "--dev")?;
    let mut settings = addresses(port.unwrap_or(DEFAULT_PORT));
    settings.extend(storage(temporary, &given));
    settings.extend(quick_rebalances(&given));
    // All rings of a user count against one limit on locked memory, which a few dozen brokers would exhaust.
    settings.push(default("corelane.io.engine", "epoll"));
    // A test runner may never read the standard error, and a full pipe would hold the shard at its next warning.
    if find(&given, &["corelane.audit.file"]).is_none() {
        settings.push(default("corelane.audit.enable", "false"));
    }
    settings.extend(given);
    let (config, others) = configure(&settings)?;
    Ok((config, [notices, others].concat()))
}

/// Only the broker on the usual port takes the usual HTTP ports, so that several can run at once.
fn addresses(port: u16) -> Vec<Setting> {
    let broker = if port == 0 { FREE_PORT.to_owned() } else { format!("localhost:{port}") };
    let http = |usual| if port == DEFAULT_PORT { usual } else { FREE_PORT };
    vec![
        default("listeners", &format!("PLAINTEXT://{broker}")),
        default("corelane.console.address", http("localhost:8080")),
        default("corelane.registry.address", http("localhost:8081")),
    ]
}

/// An internal topic keeps its partition count for ever. So a directory that may outlive `--dev` gets the usual one.
fn storage(temporary: Option<&str>, given: &[Setting]) -> Vec<Setting> {
    match temporary {
        Some(directory) => vec![
            default("log.dirs", directory),
            // Direct writes would wait for the device.
            default("corelane.append.engine", "inline"),
            default("offsets.topic.num.partitions", "1"),
            default("transaction.state.log.num.partitions", "1"),
            default("share.coordinator.state.topic.num.partitions", "1"),
        ],
        None if find(given, &LOG_DIRS).is_some() => Vec::new(),
        None => vec![default("log.dirs", &data_directory::without_file())],
    }
}

/// A default gives way to a minimum that the user has set.
fn quick_rebalances(given: &[Setting]) -> Vec<Setting> {
    let delays = ["group.initial.rebalance.delay.ms", "group.streams.initial.rebalance.delay.ms"];
    let mut settings = Vec::from(delays.map(|name| default(name, "0")));
    for kind in ["consumer", "share", "streams"] {
        let name = |rest| format!("group.{kind}.{rest}");
        if find(given, &[&name("min.assignment.interval.ms")]).is_none() {
            settings.push(default(&name("assignment.interval.ms"), "0"));
        }
        // A member learns of its new assignment at its next heartbeat.
        let heartbeat_min = name("min.heartbeat.interval.ms");
        if find(given, &[&heartbeat_min]).is_none() {
            settings.extend([default(&heartbeat_min, "1"), default(&name("heartbeat.interval.ms"), "100")]);
        }
    }
    settings
}

fn find<'a>(settings: &'a [Setting], names: &[&str]) -> Option<&'a Setting> {
    settings.iter().rfind(|setting| names.contains(&setting.name.as_str()))
}

fn default(name: &str, value: &str) -> Setting {
    Setting {
        name: name.to_owned(),
        value: value.to_owned(),
        location: SettingSource::Argument("--dev"),
        resolution: None,
    }
}

fn notice(setting: &Setting, text: &str) -> Notice {
    Notice::new(setting.location.clone(), format!("{} {text}", setting.name))
}
