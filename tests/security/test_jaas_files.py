"""JAAS files, named as for Kafka's Java VM. With --reference, Kafka reads the same server file."""

import os
import subprocess

import pytest
from logins import PLAIN_MODULE, SCRAM_MODULE, listeners, login_module

from harness.broker import Corelane, free_port

pytestmark = pytest.mark.in_turn

OPTION = "-Djava.security.auth.login.config"
SERVER = f"""// The users of the brokers.
KafkaServer {{
    {SCRAM_MODULE} required user_eve="secret";
    {PLAIN_MODULE} required
    username="admin" password="secret"
    user_alice="secret" /* user_old="secret" */
    user_bob="${{of.bob}}";
    {PLAIN_MODULE} required user_alice="second" user_zoë="secret";
}};
partners.KafkaServer {{ {PLAIN_MODULE} required user_carol="secret"; }};
Client {{ org.apache.zookeeper.server.auth.DigestLoginModule required username="zk" password="zk"; }};
"""


def corelane(file, *arguments) -> subprocess.CompletedProcess[str]:
    environment = os.environ | {"KAFKA_OPTS": f"-Xss1m {OPTION}={file}"}
    command = [Corelane.binary, *arguments]
    return subprocess.run(command, env=environment, capture_output=True, text=True, timeout=60, check=False)


def logs_in(folder, port: int, user: str, password: str = "secret", encoding: str = "utf-8") -> bool:
    """Java's clients take the SCRAM module for PLAIN too."""
    file, settings = folder / "client.conf", folder / "client.properties"
    entry = f'{SCRAM_MODULE} required username="{user}" password="{password}";'
    file.write_text(f"KafkaClient {{\r\n{entry}\r\n}};\r\n", encoding)
    settings.write_text("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n")
    done = corelane(file, "topics", "list", "-b", f"SASL_PLAINTEXT://127.0.0.1:{port}", "--command-config", settings)
    assert done.returncode == 0 or "refuses the login" in done.stderr, done.stderr
    return done.returncode == 0


def test_a_setting_wins_over_the_listeners_section_and_that_over_the_general_one(brokers, broker_kind, tmp_path):
    broker, (general, partners, inline) = brokers.create(broker_kind), (free_port() for _ in range(3))
    (tmp_path / "server.conf").write_text(SERVER, "utf-8")
    variable = "KAFKA_JAVA_OPTIONS" if broker.is_reference else "KAFKA_OPTS"
    broker.before = ["env", f"{variable}={OPTION}={tmp_path}/server.conf -Dof.bob=secret"]
    broker.settings |= listeners(broker, general) | {
        "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256",
        "listener.name.inline.plain.sasl.jaas.config": login_module("PLAIN", user_dave="secret"),
    }
    for name in ("listeners", "advertised.listeners"):
        broker.settings[name] += f",PARTNERS://127.0.0.1:{partners},INLINE://127.0.0.1:{inline}"
    broker.settings["listener.security.protocol.map"] += ",PARTNERS:SASL_PLAINTEXT,INLINE:SASL_PLAINTEXT"
    broker.start()
    users = ["admin", "alice", "bob", "carol", "dave", "eve", "old", "zoë"]
    admitted = [[user for user in users if logs_in(tmp_path, port, user)] for port in (general, partners, inline)]
    assert admitted == [["alice", "bob", "zoë"], ["carol"], ["dave"]]
    assert not logs_in(tmp_path, general, "alice", "second")
    for encoding in ("utf-8-sig", "utf-16", "latin-1"):
        assert logs_in(tmp_path, general, "zoë", encoding=encoding), encoding


@pytest.mark.parametrize(("text", "said"), [
    (None, "KAFKA_OPTS: cannot read"),
    (SERVER, "server.conf:2: a value in this section has a ${name} that is not set"),
    (SERVER.replace('zoë="secret";', 'zoë="secret"'), "server.conf:9: a login module is malformed: it does not end"),
    (SERVER.replace("\nKafkaServer", "\nkafkaserver"), "has no section sasl_plaintext.KafkaServer or KafkaServer"),
    ('KafkaServer { com.example.Ldap required password="secret"; };', "com.example.Ldap cannot run here"),
], ids=["missing", "property", "semicolon", "section", "class"])
def test_a_start_names_the_mistake_and_no_password(text, said, tmp_path):
    if text:
        (tmp_path / "server.conf").write_text(text, "utf-8")
    (tmp_path / "settings").write_text(
        f"listeners=SASL_PLAINTEXT://127.0.0.1:{free_port()}\nsasl.enabled.mechanisms=PLAIN\nlog.dirs={tmp_path}/data\n"
    )
    done = corelane(tmp_path / "server.conf", "start", "--config", tmp_path / "settings")
    assert done.returncode == 1 and said in done.stderr and "secret" not in done.stderr, done.stderr
