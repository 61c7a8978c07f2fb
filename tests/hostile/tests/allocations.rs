//! Producing and fetching a batch takes as many allocations for thousands of records as for one.

use std::cell::RefCell;
use std::rc::Rc;

use bytes::Bytes;
use corelane_core::base::Timestamp;
use corelane_core::record::{BatchBuilder, BatchOptions};
use corelane_hostile::allocation::Mark;
use corelane_hostile::everyday::{FETCH_VERSION, PRODUCE_VERSION, WALL_MS, create, fetch, produce};
use corelane_hostile::world::{Raw, frame, with_broker};

const ROUNDS: usize = 51;

fn batch(values: impl Iterator<Item = usize>) -> Bytes {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    values.for_each(|bytes| builder.append(Timestamp(WALL_MS), None, Some(&vec![7; bytes]), &[]));
    builder.build().expect("can be built").bytes().clone()
}

/// Two batches of the same length: one with many records, and one with a single record.
fn of_many_and_of_one(records: usize) -> (Bytes, Bytes) {
    let many = batch((0..records).map(|_| 20));
    let one = (1..=many.len()).rev().map(|bytes| batch(std::iter::once(bytes))).find(|one| one.len() <= many.len());
    let one = one.expect("one of them is as long");
    assert_eq!(one.len(), many.len(), "lengths of this number of records cannot be the same");
    (many, one)
}

/// Sends a request and returns the length of its response.
async fn exchange(raw: &Raw, request: Vec<u8>) -> usize {
    assert!(raw.send(request).await);
    let (mut came, mut size) = (Vec::new(), None);
    while size.is_none_or(|size| came.len() < size) {
        came.extend_from_slice(&raw.receive().await.expect("is answered"));
        size = size.or_else(|| came.first_chunk().map(|size| 4 + u32::from_be_bytes(*size) as usize));
    }
    came.len()
}

/// The allocations of exchanges on this thread: those of the broker, the simulated network and disk, and the client.
/// The client's are the same for all batches.
#[derive(Clone, Debug, Default)]
struct Costs {
    allocations: Vec<usize>,
    bytes: Vec<usize>,
}

impl Costs {
    fn add(&mut self, mark: Mark) {
        self.allocations.push(mark.allocations());
        self.bytes.push(mark.allocated_bytes());
    }

    /// Medians of allocations and of bytes. They ignore buffers that grow now and then.
    fn medians(&self) -> [usize; 2] {
        [&self.allocations, &self.bytes].map(|values| {
            let mut values = values.clone();
            values.sort_unstable();
            values[values.len() / 2]
        })
    }
}

/// The median costs of producing and of fetching each of these batches.
fn medians(batches: &[(Bytes, usize)]) -> Vec<[[usize; 2]; 2]> {
    let results = Rc::new(RefCell::new(vec![[Costs::default(), Costs::default()]; batches.len()]));
    let (costs, batches) = (Rc::clone(&results), batches.to_vec());
    with_broker(1, 1, |clients| async move {
        create(&clients).await;
        let raw = clients.raw().await;
        let mut offset = 0;
        for _ in 0..ROUNDS {
            for (which, (records, count)) in batches.iter().enumerate() {
                let request = frame(PRODUCE_VERSION, 1, &produce(0, records.clone(), -1));
                let fetch_request = frame(FETCH_VERSION, 2, &fetch(0, offset));
                offset += i64::try_from(*count).expect("is small");
                let mark = Mark::here();
                exchange(&raw, request).await;
                costs.borrow_mut()[which][0].add(mark);
                let mark = Mark::here();
                let came = exchange(&raw, fetch_request).await;
                costs.borrow_mut()[which][1].add(mark);
                assert!(came > records.len(), "the batch comes back");
            }
        }
    });
    results.take().iter().map(|costs| [costs[0].medians(), costs[1].medians()]).collect()
}

#[test]
fn as_much_for_one_record_as_for_thousands() {
    for records in [40, 3_000, 20_000] {
        let (many, one) = of_many_and_of_one(records);
        // Each batch gets its own simulation, so that the network delivers the same pieces.
        let taken = [medians(&[(many, records)])[0], medians(&[(one, 1)])[0]];
        for (way, (of_many, of_one)) in ["in", "out"].iter().zip(std::iter::zip(taken[0], taken[1])) {
            let [allocations, bytes] = of_many;
            assert!(allocations <= of_one[0] + of_one[0] / 5, "{way}, {records} records: {of_many:?}, one: {of_one:?}");
            assert!(bytes <= of_one[1] + of_one[1] / 10, "{way}, {records} records: {of_many:?}, one: {of_one:?}");
        }
    }
}

/// One copy is the receive buffer, and the other is on the simulated disk.
#[test]
fn no_more_for_a_large_batch_than_two_copies_of_its_bytes() {
    let sizes = [100_000, 800_000];
    let batches: Vec<(Bytes, usize)> = sizes.iter().map(|bytes| (batch(std::iter::once(*bytes)), 1)).collect();
    let taken = medians(&batches);
    let ([[_, of_small], _], [[_, of_large], _]) = (taken[0], taken[1]);
    let (more, longer) = (of_large - of_small, sizes[1] - sizes[0]);
    assert!(more < 2 * longer + longer / 5, "{longer} more bytes take {more} bytes of memory");
}
