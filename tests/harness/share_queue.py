"""A topic and a share group of the same name, for tests over the bare protocol."""

from contextlib import ExitStack

from harness.batch import small
from harness.broker import Broker
from harness.session import Session
from harness.share_session import ShareSession, configure_group
from harness.share_state import ShareState
from harness.topics import create_topic


class Queue(ExitStack):
    def __init__(self, broker: Broker, name: str, partitions: int = 1, start: int = 0, **topic_settings: object):
        super().__init__()
        self.broker, self.name, self.partitions = broker, name, partitions
        self.topic_id = create_topic(broker, name, partitions, **topic_settings)
        self.admin = self.enter_context(Session(broker.address))
        self.states = [ShareState(broker.address, name, self.topic_id, index) for index in range(partitions)]
        assert not any(state.initialize(start) for state in self.states)

    def configure(self, **settings: object) -> None:
        assert configure_group(self.admin, self.name, **settings) == 0

    def produce(self, *batch_lengths: int, partition: int = 0, value: bytes = b"job") -> None:
        for length in batch_lengths:
            assert self.admin.produce(self.name, small(*[value] * length), partition=partition).error == 0

    def member(self, name: str = "m") -> ShareSession:
        session = ShareSession(self.broker.address, self.name, name, self.topic_id, range(self.partitions))
        return self.enter_context(session)

    def kill_and_start(self) -> None:
        self.broker.kill()
        self.broker.start()
        self.admin = self.enter_context(Session(self.broker.address))
