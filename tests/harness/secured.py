"""Listeners with TLS, and with logins, for whole test files: `pytest --security NAME`.

Every broker then has a second listener, which the clients of harness/drivers.py and harness/members.py use.
The tests' own questions go on to the plain one.
"""

import tempfile
import time
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path
from typing import Any

import confluent_kafka.admin
import pytest

from harness.broker import ApacheKafka, Broker, free_port
from security.certificates import Authority
from security.providers import AUDIENCE, ISSUER, Provider

USER, PASSWORD = "tester", "tester-secret"
MODULES = "org.apache.kafka.common.security"
ANSWER_SECONDS_MAX = 60
# Longer than a test run.
TOKEN_SECONDS = 7_200


@dataclass
class Security:
    """One way to reach a broker."""

    protocol: str
    mechanism: str = ""
    module: str = ""
    password: str = PASSWORD
    # What is wrong with the broker's certificate.
    fault: str = ""

    @cached_property
    def files(self) -> tuple[Path, Path]:
        """The broker's key with its certificate, and the certificate of the authority."""
        self._directory = tempfile.TemporaryDirectory(prefix="corelane-tls-")
        authority = Authority(Path(self._directory.name) / "ca")
        if self.fault == "expired":
            identity = authority.issue_expired("broker")
        else:
            identity = authority.issue("broker", hosts="DNS:another.host" if self.fault == "host" else "IP:127.0.0.1")
        return identity.pem, identity.authority

    @cached_property
    def token(self) -> tuple[str, Path, Path]:
        """A token, a file with it, and one with the keys of its provider."""
        directory = self.files[1].parent
        provider = Provider(directory / "provider")
        token, keys = directory / "token", directory / "keys.json"
        token.write_text(provider.token(USER, seconds=TOKEN_SECONDS))
        keys.write_bytes(provider.document())
        return token.read_text(), token, keys

    def with_password(self, password: str) -> Security:
        """The same for a client that has another password."""
        other = replace(self, password=password)
        other.__dict__["files"] = self.files
        return other

    def of_broker(self) -> dict[str, str]:
        """Settings beside those of the listeners."""
        settings = {"ssl.keystore.type": "PEM", "ssl.keystore.location": str(self.files[0])}
        if self.mechanism:
            users = f'user_{USER}="{PASSWORD}"' if self.mechanism == "PLAIN" else ""
            settings |= {
                "sasl.enabled.mechanisms": self.mechanism,
                f"listener.name.clients.{self.mechanism.lower()}.sasl.jaas.config": f"{self.module} required {users};",
            }
        if self.mechanism == "OAUTHBEARER":
            url = f"file://{self.token[2]}"
            settings |= {
                "sasl.oauthbearer.jwks.endpoint.url": url,
                "sasl.oauthbearer.expected.issuer": ISSUER,
                "sasl.oauthbearer.expected.audience": AUDIENCE,
                "corelane.oauthbearer.allowed.urls": url,
            }
        return settings

    def of_client(self) -> dict[str, Any]:
        """What the drivers in other languages are told. `java` and `librdkafka` are settings of these clients."""
        authority = str(self.files[1])
        java = {
            "security.protocol": self.protocol,
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": authority,
        }
        librdkafka = {"security.protocol": self.protocol, "ssl.ca.location": authority}
        if self.mechanism == "OAUTHBEARER":
            handler = f"{MODULES}.oauthbearer.OAuthBearerLoginCallbackHandler"
            java |= {
                "sasl.mechanism": self.mechanism,
                "sasl.jaas.config": f"{self.module} required;",
                "sasl.login.callback.handler.class": handler,
                "sasl.oauthbearer.token.endpoint.url": f"file://{self.token[1]}",
            }
            librdkafka |= {"sasl.mechanism": self.mechanism}
            return {
                "authority": authority, "mechanism": self.mechanism, "token": self.token[0], "java": java,
                "librdkafka": librdkafka,
            }
        if self.mechanism:
            login = f'{self.module} required username="{USER}" password="{self.password}";'
            java |= {"sasl.mechanism": self.mechanism, "sasl.jaas.config": login}
            librdkafka |= {"sasl.mechanism": self.mechanism, "sasl.username": USER, "sasl.password": self.password}
        return {
            "authority": authority, "mechanism": self.mechanism, "username": USER, "password": self.password,
            "java": java, "librdkafka": librdkafka,
        }


WAYS = {
    "ssl": Security("SSL"),
    "plain": Security("SASL_SSL", "PLAIN", f"{MODULES}.plain.PlainLoginModule"),
    "scram": Security("SASL_SSL", "SCRAM-SHA-512", f"{MODULES}.scram.ScramLoginModule"),
    "oauth": Security("SASL_SSL", "OAUTHBEARER", f"{MODULES}.oauthbearer.OAuthBearerLoginModule"),
}


class Secured:
    """The listeners that brokers have for clients, beside their plain ones."""

    def __init__(self) -> None:
        # What every broker gets.
        self.way: Security | None = None
        # Where clients find a broker, by the address of its plain listener.
        self.listeners: dict[str, tuple[str, Security]] = {}
        self.with_user: set[str] = set()

    def add_listener(self, broker: Broker, way: Security) -> None:
        """Gives a broker, before its start, a listener for clients."""
        ports = {"PLAINTEXT": broker.port, "CLIENTS": free_port()}
        if isinstance(broker, ApacheKafka):
            ports["CONTROLLER"] = broker.controller_port
        listeners = ",".join(f"{name}://127.0.0.1:{port}" for name, port in ports.items())
        broker.settings |= way.of_broker() | {
            "listeners": listeners,
            "advertised.listeners": listeners,
            "listener.security.protocol.map": f"PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,CLIENTS:{way.protocol}",
            "inter.broker.listener.name": "PLAINTEXT",
        }
        if isinstance(broker, ApacheKafka) and way.mechanism == "OAUTHBEARER":
            # Without these, Kafka expects unsigned tokens and opens no URL.
            handler = f"{MODULES}.oauthbearer.OAuthBearerValidatorCallbackHandler"
            broker.settings["listener.name.clients.oauthbearer.sasl.server.callback.handler.class"] = handler
            allowed = f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=file://{way.token[2]}"
            broker.before = ["env", f"JDK_JAVA_OPTIONS={allowed}"]
        self.listeners[broker.address] = f"127.0.0.1:{ports['CLIENTS']}", way

    def reach(self, address: str, lacks: dict[str, str] | None = None) -> tuple[str, dict[str, Any] | None]:
        """Where clients find the broker of a plain address, and what they need to know. `lacks` is the client's."""
        if address not in self.listeners:
            return address, None
        reached, way = self.listeners[address]
        if way.mechanism == "OAUTHBEARER" and lacks and "tokens" in lacks:
            pytest.skip(lacks["tokens"])
        if way.mechanism.startswith("SCRAM") and address not in self.with_user:
            self._add_user(address)
        return reached, way.of_client()

    def _add_user(self, address: str) -> None:
        admin: Any = confluent_kafka.admin
        info = admin.ScramCredentialInfo(admin.ScramMechanism.SCRAM_SHA_512, 4096)
        user = admin.UserScramCredentialUpsertion(USER, info, PASSWORD.encode())
        client = admin.AdminClient({"bootstrap.servers": address})
        client.alter_user_scram_credentials([user])[USER].result(ANSWER_SECONDS_MAX)
        self.with_user.add(address)


SECURED = Secured()


def librdkafka(address: str, lacks: dict[str, str] | None = None) -> dict[str, Any]:
    """Settings with which librdkafka reaches a broker."""
    reached, security = SECURED.reach(address, lacks)
    if security is None:
        return {"bootstrap.servers": reached}
    settings = {"bootstrap.servers": reached, **security["librdkafka"]}
    if "token" in security:
        settings["oauth_cb"] = lambda _: (security["token"], time.time() + TOKEN_SECONDS)
    return settings
