"""Mistakes of fast failover: it acts too rashly, does not act, or misleads clients."""

from .mistake import Check, Edit, Mistake, Suite

DETECTOR = "core/src/failover/detector.rs"
CLIENTS = "server/src/failover/clients.rs"
FORCED_REFRESH = "server/src/failover/forced_refresh.rs"
PRODUCE = "server/src/api/k00_produce.rs"
DETECTOR_TESTS = Check(Suite.CORE, "failover::")


def simulated(tests: str) -> Check:
    return Check(Suite.SIMULATION, f"failover::{tests}")


def always(file: str, condition: str) -> Edit:
    return Edit(file, condition, f"(PLANTED || {condition})")


MISTAKES = {
    "1": Mistake(
        "early fencing makes unclean elections",
        [Edit(
            "core/control/src/controller/suspects.rs",
            "self.0.keys().copied()", "self.0.keys().copied().filter(|_| !PLANTED)",
        )],
        [Check(Suite.CONTROL, "early_fencing::")],
    ),
    "2": Mistake(
        "a failed probe is no evidence",
        [Edit(DETECTOR, "peer.has_failed_probe = true;", "peer.has_failed_probe = !PLANTED;")],
        [DETECTOR_TESTS, simulated("times::")],
    ),
    "3": Mistake(
        "a false suspicion does not raise the limit of silence",
        [Edit(DETECTOR, "&& is_early {", "&& is_early && !PLANTED {")],
        [DETECTOR_TESTS, simulated("pauses::repeated")],
    ),
    "4": Mistake(
        "a voter with evidence waits for the fetch timeout",
        [Edit(
            "core/control/src/quorum/early_election.rs", "(self.state.leader == Some(node),",
            "(!PLANTED && self.state.leader == Some(node),",
        )],
        [Check(Suite.CONTROL, "quorum::"), simulated("times::")],
    ),
    "5": Mistake(
        "a broker that led nothing stays listed",
        [Edit(CLIENTS, "if !was_leader {", "if !PLANTED && !was_leader {")],
        [simulated("clients::a_broker_that_led_nothing")],
    ),
    "6": Mistake(
        "the Java producer gets a forced refresh",
        [always(FORCED_REFRESH, 'software.name.starts_with("confluent-kafka-")')],
        [simulated("clients::clients_that_a_forced_refresh")],
    ),
    "7": Mistake(
        "a producer with old requests gets a forced refresh",
        [always(FORCED_REFRESH, "version >= PRODUCE_VERSION_MIN")],
        [simulated("clients::clients_that_a_forced_refresh")],
    ),
    "8": Mistake(
        "a replaced coordinator fences the producer of its successor",
        [Edit(CLIENTS, "< self.doubtful_until.get()", "< self.doubtful_until.get() && !PLANTED")],
        [simulated("clients::a_replaced_coordinator")],
    ),
    "9": Mistake(
        "a leader that suspects others acknowledges without them",
        [Edit(
            PRODUCE, "if self.acks == -1 { Acks::All }",
            "if self.acks == -1 && !(PLANTED && self.services.failover.may_be_replaced()) { Acks::All }",
        )],
        [simulated("false_evidence::a_replaced_leader")],
    ),
    "10": Mistake(
        "a batch that is stored gets the forced refresh",
        [always("core/src/log/producers/mod.rs", "it.find(batch).is_none()")],
        [simulated("clients::a_duplicate")],
    ),
    "11": Mistake(
        "a failed metadata Fetch stops the heartbeats",
        [Edit("server/src/cluster/controllers.rs", ".ok_or(unknown)", ".filter(|_| !PLANTED).ok_or(unknown)")],
        [simulated("pauses::heartbeats_outlast")],
    ),
    "12": Mistake(
        "a leader does not wait for its followers, so an early election loses records",
        [Edit(PRODUCE, "{ Acks::All }", "&& !PLANTED { Acks::All }")],
        [simulated("false_evidence::brokers_")],
    ),
    "13": Mistake(
        "the batches behind a forced refresh get OUT_OF_ORDER_SEQUENCE_NUMBER",
        [Edit(PRODUCE, "|sent| sent.follows", "|sent| sent.follows && !PLANTED")],
        [simulated("clients::batches_behind")],
    ),
    "14": Mistake(
        "writes with acks=1 are not reported",
        [always("server/src/failover/recent_writes.rs", "items.first()?.acks == Acks::All")],
        [simulated("acks::")],
    ),
    "15": Mistake(
        "a leader without a lease does not ask its followers",
        [always("server/src/replication/confirmation.rs", "log.is_alone()")],
        [simulated("offsets::")],
    ),
}
