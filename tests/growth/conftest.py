import pytest

from growth.node import LargeNode


@pytest.fixture(scope="package")
def built_node(tmp_path_factory):
    node = LargeNode(tmp_path_factory.mktemp("growth"))
    try:
        node.build()
        yield node
    finally:
        if node.process:
            node.kill()


@pytest.fixture
def node(built_node):
    """The node with the large state, whatever earlier tests have done to it."""
    built_node.repair()
    return built_node
