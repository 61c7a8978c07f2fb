"""Makes a fuzzer's first inputs from our tests, and its dictionary from the parser: seeds.py FUZZER DIRECTORY

The fuzzer adds the samples of its targets. For protocol and records, those are all the seeds.
"""

import hashlib
import re
import ssl
import sys
import tempfile
from collections.abc import Iterator
from itertools import pairwise
from pathlib import Path

from security.certificates import KEYS, PASSWORD, Authority, run

ROOT = Path(__file__).resolve().parents[2]
# Comments and characters are matched only because they may contain quotes.
RUST_TOKEN = re.compile(r"""//[^\n]*|'\\?.'|\br(#*)"(?P<raw>.*?)"\1|"(?P<plain>(?:\\.|[^"\\])*)\"""", re.DOTALL)
ESCAPES = {"n": "\n", "r": "\r", "t": "\t", "0": "\0"}
# The edges of the numeric types, which mutations of digits hardly reach.
NUMBERS = ["-1", "1e308", "1e-308", "536870911", "2147483647", "-2147483648", "4294967295", str(2**63 - 1), str(-2**63)]
# A member of a JSON object, or a statement or an option of Protobuf. An input often stays valid if it gets a whole one.
PHRASE = re.compile(r'"[\w$]+":(?:"[^"]*"|[\w.-]+|\[[^][]*]|{[^{}]*})|\w[^;{}\n]*;|\[[^][]*=[^][]*]')
# libFuzzer ignores longer words.
WORD_BYTES_MAX = 64

# The number of a target, and its input.
Seeds = Iterator[tuple[int, bytes]]


def files(pattern: str) -> list[Path]:
    found = sorted(ROOT.glob(pattern))
    assert found, f"no file matches {pattern}"
    return found


def literals(pattern: str) -> Iterator[str]:
    """The strings in Rust files."""
    for path in files(pattern):
        for token in RUST_TOKEN.finditer(path.read_text()):
            if token["raw"]:
                yield token["raw"]
            elif token["plain"]:
                yield re.sub(r"\\(.|\n *)", lambda escape: ESCAPES.get(escape[1], escape[1].strip()), token["plain"])


def jaas() -> Seeds:
    for text in literals("core/src/security/jaas/*.rs"):
        for form in ("%s", "M required %s", "KafkaServer { M required %s };"):
            yield 0, (form % text).encode()


def properties() -> Seeds:
    for path in files("tests/start/settings/*.properties"):
        yield 0, path.read_bytes()
    for text in literals("core/src/config/**/*.rs"):
        if "=" in text:
            yield from ((target, text.encode()) for target in (0, 1))


def key_stores() -> Seeds:
    with tempfile.TemporaryDirectory() as directory:
        authority = Authority(Path(directory) / "ca")
        yield 0, authority.trust_store("JKS").read_bytes()
        for kind in KEYS:
            one = authority.issue(kind, "/CN=a+UID=b/O=é, c/emailAddress=d", kind, "DNS:a,IP:::1,IP:127.0.0.1,URI:a:b")
            yield 0, one.pem.read_bytes()
            yield 0, one.java_store("JKS").read_bytes()
            # With the usual number of iterations, the fuzzer would spend its time on deriving keys.
            yield 0, one.pkcs12("-iter", "1").read_bytes()
            for cipher in ("NONE", "AES-128-CBC", "AES-256-CBC", "DES-EDE3-CBC", "PBE-SHA1-3DES", "PBE-SHA1-RC2-40"):
                store = one.pkcs12("-legacy", "-iter", "1", "-nomac", "-keypbe", cipher, "-certpbe", cipher)
                yield 0, store.read_bytes()
            certificate = one.certificate.read_text()
            for command in ([kind], ["pkcs8", "-topk8", "-iter", "1", "-passout", f"pass:{PASSWORD}"]):
                yield 0, (run("openssl", *command, "-in", one.key) + certificate).encode()
            without_extensions = run("openssl", "x509", "-new", "-subj", "/CN=a", "-key", one.key)
            for text in (certificate, without_extensions, authority.certificate.read_text()):
                yield 0, ssl.PEM_cert_to_DER_cert(text)


def schemas() -> Seeds:
    """In the tests, a schema is followed by another version or by a value. Many give only the fields."""
    record = '{"type":"record","name":"R","fields":[%s]}'
    message = 'syntax="proto3"; message M { %s } message A {} message B {} enum E { X = 0; }'
    texts = (text.replace("'", '"') for text in literals("core/formats/tests/**/*.rs"))
    for first, second in pairwise(text for text in texts if re.search('[{";]', text)):
        forms = [(0, "%s"), (0, record), (1, "%s")] if first[0] in '{["' else [(2, "%s"), (2, message), (3, "%s")]
        for target, form in forms:
            yield target, "\0".join([form % first, form % second, "ab\1" if target == 3 else second]).encode()


# The seeds of a fuzzer, and the files that have the keywords of its parser.
FUZZERS = {
    "jaas": (jaas, "core/src/security/jaas/*.rs"),
    "key_stores": (key_stores, "core/src/security/stores/pem.rs"),
    "properties": (properties, "core/src/config/*.rs"),
    "schemas": (schemas, "core/formats/src/**/*.rs"),
}


def main(fuzzer: str, directory: Path) -> None:
    (directory / "seeds").mkdir(parents=True, exist_ok=True)
    words = set(NUMBERS)
    if fuzzer in FUZZERS:
        seeds, sources = FUZZERS[fuzzer]
        for target, seed in seeds():
            data = target.to_bytes(2) + seed
            (directory / "seeds" / hashlib.sha256(data).hexdigest()).write_bytes(data)
            if fuzzer == "schemas":
                words.update(f"{it}," if it[0] == '"' else it for it in PHRASE.findall(seed.decode()))
        words.update(text for text in literals(sources) if re.fullmatch(r"[\w$./-]{2,}|[A-Z -]+", text, re.ASCII))
    short = (word for word in sorted(map(str.encode, words)) if len(word) <= WORD_BYTES_MAX)
    escaped = ("".join(f"\\x{byte:02x}" for byte in word) for word in short)
    (directory / "dictionary").write_text("".join(f'"{word}"\n' for word in escaped))


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]))
