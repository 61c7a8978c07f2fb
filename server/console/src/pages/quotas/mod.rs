//! The quotas of users, client ids and addresses: list, add, edit, delete.

mod entity;
mod field;

use std::collections::BTreeMap;

use askama::Template;
use axum::response::Response;
use corelane_client::{AdminRequest, Destination, admin};
use corelane_core::compact::CompactCollect;
use corelane_core::protocol::messages::DescribeClientQuotasRequest;
use corelane_core::quota::QuotaEntity;
use corelane_tokio_client::Client;

use self::entity::{Entity, SHAPES};
use self::field::{FIELDS, Field};
use crate::context::Context;
use crate::failure::{Failure, Result, check, needs, only};
use crate::input::Input;
use crate::kafka::{ask, await_propagation};
use crate::layout::Pager;
use crate::text::Text;

const SECTION: &str = "Quotas";

/// The quotas of one entity.
struct Row {
    entity: Entity,
    values: BTreeMap<String, f64>,
}

impl Row {
    fn shown(&self, field: &Field) -> Option<String> {
        self.values.get(field.kind.key()).map(|value| field.shown(*value))
    }

    fn exact(&self, field: &Field) -> String {
        self.values.get(field.kind.key()).map(|value| field.exact(*value)).unwrap_or_default()
    }

    /// The query of a change. It names the entity, and repeats the values that the page shows.
    fn query(&self) -> String {
        let shown =
            FIELDS.iter().map(|field| format!("&{}={}", field.shown_key(), Text::new(&self.exact(field)).url()));
        self.entity.query() + &shown.collect::<String>()
    }

    /// Fails if the page has shown another value of this quota than the present one.
    fn check_shown(&self, input: &Input, field: &Field) -> Result<()> {
        if !input.is_outdated(&field.shown_key(), &self.exact(field)) {
            return Ok(());
        }
        let present = self.shown(field).unwrap_or_else(|| "not set".to_owned());
        Err(Failure::needs_reload(format!("{} is now {present}", field.label)))
    }
}

#[derive(Template)]
#[template(path = "quotas.html")]
struct List<'a> {
    input: &'a Input,
    rows: Vec<Row>,
    pager: Pager,
}

pub(super) async fn list(context: Context) -> Result<Response> {
    let input = &context.input;
    let mut rows = describe(&context.client).await?;
    rows.retain(|row| input.admits(&row.entity.to_string()));
    rows.sort_by_cached_key(|Row { entity, .. }| (entity.is_address(), entity.0.user.is_none(), entity.0.clone()));
    let pager = Pager::paginate(input, &mut rows)?;
    context.page(SECTION, "Quotas", List { input, rows, pager }).await
}

#[derive(Template)]
#[template(path = "quota.html")]
struct Form {
    existing: Option<Row>,
}

impl Form {
    /// The values of the field `entity` that have one of these parts.
    fn shapes_with(parts: &str) -> String {
        let fits = |shape: &&str| shape.split(',').any(|part| parts.split(' ').any(|wanted| wanted == part));
        SHAPES.iter().map(|(shape, _)| *shape).filter(fits).collect::<Vec<_>>().join(" ")
    }
}

pub(super) async fn new_form(context: Context) -> Result<Response> {
    context.page(SECTION, "New quota", Form { existing: None }).await
}

pub(super) async fn edit_form(context: Context) -> Result<Response> {
    let row = linked(&context).await?;
    context.page(SECTION, format!("Quotas of {}", row.entity), Form { existing: Some(row) }).await
}

pub(super) async fn create(context: Context) -> Result<Response> {
    let entity = Entity::typed(&context.input)?;
    let typed = typed_quotas(&context.input, &entity)?.into_iter().filter(|(_, value)| value.is_some());
    let changes = typed.map(|(field, value)| (field.kind.key().to_owned(), value)).collect();
    if let Some(Row { entity, .. }) = describe(&context.client).await?.iter().find(|row| row.entity.is_same(&entity)) {
        return Err(Failure::invalid(format!("There are quotas for {entity} already. Edit them in the list.")));
    }
    alter(&context, &entity, changes, "Set").await
}

/// Changes only the quotas whose fields the user has edited.
pub(super) async fn edit(context: Context) -> Result<Response> {
    let input = &context.input;
    let row = linked(&context).await?;
    let mut changes = Vec::new();
    for (field, value) in typed_quotas(input, &row.entity)? {
        let typed = value.map(|value| field.exact(value)).unwrap_or_default();
        let is_untouched = input.name(&field.shown_key()).is_ok_and(|shown| shown.raw() == typed);
        if !is_untouched && typed != row.exact(field) {
            row.check_shown(input, field)?;
            changes.push((field.kind.key().to_owned(), value));
        }
    }
    if changes.is_empty() {
        return context.done(format!("Changed no quota of {}.", row.entity), "/quotas").await;
    }
    alter(&context, &row.entity, changes, "Set").await
}

pub(super) async fn delete(context: Context) -> Result<Response> {
    let row = linked(&context).await?;
    FIELDS.iter().try_for_each(|field| row.check_shown(&context.input, field))?;
    let Row { entity, values } = row;
    let removals = values.into_keys().map(|key| (key, None));
    alter(&context, &entity, removals.collect(), "Deleted").await
}

/// The quotas of the form. An empty field removes its quota.
fn typed_quotas(input: &Input, entity: &Entity) -> Result<Vec<(&'static Field, Option<f64>)>> {
    let mut quotas = Vec::new();
    for field in &FIELDS {
        let key = field.kind.key();
        let value = input.has(key).then(|| field.parse(input.trimmed(key))).transpose()?;
        if field.is_of_address() == entity.is_address() {
            quotas.push((field, value));
        } else if value.is_some() {
            return Err(Failure::invalid(format!("{}: there is no such quota for {entity}.", field.label)));
        }
    }
    if quotas.iter().all(|(_, value)| value.is_none()) {
        return Err(Failure::invalid("Fill in at least one quota. To remove all, use Delete in the list."));
    }
    Ok(quotas)
}

async fn linked(context: &Context) -> Result<Row> {
    let entity = Entity::linked(&context.input)?;
    let found = describe(&context.client).await?.into_iter().find(|row| row.entity == entity);
    found.ok_or_else(|| Failure::not_found(format!("There are no quotas for {entity}.")))
}

async fn describe(client: &Client) -> Result<Vec<Row>> {
    let request = DescribeClientQuotasRequest { components: Vec::new(), strict: false };
    let response = ask(client, AdminRequest::new(Destination::Any, request)).await?;
    check(response.error_code, response.error_message.as_ref()).map_err(needs("DescribeConfigs on the cluster"))?;
    let rows = response.entries.iter().flatten().map(|entry| {
        let entity = QuotaEntity::new(entry.entity.iter().map(|part| (&part.entity_type, &part.entity_name)));
        let values = entry.values.iter().map(|quota| (quota.key.to_string(), quota.value)).collect_map();
        Ok(Row { entity: Entity(entity.map_err(Failure::unavailable)?), values })
    });
    rows.collect()
}

async fn alter(context: &Context, entity: &Entity, quotas: Vec<(String, Option<f64>)>, verb: &str) -> Result<Response> {
    let request = admin::alter_quotas(entity.0.parts().collect(), &quotas);
    let result = only(context.client.run(request).await?.entries)?;
    check(result.error_code, result.error_message.as_ref()).map_err(needs("AlterConfigs on the cluster"))?;
    await_propagation().await;
    context.done(format!("{verb} the quotas of {entity}."), "/quotas").await
}
