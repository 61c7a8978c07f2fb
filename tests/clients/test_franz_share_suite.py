"""Do franz-go's own tests of share groups pass? They come with its module."""

import os
import subprocess

import pytest

from harness.newest_kafka import QUICK_GROUPS
from harness.paths import TESTS

REFERENCE = "kafka-4.4"
BROKER_SETTINGS = QUICK_GROUPS
CORE_DIRECT = True
CASES = ["TestShareGroup", "TestShareGroupETL", "TestShareGroupAckOnClose", "TestShareGroupOffsetsAdmin"]


@pytest.mark.full_only
@pytest.mark.parametrize("case", CASES)
def test_own_test_passes(broker, case):
    command = ["go", "test", "-v", "-vet=off", "-count=1", f"-run=^{case}$", "github.com/twmb/franz-go/pkg/kgo"]
    environment = os.environ | {"KGO_SEEDS": broker.address, "KGO_TEST_RF": "1", "KGO_TEST_RECORDS": "100000"}
    module = TESTS / "clients" / "go"
    done = subprocess.run(command, cwd=module, env=environment, capture_output=True, text=True, check=False)
    # They skip themselves on a broker without share groups.
    assert f"--- PASS: {case} " in done.stdout, done.stdout[-6000:] + done.stderr
