"""Our kafka-delegation-tokens, for a user whom our kafka-configs has made. With --full, Kafka's prints the same."""

import re

import pytest
from logins import SCRAM_MODULE, secure

from clients.test_command_line import Ours

ASKS_KAFKA = False
pytestmark = pytest.mark.in_turn


def life_of_a_token(program, login):
    def tool(line, status=0):
        done = program.run("kafka-delegation-tokens", *login, *line.split())
        assert done[0] == status, done
        printed.append(done[1].rstrip("\n"))
        return done[1]

    printed = []
    made = tool("--create --max-life-time-period -1 --renewer-principal User:bob --renewer-principal User:eve")
    token, hmac = re.search(r"(?m)^(\S{22}) (\S+) User:dora +User:dora +\[User:bob, User:eve\]", made).groups()
    assert made.splitlines()[-1] in tool("--describe --owner-principal User:dora")
    assert "Completed renew operation" in tool(f"--renew --renew-time-period 3600000 --hmac {hmac}")
    tool(f"--expire --expiry-time-period -1 --hmac {hmac}")
    assert "tokens : 0" in tool("--describe --owner-principal User:dora")
    for refused in (f"--renew --renew-time-period -1 --hmac {hmac}", "--expire --expiry-time-period 1 --hmac ?"):
        tool(refused, status=1)
    text = "\n".join(printed).replace(token, "ID").replace(hmac, "HMAC")
    return re.sub(r"\d{4}-\d\d-\d\dT\d\d:\d\d", "TIME", text)


def test_a_new_user_creates_renews_and_ends_tokens(brokers, broker_kind, tmp_path, full, request):
    broker, ours = secure(brokers, broker_kind, tmp_path, **{"delegation.token.secret.key": "key"}), Ours(tmp_path)
    server = ("--bootstrap-server", broker.address, "--command-config")
    passwords = "SCRAM-SHA-256=[iterations=8192,password=a,b=c],SCRAM-SHA-512=[password=a,b=c]"
    change = ("--alter", "--entity-type", "users", "--entity-name", "dora", "--add-config", passwords)
    made = ours.run("kafka-configs", *server, broker.properties("PLAIN", "alice"), *change)
    assert made[:2] == (0, "Completed updating config for user dora.\n"), made
    file = tmp_path / "dora.properties"
    login = (*server, file)
    for mechanism in ("SCRAM-SHA-256", "SCRAM-SHA-512"):
        file.write_text(
            f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism={mechanism}\n"
            f'sasl.jaas.config={SCRAM_MODULE} required username="dora" password="a,b=c";\n'
        )
        printed = life_of_a_token(ours, login)
    if full:
        assert printed == life_of_a_token(request.getfixturevalue("toolbox"), login)
    ours.run("kafka-delegation-tokens", *login, "--create", "--max-life-time-period", "60000")
    assert "tokens : 1" in ours.run("kafka-delegation-tokens", *login, "--describe")[1]
