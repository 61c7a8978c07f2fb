"""The audit log of a node, as a file of JSON lines."""

import json
from pathlib import Path
from typing import Any

from harness.waiting import until

FILE = "corelane.audit.file"
type Entry = dict[str, Any]


def entries(path: Path, **fields: object) -> list[Entry]:
    """Those with these fields, the oldest first. A line that is being written is left out."""
    rotated = sorted(path.parent.glob(f"{path.name}.*"), key=lambda it: -int(it.suffix[1:]))
    lines = [line for file in [*rotated, path] for line in file.read_text().split("\n")[:-1]]
    return [entry for entry in map(json.loads, lines) if fields.items() <= entry.items()]


def await_entry(path: Path, **fields: object) -> Entry:
    """The only entry with these fields."""
    (entry,) = until(f"the audit log has {fields}", lambda: entries(path, **fields))
    return entry
