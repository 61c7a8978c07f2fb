"""Reads core/protocol/schema into the field lists of the harness."""

import re
from dataclasses import dataclass

from harness.paths import REPOSITORY
from harness.wire import Field

VERSION_MAX = 999
FIELD = re.compile(r"( +)(\w+) +(\[?)(\w+)(?: as \w+)?\]? +(\S+)(.*)")


@dataclass
class SchemaField(Field):
    null_versions: range = range(0)
    is_null_by_default: bool = False


@dataclass
class Api:
    key: int
    name: str
    flexible: range
    request: list[Field]
    response: list[Field]

    def is_flexible(self, version: int) -> bool:
        return version in self.flexible


def versions(text: str) -> range:
    if text == "none":
        return range(0)
    first, _, last = text.replace("+", f"-{VERSION_MAX}").partition("-")
    return range(int(first), int(last or first) + 1)


def attributes(text: str) -> dict[str, str]:
    return {name: value for name, _, value in (part.strip().partition(" ") for part in text.split(","))}


def parse_fields(block: str) -> list[Field]:
    structs: dict[str, list[Field]] = {}
    levels: dict[int, list[Field]] = {1: []}
    for line in filter(str.strip, block.splitlines()):
        match = FIELD.fullmatch(line)
        assert match, line
        indent, name, array, kind, span, rest = match.groups()
        depth = len(indent) // 4
        children = levels[depth + 1] = structs.setdefault(kind, [])
        if name == "struct":
            continue
        words = attributes(rest)
        kind = "" if kind[0].isupper() else kind.replace("records", "bytes")
        kind = "?" * ("nullable" in words) + (f"[{kind}]" if array else kind or "{}")
        stated = words.get("default", "null").replace("true", "1").replace("false", "0")
        default = None if stated == "null" else int(stated)
        tag = int(words["tag"]) if "tag" in words else None
        present, null = versions(span), versions(words.get("nullable", "none") or "0+")
        is_null = words.get("default") == "null"
        levels[depth].append(SchemaField(name, kind, (present[0], present[-1]), default, tag, children, null, is_null))
    return levels[1]


def parse_api(text: str) -> Api:
    head, request, response = re.split(r"(?m)^(?:request|response)\b.*", re.sub("#.*", "", text))
    words = attributes(head)
    key, name = words["api"].split()
    return Api(int(key), name, versions(words["flexible"]), parse_fields(request), parse_fields(response))


FILES = sorted((REPOSITORY / "core/protocol/schema").glob("k*.schema"))
APIS = {api.name: api for api in (parse_api(file.read_text()) for file in FILES)}
