"""Packs the program and the package `corelane` as a wheel: make_wheel.py CONTENTS VERSION PLATFORM_TAG FOLDER

packaging/release calls it with the contents of a release archive.
"""

import base64
import hashlib
import stat
import sys
import zipfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
METADATA = """\
Metadata-Version: 2.4
Name: corelane
Version: {version}
Summary: An event broker that speaks Apache Kafka's protocol, with fixtures for pytest
License: Apache-2.0; the licence files name those of the linked libraries
{licence_files}
Classifier: Framework :: Pytest
Classifier: Operating System :: POSIX :: Linux
Requires-Python: >=3.14
"""
WHEEL = """\
Wheel-Version: 1.0
Generator: corelane
Root-Is-Purelib: false
Tag: {tag}
"""
ENTRY_POINTS = b"""\
[pytest11]
corelane = corelane.pytest_plugin
"""


def record_line(name: str, content: bytes) -> str:
    digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()
    return f"{name},sha256={digest},{len(content)}\n"


def main(contents: Path, version: str, platform: str, folder: Path) -> None:
    tag = f"py3-none-{platform}"
    info = f"corelane-{version}.dist-info"
    # Installers put scripts into the environment's `bin`, so the command starts without Python.
    program = f"corelane-{version}.data/scripts/corelane"
    licences = sorted(contents.glob("LICENSE*"))
    licence_files = "\n".join(f"License-File: {path.name}" for path in licences)
    files = {
        **{f"corelane/{path.name}": path.read_bytes() for path in sorted(HERE.glob("corelane/*.py"))},
        "corelane/py.typed": b"",
        program: (contents / "corelane").read_bytes(),
        **{f"{info}/licenses/{path.name}": path.read_bytes() for path in licences},
        f"{info}/METADATA": METADATA.format(version=version, licence_files=licence_files).encode(),
        f"{info}/WHEEL": WHEEL.format(tag=tag).encode(),
        f"{info}/entry_points.txt": ENTRY_POINTS,
    }
    record = "".join(record_line(name, content) for name, content in files.items())
    files[f"{info}/RECORD"] = f"{record}{info}/RECORD,,\n".encode()
    with zipfile.ZipFile(folder / f"corelane-{version}-{tag}.whl", "w") as wheel:
        for name, content in files.items():
            entry = zipfile.ZipInfo(name)
            entry.external_attr = (stat.S_IFREG | (0o755 if name == program else 0o644)) << 16
            wheel.writestr(entry, content, zipfile.ZIP_DEFLATED)


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2], sys.argv[3], Path(sys.argv[4]))
