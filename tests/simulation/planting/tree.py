"""The copy of the working tree that has all mistakes in it, and its build."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

from .mistake import Mistake

REPOSITORY = Path(__file__).resolve().parents[3]
SWITCH = "CORELANE_PLANTED"
PROFILE = "wide"
CORE_ROOT = "core/src/lib.rs"

# Tells all crates which mistake to make.
READ_SWITCH = f"""
/// Whether this mistake is to be made.
#[must_use]
pub fn planted(mistake: &str) -> bool {{
    static MADE: std::sync::OnceLock<Option<String>> = std::sync::OnceLock::new();
    MADE.get_or_init(|| std::env::var("{SWITCH}").ok()).as_deref() == Some(mistake)
}}
"""


def planted_files(mistakes: dict[str, Mistake]) -> dict[str, str]:
    """The text of each file that the mistakes change."""
    texts = {CORE_ROOT: (REPOSITORY / CORE_ROOT).read_text() + READ_SWITCH}
    for name, mistake in mistakes.items():
        for edit in mistake.edits:
            text = texts.get(edit.file) or (REPOSITORY / edit.file).read_text()
            if text.count(edit.right) != 1:
                sys.exit(f"{edit.file} has changed: adapt the edit of {edit.right!r} for {name}")
            crate = "crate" if edit.file.startswith("core/src/") else "corelane_core"
            texts[edit.file] = text.replace(edit.right, edit.planted.replace("PLANTED", f'{crate}::planted("{name}")'))
    return texts


class PlantedTree:
    def __init__(self, work: Path):
        self.root = work.resolve() / "planted"
        self.target = work.resolve() / "planted-target"

    def copy_sources(self, planted: dict[str, str]) -> None:
        """Unchanged files keep their date, by which cargo compiles."""
        command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
        listed = subprocess.run(command, cwd=REPOSITORY, check=True, capture_output=True, text=True)
        names = {name for name in listed.stdout.split("\0") if name and (REPOSITORY / name).is_file()}
        for path in [path for path in self.root.rglob("*") if path.is_file()]:
            if str(path.relative_to(self.root)) not in names:
                path.unlink()
        for name in names:
            contents = planted[name].encode() if name in planted else (REPOSITORY / name).read_bytes()
            path = self.root / name
            if not path.exists() or path.read_bytes() != contents:
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_bytes(contents)

    def share_dependencies(self) -> None:
        """Takes over the dependencies that are compiled already, without those packages that have mistakes now."""

        def take(source: str, target: str) -> None:
            # Compilers replace large files and change small ones in place.
            if os.path.getsize(source) > 100_000 and os.stat(source).st_dev == self.root.stat().st_dev:
                os.link(source, target)
            else:
                shutil.copy2(source, target)

        compiled = Path(os.environ.get("CARGO_TARGET_DIR", REPOSITORY / "target")) / PROFILE
        if (compiled / "build").exists() and not (self.target / PROFILE / "build").exists():
            own = shutil.ignore_patterns("*corelane*")
            shutil.copytree(compiled / "build", self.target / PROFILE / "build", copy_function=take, ignore=own)

    def compile(self, arguments: list[str], is_test: bool) -> str:
        """Runs a cargo command, and returns the path of its only test program, or of its only other one."""
        environment = {**os.environ, "CARGO_TARGET_DIR": str(self.target)}
        cargo = ["cargo", *arguments, "--profile", PROFILE, "--message-format", "json-render-diagnostics"]
        built = subprocess.run(cargo, cwd=self.root, env=environment, check=False, capture_output=True, text=True)
        if built.returncode:
            sys.exit(f"{' '.join(cargo)} failed:\n{built.stderr}")
        messages = map(json.loads, built.stdout.splitlines())
        (program,) = (it["executable"] for it in messages if it.get("executable") and it["profile"]["test"] == is_test)
        return str(program)
