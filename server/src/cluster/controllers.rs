//! Requests to the active controller.
//!
//! The controller of this process gets them by a call. For any other, each kind of request has its own connection, so
//! that a slow one delays no heartbeat. A request is retried until its deadline if it gets no response or
//! NOT_CONTROLLER. So it may be executed twice. Its epochs, or the controller's own state, make that harmless.
//!
//! The deadline includes the wait behind other requests, so none is sent long after its client has given up. A request
//! in flight is aborted when the active controller changes, because an unresponsive one closes no connection.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::ops::RangeInclusive;
use std::rc::Rc;

use corelane_control::controller::{self, Sender};
use corelane_core::base::{Monotonic, NodeId};
use corelane_core::limits::{
    CONTROLLER_BACKOFF_MS_MAX, CONTROLLER_BACKOFF_MS_MIN, CONTROLLER_LOGIN_MS_MIN, CONTROLLER_TIMEOUT_MS,
};
use corelane_core::protocol::{ErrorCode, KafkaString, Request};
use corelane_core::typed_request::TypedRequest;

use crate::inter_node::access::NodeAccess;
use crate::inter_node::channel::{Channel, within};
use crate::quorum::{ActiveController, QuorumLeader};
use crate::shard::calls::Decide;
use crate::shard::errors::{ChangeError, Changed};
use crate::shard::{Shard, ShardSys};
use crate::sys::Sys;
use crate::task_sync::{Either, Mutex, first_of};

/// One connection that follows the active controller.
pub(crate) struct ControllerChannel<S: Sys> {
    sys: S,
    client_id: KafkaString,
    leader: Rc<QuorumLeader>,
    access: NodeAccess,
    /// The connection and its controller.
    open: RefCell<Option<(ActiveController, Channel<S>)>>,
    /// One request at a time.
    mutex: Mutex,
    /// Set once the current attempt has a connection.
    sent: Cell<Option<Sent>>,
}

/// An attempt that has reached a controller.
#[derive(Clone, Copy)]
pub(super) struct Sent {
    pub(super) at: Monotonic,
    /// The controller has just accepted this connection, and then closed it in place of an answer.
    pub(super) was_cut_off: bool,
}

impl<S: Sys> ControllerChannel<S> {
    pub(crate) fn new(sys: &S, node: NodeId, leader: &Rc<QuorumLeader>, access: &NodeAccess) -> Self {
        Self {
            sys: sys.clone(),
            client_id: node.to_string().into(),
            leader: Rc::clone(leader),
            access: access.clone(),
            open: RefCell::default(),
            mutex: Mutex::default(),
            sent: Cell::new(None),
        }
    }

    /// Sends a request to the active controller, and retries for up to `patience_ms`. `error_of` extracts the top-level
    /// error code of a response.
    ///
    /// # Errors
    /// No active controller responded in time.
    pub(crate) async fn call<R: Request>(
        &self,
        request: &R,
        patience_ms: u64,
        error_of: impl Fn(&R::Response) -> ErrorCode,
    ) -> io::Result<R::Response> {
        self.call_while(request, patience_ms, error_of, &|_| Ok(())).await
    }

    /// As [`call`](Self::call). `go_on` is asked before each attempt and after each failed one, and ends the call by
    /// an error.
    pub(super) async fn call_while<R: Request>(
        &self,
        request: &R,
        patience_ms: u64,
        error_of: impl Fn(&R::Response) -> ErrorCode,
        go_on: &dyn Fn(Option<Sent>) -> io::Result<()>,
    ) -> io::Result<R::Response> {
        self.retry(patience_ms, error_of, go_on, async |timeout_ms| self.try_once(request, timeout_ms).await).await
    }

    /// As [`call`](Self::call), with one attempt.
    pub(super) async fn call_once<R: Request>(&self, request: &R, timeout_ms: u64) -> Option<R::Response> {
        let has_tried = Cell::new(false);
        let once = |_| if has_tried.replace(true) { Err(io::ErrorKind::TimedOut.into()) } else { Ok(()) };
        self.call_while(request, timeout_ms, |_| ErrorCode::NONE, &once).await.ok()
    }

    async fn retry<T>(
        &self,
        patience_ms: u64,
        error_of: impl Fn(&T) -> ErrorCode,
        go_on: &dyn Fn(Option<Sent>) -> io::Result<()>,
        attempt: impl AsyncFn(u64) -> io::Result<T>,
    ) -> io::Result<T> {
        let deadline = self.sys.now().plus_ms(patience_ms);
        let guard = first_of(self.mutex.lock(), self.sys.sleep_until(deadline)).await;
        if matches!(guard, Either::Second(())) || self.sys.now() > deadline {
            return Err(io::Error::new(io::ErrorKind::TimedOut, "the controllers have not answered earlier requests"));
        }
        let mut backoff_ms = CONTROLLER_BACKOFF_MS_MIN;
        loop {
            go_on(None)?;
            self.sent.set(None);
            let left_ms = deadline.since_ns(self.sys.now()) / 1_000_000;
            // A heartbeat's timeout may be too short for a TLS handshake and a login, so that it would never connect.
            let begins_session = self.access.is_secured() && self.open.borrow().is_none();
            let least_ms = if begins_session { CONTROLLER_LOGIN_MS_MIN } else { 1 };
            let failure = match attempt(left_ms.clamp(least_ms, CONTROLLER_TIMEOUT_MS)).await {
                Ok(response) if error_of(&response) == ErrorCode::NOT_CONTROLLER => {
                    io::Error::other("the controller no longer leads")
                }
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            self.open.take();
            go_on(self.sent.get())?;
            if self.sys.now().plus_ms(backoff_ms) >= deadline {
                return Err(failure);
            }
            let pause = self.sys.sleep_until(self.sys.now().plus_ms(backoff_ms));
            backoff_ms = match first_of(self.leader.changed(), pause).await {
                Either::First(()) => CONTROLLER_BACKOFF_MS_MIN,
                Either::Second(()) => (backoff_ms * 2).min(CONTROLLER_BACKOFF_MS_MAX),
            };
        }
    }

    /// The API versions of the connected controller, by API key.
    pub(crate) fn versions(&self) -> Option<BTreeMap<i16, RangeInclusive<i16>>> {
        self.open.borrow().as_ref().map(|(_, channel)| channel.versions().clone())
    }

    async fn try_once<R: Request>(&self, request: &R, timeout_ms: u64) -> io::Result<R::Response> {
        self.try_at(self.leader.get()?, request, timeout_ms).await
    }

    /// The active controller, or else the one that has answered last. A failed metadata Fetch must not stop heartbeats.
    fn active_or_connected(&self) -> io::Result<ActiveController> {
        self.leader.get().or_else(|unknown| self.open.borrow().as_ref().map(|(to, _)| to.clone()).ok_or(unknown))
    }

    async fn try_at<R: Request>(
        &self,
        leader: ActiveController,
        request: &R,
        timeout_ms: u64,
    ) -> io::Result<R::Response> {
        let exchange = within(&self.sys, timeout_ms, self.exchange(&leader, request));
        let answered = match first_of(exchange, self.leader.replaced(&leader)).await {
            Either::First(answered) => answered,
            Either::Second(()) => Err(io::Error::other("another controller leads now")),
        };
        let ActiveController { id, host, port } = leader;
        answered.map_err(|error| io::Error::new(error.kind(), format!("controller {id} at {host}:{port}: {error}")))
    }

    async fn exchange<R: Request>(&self, leader: &ActiveController, request: &R) -> io::Result<R::Response> {
        // Take the connection out, so that a timeout in mid-request drops it.
        let known = self.open.take().filter(|(to, _)| to == leader);
        let is_new = known.is_none();
        let mut channel = match known {
            Some((_, channel)) => channel,
            None => {
                let client_id = self.client_id.clone();
                let mut channel = Channel::open(&self.sys, &leader.host, leader.port, client_id, &self.access).await?;
                channel.negotiate().await?;
                channel
            }
        };
        let sent = Sent { at: self.sys.now(), was_cut_off: false };
        self.sent.set(Some(sent));
        let answered = channel.call(request).await;
        let response = answered.inspect_err(|_| self.sent.set(Some(Sent { was_cut_off: is_new, ..sent })))?;
        *self.open.borrow_mut() = Some((leader.clone(), channel));
        Ok(response)
    }
}

impl<S: ShardSys> ControllerChannel<S> {
    /// As [`call`](Self::call), for the requests that a broker also sends to the controller of its own process.
    pub(crate) async fn decide<R>(
        &self,
        shard: &Shard<S>,
        request: &R,
        patience_ms: u64,
        error_of: impl Fn(&R::Response) -> ErrorCode,
    ) -> Changed<R::Response>
    where
        R: Request + Clone + TypedRequest<controller::Request, controller::Response, Answer = <R as Request>::Response>,
    {
        let locally = async || {
            let decide = Decide(Box::new(request.clone().into_request()), *R::API.versions().end(), Sender::OwnProcess);
            shard.call(shard.sys.control(), decide).await.map(|response| R::response_from(*response))
        };
        if shard.decides_alone() {
            match locally().await {
                // The only voter is between two epochs.
                Err(ChangeError::NotController) => {}
                decided => return decided,
            }
        }
        let attempt = async |timeout_ms| match self.active_or_connected()? {
            leader if leader.id == shard.settings.config.node_id => {
                within(&self.sys, timeout_ms, async { locally().await.map_err(io::Error::other) }).await
            }
            leader => self.try_at(leader, request, timeout_ms).await,
        };
        self.retry(patience_ms, error_of, &|_| Ok(()), attempt)
            .await
            .map_err(|error| ChangeError::Unanswered(error.into()))
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use corelane_core::protocol::messages::EnvelopeRequest;

    use super::*;
    use crate::sys::linux::ShardOptions;
    use crate::sys::runtime::RuntimeSys;
    use crate::sys::tokio::run_shards;

    const HOUR_MS: u64 = 3_600_000;

    fn channel(sys: &RuntimeSys<()>) -> ControllerChannel<RuntimeSys<()>> {
        ControllerChannel::new(sys, NodeId(1), &Rc::default(), &NodeAccess::default())
    }

    /// A controller that accepts connections and never answers.
    fn silent(id: i32) -> (TcpListener, ActiveController) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        (listener, ActiveController { id: NodeId(id), host: "127.0.0.1".into(), port })
    }

    #[test]
    fn the_wait_behind_other_requests_counts_as_the_time_of_a_request() {
        let ran = run_shards(&[0], ShardOptions::default(), |sys: RuntimeSys<()>| async move {
            let (channel, request) = (channel(&sys), EnvelopeRequest::default());
            let call = |patience_ms| channel.call(&request, patience_ms, |response| response.error_code);
            let Either::Second(behind) = first_of(call(HOUR_MS), call(10)).await else { panic!("nobody answers") };
            assert_eq!(behind.unwrap_err().kind(), io::ErrorKind::TimedOut);
        });
        ran.unwrap();
    }

    #[test]
    fn a_request_to_a_silent_controller_is_given_up_when_another_leads() {
        let ran = run_shards(&[0], ShardOptions::default(), |sys: RuntimeSys<()>| async move {
            let (channel, request) = (channel(&sys), EnvelopeRequest::default());
            let ((_first, former), (_second, next)) = (silent(100), silent(101));
            channel.leader.set(Some(former.clone()));
            let elect = async {
                channel.leader.set(None);
                sys.yield_now().await;
                channel.leader.set(Some(next));
                std::future::pending::<()>().await;
            };
            let Either::First(tried) = first_of(channel.try_once(&request, HOUR_MS), elect).await else { panic!() };
            let expected = format!("controller 100 at 127.0.0.1:{}: another controller leads now", former.port);
            assert_eq!(tried.unwrap_err().to_string(), expected);
        });
        ran.unwrap();
    }
}
