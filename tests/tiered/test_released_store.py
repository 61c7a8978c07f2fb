"""Do the disks and the object store of data format 5 (commit d5c024a7) open whole?"""

import subprocess
import tarfile

from directory.test_released import RELEASED
from harness.broker import Corelane
from harness.stored_settings import check_and_delete_settings, store_settings
from tiered.logs import LOCAL_START, Log, tiered_settings

# In 12 transactions. The second of every four was aborted.
NUMBERS = range(6000)
COMMITTED = [number for number in NUMBERS if number // 500 % 4 != 1]


def numbers(broker, *options):
    command = [Corelane.binary, "consume", "history", "--from-beginning", "--exit", "-b", broker.address, *options]
    return [int(line) for line in subprocess.check_output(command, text=True, timeout=120).splitlines()]


def test_a_released_tiered_topic_opens_whole(brokers, tmp_path):
    with tarfile.open(RELEASED / "d5c024a7-tiered.tar.xz") as archive:
        archive.extractall(tmp_path / "released", filter="data")
    data = tmp_path / "released" / "data"
    settings = {"log.dirs": f"{data / 'a'},{data / 'b'}", "log.retention.ms": -1}
    broker = brokers.create("corelane-2", **tiered_settings(data / "store") | settings)
    store_settings(data / "a")
    for end in (broker.kill, broker.stop):
        broker.start()
        if end == broker.stop:
            check_and_delete_settings(broker.address, data / "a")
        assert Log(broker, "history", 0).offset(LOCAL_START) > 0
        assert numbers(broker) == list(NUMBERS)
        assert numbers(broker, "--isolation-level", "read_committed") == COMMITTED
        end()
