"""Two clusters take turns, each with its own address and login, and share one report."""

import html
import itertools
import re
import subprocess

import pytest

from harness.broker import Corelane
from harness.perf_run import QUICK_GROUPS, Observer
from harness.secured import PASSWORD, SECURED, WAYS

pytestmark = pytest.mark.in_turn


@pytest.fixture(scope="module")
def first(module_brokers):
    return module_brokers.create("corelane-1", **QUICK_GROUPS).start()


@pytest.fixture(scope="module")
def second(module_brokers, broker_kind):
    """It also has a listener with TLS and SCRAM."""
    broker = module_brokers.create(broker_kind, **QUICK_GROUPS)
    SECURED.add_listener(broker, WAYS["scram"])
    return broker.start()


@pytest.fixture
def login(second):
    address, security = SECURED.reach(second.address)
    return {"bootstrap.servers": address, **security["java"]}


@pytest.fixture
def login_file(login, tmp_path):
    path = tmp_path / "login.properties"
    path.write_text("".join(f"{name}={value}\n" for name, value in login.items()))
    return path


def await_clean(perf, *brokers):
    for broker in brokers:
        Observer(broker.address, perf.prefix).await_clean()


@pytest.mark.full_only
def test_two_addresses_take_turns_and_share_a_report(first, second, perf, tmp_path):
    a, b, title = "<script>a</script>", "b&<img src=x>", "</title><iframe>"
    clusters = ["-b", first.address, "--beside", second.address, f"--names={a},{b}"]
    run = perf.start(perf.workload(name=title), *clusters, "--duration=2s", "--step-duration=1s", "--json")
    results = run.results()
    assert [result["cluster"] for result in results] == [a, b]
    for result in results:
        assert [step["rate"] for step in result["steps"]] == [25, 50, 75]
        [trial] = result["measured"]
        assert (trial["seconds"], trial["acknowledged"] + trial["unsent"], trial["lost"]) == (2, 200, 0)
    starts = sorted(trial["started_unix_ms"] for result in results for trial in result["steps"] + result["measured"])
    assert all(later - earlier >= 1_000 for earlier, later in itertools.pairwise(starts))
    assert re.findall(f"({a}|{b}) at 100 records/s, round", run.errors) == [a, b, b, a]

    [report] = tmp_path.glob("corelane-perf-*.html")
    assert report.name in run.errors
    page = report.read_text()
    sections = dict(part.split("</h2>") for part in page.split("<h2>")[1:])
    for heading in ("Latency against rate", "Latency by percentile", "Latency over time", "Rate over time"):
        assert "<polyline" in sections[heading]
    assert not re.search("<script|<img|<iframe|<link|NaN", page)
    assert all(text in html.unescape(page) for text in (a, b, title, first.address, second.address))
    await_clean(perf, first, second)


def test_two_profiles_are_warmed_and_ctrl_c_keeps_the_report(first, second, login_file, perf, tmp_path):
    for profile in (["plain", "-b", first.address], ["secure", "--from", login_file]):
        subprocess.run([Corelane.binary, "profile", "create", *profile], check=True)
    flags = ["--profile=plain", "--beside=secure", "--warm-up=1s", "--step-duration=10m", "--html=report.html"]
    run = perf.start(perf.workload(), *flags).await_text("plain at ", count=2).interrupt()
    assert re.findall("(plain|secure) at 100 records/s, warm-up", run.errors) == ["plain", "secure"]
    page = (tmp_path / "report.html").read_text()
    assert "The run is incomplete" in page
    assert re.search(r"secure: [1-9]\d* records checked, 0 lost", page)
    assert login_file.read_text().splitlines()[0].partition("=")[2] in page
    assert PASSWORD not in page + run.output + run.errors
    await_clean(perf, first, second)


@pytest.mark.full_only
def test_each_cluster_gets_a_search(first, second, login_file, perf):
    flags = ["--beside-config", login_file, "--find-rate", "--rate=1", "--max-rate=2", "--duration=1s", "--json"]
    results = perf.start(perf.workload(), "-b", first.address, *flags).results()
    assert [(result["capacity"], result["limit"]) for result in results] == [(2, "max-rate")] * 2
    await_clean(perf, first, second)


@pytest.mark.default_cases(flag=["--driver"])
@pytest.mark.parametrize("flag", ["--driver", "--command-config"])
def test_a_file_gives_tls_and_a_login(second, login, login_file, perf, tmp_path, flag):
    file = perf.driver(commonConfig=login) if flag == "--driver" else login_file
    run = perf.start(perf.workload(), flag, file, "--duration=1s", "--html=report.html", "--json")
    run.trial()
    assert run.results()[0]["cluster"] == login["bootstrap.servers"]
    assert PASSWORD not in (tmp_path / "report.html").read_text() + run.output + run.errors
    await_clean(perf, second)


def test_a_wrong_password_for_the_second_cluster_stops_the_run_before_any_load(first, login, login_file, perf):
    login_file.write_text(login_file.read_text().replace(PASSWORD, "mistyped"))
    run = perf.start(perf.workload(), "-b", first.address, "--beside-config", login_file).finish(1)
    assert login["bootstrap.servers"] in run.errors
    assert "records/s" not in run.errors
    await_clean(perf, first)
