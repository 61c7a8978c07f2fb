"""docs/operate/backup.md and docs/operate/add-logins.md work as they are typed."""

import json
import shutil
import socket
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import Consumer, TopicPartition

from harness.broker import free_port
from harness.forming import Machine, Machines
from harness.recipes import adapted, blocks, shell
from harness.waiting import until, until_equal
from harness.web import Registry, avro
from security.test_renewal import Load

NUMBERS = "".join(f"{number}\n" for number in range(1, 101))


class MachineWithFile(Machine):
    @property
    def file(self):
        return self.directory.with_name(f"{self.host}.properties")

    def command(self) -> list[str]:
        return [*super().command(), "--config", str(self.file)]


def together(action, nodes) -> None:
    with ThreadPoolExecutor(len(nodes)) as pool:
        list(pool.map(action, nodes))


def start(nodes) -> None:
    for node in nodes:
        node.spawn()
    for node in nodes:
        node.wait_until_ready()


@pytest.mark.default_cases(count=[1])
@pytest.mark.parametrize("count", [1, 3])
def test_a_cold_copy_brings_back_what_was_deleted(count, tmp_path):
    copy, restore, _, elect = blocks("backup.md", "sh")

    def on(node: Machine, commands: str) -> None:
        paths = {"/var/lib/corelane": node.directory, "/backup/corelane": tmp_path / node.host}
        shell(adapted(commands, paths | {"host-a:9092": node.address}), tmp_path)

    with Machines(tmp_path) as machines:
        nodes = machines.form(count, {"group.initial.rebalance.delay.ms": 0})
        first = nodes[0]

        def run(commands: str) -> str:
            return shell(f"export CORELANE_BOOTSTRAP_SERVERS={first.address}; {commands}", tmp_path)

        def records() -> str:
            return run("corelane consume -t orders --from-beginning --exit")

        run("corelane topics create orders -p 1; seq 100 | corelane produce -t orders")
        run("echo x | corelane users set alice")
        run("corelane consume -t orders --group billing --from-beginning --max-messages 40")
        together(Machine.stop, nodes)
        together(lambda node: on(node, copy), nodes)
        start(nodes)
        run("corelane topics delete orders; corelane users remove alice; corelane topics create later")

        together(Machine.kill, nodes)
        together(lambda node: on(node, restore), nodes)
        start(nodes)
        until_equal(records, NUMBERS)
        assert "alice" in run("corelane users list")
        assert "later" not in run("corelane topics list")
        assert run("corelane consume -t orders --group billing --max-messages 1") == "41\n"
        run("echo more | corelane produce -t orders")
        if count == 1:
            return

        together(Machine.kill, nodes)
        shutil.rmtree(f"{first.directory}.old")
        on(first, restore)
        first.flags = ["--recover-quorum"]
        first.start()
        until_equal(lambda: sum(it["fenced"] for it in json.loads(run("corelane cluster status --json"))["brokers"]), 2)
        on(first, elect)
        until_equal(records, NUMBERS)


@pytest.mark.full_only
def test_logins_are_added_while_clients_run(tmp_path):
    prepare, restart, grant, restart_as_admin, finish = blocks("add-logins.md", "sh")
    both_listeners, web_logins, one_listener = blocks("add-logins.md", "properties")
    port, web = free_port(), f"127.0.0.1:{free_port()}"
    with Machines(tmp_path) as machines:
        nodes = machines.all = [MachineWithFile(tmp_path / f"node-{it}", f"127.0.0.{it}") for it in (2, 3, 4)]
        first = nodes[0]

        def run(commands: str, status: int = 0) -> str:
            hosts = {f"host-{letter}": node.host for letter, node in zip("abc", nodes, strict=True)}
            return shell(adapted(commands, hosts | {"9092": first.port, "9095": port}), tmp_path, status)

        def add(settings: str) -> None:
            for node in nodes:
                places = {":9092": node.address, ":9095": f"{node.host}:{port}", "/etc/corelane": tmp_path / "tls"}
                with node.file.open("a") as file:
                    file.write(adapted(settings, places))

        add("")
        first.found()
        nodes[2].settings["corelane.registry.address"] = web
        for node in nodes[1:]:
            node.join(first)
        run("corelane cluster grow -b host-a:9092; corelane topics create orders -p 1 -b host-a:9092")
        anonymous, admin = Registry(f"http://{web}"), Registry(f"http://{web}", "admin:admin-secret")
        anonymous.register("orders-value", avro())

        def lists_subjects(registry: Registry) -> None:
            until_equal(lambda: registry.send("GET /subjects")[1], b'["orders-value"]')

        with Load({"bootstrap.servers": first.address, "enable.idempotence": True}, "orders") as old:
            run(prepare)
            add(both_listeners)
            run(restart)
            lists_subjects(anonymous)
            lists_subjects(admin)
        run(grant)
        alice = {
            "bootstrap.servers": f"{first.host}:{port}", "security.protocol": "SASL_SSL",
            "ssl.ca.location": str(tmp_path / "tls" / "ca.pem"), "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.username": "alice", "sasl.password": "alice-secret",
        }
        with Load(alice | {"enable.idempotence": True}, "orders") as new:
            add(web_logins)
            run(restart_as_admin)
            add(one_listener)
            assert "User:alice" in run(finish)
        lists_subjects(admin)
        assert anonymous.send("GET /subjects")[0].status == 401
        for node in nodes:
            with pytest.raises(ConnectionRefusedError):
                socket.create_connection((node.host, node.port))
        denied = run("corelane topics create salaries -b host-a:9095 --command-config alice.properties", status=1)
        assert "authoriz" in denied.lower()

        expected, found = [str(it).encode() for it in (*range(old.sent), "hello", *range(new.sent))], []
        consumer = Consumer(alice | {"group.id": "billing", "enable.auto.commit": False})
        consumer.assign([TopicPartition("orders", 0, 0)])
        try:
            until("all are read", lambda: found.extend(consumer.consume(100_000, 0.2)) or len(found) >= len(expected))
        finally:
            consumer.close()
        assert [message.value() for message in found] == expected
