"""Grows the parts of a document: a tree of dicts, lists, strings and the classes below.

Every string can be lengthened. A list repeats its last element, and a dict repeats each member that has `#` in its
name. In a repetition, `#` becomes its number.
"""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from growth.rule import LARGE
from growth.shapes import NAMINGS

Place = tuple[str | int, ...]

# Just within the longest list of a Protobuf schema.
ELEMENTS = 980
# Just within the longest name in a schema, and far beyond it. DEL needs an escape in URLs, in pages and in JSON.
NAME, ESCAPED_NAME, TEXT = (480, "a"), (480, "\x7f"), (16_000, "a")


@dataclass
class Json:
    """A document inside a string."""

    content: Any


class Text:
    """Each `%s` of the layout takes a part. The elements of a list are joined by `separator`."""

    def __init__(self, layout: str, *parts: Any, separator: str = "\n"):
        self.layout, self.parts, self.separator = layout, parts, separator


class Members(list[tuple[str, Any]]):
    """A rendered dict. Its names may repeat."""


def to_json(value: Any) -> str:
    if isinstance(value, Members):
        return "{" + ",".join(f"{json.dumps(name)}:{to_json(member)}" for name, member in value) + "}"
    return f"[{','.join(map(to_json, value))}]" if isinstance(value, list) else json.dumps(value)


def places(value: Any, place: Place = ()) -> Iterator[tuple[Place, str | None]]:
    """Each string with its text, and each part that repeats with None."""
    if isinstance(value, str):
        yield place, value
    elif isinstance(value, Json):
        yield from places(value.content, place)
    elif isinstance(value, dict):
        for name, member in value.items():
            if "#" in name:
                yield from [((*place, f"{name}*"), None), ((*place, f"{name}:"), name)]
            yield from places(member, (*place, name))
    elif isinstance(value, list | Text):
        if isinstance(value, list):
            yield place, None
        for index, part in enumerate(value if isinstance(value, list) else value.parts):
            yield from places(part, (*place, index))


@dataclass
class Growth:
    array: Place | None = None
    naming: str = "distinct"
    string: Place | None = None
    padding: tuple[int, str] = TEXT

    def __str__(self) -> str:
        grown = [(self.naming, self.array), ("{} {!r} in".format(*self.padding), self.string)]
        return " with ".join(f"{how} {'.'.join(map(str, place))}" for how, place in grown if place) or "plain"

    def render(self, value: Any, size: int, place: Place = (), number: int = 0) -> Any:
        if isinstance(value, str):
            text = value.replace("#", str(number))
            length = self.padding[0] * size // LARGE if place == self.string else 0
            return text.rjust(length, "0") if text.isdigit() else text.ljust(length, self.padding[1])
        if isinstance(value, Json):
            return to_json(self.render(value.content, size, place, number))
        if isinstance(value, Text):
            parts = [self.render(part, size, (*place, index), number) for index, part in enumerate(value.parts)]
            texts = tuple(value.separator.join(part) if isinstance(part, list) else part for part in parts)
            return value.layout.replace("#", str(number)) % texts
        if isinstance(value, list):
            elements = [self.render(part, size, (*place, index), number) for index, part in enumerate(value)]
            return elements + self._repetitions(value[-1], size, place)
        if isinstance(value, dict):
            members = Members()
            for name, member in value.items():
                rendered = self.render(member, size, (*place, name), number)
                members.append((self.render(name, size, (*place, f"{name}:"), number), rendered))
                members += map(tuple, self._repetitions([name, member], size, (*place, f"{name}*")))
            return members
        return value

    def _repetitions(self, value: Any, size: int, place: Place) -> list[Any]:
        if place != self.array:
            return []
        plain, numbers = Growth(), map(NAMINGS[self.naming], range(1, ELEMENTS * size // LARGE))
        return [plain.render(value, size, (), number) for number in numbers]


def growths(document: Any, is_full: bool) -> Iterator[Growth]:
    """Each string and each array alone. Then each array with the names beside it; or with those in and around it."""
    found = dict(places(document))
    strings = {place: text for place, text in found.items() if text is not None}
    for string in strings:
        yield from (Growth(string=string, padding=it) for it in ([TEXT, NAME, ESCAPED_NAME] if is_full else [TEXT]))
    for array in [place for place in found if place not in strings]:
        yield from (Growth(array, naming) for naming in (NAMINGS if is_full else ["distinct"]))
        for string, text in strings.items():
            is_related = all(one == other for one, other in zip(array[:-1], string[:-1], strict=False))
            if is_full and (is_related or string[0] == "path"):
                yield from (Growth(array, string=string, padding=it) for it in (TEXT, NAME, ESCAPED_NAME))
            elif "#" in text and array[:-1] == string[:-1]:
                yield Growth(array, string=string, padding=ESCAPED_NAME)
