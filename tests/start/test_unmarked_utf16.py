"""A file in UTF-16 without a byte order mark is refused with its name and that cause, by each reader of files."""

import socket
import subprocess

import pytest

from harness.broker import Corelane

CAUSE = "it seems to be UTF-16 without a byte order mark; save it as UTF-8"
# No reader accepts this text, so a command that decodes it ends at once too.
TEXT = "a=\\u\r\n"
START = "start --cores 1 --override listeners=PLAINTEXT://127.0.0.1:0 --override log.dirs={data}"
COMMANDS = {
    "settings": START + " --config {file}",
    "join-file": "start --cores 1 --override log.dirs={data} --host 127.0.0.1 --join {address} --join-file {file}",
    "client-settings": "topics list -b {address} --command-config {file}",
    "trust-store": "topics list -b {address} --command-config {tls}",
    "workload": "perf run -b {address} {file}",
    "schema": "schemas register --registry http://{address} t-value {file}",
}


def refusal(*words: str) -> str:
    ended = subprocess.run([Corelane.binary, *words], capture_output=True, text=True, timeout=60, check=False)
    assert ended.returncode == 1, ended.stderr
    return ended.stderr


@pytest.mark.parametrize("encoding", ["utf-16-le", "utf-16-be"])
@pytest.mark.parametrize("command", COMMANDS.values(), ids=COMMANDS.keys())
def test_the_error_names_the_file_and_the_cause(tmp_path, command, encoding):
    file = tmp_path / "unmarked"
    file.write_text(TEXT, encoding=encoding)
    tls = tmp_path / "tls.properties"
    tls.write_text(f"security.protocol=SSL\nssl.truststore.type=PEM\nssl.truststore.location={file}\n")
    with socket.socket() as refusing:
        refusing.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{refusing.getsockname()[1]}"
        words = [word.format(file=file, tls=tls, data=tmp_path / "data", address=address) for word in command.split()]
        said = refusal(*words)
    assert str(file) in said and CAUSE in said, said


def test_files_of_records_are_refused_too(brokers, tmp_path):
    broker = brokers.create("corelane-1").start()
    target = ["-b", f"127.0.0.1:{broker.port}", "--topic", "t"]
    subprocess.run([Corelane.binary, "topics", "create", "t", *target[:2]], timeout=60, check=True)
    file = tmp_path / "unmarked"
    file.write_text(TEXT, encoding="utf-16-le")
    for said in (
        refusal("produce", *target, "--json", str(file)),
        refusal("perf", "producer", *target, "--num-records", "1", "--payload-file", str(file)),
    ):
        assert CAUSE in said, said


@pytest.mark.parametrize(
    ("content", "line"),
    [("node.id=1\n".encode("utf-32"), 1), (b"node.id=1\n" + "num.partitions=2\r\n".encode("utf-16"), 2)],
    ids=["utf-32", "appended-utf-16"],
)
def test_settings_in_another_wide_encoding_are_not_ignored(tmp_path, content, line):
    file = tmp_path / "wide"
    file.write_bytes(content)
    said = refusal(*START.format(data=tmp_path / "data").split(), "--config", str(file))
    assert f"{file}:{line}" in said and "NUL characters" in said, said
