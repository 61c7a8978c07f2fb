"""etcd, the API server, the controllers and the scheduler. `tests/setup/wide kubernetes` installs them."""

import json
import os
import secrets
import ssl
import subprocess
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from harness.engine import Done, execute
from harness.paths import WORK
from harness.waiting import until

NAMESPACE = "events"
CORE = f"/api/v1/namespaces/{NAMESPACE}"
SERVER = "https://127.0.0.1:6443"
CONTROLLERS = "statefulset,disruption,endpointslice,garbagecollector,serviceaccount,persistentvolume-binder"
START_SECONDS_MAX = 240


def isolated(folder: Path, package: str, program: str) -> list[str]:
    """The start of a command that knows no cluster and no settings but those in `folder`."""
    path = WORK / package / "bin" / program
    assert path.exists(), f"{program} is missing: tests/setup/wide kubernetes"
    return ["env", "-i", f"PATH={os.defpath}", f"HOME={folder}", f"KUBECONFIG={folder}/kubeconfig", str(path)]


class ControlPlane:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._token = secrets.token_hex()
        subject = ["-subj", "/CN=kubernetes", "-addext", "subjectAltName=IP:127.0.0.1"]
        files = ["-keyout", folder / "key.pem", "-out", folder / "certificate.pem"]
        execute("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", *subject, *files)
        (folder / "tokens.csv").write_text(f"{self._token},admin,admin,system:masters\n")
        config = {
            "clusters": [{"name": "test", "cluster": {"server": SERVER, "certificate-authority": "certificate.pem"}}],
            "users": [{"name": "test", "user": {"token": self._token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test", "namespace": NAMESPACE}}],
            "current-context": "test",
        }
        (folder / "kubeconfig").write_text(json.dumps(config))
        https = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=folder / "certificate.pem"))
        self._opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), https)

    def call(self, method: str, path: str, body: object = None) -> Any:
        kind = "application/strategic-merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self._token}", "Content-Type": kind}
        data = None if body is None else json.dumps(body).encode()
        with self._opener.open(urllib.request.Request(SERVER + path, data, headers, method=method), timeout=60) as got:
            return json.load(got)

    def named(self, path: str) -> dict[str, Any]:
        return {item["metadata"]["name"]: item for item in self.call("GET", path)["items"]}

    def kubectl(self, *arguments: object, **options: Any) -> Done:
        return self._client("kubernetes-client", "kubectl", *arguments, **options)

    def helm(self, *arguments: object, **options: Any) -> Done:
        return self._client("kubernetes-helm", "helm", *arguments, **options)

    def _client(self, package: str, program: str, *arguments: object, **options: Any) -> Done:
        assert (self.folder / "kubeconfig").exists(), f"without its kubeconfig, {program} would try a default address"
        return execute(*isolated(self.folder, package, program), *arguments, **options)


@contextmanager
def control_plane(folder: Path) -> Iterator[ControlPlane]:
    """It takes fixed ports, so the caller must be in a network of its own."""
    plane = ControlPlane(folder)
    processes: dict[str, subprocess.Popen[bytes]] = {}

    def has_any(path: str) -> bool:
        for program, process in processes.items():
            assert process.poll() is None, (folder / f"{program}.log").read_text()[-2_000:]
        return bool(plane.named(path))

    with ExitStack() as stack:

        def start(package: str, program: str, *flags: str) -> None:
            log = stack.enter_context((folder / f"{program}.log").open("w"))
            command = ["setpriv", "--pdeathsig=KILL", *isolated(folder, package, program), *flags]
            processes[program] = stack.enter_context(subprocess.Popen(command, cwd=folder, stdout=log, stderr=log))
            stack.callback(processes[program].kill)

        start("etcd", "etcd", "--unsafe-no-fsync")
        start(
            "kubernetes-server",
            "kube-apiserver",
            "--etcd-servers=http://127.0.0.1:2379",
            "--bind-address=127.0.0.1",
            "--advertise-address=127.0.0.1",
            "--endpoint-reconciler-type=none",
            "--service-cluster-ip-range=10.96.0.0/24",
            "--tls-cert-file=certificate.pem",
            "--tls-private-key-file=key.pem",
            "--token-auth-file=tokens.csv",
            "--service-account-issuer=test",
            "--service-account-key-file=key.pem",
            "--service-account-signing-key-file=key.pem",
            "--feature-gates=PodTopologyLabelsAdmission=true",
            # No controller would lift the taint from the machines.
            "--disable-admission-plugins=TaintNodesByCondition",
        )
        until("the API server answers", lambda: has_any("/api/v1/namespaces"), START_SECONDS_MAX)
        flags = ["--kubeconfig=kubeconfig", "--leader-elect=false", "--secure-port=0"]
        start("kubernetes-server", "kube-controller-manager", *flags, f"--controllers={CONTROLLERS},pvc-protection")
        start("kubernetes-server", "kube-scheduler", *flags)
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        plane.call("POST", "/api/v1/namespaces", {"metadata": {"name": NAMESPACE, "labels": labels}})
        until("the controllers run", lambda: has_any(f"{CORE}/serviceaccounts"), START_SECONDS_MAX)
        yield plane
