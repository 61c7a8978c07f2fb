"""Debian's Prometheus beside a broker, and what the broker says over HTTP."""

import http
import http.client
import json
import re
import subprocess
import urllib.parse
from collections.abc import Callable
from pathlib import Path
from typing import Any

from harness.broker import free_port
from harness.paths import REPOSITORY, WORK
from harness.waiting import NotYet, until

FILES = REPOSITORY / "packaging" / "monitoring"
PROGRAMS = WORK / "prometheus" / "usr" / "bin"


def ask(port: int, path: str, host: str = "localhost") -> tuple[int, str]:
    """Status and text."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=30)
    try:
        connection.request("GET", path, headers={"Host": host})
        answer = connection.getresponse()
        return answer.status, answer.read().decode()
    finally:
        connection.close()


def scraped(port: int, path: str = "/metrics") -> dict[str, float]:
    """Each sample with its labels as they stand in the text."""
    status, text = ask(port, path)
    assert status == 200, text
    samples = [line.rsplit(" ", 1) for line in text.splitlines() if not line.startswith("#")]
    assert len(samples) == len(dict(samples)), "a series comes twice"
    return {name: float(value) for name, value in samples}


class Prometheus:
    """Scrapes a broker every second, as the example for users says, and forgets everything at its end."""

    def __init__(self, directory: Path, admin_port: int, rules: str):
        directory.mkdir()
        config = (FILES / "prometheus.yml").read_text()
        config = config.replace("localhost:8080", f"127.0.0.1:{admin_port}").replace("15s", "1s")
        (directory / "prometheus.yml").write_text(config)
        # Nobody waits minutes here to be sure.
        (directory / "alerts.yml").write_text(re.sub(r"for: \w+", "for: 1s", rules))
        self.port = free_port()
        self.output = directory / "output"
        with open(self.output, "wb") as output:
            self.process = subprocess.Popen(
                [PROGRAMS / "prometheus", f"--config.file={directory}/prometheus.yml",
                 f"--storage.tsdb.path={directory}/data", f"--web.listen-address=127.0.0.1:{self.port}"],
                stdin=subprocess.DEVNULL, stdout=output, stderr=output,
            )

    def end(self) -> None:
        self.process.terminate()
        self.process.wait()

    def get(self, path: str, **parameters: str) -> dict[str, Any]:
        status, text = ask(self.port, f"/api/v1/{path}?{urllib.parse.urlencode(parameters)}")
        if status == http.HTTPStatus.SERVICE_UNAVAILABLE:
            raise ConnectionError("Prometheus is still starting")
        assert status == 200, text
        data: dict[str, Any] = json.loads(text)["data"]
        return data

    def has_number(self, expression: str) -> bool:
        """Quantiles of nothing are series without one."""
        return any(series["value"][1] != "NaN" for series in self.get("query", query=expression)["result"])

    def firing(self) -> set[str]:
        """Names of the alerts that fire."""
        return {alert["labels"]["alertname"] for alert in self.get("alerts")["alerts"] if alert["state"] == "firing"}

    def wait(self, what: str, look: Callable[[], bool]) -> None:
        """`until`, which fails at once if Prometheus ends."""

        def checked() -> bool:
            assert self.process.poll() is None, self.output.read_text()
            if not look():
                raise NotYet(f"firing: {self.firing()}")
            return True

        until(what, checked)
