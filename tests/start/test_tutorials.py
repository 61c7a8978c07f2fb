"""The commands of Kafka's quickstarts, typed in the folder that `corelane kafka-home` makes.

They use fixed ports, and kafka-server-stop looks at all processes. So each runs in namespaces of its own.
"""

import os
import pty
import select
import subprocess

import pytest

from harness.broker import Corelane
from harness.session import Session
from harness.topics import create_topic
from harness.waiting import until

ASKS_KAFKA = False
pytestmark = pytest.mark.in_turn

ISOLATED = ["unshare", "--map-root-user", "--net", "--uts", "--pid", "--kill-child", "--mount-proc"]
PRELUDE = """
set -eu
ip link set lo up
hostname localhost
await() {
    local deadline=$((SECONDS + 90))
    until eval "$1"; do
        if ((SECONDS > deadline)); then echo "never true: $1" >&2; exit 1; fi
        sleep 0.1
    done
}
start() {
    local output="$(basename "$1").out"
    : >"$output"
    bin/kafka-server-start.sh "$@" >"$output" 2>&1 &
    await "kill -0 $! || exit 1; grep -q '^ready in' $output"
}
"""
EVENTS = """
bin/kafka-topics.sh --create --topic events --bootstrap-server localhost:9092
echo first | bin/kafka-console-producer.sh --topic events --bootstrap-server localhost:9092 \
    --producer.config config/producer.properties
bin/kafka-console-consumer.sh --topic events --from-beginning --bootstrap-server localhost:9092 --max-messages 1 \
    --consumer.config config/consumer.properties
"""


@pytest.fixture
def home(tmp_path):
    subprocess.run([Corelane.binary, "kafka-home", tmp_path], check=True, capture_output=True)
    for file in tmp_path.glob("config/**/*.properties"):
        file.write_text(file.read_text().replace("=/tmp/", f"={tmp_path}/"))
    return tmp_path


def typed(home, script):
    if subprocess.run([*ISOLATED, "ip", "link"], capture_output=True, check=False).returncode != 0:
        pytest.skip("this machine allows no namespaces, or lacks iproute2")
    command = [*ISOLATED, "bash", "-c", PRELUDE + script]
    done = subprocess.run(command, cwd=home, capture_output=True, text=True, timeout=300, check=False)
    assert done.returncode == 0, "\n".join([done.stdout, done.stderr, *(it.read_text() for it in home.glob("*.out"))])
    return done


def test_the_quickstart_with_zookeeper_and_three_brokers(home):
    done = typed(home, r"""
        bin/zookeeper-server-start.sh config/zookeeper.properties
        start config/server.properties
        bin/kafka-create-topic.sh --zookeeper localhost:2181 --replica 1 --partition 1 --topic test
        bin/kafka-topics.sh --zookeeper localhost:2181 --alter --topic test --config cleanup.policy=compact,delete
        bin/kafka-list-topic.sh --zookeeper localhost:2181

        cp config/server.properties config/server-1.properties
        cp config/server.properties config/server-2.properties
        printf '%s\n' broker.id=1 port=9093 log.dir=$PWD/logs-1 >>config/server-1.properties
        printf '%s\n' broker.id=2 listeners=PLAINTEXT://:9094 log.dirs=$PWD/logs-2 >>config/server-2.properties
        bin/kafka-server-start.sh config/server-2.properties --override broker.id=0 2>&1 | grep 'another broker.id'
        start config/server-2.properties
        start config/server-1.properties
        bin/kafka-topics.sh --create --zookeeper localhost:2181 --replica-assignment 1:2:0 --topic copied
        printf 'one\ntwo\n' | bin/kafka-console-producer.sh --broker-list localhost:9092 --topic copied
        kill -9 $!
        await "bin/kafka-topics.sh --describe --zookeeper localhost:2181 --topic copied | grep 'Leader: 2'"
        bin/kafka-console-consumer.sh --zookeeper localhost:2181 --from-beginning --topic copied --max-messages 2
        bin/kafka-run-class.sh kafka.tools.GetOffsetShell --broker-list localhost:9092 --topic copied --time -1
        bin/kafka-cluster.sh list-endpoints -b localhost:9092 --include-fenced-brokers | grep '9093.* fenced'

        start config/server-1.properties
        await "bin/kafka-list-topic.sh --zookeeper localhost:2181 --topic copied | grep 'Isr: .,.,.'"
        bin/kafka-preferred-replica-election.sh --zookeeper localhost:2181
        await "bin/kafka-list-topic.sh --zookeeper localhost:2181 --topic copied | grep 'Leader: 1'"
        bin/kafka-server-stop.sh --node-id 1
        wait $!
        bin/kafka-cluster.sh unregister --bootstrap-server localhost:9092 --id 1
        bin/kafka-server-stop.sh
        bin/zookeeper-server-stop.sh
        await '[ -z "$(jobs -r)" ]'
    """)
    for words in ("needs no ZooKeeper", "cleanup.policy=compact,delete", "one\ntwo\ncopied:0:2\n", "no longer regis"):
        assert words in done.stdout
    assert "    bin/kafka-topics.sh --describe --bootstrap-server localhost:9092 --topic copied\n" in done.stderr


@pytest.mark.parametrize("file", ["server", "kraft/server", "kraft/reconfig-server"])
def test_the_quickstart_with_kraft(home, file):
    option = "" if file == "kraft/server" else "--standalone"
    done = typed(home, f"""
        KAFKA_CLUSTER_ID="$(bin/kafka-storage.sh random-uuid)"
        bin/kafka-storage.sh format {option} -t $KAFKA_CLUSTER_ID -c config/{file}.properties
        start config/{file}.properties
        bin/kafka-cluster.sh cluster-id --bootstrap-server localhost:9092 | grep $KAFKA_CLUSTER_ID
        {EVENTS}
    """)
    assert done.stdout.endswith("Created topic events.\nfirst\n")


@pytest.mark.parametrize(("folder", "option"), [("config", "--standalone"), ("config/kraft", "")])
def test_a_separate_controller_and_an_upgrade(home, folder, option):
    done = typed(home, f"""
        id="$(bin/kafka-storage.sh random-uuid)"
        {Corelane.binary} format {option} -t $id -c {folder}/controller.properties --feature group.version=0
        bin/kafka-storage.sh format -t $id -c {folder}/broker.properties
        start {folder}/controller.properties
        start {folder}/broker.properties
        bin/kafka-features.sh --bootstrap-server localhost:9092 upgrade --release-version 4.3
        await "bin/kafka-features.sh --bootstrap-server localhost:9092 describe | grep 'group.version.*Level: 1'"
        {EVENTS}
    """)
    assert done.stdout.endswith("first\n")
    assert "is left out" not in done.stderr


def test_broker_and_commands_say_that_the_offsets_topic_lacks_brokers(home):
    typed(home, """
        sed -i /replication.factor/d config/server.properties
        add() {
            sed "s/^broker.id=0/broker.id=$1/; s/9092/910$1/; s/kafka-logs/logs-$1/" config/server.properties >$1
            start $1
        }
        start config/server.properties
        add 1
        echo first | bin/kafka-console-producer.sh --topic t --bootstrap-server localhost:9092
        bin/kafka-console-consumer.sh --topic t --group g --from-beginning --bootstrap-server localhost:9101 &>c.out &
        bin/kafka-consumer-groups.sh --describe --group g --bootstrap-server localhost:9092 &>groups.out &
        bin/kafka-transactions.sh --bootstrap-server localhost:9092 describe --transactional-id x &>ids.out &
        for output in c.out groups.out '1.out server.properties.out'; do
            await "grep -q 'lower offsets.topic.replication.factor' $output"
        done
        await "grep -q 'lower transaction.state.log.replication.factor' ids.out"
        grep 'only 2 broker' c.out
        add 2
        await "grep -qx first c.out"
    """)


def test_a_broker_that_gets_an_authorizer_keeps_its_records_and_closes_the_controller_port(home):
    done = typed(home, f"""
        start config/server.properties
        {EVENTS}
        grep -q 'CONTROLLER on' server.properties.out
        bin/kafka-server-stop.sh
        wait
        start config/server.properties --override super.users=User:ANONYMOUS \
            --override authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
        bin/kafka-acls.sh --authorizer-properties zookeeper.connect=localhost:2181 --add --allow-principal User:Bob \
            --operation Read --topic events
        bin/kafka-get-offsets.sh --bootstrap-server localhost:9092 --topic events
    """)
    assert "User:Bob" in done.stdout and done.stdout.endswith("events:0:1\n")
    said = (home / "server.properties.out").read_text()
    assert "no effect with your authorizer.class.name" in said and "CONTROLLER on" not in said


def test_a_further_broker_says_why_it_cannot_start(home):
    done = typed(home, """
        for setting in initial.broker.registration.timeout.ms=1 listeners=SSL://:9093 port=x \
                corelane.local.controller=0@0.0.0.0:9089; do
            bin/kafka-server-start.sh config/server.properties --override broker.id=1 --override $setting || echo $?
        done
    """)
    assert done.stdout == "1\n" * 4 and not (home / "kafka-logs").exists()
    for words in ("Start broker 0", "does not work with your listeners", "`x` is no port", "is not like 0@localhost"):
        assert words in done.stderr


def test_the_stop_script_goes_by_the_settings_in_effect(home):
    typed(home, r"""
        cp config/server.properties one
        printf '%s\n' broker.id=7 broker.id=1 port=9093 log.dir=logs-1 >>one
        start config/server.properties
        start one
        first=$!
        cp one two
        start two --override broker.id=2 --override=port=9094 --override log.dir=logs-2
        if bin/kafka-server-stop.sh --node-id 7; then exit 1; fi
        bin/kafka-server-stop.sh --node-id 2
        wait $!
        bin/kafka-server-stop.sh --process-role broker
        wait $first
        bin/kafka-topics.sh --create --topic alive --bootstrap-server localhost:9092
    """)


@pytest.mark.parametrize("flag", ["--dev", "--from-environment"])
def test_only_the_first_broker_runs_alone(home, flag):
    done = typed(home, f"""
        start config/server.properties {flag}
        grep 'no effect with {flag}' server.properties.out
        ! bin/kafka-server-start.sh config/server.properties {flag} --override broker.id=1
    """)
    assert "cannot join broker 0" in done.stderr


def test_the_old_script_deletes_only_the_named_topic(home):
    done = typed(home, """
        start config/server.properties
        for topic in a.b a-b; do bin/kafka-create-topic.sh --zookeeper localhost:2181 --topic $topic >&2; done
        bin/kafka-delete-topic.sh --zookeeper localhost:2181 --topic a.b
        bin/kafka-delete-topic.sh --zookeeper localhost:2181 --topic '.*' || echo refused
        await "! bin/kafka-topics.sh --zookeeper localhost:2181 --list | grep -qF a.b"
        bin/kafka-topics.sh --zookeeper localhost:2181 --list
    """)
    assert done.stdout == "refused\na-b\n"


def test_a_reset_spares_the_topics_of_an_application_with_a_longer_id(home):
    done = typed(home, f"""
        start config/server.properties --override offsets.topic.num.partitions=1
        {Corelane.binary} topics create in app-s-changelog app-v2-s-changelog -b localhost:9092
        {Corelane.binary} groups reset-offsets app-v2 -t in --to-earliest --execute -b localhost:9092
        if bin/kafka-streams-application-reset.sh --application-id app; then exit 1; fi
        bin/kafka-streams-application-reset.sh --application-id app --dry-run
        bin/kafka-streams-application-reset.sh --application-id app --internal-topics app-s-changelog
        bin/kafka-streams-application-reset.sh --application-id app-v2
    """)
    assert done.stderr.count("may belong to the application app-v2") == 2
    assert done.stdout.endswith("topics [app-v2-s-changelog]\nDone.\n")


def test_messages_repeat_no_secret(home):
    done = typed(home, """
        start config/server.properties
        for setting in password.encoder.secret=HUSH 'sasl.jaas.config=M required user_a="HUSH";' ssl.keystore.key=HUSH \
                'SCRAM-SHA-256=[password=HUSH' SCRAM-SHA-256=password=a,HUSH 'SCRAM-SHA-256=[password=a]HUSH]'; do
            bin/kafka-configs.sh --zookeeper localhost:2181 --alter --user a --add-config "$setting" || echo $?
        done
    """)
    assert done.stdout == "1\n" * 6 and "HUSH" not in done.stderr


def test_a_local_cluster_and_quotas_take_units(home):
    typed(home, f"""
        XDG_DATA_HOME=$PWD {Corelane.binary} cluster local --override log.retention.hours=3d &>local.out &
        configs="bin/kafka-configs.sh --bootstrap-server localhost:9092"
        await "kill -0 $! || exit 1; $configs --describe --broker 1 --all | grep log.retention.hours=72"
        $configs --alter --user a --add-config producer_byte_rate=1MiB
        await "$configs --describe --user a | grep =1048576"
    """)


def test_the_console_producer_prompts_on_a_terminal(home, broker, topic):
    create_topic(broker, topic)
    user, terminal = pty.openpty()
    command = [home / "bin/kafka-console-producer.sh", "--broker-list", broker.address, "--topic", topic]
    shown = bytearray()

    def shows(text):
        if select.select([user], [], [], 0)[0]:
            shown.extend(os.read(user, 100))
        return shown == text

    with subprocess.Popen(command, stdin=terminal, stdout=terminal) as process, Session(broker.address) as session:
        try:
            until("the first prompt", lambda: shows(b">"))
            os.write(user, b"one\n")
            until("the second prompt", lambda: shows(b">one\r\n>"))
            until("the line is stored", lambda: session.end_offset(topic) == 1)
        finally:
            process.kill()
            os.close(user)
            os.close(terminal)
