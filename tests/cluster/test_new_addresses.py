"""Does a cluster work again after its machines have got new addresses?"""

from contextlib import closing

import pytest

from cluster.test_forming import await_values, corelane, create, refusal, write
from harness.broker import free_port
from harness.network import Network, ip
from harness.waiting import until


def check(machine):
    return corelane("cluster", "status", "--check", "-b", machine.address)


@pytest.mark.parametrize("way", ["two move", "all move", "two join again"])
@pytest.mark.default_cases(way=["two move"])
def test_voters_move_together_without_a_leader(machines, way):
    first, *others = machines.add({"log.retention.ms": -1}), machines.add(), machines.add()
    first.found()
    for machine in others:
        machine.join(first)
    first.await_voters(3)
    create(first.address, "kept")
    write(first.address, "kept", b"before")
    for machine in others:
        machine.kill()
        machine.host += "0"
    state = first.directory / "__cluster_metadata-0" / "quorum-state"
    until("nobody leads", lambda: '"leaderId":-1' in state.read_text())
    if way == "all move":
        first.kill()
        first.host += "0"
        first.flags = [*first.founding_flags(), "--move"]
        first.spawn()
    for machine in others:
        machine.flags = machine.joining_flags(first)
        assert "with --move" in refusal(machine, *machine.flags)
        if way == "two join again":
            (machine.directory / "cluster.properties").unlink()
        else:
            machine.flags.append("--move")
        machine.spawn()
    for machine in others:
        machine.wait_until_ready()
        assert "log.retention.ms=-1" in (machine.directory / "cluster.properties").read_text()
    until("the cluster is healthy", lambda: check(first).returncode == 0)
    write(first.address, "kept", b"after")
    await_values(first.address, "kept", {b"before", b"after"})

    def has_new_addresses():
        described = corelane("cluster", "quorum", "-b", first.address).stdout
        return all(machine.controller_address in described for machine in machines.all)

    until("the log has the new addresses", has_new_addresses)


@pytest.mark.full_only
def test_a_node_does_not_start_without_the_address_that_it_has_chosen(machines):
    with closing(Network()) as network:
        network.add_hosts([2])
        first, second = machines.add(), machines.add()
        first.host = "10.0.2.1"
        first.found()
        command = second.command
        second.command = lambda: [*network.inside(2), *command()]
        joining = ["--join", first.controller_address, "--join-file", str(first.join_file)]
        second.flags = joining
        second.start().stop()
        ip("address flush dev uplink", "address add 10.0.2.3/24 dev uplink", inside=network.inside(2))
        with pytest.raises(AssertionError, match=r"advertises 10\.0\.2\.2, which is not an address of this machine"):
            second.start()
        second.kill()
        second.flags = [*joining, "--move"]
        second.start()
        until("it is reached", lambda: (it := check(first)).returncode == 0 and "10.0.2.3:9092" in it.stdout)


def test_the_health_check_connects_to_each_broker(machines):
    first, second = machines.add(), machines.add()
    first.found()
    second.settings["advertised.listeners"] = f"PLAINTEXT://{second.host}:{free_port()}"
    second.join(first)
    until("it is named", lambda: (it := check(first)).returncode == 3 and "broker 2 does not answer" in it.stderr)
    summary = "corelane: the cluster is not healthy (unreachable brokers: 1)\n"
    until("it stays up", lambda: (it := check(first)).stderr.endswith(summary) and it.stdout.count(" up  ") == 2)
