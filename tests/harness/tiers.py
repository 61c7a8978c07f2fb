"""Selects the cases that CI runs by the marks of their tests (pytest.ini). `--full` runs all cases."""

import zlib
from collections import defaultdict
from typing import Any

import pytest

CORELANE_KINDS = ["corelane-1", "corelane-2"]
CONTROLLER_KINDS = ["corelane", "kafka"]


def has_chosen_controller(item: pytest.Function, forced: str | None, is_full: bool) -> bool:
    """Applies `--controller`, `only_controller` and `default_controllers`."""
    values = parameters(item)
    if (kind := values.get("controller_kind")) is None:
        return True
    if only := item.get_closest_marker("only_controller"):
        return kind in only.args and forced in (None, kind)
    if forced:
        return bool(kind == forced)
    # The reference is Apache Kafka throughout.
    if values.get("cluster_kind") == "reference":
        return bool(kind == "kafka")
    mark = item.get_closest_marker("default_controllers")
    return is_full or kind in (mark.args if mark else ["corelane"])


def has_chosen_broker(item: pytest.Function) -> bool:
    """Applies `only_on` and `not_on`."""
    kind = parameters(item).get("broker_kind")
    is_excluded = any(kind in mark.args for mark in item.iter_markers("not_on"))
    return not is_excluded and all(kind in mark.args for mark in item.iter_markers("only_on"))


def default_cases(items: list[pytest.Function]) -> list[pytest.Function]:
    """Applies `full_only`, `default_cases` and `one_of`."""
    listed = [item for item in items if is_listed(item) and not item.get_closest_marker("full_only")]
    omitted = set()
    for test in by_test(listed):
        if mark := test[0].get_closest_marker("one_of"):
            omitted |= repetitions(test, mark.args[0], ignored="broker_kind")
    return [item for item in listed if item not in omitted]


def alternate_shards(items: list[pytest.Function]) -> list[pytest.Function]:
    """Applies `in_turn`: each case runs on one shard or on two."""
    marked = [item for item in items if item.get_closest_marker("in_turn")]
    omitted = set()
    for test in by_test([item for item in marked if parameters(item).get("broker_kind") in CORELANE_KINDS]):
        if len(test) > len(CORELANE_KINDS):
            omitted |= repetitions(test, "broker_kind")
        elif any(parameters(item)["broker_kind"] == "corelane-2" for item in test):
            # A single case gets two shards, which do all that one does, and more.
            omitted |= {item for item in test if parameters(item)["broker_kind"] != "corelane-2"}
    return [item for item in items if item not in omitted]


def parameters(item: pytest.Function) -> dict[str, Any]:
    return item.callspec.params if hasattr(item, "callspec") else {}


def is_listed(item: pytest.Function) -> bool:
    return matches(item, "default_cases") or not item.get_closest_marker("default_cases")


def matches(item: pytest.Function, mark_name: str) -> bool:
    """Whether one of its marks of that name lists the values of the case. Absent parameters match."""
    values = parameters(item)
    return any(
        all(values[name] in listed for name, listed in mark.kwargs.items() if name in values)
        for mark in item.iter_markers(mark_name)
    )


def by_test(items: list[pytest.Function]) -> list[list[pytest.Function]]:
    tests = defaultdict(list)
    for item in items:
        tests[item.function].append(item)
    return list(tests.values())


def repetitions(test: list[pytest.Function], name: str, ignored: str = "") -> set[pytest.Function]:
    """The cases to omit so that each combination of the other parameters gets one value of `name`, in rotation."""

    def others(item: pytest.Function) -> str:
        return str(sorted((key, value) for key, value in parameters(item).items() if key not in (name, ignored)))

    combinations = list(dict.fromkeys(map(others, test)))
    values = sorted({parameters(item)[name] for item in test})
    # Each test starts at another value, so that no client meets the same one in all tests.
    start = zlib.crc32(test[0].originalname.encode())
    kept = {combination: values[(start + index) % len(values)] for index, combination in enumerate(combinations)}
    return {item for item in test if parameters(item)[name] != kept[others(item)]}
