"""Every route of the console and the registry keeps the rule of rule.py."""

from dataclasses import replace
from functools import partial

import pytest

from growth.documents import Text, growths
from growth.routes import console_fields, registry_routes
from growth.rule import MIB, SMALL, expect_none, judge
from growth.samples import CONSOLE_FIELDS, console_samples, registry_samples
from growth.web import CONSOLE_ROUTES, Case, site_for

# The console's largest response, an export. The servers have no budget for a whole request.
BUDGET_BYTES = 32 * MIB

# The plain request of every other route succeeds.
REFUSED = {
    "GET /load": "the console runs outside a broker",
    "POST /transactions/hanging": "no transaction hangs",
    "POST /transaction/abort": "the transaction has another producer",
    "POST /replay/continue": "the replay has not stopped",
    "POST /replay/remove": "the replay may still run",
}


@pytest.fixture(scope="module")
def site(built_node, tmp_path_factory):
    with built_node.usual_response_budget(), site_for(built_node, tmp_path_factory.mktemp("site")) as site:
        yield site


def faults(site, plain, full):
    for growth in growths(plain.document, full):
        if found := judge(partial(site.cost, replace(plain, growth=growth)), BUDGET_BYTES, restore=lambda: None):
            yield f"{plain.route}, {growth}: {found}"


def check(site, server, route, documents, full):
    found = []
    for plain in (Case(server, route, document) for document in documents):
        site.cost(plain, SMALL)
        assert 200 <= site.status < 400 or route in REFUSED, f"correct its request in samples.py: {site.text[:300]}"
        found += faults(site, plain, full)
    if found and all(map(is_known, found)):
        pytest.xfail("prost-reflect copies the package's name for each method; SECURITY.md states the ceiling")
    expect_none(found)


def is_known(fault):
    """Many methods in a Protobuf package with a long name grow too fast. They must still keep the budget."""
    return "distinct body.schema.5 with 480 'a' in body.schema.0:" in fault and "takes" not in fault


def test_the_known_fault_excuses_no_other():
    known = "POST /, distinct body.schema.5 with 480 'a' in body.schema.0: steps 1 -> 23"
    assert is_known(known)
    assert not is_known(f"{known}; takes 33.0 MiB of 32")
    assert not is_known(known.replace("schema.5", "schema.4"))


def test_the_samples_have_every_field_of_the_console():
    assert console_fields() <= set().union(*CONSOLE_FIELDS.values())


@pytest.mark.parametrize("route", registry_routes())
@pytest.mark.default_cases(route=["POST /subjects/{s}", *list(registry_routes())[::4]])
def test_the_registry(site, route, full):
    documents = registry_samples(route)
    # All routes read a schema in the same way.
    check(site, "registry", route, documents if full or route == "POST /subjects/{s}" else documents[:1], full)


@pytest.mark.parametrize("route", CONSOLE_ROUTES)
@pytest.mark.default_cases(route=list(CONSOLE_ROUTES)[::4])
def test_the_console(site, route, full):
    check(site, "console", route, console_samples(route), full)


@pytest.mark.parametrize("server", ["console", "registry"])
def test_a_path_with_many_parts(site, server):
    document = {"path": Text("/config/%s", ["part#"], separator="/")}
    expect_none(list(faults(site, Case(server, "GET /", document), full=True)))
