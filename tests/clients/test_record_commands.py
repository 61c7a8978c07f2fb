"""`corelane consume` and `produce`. confluent-kafka and its serializers write and judge the records."""

import json
import pty
import random
import struct
import subprocess
import time
from contextlib import closing
from dataclasses import replace
from decimal import Decimal

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer
from confluent_kafka.serialization import MessageField, SerializationContext

from clients.test_registry_clients import FORMATS, USER, Protobuf, connect, serialized
from harness.broker import free_port
from harness.record_commands import ALL, SECONDS_MAX, Commands
from harness.topics import create_topic
from harness.waiting import until_equal

HOUR_MS = 3_600_000
# 2025-10-09T08:53:20Z
START_MS = 1_760_000_000_000


@pytest.fixture(scope="module")
def broker(module_brokers):
    settings = {
        "corelane.registry.address": f"127.0.0.1:{free_port()}",
        "log.retention.ms": -1,
        "group.initial.rebalance.delay.ms": 0,
        "offsets.topic.num.partitions": 1,
        "transaction.state.log.num.partitions": 1,
    }
    return module_brokers.share("corelane-2", **settings)


@pytest.fixture
def plain(broker):
    return Commands(broker.address)


@pytest.fixture
def cli(broker):
    return Commands(broker.address, f"http://{broker.settings['corelane.registry.address']}")


def write(cli, topic, *records):
    producer = Producer({"bootstrap.servers": cli.bootstrap})
    for record in records:
        producer.produce(topic, **record)
    assert producer.flush(SECONDS_MAX) == 0


def read(cli, topic, count, partition=0):
    with closing(Consumer({"bootstrap.servers": cli.bootstrap, "group.id": topic})) as consumer:
        consumer.assign([TopicPartition(topic, partition, 0)])
        records = consumer.consume(count, SECONDS_MAX)
    assert len(records) == count
    return [(record.key(), record.value(), record.headers(), record.timestamp()) for record in records]


def register(cli, subject, schema):
    return json.loads(cli.out("schemas", "register", subject, "-", "-J", stdin=json.dumps(schema)))["id"]


def record_of(**fields):
    return {"type": "record", "name": "R", "fields": [{"name": name, "type": kind} for name, kind in fields.items()]}


@pytest.mark.parametrize("in_header", [False, True])
@pytest.mark.parametrize("serde", FORMATS)
def test_records_equal_those_of_confluents_serializers(cli, topic, serde, in_header):
    theirs = serde(cli.registry, settings={"schema.id.serializer": header_schema_id_serializer} if in_header else None)
    headers = []
    key = theirs.serialize(theirs.value, SerializationContext(topic, MessageField.KEY, headers))
    write(cli, topic, {"key": key, "value": serialized(theirs, topic, headers), "headers": headers})
    line = cli.out("consume", topic, *ALL, "-f", r"%k|%s\n")
    assert [json.loads(part).items() >= USER.items() for part in line.split("|")] == [True, True]

    dump, raw_dump = (cli.out("consume", topic, *ALL, "-J", *more) for more in ([], ["--raw"]))
    assert json.loads(dump)["value"]["address"] == USER["address"]
    options = ["--key-message", "Shop.User", "--value-message", "shop.Shop.User"] if serde is Protobuf else []
    cli.run("produce", topic, "-K", "|", *options, *["--schema-in-header"] * in_header, stdin=line)
    cli.run("produce", topic, "--json", stdin=dump + raw_dump)
    original, typed, copy, raw_copy = read(cli, topic, 4)
    assert raw_copy == original
    assert copy[:3] == typed[:3]
    assert copy[2:] == original[2:]
    for data, part in zip(copy, (MessageField.KEY, MessageField.VALUE), strict=False):
        assert theirs.deserialize(data, SerializationContext(topic, part, copy[2])) == theirs.value

    # The header of the old schema must not stay beside the id of another.
    cli.run("produce", topic, "--json", "--value-schema", f"{topic}-value:1", stdin=dump)
    assert "id" in cli.rows("consume", topic, "-o", -1, "-e")[0]["value_schema"]
    cli.run("produce", topic, "--json", "--raw", stdin=dump)
    assert cli.rows("consume", topic, "-o", -1, "-e")[0]["headers"] == []


def test_decimals_string_keys_and_tombstones_survive_a_copy(cli, topic):
    price = "12345678901234567890123.45"
    decimal = {"type": "bytes", "logicalType": "decimal", "precision": 28, "scale": 2}
    register(cli, f"{topic}-value", record_of(price=decimal))
    register(cli, f"{topic}-key", "string")
    cli.run("produce", topic, "-K", "=", "--null-marker", "-", stdin=f'tea={{"price": {price}}}\r\n\r\n7=-\r\n')
    cli.run("produce", topic, "-J", stdin=cli.out("consume", topic, *ALL, "-J", "-g", topic))
    decode, context = AvroDeserializer(connect(cli.registry)), SerializationContext(topic, MessageField.VALUE)
    pairs = [(decode(key, context), decode(value, context)) for key, value, *_ in read(cli, topic, 4)]
    assert pairs == [("tea", {"price": Decimal(price)}), ("7", None)] * 2


def test_a_group_commits_its_position_in_every_partition(broker, plain, topic):
    def consume(*options):
        return plain.out("consume", topic, "--group", topic, *options).split()

    def committed():
        with closing(Consumer({"bootstrap.servers": plain.bootstrap, "group.id": topic})) as consumer:
            return [it.offset for it in consumer.committed([TopicPartition(topic, at) for at in range(3)], SECONDS_MAX)]

    create_topic(broker, topic, 3)
    write(plain, topic, *({"value": "old", "partition": index} for index in (0, 0, 1)))
    assert (consume("--exit"), committed()) == ([], [2, 1, 0])
    write(plain, topic, *({"value": "new", "partition": index % 3} for index in range(30)))
    assert (len(consume("-n", 1)), sum(committed())) == (1, 4)
    assert (len(consume("--exit")), committed()) == (29, [12, 11, 10])

    # A reset of an offset that is out of range is a position too.
    plain.run("records", "delete", "-t", topic, "-p", 2, "-o", 10)
    with closing(Consumer({"bootstrap.servers": plain.bootstrap, "group.id": topic})) as consumer:
        consumer.commit(offsets=[TopicPartition(topic, 2, 3)], asynchronous=False)
    assert (consume("--exit"), committed()) == ([], [12, 11, 10])


def test_a_group_passes_a_marker_only_after_the_records_before_it(plain, topic):
    producer = Producer({"bootstrap.servers": plain.bootstrap, "transactional.id": topic, "linger.ms": 1000})
    producer.list_topics(topic, SECONDS_MAX)
    producer.init_transactions(SECONDS_MAX)
    producer.begin_transaction()
    for value in "abc":
        producer.produce(topic, value, partition=0)
    producer.commit_transaction(SECONDS_MAX)
    until_equal(lambda: plain.rows("offsets", topic)[0]["offset"], 4)
    options = ("consume", topic, "--group", topic, "--from-beginning")
    assert (plain.out(*options, "-n", 1), plain.out(*options, "--exit")) == ("a\n", "b\nc\n")
    with closing(Consumer({"bootstrap.servers": plain.bootstrap, "group.id": topic})) as consumer:
        assert consumer.committed([TopicPartition(topic, 0)], SECONDS_MAX)[0].offset == 4


def test_a_topic_of_the_clusters_own_state_is_deleted_at_a_terminal_only_by_its_name(plain):
    def delete(answer):
        keyboard, device = pty.openpty()
        with open(keyboard, "wb", buffering=0) as typed, open(device, "rb") as stdin:
            typed.write(answer)
            command = [plain.program, "topics", "delete", "__share_group_state", "-b", plain.bootstrap]
            done = subprocess.run(command, stdin=stdin, capture_output=True, timeout=SECONDS_MAX, check=False)
        return done.stderr.decode()

    assert "was not confirmed" in delete(b"yes\n")
    for confirmed in (delete(b"__share_group_state\n"), plain.errors("topics", "delete", "__share_group_state")):
        assert "UNKNOWN_TOPIC_OR_PARTITION" in confirmed


def test_a_quoted_decimal_does_not_pass_unnoticed(cli, topic):
    decimal = {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}
    register(cli, f"{topic}-value", record_of(amount=decimal))
    assert "leave out the quotes" in cli.errors("produce", topic, stdin='{"amount": "12.50"}')
    assert cli.errors("produce", topic, stdin='{"amount": "5"}\n' * 2, status=0).count("means 0.53") == 1
    # A bare value that does not fit must not pass as a string.
    cli.run("schemas", "register", f"{topic}-bare-value", "-", "--type", "avro", stdin=json.dumps(decimal))
    assert "does not fit" in cli.errors("produce", f"{topic}-bare", stdin="1e-3")


def test_protobuf_floats_survive_a_copy(cli, topic):
    text = 'syntax = "proto3"; message M { repeated double a = 1; float b = 2; }'
    number = json.loads(cli.out("schemas", "register", topic, "-", "--type", "protobuf", "-J", stdin=text))["id"]
    rng, float_max = random.Random(1), 3.4028234663852886e38
    pairs = [(rng.random() * 1000, rng.random()) for _ in range(200)] + [(3.4028235e38, float_max), (0.1, -float_max)]
    prefix = struct.pack(">bib", 0, number, 0)
    write(cli, topic, *({"value": prefix + struct.pack("<bbdbf", 0x0A, 8, a, 0x15, b)} for a, b in pairs))
    cli.run("produce", f"{topic}-copy", "-J", stdin=cli.out("consume", topic, *ALL, "-J"))
    assert read(cli, f"{topic}-copy", len(pairs)) == read(cli, topic, len(pairs))


def test_a_record_with_much_larger_json_survives_a_copy(cli, topic):
    write(cli, topic, {"value": struct.pack(">bi", 0, register(cli, topic, "bytes")) + bytes(200_000)})
    cli.run("produce", topic, "-J", stdin=cli.out("consume", topic, *ALL, "-J"))
    original, copy = read(cli, topic, 2)
    assert copy == original


def test_data_that_fits_no_schema(cli, plain, topic):
    number = register(cli, f"{topic}-value", record_of(n="int"))
    said = cli.errors("produce", topic, stdin='{"n":1}\n{"n":"x"}\n{"n":3}\n')
    assert f"line 2: the value does not fit schema {number}: at /n" in said
    undecodable = b"text\n" + b"\0\x7f\0\0\0unknown\n" * 50
    cli.run("produce", topic, "--raw", stdin=undecodable)
    done = cli.run("consume", topic, *ALL)
    assert done.stdout == b'{"n":1}\n' + undecodable
    assert done.stderr.count(b"warning: ") == 1
    assert b"offset 2" in done.stderr
    assert "--registry" in plain.errors("produce", topic, "-J", stdin=cli.out("consume", topic, *ALL, "-J"))
    assert "--registry" in plain.errors("produce", topic, "--value-schema", number)
    assert "--key-separator" in cli.errors("produce", topic, "--key-schema", number)
    assert "schemas list" in cli.errors("produce", f"{topic}-new", "--value-schema", "missing")
    assert f"{topic}-new" not in plain.out("topics", "list")


def test_json_is_read_back_exactly(plain, topic):
    for name in (topic, f"{topic}-copy"):
        plain.run("topics", "create", name, "--partitions", 3)
    samples = [None, b"", b"null", b'{"a": 1}', "Zoë\u2028\r\n".encode(), bytes(range(128)), bytes(range(256))]
    common = {"partition": 2, "timestamp": START_MS, "headers": [("same", sample) for sample in samples]}
    write(plain, topic, *({"key": key, "value": value} | common for key in samples for value in samples))
    dump = "\ufeff" + plain.out("consume", topic, *ALL, "-J").replace("\n", "\r\n\r\n")
    plain.run("produce", f"{topic}-copy", "--json", "--keep-partitions", stdin=dump)
    assert read(plain, f"{topic}-copy", 49, partition=2) == read(plain, topic, 49, partition=2)


def test_json_written_by_hand(plain, topic):
    line = ' { "key" : 7 , "value": {"z": [1.10], "a": "}"}, "headers": {"h": "1"}, "timestamp": "2025-10-09 8:53:20" }'
    plain.run("produce", topic, "-J", stdin=line)
    assert read(plain, topic, 1) == [(b"7", b'{"z": [1.10], "a": "}"}', [("h", b"1")], (1, START_MS))]
    for bad, words in [
        ('{"value": 1', "invalid JSON"),
        ("[1]", "is no object"),
        ('{"key": "k"}', "tombstone"),
        ('{"payload": "v"}', "`payload` is unknown"),
        ('{"value": 1, "value": 2}', "repeated"),
        ('{"value_hex": "abc"}', "two hexadecimal digits"),
        ('{"value": "a", "value_hex": "61"}', "both"),
        ('{"value": 1, "headers": [{"value": "v"}]}', "no key"),
        ('{"value": 1, "timestamp": "soon"}', "is no time"),
    ]:
        said = plain.errors("produce", topic, "-J", stdin=f"\n{bad}")
        assert "line 2: " in said
        assert words in said


def test_only_a_terminal_gets_escapes(cli, plain, topic, tmp_path):
    text, binary = "é\x1b[2J\x9b".encode(), b"\xff\0\n\x1b"
    write(plain, topic, {"key": text, "value": binary, "headers": [("\x07", binary)]})
    words = ("consume", "-t", topic, *ALL, "-f", r"\x1b[1m%k %s %h")
    assert plain.run(*words).stdout == b"\x1b[1m%s %s \x07=%s" % (text, binary, binary)
    assert plain.on_terminal(*words) == "\x1b[1m" + r"é\u{1b}[2J\u{9b} \xff\x00\n\x1b \u{7}=\xff\x00\n\x1b"
    assert r'"key":"é\u001b[2J\u009b"' in plain.on_terminal("consume", topic, *ALL, "-J")
    tool = replace(plain, program=tmp_path / "kafka-console-consumer")
    tool.program.symlink_to(plain.program)
    assert tool.on_terminal("--topic", topic, "--from-beginning", "--max-messages", 1) == r"\xff\x00\n\x1b" + "\n"
    cli.run("produce", topic, "--value-schema", register(cli, topic, "string"), stdin=text)
    assert cli.on_terminal("consume", topic, "-o", 1, "-e") == r'"é\u001b[2J\u009b"' + "\n"


def test_every_option_takes_dates_and_distances(plain, topic):
    for when in ("2025-10-08", START_MS, "-3h", "-1h", "now"):
        plain.run("produce", topic, "--timestamp", when, stdin="v")
    reset = ("groups", "reset-offsets", topic, "-t", topic, "--export")
    for when, offset in [("2025-10-09 10:53:20.000999 +0200", 1), (START_MS + 1, 2), ("-1h30m", 3), ("-9999w", 0)]:
        assert plain.out("consume", topic, "--since", when, "-n", 1, "-f", "%o") == str(offset)
        assert plain.out("consume", topic, "--until", when) == "v\n" * offset
        assert plain.out("offsets", topic, "--time", when) == f"{topic}:0:{offset}\n"
        assert plain.out(*reset, "--to-datetime", when).strip() == f"{topic},0,{offset}"
    for duration in ("2h", "-2h", "PT2H"):
        assert plain.out(*reset, "--by-duration", duration).strip() == f"{topic},0,3"
    for before_1970 in [("--by-duration", "P30000D"), ("--to-datetime", "1969-12-31T23:59:59.999Z")]:
        assert plain.out(*reset, *before_1970).strip() == f"{topic},0,0"
    for command, *options in [("consume", "-e", "--timestamp"), ("produce", "--timestamp"), ("offsets", "--time")]:
        assert f"seconds, write {START_MS}" in plain.errors(command, topic, *options, START_MS // 1000, status=0)
        assert "-1h" in plain.errors(command, topic, *options, "1h", status=2)
    assert "not seconds" in plain.errors(*reset, "--to-datetime", START_MS // 1000, status=2)
    assert "must be later" in plain.errors("consume", topic, "--since", "-1h", "--until", "-2h")


def test_until_ends_every_partition(plain, topic):
    plain.run("topics", "create", topic, "--partitions", 40)
    # Partitions end before, within and after the range.
    hours = [(partition, hour) for partition in range(40) for hour in range(partition)]
    write(plain, topic, *({"partition": at, "timestamp": START_MS + hour * HOUR_MS} for at, hour in hours))
    rows = plain.rows("consume", topic, "--since", START_MS + 5 * HOUR_MS, "--until", START_MS + 20 * HOUR_MS)
    assert sorted((row["partition"], row["offset"]) for row in rows) == [it for it in hours if 5 <= it[1] < 20]
    end_ms = int(time.time() * 1000) + 1000
    assert len(plain.rows("consume", topic, "--until", end_ms)) == len(hours)
    assert time.time() * 1000 >= end_ms


def test_positional_topics_and_hints(plain, tmp_path):
    file = tmp_path / "lines"
    file.write_text("a\n")
    assert "has been created" in plain.errors("produce", "orders", file, status=0)
    assert not plain.errors("produce", file, "-", "-t", "orders", stdin="b", status=0)
    assert "Did you mean orders?" in plain.errors("produce", "ordrs", status=0)
    done = plain.run("consume", "orders", "ordrs", *ALL)
    assert (done.stdout, done.stderr) == (b"a\na\nb\n", b"")
    for more in ([], ["-g", "new"]):
        assert "--from-beginning" in plain.errors("consume", "orders", "-e", *more, status=0)
    assert not plain.errors("consume", "orders", "-e", "-o", "latest", status=0)
