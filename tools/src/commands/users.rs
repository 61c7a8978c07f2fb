//! `corelane users`: manages SCRAM credentials. A password comes from a prompt or a file, never from the command line,
//! where every user of the machine could read it.

use std::num::NonZeroU32;
use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};
use corelane_client::admin::CredentialChange;
use corelane_client::{Destination, ErrorCode, admin};
use corelane_core::compact::CompactSort;
use corelane_core::protocol::KafkaString;
use corelane_core::protocol::messages::DescribeUserScramCredentialsRequest;
use corelane_core::protocol::messages::describe_user_scram_credentials_request::UserName;
use corelane_core::security::sasl::Hash;
use serde::Serialize;

use crate::support::admin::Admin;
use crate::support::arguments::ClusterArguments;
use crate::support::failure::Failure;
use crate::support::output::{OutputArguments, counted, line, note, print_json, table};
use crate::support::password;
use crate::support::random::random_bits;

/// Arguments of `corelane users`.
#[derive(Args, Debug)]
pub struct Users {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Print users and the mechanisms by which they can authenticate.
    List {
        #[command(flatten)]
        cluster: ClusterArguments,
        #[command(flatten)]
        output: OutputArguments,
        /// Users to print instead of all.
        #[arg(value_name = "USER")]
        users: Vec<String>,
    },
    /// Set the password of a new or existing user.
    ///
    /// The password is read from the terminal, or else from the first line of the standard input.
    Set {
        #[command(flatten)]
        cluster: ClusterArguments,
        /// The user's name.
        #[arg(value_name = "USER")]
        user: String,
        /// A file whose first line is the password.
        #[arg(long, value_name = "FILE")]
        password_file: Option<PathBuf>,
        /// The SCRAM mechanism; may be given several times.
        #[arg(long, value_enum, value_name = "MECHANISM", default_value = "SCRAM-SHA-512")]
        mechanism: Vec<Mechanism>,
        /// Rounds of hashing: more make it costlier to guess the password from a stolen hash, and to log in.
        #[arg(long, value_name = "COUNT", default_value_t = 4_096, value_parser = clap::value_parser!(u32).range(4_096..=16_384))]
        iterations: u32,
    },
    /// Remove the passwords of a user.
    Remove {
        #[command(flatten)]
        cluster: ClusterArguments,
        /// The user's name.
        #[arg(value_name = "USER")]
        user: String,
        /// Only the one for this mechanism.
        #[arg(long, value_enum, value_name = "MECHANISM")]
        mechanism: Vec<Mechanism>,
        /// Also close the connections of the clients that have logged in with them. The user may be removed already.
        #[arg(long)]
        disconnect: bool,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Mechanism {
    #[value(name = "SCRAM-SHA-256")]
    Sha256,
    #[value(name = "SCRAM-SHA-512")]
    Sha512,
}

impl Mechanism {
    fn hash(self) -> Hash {
        match self {
            Self::Sha256 => Hash::Sha256,
            Self::Sha512 => Hash::Sha512,
        }
    }
}

#[derive(Serialize)]
pub(crate) struct Row {
    pub(crate) user: String,
    pub(crate) mechanism: String,
    pub(crate) iterations: i32,
}

impl Users {
    pub fn run(&self) -> Result<(), Failure> {
        match &self.action {
            Action::List { cluster, output, users } => {
                let rows = list(&mut cluster.admin()?, users)?;
                if output.json {
                    return print_json(rows);
                }
                let cells = |row: Row| vec![row.user, row.mechanism, row.iterations.to_string()];
                let rows: Vec<_> = rows.into_iter().map(cells).collect();
                table(&["USER", "MECHANISM", "ITERATIONS"], &[], &rows).into_iter().try_for_each(line)
            }
            Action::Set { cluster, user, password_file, mechanism, iterations } => {
                // Connect first, so that a connection error appears before the password prompt.
                let mut admin = cluster.admin()?;
                admin.brokers()?;
                let password = password::read(user, password_file.as_deref())?;
                let iterations = NonZeroU32::new(*iterations).unwrap_or(NonZeroU32::MIN);
                // A request can change only one credential per user.
                for mechanism in mechanism {
                    alter(&mut admin, upsertion(user, mechanism.hash(), &password, iterations)?)?;
                }
                line(format!("Set the password of user {user}."))
            }
            Action::Remove { cluster, user, mechanism, disconnect } => {
                let mut admin = cluster.admin()?;
                let hashes: Vec<Hash> = mechanism.iter().map(|mechanism| mechanism.hash()).collect();
                let has_removed = remove(&mut admin, user, &hashes, *disconnect)?;
                if !disconnect {
                    note("Its open connections stay. To close them, repeat this with --disconnect.");
                    return Ok(());
                }
                let closed = close_connections(&mut admin, user, if hashes.is_empty() { &Hash::ALL } else { &hashes })?;
                if has_removed || closed > 0 {
                    return Ok(());
                }
                Err(Failure::new(format!("user {user} has no such password, and no connection by one"))
                    .remedy("Check the name with `corelane users list`."))
            }
        }
    }
}

/// Removes these passwords, or all. Returns whether there were any.
fn remove(admin: &mut Admin, user: &str, hashes: &[Hash], may_be_gone: bool) -> Result<bool, Failure> {
    let is_gone = |failure: &Failure| may_be_gone && failure.code() == Some(ErrorCode::RESOURCE_NOT_FOUND);
    let what = if hashes.is_empty() { "Removed user" } else { "Removed a password of user" };
    let mut hashes = hashes.to_vec();
    if hashes.is_empty() {
        let rows = list(admin, &[user.to_owned()]).or_else(|it| if is_gone(&it) { Ok(Vec::new()) } else { Err(it) })?;
        hashes.extend(Hash::ALL.into_iter().filter(|hash| rows.iter().any(|row| row.mechanism == hash.mechanism())));
    }
    let mut has_removed = false;
    for hash in hashes {
        match alter(admin, admin::delete_password(user, hash)) {
            Ok(()) => has_removed = true,
            Err(failure) if is_gone(&failure) => {}
            Err(failure) => return Err(failure),
        }
    }
    if has_removed {
        line(format!("{what} {user}."))?;
    }
    Ok(has_removed)
}

/// Asks every broker, also after one has failed.
fn close_connections(admin: &mut Admin, user: &str, hashes: &[Hash]) -> Result<usize, Failure> {
    let [mut closed, mut followers] = [0_usize; 2];
    let mut failures = Vec::new();
    for broker in admin.brokers()? {
        match admin.run(admin::disconnect(broker, user, hashes)).map(|it| it.responses.into_iter().next()) {
            Ok(Some(it)) if it.error_code.is_none() => {
                let counts = it.error_message.unwrap_or_default();
                let count = |name| counts.split(' ').find_map(|it| it.strip_prefix(name)?.parse().ok()).unwrap_or(0);
                closed += count("closed=");
                followers += count("followers=");
            }
            Ok(Some(it)) => {
                failures.push(format!("broker {broker}: {}", refused("", it.error_code, it.error_message.as_ref())))
            }
            Ok(None) => failures.push(format!("broker {broker} has not answered")),
            Err(failure) => failures.push(format!("broker {broker}: {failure}")),
        }
    }
    line(format!("Closed {}.", counted(closed, "connection")))?;
    if followers > 0 {
        failures.push(format!("{} fetched as followers, and stay", counted(followers, "connection")));
    }
    if failures.is_empty() {
        return Ok(closed);
    }
    Err(Failure::new(format!("connections of user {user} may still be open\n{}", failures.join("\n"))).remedy(
        "Repeat the command. Only a restart closes those of followers, or those at Kafka or an older Corelane.",
    ))
}

pub(crate) fn upsertion(
    user: &str,
    hash: Hash,
    password: &str,
    iterations: NonZeroU32,
) -> Result<CredentialChange, Failure> {
    Ok(admin::set_password(user, hash, password, iterations, random_bits()?))
}

fn refused(user: &str, code: ErrorCode, message: Option<&KafkaString>) -> Failure {
    let said = message.map_or("", |message| &**message);
    let text = if said.is_empty() { code.message() } else { said };
    let user = if user.is_empty() { String::new() } else { format!("user {user}: ") };
    let failure = Failure::new(format!("{user}{text} ({})", code.name())).refused(code, said);
    match code {
        ErrorCode::RESOURCE_NOT_FOUND => {
            failure.remedy("`corelane users list` prints those who can authenticate by SCRAM.")
        }
        _ => failure,
    }
}

pub(crate) fn list(admin: &mut Admin, users: &[String]) -> Result<Vec<Row>, Failure> {
    let names = users.iter().map(|name| UserName { name: KafkaString::copied(name) }).collect();
    let request = DescribeUserScramCredentialsRequest { users: (!users.is_empty()).then_some(names) };
    let response = admin.call(Destination::Any, request)?;
    if !response.error_code.is_none() {
        return Err(refused("", response.error_code, response.error_message.as_ref()));
    }
    let mut rows = Vec::new();
    for result in response.results {
        if !result.error_code.is_none() {
            return Err(refused(&result.user, result.error_code, result.error_message.as_ref()));
        }
        rows.extend(result.credential_infos.iter().map(|info| Row {
            user: result.user.to_string(),
            mechanism: Hash::from_number(info.mechanism).map_or("UNKNOWN", Hash::mechanism).to_owned(),
            iterations: info.iterations,
        }));
    }
    rows.compact_sort_by(|a, b| (&a.user, &a.mechanism).cmp(&(&b.user, &b.mechanism)));
    Ok(rows)
}

pub(crate) fn alter(admin: &mut Admin, request: CredentialChange) -> Result<(), Failure> {
    let response = admin.run(request)?;
    let failed = response.results.iter().find(|result| !result.error_code.is_none());
    failed.map_or(Ok(()), |result| Err(refused(&result.user, result.error_code, result.error_message.as_ref())))
}
