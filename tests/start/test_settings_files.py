"""Settings files as people have them, in settings/: which start a broker, and what is said of the others.

The files keep their listeners, on loopback and free ports, and their directories are in a folder of the test. Kafka is
given what it wants besides of a single node, since some of the files are older than KRaft.

Brokers of a cluster have no controllers here. Their files are taken if nothing but the cluster is missing: Kafka formats a
directory by them, and Corelane asks for a formatted one.
"""

import re
import subprocess
import threading
from pathlib import Path

import pytest

from harness.broker import Corelane, free_port
from harness.paths import KAFKA

FILES = sorted((Path(__file__).parent / "settings").glob("*.properties"))
START_SECONDS_MAX = 120

# What Corelane refuses, by what it says. To ignore these settings would change who may do what, or where data are.
REFUSED = {
    "broker-operator-strimzi": "listener.name.replication-9091.ssl.keystore.location: ",
    "broker-sasl-and-acls": "sasl.mechanism.controller.protocol: it has no credentials",
    "operator-strimzi": "listener.name.replication-9091.ssl.keystore.location: ",
    "tiered-storage": "remote.log.storage.manager.class.name: the Java class org.apache.kafka.",
}
# What it says of a broker of a cluster whose settings are in order.
NO_CLUSTER = "is not formatted"
# What Kafka refuses: there are no such certificates and classes here.
REFUSED_BY_KAFKA = {"cruise-control", "operator-strimzi", "tiered-storage"}


def last(text: str, name: str) -> str | None:
    """The value of a name in a properties file that has it in one line."""
    found = re.findall(rf"^{re.escape(name)}\s*[=: ]\s*(.*)$", text, re.M)
    return found[-1] if found else None


def is_of_cluster(text: str) -> bool:
    return last(text, "process.roles") == "broker"


def on_loopback(text: str, folder: Path) -> tuple[str, dict[str, int]]:
    """The file with its listeners on free ports of 127.0.0.1 and its directories in `folder`; ports by listener."""
    if is_of_cluster(text):
        # Nobody looks up, or calls, the controllers that the file names.
        quorum = re.compile(r"^controller\.quorum\..*$", re.M)
        text = quorum.sub(lambda line: re.sub(r"([=@, ])[\w.-]+:\d+", rf"\g<1>127.0.0.1:{free_port()}", line[0]), text)
    listeners = (last(text, "listeners") or "PLAINTEXT://:9092").split(",")
    ports = {listener.split("://")[0]: free_port() for listener in listeners}
    directories = (last(text, "log.dirs") or "").split(",")
    text += "\nlisteners=" + ",".join(f"{name}://127.0.0.1:{port}" for name, port in ports.items())
    text += "\nlog.dirs=" + ",".join(f"{folder}/data-{number}" for number, _ in enumerate(directories))
    if last(text, "metadata.log.dir"):
        text += f"\nmetadata.log.dir={folder}/metadata"
    return text + "\n", ports


def first_words(command: list[str], ready: str) -> tuple[bool, str]:
    """Whether a broker says that it is ready, and what it said until then; it is ended."""
    process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace")
    clock = threading.Timer(START_SECONDS_MAX, process.kill)
    clock.start()
    said = []
    try:
        for line in process.stdout:
            said.append(line)
            if ready in line:
                return True, "".join(said)
        return False, "".join(said)
    finally:
        clock.cancel()
        process.kill()
        process.wait()


def start(file: Path) -> tuple[bool, str]:
    return first_words([str(Corelane.binary), "start", "--cores", "0", "--config", str(file)], "ready in")


def format_by_kafka(file: Path) -> tuple[bool, str]:
    form = [KAFKA / "tool", "kafka-storage", "format", "-t", "AAAAAAAAQACAAAAAAAAAAQ", "-c", file]
    formatted = subprocess.run(form, capture_output=True, text=True, timeout=START_SECONDS_MAX)
    return formatted.returncode == 0, formatted.stdout + formatted.stderr


def start_kafka(text: str, ports: dict[str, int], file: Path) -> tuple[bool, str]:
    if is_of_cluster(text):
        file.write_text(text)
        return format_by_kafka(file)
    node = last(text, "node.id") or max(last(text, "broker.id") or "1", "0")
    controller = (last(text, "controller.listener.names") or "CONTROLLER").split(",")[0]
    if controller not in ports:
        ports = {**ports, controller: free_port()}
    own = {
        "process.roles": "broker,controller",
        "node.id": node,
        "broker.id": node,
        "controller.listener.names": controller,
        "controller.quorum.voters": f"{node}@127.0.0.1:{ports[controller]}",
        "listeners": ",".join(f"{name}://127.0.0.1:{port}" for name, port in ports.items()),
        "advertised.listeners": ",".join(f"{name}://127.0.0.1:{port}" for name, port in ports.items() if name != controller),
        "listener.security.protocol.map": ",".join(
            {f"{controller}:PLAINTEXT": 0}
            | {entry: 0 for entry in (last(text.replace("\\\n", ""), "listener.security.protocol.map") or
                                      "PLAINTEXT:PLAINTEXT").replace(" ", "").split(",")}
        ),
    }
    file.write_text(text + "\n".join(f"{name}={value}" for name, value in own.items()) + "\n")
    formatted, said = format_by_kafka(file)
    if not formatted:
        return False, said
    classes = f"{KAFKA.parent / '.work' / 'kafka' / 'libs'}/*"
    logging = f"-Dlog4j2.configurationFile={KAFKA / 'log4j2.properties'}"
    command = ["java", "-Xmx512M", "-XX:TieredStopAtLevel=1", logging, "-Dkafka.log.level=INFO", "-cp", classes, "kafka.Kafka"]
    return first_words([*command, str(file)], "Kafka Server started")


@pytest.mark.parametrize("file", FILES, ids=[file.stem for file in FILES])
@pytest.mark.not_on("corelane-2", reason="settings are read before there are shards")
def test_a_file_that_people_have(file, tmp_path, broker_kind, monkeypatch):
    monkeypatch.setenv("CERTS_STORE_PASSWORD", "of Strimzi")
    text, ports = on_loopback(file.read_text(), tmp_path)
    settings = tmp_path / "server.properties"
    if broker_kind == "kafka":
        started, said = start_kafka(text, ports, settings)
        assert started != (file.stem in REFUSED_BY_KAFKA), said[-3_000:]
        return
    settings.write_text(text)
    if "," in last(text, "log.dirs") and not is_of_cluster(text):
        form = [Corelane.binary, "format", "-t", "AAAAAAAAQACAAAAAAAAAAQ", "-c", settings]
        subprocess.run(form, check=True, timeout=START_SECONDS_MAX)
    started, said = start(settings)
    assert "panicked" not in said
    if file.stem in REFUSED:
        assert not started and f"{settings}:" in said and REFUSED[file.stem] in said, said
        return
    assert started != is_of_cluster(text) and started != (NO_CLUSTER in said), said
    # Nothing is ignored in silence, and nothing is said twice.
    idle = re.findall(r":\d+: (\S+) has no effect: \S", said)
    assert len(idle) == len(set(idle)), idle
    names = set(re.findall(r"^([a-z][a-z.]+)\s*[=:]", text, re.M))
    foreign = {name for name in names if name.startswith(("zookeeper.", "confluent.", "sasl.", "ssl.", "num.io."))}
    if "SASL" in "".join(ports):
        foreign.discard("sasl.enabled.mechanisms")
    assert foreign <= set(idle), foreign - set(idle)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "latin-1", "gbk", "utf-16"])
@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"], ids=["lf", "crlf", "cr"])
def test_a_file_however_it_was_saved(tmp_path, encoding, end):
    """The first setting keeps a reader that misses the others from opening the broker on the default port."""
    port = free_port()
    comment = "# 保留时间" if encoding == "gbk" else "# Durée de conservation"
    lines = [f"listeners=PLAINTEXT://127.0.0.1:{port}", comment, "log.dirs=\\", f"  {tmp_path}/d\\u0061ta", "num.partitions=3", ""]
    if encoding == "utf-8-sig":
        lines.insert(0, comment)
    file = tmp_path / "server.properties"
    file.write_bytes(end.join(lines).encode(encoding))
    started, said = start(file)
    assert started and f"data in {tmp_path}/data" in said and f"127.0.0.1:{port}" in said, said
    assert "has no effect" not in said
