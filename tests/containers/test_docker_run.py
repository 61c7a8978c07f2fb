"""`docker run` and `podman run`: the commands of the image, and where their data go."""

import re
import shlex

import pytest

from containers.usage import ONE, READY, VOLUME, end, read, start_broker, write
from harness.engine import PROGRAMS, execute
from harness.paths import REPOSITORY
from harness.waiting import until
from harness.web import Registry, console_login

PAGE = (REPOSITORY / "docs" / "reference" / "container.md").read_text().replace("\\\n", "")
LISTENERS = "--override listeners=PLAINTEXT://:9092 --override advertised.listeners=PLAINTEXT://localhost:9092"
RUNS = {
    "default": f"{VOLUME} corelane",
    "io_uring": f"{VOLUME} --security-opt=seccomp=unconfined corelane",
    "confined": f"{VOLUME} --user=12345 --read-only --cap-drop=ALL --cpus=0.5 corelane",
    "own start": f"{VOLUME} corelane corelane start {LISTENERS}",
    "dev": f"{VOLUME} corelane start --dev {LISTENERS}",
    "file": f"{VOLUME} corelane kafka-server-start.sh /dev/null {LISTENERS}",
    "bitnami's volume": f"--volume=corelane:/bitnami/kafka corelane start {LISTENERS}",
    "volume at the home": f"--volume=corelane:/var/lib/kafka corelane start {LISTENERS}",
}


@pytest.mark.parametrize("run", RUNS)
def test_the_next_container_has_the_records(engine, run):
    for count, signal, code in [(500, "TERM", 0), (1_000, "KILL", 137), (1_500, "INT", 0)]:
        broker = start_broker(engine, *RUNS[run].split())
        write(ONE, range(count - 500, count))
        assert read(ONE) == list(range(count))
        assert end(engine, broker, signal) == code
        engine.docker("rm", "--volumes", broker)


def test_the_steps_of_the_manual_move_data_into_the_volume(engine):
    beside = "--override=log.dirs=/var/lib/kafka/.local/share/corelane"
    old = start_broker(engine, *RUNS["own start"].split(), beside)
    write(ONE, range(100))
    (steps,) = re.findall(r"^    docker stop .*?\n\n", PAGE, re.MULTILINE | re.DOTALL)
    execute("bash", "-eo", "pipefail", "-c", steps.replace("CONTAINER", old))
    start_broker(engine, *RUNS["own start"].split())
    assert read(ONE) == list(range(100))


def test_the_name_of_the_program_may_be_left_out(engine):
    def printed(*command: str) -> str:
        return engine.docker("run", "--rm", "corelane", *command).stdout

    assert printed("--version").startswith("corelane ")
    commands = re.findall(r"^  ([a-z][a-z-]+)  ", printed("corelane", "--help"), re.MULTILINE)
    assert len(commands) > 20
    assert printed("bash", "-c", 'type -P "$@" || true', "-", *commands).split() == ["/usr/bin/groups"]
    assert "corelane groups" in printed("groups", "--help")


def test_the_command_of_the_manual_serves_console_and_registry(engine):
    (command,) = re.findall(r"^    docker run (.*CONSOLE_ADDRESS.*)", PAGE, re.MULTILINE)
    broker = engine.start(*shlex.split(command))
    engine.until_logged(broker, READY)
    (password,) = until("a password", lambda: re.findall(r"with the password (\S+)", engine.logs(broker)))
    write(ONE, range(1))
    console_login(Registry("http://localhost:8080"), "admin", password)
    assert Registry("http://localhost:8081").call("GET /subjects") == []


def test_podman(engine, image_archive):
    engine.podman("load", "--input", image_archive)
    groups = ("--cgroups=no-conmon", f"--cgroup-parent={engine.control_group}")
    # Podman's own limits may be above those that this process is allowed.
    flags = ("--pull=never", "--network=host", "--ulimit=nofile=20000:20000", "--ulimit=nproc=4096:4096", *groups)
    for count in (500, 1_000):
        engine.podman("run", "--detach", "--name=broker", *flags, VOLUME, "corelane")
        try:
            until("the broker is ready", lambda: READY in engine.podman("logs", "broker").stdout)
            write(ONE, range(count - 500, count))
            assert read(ONE) == list(range(count))
            assert "seccomp profile (with Podman" in engine.podman("logs", "broker").stderr
            engine.podman("stop", "--time=60", "broker")
            assert engine.podman("wait", "broker").stdout == "0\n"
        finally:
            engine.podman("rm", "--force", "broker")


def test_containerd_imports_both_names(engine, image_archive):
    images = (PROGRAMS / "bin" / "ctr", "--address=/run/docker/containerd/containerd.sock", "--namespace=own", "images")
    execute(*engine.inside, *images, "import", "--no-unpack", image_archive)
    names = execute(*engine.inside, *images, "list", "--quiet").stdout.split()
    assert names == [f"docker.io/library/corelane:{tag}" for tag in (image_archive.name.split("_")[1], "latest")]
