"""The operator's settings for Kafka Connect: HTTPS, logins and mistakes."""

import base64
import signal
import ssl
import subprocess
from contextlib import closing

import pytest
from confluent_kafka.admin import AdminClient, ConfigResource

from console.connect_worker import MockWorker
from harness.broker import Corelane, free_port
from harness.web import Registry, console_login, served, web_broker
from security.certificates import Authority

PREFIX = "corelane.console.connect."
SECRET = "hunter2:é"


def test_a_broker_logs_in_by_https_and_keeps_the_password(brokers, tmp_path):
    identity = Authority(tmp_path / "ca").issue("worker", hosts="IP:127.0.0.1")
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=identity.authority)
    tls.load_cert_chain(identity.pem)
    tls.verify_mode = ssl.CERT_REQUIRED
    with closing(MockWorker(tls, "/behind/proxy")) as worker:
        settings = {
            "main.url": worker.url,
            "main.username": "console",
            "main.password": SECRET,
            "main.ssl.truststore.location": identity.authority,
            "main.ssl.keystore.location": identity.pem,
            "untrusted.url": worker.url,
            "untrusted.ssl.truststore.location": Authority(tmp_path / "other", "Other").certificate,
        }
        web = web_broker(brokers, ["env", "RUST_LOG=trace"], **{PREFIX + key: it for key, it in settings.items()})
        session = web.log_in()

        def page(line):
            return web.console.send(line, **session)[1].decode()

        worker.add("a", "RUNNING")
        assert "signed by nobody in the trust store" in page("GET /connect/totals?cluster=untrusted")
        assert page("POST /connect/connector?cluster=main&connector=a&do=pause") == ""
        assert worker.changes() == ["PUT /behind/proxy/connectors/a/pause"]
        login = base64.b64encode(f"console:{SECRET}".encode()).decode()
        assert worker.logins == {f"Basic {login}"}

    admin, resource = AdminClient({"bootstrap.servers": web.broker.address}), ConfigResource("broker", "1")
    described = admin.describe_configs([resource])[resource].result()[f"{PREFIX}main.password"]
    assert {it.value for it in (described, *described.synonyms.values())} == {None}
    assert "Cannot update" in page(f"POST /broker?id=1&name={PREFIX}main.url&value=x")
    log = web.broker.log_path.read_text()
    assert "to pause connector a" in log
    assert f"{PREFIX}main.url has no effect" not in log
    shown = log + page("GET /connect") + page("GET /broker?id=1")
    assert f"{PREFIX}main.password" in shown
    assert "hunter2" not in shown
    assert login not in shown


def test_a_wrong_setting_stops_the_start_and_is_not_quoted(tmp_path):
    address, file = f"127.0.0.1:{free_port()}", tmp_path / "connect.properties"
    url = f"a.url=http://{address}\n"

    def refusal(*arguments):
        ended = subprocess.run([Corelane.binary, *arguments], capture_output=True, text=True, timeout=60, check=False)
        assert ended.returncode != 0
        assert "hunter2" not in ended.stderr
        return ended.stderr

    console = ["console", "-b", address, "--address", "127.0.0.1:0"]
    for text, saying in {
        f"a.url=http://me:{SECRET}@{address}": ":1: a.url: move the login",
        f"a.url={address}": "write 1 to 8 URLs",
        f"a.url=http://{address}00": "write 1 to 8 URLs",
        f"a.url=http://{address}?token=hunter2": "write 1 to 8 URLs",
        "a.url=": "write 1 to 8 URLs",
        f"a.password={SECRET}": "set a.url too",
        f"{url}a.password={SECRET}": "needs both",
        f"{url}a.pasword={SECRET}": ":2: a.pasword: this is no setting",
        f"{url}{PREFIX}{url}": "set twice",
        f"{url}a.error.messages=all": "auto, masked or hidden",
        f"{url}a.ssl.truststore.location=x": "begins with https://",
        f"a.url=https://{address}\na.ssl.truststore.location={tmp_path}/x": "cluster a: ssl.truststore.location",
    }.items():
        file.write_text(text)
        assert saying in refusal(*console, "--connect-config", file), text
    assert "needs a name" in refusal(*console, "--connect", f"http://me:{SECRET}=@{address}")

    broker = f"log.dirs={tmp_path}/data\nlisteners=PLAINTEXT://127.0.0.1:0\ncorelane.console.address={address}\n"
    for text, saying in {
        f"{PREFIX}url=x": "this is no setting",
        f"config.providers=env\n{PREFIX}a.password=${{env:X}}": "provider is not declared",
    }.items():
        file.write_text(broker + text)
        assert saying in refusal("start", "--config", file)


@pytest.mark.full_only
def test_no_worker_is_called_while_the_brokers_are_silent(brokers):
    broker = brokers.create("corelane-1").start()
    with closing(MockWorker()) as worker:
        arguments = ["-b", broker.address, "--address", "127.0.0.1:0", "--connect", f"main={worker.url}"]
        with served("console", *arguments, env={"CORELANE_CONSOLE_PASSWORD": "x"}) as server:
            console = Registry(server.urls["console"])
            session = console_login(console, "admin", "x")
            assert console.send("GET /connect/totals?cluster=main", **session)[0].status == 200
            broker.process.send_signal(signal.SIGSTOP)
            try:
                assert b"cannot check your rights" in console.send("GET /connect/totals?cluster=main", **session)[1]
            finally:
                broker.process.send_signal(signal.SIGCONT)
        assert len(worker.requests) == 1
