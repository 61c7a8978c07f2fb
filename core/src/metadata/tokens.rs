//! Delegation tokens in the image (KIP-48).
//!
//! A token is an id and its HMAC under the secret that all nodes share. The HMAC is the token's password, and is not
//! stored in any record.

use std::sync::Arc;

use corelane_protocol::KafkaString;
use corelane_protocol::records::{DelegationTokenRecord, RemoveDelegationTokenRecord};

use super::image::MetadataImage;

impl MetadataImage {
    #[must_use]
    pub fn delegation_token(&self, id: &str) -> Option<&Arc<DelegationTokenRecord>> {
        self.tokens.get(id)
    }

    /// All tokens, by id.
    pub fn delegation_tokens(&self) -> impl Iterator<Item = &Arc<DelegationTokenRecord>> {
        self.tokens.into_iter().map(|(_, token)| token)
    }

    pub(super) fn set_delegation_token(&mut self, record: &DelegationTokenRecord) {
        // Copied: decoded text would keep the whole batch that it came in.
        let copied = |text: &KafkaString| KafkaString::copied(text);
        let token = DelegationTokenRecord {
            owner: copied(&record.owner),
            requester: copied(&record.requester),
            renewers: record.renewers.iter().map(copied).collect(),
            token_id: copied(&record.token_id),
            ..*record
        };
        self.tokens.insert_cow(copied(&record.token_id), Arc::new(token));
    }

    pub(super) fn remove_delegation_token(&mut self, record: &RemoveDelegationTokenRecord) {
        self.tokens.remove_cow(&record.token_id);
    }
}

/// Whether a principal owns a token or is one of its renewers.
#[must_use]
pub fn may_renew(token: &DelegationTokenRecord, who: &str) -> bool {
    *token.owner == *who || token.renewers.iter().any(|renewer| **renewer == *who)
}
