//! SCRAM credentials in the image (KIP-554).

use bytes::Bytes;
use corelane_protocol::KafkaString;
use corelane_protocol::records::{RemoveUserScramCredentialRecord, UserScramCredentialRecord};

use super::image::MetadataImage;
use super::records::MetadataRecord;
use crate::security::sasl::{Hash, ScramCredential};

/// A user, and Kafka's number of the mechanism.
pub(super) type ScramKey = (KafkaString, i8);

impl MetadataImage {
    /// The credential by which a user logs in with that hash function.
    #[must_use]
    pub fn scram_credential(&self, name: &str, hash: Hash) -> Option<ScramCredential> {
        self.scram.get(&(KafkaString::copied(name), hash.number())).cloned()
    }

    /// All credentials, by user.
    pub fn scram_credentials(&self) -> impl Iterator<Item = (&KafkaString, i8, &ScramCredential)> {
        self.scram.into_iter().map(|((name, mechanism), credential)| (name, *mechanism, credential))
    }

    pub(super) fn set_scram_credential(&mut self, record: &UserScramCredentialRecord) {
        // Copied: decoded bytes would keep the whole batch that they came in.
        let copied = |bytes: &Bytes| Bytes::copy_from_slice(bytes);
        let credential = ScramCredential {
            salt: copied(&record.salt),
            stored_key: copied(&record.stored_key),
            server_key: copied(&record.server_key),
            iterations: record.iterations,
        };
        self.scram.insert_cow((KafkaString::copied(&record.name), record.mechanism), credential);
    }

    pub(super) fn remove_scram_credential(&mut self, record: &RemoveUserScramCredentialRecord) {
        self.scram.remove_cow(&(KafkaString::copied(&record.name), record.mechanism));
    }
}

/// The record that sets a credential.
#[must_use]
pub fn scram_record(name: &str, mechanism: i8, credential: &ScramCredential) -> MetadataRecord {
    let ScramCredential { salt, stored_key, server_key, iterations } = credential.clone();
    UserScramCredentialRecord { name: KafkaString::copied(name), mechanism, salt, stored_key, server_key, iterations }
        .into()
}
