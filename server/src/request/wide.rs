//! Keeps a request with many parts from holding its shard.
//!
//! A handler builds its response in turns. The generated codecs cannot pause, so a helper thread decodes a large
//! request, and encodes and frees a large response. The control thread does both itself, because drafts may occupy its
//! helpers for long.

use std::any::Any;

use corelane_core::limits::LIGHT_BYTES_MAX;
use corelane_core::protocol::wire::{Reader, Writer};
use corelane_core::protocol::{Message, Request as RequestMessage, Weigh};

use super::response::Response;
pub(crate) use super::waiting_writes::InOrder;
use super::{Request, ServeError};
use crate::sys::{Class, Sys};
use crate::task_sync::{Either, MutexGuard};

/// The largest request that a shard decodes itself. The search for repeated names takes most of the time.
const DECODED_BYTES_MAX: usize = 4 * 1024;
/// The most partitions that a light request may ask about.
pub(crate) const LIGHT_LOOKUPS_MAX: usize = 256;

// The types of the messages are erased, so that all APIs share the machine code that waits.
type Decoded = Result<Box<dyn Any + Send>, ServeError>;
type Written = Result<Writer, ServeError>;
type Encode = Box<dyn FnOnce(Written) -> Written + Send>;

/// Whether messages may be coded and freed on a helper. The control thread does that itself.
pub(crate) fn may_use_helpers(sys: &impl Sys) -> bool {
    sys.shard() != sys.control()
}

/// Frees many items.
pub(crate) async fn drop_in_turns(sys: &impl Sys, items: impl IntoIterator) {
    for item in items {
        drop(item);
        sys.pace_small_step().await;
    }
}

/// Frees a value with many allocations, on a helper thread.
pub(crate) fn drop_on_helper(sys: &impl Sys, value: Box<dyn Send>) {
    if may_use_helpers(sys) {
        sys.spawn("drop", sys.spawn_blocking(move || drop(value)));
    }
}

impl Request {
    pub(super) fn is_large(&self) -> bool {
        self.bytes() > DECODED_BYTES_MAX
    }

    /// Frees a value that is about as large as the decoded request.
    pub(crate) fn drop_wide(&self, sys: &impl Sys, value: impl Send + 'static) {
        if self.is_large() {
            drop_on_helper(sys, Box::new(value));
        }
    }

    /// Makes the rest of a light request heavy.
    pub(crate) fn mark_wide(&self) {
        if self.peer.flow.class() == Class::Light {
            self.peer.flow.set_class(Class::Heavy);
        }
    }

    /// Waits for the earlier wide responses of this shard. Built side by side, those of many clients would fill the
    /// pool before one is complete. The holder waits only for turns.
    pub(crate) async fn begin_wide_response(&self) -> MutexGuard {
        self.mark_wide();
        self.budget.wide_builder().lock().await
    }

    /// As [`decode`](Self::decode), for a request that those of other connections may overtake.
    pub(crate) async fn decode_wide<M: RequestMessage + Send + 'static>(
        &self,
        sys: &impl Sys,
    ) -> Result<M, ServeError> {
        if !self.is_large() || self.rejection.is_some() || !may_use_helpers(sys) {
            return self.decode();
        }
        let body = self.decode_on_helper(sys, |body, version| Ok(Box::new(Self::read::<M>(body, version)?))).await?;
        self.refuse.set(Some(Self::refuse::<M>));
        Ok(*body.downcast().expect("the helper has decoded this type"))
    }

    /// As [`decode_wide`](Self::decode_wide), for a request that changes state. A client that has reconnected waits
    /// while the guard lives, so drop it once the change is posted.
    pub(crate) async fn decode_in_order<M: RequestMessage + Send + 'static>(
        &self,
        sys: &impl Sys,
    ) -> Result<(M, InOrder), ServeError> {
        let in_order = self.keep_order().await;
        Ok((self.decode_wide(sys).await?, in_order))
    }

    /// The guard of [`decode_in_order`](Self::decode_in_order) alone.
    pub(crate) async fn keep_order(&self) -> InOrder {
        let writes = self.budget.waiting_writes();
        let received_at = self.peer.received_at.get();
        let in_order = writes.enter(received_at);
        if !self.peer.is_in_order.replace(true) {
            writes.until_none_before(received_at).await;
        }
        in_order
    }

    async fn decode_on_helper(&self, sys: &impl Sys, decode: fn(&Reader, i16) -> Decoded) -> Decoded {
        let body = self.body.borrow().clone();
        let version = self.version;
        self.mark_wide();
        sys.spawn_blocking(move || decode(&body, version)).await
    }

    /// As [`collect`](Self::collect), in turns. `None` is a part that a filter has left out.
    pub(crate) async fn collect_wide<T: Weigh>(
        &self,
        sys: &impl Sys,
        mut parts: impl Iterator<Item = Option<T>>,
    ) -> Vec<T> {
        let mut collected = Vec::new();
        while self.account().is_open()
            && let Some(part) = parts.next()
        {
            if let Some(part) = part {
                self.account().charge(part.weight_bytes());
                collected.push(part);
            }
            sys.pace_small_step().await;
        }
        collected
    }

    /// As [`respond`](Self::respond), for a response that may be large.
    pub(crate) fn respond_wide<S: Sys, M: Message + Weigh + Send + 'static>(
        &self,
        sys: &S,
        message: M,
    ) -> impl Future<Output = Result<Response<S::File>, ServeError>> {
        let version = self.version;
        let charged_bytes = self.account.get().map_or(0, |account| account.bytes());
        if (charged_bytes <= LIGHT_BYTES_MAX && message.weight_bytes() <= LIGHT_BYTES_MAX) || !may_use_helpers(sys) {
            return self.finish_response(sys, Either::First(self.encode(version, &message)));
        }
        let encode: Encode = Box::new(move |header| {
            let mut writer = header?;
            message.encode(&mut writer, version).map_err(ServeError::Encode)?;
            Ok(writer)
        });
        self.finish_response(sys, Either::Second(encode))
    }

    async fn finish_response<S: Sys>(
        &self,
        sys: &S,
        response: Either<Written, Encode>,
    ) -> Result<Response<S::File>, ServeError> {
        let written = match response {
            Either::First(written) => written,
            Either::Second(encode) => {
                self.mark_wide();
                // The helper also frees a response that its account has stopped.
                let header = self.encode_header(self.version);
                sys.spawn_blocking(move || encode(header)).await
            }
        };
        self.frame(written?)
    }
}
