"""Does a node that was restored, formatted again or recovered by mistake harm only itself?"""

import shutil
import subprocess

import pytest

from cluster.test_forming import corelane, create, refusal
from harness.waiting import until

FORGOTTEN = "takes itself for the only voter"
IGNORED = "does not count this node among its voters"


def cluster_with_early_copy(machines, copy):
    """The copy of the first node is from before the others joined."""
    first, *others = (machines.add() for _ in range(3))
    first.found()
    first.stop()
    shutil.copytree(first.directory, copy)
    first.start()
    for machine in others:
        machine.join(first)
    first.await_voters(3)
    until("the joins have ended", lambda: not any((it.directory / ".corelane_join").exists() for it in others))
    return first, others


def restore(machine, copy):
    shutil.rmtree(machine.directory)
    shutil.copytree(copy, machine.directory)


def assert_only_it_ends(confused, others):
    until("a node has ended", lambda: not all(it.is_alive() for it in (confused, *others)))
    assert FORGOTTEN in confused.output_tail()
    assert others[0].voters() == [1, 2, 3]
    create(others[0].address, "later")
    assert all(it.is_alive() for it in others)


def test_a_first_node_from_an_early_copy_stops_and_remembers_why(machines, tmp_path):
    first, others = cluster_with_early_copy(machines, tmp_path / "copy")
    first.stop()
    assert others[0].voters() == [1, 2, 3]
    restore(first, tmp_path / "copy")
    first.spawn()
    assert_only_it_ends(first, others)
    for machine in (first, *others):
        machine.kill()
    assert FORGOTTEN in refusal(first)
    first.flags = ["--recover-quorum"]
    first.start().stop()
    assert first.start().voters() == [1]


@pytest.mark.full_only
def test_the_others_pass_over_a_restored_node_that_has_started_before_them(machines, tmp_path):
    first, others = cluster_with_early_copy(machines, tmp_path / "copy")
    for machine in (*others, first):
        machine.kill()
    restore(first, tmp_path / "copy")
    first.start()
    for machine in others:
        machine.spawn()
    for machine in others:
        machine.wait_until_ready()
    assert_only_it_ends(first, others)


@pytest.mark.full_only
def test_a_copy_from_just_after_a_recovery_stops_too(machines, tmp_path):
    first, others = cluster_with_early_copy(machines, tmp_path / "before")
    for machine in (*others, first):
        machine.kill()
    first.flags = ["--recover-quorum"]
    first.start().stop()
    shutil.copytree(first.directory, tmp_path / "copy")
    first.start()
    for machine in others:
        (machine.directory / ".corelane_controller").unlink()
        for path in (machine.directory / "__cluster_metadata-0").iterdir():
            path.unlink()
        machine.start()
    until("the others vote", lambda: corelane("cluster", "grow", "-b", first.address) and len(first.voters()) == 3)
    first.stop()
    assert others[0].voters() == [1, 2, 3]
    restore(first, tmp_path / "copy")
    first.spawn()
    assert_only_it_ends(first, others)
    first.kill()
    assert FORGOTTEN in refusal(first)


def test_a_voter_that_is_formatted_as_the_only_one_does_not_begin_the_cluster_again(quorum_with):
    cluster = quorum_with(is_combined=False, is_static=False).start()
    voter = cluster.standbys()[0]
    voter.kill()
    voter.format_options = ("--standalone",)
    voter.format(cluster.id, cluster.toolbox)
    for _ in range(2):
        said = voter.refusal()
        assert "Replace a dead voter" in said and "ready in" not in said
    assert len(cluster.running_voters()) == 2
    cluster.await_caught_up()


@pytest.mark.parametrize("is_static", [True, False], ids=["static", "dynamic"])
@pytest.mark.default_cases(is_static=[False])
def test_a_recovery_is_refused_while_another_voter_answers(quorum_with, is_static):
    cluster = quorum_with(is_combined=False, is_static=is_static).start()
    voter = cluster.standbys()[0]
    voter.stop()
    # Only its log names the others.
    cluster.name_voters([voter.node_id], is_static=False)
    voter.write_properties()
    before = {path: path.read_bytes() for path in voter.metadata_directory.iterdir()}
    voter.start_options = ["--recover-quorum"]
    said = voter.refusal()
    assert any(f"the controller at {it.quorum_address} still runs" in said for it in cluster.running_voters())
    assert {path: path.read_bytes() for path in voter.metadata_directory.iterdir()} == before
    voter.start_options = []
    cluster.name_voters(cluster.voters, is_static)
    cluster.start_nodes(voter.node_id)


def test_a_recovered_voter_and_its_former_voters_leave_each_other_alone(quorum_with):
    cluster = quorum_with(is_combined=False, is_static=False).start()
    recovered, former = cluster.active(), cluster.standbys()
    for voter in (*former, recovered):
        voter.kill()
    recovered.start_options = ["--recover-quorum"]
    recovered.start().stop()
    recovered.start_options = []
    epoch = recovered.start().describe_quorum().leader_epoch
    cluster.start_nodes(*(voter.node_id for voter in former))
    until("they have asked it", lambda: any(IGNORED in voter.said() for voter in former))
    until("they have their own leader", lambda: any(len(it.describe_quorum().current_voters) == 3 for it in former))
    assert recovered.describe_quorum().leader_epoch == epoch


def test_a_voter_that_starts_long_before_the_others_waits_for_them(quorum_with):
    cluster = quorum_with().start()
    early, late = cluster.standbys()
    for voter in (early, late, cluster.active()):
        voter.kill()
    early.settings["initial.broker.registration.timeout.ms"] = 5_000
    cluster.spawn(early)
    early.await_output("a controller cannot be reached")
    with pytest.raises(subprocess.TimeoutExpired):
        early.process.wait(6)
    cluster.spawn(late)
    assert cluster.voter_ids() == {1, 2, 3}
