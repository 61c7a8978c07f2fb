"""`corelane start --port` on a single node."""

from harness.broker import Corelane
from harness.session import Session


def test_a_plain_start_listens_on_the_port_and_only_on_localhost(tmp_path):
    broker = Corelane(tmp_path / "data")
    port = broker.address.rpartition(":")[2]
    flags = ["--port", port, "--cores", "1", f"--override=log.dirs={broker.directory}"]
    broker.command = lambda: [str(Corelane.binary), "start", *flags]
    try:
        with Session(broker.start().address) as session:
            [own] = session.call("Metadata", 9, topics=[]).brokers
        assert (own.host, own.port) == ("localhost", int(port))
        assert "other machines" not in broker.output_tail()
    finally:
        broker.end()
