//! Requests to the controller that leads the cluster.
//!
//! Each kind of request has a connection of its own, so that a slow one delays no heartbeat. A request that got no answer, or
//! met a controller that no longer leads, is sent again until its time is up. So each of them may be carried out twice: the
//! epochs in them, or the controller's own state, make the second time harmless.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::ops::RangeInclusive;
use std::rc::Rc;

use corelane_core::base::NodeId;
use corelane_core::limits::{
    CONTROLLER_ANSWER_MS_MAX, CONTROLLER_BACKOFF_MS_MAX, CONTROLLER_BACKOFF_MS_MIN, CONTROLLER_LOGIN_MS_MIN,
};
use corelane_core::protocol::{ErrorCode, KafkaString, Request};

use super::access::NodeAccess;
use super::channel::{Channel, within};
use crate::sys::Sys;
use crate::task_sync::Mutex;

/// The controller that leads, as the metadata log's answers say.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ActiveController {
    pub(crate) id: NodeId,
    pub(crate) host: KafkaString,
    pub(crate) port: u16,
}

/// One connection to the controller that leads, whoever that is.
pub(crate) struct ControllerChannel<S: Sys> {
    sys: S,
    client_id: KafkaString,
    leader: Rc<RefCell<Option<ActiveController>>>,
    access: Rc<RefCell<NodeAccess>>,
    /// The connection, and where it leads to.
    open: RefCell<Option<(ActiveController, Channel<S>)>>,
    /// One request at a time.
    mutex: Mutex,
}

impl<S: Sys> ControllerChannel<S> {
    pub(crate) fn new(
        sys: &S,
        node: NodeId,
        leader: &Rc<RefCell<Option<ActiveController>>>,
        access: &Rc<RefCell<NodeAccess>>,
    ) -> Self {
        Self {
            sys: sys.clone(),
            client_id: node.to_string().into(),
            leader: Rc::clone(leader),
            access: Rc::clone(access),
            open: RefCell::default(),
            mutex: Mutex::default(),
        }
    }

    /// Asks the controller that leads, again and again for `patience_ms`. `error_of` finds the error code that the whole answer
    /// has.
    ///
    /// # Errors
    /// Nobody answered in time.
    pub(crate) async fn ask<R: Request>(
        &self,
        request: &R,
        patience_ms: u64,
        error_of: impl Fn(&R::Response) -> ErrorCode,
    ) -> io::Result<R::Response> {
        let _guard = self.mutex.lock().await;
        let deadline = self.sys.now().plus_ms(patience_ms);
        let mut backoff_ms = CONTROLLER_BACKOFF_MS_MIN;
        loop {
            let left_ms = deadline.since_ns(self.sys.now()) / 1_000_000;
            // A heartbeat has little patience, and to begin TLS and log in may take longer. It would never get in.
            let begins_session = self.access.borrow().is_secured() && self.open.borrow().is_none();
            let least_ms = if begins_session { CONTROLLER_LOGIN_MS_MIN } else { 1 };
            let failure = match within(
                &self.sys,
                left_ms.clamp(least_ms, CONTROLLER_ANSWER_MS_MAX),
                self.try_once(request),
            )
            .await
            {
                Ok(response) if error_of(&response) == ErrorCode::NOT_CONTROLLER => {
                    io::Error::other("the controller no longer leads")
                }
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            self.open.take();
            if self.sys.now().plus_ms(backoff_ms) >= deadline {
                return Err(failure);
            }
            self.sys.sleep_until(self.sys.now().plus_ms(backoff_ms)).await;
            backoff_ms = (backoff_ms * 2).min(CONTROLLER_BACKOFF_MS_MAX);
        }
    }

    /// What the controller serves that was asked last, by API key.
    pub(crate) fn versions(&self) -> Option<BTreeMap<i16, RangeInclusive<i16>>> {
        self.open.borrow().as_ref().map(|(_, channel)| channel.versions().clone())
    }

    async fn try_once<R: Request>(&self, request: &R) -> io::Result<R::Response> {
        let leader = self.leader.borrow().clone();
        let leader = leader.ok_or_else(|| io::Error::other("no controller leads the cluster, or none is reachable"))?;
        // Taken out meanwhile: if the time is up in the middle, the connection is of no more use.
        let known = self.open.take().filter(|(to, _)| *to == leader);
        let mut channel = match known {
            Some((_, channel)) => channel,
            None => {
                let client_id = self.client_id.clone();
                let access = self.access.borrow().clone();
                let mut channel = Channel::open(&self.sys, &leader.host, leader.port, client_id, &access).await?;
                channel.negotiate().await?;
                channel
            }
        };
        let response = channel.ask(request).await?;
        *self.open.borrow_mut() = Some((leader, channel));
        Ok(response)
    }
}
