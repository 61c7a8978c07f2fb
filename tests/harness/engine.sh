#!/usr/bin/env bash
# Process 1 of the namespaces of harness/engine.py: engine.sh FOLDER CONTROL_GROUP
#
# It ends when its input closes. The kernel then ends the engine and all containers, also if the test was killed.
set -euo pipefail
[ $$ = 1 ] || { echo "engine.sh: only harness/engine.py may run this" >&2; exit 2; }
cd "$1"
ip link set lo up
echo 'nameserver 127.0.0.1' >resolv.conf
mount --bind resolv.conf /etc/resolv.conf
# The engines keep state in these folders, whatever their options say.
for folder in /run /opt /var/lib /dev/shm; do mount -t tmpfs tmpfs "$folder"; done
# They sync their own files often. Only volumes need the disk. Docker would hide it unless its root is a mount.
mount --mkdir -t tmpfs tmpfs /var/lib/docker
mkdir volumes /var/lib/docker/volumes
mount --bind volumes /var/lib/docker/volumes
echo "{\"deprecated-key-path\": \"$PWD/key.json\"}" >daemon.json
# Docker 20.10 still allows io_uring. Later releases answer EPERM, as this profile does.
echo '{"defaultAction": "SCMP_ACT_ALLOW", "syscalls": [{"action": "SCMP_ACT_ERRNO",
  "names": ["io_uring_setup", "io_uring_enter", "io_uring_register"]}]}' >seccomp.json
# A relative parent keeps the containers within the limits of the caller's control groups.
dockerd --config-file "$PWD/daemon.json" --host "$DOCKER_HOST" --dns 127.0.0.1 --seccomp-profile "$PWD/seccomp.json" \
    --exec-opt native.cgroupdriver=cgroupfs --cgroup-parent "$2" --init-path /usr/bin/tini-static &
read -r || true
