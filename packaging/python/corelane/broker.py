"""A broker as a child process, with a temporary directory and free ports."""

import json
import os
import subprocess
import tempfile
import time
from collections.abc import Mapping
from importlib import metadata
from pathlib import Path

READY_SECONDS_MAX = 120
STOP_SECONDS_MAX = 60
POLL_SECONDS = 0.002
LOG_BYTES_MAX = 16 * 1024


class BrokerError(RuntimeError):
    """The broker did not start, or ended before it was stopped."""


class Broker:
    """Starts a broker, and returns when it is ready. It runs until `stop`, or until this process ends.

    with Broker({"num.partitions": 3}) as broker:
        producer = Producer({"bootstrap.servers": broker.bootstrap_servers})
    """

    def __init__(self, settings: Mapping[str, object] | None = None) -> None:
        command = [str(program_path()), "start", "--dev", "--temporary", "--port", "0", "--stop-with-parent"]
        command += [f"--override={name}={_setting_text(value)}" for name, value in (settings or {}).items()]
        self._log_file = tempfile.TemporaryFile()  # noqa: SIM115
        self._final_log = ""
        with tempfile.TemporaryDirectory(prefix="corelane-ready-") as folder:
            ready_file = Path(folder, "ready.json")
            self._process = subprocess.Popen(
                [*command, "--ready-file", str(ready_file)],
                stdin=subprocess.DEVNULL,
                stdout=self._log_file,
                stderr=self._log_file,
                # The broker misses Ctrl-C, so other fixtures can still use it in their teardown.
                start_new_session=True,
            )
            try:
                self._wait_for(ready_file)
                addresses = json.loads(ready_file.read_bytes())
            except BaseException:
                self._end()
                raise
        self.bootstrap_servers: str = addresses["bootstrap_servers"]
        self.registry_url: str = addresses["registry_url"]
        self.console_url: str = addresses["console_url"]
        self.console_user: str = addresses["console_user"]
        self.console_password: str = addresses["console_password"]
        self.pid = self._process.pid

    def __enter__(self) -> Broker:
        return self

    def __exit__(self, *exception: object) -> None:
        self.stop()

    def __repr__(self) -> str:
        return f"<corelane.Broker at {getattr(self, 'bootstrap_servers', 'no address')}>"

    def log(self) -> str:
        """The end of the broker's output."""
        if self._log_file.closed:
            return self._final_log
        # The broker shares the file position, so it must not move.
        descriptor = self._log_file.fileno()
        start = max(0, os.fstat(descriptor).st_size - LOG_BYTES_MAX)
        return os.pread(descriptor, LOG_BYTES_MAX, start).decode(errors="replace")

    def stop(self) -> None:
        """Stops the broker, which deletes its data. A second call does nothing."""
        if not self._log_file.closed and (status := self._end()) != 0:
            raise BrokerError(f"corelane ended with status {status}:\n{self.log()}")

    def _wait_for(self, ready_file: Path) -> None:
        deadline = time.monotonic() + READY_SECONDS_MAX
        while not ready_file.exists():
            if self._process.poll() is not None:
                raise BrokerError(f"corelane did not start (status {self._process.returncode}):\n{self.log()}")
            if time.monotonic() > deadline:
                raise BrokerError(f"corelane was not ready after {READY_SECONDS_MAX} s:\n{self.log()}")
            time.sleep(POLL_SECONDS)

    def _end(self) -> int:
        self._process.terminate()
        try:
            self._process.wait(STOP_SECONDS_MAX)
        except subprocess.TimeoutExpired:
            self._process.kill()
        self._final_log = self.log()
        self._log_file.close()
        return self._process.wait()


def program_path() -> Path:
    """The program that was installed with this package. It need not be in the PATH."""
    recorded = [Path(file.locate()) for file in metadata.files("corelane") or [] if file.name == "corelane"]
    # `pip install --target` puts it beside the package, and records a wrong path.
    for path in [Path(__file__).parent.parent / "bin" / "corelane", *recorded]:
        if path.is_file():
            return path.resolve()
    raise BrokerError("the program corelane is missing from this Python environment; install the wheel again")


def _setting_text(value: object) -> str:
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, (list, tuple)):
        return ",".join(map(_setting_text, value))
    return "" if value is None else str(value)
