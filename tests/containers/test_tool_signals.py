"""A tool in a container of its own is process 1. Ctrl-C and `docker stop` end it all the same."""

from signal import SIGINT, SIGTERM

import pytest

from containers.usage import ONE, end, start_broker, write
from harness.waiting import until

CONSUMER = f"kafka-console-consumer.sh --bootstrap-server {ONE} --topic numbers --from-beginning"
PRODUCER = "kafka-producer-perf-test.sh --topic load --num-records 100000 --record-size 1 --throughput 10"
NUMBER = 4711


@pytest.mark.parametrize("signal", [SIGINT, SIGTERM], ids=["INT", "TERM"])
def test_a_signal_ends_each_tool(engine, signal):
    broker = start_broker(engine, "corelane")
    write(ONE, range(NUMBER, NUMBER + 1))

    def start(command: str) -> str:
        return engine.start("--interactive", "--tty", f"--network=container:{broker}", "corelane", *command.split())

    for command, text, code in [
        (CONSUMER, str(NUMBER), 128 + signal),
        ("corelane consume --topic numbers --from-beginning", str(NUMBER), 128 + signal),
        (f"{PRODUCER} --producer-props bootstrap.servers={ONE}", "records sent", 128 + signal),
        (f"{CONSUMER} --group readers", str(NUMBER), 0),
        ("corelane console", "http://", 0),
        ("corelane cluster local --port 19092", "19092", 0),
    ]:
        tool = start(command)
        engine.until_logged(tool, text)
        assert end(engine, tool, signal.name) == code, command

    probe = start("cub kafka-ready -b 127.0.0.1:1 1 600")
    until("the probe asks", lambda: "api-versions" in engine.docker("exec", probe, "ps").stdout)
    assert end(engine, probe, signal.name) == 128 + signal


def test_a_second_signal_ends_a_broker_at_once(engine):
    broker = start_broker(engine, "corelane")
    # Both wait until the broker runs again. The lower number is delivered first.
    for signal in ("STOP", "INT", "TERM"):
        engine.docker("kill", "--signal", signal, broker)
    assert end(engine, broker, "CONT") == 128 + SIGTERM
