//! Forwards clients' requests to the controllers in envelopes, and requests blocks of producer ids.
//!
//! Each request has a connection to itself. It waits for an active controller, and follows a change of it. But if a
//! controller is lost while it holds the request, the request may be the cause. A small one then goes to one more
//! controller, and a large one to none.

use std::cell::{Cell, RefCell};
use std::io;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use corelane_control::controller::protects_and_audits;
use corelane_core::limits::{
    FORWARDED_AGAIN_BYTES_MAX, FORWARDED_HOLD_MS_MAX, FORWARDED_MS_MAX, FORWARDING_CHANNELS_MAX,
};
use corelane_core::metadata::ProducerIdBlock;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{AllocateProducerIdsRequest, EnvelopeRequest, EnvelopeResponse};

use super::controllers::{ControllerChannel, Sent};
use super::membership::Cluster;
use crate::inter_node::channel::within;
use crate::shard::calls::{Forward, ForwardedAnswer};
use crate::shard::errors::ChangeError;
use crate::shard::errors::Changed;
use crate::shard::{Shard, ShardSys};
use crate::task_sync::{Mutex, Signal};

/// The channels for forwarded requests. The last one that was used is taken first, so few of them ever connect.
pub(super) struct Forwarding<S: ShardSys> {
    sys: S,
    idle: RefCell<Vec<ControllerChannel<S>>>,
    /// Orders the requests that wait for a channel.
    waiting: Mutex,
    returned: Signal,
}

impl<S: ShardSys> Forwarding<S> {
    pub(super) fn new(sys: &S, channel: impl Fn() -> ControllerChannel<S>) -> Self {
        let idle = RefCell::new(std::iter::repeat_with(channel).take(FORWARDING_CHANNELS_MAX).collect());
        Self { sys: sys.clone(), idle, waiting: Mutex::default(), returned: Signal::default() }
    }

    /// Must run to its end, as the calls of other shards do. It would otherwise lose its channel. Returns `None` if
    /// the request is not repeated.
    async fn call(
        &self,
        envelope: &EnvelopeRequest,
        is_orphan: &AtomicBool,
        is_repeated: &Cell<bool>,
    ) -> io::Result<Option<EnvelopeResponse>> {
        let sys = &self.sys;
        let deadline = sys.now().plus_ms(FORWARDED_MS_MAX);
        let may_repeat = Cell::new(envelope.request_data.len() <= FORWARDED_AGAIN_BYTES_MAX);
        let is_abandoned = Cell::new(false);
        let go_on = |failed: Option<Sent>| {
            is_repeated.update(|was| was || failed.is_some());
            let is_suspect = |sent: Sent| sent.was_cut_off || sys.now() > sent.at.plus_ms(FORWARDED_HOLD_MS_MAX);
            if failed.is_some_and(is_suspect) && !may_repeat.replace(false) {
                is_abandoned.set(true);
                return Err(io::Error::other(
                    "a controller has taken it and not answered, so it is not repeated; it may be too costly, or \
                     exceed that controller's socket.request.max.bytes",
                ));
            }
            if is_orphan.load(Ordering::Relaxed) { Err(io::Error::other("its client has gone")) } else { Ok(()) }
        };
        let channel = within(sys, FORWARDED_MS_MAX, async { Ok(self.take().await) }).await?;
        let patience_ms = deadline.since_ns(sys.now()) / 1_000_000;
        let answered = channel.call_while(envelope, patience_ms, |response| response.error_code, &go_on).await;
        self.idle.borrow_mut().push(channel);
        self.returned.raise();
        match answered {
            Err(error) if is_abandoned.get() => {
                tracing::warn!(%error, "the outcome of a client's request is unknown");
                Ok(None)
            }
            answered => answered.map(Some),
        }
    }

    async fn take(&self) -> ControllerChannel<S> {
        let _first = self.waiting.lock().await;
        loop {
            if let Some(channel) = self.idle.borrow_mut().pop() {
                return channel;
            }
            self.returned.next().await;
        }
    }
}

impl<S: ShardSys> Cluster<S> {
    /// Forwards a client's request to the controllers, and returns their response. `None` means that a controller was
    /// lost with the request, and that no other one may get it.
    pub(crate) async fn forward(
        &self,
        Forward(request_data, client, principal, is_orphan): Forward,
    ) -> Result<Option<ForwardedAnswer>, ErrorCode> {
        let client_host_address = match client {
            IpAddr::V4(address) => Bytes::copy_from_slice(&address.octets()),
            IpAddr::V6(address) => Bytes::copy_from_slice(&address.octets()),
        };
        let request_principal = Some(principal.to_bytes().map_err(|_| ErrorCode::INVALID_REQUEST)?);
        let envelope = EnvelopeRequest { request_data, request_principal, client_host_address };
        let is_repeated = Cell::new(false);
        let answered = self.forwarding.call(&envelope, &is_orphan, &is_repeated).await;
        let response = answered.map_err(|error| {
            tracing::warn!(%error, "a client's request could not be handed to the controllers");
            ErrorCode::REQUEST_TIMED_OUT
        })?;
        let Some(response) = response else { return Ok(None) };
        if !response.error_code.is_none() {
            return Err(response.error_code);
        }
        let is_audited = self.quorum.leader.get().is_ok_and(|it| protects_and_audits(&self.quorum.committed(), it.id));
        Ok(Some(ForwardedAnswer {
            response: response.response_data.ok_or(ErrorCode::UNKNOWN_SERVER_ERROR)?,
            is_audited,
            is_repeated: is_repeated.get(),
        }))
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
