//! Pauses, resumes and restarts connectors and tasks.

use std::time::Instant;

use axum::response::Response;

use super::access::Authorized;
use crate::connect::{Action, ConnectCluster, Summary};
use crate::failure::{Failure, Result};
use crate::input::Input;
use crate::limits::connect::RESTART_ALL_TIME_MAX;
use crate::text::Text;

pub(crate) async fn change(request: Authorized) -> Result<Response> {
    let (cluster, input) = (request.cluster()?, &request.context.input);
    let connector = input.name("connector")?;
    let (action, verb) = match input.get("do") {
        "pause" => (Action::Pause, "pause".to_owned()),
        "resume" => (Action::Resume, "resume".to_owned()),
        "restart" => (Action::Restart, "restart".to_owned()),
        "restart-failed" => (Action::RestartFailed, "restart the failed parts of".to_owned()),
        "restart-task" => {
            let task = input.number("task")?;
            (Action::RestartTask(task), format!("restart task {task} of"))
        }
        _ => return Err(input.unknown("do", "pause, resume, restart, restart-failed, restart-task")),
    };
    // This finds a worker that answers, and makes sure that the name is that of a connector.
    cluster.status(&connector).await?;
    cluster.change(&connector, action).await?;
    let target = if input.get("from") == "list" {
        format!("/connect/cluster?{}", view(cluster, input))
    } else {
        format!("/connect/connector?{}&connector={}", view(cluster, input), connector.url())
    };
    request.context.done(format!("Asked cluster {} to {verb} connector {connector}.", cluster.name), &target).await
}

/// Restarts the failed connectors and tasks of a whole cluster. One refusal does not stop the others.
pub(crate) async fn restart_failed(request: Authorized) -> Result<Response> {
    let (cluster, context, start) = (request.cluster()?, &request.context, Instant::now());
    let failed: Vec<_> = cluster.connectors().await?.into_iter().filter(Summary::has_failed).collect();
    let (mut restarted, mut first_failure) = (0, None);
    for Summary { name, .. } in &failed {
        if start.elapsed() > RESTART_ALL_TIME_MAX {
            first_failure.get_or_insert(Failure::unavailable("The time ran out. Repeat this for the others."));
            break;
        }
        match cluster.change(name, Action::RestartFailed).await {
            Ok(()) => restarted += 1,
            Err(failure) => first_failure = first_failure.or(Some(failure.about(format!("Connector {name}")))),
        }
    }
    let notice =
        format!("Asked cluster {} to restart {restarted} of {} with failures.", cluster.name, connectors(failed.len()));
    if let Some(failure) = first_failure {
        tracing::info!(user = %context.session.user, "console: {notice}");
        return Err(Failure::new(failure.status, format!("{notice}\n{failure}")));
    }
    context.done(notice, &format!("/connect/cluster?{}", view(cluster, &context.input))).await
}

fn connectors(count: usize) -> String {
    format!("{count} connector{}", if count == 1 { "" } else { "s" })
}

/// The query for the cluster, filter and page that the user looks at.
pub(super) fn view(cluster: &ConnectCluster, input: &Input) -> String {
    let given = ["filter", "page"].into_iter().filter(|name| input.has(name));
    given.fold(format!("cluster={}", cluster.name.url()), |query, name| {
        format!("{query}&{name}={}", Text::new(input.get(name)).url())
    })
}
