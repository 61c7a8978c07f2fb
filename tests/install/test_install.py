"""A package and `cargo install` give a program that works outside the checkout, for a user with an empty home."""

import os
import shutil
import socket
import subprocess
from pathlib import Path

import pytest

from harness.broker import Corelane
from harness.forming import Machines
from harness.machine import own_mounts
from harness.paths import REPOSITORY
from install.release import assert_notices

# Without symbols the program has about 50 MB.
PROGRAM_BYTES_MAX = 70_000_000


def run(*command, **how) -> str:
    done = subprocess.run([*map(str, command)], check=False, capture_output=True, text=True, **how)
    assert done.returncode == 0, f"{command}:\n{done.stdout}{done.stderr}"
    return done.stdout


@pytest.fixture
def machine(tmp_path):
    """What goes before a command to run it on a copy of this machine. Changes to the copy are gone afterwards."""
    if os.getuid() != 0:
        pytest.skip("only root can install a package")
    root = tmp_path / "machine"
    root.mkdir()
    script = """
        mount -t tmpfs none "$1" && mkdir "$1/up" "$1/work" "$1/merged" &&
        mount -t overlay -o "lowerdir=/,upperdir=$1/up,workdir=$1/work" none "$1/merged" &&
        mount -t proc none "$1/merged/proc" && mount -t tmpfs none "$1/merged/run" &&
        mount --rbind /dev "$1/merged/dev" && mount --rbind /sys "$1/merged/sys" &&
        echo mounted && exec sleep infinity
    """
    holder = subprocess.Popen([*own_mounts(), "sh", "-c", script, "sh", root], stdout=subprocess.PIPE, text=True)
    try:
        assert holder.stdout.readline() == "mounted\n"
        yield ["nsenter", "--target", str(holder.pid), "--mount", "--", "chroot", str(root / "merged")]
    finally:
        holder.kill()
        holder.wait()


def put(machine, path, mode, content: bytes) -> None:
    subprocess.run([*machine, "sh", "-c", 'cat >"$1" && chmod "$2" "$1"', "sh", path, mode], input=content, check=True)


def as_user(machine, user: str) -> list[str]:
    """What goes before a command of that user, who has nothing in the environment but an empty home."""
    run(*machine, "install", "--directory", f"--owner={user}", "/empty")
    ids = [f"--reuid={user}", f"--regid={run(*machine, 'id', '--group', user).strip()}", "--clear-groups"]
    return [*machine, "setpriv", *ids, "env", "--ignore-environment", "HOME=/empty"]


def check_main_job(broker) -> None:
    """A record can be written, and read again after a restart."""
    broker.start()
    run("kcat", "-b", broker.address, "-P", "-t", "greetings", input="hello\n")
    broker.stop()
    broker.start()
    assert run("kcat", "-b", broker.address, "-C", "-t", "greetings", "-o", "beginning", "-e", "-q") == "hello\n"
    broker.stop()


def before(package: str, folder: Path) -> Path:
    """The same package under the version before all others."""
    earlier = folder / "earlier.deb"
    shutil.copy(package, earlier)
    (control,) = (name for name in run("ar", "t", earlier).split() if name.startswith("control.tar"))
    run("ar", "x", earlier, control, cwd=folder)
    files = folder / "control"
    files.mkdir()
    run("tar", "--extract", "--file", folder / control, "--directory", files)
    run("sed", "--in-place", "s/^Version: .*/Version: 0~before/", files / "control")
    run("tar", "--create", "--auto-compress", "--file", folder / control, "--directory", files, ".")
    run("ar", "r", earlier, control, cwd=folder)
    return earlier


# systemd does not run in the copy of the machine. This notes what it is asked for.
SYSTEMCTL = b"""#!/bin/sh
echo "$@" >>/asked
case "$*" in *is-enabled*) echo enabled ;; esac
"""


def asked(machine) -> list[str]:
    """What systemd was asked to do with the service since the last call."""
    lines = run(*machine, "sh", "-c", "cat /asked; rm /asked").splitlines()
    actions = (word for line in lines if "corelane.service" in line for word in line.split())
    return [word for word in actions if word in ("start", "stop", "restart")]


def test_the_package(machine, brokers, tmp_path):
    """Installed, started as its service starts it, upgraded, and removed."""
    quick = os.environ | {"DPKG_DEB_COMPRESSOR_TYPE": "gzip", "DPKG_DEB_COMPRESSOR_LEVEL": "1"}
    package = run(REPOSITORY / "packaging" / "deb", tmp_path, Corelane.binary, env=quick).strip()
    put(machine, "/corelane.deb", "644", Path(package).read_bytes())
    put(machine, "/earlier.deb", "644", before(package, tmp_path).read_bytes())
    run(*machine, "rm", "--force", "/usr/bin/systemctl", "/usr/sbin/policy-rc.d")
    put(machine, "/usr/bin/systemctl", "755", SYSTEMCTL)
    run(*machine, "mkdir", "--parents", "/run/systemd/system")

    run(*machine, "dpkg", "--install", "/earlier.deb")
    assert asked(machine) == ["restart"]
    # Small systems tell dpkg to omit documents, so this looks into the package.
    run("dpkg-deb", "--extract", package, tmp_path / "contents")
    assert_notices(lambda name: (tmp_path / "contents/usr/share/doc/corelane" / name).read_text())
    assert (tmp_path / "contents/usr/share/doc/corelane/docs/start/cluster.md").is_file()
    unit = run(*machine, "cat", "/lib/systemd/system/corelane.service")
    service = dict(line.split("=", 1) for line in unit.splitlines() if "=" in line)
    if shutil.which("systemd-analyze"):
        verified = [*machine, "systemd-analyze", "verify", "--man=no", "/lib/systemd/system/corelane.service"]
        said = subprocess.run(verified, check=False, capture_output=True, text=True)
        assert said.returncode == 0 and "corelane" not in said.stderr, said.stderr
    broker = brokers.create("corelane-1")
    run(*machine, "sed", "--in-place", f"s/localhost:9092/localhost:{broker.port}/", "/etc/corelane/server.properties")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.settimeout(60)
        manager.bind(f"\0corelane-test-{os.getpid()}")
        assert service["Type"] == "notify"
        variable = f"NOTIFY_SOCKET=@corelane-test-{os.getpid()}"
        line = [*as_user(machine, service["User"]), variable, *service["ExecStart"].split()]
        broker.command = lambda: line
        check_main_job(broker)
        assert manager.recv(100) == b"READY=1"

    run(*machine, "dpkg", "--install", "/corelane.deb")
    assert asked(machine) == ["restart"], "it runs until the new program is there"
    broker.start()
    assert run("kcat", "-b", broker.address, "-C", "-t", "greetings", "-o", "beginning", "-e", "-q") == "hello\n"
    broker.stop()

    member = f"process.roles=broker\nnode.id=1\ncontroller.quorum.voters=2@localhost:{broker.port}\n"
    settings = run(*machine, "cat", "/etc/corelane/server.properties") + member + "controller.listener.names=C\n"
    put(machine, "/etc/corelane/server.properties", "644", settings.encode())
    assert run(*line, "--check-settings").startswith("node 1 of cluster ")
    assert "corelane cluster restart" in run(*machine, "dpkg", "--install", "/corelane.deb")
    assert asked(machine) == ["start"], "a member of a cluster keeps running"

    assert "greetings-0" in run(*machine, "ls", "/var/lib/corelane")
    run(*machine, "dpkg", "--remove", "corelane")
    assert asked(machine) == ["stop"]
    run(*machine, "dpkg", "--purge", "corelane")
    left = run(*machine, "sh", "-c", "ls -d /usr/bin/corelane /etc/corelane /var/lib/corelane 2>/dev/null || true")
    assert left.split() == ["/var/lib/corelane"], "the records stay"


def test_setup_makes_the_service_a_member(machine, tmp_path):
    """The data directory is a mount point, and the test starts the node in systemd's place."""
    debian, data, settings = REPOSITORY / "packaging/debian", "/var/lib/corelane", "/etc/corelane/server.properties"
    run(*machine, "rm", "--force", "/usr/bin/systemctl")
    run(*machine, "mkdir", "--parents", "/run/systemd/system", "/etc/corelane", "/lib/systemd/system", data)
    run(*machine, "mount", "-t", "tmpfs", "none", data)
    put(machine, "/usr/bin/systemctl", "755", SYSTEMCTL)
    put(machine, "/usr/bin/corelane", "755", Corelane.binary.read_bytes())
    put(machine, "/lib/systemd/system/corelane.service", "644", (debian / "corelane.service").read_bytes())
    run(*machine, "adduser", "--system", "--group", "--no-create-home", "corelane")
    setup = [*machine, "sh", "-c", 'umask 077 && exec /usr/bin/corelane setup "$@"', "sh"]
    with Machines(tmp_path) as machines:
        (first,), node = machines.form(1), machines.add()
        put(machine, settings, "644", (debian / "server.properties").read_bytes().replace(b"9092", b"%d" % node.port))
        put(machine, "/join.key", "600", first.join_file.read_bytes())
        program = [*as_user(machine, "corelane"), "/usr/bin/corelane"]
        node.command = lambda: [*program, "start", "--cores", "1", "--config", settings]
        node.start().stop()
        joining = ["--join", first.controller_address, "--join-file", "/join.key", "--host", node.host]
        assert b"as root" in subprocess.run([*program, "setup", *joining], check=False, capture_output=True).stderr
        run(*machine, "chown", "root", f"{data}/.lock")

        assert "Node 2 runs" in run(*setup, *joining)
        assert asked(machine)[-2:] == ["stop", "start"]
        assert "meta.properties" in run(*machine, "ls", f"{data}.unused-1")
        node.start()
        assert f"PLAINTEXT on {node.address}" in node.output() and "sudo" not in node.output()
        run(*setup, "--add-disk", "/disk 2")
        assert "bind corelane.service /disk 2" in run(*machine, "cat", "/asked")
        assert asked(machine) == []
        drop_in = "/etc/systemd/system/corelane.service.d/corelane-setup.conf"
        assert 'ReadWritePaths="-/disk 2"' in run(*machine, "cat", drop_in)
        node.stop()
        assert run(*machine, "find", data, "/disk 2", "!", "-user", "corelane") == ""

        run(*machine, "rmdir", "/run/systemd/system")
        printed = next(line for line in run(*setup, *joining).splitlines() if "corelane start" in line)
        node.command = lambda: [*machine, "env", "PATH=/usr/bin", *printed.split()]
        node.start().stop()
        run(*machine, "umount", data)
        assert b"--replace 2" in subprocess.run(node.command(), check=False, capture_output=True, timeout=120).stderr


@pytest.mark.full_only
def test_cargo_install(machine, brokers, tmp_path):
    run("git", "clone", "--bare", "--quiet", REPOSITORY, tmp_path / "corelane.git")
    source = ["--git", f"file://{tmp_path}/corelane.git"]
    run("cargo", "install", "--locked", "--quiet", *source, "--root", tmp_path, "corelane", cwd="/")
    (program,) = (tmp_path / "bin").iterdir()
    assert program.name == "corelane" and program.stat().st_size < PROGRAM_BYTES_MAX
    assert ".debug_" not in run("readelf", "--section-headers", "--wide", program)
    put(machine, "/usr/local/bin/corelane", "755", program.read_bytes())
    broker = brokers.create("corelane-1")
    listeners = f"listeners=PLAINTEXT://localhost:{broker.port}"
    line = [*as_user(machine, "nobody"), "/usr/local/bin/corelane", "start", "--override", listeners]
    broker.command = lambda: line
    check_main_job(broker)
    assert "greetings-0" in run(*machine, "ls", "/empty/.local/share/corelane")
