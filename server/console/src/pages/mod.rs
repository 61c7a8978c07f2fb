//! The pages (GET) and their actions (POST). Their HTML is in `templates/`.

mod acls;
mod brokers;
mod charts;
mod connect;
mod diff;
mod export;
mod groups;
mod health;
pub(crate) mod load;
mod messages;
mod produce;
mod quorum;
mod quotas;
mod reassignments;
mod replay;
mod schemas;
mod settings;
mod time_use;
mod topic_page;
mod topics;
mod transactions;
mod users;

use std::sync::Arc;

use axum::Router;
use axum::routing::{get, post};

use self::groups::offset_reset;
use crate::Console;

pub(crate) fn routes() -> Router<Arc<Console>> {
    Router::new()
        .route("/", get(health::overview))
        .route("/health/cluster", get(health::fragment))
        .route("/health/groups", get(health::groups))
        .route("/partitions", get(health::partitions::list))
        .route("/reassignments", get(reassignments::page))
        .route("/reassignments/rows", get(reassignments::fragment))
        .route("/broker", get(brokers::show).post(settings::change_of_broker))
        .route("/load", get(load::fragment))
        .route("/history", get(charts::of_cluster))
        .route("/topic/rates", get(charts::rates))
        .route("/topic/history", get(charts::of_topic))
        .route("/topics", get(topics::list).post(topics::create))
        .route("/topic/partitions", get(topics::partitions).post(topics::grow))
        .route("/topic/groups", get(groups::list::of_topic))
        .route("/topic/settings", get(settings::of_topic).post(settings::change_of_topic))
        .route("/topic/empty", post(topics::empty))
        .route("/topic/delete", post(topics::delete))
        .route("/messages", get(messages::list))
        .route("/messages/step", post(messages::step))
        .route("/messages/export", post(export::records))
        .route("/record", get(messages::record))
        .route("/record/download", get(export::bytes))
        .route("/produce", get(produce::form).post(produce::send))
        .route("/produce/sample", get(produce::sample))
        .route("/replays", get(replay::list))
        .route("/replay", get(replay::preview::show).post(replay::start))
        .route("/replay/targets", get(replay::preview::targets))
        .route("/replay/job", get(replay::show))
        .route("/replay/cancel", post(replay::cancel))
        .route("/replay/continue", post(replay::resume))
        .route("/replay/remove", post(replay::remove))
        .route("/groups", get(groups::list::all))
        .route("/groups/rows", get(groups::list::refresh))
        .route("/group", get(groups::show))
        .route("/group/progress", get(groups::refresh))
        .route("/group/history", get(groups::charts))
        .route("/group/reset", get(offset_reset::preview).post(offset_reset::apply))
        .route("/group/delete", post(groups::delete))
        .route("/transactions", get(transactions::list))
        .route("/transactions/hanging", get(transactions::hanging::list).post(transactions::abort::hanging))
        .route("/transaction", get(transactions::show))
        .route("/transaction/abort", post(transactions::abort::open))
        .route("/schemas", get(schemas::list).post(schemas::create))
        .route("/schema", get(schemas::show).post(schemas::add_version))
        .route("/schema/compatibility", post(schemas::set_compatibility))
        .route("/schema/delete", post(schemas::delete))
        .route("/connect", get(connect::clusters))
        .route("/connect/totals", get(connect::totals))
        .route("/connect/cluster", get(connect::cluster))
        .route("/connect/connectors", get(connect::connectors))
        .route("/connect/restart-failed", post(connect::actions::restart_failed))
        .route("/connect/connector", get(connect::connector).post(connect::actions::change))
        .route("/connect/tasks", get(connect::tasks))
        .route("/connect/group", get(connect::group))
        .route("/quotas", get(quotas::list).post(quotas::create))
        .route("/quotas/new", get(quotas::new_form))
        .route("/quota", get(quotas::edit_form).post(quotas::edit))
        .route("/quota/delete", post(quotas::delete))
        .route("/acls", get(acls::list).post(acls::create))
        .route("/acls/delete", post(acls::delete))
        .route("/users", get(users::list).post(users::create))
        .route("/users/password", post(users::change_password))
        .route("/users/delete", post(users::delete))
}
