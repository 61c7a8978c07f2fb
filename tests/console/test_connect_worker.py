"""The Connect pages in front of real workers."""

from contextlib import ExitStack, contextmanager

import pytest

from console.connect_site import console_for
from harness.connect import Worker
from harness.waiting import until, until_equal

SINK = "org.apache.kafka.connect.file.FileStreamSinkConnector"


@contextmanager
def running_worker(site, directory, group):
    topics = {f"{it}_storage_topic": f"{group}-{it}" for it in ("config", "offset", "status")}
    partitions = {"offset_storage_partitions": 1, "status_storage_partitions": 1}
    worker = Worker(directory, site.broker.address, group_id=group, **topics, **partitions)
    try:
        yield worker.start()
    finally:
        worker.kill()


def add_sink(worker, name, topic, file, tasks=1):
    """Its tasks fail as long as the file's folder is missing."""
    config = {"connector.class": SINK, "topics": topic, "file": str(file), "tasks.max": str(tasks)}
    worker.ask("POST", "/connectors", {"name": name, "config": config})
    await_tasks(worker, name, *["FAILED"] * tasks)


def await_tasks(worker, name, *states):
    def current():
        found = worker.ask("GET", "/connectors?expand=status").get(name)
        return found and tuple(task["state"] for task in found["status"]["tasks"])

    until_equal(current, states)


@pytest.mark.full_only
def test_a_failed_sink_is_found_restarted_paused_and_resumed(site, new_tab, topic, tmp_path):
    name, file = "orders to <b>file?", tmp_path / "confidential" / "out"
    site.produce(topic, [{"value": "first"}])
    with (
        running_worker(site, tmp_path / "worker", "one-worker") as worker,
        console_for(site, tmp_path, "--connect", f"main=http://127.0.0.1:{worker.port}") as url,
    ):
        add_sink(worker, name, topic, file, tasks=2)
        assert "confidential" in str(worker.ask("GET", "/connectors?expand=status"))
        tab = new_tab(url).log_in()
        tab.follow("Connect")
        tab.sees("With failures1")
        tab.follow("main")
        tab.sees("2 failed", "tr.failed")
        tab.follow(name)
        tab.sees("java.nio.file.NoSuchFileException: [hidden]")
        tab.sees("at org.apache.kafka.connect.file.FileStreamSinkTask.start(")
        assert "confidential" not in tab.page.content()

        def press(button, *states, row=""):
            tab.submit(button, row)
            await_tasks(worker, name, *states)
            tab.page.reload()

        file.parent.mkdir()
        press("Restart task", "FAILED", "RUNNING", row="Task 1")
        until("the record is copied", lambda: "first" in file.read_text())
        press("Pause", "FAILED", "PAUSED")
        press("Resume", "FAILED", "RUNNING")
        tab.follow("Group and lag")
        tab.sees(f"connect-{name}", "h1")
        tab.page.go_back()
        tab.submit("Restart failed")
        tab.sees("Tasks running2 of 2")
        file.parent.rename(tmp_path / "moved")
        press("Restart", "FAILED", "FAILED")
        file.parent.mkdir()
        tab.open("/connect/cluster", cluster="main")
        press("Restart all failed", "RUNNING", "RUNNING")
        worker.kill()
        tab.page.reload()
        tab.sees("cannot be reached")


@pytest.mark.full_only
def test_a_restart_through_a_follower_reaches_only_its_connector(site, new_tab, topic, tmp_path):
    names, file = ["a;b", "a?b", "a b", "a#b", "a.é+"], tmp_path / "missing" / "out"
    with ExitStack() as stack:
        leader = stack.enter_context(running_worker(site, tmp_path / "leader", "two-workers"))
        # With some of these names, a connector gets no tasks if it begins on a follower.
        for name in ["a", "%61", "a/b", *names]:
            add_sink(leader, name, topic, file)
        follower = stack.enter_context(running_worker(site, tmp_path / "follower", "two-workers"))
        addresses = [f"127.0.0.1:{it.port}" for it in (follower, leader)]

        def moved_tasks():
            tasks = [it["status"]["tasks"][0] for it in follower.ask("GET", "/connectors?expand=status").values()]
            return [task["state"] for task in tasks if task["worker_id"] == addresses[0]]

        until_equal(moved_tasks, ["FAILED"] * 4)
        file.parent.mkdir()
        urls = ",".join(f"http://{it}" for it in addresses)
        tab = new_tab(stack.enter_context(console_for(site, tmp_path, "--connect", f"main={urls}"))).log_in()
        tab.open("/connect/connector", cluster="main", connector="a/b")
        tab.sees("NoSuchFileException: [hidden]")
        tab.open("/connect/connector", cluster="main", connector="%61")
        tab.refused("Restart failed", "the characters in the connector's name")
        for name in names:
            tab.open("/connect/connector", cluster="main", connector=name)
            tab.submit("Restart failed")
            await_tasks(leader, name, "RUNNING")
        await_tasks(leader, "a", "FAILED")
        follower.kill()
        tab.open("/connect/cluster", cluster="main")
        tab.sees("8 of 8")
