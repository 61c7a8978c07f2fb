"""Finds the sentences that tell an operator to delete, truncate, empty or format something, or to give up records."""

import re
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).parents[2]
SOURCES = ["core/**/*.rs", "server/**/*.rs", "tools/**/*.rs", "server/**/*.js", "server/**/*.html"]
PAGES = ["README.md", "docs/operate/**/*.md", "docs/reference/*.md", "docs/start/*.md", "packaging/helm/templates/*"]

VERB = r"(?:delete|remove|empty|truncate|erase|wipe|format|discard|give up|lower|abort)"
DATA = (
    r"(?:records?|segments?|topics?|folders?|director(?:y|ies)|files?|disks?|volumes?|claims?|retention|objects?|bucket"
    r"|batch|journals?|logs?|snapshots?|transactions?|data|offsets|nodes|__cluster_metadata)"
)
# A verb is an imperative at the start of a sentence, a clause or a table's cell.
CLAUSE = r"(?:^|[.:;,|] |\b(?:or|and|then|first) |\*\*)"
DESTRUCTIVE = re.compile(
    rf"{CLAUSE}{VERB}(?: [^ .;,|]+){{0,4}}? `?{DATA}\b"
    rf"|{CLAUSE}(?:empty|truncate|erase|wipe|format|abort|then delete) (?:it|them|each)\b"
    rf"|{CLAUSE}move(?: [^ ;,|]+){{1,4}}? (?:away|out of)\b"
    r"|elect --unclean|records delete|transactions abort|corelane format|--recover-quorum|accept-journal-loss"
    r"|delete\.on\.disable=true|delete pvc|\brm -|\bmkfs",
    re.IGNORECASE,
)


def strings(source: str) -> list[str]:
    """The string literals of a source file, without those of its comments and unit tests."""
    code = re.sub(r"(?m)^\s*//.*|'\\?\"'", "", source.split("#[cfg(test)]\nmod tests {")[0])
    return [re.sub(r"\\\n\s*", "", text) for text in re.findall(r'"((?:[^"\\]|\\.)*)"', code, re.DOTALL)]


def paragraphs(page: str) -> list[str]:
    """Each row of a table and each item of a list counts as one. Headings advise nothing."""
    return [text for text in re.split(r"\n\n|\n(?=\||\d+\. |- )", page) if not text.startswith("#")]


def destructive(texts: list[str]) -> Iterator[str]:
    # A single word is a name, such as that of a flag.
    for text in (text for text in texts if len(text.split()) > 1):
        for sentence in re.split(r"(?<=\.) (?=[A-Z*`])", " ".join(text.split())):
            if DESTRUCTIVE.search(sentence):
                yield sentence


def all_destructive() -> Iterator[tuple[str, str]]:
    """Each such sentence of the product, after the path of its file."""
    for pattern in SOURCES + PAGES:
        for file in sorted(ROOT.glob(pattern)):
            path = str(file.relative_to(ROOT))
            if not re.search(r"(/|_)tests?(/|\.rs)", path):
                split = strings if file.suffix == ".rs" else paragraphs
                yield from ((path, sentence) for sentence in destructive(split(file.read_text())))
