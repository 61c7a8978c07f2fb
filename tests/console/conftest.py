"""One browser, one cluster and one logged-in tab for all tests of the console."""

import pytest

from console.browser import Tab, chromium
from console.site import running
from harness.topics import create_topic


def pytest_generate_tests(metafunc):
    if "site" in metafunc.fixturenames:
        option = metafunc.config.option
        kinds = option.broker or ["corelane-2", *(["kafka"] if option.reference else [])]
        metafunc.parametrize("site", kinds, indirect=True, scope="package")


@pytest.fixture(scope="package")
def browser():
    with chromium() as browser:
        yield browser


@pytest.fixture(scope="package")
def site(request, tmp_path_factory):
    with running(request.param, tmp_path_factory.mktemp("console")) as site:
        yield site


@pytest.fixture(scope="package")
def admin_tab(browser, site):
    tab = Tab(browser, site.url).log_in()
    yield tab
    tab.page.close()


@pytest.fixture
def tab(admin_tab):
    admin_tab.problems.clear()
    admin_tab.confirms = True
    yield admin_tab
    assert admin_tab.problems == []


@pytest.fixture
def new_tab(browser):
    """Opens a tab in which nobody is logged in."""
    tabs = []

    def open_tab(url):
        tabs.append(Tab(browser, url))
        return tabs[-1]

    yield open_tab
    for tab in tabs:
        tab.page.close()
        assert tab.problems == []


@pytest.fixture
def only_full(full):
    if not full:
        pytest.skip("with --full")


@pytest.fixture
def topic(topic, site):
    """An empty topic with three partitions."""
    create_topic(site.broker, topic, 3)
    return topic
