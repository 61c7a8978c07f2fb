//! Loads that end after a time, and their reports.

use std::collections::BTreeSet;

use crate::support::{Broker, run};

fn records(json: &str) -> u64 {
    serde_json::from_str::<serde_json::Value>(json).unwrap()["records"].as_u64().unwrap()
}

#[test]
fn loads_end_when_their_time_is_up() {
    let broker = Broker::start(&["--override", "num.partitions=4", "--override", "group.initial.rebalance.delay.ms=0"]);
    let stored = |topic| broker.ok("consume --from-beginning -e --format %k\\n", &["-t", topic], b"");
    for (topic, load) in [
        ("paced", "producer --producers 2 --throughput 500"),
        ("committed", "producer --transactional-id t --unacknowledged 1"),
        ("timed", "end-to-end --throughput 500"),
    ] {
        let sent =
            records(&broker.ok(&format!("perf {load} --duration 1s --record-size 1KiB -J -t {topic}"), &[], b""));
        assert!((1..=501).contains(&sent), "{load}: {sent}");
        assert_eq!(stored(topic).lines().count() as u64, sent, "{load}");
    }
    assert!(records(&broker.ok("perf consumer -t paced --duration 200ms --timeout 1d -J", &[], b"")) > 0);
    let said =
        broker.fails("perf end-to-end -t timed --duration 50ms --record-size 8 --warmup-records 999999", &[], b"");
    assert!(said.contains("before a record was measured"), "{said}");

    broker.ok("perf end-to-end -t keyed --duration 1d --num-records 9 --record-size 8 --keys sequential:3", &[], b"");
    assert_eq!(stored("keyed").lines().collect::<BTreeSet<_>>(), BTreeSet::from(["0", "1", "2"]));
}

#[test]
fn reports_name_objectives_and_linger() {
    let broker = Broker::start(&["--override", "group.initial.rebalance.delay.ms=0"]);
    let [page, sent, read] =
        ["page", "sent", "read"].map(|name| broker.directory().with_file_name(name).display().to_string());
    let load = "perf producer -t t --num-records 9 --record-size 8 --throughput 900 --progress --slo p50<1us,max<999s";
    let said = broker.fails(load, &["--html", &page, "--result", &sent], b"");
    assert!(said.contains("up to 5 ms") && said.contains("p50<1us was missed"), "{said}");
    let row = |objective: &str| {
        std::fs::read_to_string(&page).unwrap().split("<tr>").find(|row| row.contains(objective)).unwrap().to_owned()
    };
    assert!(row("p50&lt;1us").contains(">missed<") && row("max&lt;999s").contains("ms<td>met"));

    broker.fails("perf consumer -t t --num-records 9 --slo p99<1s", &["--result", &read], b"");
    assert!(run(&["perf", "compare", &sent, &read, "--html", &page], b"").status.success());
    assert!(row("p50&lt;1us").contains(">missed<") && row("p99&lt;1s").contains("not measured<td><strong>missed"));
}
