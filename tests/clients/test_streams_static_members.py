"""Does an instance of Kafka Streams 4.4 with a `group.instance.id` restart without a rebalance?"""

import pytest

from crash.test_kill_streams import PROGRESS_SECONDS_MAX, Application
from harness.newest_kafka import QUICK_GROUPS
from harness.session import Session
from harness.streams_group import StreamsGroup
from harness.topics import create_topic
from harness.waiting import until

REFERENCE = "kafka-4.4"
BROKER_SETTINGS = QUICK_GROUPS | {f"group.streams.{bound}session.timeout.ms": 600_000 for bound in ("", "max.")}


@pytest.mark.full_only
def test_a_restart_keeps_the_epoch_and_the_tasks(broker, tmp_path):
    def stable():
        described = group.describe()
        tasks = {member.instance_id: member.assignment for member in described.members}
        is_running = "RUNNING" in application.lines()
        return is_running and described.state == "Stable" and len(tasks) == 2 and (described.epoch, tasks)

    for topic in ("clicks", "users", "joined", "counts"):
        create_topic(broker, topic, partitions=2)
    application, runs = Application(broker, tmp_path, "streams-4.4", "group.instance.id=i"), []
    with Session(broker.address) as session:
        group = StreamsGroup(session, "clicks-application")
        for _ in range(2):
            application.output_path.write_text("")
            application.start()
            try:
                runs.append(until("the application runs", stable, PROGRESS_SECONDS_MAX))
                application.process.terminate()
                application.process.wait(PROGRESS_SECONDS_MAX)
            finally:
                application.kill()
            assert [member.member_epoch for member in group.describe().members] == [-2, -2], application.story()
    assert runs[0] == runs[1]
