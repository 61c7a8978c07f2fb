//! Plans for 100 nodes in three racks, and 100,000 partitions with three replicas.

use corelane_control::planner::{Goal, Node, Partition, Role, plan};
use corelane_core::base::NodeId;
use criterion::{BenchmarkId, Criterion};

const NODES: usize = 100;
const PARTITIONS: usize = 100_000;

/// The replicas are on the first `holders` nodes. The largest is 128 times the smallest.
fn cluster(holders: usize, topics: usize) -> (Vec<Node>, Vec<Partition>) {
    let id = |index: usize| NodeId(index as i32);
    let rack = |index: usize| Some(format!("{}", index % 3));
    let node = |index| Node { rack: rack(index), role: Role::Active, is_running: true, ..Node::unknown(id(index)) };
    let partition = |index: usize| Partition {
        topic: index * topics / PARTITIONS,
        replicas: (index..index + 3).map(|it| id(it % holders)).collect(),
        bytes: 1 << (24 + ((index as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 61)),
        ..Partition::default()
    };
    ((0..NODES).map(node).collect(), (0..PARTITIONS).map(partition).collect())
}

fn assert_even(nodes: &[Node], partitions: &[Partition]) {
    let mut after = partitions.to_vec();
    for change in plan(nodes, partitions, Goal::Balance).unwrap() {
        after[change.partition].replicas = change.replicas;
    }
    let mut bytes = [0; NODES];
    after.iter().for_each(|it| it.replicas.iter().for_each(|id| bytes[id.0 as usize] += it.bytes));
    let mean = bytes.iter().sum::<u64>() / NODES as u64;
    assert!(bytes.iter().all(|it| it.abs_diff(mean) <= mean / 10), "{bytes:?}");
}

pub(crate) fn benches(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("plan a balance");
    group.sample_size(10);
    for (holders, topics) in [(90, 1_000), (51, 1), (51, 1_000), (51, 100_000)] {
        let (nodes, partitions) = cluster(holders, topics);
        assert_even(&nodes, &partitions);
        group.bench_function(BenchmarkId::new(format!("{} new nodes", NODES - holders), topics), |bencher| {
            bencher.iter(|| plan(&nodes, &partitions, Goal::Balance));
        });
    }
    group.finish();
}
