"""The first section of docs/operate/security.md works as it is typed. Only the port is another."""

import os
import re
import subprocess
import textwrap

from harness.broker import Corelane, free_port
from harness.paths import REPOSITORY
from harness.waiting import until


def test_from_nothing_to_tls_users_and_acls(tmp_path):
    page = (REPOSITORY / "docs" / "operate" / "security.md").read_text()
    section = page.split("\n## ")[1].replace("9093", str(free_port()))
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
        assert "-secret" not in log.read_text()
    finally:
        broker.kill()
        broker.wait()
