"""A setting that a file may no longer have does not stop a start when the metadata log has it.

These are format versions 1, 2 and 4. cluster/test_released_cluster.py has 3, and tiered/test_released_store.py has 5.
"""

import subprocess

import pytest

from directory.test_released import released
from harness.stored_settings import OUTDATED, await_deletion, check_and_delete_settings, store_settings
from start.test_log_directories import refusal

ASKS_KAFKA = False


@pytest.mark.parametrize("archive", ["6f66891", "f55f2ce", "fd7462c5-journal"])
def test_outdated_settings_open_and_can_be_deleted(brokers, archive):
    broker = released(brokers, "corelane-2", archive)
    store_settings(broker.directory)
    check_and_delete_settings(broker.start().address, broker.directory)


def test_configs_alter_deletes_the_settings_that_describe_omits(brokers):
    broker = released(brokers, "corelane-2", "fd7462c5-journal")
    store_settings(broker.directory)
    command = [broker.binary, "configs", "alter", "--broker-defaults", "--delete-config", ",".join(OUTDATED)]
    command += ["-b", broker.start().address]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 0, done.stderr
    assert "note: corelane.append.engine was not set, or was stored without effect." in done.stderr
    await_deletion(broker.directory)


@pytest.mark.parametrize(
    ("name", "value", "error"),
    [
        ("corelane.append.engine", "ring", "corelane.append.engine=ring: must be "),
        ("group.share.session.timeout.ms", 10_000, "group.share.session.timeout.ms: must be from 45000 "),
    ],
)
def test_a_start_refuses_them_among_its_own_settings(brokers, name, value, error):
    assert error in refusal(brokers.create("corelane-1", **{name: value}))
