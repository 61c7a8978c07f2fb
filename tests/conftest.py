"""Fixtures and options of every test here; README.md says how to run them."""

import errno
import gc
import os
import re
import shutil
import signal
import uuid
from pathlib import Path

import pytest
from xdist.scheduler import LoadScopeScheduling

from harness.broker import KINDS, Broker, Corelane
from harness.drivers import CLIENTS, OLD_CLIENTS, Client
from harness.java import QUICK_START
from harness.machine import SmallDisk, without_io_uring
from harness.newest_kafka import NewestToolbox
from harness.paths import WORK
from harness.released import needs_build, program_of
from harness.secured import SECURED, WAYS
from harness.tiers import (
    CONTROLLER_KINDS, CORELANE_KINDS, alternate_shards, default_cases, has_chosen_broker, has_chosen_controller, matches,
)
from harness.toolbox import Toolbox

# Their failed assertions then show the values.
pytest.register_assert_rewrite("clients.group_tool_scenarios", "crash.power_load", "tiered.ledger")


def pytest_addoption(parser):
    parser.addoption("--full", action="store_true", help="every cycle and combination, not only the default ones")
    parser.addoption("--smoke", choices=["only", "omit"], help="run only the cases with the mark smoke, or only the others")
    parser.addoption("--reference", action="store_true", help="run against Apache Kafka as well")
    parser.addoption("--without-io-uring", action="store_true", help="forbid it to the brokers, as container engines do")
    parser.addoption("--security", choices=WAYS, help="have clients use a listener with TLS, and with such logins")
    parser.addoption("--broker", action="append", choices=KINDS, help="run against these brokers only")
    parser.addoption("--controller", choices=CONTROLLER_KINDS, help="run clusters under this controller only")


def pytest_configure(config):
    os.environ.setdefault("KAFKA_JAVA_OPTIONS", " ".join(("-XX:-UseG1GC", *QUICK_START)))
    # The developer's own profiles and client variables must not reach the commands under test.
    for name in list(os.environ):
        if re.match("CORELANE_(PROFILE$|BOOTSTRAP_|SECURITY_|SASL_|SSL_|SCHEMA_REGISTRY_|BASIC_AUTH_)", name):
            del os.environ[name]
    os.environ["CORELANE_PROFILES_DIR"] = str(WORK / "no-profiles")
    # A shell starts a background job with SIGINT ignored. Children inherit that, but not a handler.
    if signal.getsignal(signal.SIGINT) == signal.SIG_IGN:
        signal.signal(signal.SIGINT, lambda *_: None)
    if config.option.without_io_uring:
        Broker.in_child = staticmethod(without_io_uring(errno.EPERM))
    if config.option.security:
        SECURED.way = WAYS[config.option.security]
    if not config.option.basetemp:
        (WORK / "tmp").mkdir(parents=True, exist_ok=True)
        config.option.basetemp = str(WORK / "tmp" / str(os.getpid()))


def pytest_collection_finish():
    # Thousands of collected tests live until the end. The garbage collector need not visit them again and again.
    gc.freeze()


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item):
    # Members record their data directories there, and a later test may get the same path.
    os.environ["XDG_STATE_HOME"] = str(Path(item.config.option.basetemp, "state", uuid.uuid4().hex).absolute())


def pytest_sessionfinish(session, exitstatus):
    # Data of a failed run stays for inspection; that of earlier runs with the same process id is overwritten.
    if exitstatus == 0:
        shutil.rmtree(session.config.option.basetemp, ignore_errors=True)


def broker_kinds(config) -> list[str]:
    if config.option.broker:
        return config.option.broker
    return CORELANE_KINDS + (["kafka"] if config.option.reference else [])


def pytest_generate_tests(metafunc):
    if "broker_kind" in metafunc.fixturenames:
        kinds = broker_kinds(metafunc.config)
        # Tests of what Kafka 4 dropped name an older release as their reference.
        reference = getattr(metafunc.module, "REFERENCE", "kafka")
        kinds = [reference if kind == "kafka" else kind for kind in kinds]
        if not getattr(metafunc.module, "ASKS_KAFKA", True):
            kinds = [kind for kind in kinds if kind != reference]
        # Whole stories of clients are told on core-direct listeners as well.
        if getattr(metafunc.module, "CORE_DIRECT", False) and metafunc.config.option.full:
            kinds = [*kinds, "direct-2"]
        if metafunc.definition.get_closest_marker("many_shards") and not metafunc.config.option.broker:
            kinds = [*kinds, "corelane-16"]
        metafunc.parametrize("broker_kind", kinds, scope="session")
    if "controller_kind" in metafunc.fixturenames:
        # Every test gets both in the same order, because pytest groups tests by the position of a value.
        metafunc.parametrize("controller_kind", CONTROLLER_KINDS, ids="under-{}".format, scope="session")
    if "client" in metafunc.fixturenames:
        metafunc.parametrize("client", CLIENTS, indirect=True, scope="session")
    if "admin" in metafunc.fixturenames:
        admins = [name for name, kind in CLIENTS.items() if hasattr(kind, "create_topic")]
        metafunc.parametrize("admin", admins, indirect=True, scope="session")


def pytest_itemcollected(item):
    if item.nodeid.startswith(("cluster/", "controller/")):
        item.add_marker("cluster")
    builds_release = any(map(needs_build, item.fixturenames))
    if builds_release or "only_full" in item.fixturenames or item.nodeid.startswith("containers/"):
        item.add_marker("full_only")
    # Two shards do all that one does, and more.
    if item.nodeid.startswith("protocol/"):
        item.add_marker(pytest.mark.default_cases(broker_kind=["corelane-2"]))


def pytest_collection_modifyitems(config, items):
    """Without --full, deselects the repetitions; see harness/tiers.py."""
    option = config.option
    chosen = [item for item in items if has_chosen_controller(item, option.controller, option.full)]
    chosen = [item for item in chosen if has_chosen_broker(item)]
    if not (option.full or option.broker):
        # Parts of `tests/run --full` use these options, and need every client.
        needs_all = option.security or option.without_io_uring or option.reference
        chosen = alternate_shards(chosen if needs_all else default_cases(chosen))
    if option.smoke:
        chosen = [item for item in chosen if matches(item, "smoke") == (option.smoke == "only")]
    kept = set(chosen)
    config.hook.pytest_deselected(items=[item for item in items if item not in kept])
    items[:] = [item for item in items if item in kept]


class ByBroker(LoadScopeScheduling):
    """With several workers, the tests of a file on one kind of broker go to the same one: they share the broker. Those of
    cluster/ share a cluster with other files."""

    def _split_scope(self, nodeid: str) -> str:
        file, _, test = nodeid.partition("::")
        case = test.partition("[")[2]
        if file.startswith("cluster/") and (cluster := re.search(r"(?<!under-)(mixed|corelane|reference)", case)):
            return f"cluster {cluster[0]} {'under-kafka' in case}"
        if file in ("growth/test_apis.py", "growth/test_routes.py"):
            return "large node"
        kind = re.search(rf"\[({'|'.join(sorted(KINDS, reverse=True))})", test)
        # What Kafka prints is played once for all.
        return file if kind is None or file.endswith("test_kafka_tools_diff.py") else f"{file} {kind[1]}"


def pytest_xdist_make_scheduler(config, log):
    return ByBroker(config, log)


@pytest.fixture(scope="session")
def full(request) -> bool:
    return request.config.option.full


@pytest.fixture(scope="session")
def format_5_program(full) -> Path:
    """The last release, from which a rolling upgrade is promised."""
    return program_of("format_5_program", full)


@pytest.fixture(scope="session")
def released_program(full) -> Path:
    """The release of data format 4."""
    return program_of("released_program", full)


@pytest.fixture(scope="session")
def format_3_program(full) -> Path:
    """A release without the journal, ordered queues, maintenance and the totals of metadata."""
    return program_of("format_3_program", full)


class Brokers:
    """Starts brokers for one module or test and ends them with it."""

    def __init__(self, base):
        self.base = base
        self.started: list[Broker] = []
        self.shared: dict[str, Broker] = {}

    def share(self, kind: str, **settings) -> Broker:
        """The one broker of a kind that a module's tests share, in whatever order pytest asks for its kinds."""
        if kind not in self.shared:
            self.shared[kind] = self.create(kind, **settings).start()
        return self.shared[kind]

    def create(self, kind: str, **settings) -> Broker:
        """A broker on a new folder, not yet started."""
        broker = KINDS[kind](self.base / f"broker-{len(self.started)}" / "data", settings)
        if isinstance(broker, Corelane):
            assert broker.binary.exists(), f"{broker.binary} is missing: cargo build --profile wide"
        # Some tests give their brokers other listeners.
        if SECURED.way is not None and "listeners" not in broker.settings:
            SECURED.add_listener(broker, SECURED.way)
        self.started.append(broker)
        return broker

    def end(self) -> None:
        problems = []
        for broker in self.started:
            try:
                broker.end()
            except AssertionError as problem:
                problems.append(str(problem))
        assert not problems, "\n".join(problems)


def pytest_runtest_logreport(report):
    """What failed is said at once, as well as at the end: a run can take an hour."""
    if report.failed:
        print(f"\n{report.nodeid} failed:\n{report.longreprtext[-4_000:]}", flush=True)


def pytest_terminal_summary(terminalreporter):
    """Measurements of different brokers side by side. A test records each as ("table", (title, row, column, number)). The
    largest number for a row and a column is shown."""
    tables: dict[str, dict[str, dict[str, float]]] = {}
    for report in terminalreporter.getreports("passed"):
        for title, row, column, number in [value for name, value in report.user_properties if name == "table"]:
            numbers = tables.setdefault(title, {}).setdefault(row, {})
            numbers[column] = max(number, numbers.get(column, number))
    for title, rows in tables.items():
        columns = sorted({column for row in rows.values() for column in row})
        terminalreporter.section(title)
        terminalreporter.line(" " * 30 + "".join(f"{column:>12}" for column in columns))
        for name, row in rows.items():
            terminalreporter.line(f"{name:30}" + "".join(f"{row.get(column, float('nan')):12.1f}" for column in columns))


@pytest.fixture(scope="module")
def module_brokers(tmp_path_factory, request):
    brokers = Brokers(tmp_path_factory.mktemp(request.module.__name__))
    yield brokers
    brokers.end()


@pytest.fixture
def brokers(tmp_path):
    """For tests that start, stop and kill brokers themselves."""
    brokers = Brokers(tmp_path)
    yield brokers
    brokers.end()


@pytest.fixture(scope="module")
def broker_of_module(module_brokers, broker_kind, request):
    return module_brokers.share(broker_kind, **getattr(request.module, "BROKER_SETTINGS", {}))


@pytest.fixture
def broker(broker_of_module):
    """A running broker, shared by the tests of a module; a test that ends it fails, and the next finds it running."""
    if not broker_of_module.is_alive():
        broker_of_module.process = None
        broker_of_module.start()
    yield broker_of_module
    assert broker_of_module.is_alive(), f"the broker died:\n{broker_of_module.output_tail()}"


class Clients:
    """Each client program is started once, when the first test asks for it, and again after one that it did not survive."""

    def __init__(self):
        self.running: dict[str, Client] = {}

    def __getitem__(self, name: str) -> Client:
        if name not in self.running or not self.running[name].is_alive():
            self.running[name] = (CLIENTS | OLD_CLIENTS)[name]()
        return self.running[name]


@pytest.fixture
def small_disk(tmp_path):
    """Makes a disk of so many bytes, which goes with the test."""
    disks = []

    def make(size_bytes):
        disks.append(SmallDisk(tmp_path / "disk", size_bytes))
        return disks[-1]

    yield make
    for disk in disks:
        disk.unmount()


@pytest.fixture(scope="session")
def clients():
    clients = Clients()
    yield clients
    for client in clients.running.values():
        client.close()


@pytest.fixture(scope="module")
def toolbox():
    """Kafka's tools in one Java VM. It ends with the brokers of its module: clients that tools have not closed (those of
    kafka-transactions) would go on asking for these, many times a second each, beside every later test."""
    toolbox = Toolbox()
    yield toolbox
    toolbox.close()


@pytest.fixture(scope="module")
def newest_toolbox():
    """The tools of Kafka 4.4.0."""
    toolbox = NewestToolbox()
    yield toolbox
    toolbox.close()


@pytest.fixture(scope="session")
def client(clients, request) -> Client:
    return clients[request.param]


@pytest.fixture(scope="session")
def admin(clients, request) -> Client:
    return clients[request.param]


@pytest.fixture
def topic(request) -> str:
    """A topic name of this test's own."""
    safe = "".join(letter if letter.isalnum() else "-" for letter in request.node.name)
    return f"{safe[:200]}-{os.urandom(4).hex()}"
