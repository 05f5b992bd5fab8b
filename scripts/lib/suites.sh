# Runs the test suites that scripts/test and scripts/soak share. Source it after stages.sh.
# shellcheck shell=bash

# Sanitizers report and end the process; the harness and ctest see the exit status.
export ASAN_OPTIONS=detect_leaks=1:abort_on_error=0:detect_stack_use_after_return=1
export UBSAN_OPTIONS=print_stacktrace=1
export TSAN_OPTIONS=second_deadlock_stack=1:die_after_fork=0:suppressions=$ROOT/scripts/lib/tsan-suppressions
# Half of the unit tests mostly wait, so two run on each processor.
# shellcheck disable=SC2034 # for the scripts that source this file
UNIT_JOBS=$((2 * $(jobs_count)))

# ctest_in BUILD_DIR ARGUMENTS...
ctest_in() {
    local directory=$1 status=0
    shift
    # Word splitting is meant: nothing, or a command that runs ctest.
    # shellcheck disable=SC2086
    ${WRAP:-} ctest --test-dir "$directory" --no-tests=error --output-on-failure --timeout 600 \
        --test-output-size-passed 1000000 --test-output-size-failed 1000000 \
        --output-junit "$COUNTS.xml" "$@" || status=$?
    [ ! -s "$COUNTS.xml" ] || scripts/lib/count-tests "$COUNTS.xml" >"$COUNTS"
    return $status
}

# Debian's Python is built with profile-guided optimization, which one from pyenv or similar tools usually lacks.
integration() {
    # shellcheck disable=SC2086
    ${WRAP:-} /usr/bin/python3 tests/integration/run.py --counts "$COUNTS" "$@"
}

# chaos MINUTES SEED: injects mixed faults into real processes. Without the privileges for network
# and disk faults, the run still kills and pauses nodes.
chaos() {
    local disk=fuse
    if [ "$(id -u)" -ne 0 ]; then
        say "SKIPPED network, disk and clock faults: they need root"
    elif ! unshare --net true 2>/dev/null; then
        say "SKIPPED chaos/run: it needs network namespaces when run as root, and they are unavailable"
        return 0
    elif [ ! -c /dev/fuse ] || ! true 2>/dev/null <>/dev/fuse; then
        say "SKIPPED disk faults: they need access to /dev/fuse"
        disk=plain
    elif [ ! -x build/chaos/chaos-fs ]; then
        say "SKIPPED disk faults: chaos-fs was not built, because libfuse3-dev is missing"
        disk=plain
    fi
    chaos/run --minutes "$1" --seed "$2" --disk $disk "${@:3}"
}

# Installs the tools for an Ansible stage, or reports that the stage is skipped.
ansible_tools() {
    local words
    if [ "$(id -u)" -ne 0 ]; then
        say "SKIPPED $1: needs root"
        return 1
    fi
    words=$(scripts/install-deps --ansible 2>&1) || {
        say "$words"
        say "SKIPPED $1: scripts/install-deps --ansible cannot install the required packages"
        return 1
    }
}
