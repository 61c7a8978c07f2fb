//! The task that runs the replica's timers and sends its requests. Each request has a task and a connection of its own.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;
use std::mem::{Discriminant, discriminant};
use std::rc::Rc;

use corelane_control::quorum::{Address, Outbound, QuorumRequest, QuorumResponse, Replica, Trouble};
use corelane_core::limits::{CONTROLLER_LOGIN_MS_MIN, LEADERLESS_WARNING_MS, QUORUM_IDLE_CONNECTIONS_MAX};
use corelane_core::protocol::ApiKey;

use super::Quorum;
use crate::inter_node::access::{RIGHTS, lacks_right};
use crate::inter_node::channel::{Channel, within};
use crate::shard::ShardSys;
use crate::task_sync::first_of;

const NOT_FOLLOWED: &str = "the metadata log of the cluster cannot be followed";

/// The other controllers.
pub(super) struct Peers<S: ShardSys> {
    /// Connections without a request, the oldest first.
    idle: RefCell<VecDeque<(Address, Channel<S>)>>,
    /// The voters whose failure was logged, each with the kinds of its failures.
    failing: RefCell<Vec<(Address, Discriminant<Trouble>)>>,
}

impl<S: ShardSys> Default for Peers<S> {
    fn default() -> Self {
        Self { idle: RefCell::default(), failing: RefCell::default() }
    }
}

impl<S: ShardSys> Peers<S> {
    fn take(&self, address: &Address) -> Option<Channel<S>> {
        let mut idle = self.idle.borrow_mut();
        let newest = idle.iter().rposition(|(to, _)| to == address)?;
        idle.remove(newest).map(|(_, channel)| channel)
    }

    fn keep(&self, address: &Address, channel: Channel<S>) {
        let mut idle = self.idle.borrow_mut();
        if idle.len() >= QUORUM_IDLE_CONNECTIONS_MAX {
            idle.pop_front();
        }
        idle.push_back((address.clone(), channel));
    }
}

/// Runs until the node stops.
pub(super) async fn run<S: ShardSys>(quorum: Rc<Quorum<S>>) {
    let sys = &quorum.shard.sys;
    while !quorum.shard.stopping.get() {
        if let Some(leader) = quorum.without_effects(Replica::take_later_leader) {
            sys.spawn("later leader", Rc::clone(&quorum).ask_later_leader(leader));
        }
        let (requests, timer) = quorum.drive(|replica| {
            replica.run_timers();
            (Vec::from_iter(std::iter::from_fn(|| replica.next_request())), replica.next_timer())
        });
        let driven = quorum.driven.next();
        for outbound in requests {
            sys.spawn("quorum request", Rc::clone(&quorum).send(outbound));
        }
        match timer {
            Some(at) => {
                first_of(driven, sys.sleep_until(at)).await;
            }
            None => driven.await,
        }
    }
}

impl<S: ShardSys> Quorum<S> {
    async fn send(self: Rc<Self>, mut outbound: Outbound) {
        if let QuorumRequest::Fetch(request) = &mut outbound.request {
            self.mark_if_full(request);
        }
        let (response, failure) = match self.exchange(&outbound).await {
            Ok(response) => (Some(response), None),
            Err(error) => (None, Some(error)),
        };
        let Some(outcome) = self.drive(|replica: &mut Replica| replica.responded(outbound.id, response)) else {
            return;
        };
        let why = outcome.err().map(|trouble| match (&trouble, failure) {
            (_, Some(error)) => (trouble, error.to_string()),
            (Trouble::Error(error), _) if lacks_right(*error) => {
                let why = format!("the controllers do not let this broker follow them ({}); {RIGHTS}", error.name());
                (trouble, why)
            }
            _ => (trouble.clone(), trouble.to_string()),
        });
        match outbound.request {
            QuorumRequest::Fetch(_) | QuorumRequest::FetchSnapshot(_) => self.report_fetch(&outbound.to, why),
            _ => self.report_voter(&outbound.to, why),
        }
    }

    fn report_fetch(&self, to: &Address, trouble: Option<(Trouble, String)>) {
        let what = match &trouble {
            None => return self.leader.note_followed(),
            Some((Trouble::NotLeader, _)) if self.replica().leaderless_ms() < LEADERLESS_WARNING_MS => return,
            Some((Trouble::Unanswered, _)) if self.shard.has_controller() => "a controller cannot be reached",
            Some((Trouble::Unanswered, _)) => "no controller can be reached",
            Some(_) => NOT_FOLLOWED,
        };
        if let Some((_, why)) = trouble.filter(|_| self.fault.borrow().is_none()) {
            self.leader.note_not_followed(what, format!("{to}: {why}"));
        }
    }

    /// Warns once of each way in which a voter fails.
    fn report_voter(&self, to: &Address, trouble: Option<(Trouble, String)>) {
        let mut failing = self.peers.failing.borrow_mut();
        match trouble {
            None => failing.retain(|(other, _)| other != to),
            Some((Trouble::NotLeader, _)) => {}
            Some((trouble, _)) if failing.contains(&(to.clone(), discriminant(&trouble))) => {}
            Some((trouble, why)) if failing.len() < QUORUM_IDLE_CONNECTIONS_MAX => {
                failing.push((to.clone(), discriminant(&trouble)));
                tracing::warn!(voter = %to, error = %why, "a request to a voter has failed; trying again");
            }
            Some(_) => {}
        }
    }

    async fn exchange(&self, Outbound { to, timeout_ms, request, .. }: &Outbound) -> io::Result<QuorumResponse> {
        let call = async |mut channel: Channel<S>| {
            channel.set_client_id(self.replica().client_id().into());
            let response = within(&self.shard.sys, *timeout_ms, call(&mut channel, request)).await?;
            self.peers.keep(to, channel);
            io::Result::Ok(response)
        };
        if let Some(channel) = self.peers.take(to) {
            let answered = call(channel).await;
            let Err(error) = &answered else { return answered };
            self.peers.idle.borrow_mut().retain(|(other, _)| other != to);
            // Otherwise the peer may only have closed an idle connection.
            if error.kind() == io::ErrorKind::TimedOut {
                return answered;
            }
        }
        call(self.connect(to).await?).await
    }

    /// Opens a connection to a controller listener.
    pub(super) async fn connect(&self, to: &Address) -> io::Result<Channel<S>> {
        let (sys, access) = (&self.shard.sys, &self.shard.settings.access.controllers);
        let client_id = format!("raft-client-{}", self.shard.settings.config.node_id).into();
        let open = async {
            let mut channel = Channel::open(sys, &to.host, to.port, client_id, access).await?;
            channel.negotiate().await?;
            if !channel.versions().contains_key(&(ApiKey::BrokerHeartbeat as i16)) {
                return Err(io::Error::other(
                    "this is the listener of a broker, not of a controller; correct controller.quorum.bootstrap.servers \
                     or controller.quorum.voters",
                ));
            }
            Ok(channel)
        };
        let least_ms = if access.is_secured() { CONTROLLER_LOGIN_MS_MIN } else { 0 };
        within(sys, self.config().request_timeout_ms.max(least_ms), open).await
    }
}

async fn call<S: ShardSys>(channel: &mut Channel<S>, request: &QuorumRequest) -> io::Result<QuorumResponse> {
    Ok(match request {
        QuorumRequest::Fetch(request) => QuorumResponse::Fetch(channel.call(request).await?),
        QuorumRequest::FetchSnapshot(request) => QuorumResponse::FetchSnapshot(channel.call(request).await?),
        QuorumRequest::Vote(request) => QuorumResponse::Vote(channel.call(request).await?),
        QuorumRequest::BeginEpoch(request) => QuorumResponse::BeginEpoch(channel.call(request).await?),
        QuorumRequest::EndEpoch(request) => QuorumResponse::EndEpoch(channel.call(request).await?),
        QuorumRequest::AddVoter(request) => QuorumResponse::AddVoter(channel.call(request).await?),
        QuorumRequest::RemoveVoter(request) => QuorumResponse::RemoveVoter(channel.call(request).await?),
        QuorumRequest::UpdateVoter(request) => QuorumResponse::UpdateVoter(channel.call(request).await?),
    })
}
