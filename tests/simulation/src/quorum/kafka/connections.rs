//! The connections of a Kafka node. As in Kafka, each carries one request at a time.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::{Future, poll_fn};
use std::net::SocketAddr;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;

use bytes::{Bytes, BytesMut};
use corelane_core::base::Monotonic;
use corelane_core::protocol::messages::{FetchResponse, ResponseHeader};
use corelane_core::protocol::wire::{Frame, Reader, next_frame};
use corelane_core::protocol::{ApiKey, Message as _};
use corelane_server::sys::Sys as _;

use super::Corruption;
use crate::executor::Slot;
use crate::network::End;
use crate::requests::ReceivedRequest;
use crate::signal::Signal;
use crate::sys::SimulatedSys;

const FRAME_BYTES_MAX: usize = 64 * 1024 * 1024;
/// The default of `controller.quorum.request.timeout.ms`.
const REQUEST_TIMEOUT_MS: u64 = 2000;

/// An event for the node. Frames that arrive lack their size, and frames that leave have it.
pub(super) enum Input {
    Request {
        frame: Bytes,
        answer: Slot<Bytes>,
    },
    /// There is no frame if the connection has failed.
    Response {
        id: i32,
        frame: Option<Bytes>,
    },
    Stop,
}

pub(super) struct Outbound {
    pub(super) id: i32,
    pub(super) frame: Bytes,
    pub(super) created: Monotonic,
}

/// A queue with one reader. Clones share their state.
pub(super) struct Queue<T>(Rc<(RefCell<VecDeque<T>>, Signal)>);

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Self(Rc::default())
    }
}

impl<T> Clone for Queue<T> {
    fn clone(&self) -> Self {
        Self(Rc::clone(&self.0))
    }
}

impl<T> Queue<T> {
    pub(super) fn push(&self, item: T) {
        self.0.0.borrow_mut().push_back(item);
        self.0.1.raise();
    }

    fn pop(&self) -> Option<T> {
        self.0.0.borrow_mut().pop_front()
    }

    async fn next(&self) -> T {
        loop {
            if let Some(item) = self.pop() {
                return item;
            }
            self.0.1.lower();
            self.0.1.wait().await;
        }
    }

    pub(super) async fn next_before(&self, timeout: impl Future<Output = ()>) -> Option<T> {
        before(timeout, self.next()).await
    }
}

async fn before<T>(timeout: impl Future<Output = ()>, future: impl Future<Output = T>) -> Option<T> {
    let (mut timeout, mut future) = (pin!(timeout), pin!(future));
    poll_fn(|context| match future.as_mut().poll(context) {
        Poll::Ready(value) => Poll::Ready(Some(value)),
        Poll::Pending => timeout.as_mut().poll(context).map(|()| None),
    })
    .await
}

/// Each operation returns `None` once the connection has ended.
struct Connection {
    sys: SimulatedSys,
    end: End,
    received: BytesMut,
}

impl Connection {
    fn new(sys: &SimulatedSys, end: End) -> Self {
        Self { sys: sys.clone(), end, received: BytesMut::new() }
    }

    async fn send(&self, frame: Bytes) -> Option<()> {
        self.sys.send(&self.end, vec![frame]).await.ok()
    }

    async fn receive(&mut self) -> Option<Bytes> {
        loop {
            let missing = match next_frame(&mut self.received, FRAME_BYTES_MAX).expect("a frame of a sane length") {
                Frame::Complete(frame) => return Some(frame),
                Frame::Incomplete { missing_bytes } => missing_bytes,
            };
            let (received, buffer) = self.sys.receive(&self.end, std::mem::take(&mut self.received), missing).await;
            self.received = buffer;
            received.ok().filter(|count| *count > 0)?;
        }
    }
}

/// Hands the requests of all connections to the node.
pub(super) async fn listen(sys: SimulatedSys, address: SocketAddr, inputs: Queue<Input>) {
    let listener = sys.listen(address).expect("the last process has closed its listener");
    while let Ok((end, _)) = sys.accept(&listener).await {
        let (mut connection, inputs) = (Connection::new(&sys, end), inputs.clone());
        sys.spawn("connection", async move {
            while let Some(frame) = connection.receive().await {
                let answer = Slot::default();
                inputs.push(Input::Request { frame, answer: answer.clone() });
                if connection.send(answer.wait().await).await.is_none() {
                    return;
                }
            }
        });
    }
}

/// Sends the requests for one peer. A failure closes the connection, and also fails the requests that wait for it.
pub(super) async fn call_peer(
    sys: SimulatedSys,
    address: SocketAddr,
    requests: Queue<Outbound>,
    inputs: Queue<Input>,
    corruption: Option<Corruption>,
) {
    let mut idle = None;
    loop {
        let Outbound { id, frame: request, created } = requests.next().await;
        let exchange = async {
            let mut connection = match idle.take() {
                Some(connection) => connection,
                None => {
                    let timeout = sys.sleep_until(created.plus_ms(REQUEST_TIMEOUT_MS));
                    Connection::new(&sys, before(timeout, sys.connect(address)).await?.ok()?)
                }
            };
            connection.send(request.clone()).await?;
            let response =
                before(sys.sleep_until(sys.now().plus_ms(REQUEST_TIMEOUT_MS)), connection.receive()).await??;
            idle = Some(connection);
            Some(corruption.and_then(|corrupt| corrupted(&request, &response, corrupt)).unwrap_or(response))
        };
        let frame = exchange.await;
        let has_failed = frame.is_none();
        inputs.push(Input::Response { id, frame });
        while has_failed && let Some(Outbound { id, .. }) = requests.pop() {
            inputs.push(Input::Response { id, frame: None });
        }
    }
}

/// The changed response, if the request is a Fetch.
fn corrupted(request: &Bytes, response: &Bytes, corrupt: Corruption) -> Option<Bytes> {
    let request =
        ReceivedRequest::parse(request.slice(size_of::<i32>()..)).ok().filter(|it| it.api == ApiKey::Fetch)?;
    let mut reader = Reader::new(response.clone());
    ResponseHeader::decode(&mut reader, request.api.response_header_version(request.version)).ok()?;
    let mut response = FetchResponse::decode(&mut reader, request.version).ok()?;
    corrupt(&mut response);
    Some(request.answer(&response))
}
