"""A name that another user chose cannot make a command send control characters to the terminal."""

import json
import subprocess

from harness.broker import Corelane
from harness.session import Session, until_ready
from harness.topics import create_topic

NAME = "a\x1b[2J\x9b\u202e\rb"
SHOWN = r"a\u{1b}[2J\u{9b}\u{202e}\rb"


def test_commands_escape_control_characters(brokers):
    settings = {
        "offsets.topic.num.partitions": 1,
        "transaction.state.log.num.partitions": 1,
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS",
    }
    broker = brokers.create("corelane-1", **settings).start()
    create_topic(broker, "t")
    with Session(broker.address) as session:
        for key_type in (0, 1):
            ask = {"key_type": key_type, "keys": [NAME]}
            until_ready(lambda ask=ask: session.call("FindCoordinator", 4, **ask).coordinators[0])
        assert until_ready(lambda: session.call("InitProducerId", 4, transactional_id=NAME)).error == 0
        for group in (NAME, "two\nlines"):
            commit = {"group_id": group, "topics": [{"name": "t", "partitions": [{"index": 0, "offset": 0}]}]}
            until_ready(lambda commit=commit: session.call("OffsetCommit", 8, **commit).topics[0].partitions[0])

    def printed(*words):
        server = [] if words[0] == "log" else ["-b", broker.address]
        done = subprocess.run([Corelane.binary, *words, *server], capture_output=True, timeout=60, check=False)
        text = (done.stdout + done.stderr).decode()
        assert not set(text) & set("\x1b\x9b\u202e\r"), words
        return text

    assert printed("groups", "list").splitlines() == [SHOWN, r"two\nlines"]
    assert json.loads(printed("groups", "list", "--json").splitlines()[0])["group"] == NAME
    printed("quotas", "set", "--user", NAME, "producer_byte_rate=1000")
    for words in [
        ("groups", "list", "--state"),
        ("groups", "describe", NAME),
        ("groups", "delete", f"{NAME}-unknown"),
        ("transactions", "list"),
        ("acls", "add", "--allow-principal", f"User:{NAME}", "--operation", "Read", "--topic", "t"),
        ("acls", "list"),
        ("quotas", "list"),
        ("log", "dump", broker.directory / "__transaction_state-0", "--print-data-log"),
    ]:
        assert SHOWN in printed(*words), words
