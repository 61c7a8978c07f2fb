"""Plants costly mistakes into the broker, one at a time, and shows that the tests find each.

    python3 tests/simulation/plant.py [--work FOLDER] [--edits-only] [GROUP] [NUMBER...]

The groups are `replication`, `quorum`, `decisions`, `failover`, `groups`, `bad-days`, `tail-cache`, `journal`,
`behind`, `late-requests`, `moves`, `size` and `tiered`.

Numbers without a group are those of the first; without either, all mistakes are made. The working tree is copied and
compiled once, with every mistake behind a switch that an environment variable sets. Each mistake names the checks that
look for it. Those of `decisions` and `size` need the tools that `tests/run --wide` installs.

Each check is also run without a mistake, and has to pass then. Ends with status 1 if it does not, or if a mistake is
not found. Takes some minutes to compile, and seconds for each mistake.
"""

import argparse
import sys
from pathlib import Path

from planting import (
    bad_days,
    behind,
    decisions,
    failover,
    groups,
    journal,
    late_requests,
    moves,
    quorum,
    replication,
    size,
    tail_cache,
    tiered,
)
from planting.checks import Checks
from planting.mistake import Mistake
from planting.tree import REPOSITORY, PlantedTree, planted_files

GROUPS = {
    "replication": replication.MISTAKES,
    "quorum": quorum.MISTAKES,
    "decisions": decisions.MISTAKES,
    "failover": failover.MISTAKES,
    "groups": groups.MISTAKES,
    "bad-days": bad_days.MISTAKES,
    "tail-cache": tail_cache.MISTAKES,
    "journal": journal.MISTAKES,
    "behind": behind.MISTAKES,
    "late-requests": late_requests.MISTAKES,
    "moves": moves.MISTAKES,
    "size": size.MISTAKES,
    "tiered": tiered.MISTAKES,
}
# By the value of the switch that makes them.
MISTAKES = {f"{group} {number}": mistake for group, table in GROUPS.items() for number, mistake in table.items()}


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--work", type=Path, default=REPOSITORY / "tests/.work", help="gets the copy and its build")
    parser.add_argument("--edits-only", action="store_true", help="only check that every edit still fits the sources")
    parser.add_argument("choice", nargs="*", help="a group, numbers, or both")
    return parser.parse_args()


def chosen_mistakes(choice: list[str]) -> list[str]:
    if not choice:
        return list(MISTAKES)
    group, *numbers = choice if choice[0] in GROUPS else ["replication", *choice]
    if not set(numbers) <= set(GROUPS[group]):
        sys.exit(f"the groups are {', '.join(GROUPS)}; the numbers of {group} are {', '.join(GROUPS[group])}")
    return [f"{group} {number}" for number in numbers or GROUPS[group]]


def is_found(checks: Checks, name: str, mistake: Mistake) -> bool:
    print(f"{name}: {mistake.about}", flush=True)
    found = False
    for check in mistake.checks:
        findings = checks.findings(check, name)
        found = found or bool(findings)
        for line in [f"found by {finding}" for finding in findings] or [f"missed by {check.tests}"]:
            print(f"    {line}", flush=True)
    return found


def main() -> int:
    arguments = parse_arguments()
    chosen, planted = chosen_mistakes(arguments.choice), planted_files(MISTAKES)
    if arguments.edits_only:
        print(f"the edits of all {len(MISTAKES)} mistakes fit")
        return 0
    tree = PlantedTree(arguments.work)
    tree.copy_sources(planted)
    tree.share_dependencies()
    checks = Checks(tree)
    missed = [name for name in chosen if not is_found(checks, name, MISTAKES[name])]
    print(f"{len(chosen) - len(missed)} of {len(chosen)} mistakes found", *missed, sep="\nNOT FOUND: ")
    return 1 if missed else 0


if __name__ == "__main__":
    sys.exit(main())
