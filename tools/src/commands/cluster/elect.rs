//! `corelane cluster elect`: elects leaders for all partitions that need one.

use corelane_client::{Destination, ErrorCode};
use corelane_core::protocol::messages::ElectLeadersRequest;

use super::refused;
use crate::support::admin::{Admin, CHANGE_TIMEOUT_MS};
use crate::support::failure::Failure;
use crate::support::output::{line, print_json};

pub(super) fn elect(admin: &mut Admin, is_unclean: bool, json: bool) -> Result<(), Failure> {
    let request =
        ElectLeadersRequest { election_type: is_unclean.into(), topic_partitions: None, timeout_ms: CHANGE_TIMEOUT_MS };
    let response = admin.call_until(Destination::Controller, request, i16::MAX, |it| it.error_code)?;
    refused(response.error_code, None)?;
    let results = response.replica_election_results.iter().flat_map(|topic| &topic.partition_result);
    let needed = results.map(|result| result.error_code).filter(|code| *code != ErrorCode::ELECTION_NOT_NEEDED);
    let (elected, failed): (Vec<_>, Vec<_>) = needed.partition(|code| code.is_none());
    if json {
        print_json([serde_json::json!({ "elected": elected.len(), "failed": failed.len() })])?;
    } else {
        line(format!("Partitions with a new leader: {}", elected.len()))?;
    }
    failed.first().map_or(Ok(()), |code| {
        Err(Failure::new(format!("the election has failed for {} of the partitions: {code}", failed.len()))
            .remedy("`corelane cluster status` shows their replicas."))
    })
}
