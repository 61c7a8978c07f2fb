"""`corelane setup` without a service. install/test_install.py has the package's part."""

import shlex
import shutil
from pathlib import Path

import pytest

from cluster.test_forming import await_values, corelane, create, refusal, write
from harness.broker import free_port
from harness.forming import Machine, Machines
from harness.waiting import until


class Installed(Machine):
    """A node that starts only from its settings file, which is like the package's and was saved on Windows."""

    def __init__(self, machines: Machines):
        host = f"127.0.0.{len(machines.all) + 2}"
        super().__init__(machines.directory / host, host)
        machines.all.append(self)
        self.file = machines.directory / f"{host} node.properties"
        self.identity = Path(f"{self.file}.identity")
        settings = {"listeners": f"PLAINTEXT://localhost:{self.port}", "log.dirs": self.directory}
        self.file.write_text("".join(f"{name}={value}\r\n" for name, value in settings.items()), "utf-8-sig")
        self.file.chmod(0o640)

    def command(self) -> list[str]:
        return [str(self.binary), "start", "--cores", "1", "--config", str(self.file), *self.flags]

    def setup(self, *flags: object, status: int = 0) -> str:
        before = self.file.read_bytes()
        ended = corelane("setup", "--config", self.file, *flags)
        assert ended.returncode == status, ended
        assert status == 0 or self.file.read_bytes() == before
        return ended.stdout + ended.stderr

    def refused_start(self, *flags: str) -> str:
        ended = corelane(*self.command()[1:], *flags)
        assert ended.returncode == 1, ended
        return ended.stderr


def names(directory: Path) -> set[str]:
    return {path.name for path in directory.iterdir()} - {".lock"}


@pytest.mark.full_only
def test_three_members_and_a_lost_disk(machines):
    first, second, third = (Installed(machines) for _ in range(3))
    assert f"corelane start --config '{first.file}'" in first.setup("--cluster", first.host)
    first.start()
    first.setup("--cluster", first.host)
    assert first.file.stat().st_mode & 0o777 == 0o640

    second.start()
    assert "in use" in second.setup(*second.joining_flags(first), status=1)
    second.stop()
    before = names(second.directory)
    assert "no join file" in second.setup("--join", first.controller_address, "--join-file", first.file, status=1)
    # Both get the id 2 here, and the later one takes another at its start.
    for node in (second, third):
        assert "corelane cluster balance" in node.setup(*node.joining_flags(first))
    assert names(Path(f"{second.directory}.unused-1")) == before
    second.start()
    third.start()
    first.await_voters(3)
    assert "node.id=3" in third.identity.read_text()
    assert create(first.address, "kept") == 3
    write(first.address, "kept", b"the record")

    third.stop()
    shutil.rmtree(third.directory)
    joining = third.joining_flags(first)
    assert "--replace 3" in third.refused_start()
    for flags in (joining, third.founding_flags()):
        assert "--replace 3" in third.setup(*flags, status=1)
    assert not third.directory.exists()
    assert "those of node 3" in third.setup(*joining, "--replace", 2, status=1)
    new = Installed(machines)
    assert "no such node" in new.setup(*new.joining_flags(first), "--replace", 9, status=1)
    third.setup(*joining, "--replace", 3)
    third.start()
    until("the new node votes", lambda: first.voters() == [1, 2, 3])
    until("it has the record", lambda: b"the record" in (third.directory / f"kept-0/{0:020}.log").read_bytes())


@pytest.mark.full_only
def test_a_running_node_is_not_replaced(machines):
    first, *_ = machines.form()
    new = Installed(machines)
    assert "node 3 runs on" in new.setup(*new.joining_flags(first), "--replace", 3, status=1)
    assert first.voters() == [1, 2, 3]


def test_a_member_from_start_refuses_an_empty_disk(machines, tmp_path):
    node = Installed(machines)
    assert "not a member" in node.setup(status=1)
    node.found()
    node.stop()
    node.directory.rename(tmp_path / "unmounted")
    assert "--replace 1" in node.refused_start(*node.founding_flags())
    node.identity.write_text("damaged")
    assert "Check that its disk is mounted" in node.refused_start()
    (tmp_path / "unmounted").rename(node.directory)
    node.setup()
    assert "node.id=1" in node.identity.read_text()


def test_a_member_without_a_settings_file_refuses_an_empty_disk(machines, tmp_path, monkeypatch):
    monkeypatch.delenv("XDG_STATE_HOME")
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    node = machines.add()
    for _ in range(2):
        node.found()
        node.stop()
        shutil.rmtree(node.directory)
        (record,) = (tmp_path / "home/.local/state/corelane").iterdir()
        listeners = f"--override=listeners=PLAINTEXT://{node.address}"
        said = refusal(node, listeners, f"--override=log.dirs={node.directory}/")
        assert "no longer has the data of node 1" in said and f"remove {record}" in said
        assert not node.directory.exists()
    assert node.output().count("--cluster begins a new cluster") == 1
    record.unlink()
    node.start()
    node.stop()
    assert not record.exists()

    monkeypatch.setenv("HOME", str(node.directory))
    node.found()
    assert "Set XDG_STATE_HOME" in node.output() and ".local" not in names(node.directory)


def test_the_printed_advice_joins_a_node_and_gives_a_bundle_its_metrics(machines, tmp_path, monkeypatch):
    first, second = Installed(machines), Installed(machines)
    monkeypatch.chdir(tmp_path)
    first.file = first.file.rename("my node.properties")
    (line,) = (it for it in first.setup("--cluster", first.host).splitlines() if "--join " in it)
    first.start()

    (tmp_path / "other").mkdir()
    monkeypatch.chdir(tmp_path / "other")
    second.file = second.file.rename(first.file)
    shutil.copy(first.join_file, ".")
    joined = corelane(*shlex.split(line)[1:])
    assert joined.returncode == 0, joined
    with second.file.open("a") as file:
        file.write(f"corelane.admin.address=localhost:{free_port()}\n")
    second.start()
    said = corelane("bundle", "--interval-ms", 0, "-o", "bundle", "-b", f"127.0.0.1:{second.port}").stderr
    assert "node 1: metrics: corelane.admin.address is not set; add corelane.admin.address=localhost:" in said
    assert "corelane_info{" in Path("bundle").read_text()


def test_a_node_keeps_its_topics_and_gets_a_disk(machines, tmp_path):
    node, other = Installed(machines), Installed(machines)
    other.setup("--cluster", other.host)
    node.start()
    local = f"localhost:{node.port}"
    create(local, "old")
    write(local, "old", b"one")
    assert "old-0" in node.setup(*node.joining_flags(other), status=1)
    node.stop()
    node.setup("--cluster", node.host)
    node.start()

    (tmp_path / "used/photos").mkdir(parents=True)
    for directory, said in [
        (tmp_path / "used", "is not empty"),
        (tmp_path / "a,b", "commas"),
        (tmp_path / "unmounted/data", "mount the disk"),
        (node.directory / "inner", "overlaps"),
        (other.directory, "has data of node 1"),
    ]:
        assert said in node.setup("--add-disk", directory, status=1)
    disk, before = tmp_path / "disque \\ n\u00b02", node.file.read_bytes()
    assert "corelane cluster restart" in node.setup("--add-disk", disk)
    # An interrupted run has formatted the disk, and has not listed it.
    node.file.write_bytes(before)
    node.setup("--add-disk", disk)
    assert "already" in node.setup("--add-disk", disk)
    node.stop()
    node.start()
    assert corelane("topics", "create", "new", "-p", 4, "-b", node.address).returncode == 0
    until("the disk has a partition", lambda: list(disk.glob("new-*")))
    await_values(node.address, "old", {b"one"})
