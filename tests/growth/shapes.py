"""Generates the requests of an API. A shape says which of their arrays and strings grow."""

import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import cache
from itertools import combinations, product
from typing import Any
from uuid import UUID

from growth.node import REQUEST_BYTES_MAX
from growth.rule import LARGE
from growth.schema import Api, SchemaField
from growth.vocabulary import ABSENT, NOT_NULL, UNKNOWN, Words, named
from harness.wire import Encoded, Field, Writer, default_of, write_fields

ELEMENTS = 1_500
# Just within the longest name that coordinators accept.
STRING_BYTES = 16_000
# The node counts 768 bytes for each element of an array, and refuses a request with too many unread.
PARTS_MAX = REQUEST_BYTES_MAX // 1_024
MADE_UP: Words = {"string": named("name"), "bytes": b"bytes", "uuid": lambda number: UUID(int=UNKNOWN + number)}
# The number of the name in each element. Requests that delete come to the names that exist last.
NAMINGS: dict[str, Callable[[int], int]] = {
    "unknown": lambda index: UNKNOWN + index, "same": lambda _: 0, "distinct": int,
}


@dataclass(frozen=True)
class Shape:
    arrays: tuple[str, ...] = ()
    naming: str = "same"
    # Inside an array, it is long in the first element only.
    string: str = ""
    # A list repeats its value with commas. Other strings get leading zeros, which keep names and numbers valid.
    is_list: bool = False
    elements_max: int = ELEMENTS

    def __str__(self) -> str:
        parts = [f"{self.naming} {path.partition('.')[2]}" for path in self.arrays]
        if self.string:
            parts.append(f"{'list in' if self.is_list else 'long'} {self.string.partition('.')[2]}")
        return " with ".join(parts) or "plain"

    def reaches(self, path: str) -> bool:
        return any(is_within(grown, path) for grown in (*self.arrays, self.string))


def is_within(path: str, outer: str) -> bool:
    return f"{path}.".startswith(f"{outer}.")


def are_related(first: str, second: str) -> bool:
    """Whether one of them is within the struct of the other."""
    return is_within(first, second.rpartition(".")[0]) or is_within(second, first.rpartition(".")[0])


@cache
def matches(pattern: str, path: str) -> bool:
    return bool(re.search(rf"(^|\.)({pattern})$", path))


@cache
def encode_scalar(kind: str, value: object, is_flexible: bool) -> bytes:
    writer = Writer()
    write_fields(writer, [Field("value", kind.strip("?[]"), (0, 0), None, None)], {"value": value}, 0, is_flexible)
    # Without the count of tagged fields.
    return writer.bytes()[:-1] if is_flexible else writer.bytes()


def count_parts(value: object) -> int:
    if isinstance(value, list):
        return len(value) + sum(map(count_parts, value))
    return sum(map(count_parts, value.values())) if isinstance(value, dict) else 0


def lengthened(value: str | bytes, length: int, is_list: bool) -> str | bytes:
    if isinstance(value, bytes):
        return value * (length // len(value))
    return ",".join([value] * (length // (len(value) + 1))) if is_list else value.rjust(length, "0")


class Generator:
    def __init__(self, api: Api, version: int, *words: Words):
        """Earlier `words` override later ones."""
        self.api, self.version = api, version
        self.fields = dict(self._walk(api.request, api.name))
        self.words = {
            path: value
            for table in reversed(words) for pattern, value in reversed(table.items())
            for path in self.fields if matches(pattern, path)
        }
        self.arrays = [path for path, field in self.fields.items() if "[" in field.kind]
        self.strings = [path for path, field in self.fields.items() if field.kind.strip("?[]") in ("string", "bytes")]
        self._tails: dict[tuple[str, str], list[Any]] = {}

    def _walk(self, fields: list[Field], parent: str) -> Iterator[tuple[str, Field]]:
        for field in fields:
            if field.in_version(self.version):
                yield f"{parent}.{field.name}", field
                yield from self._walk(field.fields, f"{parent}.{field.name}")

    def own_variants(self) -> dict[str, Words]:
        """Inverts each flag. Sets each array to null, which often means all."""
        variants: dict[str, Words] = {}
        for path, field in self.fields.items():
            if field.kind == "bool":
                variants[f"inverted {field.name}"] = {path: not self.words.get(path, field.default)}
            elif path in self.arrays and self._may_be_null(field):
                variants[f"null {field.name}"] = {path: None}
        return variants

    def single_arrays(self) -> list[Shape]:
        return [Shape((array,), naming) for naming in NAMINGS for array in reversed(self.arrays)]

    def single_strings(self) -> list[Shape]:
        return [Shape(string=string, is_list=is_list) for string in self.strings for is_list in (False, True)]

    def pairs(self, are_all: bool) -> Iterator[Shape]:
        for naming in NAMINGS:
            for array, string in product(self.arrays, self.strings):
                if are_all or are_related(array, string):
                    yield Shape((array,), naming, string)
            for arrays in combinations(self.arrays, 2):
                if are_all or are_related(*arrays):
                    yield Shape(arrays, naming)

    def values(self, shape: Shape, size: int) -> dict[str, Any]:
        return self._struct(self.api.request, self.api.name, shape, size, 0)

    def encode(self, values: dict[str, Any], fields: list[Field] | None = None) -> bytes:
        writer = Writer()
        write_fields(writer, fields or self.api.request, values, self.version, self.api.is_flexible(self.version))
        return writer.bytes()

    def _may_be_null(self, field: Field) -> bool:
        return isinstance(field, SchemaField) and self.version in field.null_versions

    def _struct(self, fields: list[Field], parent: str, shape: Shape, size: int, number: int) -> dict[str, Any]:
        paths = {field.name: f"{parent}.{field.name}" for field in fields}
        return {name: self._field(path, shape, size, number) for name, path in paths.items() if path in self.fields}

    def _field(self, path: str, shape: Shape, size: int, number: int) -> Any:
        field = self.fields[path]
        if not shape.reaches(path):
            is_absent = matches(ABSENT, path)
            is_null = (is_absent or getattr(field, "is_null_by_default", False)) and not matches(NOT_NULL, path)
            if self._may_be_null(field) and (is_null or self.words.get(path, "") is None):
                return None
            if is_absent:
                return [] if "[" in field.kind else default_of(field)
        if "[" not in field.kind:
            return self._element(path, shape, size, number)
        elements = [self._element(path, shape, size, 0)]
        if path in shape.arrays:
            tail = self._tail(path, shape.naming)
            tail, step = tail[: min(len(tail) // len(shape.arrays), shape.elements_max)], LARGE // size
            # Both sizes get the same share of names that exist. Numbers must have no gaps.
            has_names = any(it.kind.strip("?[]") in ("string", "uuid") for it in field.fields or [field])
            elements += tail[::step] if has_names else tail[: len(tail) // step]
        return elements

    def _tail(self, path: str, naming: str) -> list[Any]:
        """The elements after the first. Many shapes share them, and encoding them takes longer than serving them."""
        if (path, naming) not in self._tails:
            count = min(ELEMENTS, PARTS_MAX // (1 + count_parts(self._element(path, Shape(), 0, 0))))
            element = cache(self._encoder(path))
            self._tails[path, naming] = [element(NAMINGS[naming](index)) for index in range(1, count)]
        return self._tails[path, naming]

    def _encoder(self, path: str) -> Callable[[int], Encoded]:
        """Encodes an element once, with gaps for the fields that depend on its number."""
        plain, fields = Shape(), self.fields[path].fields
        layout, gaps = b"%b", [path]
        if fields:
            first, second = (self._element(path, plain, 0, number) for number in (0, 1))
            scalars = [it.name for it in fields if it.name in first and it.tag is None and not it.fields]
            varying = [name for name in scalars if first[name] != second[name]]
            marked = self.encode(first | dict.fromkeys(varying, Encoded(b"<gap>")), fields)
            layout, gaps = marked.replace(b"%", b"%%").replace(b"<gap>", b"%b"), [f"{path}.{name}" for name in varying]
        is_flexible = self.api.is_flexible(self.version)
        return lambda number: Encoded(layout % tuple(
            encode_scalar(self.fields[gap].kind, self._element(gap, plain, 0, number), is_flexible) for gap in gaps
        ))

    def _element(self, path: str, shape: Shape, size: int, number: int) -> Any:
        field = self.fields[path]
        if field.fields:
            return self._struct(field.fields, path, shape, size, number)
        value: Any = self.words.get(path)
        if value is None:
            value = MADE_UP.get(field.kind.strip("?[]"), field.default or 0)
        if callable(value):
            value = value(number)
        return lengthened(value, STRING_BYTES * size // LARGE, shape.is_list) if path == shape.string else value
