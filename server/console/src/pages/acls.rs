//! Access control lists: list, add and delete.

use std::fmt;
use std::ops::RangeInclusive;

use askama::Template;
use axum::response::Response;
use corelane_client::{Destination, admin};
use corelane_core::compact::CompactSort;
use corelane_core::metadata::METADATA_VERSION;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::create_acls_request::AclCreation;
use corelane_core::protocol::messages::delete_acls_request::DeleteAclsFilter;
use corelane_core::protocol::messages::{CreateAclsRequest, DeleteAclsRequest};
use corelane_core::security::acl::{Acl, CLUSTER_NAME, Operation, PatternType, Permission, ResourceType};

use crate::context::Context;
use crate::failure::{Failure, Result, check, needs, only};
use crate::format;
use crate::input::Input;
use crate::kafka::{await_propagation, feature_level};
use crate::layout::Pager;
use crate::text::Text;

// The codes that an entry can have. The lower ones are wildcards of filters, and would delete many entries at once.
const RESOURCES: RangeInclusive<i8> = ResourceType::TOPIC.0..=ResourceType::USER.0;
const PATTERNS: RangeInclusive<i8> = PatternType::LITERAL.0..=PatternType::PREFIXED.0;
const OPERATIONS: RangeInclusive<i8> = Operation::ALL.0..=Operation::TWO_PHASE_COMMIT.0;
const PERMISSIONS: RangeInclusive<i8> = Permission::DENY.0..=Permission::ALLOW.0;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Entry {
    principal: Text,
    resource: ResourceType,
    name: Text,
    pattern: PatternType,
    operation: Operation,
    permission: Permission,
    host: Text,
}

impl Entry {
    /// `text` reads the names: as typed for a new entry, exactly for an existing one.
    fn read(input: &Input, text: fn(&Input, &str) -> Result<Text>) -> Result<Self> {
        let resource = choice(input, "resource", RESOURCES.map(ResourceType))?;
        let is_cluster = resource == ResourceType::CLUSTER && !input.has("name");
        Ok(Self {
            principal: text(input, "principal")?,
            resource,
            name: if is_cluster { Text::new(CLUSTER_NAME) } else { text(input, "name")? },
            pattern: choice(input, "pattern", PATTERNS.map(PatternType))?,
            operation: choice(input, "operation", OPERATIONS.map(Operation))?,
            permission: choice(input, "permission", PERMISSIONS.map(Permission))?,
            host: text(input, "host")?,
        })
    }

    fn query(&self) -> String {
        let Self { resource, pattern, operation, permission, .. } = self;
        let names = format!("principal={}&name={}&host={}", self.principal.url(), self.name.url(), self.host.url());
        format!("{names}&resource={resource}&pattern={pattern}&operation={operation}&permission={permission}")
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { principal, resource, name, pattern, operation, permission, host } = self;
        write!(f, "{permission} {operation} on {resource} {name} ({pattern}) for {principal} from {host}")
    }
}

fn choice<T: ToString>(input: &Input, name: &str, choices: impl Iterator<Item = T> + Clone) -> Result<T> {
    let chosen = choices.clone().find(|choice| choice.to_string() == input.get(name));
    chosen.ok_or_else(|| input.unknown(name, &format::list(choices)))
}

#[derive(Template)]
#[template(path = "acls.html")]
struct List<'a> {
    input: &'a Input,
    /// Only the ACLs that apply to this user are listed.
    user: Option<Text>,
    rows: Vec<Entry>,
    pager: Pager,
    has_authorizer: bool,
    resources: Vec<ResourceType>,
    operations: Vec<Operation>,
}

pub(super) async fn list(context: Context) -> Result<Response> {
    let response = context.client.run(admin::describe_acls(ResourceType::ANY, None)).await?;
    let has_authorizer = response.error_code != ErrorCode::SECURITY_DISABLED;
    if has_authorizer {
        check(response.error_code, response.error_message.as_ref()).map_err(needs("Describe on the cluster"))?;
    }
    let mut rows = Vec::new();
    for resource in response.resources {
        rows.extend(resource.acls.iter().map(|acl| Entry {
            principal: Text::new(&acl.principal),
            resource: ResourceType(resource.resource_type),
            name: Text::new(&resource.resource_name),
            pattern: PatternType(resource.pattern_type),
            operation: Operation(acl.operation),
            permission: Permission(acl.permission_type),
            host: Text::new(&acl.host),
        }));
    }
    let input = &context.input;
    rows.retain(|entry| input.admits(entry.principal.raw()) || input.admits(entry.name.raw()));
    let user = input.name("user").ok();
    if let Some(user) = &user {
        rows.retain(|entry| {
            entry.principal.raw().strip_prefix("User:").is_some_and(|it| it == user.raw() || it == "*")
        });
    }
    rows.compact_sort();
    let pager = Pager::paginate(input, &mut rows)?;
    let (resources, operations) = (RESOURCES.map(ResourceType).collect(), OPERATIONS.map(Operation).collect());
    context.page("ACLs", "ACLs", List { input, user, rows, pager, has_authorizer, resources, operations }).await
}

pub(super) async fn create(context: Context) -> Result<Response> {
    let entry = Entry::read(&context.input, Input::required)?;
    let acl = Acl {
        resource_type: entry.resource,
        resource_name: (&entry.name).into(),
        pattern_type: entry.pattern,
        principal: (&entry.principal).into(),
        host: (&entry.host).into(),
        operation: entry.operation,
        permission: entry.permission,
    };
    let checked = acl.check_spelling(feature_level(&context.client, METADATA_VERSION).await?);
    checked.map_err(|mistake| Failure::invalid(format!("This ACL would have no effect: {mistake}.")))?;
    let creations = vec![AclCreation {
        resource_type: acl.resource_type.0,
        resource_name: acl.resource_name,
        resource_pattern_type: acl.pattern_type.0,
        principal: acl.principal,
        host: acl.host,
        operation: acl.operation.0,
        permission_type: acl.permission.0,
    }];
    let result = only(context.client.call(Destination::Any, CreateAclsRequest { creations }).await?.results)?;
    check(result.error_code, result.error_message.as_ref()).map_err(needs("Alter on the cluster"))?;
    await_propagation().await;
    context.done(format!("Added ACL: {entry}."), "/acls").await
}

pub(super) async fn delete(context: Context) -> Result<Response> {
    let entry = Entry::read(&context.input, Input::name)?;
    let filters = vec![DeleteAclsFilter {
        resource_type_filter: entry.resource.0,
        resource_name_filter: Some((&entry.name).into()),
        pattern_type_filter: entry.pattern.0,
        principal_filter: Some((&entry.principal).into()),
        host_filter: Some((&entry.host).into()),
        operation: entry.operation.0,
        permission_type: entry.permission.0,
    }];
    let result = only(context.client.call(Destination::Any, DeleteAclsRequest { filters }).await?.filter_results)?;
    check(result.error_code, result.error_message.as_ref()).map_err(needs("Alter on the cluster"))?;
    let deleted = result.matching_acls.first().ok_or_else(|| Failure::not_found("This ACL no longer exists."))?;
    check(deleted.error_code, deleted.error_message.as_ref())?;
    await_propagation().await;
    context.done(format!("Deleted ACL: {entry}."), "/acls").await
}
