//! The connection's side of a share session.

use std::collections::BTreeMap;
use std::sync::Arc;

use corelane_coordinators::share::partition::Ending;
use corelane_coordinators::share::session::{Session, SessionKey, Sessions};
use corelane_coordinators::share::settings::{DeliverySettings, sessions_max};
use corelane_core::base::ShardId;
use corelane_core::protocol::ErrorCode;

use super::Shares;
use crate::request::pacer::for_each_paced;
use crate::request::peer::Peer;
use crate::shard::ShardSys;
use crate::shard::calls::{ChangeShareFeed, CloseShareFeed, OldestShareLock};
use crate::shard::share_calls::{ChangeErrors, SessionChanges, SessionEnd};
use crate::task_sync::all_of;

/// The changes of one request, by owner.
pub(crate) type OwnerChanges = BTreeMap<ShardId, SessionChanges>;

impl<S: ShardSys> Shares<S> {
    /// Opens a session that lasts at most as long as the connection of `peer`.
    pub(crate) async fn open_session(&self, peer: &Peer, key: &SessionKey) -> Result<Arc<Session>, ErrorCode> {
        let catalog = self.shard.catalog();
        let (session, replaced) =
            self.shard.node().share_sessions.open(key, sessions_max(&catalog.broker), self.shard.sys.shards())?;
        peer.share_sessions.borrow_mut().retain(|_, session| !session.is_closed());
        peer.share_sessions.borrow_mut().insert(session.key.clone(), Arc::clone(&session));
        if let Some(replaced) = replaced {
            self.close_feeds(&replaced, SessionEnd::Replaced).await;
        }
        Ok(session)
    }

    /// Finds the session of a request, and accepts the request's epoch.
    pub(crate) fn continue_session(
        &self,
        peer: &Peer,
        key: &SessionKey,
        epoch: i32,
    ) -> Result<Arc<Session>, ErrorCode> {
        let own = peer.share_sessions.borrow().get(key).filter(|session| !session.is_closed()).cloned();
        let session = own.or_else(|| self.shard.node().share_sessions.find(key));
        let session = session.ok_or(ErrorCode::SHARE_SESSION_NOT_FOUND)?;
        session.advance(epoch).map(|()| session)
    }

    /// Closes a session and releases its records, unless a later session has replaced it.
    pub(crate) async fn close_session(&self, session: &Session) {
        if self.shard.node().share_sessions.close(session) {
            self.close_feeds(session, SessionEnd::Closed(Ending::Clean)).await;
        }
    }

    /// As [`close_session`](Self::close_session), but its member has not asked for that, and may still be working.
    pub(crate) async fn drop_session(&self, session: &Session) {
        if self.shard.node().share_sessions.close(session) {
            let (owners, mut oldest) = (session.state().partitions.owners.clone(), self.shard.sys.now());
            for owner in owners {
                oldest = oldest.min(self.shard.call(owner, OldestShareLock(session.id)).await.unwrap_or(oldest));
            }
            self.close_feeds(session, SessionEnd::Closed(Ending::Lost { oldest })).await;
        }
    }

    /// Closes the sessions of a connection that has ended.
    pub(crate) async fn close_sessions(&self, sessions: Sessions) {
        for session in sessions.into_values() {
            Box::pin(self.drop_session(&session)).await;
        }
    }

    async fn close_feeds(&self, session: &Session, end: SessionEnd) {
        let owners = std::mem::take(&mut session.state().partitions.owners);
        all_of(owners.into_iter().map(|owner| self.shard.call(owner, CloseShareFeed(session.id, end))).collect()).await;
    }

    /// Counts the records that the member of an ordered group has finished.
    pub(crate) async fn note_acknowledgements(&self, session: &Session, changes: &OwnerChanges) {
        if self.session_settings(session).is_ordered {
            let mut unlocked = 0u64;
            let batches = changes.values().flat_map(|changes| &changes.acknowledgements).flat_map(|(_, it)| it);
            for_each_paced(&self.shard.sys, batches, |it| unlocked = unlocked.saturating_add(it.unlocked_count()))
                .await;
            session.state().pace.acknowledged(unlocked, self.shard.sys.now());
        }
    }

    /// Sends changes to their owners at the first poll, and waits until the acknowledgements among them are stored.
    pub(crate) async fn send_changes(&self, session: &Arc<Session>, changes: OwnerChanges) -> Vec<ChangeErrors> {
        session.state().partitions.owners.extend(changes.keys());
        let call = |(owner, changes)| self.shard.call(owner, ChangeShareFeed(Arc::clone(session), Box::new(changes)));
        all_of(changes.into_iter().map(call).collect()).await
    }

    /// Counts the records of a response.
    pub(crate) fn note_delivery(&self, session: &Session, records: u64) {
        let settings = self.session_settings(session);
        if settings.is_ordered && records > 0 {
            session.state().pace.delivered(records, settings.lock_ms, self.shard.sys.now());
        }
    }

    pub(super) fn session_settings(&self, session: &Session) -> DeliverySettings {
        let (position, mut state) = (self.shard.catalog().image.position.end_offset, session.state());
        state.settings.take_if(|(_, known_at)| *known_at != position);
        state.settings.get_or_insert_with(|| (self.settings_of(&session.key.group), position)).0
    }

    /// The lock duration of a session's group.
    pub(crate) fn lock_ms(&self, session: &Session) -> i32 {
        i32::try_from(self.session_settings(session).lock_ms).unwrap_or(i32::MAX)
    }
}
