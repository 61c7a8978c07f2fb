"""The code on the page about testing. Each block names its file in a comment on its first line."""

import re
from pathlib import Path

from harness.paths import REPOSITORY

PAGE = REPOSITORY / "docs" / "start" / "testing.md"


def save_snippet(name: str, folder: Path) -> Path:
    (code,) = re.findall(rf"```\w+\n((?:#|//) {re.escape(name)}\n.*?)```", PAGE.read_text(), re.DOTALL)
    (folder / name).write_text(code)
    return folder / name
