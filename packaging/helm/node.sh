#!/usr/bin/env bash
# The command, the readiness probe and the preStop hook of a pod: node.sh start ARGUMENT... | ready | stop
#
# A pod that stops puts its node into maintenance, and the next pod ends that. The controller grants maintenance to one
# node at a time, and only if the cluster can spare it.
#
# Each pod tells the others two facts on port 9405, since its node may not run yet, or may speak another protocol:
# whether it is an empty voter, and the values that only a new installation can change.
#
# An upgrade replaces this file in the old pods too, so it must work with their variables.
set -uo pipefail
state=/tmp/corelane-pod
data=/var/lib/kafka/data
domain="${POD_HOST#*.}"
# A cached address may lead to a pod of another release, so the path has the domain.
facts="$state/served/$domain"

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

host_of() {
    local pod="${POD_HOST%%.*}"
    echo "${pod%-*}-$1.$domain"
}

# `fact_of NODE NAME` prints it.
fact_of() {
    within 5 wget -q -Y off -O - "http://$(host_of "$1"):9405/$domain/$2" 2>/dev/null
}

# Two empty voters would elect each other, and serve an empty cluster beside the survivor. So an empty voter starts only
# if both others serve, or both say that they are empty too. Silence proves nothing.
await_other_voters() {
    local id empty serving silent said='' news health
    echo "$KAFKA_NODE_ID" >"$facts/empty"
    # The liveness probe must not end the wait: pods that take turns to restart would never meet.
    touch "$state/served/healthz"
    busybox httpd -f -p 9404 -h "$state/served" &
    health=$!
    while true; do
        empty=() serving=() silent=()
        for id in 0 1 2; do
            if ((id == KAFKA_NODE_ID)); then
                continue
            elif answers v1/ready "$(host_of "$id")"; then
                serving+=("$id")
            elif [ "$(fact_of "$id" empty)" = "$id" ]; then
                empty+=("$id")
            else
                silent+=("$id")
            fi
        done
        ((${#empty[@]} == 2 || ${#serving[@]} == 2)) && break
        news="Serving: ${serving[*]:-none}. Empty: ${empty[*]:-none}. Neither: ${silent[*]:-none}."
        [ "$news" = "$said" ] || echo "pod: this voter's volume is empty, so it waits until both other voters serve," \
            "or are empty too. $news" 'If two volumes are lost, see "Replace a lost volume" in docs/start/kubernetes.md.' >&2
        said="$news"
        sleep 1
    done
    kill "$health"
    wait "$health" 2>/dev/null
}

has_metadata() {
    local file
    for file in "$data"/__cluster_metadata-0/*.{log,checkpoint}; do
        # Formatting writes the snapshot at offset 0.
        [[ -s "$file" && "$file" != *-0000000000.checkpoint ]] && return
    done
    return 1
}

# A voter that has started stays empty until the cluster begins. A slower one may still have to hear that.
retract_emptiness() {
    until has_metadata; do sleep 0.2; done
    rm -f "$facts/empty"
}

start() {
    local racks port=9094 host
    # Process 1 would miss the signal, and the deleted pod would run until its grace period ends.
    trap 'exit 143' TERM
    export KAFKA_PROCESS_ROLES=broker
    export KAFKA_LISTENERS=CLIENT://:9092,INTERNAL://:9091
    export KAFKA_ADVERTISED_LISTENERS="CLIENT://$POD_HOST:9092,INTERNAL://$POD_HOST:9091"
    if ((KAFKA_NODE_ID < 3)); then
        KAFKA_PROCESS_ROLES+=,controller
        KAFKA_LISTENERS+=,CONTROLLER://:9093
        KAFKA_ADVERTISED_LISTENERS+=",CONTROLLER://$POD_HOST:9093"
    fi
    if [ -v EXTERNAL_HOST ]; then
        if [ -v FIRST_NODE_PORT ]; then port=$((FIRST_NODE_PORT + KAFKA_NODE_ID)); fi
        KAFKA_LISTENERS+=,EXTERNAL://:9094
        host="$EXTERNAL_HOST"
        if [[ "$host" == *:* ]]; then host="[$host]"; fi
        KAFKA_ADVERTISED_LISTENERS+=",EXTERNAL://$host:$port"
    fi
    export KAFKA_CORELANE_ADMIN_ADDRESS=0.0.0.0:9404
    # The scope 00 is that of a routed IPv6 address. The wildcard of IPv6 takes IPv4 too.
    if grep -qsE '^(\S+ ){3}00 ' /proc/net/if_inet6; then KAFKA_CORELANE_ADMIN_ADDRESS='[::]:9404'; fi
    if [ -v RACKS ]; then
        read -ra racks <<<"$RACKS"
        export KAFKA_BROKER_RACK="${racks[KAFKA_NODE_ID]:-$ZONE}"
        [ -n "$KAFKA_BROKER_RACK" ] || fail "this pod has no rack, because Kubernetes has not given it the label" \
            "topology.kubernetes.io/zone. Set racks.names, or enable the feature gate PodTopologyLabelsAdmission."
    fi
    # The folder outlasts a restart of the container.
    rm -rf "$state" && mkdir -p "$facts" && touch "$state/returning" || exit
    echo "${INSTALLATION:-}" >"$facts/installation"
    busybox httpd -f -p 9405 -h "$state/served" &
    if ((KAFKA_NODE_ID < 3)) && ! has_metadata; then
        # A formatted volume has passed this wait before.
        if [ -e "$data/meta.properties" ]; then echo "$KAFKA_NODE_ID" >"$facts/empty"; else await_other_voters; fi
    fi
    { retract_emptiness && end_maintenance; } &
    exec corelane start --from-environment "$@"
}

end_maintenance() {
    until [ -e "$state/stopping" ]; do
        if answers readyz; then
            touch "$state/has-served"
            # Followers could not reach a leader while they resolve its name to the last pod.
            if ((SECONDS >= DNS_CACHE_SECONDS)); then
                ask_cluster 15 --end && break
                if is_locked_out; then cp "$state/answer" "$state/returning"; else : >"$state/returning"; fi
            fi
        fi
        sleep 1
    done
    rm "$state/returning"
}

# `ask_cluster SECONDS FLAG`. Kubernetes discards a hook's output, so the answer goes to the node's log.
ask_cluster() {
    within "$1" corelane cluster maintenance "$KAFKA_NODE_ID" "$2" 2>&1 | tee "$state/answer" >/proc/1/fd/2
}

# Whether the last answer shows that this pod's commands lack a right, or that its own node refuses their certificate.
is_locked_out() {
    grep -qE "AUTHORIZATION_FAILED|$POD_HOST:9091: .*(certificate|closed the connection)" "$state/answer"
}

# Prints `TOPIC-PARTITION` for each replica of this node that is out of sync.
lagging_replicas() {
    within 8 corelane topics describe | awk -F '\t' -v id="$KAFKA_NODE_ID" '
        function has_node(list) { return list ~ "[ ,]" id "(,|$)" }
        $4 ~ /^Leader: [0-9]/ && has_node($5) && !has_node($6) { print substr($2, 8) "-" substr($3, 12) }'
}

# Likewise for each replica that a move adds to this node.
adding_replicas() {
    within 8 corelane cluster moves --json |
        sed -nE 's/^\{"topic":"([^"]+)","partition":([0-9]+),"adding":\[([0-9]+,)*'"$KAFKA_NODE_ID"'[],].*/\1-\2/p'
}

# Only updates and evictions wait for readiness. The Services ignore it.
ready() {
    local lagging behind
    [ ! -e "$facts/empty" ] || fail "this voter is empty, and waits for the other two. Its log says what they answer."
    answers readyz || fail "the node is starting, stopping or fenced. A start needs two of the nodes 0, 1 and 2."
    [ ! -s "$state/returning" ] || fail "the cluster refuses this pod's commands. Check super.users," \
        "ssl.principal.mapping.rules and the certificate. $(head -n 1 "$state/returning")"
    [ ! -e "$state/returning" ] || fail "the node waits for DNS caches, or its replicas catch up"
    lagging="$(lagging_replicas)" || exit
    [ -n "$lagging" ] || return 0
    # A throttled copy may take hours, and nothing relies on it yet.
    behind="$({ adding_replicas; echo; echo "$lagging"; } |
        awk '!NF { lags = 1; next } !lags { adding[$0]; next } !($0 in adding) { behind++ } END { print behind + 0 }')"
    ((behind == 0)) || fail "$behind replicas of this node are out of sync"
}

# Without the Service, no pod comes back. A DNS server that fails or is silent proves nothing.
is_uninstalled() {
    [[ "$(within 5 nslookup -type=a "$domain." 2>&1)" == *NXDOMAIN* ]]
}

# The Service may be back before its absence was seen. The new pods cannot join the old ones then, so no wait would end.
is_installed_anew() {
    local id theirs
    [ -v INSTALLATION ] || return
    for ((id = 0; ; id++)); do
        theirs="$(fact_of "$id" installation)" || ((id < 3)) || return
        [[ -n "$theirs" && "$theirs" != "$INSTALLATION" ]] && return
    done
}

stop() {
    local left refusals=0
    touch "$state/stopping"
    # Nothing relies on a node that has not started, and its replacement may be the repair.
    [ -e "$state/has-served" ] || return 0
    while left=$((STOP_WAIT_SECONDS - SECONDS)) && ((left > 0)); do
        is_uninstalled && return
        # The end of the last maintenance would withdraw this request.
        if [ ! -e "$state/returning" ]; then
            # --force skips only the topics that can never spare a replica.
            ask_cluster $((left < 15 ? left : 15)) --force && return
            if is_locked_out; then refusals=$((refusals + 1)); else refusals=0; fi
            # No wait cures that, and the replacement may be the repair.
            ((refusals < 3)) || fail "node $KAFKA_NODE_ID stops unasked, because the cluster refuses this pod's commands"
            is_installed_anew && return
        fi
        sleep 1
    done
    fail "node $KAFKA_NODE_ID stops although the cluster could not spare it within $STOP_WAIT_SECONDS s (stopWaitSeconds)"
}

case "${1:-}" in
    start | ready | stop) "$@" ;;
    *) fail "usage: node.sh start ARGUMENT... | ready | stop" ;;
esac
