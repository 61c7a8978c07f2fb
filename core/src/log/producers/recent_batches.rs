//! The file with the batches that Kafka's producer snapshot omits: all but the last one of each producer.
//!
//! A clean stop writes it, so that the next start need not search the log for them. Kafka leaves
//! the file in place while it changes the log. So its checksum also covers the state that it belongs to.

use bytes::{Buf as _, BufMut, Bytes};

use super::{ProducerStates, StoredBatch};
use crate::base::{Offset, ProducerId, Sequence, Timestamp};
use crate::log::epochs::LeaderEpochs;

/// Its name in the partition's directory.
pub const RECENT_BATCHES_FILE: &str = "corelane-producer-batches";

const ENTRY_BYTES: usize = 32;

impl ProducerStates {
    /// The file for a log that ends at `end`.
    #[must_use]
    pub fn to_recent_batches(&self, end: Offset, epochs: &LeaderEpochs) -> Bytes {
        let mut file = Vec::new();
        for (id, entry) in &self.entries {
            // The earlier records go as a sixth batch, which d5c024a7 skips after a downgrade.
            let earlier = entry.batches.first().filter(|_| entry.earlier_records > 0).map(|oldest| StoredBatch {
                last_sequence: oldest.base_sequence().plus(i32::MAX),
                last_offset: oldest.base_offset().plus(-1),
                offset_delta: entry.earlier_records - 1,
                timestamp: Timestamp::NONE,
            });
            for batch in entry.batches.iter().rev().skip(1).chain(&earlier) {
                file.put_i64(id.0);
                file.put_i32(batch.last_sequence.0);
                file.put_i64(batch.last_offset.0);
                file.put_i32(batch.offset_delta);
                file.put_i64(batch.timestamp.0);
            }
        }
        let checksum = self.checksum(&file, end, epochs);
        file.put_u32(checksum);
        file.into()
    }

    /// Adds the batches of that file. Returns false if it is damaged, or belongs to another state of the log.
    pub fn restore_recent_batches(&mut self, file: &[u8], end: Offset, epochs: &LeaderEpochs) -> bool {
        let (entries, checksum) = file.as_chunks::<ENTRY_BYTES>();
        if checksum != self.checksum(entries.as_flattened(), end, epochs).to_be_bytes() {
            return false;
        }
        for mut fields in entries.iter().map(<[u8; ENTRY_BYTES]>::as_slice) {
            let Some(entry) = self.entries.get_mut(&ProducerId(fields.get_i64())) else { continue };
            entry.restore(StoredBatch {
                last_sequence: Sequence(fields.get_i32()),
                last_offset: Offset(fields.get_i64()),
                offset_delta: fields.get_i32(),
                timestamp: Timestamp(fields.get_i64()),
            });
        }
        true
    }

    fn checksum(&self, entries: &[u8], end: Offset, epochs: &LeaderEpochs) -> u32 {
        let epoch = epochs.epoch_of(end.plus(-1)).map_or(-1, |epoch| epoch.0);
        let parts = [entries, &end.0.to_be_bytes(), &epoch.to_be_bytes(), &self.to_snapshot()];
        parts.into_iter().fold(0, crc32c::crc32c_append)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::{LeaderEpoch, ProducerEpoch};

    const END: Offset = Offset(7);

    fn epochs(epoch: i32) -> LeaderEpochs {
        let mut epochs = LeaderEpochs::default();
        epochs.replay(LeaderEpoch(epoch), Offset(0));
        epochs
    }

    fn written_by(id: i64) -> ProducerStates {
        let mut states = ProducerStates::new();
        for number in 0..7 {
            let batch = StoredBatch {
                last_sequence: Sequence(number),
                last_offset: Offset(number.into()),
                offset_delta: 0,
                timestamp: Timestamp::NONE,
            };
            states.update(ProducerId(id), ProducerEpoch(0), |entry| entry.remember(batch));
        }
        states
    }

    #[test]
    fn the_file_completes_only_the_state_that_it_was_written_for() {
        let file = written_by(1).to_recent_batches(END, &epochs(1));
        let restored = |id, file: &[u8], end, epoch| {
            let mut states = ProducerStates::from_snapshot(&written_by(id).to_snapshot(), end).unwrap();
            let is_used = states.restore_recent_batches(file, end, &epochs(epoch));
            is_used.then(|| states.entries[&ProducerId(id)].clone())
        };
        assert_eq!(restored(1, &file, END, 1).unwrap(), written_by(1).entries[&ProducerId(1)]);
        assert_eq!(restored(2, &file, END, 1), None);
        assert_eq!(restored(1, &file, END.plus(1), 1), None);
        assert_eq!(restored(1, &file, END, 2), None);
        assert!((0..file.len()).all(|bytes| restored(1, &file[..bytes], END, 1).is_none()));
    }
}
