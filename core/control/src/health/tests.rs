//! Each rule at its threshold, and the report between versions.

use corelane_core::base::{NodeId, Timestamp};
use corelane_core::compact::CompactCollect;
use corelane_core::protocol::messages::DescribeConfigsResponse;
use corelane_core::protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult,
};

use super::*;

const GIB: u64 = 1 << 30;
const DAY: i64 = 86_400;
const ALL: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

type Change = fn(&mut Facts);

fn sound_report(node_id: NodeId) -> NodeReport {
    let (total_bytes, usable_bytes) = (Some(100 * GIB), Some(10 * GIB + 1));
    NodeReport {
        node_id,
        version: "1.0 (abc)".to_owned(),
        disks: vec![Disk { path: "/d\"\n".to_owned(), total_bytes, usable_bytes, ..Disk::default() }],
        certificates: vec![Certificate { name: "SSL".to_owned(), expires_seconds: 14 * DAY, ..Certificate::default() }],
        usage: Usage {
            groups_percent: 79,
            descriptors: 799,
            descriptors_max: Some(1_000),
            producer_bytes: GIB - 1,
            producer_warning_bytes: Some(GIB),
            ..Usage::default()
        },
        ..NodeReport::default()
    }
}

/// Each request takes a second.
fn set_clocks(facts: &mut Facts, seconds: &[i64]) {
    for (broker, seconds) in facts.brokers.values_mut().zip(seconds) {
        broker.report.as_mut().unwrap().clock_ms = Some(seconds * 1_000);
        broker.compare_clock(Timestamp(0), Timestamp(1_000));
    }
}

fn response(text: Option<String>) -> DescribeConfigsResponse {
    let row =
        DescribeConfigsResourceResult { name: REPORT_KEY.into(), value: text.map(Into::into), ..Default::default() };
    let result = DescribeConfigsResult { configs: vec![row], ..Default::default() };
    DescribeConfigsResponse { results: vec![result], throttle_time_ms: 0 }
}

fn sound() -> Facts {
    let mut facts = Facts { quorum: led(3, &[]), is_moving: Some(false), ..Facts::default() };
    for id in ALL {
        facts.brokers.entry(id).or_default().take_settings(&response(sound_report(id).into_text()));
    }
    facts.partitions.add("t", NodeId(2), &ALL, &[]);
    facts
}

fn led(voters: usize, away: &[NodeId]) -> Quorum {
    Quorum::Led { voters, away: away.to_vec() }
}

fn first(facts: &mut Facts) -> &mut Broker {
    facts.brokers.get_mut(&NodeId(1)).unwrap()
}

fn own(facts: &mut Facts) -> &mut NodeReport {
    first(facts).report.as_mut().unwrap()
}

fn remote(facts: &mut Facts) -> &mut Remote {
    own(facts).usage.remote.get_or_insert_default()
}

fn add_in_racks(facts: &mut Facts, racks: [&str; 3], replicas: usize) {
    for (id, rack) in ALL.into_iter().zip(racks) {
        facts.partitions.set_rack(id, Some(rack).filter(|rack| !rack.is_empty()));
    }
    facts.partitions.add("t", NodeId(1), &ALL[..replicas], &[]);
}

#[test]
fn each_fault_gives_one_finding() {
    let cases: &[(Change, &str)] = &[
        (|it| it.quorum = Quorum::Lost, "No controller answers"),
        (|it| it.quorum = led(3, &ALL[2..]), "Voter 3 is away"),
        (|it| it.quorum = led(2, &[]), "only 2 voters"),
        (|it| remote(it).listed_segments = 800_000, "list of remote segments is nearly full"),
        (|it| it.partitions.add("t", NodeId::NONE, &ALL, &[]), "1 partition without a leader"),
        (|it| it.partitions.add("t", NodeId(1), &ALL, &ALL[1..]), "1 partition out of sync"),
        (|it| it.partitions.add("t", NodeId(1), &ALL[..1], &[]), "1 topic with one replica"),
        (|it| add_in_racks(it, ["a", "a", "b"], 2), "1 partition with several replicas in one rack"),
        (|it| own(it).usage.blocked.below_min_isr.add("t"), "1 partition below min.insync.replicas"),
        (|it| own(it).usage.blocked.offline_logs.add("t"), "cannot use its log"),
        (|it| own(it).usage.blocked.full_windows.add("g"), "window of a queue"),
        (|it| remote(it).writes = Some(Outage::new(60_000, "denied")), "Writes to the remote store fail on broker 1"),
        (|it| remote(it).reads = Some(Outage::new(60_000, "denied")), "Reads from the remote store"),
        (|it| remote(it).metadata = Some(Outage::new(15_000, "no leader")), "remote segments is unavailable"),
        (|it| remote(it).is_metadata_expiring = true, "finite retention"),
        (|it| remote(it).add_missing("t", "gone"), "1 partition with a missing or corrupt remote segment"),
        (|it| remote(it).behind.add("t"), "overdue uploads"),
        (|it| remote(it).diverged.add("t"), "left aside"),
        (|it| remote(it).short.add("t"), "1 replica without the oldest records"),
        (|it| own(it).operations.failed_restart = Some(FailedRestart::default()), "restart has failed"),
        (|it| it.hanging_transactions.push(HangingTransaction::default()), "1 open transaction"),
        (|it| first(it).state = BrokerState::Silent, "Broker 1 does not answer"),
        (|it| first(it).state = BrokerState::Fenced, "Broker 1 is down"),
        (|it| first(it).has_silent_disks = true, "does not describe"),
        (|it| first(it).disks[0].is_failing = true, "has failed"),
        (|it| first(it).disks[0].is_below_floor = true, "is full"),
        (|it| first(it).disks[0].usable_bytes = Some(0), "is full"),
        (|it| first(it).disks[0].usable_bytes = Some(10 * GIB), "is 90 % full"),
        (|it| first(it).disks[0].floor_bytes = 6 * GIB, "is 89 % full"),
        (|it| first(it).disks[0].is_cordoned = true, "of broker 1 are cordoned"),
        (|it| first(it).is_throttled = true, "left on broker 1"),
        (|it| first(it).report = None, "different versions"),
        (|it| own(it).ignoring_queue_settings.push(NodeId(2)), "ignored by broker 2"),
        (|it| own(it).usage.groups_percent = 80, "80 % of the limit on the groups"),
        (|it| own(it).usage.transactions_percent = 80, "transactional ids"),
        (|it| own(it).usage.producers_percent = 80, "limit on idempotent producers"),
        (|it| own(it).usage.connections_percent = 80, "connections of a shard"),
        (|it| own(it).usage.metadata_percent = 80, "ACLs"),
        (|it| own(it).usage.descriptors += 1, "open files"),
        (|it| own(it).usage.producer_bytes += 1, "about 1.0 GiB"),
        (|it| set_clocks(it, &[0, 0, 31]), "broker 3 is 30 s ahead"),
        (|it| set_clocks(it, &[0, 99, 99]), "broker 1 is 98 s behind"),
        (|it| set_clocks(it, &[-99, 0]), "broker 1 is 98 s behind"),
        (|it| own(it).version.push('x'), "different versions"),
        (|it| own(it).certificates[0].expires_seconds -= 1, "expires within 14 days"),
        (|it| own(it).certificates[0].expires_seconds = -1, "has expired"),
        (|it| own(it).certificates[0].authority_expires_seconds = Some(1), "The authority"),
        (|it| own(it).certificates[0].is_renewal_refused = true, "is refused"),
        (|it| own(it).operations.maintenance.push(NodeId(2)), "Node 2 is in maintenance"),
        (|it| own(it).operations.leaving.push(NodeId(7)), "Node 7 is leaving"),
        (|it| own(it).operations.awaiting_restart.push(NodeId(2)), "being restarted"),
        (|it| own(it).operations.healing = Some("Node 2 is away.".to_owned()), "Self-healing has"),
        (|it| own(it).operations.healing_obstacle = Some("No room.".to_owned()), "is blocked"),
        (|it| own(it).operations.old_keys = Some("It waits.".to_owned()), "Old keys"),
        (|it| own(it).operations.is_balancing = true, "being balanced"),
        (|it| own(it).operations.stall = Some("No room.".to_owned()), "no progress"),
    ];
    let kinds = cases.iter().map(|(change, title)| {
        let mut facts = sound();
        change(&mut facts);
        let found = findings(&facts);
        assert!(found.len() == 1 && found[0].title.contains(title), "{title}: {found:?}");
        found[0].kind
    });
    assert_eq!(Vec::from_iter(kinds.collect_set()), Kind::ALL);
}

#[test]
fn unknown_facts_and_running_moves_give_none() {
    for is_moving in [None, Some(true)] {
        let mut facts = Facts { is_moving, quorum: Quorum::Unknown, ..sound() };
        *first(&mut facts) = Broker { is_throttled: true, disks: vec![Disk::default()], ..Broker::default() };
        assert_eq!(findings(&facts), []);
    }
}

#[test]
fn a_slow_answer_and_a_wrong_clock_of_the_reader_give_none() {
    for seconds in [&[0, 0, 30][..], &[DAY, DAY], &[DAY]] {
        let mut facts = sound();
        set_clocks(&mut facts, seconds);
        assert_eq!(findings(&facts), []);
    }
}

#[test]
fn a_cordon_beside_an_open_directory_gives_none() {
    let mut facts = sound();
    first(&mut facts).disks.push(Disk { is_cordoned: true, ..Disk::default() });
    assert_eq!(findings(&facts), []);
}

#[test]
fn a_single_node_is_sound_even_if_its_shards_appear_as_brokers() {
    let mut facts = Facts { quorum: led(1, &[]), ..sound() };
    facts.brokers.values_mut().for_each(|broker| broker.report = Some(sound_report(NodeId(1))));
    facts.partitions.add("t", NodeId(1), &ALL[..1], &[]);
    assert_eq!(findings(&facts), []);
}

#[test]
fn partitions_are_summed_up_by_cause() {
    let mut facts = sound();
    first(&mut facts).disks[0].usable_bytes = Some(0);
    facts.brokers.get_mut(&NodeId(2)).unwrap().state = BrokerState::Silent;
    for topic in 0..7 {
        facts.partitions.add(&topic.to_string(), NodeId(3), &ALL, &ALL[topic % 2..2]);
    }
    facts.partitions.add("t", NodeId(3), &ALL, &ALL[..1]);
    let [silent, _, down, full] = &findings(&facts)[..] else { panic!("there are four findings") };
    assert_eq!(silent.severity, Severity::Unavailable);
    assert_eq!(down.title, "7 partitions out of sync");
    assert_eq!(down.cause, "Replicas on broker 2 are down, in topics 0, 1, 2, 3, 4 and 2 more.");
    assert_eq!(full.cause, "Replicas on broker 1 are held up by a full disk, in topic t.");
}

#[test]
fn a_command_is_drastic_only_where_no_other_helps() {
    let mut facts = sound();
    first(&mut facts).disks[0].usable_bytes = Some(0);
    own(&mut facts).operations.maintenance.push(NodeId(2));
    facts.brokers.get_mut(&NodeId(2)).unwrap().state = BrokerState::Fenced;
    facts.partitions.add("full", NodeId::NONE, &ALL[..1], &ALL[..1]);
    facts.partitions.add("unregistered", NodeId(3), &[NodeId(3), NodeId(9)], &[NodeId(9)]);
    facts.partitions.add("crashed", NodeId::NONE, &ALL[2..], &ALL[2..]);
    facts.quorum = led(3, &ALL[2..]);
    let commands = Vec::from_iter(findings(&facts).iter().map(|it| it.command.replace("corelane cluster ", "")));
    assert_eq!(
        commands[..5],
        ["log-dirs", "status --partitions", "maintenance 2 --end", "remove 9", "status --partitions"]
    );
}

#[test]
fn a_removal_is_offered_only_where_it_can_work() {
    const FOUR: [NodeId; 4] = [NodeId(1), NodeId(2), NodeId(3), NodeId(4)];
    let cases: &[(Change, &str)] = &[
        (|_| {}, "cluster remove 3"),
        (|it| it.partitions.add("wide", NodeId(1), &FOUR, &[]), "join.key"),
        (|it| own(it).operations.leaving.push(NodeId(4)), "join.key"),
        (|it| own(it).operations.maintenance.push(NodeId(3)), "maintenance 3 --end"),
        (|it| it.partitions.add("sole", NodeId::NONE, &ALL[2..], &ALL[2..]), "status --partitions"),
        (|it| it.static_voters = ALL.to_vec(), "--config FILE"),
        (|it| first(it).report = None, "move --from 3"),
        (
            |it| {
                it.is_moving = Some(true);
                it.partitions.add("moving", NodeId(1), &FOUR, &[]);
            },
            "remove 3 --dry-run",
        ),
    ];
    for (change, command) in cases {
        let mut facts = Facts { quorum: led(3, &ALL[2..]), ..sound() };
        facts.brokers.insert(NodeId(3), Broker { state: BrokerState::Fenced, ..Broker::default() });
        facts.brokers.insert(NodeId(4), Broker::default());
        change(&mut facts);
        let mut found = findings(&facts);
        found.retain(|it| it.severity > Severity::Warning);
        assert!(found.len() >= 2 && found.iter().all(|it| it.command.ends_with(command)), "{command}: {found:?}");
    }
}

#[test]
fn an_unclean_election_is_not_offered_against_maintenance() {
    let mut facts = sound();
    facts.brokers.get_mut(&NodeId(3)).unwrap().state = BrokerState::Fenced;
    facts.partitions.add("t", NodeId::NONE, &ALL[1..], &ALL[1..]);
    assert_eq!(findings(&facts)[0].command, "corelane cluster elect --unclean");
    own(&mut facts).operations.maintenance.push(NodeId(3));
    assert_eq!(findings(&facts)[0].command, "corelane cluster status --partitions");
}

#[test]
fn replicas_may_share_a_rack_if_no_other_is_free_or_they_move() {
    for (racks, replicas, is_moving) in [
        (["a", "a", "b"], 3, false),
        (["a", "a", ""], 2, false),
        (["", "a", "b"], 2, false),
        (["a", "a", "b"], 2, true),
    ] {
        let mut facts = Facts { is_moving: Some(is_moving), ..sound() };
        add_in_racks(&mut facts, racks, replicas);
        assert_eq!(findings(&facts), [], "{racks:?}");
    }
}

#[test]
fn an_expired_certificate_is_more_than_a_warning() {
    for (name, expires_seconds, authority, severity) in [
        ("SSL", 0, 0, Severity::Warning),
        ("SSL", 0, -1, Severity::Warning),
        ("https", -1, 0, Severity::Degraded),
        ("SSL", -1, -2, Severity::Unavailable),
    ] {
        let mut facts = sound();
        own(&mut facts).certificates[0] = Certificate {
            name: name.to_owned(),
            expires_seconds,
            authority_expires_seconds: Some(authority),
            is_renewal_refused: false,
        };
        assert_eq!(findings(&facts)[0].severity, severity);
    }
}

#[test]
fn a_report_is_bounded_and_is_read_by_other_versions() {
    let (read, whole) = (|text| NodeReport::of(&response(text)), sound_report(NodeId(1)));
    assert_eq!(read(whole.clone().into_text()), Some(whole.clone()));
    let large = NodeReport { disks: vec![Disk::default(); 1_000], ..whole.clone() };
    assert_eq!(read(large.into_text()), Some(NodeReport { disks: Vec::new(), ..whole }));
    let other = read(Some(r#"{"version":"9","new":[],"disks":7,"busiest_shard":-1}"#.to_owned()));
    assert_eq!(other, Some(NodeReport { version: "9".to_owned(), ..NodeReport::default() }));
    for text in ["", "7", "{"] {
        assert_eq!(read(Some(text.to_owned())), None);
    }
}

#[test]
fn extreme_numbers_do_not_overflow() {
    let percent = |total, usable| Disk { total_bytes: total, usable_bytes: usable, ..Disk::default() }.used_percent();
    assert_eq!([0, 1, u64::MAX].map(|total| percent(Some(total), Some(5))), [None, Some(0), Some(99)]);
    assert_eq!([0, 1536, u64::MAX].map(size), ["0 B", "1.5 KiB", "16777215.9 TiB"]);
    assert!(Certificate { expires_seconds: i64::MIN, ..Certificate::default() }.days_left(Timestamp(i64::MAX)) < 0);
}

#[test]
fn a_short_outage_of_the_store_is_no_finding_and_the_longest_of_the_shards_counts() {
    let shard = |ms, cause| {
        let remote = Remote { reads: Some(Outage::new(ms, cause)), ..Remote::default() };
        Usage { remote: Some(remote), ..Usage::default() }
    };
    let mut facts = sound();
    own(&mut facts).usage = Usage::default().with(&shard(59_999, "slow"));
    remote(&mut facts).metadata = Some(Outage::new(14_999, "no leader"));
    assert_eq!(findings(&facts), []);
    own(&mut facts).usage = shard(61_000, "denied").with(&shard(5, "slow")).with(&Usage::default());
    let cause = findings(&facts).remove(0).cause;
    assert!(cause.contains("for 61 s") && cause.ends_with("The error is: denied."), "{cause}");
}

#[test]
fn the_full_disk_of_a_tiering_broker_names_the_stalled_uploads_of_another() {
    let mut facts = sound();
    let leader = facts.brokers.get_mut(&NodeId(2)).unwrap().report.as_mut().unwrap();
    leader.usage.remote.get_or_insert_default().behind.add("t");
    for (usable_bytes, kind) in [(GIB, Kind::DiskLow), (0, Kind::DiskFull)] {
        first(&mut facts).disks[0].usable_bytes = Some(usable_bytes);
        for has_tiering in [false, true] {
            own(&mut facts).usage.remote = has_tiering.then(Remote::default);
            let finding = findings(&facts).into_iter().find(|it| it.kind == kind).unwrap();
            assert_eq!(finding.cause.contains("Uploads have stalled on broker 2"), has_tiering, "{finding:?}");
        }
    }
}

#[test]
fn the_remote_state_is_small_and_hides_topics() {
    let outage = Some(Outage::new(1, &"secret\u{1}\"é".repeat(10_000)));
    let mut state = Remote { reads: outage.clone(), writes: outage.clone(), metadata: outage, ..Remote::default() };
    for topic in (0..1_000).map(|number| format!("secret{number:243}")) {
        state.add_missing(&topic, &topic.repeat(9));
        state.behind.add(&topic);
        state.diverged.add(&topic);
    }
    let mut report = sound_report(NodeId(1));
    report.usage.remote = Some(state);
    let text = report.clone().into_text();
    assert!(text.as_ref().is_some_and(|text| text.len() < 8_000));
    assert_eq!(NodeReport::of(&response(text)).as_ref(), Some(&report));
    report.usage.remote.as_mut().unwrap().redact(&|_| false, false);
    assert!(!report.into_text().unwrap().contains("secret"));
    let older = NodeReport::of(&response(Some(r#"{"usage":{"descriptors":1}}"#.to_owned())));
    assert_eq!(older.unwrap().usage.remote, None);
}
