//! kafka-delegation-tokens.sh.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use clap::{ArgGroup, Parser};
use corelane_client::{Destination, ErrorCode};
use corelane_core::protocol::KafkaString;
use corelane_core::protocol::messages::create_delegation_token_request::CreatableRenewers;
use corelane_core::protocol::messages::describe_delegation_token_request::DescribeDelegationTokenOwner;
use corelane_core::protocol::messages::{
    CreateDelegationTokenRequest, DescribeDelegationTokenRequest, ExpireDelegationTokenRequest,
    RenewDelegationTokenRequest,
};
use jiff::tz::TimeZone;

use super::{Bootstrap, java_list};
use crate::support::admin::Admin;
use crate::support::failure::Failure;
use crate::support::output::{escaped, line};
use crate::support::value_error::ValueError;

const HEADER: [&str; 8] = ["TOKENID", "HMAC", "OWNER", "REQUESTER", "RENEWERS", "ISSUEDATE", "EXPIRYDATE", "MAXDATE"];
const WIDTHS: [usize; 8] = [15, 30, 15, 15, 25, 15, 15, 15];

/// Create, renew, expire and describe delegation tokens.
#[derive(Debug, Parser)]
#[command(max_term_width = 100, allow_negative_numbers = true)]
#[command(group(ArgGroup::new("action").required(true).args(["create", "renew", "expire", "describe"])))]
#[command(mut_arg("command_config", |file| file.required(true)))]
pub(super) struct DelegationTokens {
    #[command(flatten)]
    bootstrap: Bootstrap,
    /// Create a token.
    #[arg(long, requires = "max_life_time_period")]
    create: bool,
    /// Extend the life of a token.
    #[arg(long, requires_all = ["hmac", "renew_time_period"])]
    renew: bool,
    /// End a token, now or later.
    #[arg(long, requires_all = ["hmac", "expiry_time_period"])]
    expire: bool,
    /// Print the tokens of --owner-principal, or all that you may see.
    #[arg(long)]
    describe: bool,
    /// The owner, as User:alice; with --describe it may be given several times.
    #[arg(long, value_name = "PRINCIPAL", value_parser = Principal::parse, conflicts_with_all = ["renew", "expire"])]
    owner_principal: Vec<Principal>,
    /// A user who may renew the token; may be given several times.
    #[arg(long, value_name = "PRINCIPAL", value_parser = Principal::parse)]
    #[arg(conflicts_with_all = ["renew", "expire", "describe"])]
    renewer_principal: Vec<Principal>,
    /// The longest life of the token; -1 for the broker's delegation.token.max.lifetime.ms.
    #[arg(long, value_name = "MS", conflicts_with_all = ["renew", "expire", "describe"])]
    max_life_time_period: Option<i64>,
    /// The time until the renewed token ends; -1 for the broker's delegation.token.expiry.time.ms.
    #[arg(long, value_name = "MS", conflicts_with_all = ["create", "expire", "describe"])]
    renew_time_period: Option<i64>,
    /// The time until the token ends; -1 ends it now.
    #[arg(long, value_name = "MS", conflicts_with_all = ["create", "renew", "describe"])]
    expiry_time_period: Option<i64>,
    /// The token's HMAC, as --create prints it.
    #[arg(long, value_name = "BASE64", conflicts_with_all = ["create", "describe"])]
    hmac: Option<String>,
}

/// A type and a name.
#[derive(Clone, Debug)]
struct Principal(KafkaString, KafkaString);

impl Principal {
    fn parse(text: &str) -> Result<Self, ValueError> {
        let (kind, name) =
            text.trim().split_once(':').ok_or_else(|| ValueError::PrincipalWithoutType(text.to_owned()))?;
        Ok(Self(KafkaString::copied(kind), KafkaString::copied(name)))
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.0, self.1)
    }
}

impl DelegationTokens {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let admin = &mut self.bootstrap.admin()?;
        let hmac = self.hmac.as_deref().unwrap_or_default();
        match (self.max_life_time_period, self.renew_time_period, self.expiry_time_period) {
            (Some(lifetime_ms), ..) => self.create(admin, lifetime_ms),
            (_, Some(period_ms), _) => renew(admin, hmac, period_ms),
            (.., Some(period_ms)) => expire(admin, hmac, period_ms),
            _ => self.describe(admin),
        }
    }

    fn create(&self, admin: &mut Admin, max_lifetime_ms: i64) -> Result<(), Failure> {
        let renewer = |Principal(principal_type, principal_name)| CreatableRenewers { principal_type, principal_name };
        let mut request = CreateDelegationTokenRequest {
            renewers: self.renewer_principal.iter().cloned().map(renewer).collect(),
            max_lifetime_ms,
            ..Default::default()
        };
        match &self.owner_principal[..] {
            [] => {}
            [Principal(kind, name)] => {
                (request.owner_principal_type, request.owner_principal_name) = (Some(kind.clone()), Some(name.clone()));
            }
            _ => return Err(Failure::of_usage("a token has one owner: give --owner-principal once")),
        }
        let renewers = java_list(&self.renewer_principal);
        line(format!(
            "Calling create token operation with renewers :{renewers} , max-life-time-period :{max_lifetime_ms}"
        ))?;
        let token = admin.call(Destination::Any, request)?;
        check(token.error_code)?;
        line(format!("Created delegation token with tokenId : {}\n", token.token_id))?;
        print_tokens([[
            token.token_id.to_string(),
            STANDARD.encode(&token.hmac),
            Principal(token.principal_type, token.principal_name).to_string(),
            Principal(token.token_requester_principal_type, token.token_requester_principal_name).to_string(),
            renewers,
            local_time(token.issue_timestamp_ms),
            local_time(token.expiry_timestamp_ms),
            local_time(token.max_timestamp_ms),
        ]])
    }

    fn describe(&self, admin: &mut Admin) -> Result<(), Failure> {
        let owner =
            |Principal(principal_type, principal_name)| DescribeDelegationTokenOwner { principal_type, principal_name };
        let owners = if self.owner_principal.is_empty() {
            line("Calling describe token operation for current user.")?;
            // Kafka's tool sends an empty list here, which matches no token, although its help promises all.
            None
        } else {
            line(format!("Calling describe token operation for owners: {}", java_list(&self.owner_principal)))?;
            Some(self.owner_principal.iter().cloned().map(owner).collect())
        };
        let response = admin.call(Destination::Any, DescribeDelegationTokenRequest { owners })?;
        check(response.error_code)?;
        line(format!("Total number of tokens : {}", response.tokens.len()))?;
        print_tokens(response.tokens.into_iter().map(|token| {
            [
                token.token_id.to_string(),
                STANDARD.encode(&token.hmac),
                Principal(token.principal_type, token.principal_name).to_string(),
                Principal(token.token_requester_principal_type, token.token_requester_principal_name).to_string(),
                java_list(token.renewers.into_iter().map(|it| Principal(it.principal_type, it.principal_name))),
                local_time(token.issue_timestamp),
                local_time(token.expiry_timestamp),
                local_time(token.max_timestamp),
            ]
        }))
    }
}

fn renew(admin: &mut Admin, hmac: &str, period_ms: i64) -> Result<(), Failure> {
    line(format!("Calling renew token operation with hmac :{hmac} , renew-time-period :{period_ms}"))?;
    let request = RenewDelegationTokenRequest { hmac: decode(hmac)?, renew_period_ms: period_ms };
    let response = admin.call(Destination::Any, request)?;
    check(response.error_code)?;
    line(format!("Completed renew operation. New expiry date : {}", local_time(response.expiry_timestamp_ms)))
}

fn expire(admin: &mut Admin, hmac: &str, period_ms: i64) -> Result<(), Failure> {
    line(format!("Calling expire token operation with hmac :{hmac} , expire-time-period :{period_ms}"))?;
    let request = ExpireDelegationTokenRequest { hmac: decode(hmac)?, expiry_time_period_ms: period_ms };
    let response = admin.call(Destination::Any, request)?;
    check(response.error_code)?;
    line(format!("Completed expire operation. New expiry date : {}", local_time(response.expiry_timestamp_ms)))
}

fn decode(hmac: &str) -> Result<Bytes, Failure> {
    let wrong = |_| Failure::new("--hmac is not Base64").remedy("Copy the whole column HMAC of --describe.");
    STANDARD.decode(hmac.trim()).map(Bytes::from).map_err(wrong)
}

fn check(code: ErrorCode) -> Result<(), Failure> {
    let failure = Failure::new(format!("{} ({})", code.message(), code.name()));
    Err(match code {
        ErrorCode::NONE => return Ok(()),
        ErrorCode::DELEGATION_TOKEN_AUTH_DISABLED => failure.remedy("Set delegation.token.secret.key on all nodes."),
        ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED => {
            failure.remedy("Authenticate with a password or a certificate, in the file of --command-config.")
        }
        _ => failure,
    })
}

/// A time beyond the year 9999 stays a number.
fn local_time(ms: i64) -> String {
    let format =
        |time: jiff::Timestamp| time.to_zoned_datetime(TimeZone::system()).strftime("%Y-%m-%dT%H:%M").to_string();
    jiff::Timestamp::from_millisecond(ms).map_or_else(|_| ms.to_string(), format)
}

fn print_tokens(rows: impl IntoIterator<Item = [String; 8]>) -> Result<(), Failure> {
    let text = |row: [String; 8]| {
        row.iter().zip(WIDTHS).map(|(cell, width)| format!("{:width$}", escaped(cell))).collect::<Vec<_>>().join(" ")
    };
    line(text(HEADER.map(str::to_owned)))?;
    rows.into_iter().try_for_each(|row| line(format!("\n{}", text(row))))
}
