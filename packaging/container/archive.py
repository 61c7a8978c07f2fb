"""Packs a root file system as a container image: archive.py ROOT ARCHIVE VERSION ARCHITECTURE

The archive is an OCI image layout, and also has the index that `docker load` reads. The same files give the same bytes.
How the image runs is said by the Dockerfile beside this program.
"""

import gzip
import hashlib
import io
import json
import os
import shlex
import stat
import sys
import tarfile
import tempfile
from pathlib import Path
from typing import Any

DOCKERFILE = Path(__file__).resolve().with_name("Dockerfile")
# The image's user, and the group of root, which a container has that runs as any other user.
OWNER = (1000, 0)
# What the broker writes to (see `root`).
WRITTEN = 0o775
MEDIA = "application/vnd.oci.image"
# Some readers want a time. This one is the same for all images, so that the same files give the same bytes.
EPOCH = "1970-01-01T00:00:00Z"


def configuration(dockerfile: str) -> dict[str, Any]:
    """What the instructions after the last FROM say, in the words of an OCI image."""
    config: dict[str, Any] = {}
    for line in dockerfile.rpartition("\nFROM ")[2].splitlines()[1:]:
        name, _, value = line.partition(" ")
        match name:
            case "" | "#" | "COPY":
                pass
            case "ENV":
                config.setdefault("Env", []).append(value)
            case "LABEL":
                label, _, text = shlex.split(value)[0].partition("=")
                config.setdefault("Labels", {})[label] = text
            case "USER":
                config["User"] = value
            case "EXPOSE":
                config.setdefault("ExposedPorts", {})[f"{value}/tcp"] = {}
            case "VOLUME":
                config.setdefault("Volumes", {}).update({path: {} for path in json.loads(value)})
            case "STOPSIGNAL":
                config["StopSignal"] = value
            case "CMD" | "ENTRYPOINT":
                config[name.capitalize()] = json.loads(value)
            case _:
                sys.exit(f"{DOCKERFILE}: this program does not know the instruction {name}; teach it to")
    return config


def entry(root: Path, path: Path) -> tarfile.TarInfo:
    """A file of the layer. Nothing in it depends on who packs it, and when."""
    status = path.lstat()
    member = tarfile.TarInfo(str(path.relative_to(root)))
    member.mode = stat.S_IMODE(status.st_mode)
    if path.is_symlink():
        member.type, member.linkname = tarfile.SYMTYPE, os.readlink(path)
    elif path.is_dir():
        member.type = tarfile.DIRTYPE
    else:
        member.size = status.st_size
    if member.mode == WRITTEN:
        member.uid, member.gid = OWNER
    return member


def pack_layer(root: Path, layer: Path) -> str:
    """Writes the files below `root`, and returns the digest of the tar archive before its compression."""
    with tempfile.TemporaryFile() as plain:
        with tarfile.open(fileobj=plain, mode="w", format=tarfile.PAX_FORMAT) as archive:
            for path in sorted(root.rglob("*")):
                member = entry(root, path)
                if member.isreg():
                    with path.open("rb") as content:
                        archive.addfile(member, content)
                else:
                    archive.addfile(member)
        plain.seek(0)
        digest = hashlib.file_digest(plain, "sha256").hexdigest()
        plain.seek(0)
        with layer.open("wb") as file, gzip.GzipFile("", "wb", 6, file, mtime=0) as compressed:
            while block := plain.read(1 << 20):
                compressed.write(block)
    return f"sha256:{digest}"


class Layout:
    """An OCI image layout in a tar archive."""

    def __init__(self, archive: tarfile.TarFile):
        self.archive = archive

    def add(self, name: str, content: bytes) -> None:
        member = tarfile.TarInfo(name)
        member.size = len(content)
        self.archive.addfile(member, io.BytesIO(content))

    def add_json(self, name: str, content: object) -> None:
        self.add(name, json.dumps(content, sort_keys=True).encode())

    def add_blob(self, kind: str, content: bytes) -> dict[str, Any]:
        """Stores it under its digest, and returns how others name it."""
        digest = hashlib.sha256(content).hexdigest()
        self.add(f"blobs/sha256/{digest}", content)
        return {"mediaType": f"{MEDIA}.{kind}", "digest": f"sha256:{digest}", "size": len(content)}


def main(root: Path, target: Path, version: str, architecture: str) -> None:
    with tempfile.TemporaryDirectory() as folder, tarfile.open(target, "w") as archive:
        layout = Layout(archive)
        packed = Path(folder, "layer")
        plain_digest = pack_layer(root, packed)
        layer = layout.add_blob("layer.v1.tar+gzip", packed.read_bytes())
        image = {
            "architecture": architecture,
            "os": "linux",
            "config": configuration(DOCKERFILE.read_text()),
            "rootfs": {"type": "layers", "diff_ids": [plain_digest]},
            "created": EPOCH,
            "history": [{"created": EPOCH, "created_by": "packaging/image"}],
        }
        config = layout.add_blob("config.v1+json", json.dumps(image, sort_keys=True).encode())
        manifest = {"schemaVersion": 2, "mediaType": f"{MEDIA}.manifest.v1+json", "config": config, "layers": [layer]}
        described = layout.add_blob("manifest.v1+json", json.dumps(manifest, sort_keys=True).encode())
        names = [
            {"io.containerd.image.name": f"docker.io/library/corelane:{tag}", "org.opencontainers.image.ref.name": tag}
            for tag in (version, "latest")
        ]
        manifests = [described | {"annotations": name} for name in names]
        layout.add_json("oci-layout", {"imageLayoutVersion": "1.0.0"})
        layout.add_json("index.json", {"schemaVersion": 2, "manifests": manifests})
        blob = "blobs/sha256/{}".format
        layers = [blob(layer["digest"].partition(":")[2])]
        tags = [f"corelane:{version}", "corelane:latest"]
        layout.add_json(
            "manifest.json", [{"Config": blob(config["digest"].partition(":")[2]), "RepoTags": tags, "Layers": layers}]
        )


if __name__ == "__main__":
    if len(sys.argv) != 5:
        sys.exit(__doc__.splitlines()[0])
    main(Path(sys.argv[1]), Path(sys.argv[2]), sys.argv[3], sys.argv[4])
