//! Reads and changes a running cluster, for more than one command.

pub(crate) mod configs;
mod hanging;
pub mod quorum;
pub(crate) mod reassignment;
pub mod settings;
pub(crate) mod status;
pub mod tiered;
pub(crate) mod topics;
pub(crate) mod transactions;

use corelane_client::{Destination, ErrorCode, admin};
use corelane_core::compact::CompactSort;
use corelane_core::protocol::KafkaString;
use corelane_core::protocol::messages::{ApiVersionsResponse, DescribeClusterRequest, DescribeClusterResponse};

use crate::support::admin::Admin;
use crate::support::failure::Failure;

pub(crate) fn refused(code: ErrorCode, message: Option<&KafkaString>) -> Result<(), Failure> {
    match code {
        ErrorCode::NONE => Ok(()),
        code => {
            let message = message.map(KafkaString::as_str).filter(|text| !text.is_empty()).unwrap_or(code.message());
            Err(Failure::new(format!("{code}: {message}")).refused(code, message))
        }
    }
}

pub fn describe_cluster(admin: &mut Admin) -> Result<DescribeClusterResponse, Failure> {
    let mut response = admin.run(admin::describe_cluster(admin.endpoint_type()))?;
    refused(response.error_code, response.error_message.as_ref())?;
    response.brokers.compact_sort_by_key(|broker| broker.broker_id);
    Ok(response)
}

/// Describes the cluster including fenced brokers. Brokers before Kafka 4.0 list only unfenced ones.
pub(crate) fn describe_registered_brokers(admin: &mut Admin) -> Result<DescribeClusterResponse, Failure> {
    let request = DescribeClusterRequest { include_fenced_brokers: true, ..DescribeClusterRequest::default() };
    admin.call(Destination::Any, request).or_else(|_| describe_cluster(admin))
}

pub(crate) fn fetch_api_versions(admin: &mut Admin, destination: Destination) -> Result<ApiVersionsResponse, Failure> {
    let response = admin.run(admin::describe_features().to(destination))?;
    refused(response.error_code, None)?;
    Ok(response)
}
