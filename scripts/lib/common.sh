# Paths, output functions and control of the local cluster's processes. Bash scripts source this file, and run
# under `set -euo pipefail`.
# shellcheck shell=bash

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
# shellcheck disable=SC2034 # for the scripts that source this file
LOCAL_DIR="$ROOT/.local"
# shellcheck disable=SC2034
LOCAL_NODES="1 2 3"

# Debian's packages that a build needs, except libraft-dev and llhttp. packaging/container/Containerfile has them too.
# shellcheck disable=SC2034
BUILD_PACKAGES="build-essential pkg-config cmake ninja-build libuv1-dev libsqlite3-dev
    libssl-dev libhiredis-dev libcurl4-openssl-dev zlib1g-dev file
    liblua5.1-0-dev lua-cjson-dev lua-bitop-dev libmsgpack-dev libexpat1-dev libxxhash-dev"

# Prints the package that provides llhttp in the Debian release with this code name.
llhttp_package() {
    if [ "$1" = bookworm ]; then echo node-llhttp; else echo libllhttp-dev; fi
}

say() {
    printf '%s\n' "$*"
}

warn() {
    printf '%s\n' "$*" >&2
}

fail() {
    warn "${0##*/}: $*"
    exit 1
}

# Prints the comment block at the top of the calling script: its help text.
usage() {
    sed -n '2,/^[^#]/{/^#/!d;s/^# \{0,1\}//;p}' "$0"
}

jobs_count() {
    nproc 2>/dev/null || echo 2
}

# Trades memory for speed in programs that allocate heavily. Never use it for a real node, whose memory tests measure.
use_fast_malloc() {
    export GLIBC_TUNABLES=glibc.malloc.hugetlb=1:glibc.malloc.top_pad=16777216:glibc.malloc.tcache_count=1000
}

# Uses ccache if it is installed, so that all clones share compiled objects.
use_ccache() {
    if command -v ccache >/dev/null; then
        export CMAKE_C_COMPILER_LAUNCHER="${CMAKE_C_COMPILER_LAUNCHER-ccache}"
        export CCACHE_BASEDIR="${CCACHE_BASEDIR-$ROOT}" CCACHE_NOHASHDIR="${CCACHE_NOHASHDIR-1}"
        # Without this, every cache miss runs the preprocessor twice.
        export CCACHE_DEPEND="${CCACHE_DEPEND-1}"
    fi
}

# --- the local cluster -------------------------------------------------------------------------

node_dir() {
    printf '%s/node-%s' "$LOCAL_DIR" "$1"
}

node_config() {
    printf '%s/node-%s/invoke-kvd.conf' "$LOCAL_DIR" "$1"
}

node_log() {
    printf '%s/node-%s/invoke-kvd.log' "$LOCAL_DIR" "$1"
}

node_pid_file() {
    printf '%s/node-%s/invoke-kvd.pid' "$LOCAL_DIR" "$1"
}

# Last value of a key in a node's configuration file.
node_setting() {
    sed -n "s/^[[:space:]]*$2[[:space:]]*=[[:space:]]*\\([^#[:space:]]*\\).*/\\1/p" \
        "$(node_config "$1")" | tail -n 1
}

node_client_port() {
    local listen
    listen=$(node_setting "$1" listen)
    printf '%s' "${listen##*:}"
}

# Prints the process ID of a running node, or nothing. After a crash or a reboot, the ID in a pid file may
# belong to another program, so the process must also have been started with this node's configuration file.
node_pid() {
    local file pid
    file=$(node_pid_file "$1")
    [ -r "$file" ] || return 0
    pid=$(tr -cd '0-9' <"$file")
    [ -n "$pid" ] && [ -r "/proc/$pid/cmdline" ] || return 0
    if tr '\0' '\n' <"/proc/$pid/cmdline" 2>/dev/null | grep -qxF -- "$(node_config "$1")" &&
        tr '\0' '\n' <"/proc/$pid/cmdline" 2>/dev/null | head -n 1 | grep -q 'invoke-kvd$' &&
        [ "$(process_state "$pid")" != Z ]; then
        printf '%s' "$pid"
    fi
}

# Prints the state of a process as in ps(1), or nothing if the process does not exist.
process_state() {
    sed -n 's/^State:[[:space:]]*\(.\).*/\1/p' "/proc/$1/status" 2>/dev/null || true
}
