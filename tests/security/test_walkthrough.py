"""The first section of docs/operate/security.md works as it is typed. The port is another, and the console is on."""

import os
import re
import subprocess
import textwrap

from harness.broker import Corelane, free_port
from harness.paths import REPOSITORY
from harness.waiting import until
from harness.web import Registry, console_login
from security.test_renewal import shown


def test_from_nothing_to_tls_users_and_acls(tmp_path):
    page = (REPOSITORY / "docs" / "operate" / "security.md").read_text()
    port = free_port()
    section = page.split("\n## ")[1].replace("9093", str(port))
    start, administer, use, denied = map(textwrap.dedent, re.findall(r"(?m)(?:^    .*\n)+", section))
    place = {"cwd": tmp_path, "env": os.environ | {"PATH": f"{Corelane.binary.parent}:{os.environ['PATH']}"}}

    def shell(commands, status=0):
        done = subprocess.run(
            ["bash", "-e", "-c", commands], **place, capture_output=True, text=True, timeout=120, check=False
        )
        assert done.returncode == status, done
        return done.stderr if status else done.stdout

    *prepare, run = start.splitlines()
    shell("\n".join(prepare))
    console, registry = (f"localhost:{free_port()}" for _ in range(2))
    run += f" --override corelane.console.address={console} --override corelane.registry.address={registry}"
    log = tmp_path / "output"
    with log.open("w") as output:
        broker = subprocess.Popen(run.split(), **place, stdout=output, stderr=output)
    try:
        until("the broker is ready", lambda: "ready" in log.read_text() or broker.poll() is not None)
        assert broker.poll() is None, log.read_text()
        shell(administer)
        assert shell(use) == "hello\n"
        assert "authoriz" in shell(denied, status=1).lower()
        until("the denial is logged", lambda: "User:alice" in log.read_text())
        assert Registry(f"http://{registry}", "admin:admin-secret").call("GET /subjects") == []
        pages = Registry(f"http://{console}")
        assert b"orders" in pages.send("GET /topics", **console_login(pages, "alice", "alice-secret"))[1]

        # The console accepts its own broker's new certificate, although it has no trust store.
        renew = f"kafka/bin/kafka-configs.sh --bootstrap-server localhost:{port} --command-config admin.properties"
        renew += " --alter --broker 1 --add-config listener.name.sasl_ssl.ssl.keystore.location=new/broker.pem"
        shell("corelane kafka-home kafka")
        before = shown(f"localhost:{port}")
        shell(f"cp -r tls new; rm new/broker.pem; corelane certificates --host localhost new; {renew}")
        until("it is served", lambda: shown(f"localhost:{port}") != before)
        console_login(pages, "alice", "alice-secret")
        assert "-secret" not in log.read_text()
    finally:
        broker.kill()
        broker.wait()
