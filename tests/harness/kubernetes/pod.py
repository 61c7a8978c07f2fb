"""Runs the container of one pod in the engine as a kubelet would: variables, volumes, probes, restarts and the hook."""

import base64
import http.client
import os
import re
import subprocess
import threading
import time
from collections.abc import Callable
from contextlib import closing, suppress
from pathlib import Path
from typing import Any

from harness.engine import Done, Engine
from harness.kubernetes.control_plane import CORE, NAMESPACE, ControlPlane
from harness.kubernetes.services import GATEWAY

NETWORK = "pods"
# Shorter than the probes' own period, to save time.
PROBE_SECONDS = 3


def expand(text: str, variables: dict[str, str]) -> str:
    return re.sub(r"\$\$|\$\((\w+)\)", lambda found: variables.get(found[1], found[0]) if found[1] else "$", text)


class Pod:
    def __init__(self, plane: ControlPlane, engine: Engine, found: Any, address: str) -> None:
        self.name: str = found["metadata"]["name"]
        self.labels = found["metadata"]["labels"]
        self.container = f"{self.name}-{address}"
        self.deleted = threading.Event()
        # A held container does not start again.
        self.is_held = False
        self.is_ready = False
        self.readiness: Done | None = None
        self.hook: Done | None = None
        self.exit_code: int | None = None
        self.restarts = 0
        self._plane = plane
        self._engine = engine
        self._address = address
        self._spec = found["spec"]
        [self._container] = self._spec["containers"]
        self._folder = plane.folder / self.container
        machine = plane.call("GET", f"/api/v1/nodes/{self._spec['nodeName']}")
        self._machine_address = machine["status"]["addresses"][0]["address"]
        self._reported: object = None
        self._last_state: dict[str, Any] = {}

    def exec(self, *command: object, **options: Any) -> Done:
        return self._engine.docker("exec", "--interactive", self.container, *command, **options)

    def log(self) -> str:
        return self._engine.logs(self.container)

    def run(self, is_over: Callable[[], bool]) -> None:
        variables = self._variables()
        command = [expand(word, variables) for word in self._container["command"] + self._container["args"]]
        flags = [*self._flags(), *self.mount_volumes(), *(f"--env={name}={it}" for name, it in variables.items())]
        self._engine.start(*flags, f"--entrypoint={command[0]}", self._container["image"], *command[1:])
        self._report(is_running=True, is_ready=False)
        failing_since = time.monotonic()
        liveness = self._container["livenessProbe"]
        while not self.deleted.wait(PROBE_SECONDS):
            if is_over():
                return
            if self._is_alive(liveness):
                failing_since = time.monotonic()
            elif not (state := self._engine.inspect(self.container)["State"])["Running"]:
                # As with the policy FallbackToLogsOnError.
                message = self.log()[-2_048:] if state["ExitCode"] else ""
                self._last_state = {"terminated": {"exitCode": state["ExitCode"], "message": message}}
                self._report(is_running=False, is_ready=False)
                if not self.is_held:
                    self._engine.docker("start", self.container)
                    self.restarts += 1
                failing_since = time.monotonic()
                continue
            elif time.monotonic() - failing_since > liveness["failureThreshold"] * liveness["periodSeconds"]:
                self._stop(liveness.get("terminationGracePeriodSeconds", self._spec["terminationGracePeriodSeconds"]))
                continue
            probe = self._container["readinessProbe"]
            self.readiness = self._handle(probe, probe["timeoutSeconds"])
            self._report(is_running=True, is_ready=self.readiness is not None and self.readiness.returncode == 0)
        self._stop(self._spec["terminationGracePeriodSeconds"])
        self._plane.call("DELETE", f"{CORE}/pods/{self.name}", {"gracePeriodSeconds": 0})

    def mount_volumes(self) -> list[str]:
        """Also brings the files of ConfigMaps and Secrets up to date. Returns the flags for the engine."""
        folders = {volume["name"]: self._volume(volume) for volume in self._spec["volumes"]}
        return [
            f"--volume={folders[mount['name']]}:{mount['mountPath']}:{'ro' if mount.get('readOnly') else 'rw'}"
            for mount in self._container["volumeMounts"]
        ]

    def _volume(self, volume: Any) -> Path:
        folder: Path = self._folder / volume["name"]
        files = {}
        if source := volume.get("persistentVolumeClaim"):
            claim = self._plane.call("GET", f"{CORE}/persistentvolumeclaims/{source['claimName']}")
            folder = self._plane.folder / claim["spec"]["volumeName"]
            (folder / "lost+found").mkdir(0o700, parents=True, exist_ok=True)
        elif source := volume.get("configMap"):
            files = self._plane.call("GET", f"{CORE}/configmaps/{source['name']}")["data"]
        elif source := volume.get("secret"):
            data = self._plane.call("GET", f"{CORE}/secrets/{source['secretName']}")["data"]
            files = {item["path"]: base64.b64decode(data[item["key"]]).decode() for item in source["items"]}
        folder.mkdir(exist_ok=True)
        os.chown(folder, 0, self._spec["securityContext"]["fsGroup"])
        folder.chmod(0o2775)
        for name, text in files.items():
            (folder / "new").write_text(text)
            (folder / "new").chmod(source["defaultMode"])
            (folder / "new").rename(folder / name)
        return folder

    def _variables(self) -> dict[str, str]:
        fields = {f"metadata.labels['{name}']": value for name, value in self.labels.items()}
        fields["status.hostIP"] = self._machine_address
        variables: dict[str, str] = {}
        for entry in self._container["env"]:
            if "valueFrom" in entry:
                variables[entry["name"]] = fields.get(entry["valueFrom"]["fieldRef"]["fieldPath"], "")
            else:
                variables[entry["name"]] = expand(entry.get("value", ""), variables)
        return variables

    def _flags(self) -> list[str]:
        self._folder.mkdir()
        search = f"{NAMESPACE}.svc.cluster.local svc.cluster.local cluster.local"
        (self._folder / "resolv.conf").write_text(f"nameserver {GATEWAY}\nsearch {search}\noptions ndots:5\n")
        security = self._spec["securityContext"] | self._container["securityContext"]
        limits = self._container["resources"]["limits"]
        return [
            f"--name={self.container}",
            f"--network={NETWORK}",
            f"--ip={self._address}",
            f"--hostname={self.name}",
            f"--add-host={self.name}.{self._spec['subdomain']}.{NAMESPACE}.svc.cluster.local:{self._address}",
            f"--volume={self._folder}/resolv.conf:/etc/resolv.conf:ro",
            f"--user={security['runAsUser']}",
            f"--group-add={security['fsGroup']}",
            f"--read-only={security['readOnlyRootFilesystem']}",
            f"--security-opt=no-new-privileges={not security['allowPrivilegeEscalation']}",
            *(f"--cap-drop={name}" for name in security["capabilities"]["drop"]),
            f"--cpus={limits['cpu']}",
            f"--memory={limits['memory']}B",
        ]

    def _is_alive(self, probe: Any) -> bool:
        [port] = [it["containerPort"] for it in self._container["ports"] if it["name"] == probe["httpGet"]["port"]]
        with suppress(OSError), closing(http.client.HTTPConnection(self._address, port, probe["timeoutSeconds"])) as to:
            to.request("GET", probe["httpGet"]["path"])
            return to.getresponse().status == 200
        return False

    def _handle(self, handler: Any, seconds: float) -> Done | None:
        with suppress(subprocess.TimeoutExpired):
            return self.exec(*handler["exec"]["command"], check=False, seconds=seconds)
        return None

    def _stop(self, grace_seconds: int) -> None:
        deadline = time.monotonic() + grace_seconds
        self.hook = self._handle(self._container["lifecycle"]["preStop"], grace_seconds)
        left = max(2, int(deadline - time.monotonic()))
        self._engine.docker("stop", f"--time={left}", self.container, seconds=left + 60)
        self.exit_code = self._engine.inspect(self.container)["State"]["ExitCode"]

    def _report(self, is_running: bool, is_ready: bool) -> None:
        now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        state = {"running": {"startedAt": now}} if is_running else {"waiting": {"reason": "CrashLoopBackOff"}}
        container = {"name": self._container["name"], "ready": is_ready, "state": state, "lastState": self._last_state}
        status = {
            "phase": "Running",
            "podIP": self._address,
            "conditions": [{"type": "Ready", "status": str(is_ready), "lastTransitionTime": now}],
            "containerStatuses": [container],
        }
        if self._reported != (is_running, is_ready, self._last_state):
            self._plane.call("PATCH", f"{CORE}/pods/{self.name}/status", {"status": status})
        self._reported = (is_running, is_ready, self._last_state)
        self.is_ready = is_ready
