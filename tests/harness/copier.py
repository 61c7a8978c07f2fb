"""clients/java/Copier.java: a job as people run it for weeks, which copies a topic in transactions.

It is Kafka's own client, since librdkafka waits without end for the coordinator of a group that was on a broker that
has left the cluster (confluentinc/librdkafka#5511).
"""

import subprocess
import time
from pathlib import Path

from harness.drivers import Java

STALL_SECONDS_MAX = 120


class Program(Java):
    main_class = "Copier"


class Copier:
    """The job, as a test sees it. `properties`: a file with how brokers want to be reached, if that is not plain."""

    def __init__(
        self, address: str, source: str, target: str, directory: Path, transaction_records: int = 50,
        properties: Path | None = None,
    ):
        self._output = directory / f"{source}-copier.output"
        with open(self._output, "wb") as output:
            self._process = subprocess.Popen(
                [*Program.program(), address, source, target, str(transaction_records), *filter(None, [properties])],
                stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT, start_new_session=True,
            )

    @property
    def copied(self) -> int:
        """Records so far. The job must be alive."""
        assert self._process.poll() is None, f"the job has ended: {self.told()}"
        whole_lines = self._output.read_text().rpartition("\n")[0].splitlines()
        return next((int(line) for line in reversed(whole_lines) if line.isdecimal()), 0)

    def told(self) -> str:
        """The last that it printed."""
        return self._output.read_text()[-2_000:]

    def finish(self, wanted: int) -> None:
        """Returns once so many records were copied in all. A backlog may take long, but the job must not stall."""
        furthest = -1
        deadline = 0.0
        while (copied := self.copied) < wanted:
            if copied > furthest:
                furthest = copied
                deadline = time.monotonic() + STALL_SECONDS_MAX
            assert time.monotonic() < deadline, f"{copied} of {wanted} records copied: {self.told()}"
            time.sleep(0.05)
        self.end()

    def end(self) -> None:
        self._process.kill()
        self._process.wait()
