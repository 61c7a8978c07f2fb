//! Records that this broker does not interpret, stored as raw bytes.
//!
//! A broker of a cluster sees every record of its controllers. Known types are stored by subject, so that the image
//! does not grow with the log. Records of unknown types are all stored, in order. A snapshot writes them unchanged, so
//! nothing is lost when the broker starts from its own snapshot.

use bytes::Bytes;
use corelane_protocol::records::{RegisterControllerRecord, UnregisterControllerRecord};
use corelane_protocol::wire::Reader;
use corelane_protocol::{KafkaString, Record};

use super::image::MetadataImage;
use super::record_codec::{MetadataRecordError, read, read_frame};
use crate::base::NodeId;

/// A record's type and subject.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct KeptKey {
    record_type: i16,
    about: Vec<KafkaString>,
}

impl KeptKey {
    fn new<R: Record>(about: Vec<KafkaString>) -> Self {
        // Copied: decoded text would keep the whole batch that it came in.
        Self { record_type: R::ID, about: about.iter().map(|text| KafkaString::copied(text)).collect() }
    }
}

/// Where a record goes among those that are kept.
enum Change {
    Put(KeptKey),
    Remove(KeptKey),
    /// The type is unknown, and so is the subject.
    Append,
}

/// Stores a record, and replaces an earlier one with the same subject. `value` includes the frame.
///
/// # Errors
/// The record is malformed.
pub(super) fn keep(image: &mut MetadataImage, value: &Bytes) -> Result<(), MetadataRecordError> {
    let value = Bytes::copy_from_slice(value);
    match change(value.clone())? {
        Change::Put(key) => drop(image.kept.insert_cow(key, value)),
        Change::Remove(key) => drop(image.kept.remove_cow(&key)),
        Change::Append => std::sync::Arc::make_mut(&mut image.unknown_records).push(value),
    }
    Ok(())
}

fn change(value: Bytes) -> Result<Change, MetadataRecordError> {
    let mut reader = Reader::new(value);
    let (id, version) = read_frame(&mut reader)?;
    let controller = |id: NodeId| KeptKey::new::<RegisterControllerRecord>(vec![id.to_string().into()]);
    Ok(match i16::try_from(id).unwrap_or(-1) {
        RegisterControllerRecord::ID => {
            let record: RegisterControllerRecord = read(&mut reader, version)?;
            Change::Put(controller(record.controller_id))
        }
        UnregisterControllerRecord::ID => {
            let record: UnregisterControllerRecord = read(&mut reader, version)?;
            Change::Remove(controller(record.controller_id))
        }
        _ => Change::Append,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::record_codec::write;

    fn controller(id: i32, zk_migration_ready: bool) -> Bytes {
        let record = RegisterControllerRecord { controller_id: NodeId(id), zk_migration_ready, ..Default::default() };
        write(&record, 0).unwrap()
    }

    #[test]
    fn later_records_replace_earlier_ones() {
        let mut image = MetadataImage::default();
        let unknown = Bytes::from_static(&[1, 99, 0, 7]);
        for value in [controller(1, false), controller(2, false), controller(1, true), unknown.clone(), unknown.clone()]
        {
            keep(&mut image, &value).unwrap();
        }
        let kept: Vec<Bytes> = image.kept_records().cloned().collect();
        assert_eq!(kept, [controller(1, true), controller(2, false), unknown.clone(), unknown]);
    }

    #[test]
    fn an_unregistered_controller_is_forgotten() {
        let mut image = MetadataImage::default();
        // As Kafka 4.4.0 writes it for controller 1.
        let unregistered = Bytes::from_static(&[1, 29, 0, 0, 0, 0, 1, 0]);
        for value in [controller(1, false), controller(2, false), unregistered] {
            keep(&mut image, &value).unwrap();
        }
        assert_eq!(image.kept_records().cloned().collect::<Vec<_>>(), [controller(2, false)]);
    }

    #[test]
    fn malformed_records_are_refused() {
        let mut image = MetadataImage::default();
        assert!(keep(&mut image, &Bytes::from_static(&[1, 27, 0, 1])).is_err());
        assert!(keep(&mut image, &Bytes::new()).is_err());
    }
}
