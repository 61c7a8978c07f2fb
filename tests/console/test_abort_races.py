"""A producer acts between the console's last check and its abort. A relay holds the request back for that."""

import socket
import threading
from contextlib import ExitStack, suppress
from socketserver import StreamRequestHandler, ThreadingTCPServer

import pytest

from console.site import PASSWORD
from harness.broker import Corelane, free_port
from harness.session import Session, until_ready
from harness.topics import create_topic
from harness.transactor import END_KEEPING, Transactor
from harness.waiting import until_equal
from harness.web import served

INIT_PRODUCER_ID = 22


class Relay(ThreadingTCPServer):
    daemon_threads = True

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Relayed)
        self.address, self.target_port = f"127.0.0.1:{self.server_address[1]}", free_port()
        self.aborts, self.before_abort, self.loses_response = 0, lambda: None, False
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()


class Relayed(StreamRequestHandler):
    server: Relay

    def handle(self):
        target = socket.create_connection(("127.0.0.1", self.server.target_port))
        with suppress(OSError), target, target.makefile("rb") as responses:
            while request := frame(self.rfile):
                if is_abort := int.from_bytes(request[4:6]) == INIT_PRODUCER_ID:
                    self.server.aborts += 1
                    self.server.before_abort()
                target.sendall(request)
                response = frame(responses)
                if is_abort and self.server.loses_response:
                    return
                self.wfile.write(response)


def frame(stream):
    size = stream.read(4)
    return size + stream.read(int.from_bytes(size))


@pytest.fixture
def scene(new_tab, tmp_path):
    """The dialog for the abort of an open transaction is open."""
    with ExitStack() as stack:
        relay, broker = stack.enter_context(Relay()), Corelane(tmp_path / "broker")
        stack.callback(relay.shutdown)
        stack.callback(broker.end)
        broker.settings |= {
            "listeners": f"PLAINTEXT://{broker.address},RELAYED://127.0.0.1:{relay.target_port}",
            "advertised.listeners": f"PLAINTEXT://{broker.address},RELAYED://{relay.address}",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,RELAYED:PLAINTEXT",
            "transaction.state.log.num.partitions": 1,
        }
        create_topic(broker.start(), "paid")
        with Session(broker.address) as session:
            until_ready(lambda: session.call("FindCoordinator", 4, key_type=1, keys=["till"]).coordinators[0])
        producer = Transactor(broker.address, "till")
        producer.add("paid")
        # The second name gives the console another address to try.
        options = ["-b", f"{relay.address},localhost:{relay.server_address[1]}", "--address", "127.0.0.1:0"]
        web = stack.enter_context(served("console", *options, env={"CORELANE_CONSOLE_PASSWORD": PASSWORD}))
        tab = new_tab(web.urls["console"]).log_in()
        tab.open("/transaction", id="till")
        tab.button("Abort transaction").click()
        yield tab, relay, producer
        assert relay.aborts == 1


def commit(producer):
    def state():
        return str(session.call("DescribeTransactions", 0, transactional_ids=[producer.id]))

    producer.end(END_KEEPING, committed=True)
    with Session(producer.coordinator) as session:
        until_equal(lambda: "CompleteCommit" in state(), True)


def test_a_commit_just_before_the_abort_is_not_reported_as_success(scene):
    tab, relay, producer = scene
    relay.before_abort = lambda: commit(producer)
    tab.refused("Abort", "Its producer was fenced all the same")
    with pytest.raises(AssertionError):
        producer.add("paid")


@pytest.mark.full_only
def test_the_notice_admits_that_the_next_transaction_may_be_hit(scene):
    tab, relay, producer = scene
    relay.before_abort = lambda: (commit(producer), producer.add("paid"))
    tab.submit("Abort")
    tab.sees("a later one has begun")


@pytest.mark.full_only
def test_an_abort_whose_response_is_lost_is_not_repeated(scene):
    tab, relay, _ = scene
    relay.loses_response = True
    tab.refused("Abort", "closed the connection")
