"""A broker with a listener for Kerberos, and its clients."""

import subprocess
from dataclasses import dataclass
from pathlib import Path
from types import SimpleNamespace

from logins import listeners

from harness.broker import Broker, Corelane, free_port
from harness.connection import Connection
from harness.kerberos import BROKER, SECONDS_MAX, Kdc

JAAS = "listener.name.external.gssapi.sasl.jaas.config"
Done = subprocess.CompletedProcess[str]


def prepare(broker: Broker, kdc: Kdc, **variables: object) -> Kerberized:
    """Gives a broker the listener before its start. GSSAPI is the default mechanism."""
    port = free_port()
    login = {JAAS: kdc.login(BROKER), "sasl.kerberos.service.name": "kafka"}
    broker.settings = listeners(broker, port) | login | broker.settings
    broker.before = kdc.before(RUST_LOG="info", **variables)
    return Kerberized(broker, kdc, f"127.0.0.1:{port}")


@dataclass
class Kerberized:
    broker: Broker
    kdc: Kdc
    address: str

    def start(self) -> Kerberized:
        self.broker.start()
        return self

    def log(self) -> str:
        return self.broker.log_path.read_text(errors="replace")

    def properties(self, path: Path, login: str) -> Path:
        path.write_text(
            f"security.protocol=SASL_PLAINTEXT\nsasl.kerberos.service.name=kafka\nsasl.jaas.config={login}\n"
        )
        return path

    def kcat(self, cache: Path, *arguments: str, typed: str = "") -> Done:
        settings = ["-X", "security.protocol=sasl_plaintext", "-X", "sasl.kerberos.min.time.before.relogin=0"]
        return self.run(["kcat", "-b", self.address, *settings, *arguments], typed, KRB5CCNAME=cache)

    def corelane(self, properties: Path, *arguments: str, typed: str = "", **variables: object) -> Done:
        line = [str(Corelane.binary), *arguments, "-b", self.address, "--command-config", str(properties)]
        return self.run(line, typed, **variables)

    def run(self, line: list[str], typed: str = "", **variables: object) -> Done:
        line = [*self.kdc.before(**variables), *line]
        return subprocess.run(line, input=typed, capture_output=True, text=True, timeout=SECONDS_MAX, check=False)

    def present(self, token: bytes) -> SimpleNamespace:
        """The answer to the first message of a login."""
        with Connection(self.address) as connection:
            assert connection.call("SaslHandshake", 1, mechanism="GSSAPI").error == 0
            return connection.call("SaslAuthenticate", 2, auth_bytes=token)
