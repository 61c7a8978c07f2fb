"""The Helm chart refuses wrong values with their name, before anything reaches a cluster."""

import json
import tomllib

import pytest

from harness.engine import execute
from harness.kubernetes.control_plane import isolated
from harness.kubernetes.release import CHART
from harness.paths import REPOSITORY


@pytest.fixture
def helm(tmp_path):
    def run(*arguments, **values):
        command = [*isolated(tmp_path, "kubernetes-helm", "helm"), *arguments, CHART, "--values=-"]
        return execute(*command, stdin=json.dumps({"image": "corelane"} | values), check=False)

    return run


def test_chart_passes_lint_and_has_the_version_of_the_program(helm):
    linted = helm("lint", "--strict")
    assert linted.returncode == 0, linted.stdout
    version = tomllib.loads((REPOSITORY / "Cargo.toml").read_text())["workspace"]["package"]["version"]
    assert f"\nversion: {version}\nappVersion: {version}\n" in (CHART / "Chart.yaml").read_text()


def test_default_cluster_id_never_changes(helm):
    assert 'cluster-id: "NjU2MjQyOWRiYzVmMzFhNA"' in helm("template", "corelane", "--namespace=events").stdout


@pytest.mark.parametrize(
    ("values", "error"),
    [
        ({"image": ""}, "--set image="),
        ({"replicas": 2}, "'/replicas': minimum: got 2, want 3"),
        ({"replicaCount": 3}, "'replicaCount' not allowed"),
        ({"tls": {"enabled": True}}, "'enabled' not allowed"),
        ({"storage": {"size": "20GB"}}, "'/storage/size'"),
        ({"clusterId": "mine"}, "'/clusterId'"),
        ({"config": {"num": {"partitions": 3}}}, "'/config/num'"),
        ({"config": {"listeners": "PLAINTEXT://:9092"}}, "config has listeners"),
        ({"config": {"log.dirs": "/tmp"}}, "config has log.dirs"),
        ({"config": {"corelane.self.healing.after.ms": 60_000}}, "no effect in a file"),
        ({"resources": {"limits": {"memory": "512m"}}}, "Write Mi or Gi"),
        ({"config": {"log.flush.interval.messages": 2**63 - 1}}, "Put it in quotes"),
        ({"config": {"log.retention.bytes": 2**53 + 1}}, "Put it in quotes"),
        ({"resources": {"requests": {"cpu": 4}}}, "Raise resources.limits.cpu"),
        ({"resources": {"requests": {"cpu": "2001m"}}}, "Raise resources.limits.cpu"),
        ({"resources": {"requests": {"memory": "2.2G"}}}, "Raise resources.limits.memory"),
        ({"podSecurityContext": {"runAsUser": 0}}, "runAsNonRoot is true"),
        ({"extraVolumes": [{"name": "data", "emptyDir": {}}]}, "a volume of the chart"),
        ({"removedNodes": [2]}, "Take it off the list"),
        ({"racks": {"names": ["a", "b", "c"]}}, "racks.enabled=true"),
        ({"racks": {"enabled": True, "names": ["a"]}}, "1 entries for 3 nodes"),
        ({"external": {"type": "Ingress"}}, "'NodePort', 'LoadBalancer'"),
        ({"external": {"host": "example.org"}}, "without external.type"),
        ({"external": {"type": "NodePort"}}, "allowUnauthenticated"),
        ({"external": {"type": "NodePort"}, "tls": {"secretName": "a", "clientAuth": "none"}}, "allowUnauthenticated"),
        ({"external": {"type": "LoadBalancer"}, "tls": {"secretName": "a"}}, "a name with {id}"),
    ],
)
def test_wrong_values_are_refused(helm, values, error):
    refused = helm("template", "corelane", **values)
    assert refused.returncode != 0
    assert error in refused.stderr


@pytest.mark.parametrize(
    ("values", "text"),
    [
        ({"config": {"log.flush.interval.messages": str(2**63 - 1)}}, f"messages={2**63 - 1}"),
        ({"config": {"log.retention.bytes": 2**53 - 1}}, f"bytes={2**53 - 1}"),
        ({"resources": {"requests": {"cpu": "2000m", "memory": "2.1G"}}}, '"memory":"2.1G"'),
        ({"resources": {"requests": {"memory": 2**31}}}, f'"memory":{2**31}'),
        ({"resources": {"requests": {"cpu": 4}, "limits": {"cpu": None}}}, '"limits":{"memory":"2Gi"}'),
        ({"resources": None}, "resources: null"),
        ({"storage": {"size": "1.5Ti"}}, "storage: 1.5Ti"),
        ({"serviceAccountName": "tiering"}, 'serviceAccountName: "tiering"'),
        ({"extraVolumes": [{"name": "store-ca", "emptyDir": {}}]}, "\n          name: store-ca"),
        ({"extraVolumeMounts": [{"name": "store-ca", "mountPath": "/ca"}]}, "\n            - mountPath: /ca"),
    ],
)
def test_right_values_arrive_as_written(helm, values, text):
    rendered = helm("template", "corelane", **values)
    assert text in rendered.stdout, rendered.stderr


@pytest.mark.parametrize("name", ["1st", "a.b", "a" * 42])
def test_release_name_must_suit_services(helm, name):
    assert "Choose another release name" in helm("template", name).stderr
