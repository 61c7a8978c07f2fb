"""Reads the routes of the console and the registry, and the names of their fields, from their source."""

import re

from harness.paths import REPOSITORY


def source(folder: str, pattern: str = "*.rs") -> str:
    files = sorted((REPOSITORY / "server" / folder).rglob(pattern))
    return "".join(file.read_text() for file in files if file.stem != "tests")


def console_routes() -> list[str]:
    text = source("console/src")
    found = re.findall(r'\.route\(\s*"([^"]+)",((?:\s*\.?\w+\([\w:]+\))+),?\s*\)', text)
    # One call adds all assets.
    assert len(found) + 1 == len(re.findall(r"\.(?:route|nest)(?:_service)?\(", text)), "a route has an unknown form"
    routes = [f"{method.upper()} {path}" for path, handlers in found for method in re.findall(r"(\w+)\(", handlers)]
    return [*routes, "GET /assets/logo.svg"]


def registry_routes() -> list[str]:
    """A variable part of a path is written as `{NAME}`."""
    arms = source("registry/src/api", "mod.rs").partition("match (request.method()")[2].partition("(method, path)")[0]
    found = re.findall(r'\(("[A-Z" |]+), \[(.*?)\]\) =>', arms)
    assert 0 < len(found) == arms.count("=>"), "a route has an unknown form"
    routes = []
    for methods, pattern in found:
        parts = [literal or f"{{{name}}}" for literal, name in re.findall(r'"([^"]+)"|(\w+)', pattern)]
        paths = [parts, parts[:-1]] if pattern.endswith("..") else [parts]
        routes += [f"{method} /{'/'.join(path)}" for method in re.findall(r"\w+", methods) for path in paths]
    return routes


def console_fields() -> set[str]:
    read = re.findall(r'\b(?:input|form)\s*\.\w+(?:::<\w+>)?\("(\w+)"', source("console/src"))
    controls = r'<(?:input|select|textarea|button)[^>]* name="(\w+)"'
    return {*read, *re.findall(controls, source("console/templates", "*.html"))}


def registry_parameters() -> list[str]:
    return sorted(set(re.findall(r'\.(?:text|flag|count)\("(\w+)"', source("registry/src"))))
