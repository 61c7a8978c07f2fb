use super::*;
use crate::limits::{JOURNAL_BYTES_MIN, SECTOR_BYTES};
use crate::log::blocks::bytes_of;
use crate::log::recovery::InterruptedSwap;

/// A journal in memory. An entry's position is its number.
struct Model {
    ring: Ring,
    file: Vec<u8>,
    needed: Vec<(u64, Vec<u8>)>,
    count: u64,
}

impl Model {
    fn new(salt: u64) -> Self {
        let mut this =
            Self { ring: Ring::new(salt, JOURNAL_BYTES_MIN), file: vec![0; RING_START], needed: Vec::new(), count: 0 };
        this.checkpoint();
        this
    }

    fn checkpoint(&mut self) {
        let checkpoint = self.ring.checkpoint();
        self.file[..RING_START].copy_from_slice(&bytes_of(&self.ring.header(checkpoint)).repeat(2));
        self.ring.free(checkpoint);
        self.needed.clear();
    }

    /// Writes a frame with one entry, and returns its position. `None` if the ring is full.
    fn write(&mut self, bytes: &[u8]) -> Option<usize> {
        let mut buffer = vec![0xEE; self.ring.buffer_bytes()];
        let position = FilePosition(self.count);
        let to = Destination { folder: "a-0", token: Token::new(ShardId(0), 1), segment: Offset(5), position };
        self.ring.add(&mut buffer, to, bytes.chunks(700)).then_some(())?;
        let frame = self.ring.seal(&mut buffer);
        assert_eq!(frame.zeros.start.0 as usize, self.file.len());
        self.file.resize(frame.zeros.end.0 as usize, 0);
        self.file[frame.position.0 as usize..][..frame.bytes].copy_from_slice(&buffer[..frame.bytes]);
        self.needed.push((self.count, bytes.to_vec()));
        self.count += 1;
        Some(frame.position.0 as usize)
    }
}

fn entries(file: &[u8]) -> Result<Vec<(u64, Vec<u8>)>, JournalError> {
    let JournalContents { entries, error } = read(file);
    error.map_or(Ok(entries.into_iter().map(|(to, bytes)| (to.position.0, bytes.to_vec())).collect()), Err)
}

#[test]
fn every_round_has_the_entries_since_its_checkpoint_also_with_a_torn_frame() {
    let mut model = Model::new(7);
    let mut checkpoints = 0;
    for number in 1..200usize {
        let bytes = vec![number as u8; 1_000 + number * 7_919 % 15_000];
        let position = model.write(&bytes).unwrap_or_else(|| {
            assert!(model.ring.is_half_full(), "a full ring has asked for a checkpoint");
            checkpoints += 1;
            model.checkpoint();
            model.write(&bytes).unwrap()
        });
        assert_eq!(entries(&model.file).unwrap(), model.needed);
        let mut torn = model.file.clone();
        torn[position + number % 2 * SECTOR_BYTES..][..SECTOR_BYTES].fill(0);
        assert_eq!(entries(&torn).unwrap(), model.needed[..model.needed.len() - 1]);
    }
    assert!(checkpoints > 20 && model.file.len() == RING_START + JOURNAL_BYTES_MIN as usize);
}

#[test]
fn damage_does_not_pass_for_the_end() {
    let mut model = Model::new(7);
    let frames = [1, 2, 3].map(|byte| model.write(&[byte; 100]).unwrap());
    let flipped = |positions: &[usize]| {
        let mut file = model.file.clone();
        positions.iter().for_each(|position| file[*position] ^= 1);
        entries(&file)
    };
    for byte in 0..160 {
        assert_eq!(flipped(&[frames[0] + byte]), Err(JournalError::Frame(0)));
        assert_eq!(flipped(&[frames[1] + byte]), Err(JournalError::Frame(1)));
        assert_eq!(flipped(&[byte]).unwrap(), model.needed);
        assert_eq!(flipped(&[byte, BLOCK_BYTES + byte]), Err(JournalError::Header));
    }
    assert_eq!(entries(&model.file[..frames[2]]), Err(JournalError::Shortened(model.file.len() as u64)));
    assert_eq!(entries(&[9; RING_START]), Ok(Vec::new()));
}

#[test]
fn a_record_cannot_pass_for_a_frame() {
    let mut other = Model::new(8);
    let position = [1, 2].map(|byte| other.write(&[byte; 10]).unwrap())[1];
    let mut record = vec![0; BLOCK_BYTES - size_of::<FrameHeader>() - size_of::<EntryHeader>() - "a-0".len()];
    record.extend(&other.file[position..][..BLOCK_BYTES]);
    let mut model = Model::new(7);
    model.write(&record).unwrap();
    assert_eq!(model.file[position..][..BLOCK_BYTES], other.file[position..][..BLOCK_BYTES]);
    assert_eq!(entries(&model.file).unwrap(), model.needed);
}

#[test]
fn a_token_is_a_leftover_that_spares_the_swap_of_a_cleaning() {
    let swap = SegmentFile::parse("00000000000000000042.log.swap").unwrap();
    for token in [Token::new(ShardId(0), 0), Token::new(ShardId(u16::MAX), u64::MAX), Token::LOST] {
        let file = SegmentFile::parse(&token.file().name()).unwrap();
        assert_eq!(Token::of(file), Some(token));
        let found = InterruptedSwap::of(&[swap, file]);
        assert_eq!((found.worthless, found.swaps), (vec![file], vec![swap]));
    }
    assert_eq!(Token::of(SegmentFile::parse("00000000000000000042.txnindex.cleaned").unwrap()), None);
}

#[test]
fn only_a_token_of_this_release_names_its_journal() {
    for shard in [0, 1, u16::MAX].map(ShardId) {
        assert_eq!([0, 1 << 63, u64::MAX].map(|random| Token::new(shard, random).shard()), [Some(shard); 3]);
    }
    let earlier = Token::of(SegmentFile::parse("09000000000000000000.txnindex.cleaned").unwrap()).unwrap();
    assert_eq!([earlier.shard(), Token::LOST.shard()], [None; 2]);
}
