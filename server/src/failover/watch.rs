//! Watches one node: keeps a connection to it, pings it with ApiVersions, and probes it when that connection closes.
//!
//! Only an address that has answered gives evidence. A probe needs an answer, because the listener of a killed process
//! may accept connections for a moment longer.

use std::io::{self, ErrorKind};
use std::rc::Rc;

use corelane_core::base::NodeId;
use corelane_core::limits::{
    KEEPALIVE_INTERVAL_MS, LIVENESS_INTERVAL_MS, PING_TIMEOUT_MS, PROBE_MS_MIN, SILENCE_MS_MIN, WATCH_BACKOFF_MS_MAX,
};
use corelane_core::quorum::Address;

use super::Failover;
use super::targets::{Login, Target};
use crate::inter_node::channel::{Channel, within};
use crate::shard::ShardSys;

/// A probe may take this many times as long as the quickest connection so far.
const PROBE_PATIENCE: u64 = 4;

struct Watch<S: ShardSys> {
    failover: Rc<Failover<S>>,
    node: NodeId,
    route: (Address, Login),
    is_frequent: bool,
    /// The time of the quickest connection. `None` unless the node has answered since the last evidence.
    connect_ms: Option<u64>,
    /// It doubles after each probe that has timed out, in case the node is only slow.
    probe_ms_min: u64,
}

/// Runs until it is dropped.
pub(super) async fn run<S: ShardSys>(failover: Rc<Failover<S>>, node: NodeId, target: Target) {
    let Target { route: Some(route), is_voter, is_frequent, .. } = target else { return };
    let (sys, quorum) = (failover.shard.sys.clone(), Rc::clone(&failover.quorum));
    let mut watch = Watch { failover, node, route, is_frequent, connect_ms: None, probe_ms_min: PROBE_MS_MIN };
    let (mut backoff_ms, mut is_probe) = (LIVENESS_INTERVAL_MS, false);
    loop {
        while !is_probe && !is_voter && quorum.committed().broker(node).is_none_or(|broker| broker.fenced) {
            sys.sleep_until(sys.now().plus_ms(LIVENESS_INTERVAL_MS)).await;
        }
        let (begun, was_probe) = (sys.now(), std::mem::take(&mut is_probe));
        match watch.connect(was_probe).await {
            Ok(channel) => {
                backoff_ms = LIVENESS_INTERVAL_MS;
                is_probe = is_closed(&watch.ping(channel).await);
                if is_probe {
                    watch.failover.detect(|detector, now| detector.disconnected(node, now));
                }
                // A node that closes each connection at once must not cause a busy loop.
                if was_probe || !is_probe {
                    sys.sleep_until(begun.plus_ms(backoff_ms)).await;
                }
            }
            Err(error) => {
                watch.note_failure(&error, was_probe);
                sys.sleep_until(begun.plus_ms(backoff_ms)).await;
                backoff_ms = (backoff_ms * 2).min(if is_voter { SILENCE_MS_MIN } else { WATCH_BACKOFF_MS_MAX });
            }
        }
    }
}

fn is_closed(error: &io::Error) -> bool {
    use ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionRefused, ConnectionReset, UnexpectedEof};
    matches!(error.kind(), BrokenPipe | ConnectionAborted | ConnectionRefused | ConnectionReset | UnexpectedEof)
}

impl<S: ShardSys> Watch<S> {
    async fn connect(&mut self, is_probe: bool) -> io::Result<Channel<S>> {
        let (shard, (address, login)) = (&self.failover.shard, &self.route);
        let access = match login {
            Login::AsToControllers => self.failover.quorum.access.borrow().clone(),
            Login::AsToBrokers => shard.catalog().access.brokers.clone(),
        };
        let (client_id, begun) = (format!("node-{}-watch", shard.settings.config.node_id).into(), shard.sys.now());
        let probe_ms = self.connect_ms.filter(|_| is_probe).map(|ms| ms * PROBE_PATIENCE);
        let timeout_ms = probe_ms.map_or(PING_TIMEOUT_MS, |ms| ms.clamp(self.probe_ms_min, SILENCE_MS_MIN));
        let open = async {
            let mut channel = Channel::open(&shard.sys, &address.host, address.port, client_id, &access).await?;
            channel.negotiate().await.map(|()| channel)
        };
        let channel = within(&shard.sys, timeout_ms, open).await?;
        let took_ms = shard.sys.now().since_ns(begun) / 1_000_000;
        self.connect_ms = Some(self.connect_ms.map_or(took_ms, |ms| ms.min(took_ms)));
        Ok(channel)
    }

    /// Pings until the connection fails.
    async fn ping(&self, mut channel: Channel<S>) -> io::Error {
        let pause_ms = if self.is_frequent { LIVENESS_INTERVAL_MS } else { KEEPALIVE_INTERVAL_MS };
        loop {
            self.failover.detect(|detector, now| detector.answered(self.node, self.is_frequent, now));
            let sys = &self.failover.shard.sys;
            if let Err(error) = within(sys, pause_ms + PING_TIMEOUT_MS, channel.ping_after(pause_ms)).await {
                return error;
            }
        }
    }

    fn note_failure(&mut self, error: &io::Error, is_probe: bool) {
        let node = self.node;
        tracing::debug!(%node, address = %self.route.0, %error, "a node cannot be watched");
        if is_probe && error.kind() == ErrorKind::TimedOut {
            self.probe_ms_min = (self.probe_ms_min * 2).min(SILENCE_MS_MIN);
        }
        if matches!(error.kind(), ErrorKind::PermissionDenied | ErrorKind::InvalidData) {
            // A node that refuses a login or a certificate is alive.
            self.connect_ms = None;
            self.failover.detect(|detector, now| detector.answered(node, false, now));
        } else if (is_probe || is_closed(error)) && self.connect_ms.take().is_some() {
            self.failover.detect(|detector, now| {
                if !is_probe {
                    detector.disconnected(node, now);
                }
                detector.probe_failed(node, now);
            });
        }
    }
}
