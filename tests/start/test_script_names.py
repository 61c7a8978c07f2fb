"""`corelane kafka-home` makes every script of Kafka's bin folder, and each works or says what to use."""

import re
import subprocess

from harness.broker import Corelane
from harness.paths import REPOSITORY
from harness.toolbox import classes


def run(*command, **how):
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False, **how)


def test_every_script_has_help_or_advice_and_is_in_the_manual(tmp_path):
    run(Corelane.binary, "kafka-home", tmp_path)
    names = {script.stem for script in tmp_path.glob("bin/*.sh")}
    assert names > set(classes())
    assert names <= set(re.findall(r"[\w-]+", (REPOSITORY / "docs/reference/kafka-tools.md").read_text()))
    for name in names:
        done = run(tmp_path / "bin" / name, "--help")
        said = done.stdout + done.stderr
        if name.startswith("zookeeper-server-"):
            assert done.returncode == 0 and "bin/kafka-server-" in done.stdout
        elif not re.search("Usage: (kafka-|corelane start)", said):
            assert done.returncode == 1 and "Use " in done.stderr, f"{name}: {said}"
        assert ("streams-and-connect.md" in said) == bool(re.match("connect-|kafka-mirror", name))


def test_a_second_run_mends_links_and_replaces_no_file(tmp_path):
    run(Corelane.binary, "kafka-home", tmp_path)
    settings, script = tmp_path / "config/server.properties", tmp_path / "bin/kafka-topics.sh"
    settings.write_text("mine")
    script.unlink()
    script.symlink_to(tmp_path / "moved/corelane")
    assert f"Kept {settings}" in run(Corelane.binary, "kafka-home", tmp_path).stdout
    assert settings.read_text() == "mine" and script.samefile(Corelane.binary)
    script.unlink()
    script.write_text("Kafka's")
    refused = run(Corelane.binary, "kafka-home", tmp_path)
    assert refused.returncode == 1 and "no link to corelane" in refused.stderr and script.read_text() == "Kafka's"


def test_a_command_for_another_zookeeper_is_only_printed(tmp_path):
    run(Corelane.binary, "kafka-home", tmp_path)
    arguments = ("--zookeeper=localhost:2181/other", "--user", "it's $me", "--add-config", "SCRAM-SHA-256=[password=x]")
    done = run("bin/kafka-configs.sh", *arguments, cwd=tmp_path)
    assert done.returncode == 1
    assert done.stderr.splitlines()[-1] == (
        r"    bin/kafka-configs.sh --bootstrap-server localhost:9092 --user 'it'\''s $me' "
        "--add-config SCRAM-SHA-256=..."
    )
