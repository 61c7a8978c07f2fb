"""Does a write count only if the store has its bytes, and does a short fault cost only one request?"""

import contextlib
import http.client
import re
from collections import Counter

import pytest

from harness.object_stores import S3Mock, Seaweed
from harness.s3_mock import error
from harness.session import Session
from harness.waiting import until
from tiered.ledger import verify
from tiered.logs import LAST_COPIED, LOCAL_START, QUICK_TIERING, Log
from tiered.test_failing_store import status
from tiered.test_stores import produce_large_segment, running

# The first write of each of these is damaged.
WRITES = [r"PUT .*/small-.*\.log", r"PUT .*\.indexes", r"PUT .*\.rsm-manifest", r"PUT .*partNumber=2"]
JOIN = r"POST .*uploadId"


class Faults:
    """A proxy that counts the requests of each pattern, and hands the first few to `fault`."""

    def __init__(self, patterns, fault, times=1):
        self.patterns = patterns
        self.fault = fault
        self.times = times
        self.seen = Counter()
        self.requests = []

    def __call__(self, request, body, answer):
        self.requests.append(request)
        for pattern in self.patterns:
            if re.search(pattern, request):
                self.seen[pattern] += 1
                if self.seen[pattern] <= self.times:
                    return self.fault(body, answer)
        return answer(body)

    def count(self, pattern):
        return sum(bool(re.search(pattern, request)) for request in self.requests)


class SeaweedProxy(S3Mock):
    """Passes each request on, with its signature."""

    def __init__(self, seaweed):
        super().__init__()
        self.port = seaweed.port

    def _answer(self, method, target, headers, body):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)) as connection:
            connection.request(method, target, body, headers)
            response = connection.getresponse()
            kept = ["ETag", "Content-Range", *["Content-Length"] * (method == "HEAD")]
            return response.status, {it: response.headers[it] for it in kept if it in response.headers}, response.read()


def flip_a_bit(body, answer):
    middle = len(body) // 2
    return answer(body[:middle] + bytes([body[middle] ^ 1]) + body[middle + 1 :])


@pytest.mark.default_cases(kind=["seaweed", "no checks and no MD5"])
@pytest.mark.parametrize("kind", ["seaweed", "no checks", "no checks and no MD5"])
def test_a_write_that_is_damaged_on_its_way_is_repeated(kind, tmp_path):
    with contextlib.ExitStack() as stack:
        if kind == "seaweed":
            store = stack.enter_context(Seaweed(tmp_path / "seaweed"))
            proxy = stack.enter_context(SeaweedProxy(store))
        else:
            store = proxy = stack.enter_context(S3Mock())
            store.checks_bodies = False
            store.has_md5_etags = kind == "no checks"
        proxy.proxy = faults = Faults(WRITES, flip_a_bit)
        broker = stack.enter_context(running(tmp_path, proxy.settings()))
        small_log = Log.create(broker, "small")
        end = small_log.fill(2)
        small_log.await_offset(LAST_COPIED, 0)
        assert [faults.seen[pattern] > 1 for pattern in WRITES[:3]] == [True] * 3, faults.seen
        small_log.await_tiered()
        small_log.check(0, end)

        large_log, values = produce_large_segment(broker)
        large_log.await_offset(LOCAL_START, 10)
        assert faults.seen[WRITES[3]] == 2
        if kind == "seaweed":
            # It refuses the damaged part, and its ETags confirm the others. Only the last byte is read.
            assert faults.count("partNumber=1") == 1 and faults.count(r"GET .*/large-.*\.log") <= 1
        assert large_log.read(0, 10) == values


def lose_the_answer(body, answer):
    answer(body)
    raise ConnectionError


@pytest.mark.default_cases(name=["SlowDown", "an error in a 200"])
@pytest.mark.parametrize("name", ["SlowDown", "an error in a 200", "a lost answer", "silence"])
def test_a_short_fault_sends_no_segment_again(name, tmp_path):
    def stay_silent(body, answer):
        until("the broker repeats the request", lambda: faults.count("partNumber=2") > 1)
        raise ConnectionError

    faults = {
        "SlowDown": Faults(["partNumber=2", "PUT .*manifest"], lambda *_: error(503, "SlowDown"), times=4),
        "an error in a 200": Faults([JOIN], lambda *_: error(200, "InternalError")),
        "a lost answer": Faults([JOIN], lose_the_answer),
        "silence": Faults(["partNumber=2"], stay_silent),
    }[name]
    with S3Mock() as store, running(tmp_path, store.settings()) as broker:
        store.proxy = faults
        log, values = produce_large_segment(broker)
        log.await_offset(LOCAL_START, 10)
        assert all(faults.seen[pattern] > faults.times for pattern in faults.patterns), faults.seen
        assert faults.count("partNumber=1") == 1
        assert log.read(0, 10) == values


def test_a_download_that_breaks_off_is_resumed(tmp_path):
    def break_off(body, answer):
        code, headers, contents = answer(body)
        return code, headers | {"Content-Length": str(len(contents))}, contents[:2_000]

    with S3Mock() as store, running(tmp_path, store.settings()) as broker:
        log = Log.create(broker, "t")
        end = log.fill(2)
        log.await_tiered()
        store.proxy = faults = Faults([r"GET .*\.log"], break_off, times=5)
        ranges = []
        answer = store.answer
        store.answer = lambda *request: ranges.append((request[1], request[2].get("range"))) or answer(*request)
        log.check(0, end)
        starts = [int(re.findall(r"\d+", it)[0]) for target, it in ranges if target.endswith(".log")]
        assert starts == [0, 2_000, 4_000, 6_000, 8_000, 10_000], faults.requests


def test_verify_ignores_the_keys_of_other_programs(tmp_path):
    with S3Mock() as store, running(tmp_path, store.settings()) as broker:
        log = Log.create(broker, "t")
        log.fill(2)
        log.await_tiered()
        store.objects |= dict.fromkeys(["logs//2027-01-05.txt", "a/../b", "/first.log", "tab\t.log"], b"foreign")
        assert verify(broker.address, QUICK_TIERING | store.settings()) == (0, [])


@pytest.mark.full_only
@pytest.mark.parametrize(("denied", "title"), [("DELETE", "Deletions from"), (r"GET .*/0{20}-", "Reads from")])
def test_successful_requests_hide_no_denied_ones(denied, title, tmp_path):
    """The finding takes a minute."""
    with S3Mock() as store, running(tmp_path, store.settings()) as broker:
        old, busy = Log.create(broker, "old"), Log.create(broker, "busy")
        for log in (old, busy):
            log.fill(3)
            log.await_tiered()
        store.proxy = faults = Faults([denied], lambda *_: error(403, "AccessDenied"), times=10**9)
        busy.alter(retention_bytes=50_000)

        def report():
            busy.fill(1)
            with Session(broker.address) as session:
                session.fetch(old.topic, 0, max_wait_ms=500, min_bytes=1)
            return status(broker)

        found = until("the finding is there", lambda: f"{title} the remote store fail" in (it := report()) and it, 150)
        assert "AccessDenied" in found and found.count("remote_store_failing") == 1
        faults.times = 0
        until("the finding has ended", lambda: "remote_store_failing" not in report())
