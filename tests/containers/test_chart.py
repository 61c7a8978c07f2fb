"""The Helm chart under a real control plane, with its containers, probes and hooks in the engine."""

import re
import socket
import ssl

import pytest

from harness.broker import Corelane
from harness.engine import execute
from harness.kubernetes.control_plane import control_plane
from harness.kubernetes.kubelet import MACHINES, ZONE, machines
from harness.kubernetes.release import DOMAIN, TOPIC, Release


@pytest.fixture(scope="module")
def kubernetes(module_engine, tmp_path_factory):
    with control_plane(tmp_path_factory.mktemp("kubernetes")) as plane, machines(plane, module_engine) as kubelet:
        yield plane, kubelet


@pytest.fixture
def release(kubernetes, module_engine):
    release = Release(*kubernetes)
    yield release
    print(release.plane.kubectl("get", "events", "--field-selector=type=Warning").stdout)
    for pod in release.history():
        print(f"--- {pod.container}\nprobe: {pod.readiness}\nhook: {pod.hook}\n{pod.log()[-6_000:]}")
    kill(module_engine, *release.history())
    release.uninstall()
    release.plane.kubectl("delete", "persistentvolumeclaims,secrets", "--all")


def kill(engine, *pods):
    """The containers stay down."""
    for pod in pods:
        pod.is_held = True
    engine.docker("kill", *(pod.container for pod in pods), check=False)


def assert_spared(pods):
    for pod in pods:
        assert (pod.hook.returncode, pod.exit_code) == (0, 0), pod.container
        assert "may be stopped" in pod.log()


def assert_healthy(release):
    status = release.corelane("cluster", "status", "--check")
    assert "maintenance" not in status
    # Only the script's background job stays a zombie. One for each probe would use up the process ids.
    assert release.pod(0).exec("ps", "-o", "stat").stdout.count("Z") <= 1
    return status


def until_waiting(release, pods, answers):
    for pod in pods:
        release.until("it starts or waits", lambda it=pod: it.readiness and (it.is_ready or answers in it.log()))
        assert "ready in" not in pod.log()
        assert pod.restarts == 0


def issue_certificate(release, folder):
    for old in [*folder.glob("broker.pem"), *folder.glob("alice.*")]:
        old.unlink()
    hosts = [f"--host={host}" for host in (DOMAIN, f"*.{DOMAIN}", *MACHINES)]
    execute(Corelane.binary, "certificates", *hosts, "--client=alice", folder)
    files = [f"--from-file=tls-combined.pem={folder}/broker.pem", f"--from-file=ca.crt={folder}/ca.pem"]
    release.plane.kubectl("delete", "secret", "corelane-tls", "--ignore-not-found")
    release.plane.kubectl("create", "secret", "generic", "corelane-tls", *files)
    release.client |= dict(line.split("=", 1) for line in (folder / "alice.conf").read_text().splitlines())


def served_certificate(folder, client):
    context = ssl.create_default_context(cafile=folder / "ca.pem")
    # In this version, the handshake itself fails for a client that is refused.
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    if client:
        context.load_cert_chain(folder / f"{client}.pem")
    host = min(MACHINES)
    with socket.create_connection((host, 30092), 60) as plain, context.wrap_socket(plain, server_hostname=host) as tls:
        return tls.getpeercert(binary_form=True)


def test_rolling_update_with_tls_acls_and_racks(release, tmp_path):
    issue_certificate(release, tmp_path)
    config = {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:CN=broker;User:CN=alice",
    }
    tls = {"secretName": "corelane-tls"}
    release.install(tls=tls, racks={"enabled": True}, external={"type": "NodePort"}, config=config)
    # No waiting makes a node spare for this topic.
    release.corelane("topics", "create", "single", "--replication-factor=1")
    old = release.pods()
    with release.producing():
        release.apply(config=config | {"log.retention.bytes": 10_737_418_240})
        release.until_rolled_out()
    assert_spared(old)
    assert [pod.restarts for pod in release.history()] == [0] * 6
    zones = [pod.labels[ZONE] for pod in release.pods()]
    assert sorted(zones) == ["zone-a", "zone-b", "zone-c"]
    assert re.findall(r"^\d +\S+ +(zone-.)", assert_healthy(release), re.MULTILINE) == zones
    assert "retention.bytes=10737418240" in release.corelane("topics", "describe", TOPIC)
    inside = release.pod(0).exec("env", f"CORELANE_BOOTSTRAP_SERVERS={DOMAIN}:9092", "corelane", "topics", "list")
    assert TOPIC in inside.stdout

    with pytest.raises(ssl.SSLError):
        served_certificate(tmp_path, None)
    before = served_certificate(tmp_path, "alice")
    issue_certificate(release, tmp_path)
    release.pod(0).mount_volumes()
    release.until("the renewed certificate is served", lambda: served_certificate(tmp_path, "alice") != before)


def test_update_waits_while_another_node_is_down(release, module_engine):
    release.install()
    old = release.pods()
    with release.producing():
        release.until("the budget allows an eviction", lambda: release.may_evict(2))
        kill(module_engine, old[0])
        release.until("the budget refuses it", lambda: not release.may_evict(2))
        # The StatefulSet deletes the last pod, whatever the state of the first.
        release.apply(podAnnotations={"update": "1"})
        release.until("the hook asks again", lambda: old[2].hook or old[2].log().count("needs it while") >= 2)
        assert old[2].hook is None, "the hook did not wait"
        release.until_written()
        assert not old[1].deleted.is_set()
        old[0].is_held = False
        release.until_rolled_out()
    assert_spared(old)
    assert_healthy(release)


def test_hook_gives_up_in_time_for_a_clean_stop(release, module_engine):
    release.install(stopWaitSeconds=10)
    old = release.pods()
    with release.producing():
        kill(module_engine, old[0])
        release.until("the budget refuses an eviction", lambda: not release.may_evict(2))
        release.plane.kubectl("delete", "pod", "corelane-2")
        assert "could not spare it within 10 s" in old[2].hook.stderr
        assert old[2].exit_code == 0
        old[0].is_held = False
        release.until_rolled_out()
    assert_healthy(release)


def test_signal_ends_the_wait_of_the_hook(release):
    release.install()
    old = release.pod(2)
    release.corelane("cluster", "maintenance", 1)
    release.plane.kubectl("delete", "pod", "corelane-2", "--wait=false")
    release.until("the hook waits", lambda: "node 1 is in maintenance" in old.log())
    old.exec("kill", 1, check=False)
    release.until_rolled_out()
    assert old.exit_code == 0
    release.corelane("cluster", "maintenance", 1, "--end", "--force")
    assert_healthy(release)


def test_bad_update_stops_at_one_pod_and_rolls_back(release):
    release.install()
    old = release.pods()
    with release.producing():
        release.apply(config={"num.partitions": "many"})
        release.until("the new pod keeps failing", lambda: release.pod(2).restarts >= 2)
        assert "num.partitions" in release.pod(2).log()
        release.until_written()
        release.plane.helm("rollback", "corelane")
        release.until_rolled_out()
    assert release.pods()[:2] == old[:2]
    assert_healthy(release)


def test_all_pods_deleted_or_killed_at_once(release, module_engine):
    release.install()
    with release.producing():
        old = release.pods()
        release.plane.kubectl("delete", "pods", "--all")
        release.until_rolled_out()
        assert_spared(old)
        kill(module_engine, *release.pods())
        release.plane.kubectl("delete", "pods", "--all")
        release.until_rolled_out()
    assert_healthy(release)


def test_reinstall_keeps_the_data_and_can_turn_on_tls(release, tmp_path):
    release.install()
    tls = {"secretName": "corelane-tls"}
    with release.producing():
        assert "Uninstall the release" in release.refusal(tls=tls)
        assert "set clusterId to it" in release.refusal(clusterId="5L6g3nShT-eMCtK--X86sw")
        assert "resize the PersistentVolumeClaims" in release.refusal(storage={"size": "30Gi"})
    release.uninstall()
    assert [pod.exit_code for pod in release.history()] == [0, 0, 0]
    issue_certificate(release, tmp_path)
    release.apply(tls=tls)
    release.until_rolled_out()
    with release.producing():
        assert_healthy(release)


def test_lost_volume_is_refilled_before_the_pod_is_ready(release, module_engine):
    release.install()
    with release.producing():
        release.pod(0).exec("corelane", "produce", TOPIC + "-large", stdin=("x" * 100_000 + "\n") * 100)
        throttle = ["configs", "alter", "--topic", TOPIC + "-large"]
        release.corelane(*throttle, "--add-config=leader.replication.throttled.replicas=*")
        release.corelane("configs", "alter", "--broker-defaults", "--add-config=leader.replication.throttled.rate=1000")
        kill(module_engine, release.pod(1))
        release.plane.kubectl("delete", "pvc/data-corelane-1", "pod/corelane-1")
        release.until("the new pod lags", lambda: "replicas of this node are out" in str(release.pod(1).readiness))
        assert not release.may_evict(2)
        unready = release.pod(0).exec("corelane", "topics", "list", "-b", f"corelane-1.{DOMAIN}:9092")
        assert TOPIC in unready.stdout
        release.corelane(*throttle, "--delete-config=leader.replication.throttled.replicas")
        release.until_rolled_out()
    assert_healthy(release)
    release.corelane("cluster", "verify", "--topic", TOPIC)


def test_two_lost_volumes_begin_no_empty_cluster(release, module_engine):
    release.install()
    kill(module_engine, release.pod(1), release.pod(2))
    release.plane.kubectl("delete", "pvc/data-corelane-1", "pod/corelane-1", "pvc/data-corelane-2", "pod/corelane-2")
    release.until("both have a new pod", lambda: len(release.history()) == 5)
    empty = release.pods()[1:]
    until_waiting(release, empty, "Serving: 0. Empty: ")
    assert release.pod(0).restarts == 0
    assert TOPIC in release.corelane("topics", "list")
    kill(module_engine, release.pod(0))
    until_waiting(release, empty, "Neither: 0.")


def test_silent_survivor_is_not_taken_for_empty(release, module_engine):
    release.install()
    kill(module_engine, *release.pods())
    release.plane.kubectl("delete", "pvc/data-corelane-1", "pod/corelane-1", "pvc/data-corelane-2", "pod/corelane-2")
    release.until("both have a new pod", lambda: len(release.history()) == 5)
    until_waiting(release, release.pods()[1:], "Neither: 0.")


def test_rollback_after_a_wrong_super_user_does_not_wait_for_the_hook(release):
    release.install()
    authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
    release.apply(config={"authorizer.class.name": authorizer, "super.users": "User:typo"})
    release.until("the probe names the cause", lambda: "Check super.users" in str(release.pod(2).readiness))
    stuck = release.pod(2)
    release.plane.helm("rollback", "corelane")
    release.until_rolled_out()
    assert "the cluster refuses this pod's commands" in stuck.hook.stderr
    assert_healthy(release)


def test_old_pods_end_when_a_new_installation_has_tls(release, tmp_path):
    release.install()
    old = release.pods()
    issue_certificate(release, tmp_path)
    # It keeps the hooks waiting, and the Service's name never goes.
    release.corelane("cluster", "maintenance", 0)
    release.values["tls"] = {"secretName": "corelane-tls"}
    release.plane.kubectl("delete", "statefulset/corelane", "--wait=false")
    release.until("all pods are deleted", lambda: all(pod.deleted.is_set() for pod in old))
    release.apply()
    release.until_rolled_out()
    assert [(pod.hook.returncode, pod.exit_code) for pod in old] == [(0, 0)] * 3


def test_pod_is_ready_while_it_receives_the_copies_of_a_move(release):
    release.install(replicas=4)
    release.corelane("topics", "create", "large", "--partitions=4")
    release.pod(0).exec("corelane", "produce", "large", stdin=("x" * 100_000 + "\n") * 400)
    release.corelane("cluster", "move", "--from=0", "--topic=large", "--throttle=1000", "--no-wait")
    for pod in release.pods():
        probe = pod.exec("bash", "/etc/corelane/chart/node.sh", "ready", check=False)
        assert probe.returncode == 0, probe.stderr
    assert '"adding":[' in release.corelane("cluster", "moves", "--json")


def test_scale_down_is_refused_for_a_pod_that_is_down(release, module_engine):
    release.install(replicas=4)
    kill(module_engine, release.pod(3))
    release.until("the pod is not ready", lambda: not release.pod(3).is_ready)
    assert "would stop node 3 with its partitions" in release.refusal(replicas=3)
    release.corelane("cluster", "remove", 3)
    release.apply(replicas=3, removedNodes=[3])
    release.until_rolled_out()


def test_scale_up_and_down(release):
    release.install(racks={"enabled": True, "names": ["left", "middle", "right", "left"]})
    old = release.pods()
    with release.producing():
        release.apply(replicas=4)
        release.until_rolled_out()
        release.corelane("cluster", "balance")
        assert re.search(r"^3 +\S+ +left +up +\d+ +[1-9]", assert_healthy(release), re.MULTILINE)
        assert "corelane cluster remove 3" in release.refusal(replicas=3)
        release.corelane("cluster", "remove", 3)
        release.until("the node refuses to start", lambda: release.pod(3).restarts >= 2)
        release.apply(replicas=3)
        release.until_rolled_out()
        assert_healthy(release)
        release.plane.kubectl("delete", "pvc/data-corelane-3")
        release.apply(replicas=4)
        release.until_rolled_out()
    assert release.pods()[:3] == old


def test_liveness_probe_replaces_a_node_that_hangs(release, module_engine):
    release.install()
    with release.producing():
        module_engine.docker("kill", "--signal=STOP", release.pod(1).container)
        release.until("the container starts again", lambda: release.pod(1).restarts == 1)
        release.until_rolled_out()
    assert_healthy(release)


def test_defaults_start_and_load_balancers_are_advertised(release):
    release.values = {"image": "corelane"}
    release.install()
    assert_healthy(release)
    start = ["env", "RACKS=", "ZONE=", "bash", "/etc/corelane/chart/node.sh", "start"]
    assert "Set racks.names" in release.pod(0).exec(*start, check=False).stderr
    host = "kafka-{id}.example.org"
    external = {"type": "LoadBalancer", "host": host, "annotations": {"name": host}, "allowUnauthenticated": True}
    release.apply(external=external, dnsCacheSeconds=5)
    release.until_rolled_out()
    assert "name: kafka-2.example.org" in release.plane.kubectl("get", "service/corelane-2-external", "-oyaml").stdout
    assert "EXTERNAL://kafka-2.example.org:9094" in release.corelane("configs", "describe", "--broker=2", "--all")
