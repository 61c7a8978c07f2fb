//! The check before every Connect page and action. Workers know only the console, so the brokers judge the user.

use std::sync::Arc;

use axum::extract::{FromRequest, Request};
use axum::http::StatusCode;
use corelane_client::Destination;
use corelane_core::protocol::messages::DescribeClusterRequest;
use corelane_core::security::acl::Operation;
use tokio::time::timeout;

use crate::Console;
use crate::connect::ConnectCluster;
use crate::context::Context;
use crate::failure::{Failure, Result, check};
use crate::limits::connect::AUTHORIZATION_TIME_MAX;

/// The request of a user who has Alter on the cluster at this moment.
pub(crate) struct Authorized {
    pub(super) context: Context,
}

impl FromRequest<Arc<Console>> for Authorized {
    type Rejection = Failure;

    async fn from_request(request: Request, console: &Arc<Console>) -> Result<Self> {
        let context = Context::from_request(request, console).await?;
        let request = DescribeClusterRequest { include_cluster_authorized_operations: true, ..Default::default() };
        let late = |_| Failure::unavailable("No broker answers, so the console cannot check your rights.");
        let response = timeout(AUTHORIZATION_TIME_MAX, context.client.call(Destination::Any, request)).await;
        let response = response.map_err(late)??;
        check(response.error_code, response.error_message.as_ref())?;
        // A broker that does not tell the operations sets only the sign bit.
        if response.cluster_authorized_operations & (1 << Operation::ALTER.0) == 0 {
            let message = "Your user is not allowed to do this: the Connect pages need Alter on the cluster.";
            return Err(Failure::new(StatusCode::FORBIDDEN, message));
        }
        Ok(Self { context })
    }
}

impl Authorized {
    pub(super) fn clusters(&self) -> &[ConnectCluster] {
        &self.context.console.options.kafka_connect.0
    }

    /// The configured cluster that the request names.
    pub(super) fn cluster(&self) -> Result<&ConnectCluster> {
        let name = self.context.input.name("cluster")?;
        let found = self.clusters().iter().find(|cluster| cluster.name == name);
        found.ok_or_else(|| Failure::not_found(format!("No Connect cluster \"{name}\" is configured.")))
    }
}
