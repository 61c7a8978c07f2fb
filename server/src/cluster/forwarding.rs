//! Forwards clients' requests to the controllers in envelopes, and requests blocks of producer ids.

use std::net::IpAddr;

use bytes::Bytes;
use corelane_core::limits::FORWARDED_MS_MAX;
use corelane_core::metadata::ProducerIdBlock;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{AllocateProducerIdsRequest, EnvelopeRequest};

use super::membership::Cluster;
use crate::shard::calls::Forward;
use crate::shard::errors::ChangeError;
use crate::shard::errors::Changed;
use crate::shard::{Shard, ShardSys};

impl<S: ShardSys> Cluster<S> {
    /// Forwards a client's request to the controllers, and returns their response.
    pub(crate) async fn forward(&self, Forward(request_data, client, principal): Forward) -> Result<Bytes, ErrorCode> {
        let client_host_address = match client {
            IpAddr::V4(address) => Bytes::copy_from_slice(&address.octets()),
            IpAddr::V6(address) => Bytes::copy_from_slice(&address.octets()),
        };
        let request_principal = Some(principal.to_bytes().map_err(|_| ErrorCode::INVALID_REQUEST)?);
        let envelope = EnvelopeRequest { request_data, request_principal, client_host_address };
        let answered = self.requests.call(&envelope, FORWARDED_MS_MAX, |response| response.error_code).await;
        let response = answered.map_err(|error| {
            tracing::warn!(%error, "a client's request could not be handed to the controllers");
            ErrorCode::REQUEST_TIMED_OUT
        })?;
        match response.error_code {
            ErrorCode::NONE => response.response_data.ok_or(ErrorCode::UNKNOWN_SERVER_ERROR),
            error => Err(error),
        }
    }

    /// Requests a block of producer ids for this broker.
    pub(crate) async fn allocate_producer_ids(&self, shard: &Shard<S>) -> Changed<ProducerIdBlock> {
        let request = AllocateProducerIdsRequest {
            broker_id: shard.settings.config.node_id,
            broker_epoch: self.broker_epoch.get(),
        };
        let response = self.producer_ids.decide(shard, &request, FORWARDED_MS_MAX, |it| it.error_code).await?;
        match response.error_code {
            ErrorCode::NONE => {
                Ok(ProducerIdBlock::new(response.producer_id_start, i64::from(response.producer_id_len)))
            }
            error => Err(ChangeError::ProducerIdsDenied(error)),
        }
    }
}
