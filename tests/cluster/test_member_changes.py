"""Do the manual's steps for adding a disk and retiring a node work in a cluster from `--cluster` and `--join`?"""

import re

from cluster.test_forming import corelane
from harness.waiting import until


def test_a_joined_node_gets_a_second_disk(machines, tmp_path):
    first, second = machines.form(2)
    second.stop()
    cluster_id = re.search(r"cluster\.id=(.*)", (first.directory / "meta.properties").read_text())[1]
    command = ("format", "--cluster-id", cluster_id, "--ignore-formatted", "--override")
    added = tmp_path / "added"
    assert "Keep it first" in corelane(*command, f"log.dirs={added},{second.directory}").stderr
    second.settings["log.dirs"] = f"{second.directory},{added}"
    done = corelane(*command, f"log.dirs={second.directory},{added}")
    assert f"{added}: node 2 of cluster" in done.stdout, done
    second.start()
    assert str(added) in corelane("cluster", "log-dirs", "-b", second.address).stdout
    without_first = corelane(*command, f"log.dirs={tmp_path / 'new'},{added}").stderr
    assert "must join again" in without_first and "remove all data" not in without_first


def test_a_retired_voter_must_pass_its_vote_on(machines):
    first, second, third, fourth = machines.form(4)

    def cluster(*words):
        return corelane("cluster", *words, "-b", fourth.address)

    def unregister():
        done = cluster("unregister", "--id", 1)
        return None if "is up" in done.stderr else done

    first.stop()
    refused = until("the broker is down", unregister)
    assert refused.returncode == 1 and "remove-controller --id 1" in refused.stderr, refused
    for words in ("quorum remove-controller --id 1", "quorum add-controller --id 4", "unregister --id 1"):
        assert (done := cluster(*words.split())).returncode == 0, done
    second.kill()
    assert third.voters() == [2, 3, 4]
