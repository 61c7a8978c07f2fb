"""Is every destructive remedy of the product in `remedies.ini`, with tests that exist?"""

from configparser import ConfigParser
from fnmatch import fnmatch

import pytest

from remedies.texts import ROOT, all_destructive, destructive, strings

REMEDIES = ConfigParser(interpolation=None)
REMEDIES.read_string((ROOT / "tests/remedies/remedies.ini").read_text())


def lines(remedy, key):
    return REMEDIES[remedy][key].strip().splitlines()


def test_the_list_has_exactly_the_remedies_of_the_product():
    places = {tuple(line.split(" | ", 1)) for remedy in REMEDIES.sections() for line in lines(remedy, "places")}
    matches = {
        (path, sentence): {(files, text) for files, text in places if fnmatch(path, files) and text in sentence}
        for path, sentence in all_destructive()
    }
    unlisted = [": ".join(found) for found, listed in matches.items() if not listed]
    assert not unlisted, "follow these in a test, and add them to remedies.ini:\n" + "\n".join(unlisted)
    outdated = places.difference(*matches.values())
    assert not outdated, f"the product no longer has {sorted(outdated)}"


def test_each_remedy_names_its_tests():
    for remedy in set(REMEDIES.sections()) - {"No remedy"}:
        cases = [lines(remedy, key) for key in ("plain", "tiered", "wrong")]
        tests = [line for case in cases for line in case if not line.startswith("none: ")]
        assert all(cases) and tests, remedy
        for file, name in (test.split("::") for test in tests):
            assert f"\ndef {name}(" in (ROOT / "tests" / file).read_text(), f"{remedy}: {file} has no {name}"


@pytest.mark.parametrize(
    "source",
    [
        'fail("the log is bad; stop the broker, and \\\n    remove the oldest segment")',
        'remedy("The disk is bad. Wipe it, and start again.")',
        'remedy("Run `corelane records delete` then.")',
    ],
)
def test_a_new_remedy_is_found(source):
    assert len(list(destructive(strings(source)))) == 1
