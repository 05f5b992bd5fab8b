# Stages of scripts/test and scripts/soak: runs them, counts their tests, shows one line for each and a summary.
# Sourced by bash scripts that run under `set -euo pipefail`, after common.sh.
# shellcheck shell=bash

LOGS="$ROOT/build/test-logs"
mkdir -p "$LOGS"

passed=0
failed=0
failed_stages=()
skipped_lines=()

# Processor time, in seconds, of all commands that have ended.
cpu_seconds() {
    local user system file="$LOGS/.times-$BASHPID"
    # This must not run in a subshell, which would report only the time of its own children.
    times >"$file"
    { read -r _ && read -r user system; } <"$file"
    rm -f "$file"
    user=${user%%.*} system=${system%%.*}
    CPU=$((${user%m*} * 60 + ${user#*m} + ${system%m*} * 60 + ${system#*m}))
}

# stage NAME COMMAND...: runs it, shows one line, which ends in $NOTE, and keeps its output. The command
# may report how many tests it stands for as "PASSED FAILED" in the file $COUNTS; otherwise it counts as
# one. A command names what failed in its last lines, since these are what is shown.
stage() {
    local name=$1 log="$LOGS/$1.log" started=$SECONDS stage_passed stage_failed status=0 cpu line
    shift
    export COUNTS="$LOGS/$name.counts"
    rm -f "$COUNTS"
    cpu_seconds
    cpu=$CPU
    printf '[%4d s] %-28s ' "$SECONDS" "$name"
    "$@" >"$log" 2>&1 </dev/null || status=$?
    if [ -s "$COUNTS" ]; then
        read -r stage_passed stage_failed <"$COUNTS"
        [ $status -eq 0 ] || [ "$stage_failed" -gt 0 ] || stage_failed=1
    else
        stage_passed=$((status == 0))
        stage_failed=$((status != 0))
    fi
    passed=$((passed + stage_passed))
    failed=$((failed + stage_failed))
    while read -r line; do
        skipped_lines+=("$name: $line")
    done < <(grep -h 'SKIPPED' "$log" || true)
    cpu_seconds
    line="$((SECONDS - started)) s ($((CPU - cpu)) s of CPU)${NOTE:-}"
    if [ "$stage_failed" -eq 0 ]; then
        printf 'ok      %4d passed, %s\n' "$stage_passed" "$line"
        return 0
    fi
    failed_stages+=("$name")
    printf 'FAILED  %4d passed, %d failed, %s\n' "$stage_passed" "$stage_failed" "$line"
    tail -n 60 "$log" | sed 's/^/         | /'
}

# Runs a function's stages and saves their counts and skipped checks for finish_background.
run_counted() {
    local passed=0 failed=0 failed_stages=() skipped_lines=()
    "$1"
    printf '%s\n' "$passed $failed ${failed_stages[*]}" "${skipped_lines[@]}" >"$LOGS/.background-counts"
}

# start_background FUNCTION: runs the function's stages at a lower priority, on the processor time
# that tests leave unused while they wait. finish_background prints and counts the results.
start_background() {
    rm -f "$LOGS/.background-counts"
    # Job control gives the stages a process group, so that they can be ended with this script.
    set -m
    (
        # At the lowest priority, other busy programs would starve these stages until they time out.
        [ "$(nice)" -ge 5 ] || renice -n 5 $BASHPID >/dev/null
        run_counted "$1"
    ) >"$LOGS/.background" 2>&1 </dev/null &
    background=$!
    set +m
    trap 'kill -- "-$background" 2>/dev/null' EXIT
}

finish_background() {
    local counts=(0 1 background)
    if wait "$background"; then
        { read -r -a counts && mapfile -t -O ${#skipped_lines[@]} skipped_lines; } <"$LOGS/.background-counts"
    fi
    trap - EXIT
    cat "$LOGS/.background"
    passed=$((passed + counts[0]))
    failed=$((failed + counts[1]))
    failed_stages+=("${counts[@]:2}")
}

# The last line is "N passed, N failed"; the status tells whether nothing failed.
tell_end() {
    printf '\n'
    if [ ${#skipped_lines[@]} -gt 0 ]; then
        say "Skipped:"
        printf '  %s\n' "${skipped_lines[@]}"
    fi
    if [ ${#failed_stages[@]} -gt 0 ]; then
        say "Failed stages (full output in build/test-logs/): ${failed_stages[*]}"
    fi
    cpu_seconds
    say "$((SECONDS / 60)) min $((SECONDS % 60)) s, $((CPU / 60)) min of CPU"
    say "$passed passed, $failed failed"
    [ $failed -eq 0 ]
}
