"""Writes the licence notices of all code that is linked into the program: notices.py TARGET_TRIPLE FOLDER"""

import json
import re
import shutil
import subprocess
import sys
from collections import defaultdict
from pathlib import Path
from typing import Any

REPOSITORY = Path(__file__).resolve().parent.parent
CHART_LIBRARY = REPOSITORY / "server/console/assets/uplot"
NOTICE_NAME = re.compile(r"(un)?licen[cs]e|copying|copyright|notice", re.IGNORECASE)
# Crates that bundle a C library also ship these folders of it. They are not compiled, and have other licences.
UNUSED_FOLDERS = {"contrib", "examples", "programs", "tests"}
# Zstandard offers the GPL as an alternative to the BSD licence.
UNUSED_FILES = {Path("zstd/COPYING")}
INTRODUCTION = """\
Corelane contains the libraries below, unchanged. Their source code is at the given addresses, and their licences follow
the list. LICENSE-RUST.html has the notices of Rust's standard library.

"""

Crate = dict[str, Any]


def output(*command: str) -> str:
    return subprocess.run(command, cwd=REPOSITORY, check=True, stdout=subprocess.PIPE, encoding="utf-8").stdout


def linked_crates(triple: str) -> list[Crate]:
    # `cargo metadata` alone would add the crates that only features of the tests need.
    selection = ["--package=corelane", f"--target={triple}", "--edges=normal,no-proc-macro"]
    tree = output("cargo", "tree", "--locked", "--prefix=none", *selection)
    linked = {tuple(line.split()[:2]) for line in tree.splitlines()}
    metadata = json.loads(output("cargo", "metadata", "--locked", "--format-version=1", f"--filter-platform={triple}"))
    foreign = [crate for crate in metadata["packages"] if crate["source"]]
    return [crate for crate in foreign if (crate["name"], f"v{crate['version']}") in linked]


def is_notice(path: Path) -> bool:
    is_used = UNUSED_FOLDERS.isdisjoint(path.parts) and path not in UNUSED_FILES
    return is_used and path.suffix != ".rs" and NOTICE_NAME.match(path.name) is not None


def shipped_notices(crate: Crate) -> list[str]:
    root = Path(crate["manifest_path"]).parent
    files = sorted(path for path in root.rglob("*") if is_notice(path.relative_to(root)) and path.is_file())
    return [path.read_text(encoding="utf-8", errors="replace") for path in files]


def standard_notice(crate: Crate, standard_texts: Path) -> str:
    """For a crate that names its licence and ships no text of it."""
    holders = ", ".join(crate["authors"]) or f"the authors of {crate['name']}"
    choices = re.split(r" OR |/", crate["license"] or "")
    if "Apache-2.0" in choices:
        return f"Copyright {holders}\n\nUsed under the Apache License 2.0, which is Corelane's own licence too."
    if "MIT" in choices:
        return (standard_texts / "MIT.txt").read_text(encoding="utf-8").replace("<year> <copyright holders>", holders)
    sys.exit(f"{crate['name']} ships no text of its licence ({crate['license']}). Add it to packaging/notices.py")


def main(triple: str, folder: Path) -> None:
    rust_documents = Path(output("rustc", "--print", "sysroot").strip()) / "share/doc/rust"
    rust_notices = rust_documents / "COPYRIGHT-library.html"
    if not rust_notices.exists():
        sys.exit(f"{rust_notices} is missing. Use a toolchain from rustup or conda-forge, which has these notices")
    shutil.copyfile(rust_notices, folder / "LICENSE-RUST.html")

    crates_by_text = defaultdict(list)
    with open(folder / "LICENSE-CRATES.txt", "w", encoding="utf-8") as file:
        file.write(INTRODUCTION)
        for crate in linked_crates(triple):
            name, version = crate["name"], crate["version"]
            file.write(f"{name} {version} ({crate['license']}) https://crates.io/crates/{name}/{version}\n")
            for text in shipped_notices(crate) or [standard_notice(crate, rust_documents / "licenses")]:
                crates_by_text[text.strip()].append(f"{name} {version}")
        entry = (CHART_LIBRARY / "README.md").read_text(encoding="utf-8").splitlines()[0]
        file.write(f"{entry}\n")
        crates_by_text[(CHART_LIBRARY / "LICENSE").read_text(encoding="utf-8").strip()].append(entry.split(" (")[0])
        for text, names in crates_by_text.items():
            file.write("\n".join(["", "=" * 80, *names, "=" * 80, "", text, ""]))


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]))
