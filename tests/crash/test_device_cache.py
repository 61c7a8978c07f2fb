"""The real losses of power take the device's cache, so they would find a missing flush."""

import os

import pytest

from crash.power import Machine

# The kernel may happen to write a cache back just before a loss.
LOSSES_MAX = 3


def survives_loss(machine, name):
    path = machine.outside(machine.mount_point / name)
    with path.open("wb", buffering=0) as file:
        file.write(b"synced")
        os.fsync(file.fileno())
    machine.shut_down()
    machine.boot()
    return path.exists() and path.read_bytes() == b"synced"


@pytest.fixture
def machine(tmp_path):
    machine = Machine(tmp_path / "disk", "ext4")
    yield machine
    machine.unmount()


def test_an_fsync_without_a_flush_of_the_device_is_lost(machine):
    machine.mount_options += ",nobarrier"
    assert survives_loss(machine, "before the option takes effect")
    assert not all(survives_loss(machine, f"unflushed {loss}") for loss in range(LOSSES_MAX))
