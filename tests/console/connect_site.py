"""Consoles that know Kafka Connect clusters."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from console.site import Site
from harness.web import served


@contextmanager
def console_for(site: Site, directory: Path, *arguments: object) -> Iterator[str]:
    """The URL of a `corelane console` at which the site's users log in."""
    config = directory / "client.properties"
    config.write_text("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\n")
    sasl = str(site.broker.settings["listeners"]).split(",")[1].partition("://")[2]
    with served("console", "-b", sasl, "--command-config", config, "--address", "127.0.0.1:0", *arguments) as server:
        yield server.urls["console"]
