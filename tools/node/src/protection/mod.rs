//! Remembers how a node was protected, so that a start without its settings file does not open it.
//!
//! A settings file is the operator's whole statement, so a line that was removed from it only gets a notice. Without a
//! file, a flag must state each loss. The record has one fact on each line, and no value of any setting.

pub(crate) mod safeguards;

use std::fs;
use std::path::{Path, PathBuf};

use corelane_core::config::{BrokerConfig, Listener, ListenerSecurity, Setting, SettingSource, WebAccess};
use corelane_tools::storage::member::settings::{AUTHORIZER, CLIENT_AUTH, LISTENERS, PROTOCOLS, client_auth};
use corelane_tools::support::durable_file::write_secret;
use corelane_tools::support::failure::Failure;
use corelane_tools::support::metadata_directory;
use corelane_tools::support::notices::LESS_PROTECTION;
use corelane_tools::support::output::note;

use self::safeguards::Safeguard;

const RECORD: &str = ".corelane_protection";

/// The facts about the whole node.
const FROM_FILE: &str = "settings-file";
const ACLS: &str = "acls";
const HTTPS: &str = "web-https";
const WEB_LOGINS: &str = "web-logins";

/// One kind of protection that a listener can have.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Guard {
    Sasl,
    Certificates,
    Tls,
}

impl Guard {
    const ALL: [Self; 3] = [Self::Sasl, Self::Certificates, Self::Tls];

    fn is_on(self, security: &ListenerSecurity) -> bool {
        match self {
            Self::Sasl => security.protocol.has_sasl(),
            Self::Certificates => security.client_auth() == Some("required"),
            Self::Tls => security.protocol.has_tls(),
        }
    }

    fn description(self) -> &'static str {
        match self {
            Self::Sasl => "logins by SASL",
            Self::Certificates => "required client certificates",
            Self::Tls => "TLS",
        }
    }

    /// The fact that a listener has this guard.
    fn present(self, listener: &str) -> String {
        match self {
            Self::Sasl => format!("sasl {listener}"),
            Self::Certificates => format!("certificates {listener}"),
            Self::Tls => format!("tls {listener}"),
        }
    }

    /// The fact that a listener lacks this guard.
    fn absent(self, listener: &str, is_local: bool) -> String {
        format!("no {}{}", self.present(listener), if is_local { " on loopback" } else { "" })
    }
}

/// Protection that the last start had and this one lacks.
struct Loss {
    what: String,
    /// Each of these settings states the loss.
    stated_by: Vec<String>,
    /// An argument for `--override` that states it.
    example: Option<String>,
}

/// The protection of this start, and that of the last one.
pub(crate) struct Protection {
    path: PathBuf,
    facts: Vec<String>,
    last: Vec<String>,
    /// Names the deliberate losses.
    pub(crate) notice: Option<String>,
}

impl Protection {
    /// Refuses a start that loses protection by omission. `given` has no stored settings.
    pub(crate) fn check(config: &BrokerConfig, given: &[Setting], names_file: bool) -> Result<Self, Failure> {
        let has_file = names_file || given.iter().any(|it| matches!(it.location, SettingSource::File { .. }));
        let has_variables = given.iter().any(|it| matches!(it.location, SettingSource::Environment(_)));
        let path = Path::new(config.metadata_log_dir()).join(RECORD);
        let last = match read(&path) {
            Err(error) if !has_file && path.exists() => {
                let failure = Failure::from(error).during(&path.display().to_string());
                return Err(failure.remedy("Name the node's settings file with --config, or remove this file."));
            }
            // The broker reports a directory that cannot be read.
            facts => facts.unwrap_or_default(),
        };
        let mut protection = Self { path, facts: facts(config, has_file), last, notice: None };
        let mut losses = protection.losses(config);
        protection.notice = (!losses.is_empty()).then(|| describe(&losses));
        // The variables of a container take the place of a file, unless they only added to one.
        if has_file || (has_variables && !protection.had(FROM_FILE)) {
            return Ok(protection);
        }
        let is_stated = |it: &&Setting| matches!(it.location, SettingSource::Override | SettingSource::Environment(_));
        losses.retain(|loss| !given.iter().filter(is_stated).any(|it| loss.stated_by.contains(&it.name)));
        if losses.is_empty() { Ok(protection) } else { Err(protection.refusal(&losses)) }
    }

    /// Adds these to the record, and their losses to the notice.
    pub(crate) fn compare(&mut self, safeguards: Vec<Safeguard>) {
        for Safeguard { fact, holds, loss } in safeguards {
            // A record with nothing but safeguards would be read as corrupt.
            if holds && !self.facts.is_empty() {
                self.facts.push(fact);
            } else if !holds && (self.had(&fact) || self.implies(&fact)) {
                self.notice = Some(match &self.notice {
                    Some(others) => format!("{others}; {loss}"),
                    None => format!("{LESS_PROTECTION}: {loss}"),
                });
            }
        }
    }

    /// Refuses even the losses that the settings state, because a rolling restart carries a typo to every node.
    pub(crate) fn check_restart(&self, config: &BrokerConfig) -> Result<(), Failure> {
        const IF_INTENDED: &str = "If that is intended, run `corelane cluster restart --allow-less-protection`.";
        if metadata_directory::is_moved(config) {
            let why = "metadata.log.dir has changed, so the protection of the last start is unknown";
            return Err(Failure::new(why).remedy(IF_INTENDED));
        }
        let path = self.path.display();
        let why = match &self.notice {
            Some(losses) => losses.replacen(" has ", " would have ", 1),
            None if self.last.is_empty() && self.path.exists() => format!("{path} is damaged, and may hide a loss"),
            None => return Ok(()),
        };
        Err(Failure::new(why).remedy(IF_INTENDED))
    }

    /// The node is ready, so it holds the directory's lock. A start that fails leaves the record as it was.
    pub(crate) fn record(self) {
        if self.facts == self.last {
            return;
        }
        let recorded = if self.facts.is_empty() {
            fs::remove_file(&self.path).map_err(|error| Failure::from(error).during(&self.path.display().to_string()))
        } else {
            write_secret(&self.path, self.facts.join("\n") + "\n")
        };
        // A node with a full disk must still start.
        if let Err(failure) = recorded {
            note(format!("corelane: the next start cannot compare its protection with this one's: {failure}"));
        }
    }

    fn had(&self, fact: &str) -> bool {
        self.last.iter().any(|it| it == fact)
    }

    /// Whether a safeguard follows from the recorded listeners. Format version 4 records no safeguards.
    fn implies(&self, safeguard: &str) -> bool {
        let (guards, counts_loopback) = match safeguard {
            "safeguard all-authentication" => (&[Guard::Sasl, Guard::Certificates][..], true),
            "safeguard remote-authentication" => (&[Guard::Sasl, Guard::Certificates][..], false),
            "safeguard all-TLS" => (&[Guard::Tls][..], true),
            "safeguard remote-TLS" => (&[Guard::Tls][..], false),
            _ => return false,
        };
        let was_open = |name: &str, is_local: bool| guards.iter().all(|guard| self.had(&guard.absent(name, is_local)));
        let mut listeners = self.last.iter().filter_map(|fact| Some(fact.strip_prefix("no ")?.split_once(' ')?.1));
        let is_open = |name: &str| match name.strip_suffix(" on loopback") {
            Some(name) => counts_loopback && was_open(name, true),
            None => was_open(name, false),
        };
        !self.last.is_empty() && !listeners.any(is_open)
    }

    /// Whether a fact with this beginning no longer holds.
    fn has_lost(&self, beginning: &str) -> bool {
        self.last.iter().any(|fact| fact.starts_with(beginning) && !self.facts.contains(fact))
    }

    fn losses(&self, config: &BrokerConfig) -> Vec<Loss> {
        let listeners = config.listeners.iter().zip(&config.security);
        let protocols = config.value(PROTOCOLS).unwrap_or_default();
        let mut losses: Vec<Loss> =
            listeners.filter_map(|(it, security)| self.loss_on(it, security, protocols)).collect();
        if self.has_lost(ACLS) {
            let example = Some(format!("{AUTHORIZER}="));
            losses.push(Loss { what: "no ACLs".to_owned(), stated_by: vec![AUTHORIZER.to_owned()], example });
        }
        let of_access = [LISTENERS, PROTOCOLS, "corelane.web.listener.name"];
        for (fact, what, names) in [(WEB_LOGINS, "logins of users", &of_access[..]), (HTTPS, "HTTPS", &[])] {
            if config.web.is_some() && self.has_lost(fact) {
                let stated_by = names.iter().map(|name| (*name).to_owned()).collect();
                losses.push(Loss {
                    what: format!("no {what} for the console and the registry"),
                    stated_by,
                    example: None,
                });
            }
        }
        losses
    }

    /// A forgotten file also renames the listeners. So any newly open listener counts, if a guard has gone.
    fn loss_on(&self, listener: &Listener, security: &ListenerSecurity, protocols: &str) -> Option<Loss> {
        let name = &listener.name;
        let guard = Guard::ALL.into_iter().find(|guard| {
            let was_open = self.had(&guard.absent(name, false)) || self.had(&guard.absent(name, listener.is_local()));
            !guard.is_on(security) && !was_open && self.has_lost(&guard.present(""))
        })?;
        let was_guarded = self.had(&guard.present(name));
        let (stated_by, example) = if was_guarded && guard == Guard::Certificates && security.protocol.has_tls() {
            (vec![client_auth(name), CLIENT_AUTH.to_owned()], format!("{}=none", client_auth(name)))
        } else if was_guarded {
            // The same listeners were protected before, so naming them states nothing.
            (vec![PROTOCOLS.to_owned()], format!("{PROTOCOLS}={protocols}"))
        } else {
            (vec![LISTENERS.to_owned()], format!("{LISTENERS}={listener}"))
        };
        Some(Loss { what: format!("no {} on {listener}", guard.description()), stated_by, example: Some(example) })
    }

    fn refusal(&self, losses: &[Loss]) -> Failure {
        let flag = |loss: &Loss| Some(format!(" --override {}", loss.example.as_ref()?));
        let flags: Option<String> = losses.iter().map(flag).collect();
        let by_flags = flags.map(|flags| format!("add{flags} or ")).unwrap_or_default();
        let restore =
            if self.had(FROM_FILE) { "Name its settings file" } else { "Repeat its settings, or name a file" };
        let path = self.path.display();
        Failure::new(describe(losses))
            .remedy(format!("{restore} with --config. If you want less protection, {by_flags}remove {path}."))
    }
}

/// A record is written only if there is protection, so one that names none is damaged.
fn read(path: &Path) -> std::io::Result<Vec<String>> {
    let facts: Vec<String> = fs::read_to_string(path)?.lines().map(str::to_owned).collect();
    let is_protection = |fact: &String| {
        [ACLS, HTTPS, WEB_LOGINS].contains(&&**fact) || Guard::ALL.iter().any(|it| fact.starts_with(&it.present("")))
    };
    if facts.iter().any(is_protection) { Ok(facts) } else { Err(std::io::Error::other("the file is damaged")) }
}

fn describe(losses: &[Loss]) -> String {
    let all: Vec<&str> = losses.iter().map(|loss| loss.what.as_str()).collect();
    format!("{LESS_PROTECTION}: {}", all.join("; "))
}

/// Empty for a node without any protection, which needs no record.
fn facts(config: &BrokerConfig, has_file: bool) -> Vec<String> {
    let has_logins = |access: &WebAccess| match access {
        WebAccess::Listener(index) => !config.security[*index].password_mechanisms().is_empty(),
        // That file states them.
        WebAccess::ClientConfig(_) => true,
    };
    let (mut facts, mut circumstances) = (Vec::new(), Vec::from_iter(has_file.then(|| FROM_FILE.to_owned())));
    facts.extend(config.authorizer.is_some().then(|| ACLS.to_owned()));
    if let Some(web) = &config.web {
        facts.extend(web.https.is_some().then(|| HTTPS.to_owned()));
        facts.extend(has_logins(&web.access).then(|| WEB_LOGINS.to_owned()));
    }
    for (listener, security) in config.listeners.iter().zip(&config.security) {
        for guard in Guard::ALL {
            if guard.is_on(security) {
                facts.push(guard.present(&listener.name));
            } else {
                circumstances.push(guard.absent(&listener.name, listener.is_local()));
            }
        }
    }
    if !facts.is_empty() {
        facts.append(&mut circumstances);
    }
    facts
}
