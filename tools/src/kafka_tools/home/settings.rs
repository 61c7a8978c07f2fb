//! The files in `config`. Names, ids, ports and data directories are those that Kafka's tutorials expect.

const SERVER: &str = "\
broker.id=0
listeners=PLAINTEXT://localhost:9092
log.dirs=/tmp/kafka-logs

# Broker 0 is also the controller, at this address. For a further broker on this machine, copy this file and change
# the three lines above.
corelane.local.controller=0@localhost:9089
";

const COMBINED: &str = "\
process.roles=broker,controller
node.id=1
listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093
log.dirs=/tmp/kraft-combined-logs
";

const BROKER: &str = "\
process.roles=broker
node.id=2
listeners=PLAINTEXT://localhost:9092
log.dirs=/tmp/kraft-broker-logs
";

const CONTROLLER: &str = "\
process.roles=controller
node.id=1
listeners=CONTROLLER://localhost:9093
log.dirs=/tmp/kraft-controller-logs
";

const HEAD: &str = "\
# Settings for tutorials. Only this machine can connect, and a reboot may delete the data in /tmp.

";

const STATIC_QUORUM: &str = "controller.listener.names=CONTROLLER\ncontroller.quorum.voters=1@localhost:9093\n";
const DYNAMIC_QUORUM: &str =
    "controller.listener.names=CONTROLLER\ncontroller.quorum.bootstrap.servers=localhost:9093\n";

const TOPICS: &str = "
num.partitions=1
log.retention.hours=168
group.initial.rebalance.delay.ms=0

# Groups and transactions work with one broker. With three, use 3, 3 and 2.
offsets.topic.replication.factor=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
";

const CLIENT: &str = "bootstrap.servers=localhost:9092\n";

/// The name and text of each file. Those in `kraft` are for the tutorials of Kafka 2.8 to 3.9.
pub(super) fn files() -> [(&'static str, String); 10] {
    [
        ("server.properties", [HEAD, SERVER, TOPICS].concat()),
        ("broker.properties", [HEAD, BROKER, DYNAMIC_QUORUM, TOPICS].concat()),
        ("controller.properties", [HEAD, CONTROLLER, DYNAMIC_QUORUM].concat()),
        ("kraft/server.properties", [HEAD, COMBINED, STATIC_QUORUM, TOPICS].concat()),
        ("kraft/reconfig-server.properties", [HEAD, COMBINED, DYNAMIC_QUORUM, TOPICS].concat()),
        ("kraft/broker.properties", [HEAD, BROKER, STATIC_QUORUM, TOPICS].concat()),
        ("kraft/controller.properties", [HEAD, CONTROLLER, STATIC_QUORUM].concat()),
        ("producer.properties", [CLIENT, "compression.type=none\n"].concat()),
        ("consumer.properties", [CLIENT, "group.id=test-consumer-group\n"].concat()),
        ("zookeeper.properties", "# Corelane needs no ZooKeeper, and nothing reads this file.\n".to_owned()),
    ]
}
