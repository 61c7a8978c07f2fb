#!/usr/bin/env bash
# The command, the readiness probe and the preStop hook of a pod: node.sh start ARGUMENT... | ready | stop
#
# A pod that stops puts its node into maintenance, and the next pod ends that. The controller grants maintenance to one
# node at a time, and only if the cluster can spare it.
#
# An upgrade replaces this file in the old pods too, so `ready` and `stop` must work with their variables.
set -uo pipefail
state=/tmp/corelane-pod

fail() {
    echo "pod: $*" >&2
    exit 1
}

# `within SECONDS COMMAND...`. Each call of BusyBox's timeout would leave a zombie, since the node reaps no orphans.
within() {
    local deadline=$((SECONDS + $1))
    "${@:2}" &
    while kill -0 $!; do
        ((SECONDS <= deadline)) || kill -KILL $!
        sleep 0.1
    done 2>/dev/null
    wait $!
}

# `answers PATH [HOST]`: whether a health route reports success.
answers() {
    within 5 wget -q -Y off -O /dev/null "http://${2:-127.0.0.1}:9404/$1" 2>/dev/null
}

# Two empty voters would elect each other, and serve an empty cluster beside the survivor. In a new cluster, either no
# other voter has served, or soon both have.
check_other_voters() {
    local id serving pod="${POD_HOST%%.*}"
    while ((SECONDS < 10)); do
        serving=()
        for id in 0 1 2; do
            if ((id != KAFKA_NODE_ID)) && answers v1/ready "${pod%-*}-$id.${POD_HOST#*.}"; then serving+=("$id"); fi
        done
        case ${#serving[@]} in
            # The survivor may miss one answer.
            0) [ -e "$state-survivor" ] || return 0 ;;
            1) echo "${serving[0]}" >"$state-survivor" ;;
            2) return 0 ;;
        esac
        sleep 1
    done
    fail "this voter's volume is empty, and of the other two only node $(<"$state-survivor") serves." \
        'Start the third one. If its volume is lost too, see "Replace a lost volume" in docs/start/kubernetes.md.'
}

start() {
    local racks port=9094
    # Process 1 would miss the signal, and the deleted pod would run until its grace period ends.
    trap 'exit 143' TERM
    export KAFKA_PROCESS_ROLES=broker
    export KAFKA_LISTENERS=CLIENT://:9092,INTERNAL://:9091
    export KAFKA_ADVERTISED_LISTENERS="CLIENT://$POD_HOST:9092,INTERNAL://$POD_HOST:9091"
    if ((KAFKA_NODE_ID < 3)); then
        [ -e /var/lib/kafka/data/meta.properties ] || check_other_voters
        KAFKA_PROCESS_ROLES+=,controller
        KAFKA_LISTENERS+=,CONTROLLER://:9093
        KAFKA_ADVERTISED_LISTENERS+=",CONTROLLER://$POD_HOST:9093"
    fi
    if [ -v EXTERNAL_HOST ]; then
        if [ -v FIRST_NODE_PORT ]; then port=$((FIRST_NODE_PORT + KAFKA_NODE_ID)); fi
        KAFKA_LISTENERS+=,EXTERNAL://:9094
        KAFKA_ADVERTISED_LISTENERS+=",EXTERNAL://$EXTERNAL_HOST:$port"
    fi
    if [ -v RACKS ]; then
        read -ra racks <<<"$RACKS"
        export KAFKA_BROKER_RACK="${racks[KAFKA_NODE_ID]:-$ZONE}"
        [ -n "$KAFKA_BROKER_RACK" ] || fail "this pod has no rack, because Kubernetes has not given it the label" \
            "topology.kubernetes.io/zone. Set racks.names, or enable the feature gate PodTopologyLabelsAdmission."
    fi
    # The folder outlasts a restart of the container.
    rm -rf "$state" && mkdir "$state" && touch "$state/returning" || exit
    end_maintenance &
    exec corelane start --from-environment "$@"
}

end_maintenance() {
    until [ -e "$state/stopping" ]; do
        if answers readyz; then
            touch "$state/has-served"
            # Followers could not reach a leader while they resolve its name to the last pod.
            ((SECONDS >= DNS_CACHE_SECONDS)) && within 15 corelane cluster maintenance "$KAFKA_NODE_ID" --end && break
        fi
        sleep 1
    done
    rm "$state/returning"
}

# Only updates and evictions wait for readiness. The Services ignore it.
ready() {
    answers readyz || fail "the node is starting, stopping or fenced. A start needs two of the nodes 0, 1 and 2."
    [ ! -e "$state/returning" ] || fail "the node waits for DNS caches, or its replicas catch up"
    within 10 corelane topics describe | awk -F '\t' -v id="$KAFKA_NODE_ID" '
        function has_node(list) { return list ~ "[ ,]" id "(,|$)" }
        $4 ~ /^Leader: [0-9]/ && has_node($5) && !has_node($6) { behind++ }
        END { if (behind) { print "pod: " behind " replicas of this node are out of sync"; exit 1 } }'
}

# Without the Service, no pod comes back. A DNS server that fails or is silent proves nothing.
is_uninstalled() {
    [[ "$(within 5 nslookup -type=a "${POD_HOST#*.}." 2>&1)" == *NXDOMAIN* ]]
}

stop() {
    local left
    touch "$state/stopping"
    # Nothing relies on a node that has not started, and its replacement may be the repair.
    [ -e "$state/has-served" ] || return 0
    while left=$((STOP_WAIT_SECONDS - SECONDS)) && ((left > 0)); do
        is_uninstalled && return
        # The end of the last maintenance would withdraw this request. --force skips only the topics that can never
        # spare a replica. Kubernetes discards a hook's output, so it goes to the node's log.
        [ ! -e "$state/returning" ] &&
            within $((left < 15 ? left : 15)) corelane cluster maintenance "$KAFKA_NODE_ID" --force &>/proc/1/fd/2 &&
            return
        sleep 1
    done
    fail "node $KAFKA_NODE_ID stops although the cluster could not spare it within $STOP_WAIT_SECONDS s (stopWaitSeconds)"
}

case "${1:-}" in
    start | ready | stop) "$@" ;;
    *) fail "usage: node.sh start ARGUMENT... | ready | stop" ;;
esac
