"""Tab completes names in real shells on a terminal, and each name reaches the command as one unchanged word."""

import contextlib
import os
import pty
import select
import socket
import subprocess

import pytest

from harness.broker import Corelane
from harness.waiting import until_equal

SHELLS = {
    "bash": ("bash --noprofile --rcfile .zshrc -i", "source <(corelane completions bash); PS1=ready"),
    "zsh": ("zsh -d -i", "autoload compinit; compinit -u; bindkey -e; source <(corelane completions zsh); PS1=ready"),
    "fish": ("fish -i", "corelane completions fish | source; function fish_prompt; echo ready; end"),
}
ODD_GROUP = """odd $(echo x) `echo y`; *'"\\ a:b=c!"""


@pytest.fixture(scope="module")
def home(module_brokers, tmp_path_factory):
    """The environment of a user who has a profile `staging` for a broker with many topics and a few groups."""
    broker = module_brokers.create("corelane-1", **{"offsets.topic.num.partitions": 1}).start()
    folder = tmp_path_factory.mktemp("home")
    (folder / "corelane").symlink_to(Corelane.binary.resolve())
    (folder / "client.properties").write_text(f"bootstrap.servers={broker.address}")
    (folder / ".config/fish").mkdir(parents=True)
    # Without this folder, fish starts a job that reads all manual pages.
    (folder / ".local/share/fish/generated_completions").mkdir(parents=True)
    variables = {"HOME": str(folder), "PATH": f"{folder}:{os.environ['PATH']}", "TERM": "dumb", "AT": broker.address}
    groups = [ODD_GROUP, "team:billing", "team:bill\x1b[2J"]
    for words in (
        ["profile", "create", "staging", "-b", broker.address],
        ["topics", "create", "orders", "invoices", *(f"topic-{number}" for number in range(100))],
        ["groups", "reset-offsets", *groups, "-t", "orders", "--to-earliest", "--execute"],
    ):
        subprocess.run(["corelane", *words], env=variables, check=True, capture_output=True)
    return folder, variables


def completed(home, shell, typed):
    """Types a line and Tab, and returns the last word that the command would get."""
    (folder, variables), (command, setup) = home, SHELLS[shell]
    (folder / (".config/fish/config.fish" if shell == "fish" else ".zshrc")).write_text(setup)
    ours, its = pty.openpty()
    line = ["setsid", "--ctty", *command.split()]
    process = subprocess.Popen(line, stdin=its, stdout=its, stderr=its, cwd=folder, env=variables)
    os.close(its)
    # Ctrl-A goes to the start of the line, and Ctrl-E to its end.
    screen, keys = b"", f"corelane {typed}\t\x01printf '%s\\n' \x05 >words; exit\n".encode()
    try:
        # Reading fails once the shell has ended.
        with contextlib.suppress(OSError):
            while True:
                assert select.select([ours], [], [], 60)[0], screen
                screen += os.read(ours, 4096)
                if keys and b"ready" in screen:
                    keys = keys[os.write(ours, keys) :]
    finally:
        process.kill()
        process.wait()
        os.close(ours)
    return (folder / "words").read_text().splitlines()[-1]


@pytest.mark.parametrize("shell", SHELLS)
def test_tab_completes_commands_and_names(home, shell):
    for typed, expected in [
        ("group reset-o", "reset-offsets"),
        ("topics create x --part", "--partitions"),
        ("produce --codec zs", "zstd"),
        ("--profile st", "staging"),
        ("topics list --command-config cli", "client.properties"),
        ("-b $AT topic describe invoices ord", "orders"),
        ("consume --command-config ~/client.properties --topic=orders,inv", "--topic=orders,invoices"),
        ("groups describe team:bi", "team:billing"),
        ("consume -g od", ODD_GROUP),
    ]:
        # Completion gives up on a slow broker.
        until_equal(lambda typed=typed: completed(home, shell, typed), expected)


@pytest.mark.full_only
@pytest.mark.parametrize("shell", SHELLS)
@pytest.mark.parametrize("typed", ["'od", '"od', "odd\\ "])
def test_a_quoted_beginning_is_completed(home, shell, typed):
    until_equal(lambda: completed(home, shell, f"groups describe {typed}"), ODD_GROUP)


def test_a_silent_broker_does_not_hold_the_prompt(home):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        typed = f"-b 127.0.0.1:{silent.getsockname()[1]} --request-timeout-ms 999999999 topics describe ord"
        assert completed(home, "bash", typed) == "ord"
