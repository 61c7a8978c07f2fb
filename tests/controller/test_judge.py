"""Does our controller answer random requests as Kafka's does, and append the same records?"""

import pytest

from controller.cases import REQUIRED
from controller.judge import CLUSTER_ID, Judge
from controller.script import Script

DRAWS_IN_A_ROUND = 800


@pytest.fixture
def judged(tmp_path):
    """Runs the rounds of a seed, and returns the cases that they have reached."""
    judges = []

    def run(seed, rounds):
        judges.append(judge := Judge(tmp_path))
        script = Script(seed, judge.model, CLUSTER_ID)
        judge.prepare(script.prelude())
        for _ in range(rounds):
            judge.compare(script.round(DRAWS_IN_A_ROUND))
        assert not judge.complaints, "\n\n".join(judge.complaints)
        return set(judge.reached)

    yield run
    for judge in judges:
        judge.end()


# A change of the draws may need another seed, one that reaches all cases in a single round.
def test_answers_and_records_are_those_of_kafka(judged):
    assert not REQUIRED - judged(seed=31, rounds=1)


@pytest.mark.full_only
@pytest.mark.parametrize("seed", [12, 14, 15, 16])
def test_the_same_in_long_runs(judged, seed):
    assert not REQUIRED - judged(seed, rounds=4)
