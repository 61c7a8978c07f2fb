# The steps of tests/run: runs them, counts their tests, and writes the record. The caller sets `work` and `tier`.

logs="$work/results/$tier"
mkdir -p "$logs"
rm -f "$logs/steps"
passed=0
failed=0
skipped=0

# `step NAME COMMAND...`: runs it, keeps its output beside the results, and counts it as one check unless its output
# has counts of its own (cargo test, pytest).
step() {
    local name="$1" started=$SECONDS status
    shift
    echo "== $name"
    "$@" 2>&1 | tee "$logs/$name.log"
    status=${PIPESTATUS[0]}
    result "$name" "$status" $((SECONDS - started))
    return "$status"
}

# `beside NAME COMMAND...` begins a step that runs beside the next ones; `join NAME` waits for it and prints its output.
declare -A groups
beside() {
    local name="$1"
    shift
    echo "== $name: begins"
    # A process group of its own, so that Ctrl-C can be passed on to all of it.
    set -m
    (
        started=$SECONDS
        "$@" >"$logs/$name.log" 2>&1 </dev/null
        echo "$? $((SECONDS - started))" >"$logs/$name.end"
    ) &
    groups[$name]=$!
    set +m
}
trap 'for group in "${groups[@]}"; do kill -INT -- "-$group"; done; exit 130' INT TERM

join() {
    local status=1 seconds=0
    wait "${groups[$1]}"
    unset "groups[$1]"
    echo "== $1"
    cat "$logs/$1.log"
    read -r status seconds <"$logs/$1.end"
    rm "$logs/$1.end"
    result "$1" "$status" "$seconds"
}

# `result NAME STATUS SECONDS`: adds a step to the sums.
result() {
    local step_passed step_failed step_skipped
    read -r step_passed step_failed step_skipped < <(count "$logs/$1.log")
    if [ $((step_passed + step_failed + step_skipped)) -eq 0 ]; then
        if [ "$2" -eq 0 ]; then step_passed=1; else step_failed=1; fi
    elif [ "$2" -ne 0 ] && [ "$step_failed" -eq 0 ]; then
        step_failed=1
    fi
    passed=$((passed + step_passed))
    failed=$((failed + step_failed))
    skipped=$((skipped + step_skipped))
    echo "== $1: $step_passed passed, $step_failed failed, $step_skipped skipped, $3 s" | tee -a "$logs/steps"
}

# Sums the closing lines of cargo test ("test result: ok. 3 passed; 0 failed; 1 ignored") and of pytest
# ("2 failed, 30 passed, 1 skipped in 4.2s").
count() {
    awk '
        /^test result:/ || /^(=+ )?[0-9]+ (passed|failed|skipped|error|errors).* in [0-9.]+s/ {
            for (i = 2; i <= NF; i++) {
                word = $i
                gsub(/[;,.]/, "", word)
                if (word == "passed") passed += $(i - 1)
                if (word == "failed" || word == "error" || word == "errors") failed += $(i - 1)
                if (word == "skipped" || word == "ignored" || word == "xfailed") skipped += $(i - 1)
            }
        }
        END { print passed + 0, failed + 0, skipped + 0 }
    ' "$1"
}

# Why steps failed, once more at the end: a reader of a long log looks there first. Where no line says it, as with a linter or
# a test program that a panic ended, the last lines of the step's output do.
failures() {
    local name counts lines
    while IFS=: read -r name counts; do
        case "$counts" in *" 0 failed"*) continue ;; esac
        lines=$(grep -E -A 3 '^(FAILED|ERROR|error(\[E[0-9]+\])?:) |^test .* FAILED$|panicked at |^corelane: panic ' "$name.log")
        [ -n "$lines" ] || lines=$(tail -n 20 "$name.log")
        head -n 100 <<<"$lines" | cut -c 1-300 | sed "s/^/$name: /"
    done < <(sed 's/^== //' steps)
}

# The record of a run: on which commit and machine, how each step ended, and what was skipped and why.
record() {
    echo "tests/run, tier $tier, $(date -u +%F)"
    echo "commit $(git describe --always --dirty 2>/dev/null || echo unknown), $(nproc) cores, $(uname -sr), base seed $CORELANE_SIMULATION_BASE_SEED"
    echo
    cat "$logs/steps"
    echo
    local name
    while IFS=: read -r name _; do
        grep -E '^(SKIPPED|XFAIL|XPASS|FAILED|ERROR) |^test .* \.\.\. ignored' "$logs/${name#== }.log"
    done <"$logs/steps"
    echo
    echo "$((SECONDS / 60)) minutes, tier $tier"
    echo "$passed passed, $failed failed, $skipped skipped"
}

# Ends the run with the line of counts.
finish() {
    local name
    for name in "${!groups[@]}"; do join "$name"; done
    [ "$failed" -eq 0 ] || echo "== failures"
    (cd "$logs" && failures) | tee "$logs/failures"
    record | tee "$logs/record" "$work/results/$(date -u +%F)-$tier.txt" | tail -2
    exit $((failed > 0))
}
