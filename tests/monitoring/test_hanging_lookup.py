"""Does a scrape succeed while the disk does not answer for the age of a group's lag?"""

import fcntl
import signal
import time

from harness.batch import small
from harness.broker import free_port
from harness.monitoring import scraped
from harness.session import Session
from harness.topics import create_topic
from harness.waiting import until
from monitoring.test_many_series import commit

LAG = 'kafka_consumergroup_lag_sum{consumergroup="g",topic="t"}'
AGE = 'corelane_consumergroup_lag_seconds{consumergroup="g",topic="t"}'


def test_only_the_age_is_missing(brokers):
    port = free_port()
    broker = brokers.create("corelane-1", **{"corelane.admin.address": f"127.0.0.1:{port}"}).start()
    create_topic(broker, "t", segment_ms=1000)
    with Session(broker.address) as session:
        for age_ms in (10_000, 5_000, 0):
            assert session.produce("t", small(b"a", b"b", base_timestamp=int(time.time() * 1000) - age_ms)).error == 0
    broker.stop()
    with Session(broker.start().address) as session:
        commit(session, "g", "t")
    with open(broker.directory / f"t-0/{0:020}.log") as segment:
        # A lease holds up each other open of the file. Its default signal would end this process.
        fcntl.fcntl(segment, fcntl.F_SETSIG, signal.SIGURG)
        fcntl.fcntl(segment, fcntl.F_SETLEASE, fcntl.F_WRLCK)
        page = scraped(port)
        assert page[LAG] == 5 and AGE not in page
    until("the age is back", lambda: scraped(port).get(AGE, 0) >= 10)
