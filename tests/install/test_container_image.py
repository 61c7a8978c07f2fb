"""The container image runs as an ordinary user without an engine, and takes the variables of other images of Kafka."""

import io
import os
import re
import subprocess
import tarfile
from pathlib import Path

import pytest

from harness.kerberos import keytab_login
from harness.paths import KAFKA
from install.release import assert_notices

BOOTSTRAP = ("--bootstrap-server", "localhost:9092")


def produce(container, topic: str, lines: str) -> None:
    container.run("kafka-console-producer.sh", *BOOTSTRAP, "--topic", topic, given=lines)


def consume(container, topic: str, count: int) -> str:
    reading = ("--from-beginning", "--max-messages", str(count))
    return container.run("/opt/bitnami/kafka/bin/kafka-console-consumer.sh", *BOOTSTRAP, "--topic", topic, *reading)


def settings_of(container, node_id: int = 1) -> dict[str, str]:
    """Settings that the broker was started with. Their values are hidden for names that it does not know."""
    described = container.run(
        "kafka-configs.sh", *BOOTSTRAP, "--describe", "--all", "--entity-type", "brokers", "--entity-name", str(node_id)
    )
    given = re.findall(r"^  (\S+)=(.*) sensitive=\w+ synonyms=\{STATIC_BROKER_CONFIG:\1=", described, re.MULTILINE)
    return dict(given)


def test_a_record_survives_the_container(containers):
    """Without any variable, as in `docker run`."""
    container = containers()
    broker = container.start()
    container.wait_for("ready in", broker)
    with open(f"/proc/{broker.pid}/status") as status:
        (users,) = (line.split()[1:] for line in status if line.startswith("Uid:"))
    assert "0" not in users, "the broker has rights outside of its container"
    assert container.run("id", "-u") == "1000\n"
    assert str(broker.pid) in container.run("pgrep", "-f", "kafka").split()
    produce(container, "greetings", "hello\nagain\n")
    assert container.stop(broker) == 0
    broker = container.start()
    container.wait_for("ready in", broker)
    assert consume(container, "greetings", 2) == "hello\nagain\n"
    assert container.stop(broker) == 0


def test_the_image_has_the_library_of_kerberos(containers):
    login = keytab_login("kafka/host@HOME", Path("/none"))
    settings = f"listeners=SASL_PLAINTEXT://:9092\nlistener.name.sasl_plaintext.gssapi.sasl.jaas.config={login}\n"
    script = "cat >/tmp/settings; ! corelane start --config /tmp/settings 2>&1"
    said = containers().run("sh", "-c", script, given=settings)
    assert "Key table file '/none' not found" in said, said


def test_every_start_takes_the_volume_unless_its_former_directory_has_data(containers, image, monkeypatch):
    container = containers()

    def start(command: str) -> str:
        monkeypatch.setitem(image.run, "Cmd", command.split())
        broker = container.start({"HOME": "/var/lib/kafka"})
        container.wait_for("ready in", broker)
        assert container.stop(broker) == 0
        return container.said()

    home = "/var/lib/kafka/.local/share/corelane"
    for command, former in [("start", home), ("start --dev", home), ("corelane start -c /dev/null", "/tmp/kafka-logs")]:
        said = start(command)
        assert "data in /var/lib/kafka/data\n" in said
        assert ("published ports do not reach" in said) == (former == home)
        container.run("sh", "-c", f"mkdir -p {former} && cp -a /var/lib/kafka/data/. {former}")
        said = start(command)
        assert f"data in {former}\n" in said and said.count(f"{former} has data, so it is used") == 1
        container.run("rm", "-r", former)


def test_it_has_the_notices_of_linked_code(image):
    with tarfile.open(fileobj=io.BytesIO(image.layers[0])) as layer:
        assert_notices(lambda name: layer.extractfile(f"usr/share/doc/corelane/{name}").read().decode())
        assert layer.getmember("usr/share/doc/libc6/copyright").size > 0


def test_people_find_what_they_expect(containers, image):
    with tarfile.open(fileobj=io.BytesIO(image.layers[0])) as layer:
        owners = {member.name: (member.uid, member.gid) for member in layer}
    # The broker writes there, also as another user of group 0.
    assert owners["var/lib/kafka/data"] == owners["bitnami/kafka/data"] == (1000, 0)
    assert owners["usr/bin/corelane"] == (0, 0)
    container = containers()
    assert container.run("bash", "-c", "echo $BASH_VERSION | wc -l; command -v nc ps vi env").split()[0] == "1"
    made = container.run("sh", "-c", "cd /var/lib/kafka && corelane kafka-home made >/dev/null && ls made/bin")
    assert {"kafka-transactions", "zookeeper-server-start.sh"} < set(made.split())
    assert container.run("ls", "/opt/kafka/bin") == made


STARTS = [
    "exec /opt/bitnami/scripts/kafka/entrypoint.sh /opt/bitnami/scripts/kafka/run.sh",
    "/opt/bitnami/scripts/kafka/setup.sh; exec /entrypoint.sh /run.sh",
    "exec /__cacert_entrypoint.sh /etc/kafka/docker/run",
    "for step in bash-config configureDefaults configure launch; do . /etc/kafka/docker/$step; done",
    "exec /etc/confluent/docker/run",
]


def test_the_entry_points_and_probes_of_other_images(containers, image, monkeypatch):
    container = containers()
    ready = "cub kafka-ready -b localhost:9092"
    for script in STARTS:
        monkeypatch.setitem(image.run, "Cmd", ["bash", "-ec", f"export KAFKA_NODE_ID=4; {script}"])
        broker = container.start()
        container.wait_for("ready in", broker)
        assert "(id: 4 " in container.run("/usr/bin/kafka-broker-api-versions", *BOOTSTRAP)
        assert str(broker.pid) in container.run("pgrep", "-f", "kafka").split()
        container.run("sh", "-c", f"{ready} 1 60 && ! {ready} 2 0")
        assert container.stop(broker) == 0
    assert container.run("sh", "-c", f"{ready} 1 0; echo $?; pgrep -f 'no[n]e-such'; echo $?") == "1\n1\n"


APACHE = {
    "KAFKA_NODE_ID": "7",
    "KAFKA_PROCESS_ROLES": "broker,controller",
    "KAFKA_LISTENERS": "PLAINTEXT://:9092,CONTROLLER://:9093",
    "KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://localhost:9092",
    "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
    "KAFKA_CONTROLLER_QUORUM_VOTERS": "7@localhost:9093",
    "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
    "KAFKA_LOG_DIRS": "/var/lib/kafka/data",
    "KAFKA_NUM_PARTITIONS": " 3",
    "KAFKA_LOG_RETENTION_BYTES": "1000\\\n000",
    "KAFKA_BROKER_RACK": "a\\tb = c",
    "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": "1",
    "KAFKA_CONFLUENT_SUPPORT__METRICS___ENABLE": "false",
    "KAFKA_HEAP_OPTS": "-Xmx256m",
    "KAFKA_OPTS": "-Dx=y",
    "KAFKA_LOG4J_ROOT_LOGLEVEL": "WARN",
}


# The program of apache/kafka's image writes the settings, and then wants to format a data directory on this machine.
# It is not told for which cluster, so it stops there.
READ = """
    public class Read {
        public static void main(String[] arguments) throws Exception {
            try {
                kafka.docker.KafkaDockerWrapper.main(arguments);
            } catch (RuntimeException stopped) {
                if (!stopped.getMessage().contains("CLUSTER_ID environment variable is not set")) throw stopped;
            }
            var properties = new java.util.Properties();
            properties.load(new java.io.FileInputStream(arguments[arguments.length - 1] + "/server.properties"));
            properties.forEach((name, value) -> System.out.print("\\0" + name + "=" + value));
        }
    }
"""


def settings_of_apaches_image(folder, variables: dict[str, str], file: str) -> dict[str, str]:
    """What the program in apache/kafka's image writes into its server.properties, as Java reads that."""
    for name in ("default", "mounted", "final"):
        (folder / name).mkdir()
    (folder / "mounted" / "server.properties").write_text(file)
    (folder / "Read.java").write_text(READ)
    places = ("-D", folder / "default", "-M", folder / "mounted", "-F", folder / "final")
    environment = {"PATH": os.environ["PATH"], "HOME": os.environ["HOME"], **variables}
    command = [KAFKA / "tool", folder / "Read.java", "setup", *places]
    done = subprocess.run(command, check=False, env=environment, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return dict(setting.split("=", 1) for setting in done.stdout.split("\0")[1:])


@pytest.mark.parametrize(
    "path",
    [
        "/opt/bitnami/kafka/config/server.properties",
        "/bitnami/kafka/config/kraft/server.properties",
        "/etc/kafka/kafka.properties",
    ],
)
@pytest.mark.one_of("path")
def test_a_mounted_settings_file_is_read_or_named(containers, path):
    container = containers()
    container.run("sh", "-c", f"mkdir -p $(dirname {path}) && cat >{path}", given="num.partitions=5\n")
    container.run("/etc/confluent/docker/configure")
    broker = container.start({"KAFKA_NODE_ID": "7"})
    container.wait_for("ready in", broker)
    assert settings_of(container, 7)["num.partitions"] == "5"
    assert container.stop(broker) == 0
    container.run("sh", "-c", "cat >/mnt/shared/config/server.properties", given="num.partitions=6\n")
    container.wait_for(f"{path}: it is not read", container.start({"KAFKA_NODE_ID": "7"}))


def test_a_sample_file_hides_neither_settings_nor_data(containers):
    container = containers()
    container.run("touch", "/var/lib/kafka/data/meta.properties")
    for path, text, said in [
        ("/etc/kafka/server.properties", "log.dirs=/tmp/kafka-logs", "has this node's data"),
        ("/etc/kafka/kafka.properties", "num.partitions=5", "kafka.properties differ"),
    ]:
        container.run("sh", "-c", f"cat >{path}", given=text)
        assert container.start().wait(120) == 1
        assert said in container.said()


def test_variables_mean_what_they_mean_in_apaches_image(containers, tmp_path):
    container = containers()
    file = "num.partitions=5\nlog.segment.bytes=2000000\n"
    container.run("sh", "-c", "cat >/mnt/shared/config/server.properties", given=file)
    broker = container.start(APACHE)
    container.wait_for("ready in", broker)
    ours = settings_of(container, 7)
    theirs = settings_of_apaches_image(tmp_path, APACHE, file)
    assert theirs["num.partitions"] == "3"
    # Kafka adds it at a start, and hides the values of names that it does not know.
    del ours["broker.id"]
    hidden = {name for name, value in ours.items() if value == "null"}
    assert set(ours) == set(theirs)
    assert hidden == {"confluent.support_metrics-enable"}
    assert {**ours, **dict.fromkeys(hidden)} == {**theirs, **dict.fromkeys(hidden)}
    assert "KAFKA_HEAP_OPTS: it has no effect: there is no Java VM here" in container.said()
    assert container.stop(broker) == 0


BITNAMI = {
    "ALLOW_PLAINTEXT_LISTENER": "yes",
    "KAFKA_ENABLE_KRAFT": "yes",
    "KAFKA_CFG_NODE_ID": "0",
    "KAFKA_CFG_PROCESS_ROLES": "controller,broker",
    "KAFKA_CFG_LISTENERS": "PLAINTEXT://:9092,CONTROLLER://:9093",
    "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
    "KAFKA_CFG_CONTROLLER_QUORUM_VOTERS": "0@kafka:9093",
    "KAFKA_CFG_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
    "KAFKA_CFG_NUM_PARTITIONS": "2",
    "KAFKA_KRAFT_CLUSTER_ID": "abcdefghijklmnopqrstuv",
}


def test_the_variables_of_bitnamis_image(containers):
    """Those of its example for Docker Compose."""
    container = containers("kafka")
    broker = container.start(BITNAMI)
    container.wait_for("ready in", broker)
    given = settings_of(container, 0)
    assert (given["node.id"], given["num.partitions"]) == ("0", "2")
    cluster = container.run("kafka-cluster.sh", "cluster-id", *BOOTSTRAP)
    assert cluster == "Cluster ID: abcdefghijklmnopqrstuv\n"
    assert container.stop(broker) == 0
    # The directory knows its cluster, as in Bitnami's image.
    broker = container.start(BITNAMI | {"KAFKA_KRAFT_CLUSTER_ID": "vutsrqponmlkjihgfedcba"})
    container.wait_for("ready in", broker)
    assert container.run("kafka-cluster.sh", "cluster-id", *BOOTSTRAP) == cluster
    assert container.stop(broker) == 0


REFUSED = [
    ({"KAFKA_CFG_LISTENERS": "SASL_PLAINTEXT://:9092"}, "KAFKA_CLIENT_PASSWORDS: it is not set, and Bitnami's default"),
    ({"KAFKA_LISTENERS": "SASL_PLAINTEXT://:9092", "KAFKA_CLIENT_PASSWORDS": "secret,2"}, "each user one password"),
    ({"KAFKA_LISTENERS": "SSL://:9092", "KAFKA_TLS_TYPE": "PEM"}, "mount kafka.keystore.pem and kafka.keystore.key"),
    ({"ALLOW_PLAINTEXT_LISTENER": "no"}, "ALLOW_PLAINTEXT_LISTENER: it is `no`, but clients need neither"),
    ({"KAFKA_ADVERTISED_LISTENERS": "SSL://localhost:9092"}, "ssl.keystore.location: a listener with TLS needs a key"),
    ({"KAFKA_NUM_PARTITIONS": "many"}, "KAFKA_NUM_PARTITIONS: num.partitions=many: must be"),
    ({"KAFKA_LOG_DIRS": "/sys/data"}, "/sys belongs to user 65534, and the broker runs as user 1000"),
]


def test_what_cannot_be_done_is_refused_by_name(containers):
    container = containers()
    for variables, answer in REFUSED:
        assert container.start(variables).wait(60) == 1, variables
        assert answer in container.said()
        assert "secret" not in container.said()
