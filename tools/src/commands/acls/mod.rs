//! `corelane acls`: lists, adds and removes ACLs.

mod selection;

use std::collections::{BTreeMap, BTreeSet};

use clap::{Args, Subcommand};
use corelane_client::{Destination, ErrorCode, admin};
use corelane_core::metadata::METADATA_VERSION;
use corelane_core::protocol::KafkaString;
use corelane_core::protocol::messages::create_acls_request::AclCreation;
use corelane_core::protocol::messages::delete_acls_request::DeleteAclsFilter;
use corelane_core::protocol::messages::{CreateAclsRequest, DeleteAclsRequest};
use corelane_core::security::acl::{Acl, Operation, PatternType, Permission, ResourceType};
use serde::Serialize;

pub(crate) use self::selection::{AclsByResource, Entry, Resource, Resources, Rights};
use crate::cluster::fetch_api_versions;
use crate::support::admin::Admin;
use crate::support::arguments::ClusterArguments;
use crate::support::failure::Failure;
use crate::support::output::{OutputArguments, line, print_json};

/// Arguments of `corelane acls`.
#[derive(Args, Debug)]
pub struct Acls {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Print all ACLs, or those of the given resources.
    List {
        #[command(flatten)]
        cluster: ClusterArguments,
        #[command(flatten)]
        output: OutputArguments,
        #[command(flatten)]
        resources: Resources,
        /// Only ACLs of this principal, such as User:alice; may be given several times.
        #[arg(long, value_name = "PRINCIPAL")]
        principal: Vec<String>,
    },
    /// Add ACLs that allow or deny operations.
    Add {
        #[command(flatten)]
        cluster: ClusterArguments,
        #[command(flatten)]
        resources: Resources,
        #[command(flatten)]
        rights: Rights,
    },
    /// Remove ACLs and print them.
    Remove {
        #[command(flatten)]
        cluster: ClusterArguments,
        #[command(flatten)]
        resources: Resources,
        #[command(flatten)]
        rights: Rights,
        /// Remove all ACLs of the resources, for every principal.
        #[arg(long, conflicts_with_all = ["allow_principal", "deny_principal", "producer", "consumer"])]
        all: bool,
    },
}

impl Acls {
    pub fn run(&self) -> Result<(), Failure> {
        match &self.action {
            Action::List { cluster, output, resources, principal } => {
                let mut acls = list(&mut cluster.admin()?, resources)?;
                if !principal.is_empty() {
                    acls.values_mut().for_each(|entries| entries.retain(|entry| principal.contains(&entry.principal)));
                    acls.retain(|_, entries| !entries.is_empty());
                }
                if output.json { print_json(rows(&acls)) } else { print("Current ACLs", &acls) }
            }
            Action::Add { cluster, resources, rights } => {
                let wanted = to_add(resources, rights)?;
                let admin = &mut cluster.admin()?;
                check_spelling(admin, &wanted)?;
                add(admin, &wanted)?;
                print("Added ACLs", &wanted)
            }
            Action::Remove { cluster, resources, rights, all } => {
                if !all && !rights.has_principals() {
                    return Err(Failure::of_usage("say whose ACLs: --allow-principal or --deny-principal, or --all"));
                }
                let wanted = rights.on(resources)?;
                let removed = remove(&mut cluster.admin()?, &wanted)?;
                if removed.is_empty() {
                    return Err(
                        Failure::new("there is no such ACL").remedy("`corelane acls list` prints those there are.")
                    );
                }
                print("Removed ACLs", &removed)
            }
        }
    }
}

#[derive(Serialize)]
struct Row {
    resource_type: String,
    resource_name: String,
    pattern_type: String,
    principal: String,
    host: String,
    operation: String,
    permission: String,
}

fn rows(acls: &AclsByResource) -> Vec<Row> {
    let row = |resource: &Resource, entry: &Entry| Row {
        resource_type: resource.kind.to_string(),
        resource_name: resource.name.clone(),
        pattern_type: resource.pattern.to_string(),
        principal: entry.principal.clone(),
        host: entry.host.clone(),
        operation: entry.operation.to_string(),
        permission: entry.permission.to_string(),
    };
    acls.iter().flat_map(|(resource, entries)| entries.iter().map(move |entry| row(resource, entry))).collect()
}

/// Prints ACLs in the layout of kafka-acls.sh.
pub(crate) fn print(what: &str, acls: &AclsByResource) -> Result<(), Failure> {
    acls.iter().try_for_each(|(resource, entries)| {
        line(format!("{what} for resource `{resource}`:"))?;
        entries.iter().try_for_each(|entry| line(format!("\t{entry}")))?;
        line("")
    })
}

/// Validates the arguments of an addition and returns the ACLs to create.
pub(crate) fn to_add(resources: &Resources, rights: &Rights) -> Result<AclsByResource, Failure> {
    if !resources.are_storable() {
        return Err(Failure::of_usage("--resource-pattern-type: an ACL is literal or prefixed"));
    }
    if !rights.has_principals() {
        return Err(Failure::of_usage("say for whom: --allow-principal or --deny-principal"));
    }
    rights.on(resources)
}

/// Refuses ACLs that would match nobody. `kafka-acls` adds them, as Kafka's tool does.
fn check_spelling(admin: &mut Admin, wanted: &AclsByResource) -> Result<(), Failure> {
    let metadata_version = admin::feature_level(&fetch_api_versions(admin, Destination::Any)?, METADATA_VERSION);
    for (resource, entries) in wanted {
        for entry in entries {
            let acl = Acl {
                resource_type: resource.kind,
                resource_name: KafkaString::copied(&resource.name),
                pattern_type: resource.pattern,
                principal: KafkaString::copied(&entry.principal),
                host: KafkaString::copied(&entry.host),
                operation: entry.operation,
                permission: entry.permission,
            };
            acl.check_spelling(metadata_version).map_err(|mistake| Failure::of_usage(mistake.to_string()))?;
        }
    }
    Ok(())
}

fn refused(code: ErrorCode, message: Option<&KafkaString>) -> Failure {
    let said = message.map_or("", |message| &**message);
    let text = if said.is_empty() { code.message() } else { said };
    let failure = Failure::new(format!("{text} ({})", code.name())).refused(code, said);
    match code {
        ErrorCode::SECURITY_DISABLED => failure.remedy(
            "ACLs are off on this broker. Set authorizer.class.name=org.apache.kafka.metadata.authorizer.\
             StandardAuthorizer in its file, and super.users for yourself. docs/operate/add-logins.md does that \
             without locking out running clients.",
        ),
        ErrorCode::CLUSTER_AUTHORIZATION_FAILED => {
            failure.remedy("Authorization needs Alter on the cluster, or Describe to list, or a super user.")
        }
        _ => failure,
    }
}

/// The ACLs of these resources; all if none is named.
pub(crate) fn list(admin: &mut Admin, resources: &Resources) -> Result<AclsByResource, Failure> {
    let all = resources.all();
    if all.is_empty() {
        return list_of(admin, None);
    }
    let mut found = AclsByResource::new();
    for resource in &all {
        for (resource, entries) in list_of(admin, Some(resource))? {
            found.entry(resource).or_default().extend(entries);
        }
    }
    Ok(found)
}

/// The ACLs of one resource, or all.
pub(crate) fn list_of(admin: &mut Admin, resource: Option<&Resource>) -> Result<AclsByResource, Failure> {
    let kind = resource.map_or(ResourceType::ANY, |each| each.kind);
    let response = admin.run(admin::describe_acls(kind, resource.map(|each| (each.pattern, each.name.as_str()))))?;
    if !response.error_code.is_none() {
        return Err(refused(response.error_code, response.error_message.as_ref()));
    }
    let mut found = AclsByResource::new();
    for resource in response.resources {
        let entries = resource.acls.iter().map(|acl| Entry {
            principal: acl.principal.to_string(),
            host: acl.host.to_string(),
            operation: Operation(acl.operation),
            permission: Permission(acl.permission_type),
        });
        let pattern = PatternType(resource.pattern_type);
        let name = resource.resource_name.to_string();
        found
            .entry(Resource { kind: ResourceType(resource.resource_type), name, pattern })
            .or_default()
            .extend(entries);
    }
    Ok(found)
}

/// Adds ACLs. Existing ones are kept.
pub(crate) fn add(admin: &mut Admin, wanted: &AclsByResource) -> Result<(), Failure> {
    let creation = |resource: &Resource, entry: &Entry| AclCreation {
        resource_type: resource.kind.0,
        resource_name: KafkaString::copied(&resource.name),
        resource_pattern_type: resource.pattern.0,
        principal: KafkaString::copied(&entry.principal),
        host: KafkaString::copied(&entry.host),
        operation: entry.operation.0,
        permission_type: entry.permission.0,
    };
    let creations = wanted.iter().flat_map(|(resource, all)| all.iter().map(move |entry| creation(resource, entry)));
    let response = admin.call(Destination::Any, CreateAclsRequest { creations: creations.collect() })?;
    let failed = response.results.iter().find(|result| !result.error_code.is_none());
    failed.map_or(Ok(()), |result| Err(refused(result.error_code, result.error_message.as_ref())))
}

/// Removes ACLs and returns those that existed. A resource without entries selects all of its ACLs.
pub(crate) fn remove(admin: &mut Admin, wanted: &AclsByResource) -> Result<AclsByResource, Failure> {
    let filter = |resource: &Resource, entry: Option<&Entry>| DeleteAclsFilter {
        resource_type_filter: resource.kind.0,
        resource_name_filter: Some(KafkaString::copied(&resource.name)),
        pattern_type_filter: resource.pattern.0,
        principal_filter: entry.map(|entry| KafkaString::copied(&entry.principal)),
        host_filter: entry.map(|entry| KafkaString::copied(&entry.host)),
        operation: entry.map_or(Operation::ANY, |entry| entry.operation).0,
        permission_type: entry.map_or(Permission::ANY, |entry| entry.permission).0,
    };
    let filters = wanted.iter().flat_map(|(resource, entries)| match entries.is_empty() {
        true => vec![filter(resource, None)],
        false => entries.iter().map(|entry| filter(resource, Some(entry))).collect(),
    });
    let response = admin.call(Destination::Any, DeleteAclsRequest { filters: filters.collect() })?;
    let mut removed: BTreeMap<Resource, BTreeSet<Entry>> = BTreeMap::new();
    for result in response.filter_results {
        if !result.error_code.is_none() {
            return Err(refused(result.error_code, result.error_message.as_ref()));
        }
        for acl in result.matching_acls {
            if !acl.error_code.is_none() {
                return Err(refused(acl.error_code, acl.error_message.as_ref()));
            }
            let (kind, pattern) = (ResourceType(acl.resource_type), PatternType(acl.pattern_type));
            let (operation, permission) = (Operation(acl.operation), Permission(acl.permission_type));
            let entry =
                Entry { principal: acl.principal.to_string(), host: acl.host.to_string(), operation, permission };
            removed.entry(Resource { kind, name: acl.resource_name.to_string(), pattern }).or_default().insert(entry);
        }
    }
    Ok(removed)
}
