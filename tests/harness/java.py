"""Options for short-lived Java VMs. `python -m harness.java` writes the archive of Kafka's classes that they share.

Tests start well over a hundred VMs, and most of a start goes into loading and verifying the same classes.
"""

import tempfile
from pathlib import Path

from harness.batch import small
from harness.broker import ApacheKafka
from harness.paths import WORK
from harness.session import Session
from harness.topics import create_topic

# It lies among the jars, so that it goes when they are replaced. They must come first in the class path.
ARCHIVE = WORK / "kafka" / "libs" / "classes.jsa"
# The first compiler tier and the serial collector cost least. A VM ignores an archive that is missing or outdated.
QUICK_START = (
    "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData", f"-XX:SharedArchiveFile={ARCHIVE}",
    "-Xlog:disable",
)


def archive_classes() -> None:
    with tempfile.TemporaryDirectory(dir=WORK) as directory:
        kafka, written = ApacheKafka(Path(directory) / "data"), Path(directory) / ARCHIVE.name
        kafka.before = ["env", f"KAFKA_JAVA_OPTIONS=-XX:TieredStopAtLevel=1 -XX:ArchiveClassesAtExit={written}"]
        try:
            create_topic(kafka.start(), "classes")
            session = Session(kafka.address)
            with session:
                session.produce("classes", small(b"v"))
        finally:
            kafka.end()
        written.rename(ARCHIVE)


if __name__ == "__main__" and not ARCHIVE.exists():
    archive_classes()
