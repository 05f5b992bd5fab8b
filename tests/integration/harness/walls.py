"""Wall clocks of nodes that a test may set wrong, before they start and while they run (libfaketime).
Monotonic clocks stay as they are."""

import glob
import os
import subprocess
import sys

HOUR_S = 3600


def library():
    """Path of libfaketime for programs with threads; None: it is not there."""
    return next(iter(glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")), None)


def write(path, text):
    """libfaketime's notation: +3600, -20, "+0 x1.05"."""
    with open(f"{path}.new", "w", encoding="ascii") as file:
        file.write(f"{text}\n")
    os.rename(f"{path}.new", path)


def environment(path):
    """Of a process whose wall clock the file tells."""
    assert library(), "libfaketime is not there: run scripts/install-deps (package faketime)"
    return {
        "LD_PRELOAD": library(),
        "FAKETIME_TIMESTAMP_FILE": path,
        "FAKETIME_NO_CACHE": "1",
        "FAKETIME_DONT_FAKE_MONOTONIC": "1",
        "DONT_FAKE_MONOTONIC": "1",  # the same, for versions that know only this name
        "NO_FAKE_STAT": "1",
    }


def backdated(days):
    """Returns the words that make the command after them run with a clock that many days behind.

    The faketime program is unusable here. It names a semaphore after its process ID, and fails if
    a killed node with the same ID has left that semaphore behind. The library tolerates this.
    """
    assert library(), "libfaketime is not there: run scripts/install-deps (package faketime)"
    return ["env", f"LD_PRELOAD={library()}", f"FAKETIME=-{days}d"]


class Walls:
    """Puts the nodes of a cluster that is not running under wall clocks of their own."""

    def __init__(self, cluster):
        self.offsets_s = {}
        for node in cluster.nodes:
            self.set(node, 0)
            node.environment.update(environment(self._path(node)))

    def _path(self, node):
        return os.path.join(node.directory, "wall-clock")

    def set(self, node, offset_s):
        """From now on the node's wall clock is ahead of this machine's by so much."""
        write(self._path(node), f"{offset_s:+d}")
        self.offsets_s[node.id] = offset_s

    def step(self, node, by_s):
        self.set(node, self.offsets_s[node.id] + by_s)


PROBE = """
import sys, time
print(time.time(), time.monotonic(), flush=True)
sys.stdin.readline()
print(time.time(), time.monotonic(), flush=True)
"""


def probe_step(directory, by_s):
    """How far the wall and the monotonic clock of a running process move when its wall is stepped."""
    path = os.path.join(directory, "wall-clock-probe")
    write(path, "+0")
    with subprocess.Popen(
        [sys.executable, "-c", PROBE],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        env={**os.environ, **environment(path)},
        text=True,
    ) as process:
        before = [float(word) for word in process.stdout.readline().split()]
        write(path, f"{by_s:+d}")
        process.stdin.write("\n")
        process.stdin.flush()
        after = [float(word) for word in process.stdout.readline().split()]
    return after[0] - before[0], after[1] - before[1]
