//! The entries for ACLs, passwords and delegation tokens. No hash, salt or HMAC gets into one.

use std::fmt::Display;

use corelane_audit::Entry;
use corelane_core::compact::CompactCollect;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{
    AlterUserScramCredentialsRequest, CreateAclsRequest, CreateDelegationTokenRequest, DeleteAclsRequest,
    ExpireDelegationTokenRequest, RenewDelegationTokenRequest,
};
use corelane_core::protocol::wire::DecodeError;
use corelane_core::security::acl::{Operation, PatternType, Permission, ResourceType};
use corelane_core::security::sasl::Hash;

use super::Exchange;

/// In the form of the authorizer's log, such as `TOPIC:LITERAL:orders`.
fn resource(kind: i8, pattern: i8, name: &str) -> String {
    format!("{}:{}:{name}", ResourceType(kind), PatternType(pattern))
}

fn right(permission: i8, operation: i8, host: impl Display) -> String {
    format!("{} {} from {host}", Permission(permission), Operation(operation))
}

pub(super) fn create_acls(exchange: &Exchange) -> Result<(), DecodeError> {
    let (request, response) = exchange.decode::<CreateAclsRequest>()?;
    for (index, acl) in request.creations.iter().enumerate() {
        let name = resource(acl.resource_type, acl.resource_pattern_type, &acl.resource_name);
        let new = right(acl.permission_type, acl.operation, &acl.host);
        let entry = Entry::new("create acl", &name).key(&acl.principal).values(None, Some(&new));
        exchange.record(entry, response.results.get(index).map(|it| it.error_code));
    }
    Ok(())
}

/// Each ACL that a filter has matched gets an entry. A filter gets one only if it has failed.
pub(super) fn delete_acls(exchange: &Exchange) -> Result<(), DecodeError> {
    let (request, response) = exchange.decode::<DeleteAclsRequest>()?;
    let delete = |name: &str, principal: &str, old: &str, code| {
        exchange.record(Entry::new("delete acl", name).key(principal).values(Some(old), None), code);
    };
    for (index, filter) in request.filters.iter().enumerate() {
        let result = response.filter_results.get(index);
        for acl in result.iter().flat_map(|it| &it.matching_acls) {
            let name = resource(acl.resource_type, acl.pattern_type, &acl.resource_name);
            delete(&name, &acl.principal, &right(acl.permission_type, acl.operation, &acl.host), Some(acl.error_code));
        }
        let code = result.map(|it| it.error_code);
        if code != Some(ErrorCode::NONE) {
            let [name, principal, host] = [&filter.resource_name_filter, &filter.principal_filter, &filter.host_filter]
                .map(|text| text.as_deref().unwrap_or("<any>"));
            let name = resource(filter.resource_type_filter, filter.pattern_type_filter, name);
            delete(&name, principal, &right(filter.permission_type, filter.operation, host), code);
        }
    }
    Ok(())
}

pub(super) fn passwords(exchange: &Exchange) -> Result<(), DecodeError> {
    let (request, response) = exchange.decode::<AlterUserScramCredentialsRequest>()?;
    let codes = response.results.iter().map(|it| (&*it.user, it.error_code)).collect_map();
    let removed = request.deletions.iter().map(|it| ("remove password", &*it.name, it.mechanism, None));
    let set = request.upsertions.iter().map(|it| ("set password", &*it.name, it.mechanism, Some(it.iterations)));
    for (action, user, mechanism, iterations) in removed.chain(set) {
        let hash = Hash::from_number(mechanism);
        let old = hash.and_then(|hash| exchange.before().scram_credential(user, hash)).map(|it| it.iterations);
        let [old, new] = [old, iterations].map(|it| it.map(|count| format!("iterations={count}")));
        let entry = Entry::new(action, user).key(hash.map_or("UNKNOWN", Hash::mechanism));
        exchange.record(entry.values(old.as_deref(), new.as_deref()), codes.get(user).copied());
    }
    Ok(())
}

pub(super) fn create_token(exchange: &Exchange) -> Result<(), DecodeError> {
    let (_, token) = exchange.decode::<CreateDelegationTokenRequest>()?;
    let new = token.error_code.is_none().then(|| format!("expires={}", token.expiry_timestamp_ms));
    let owner = format!("{}:{}", token.principal_type, token.principal_name);
    let entry = Entry::new("create token", &token.token_id).key(&owner).values(None, new.as_deref());
    exchange.record(entry, Some(token.error_code));
    Ok(())
}

pub(super) fn renew_token(exchange: &Exchange) -> Result<(), DecodeError> {
    let (_, response) = exchange.decode::<RenewDelegationTokenRequest>()?;
    change_token(exchange, "renew token", response.expiry_timestamp_ms, response.error_code);
    Ok(())
}

pub(super) fn expire_token(exchange: &Exchange) -> Result<(), DecodeError> {
    let (_, response) = exchange.decode::<ExpireDelegationTokenRequest>()?;
    change_token(exchange, "expire token", response.expiry_timestamp_ms, response.error_code);
    Ok(())
}

/// The request names its token only by the secret.
fn change_token(exchange: &Exchange, action: &'static str, expires: i64, code: ErrorCode) {
    let id = exchange.facts.resources.first().map_or("", |it| &it.name);
    let token = exchange.before().delegation_token(id);
    let times = [token.map(|it| it.expiration_timestamp), code.is_none().then_some(expires)];
    let [old, new] = times.map(|it| it.map(|at| format!("expires={at}")));
    let entry = Entry::new(action, id).values(old.as_deref(), new.as_deref());
    exchange.record(if let Some(token) = token { entry.key(&token.owner) } else { entry }, Some(code));
}
