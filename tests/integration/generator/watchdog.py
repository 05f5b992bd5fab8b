"""Watches the processes and logs of a cluster while the generator waits for it."""

import re
import select
import time
from pathlib import Path

from harness.resp import Client
from harness.server import REPORTS

POLL_S = 0.02
STALL_S = 180
HALT = re.compile("quarantined|halted")


class Fault(Exception):
    """The cluster has broken a guarantee."""


def resident_bytes(pid):
    """Returns the anonymous memory of a process and its descendants, or 0 if it has ended."""
    try:
        own = re.findall(r"RssAnon:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())
        children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
    except (FileNotFoundError, ProcessLookupError):
        return 0
    return 1024 * sum(map(int, own)) + sum(map(resident_bytes, children))


def check_memory(nodes, limit):
    """Unlike RLIMIT_DATA, a cgroup also counts script processes. Returns the most MiB."""
    used = max(resident_bytes(node.process.pid) for node in nodes if node.is_running())
    if used > limit:
        raise Fault(f"a node and its scripts use {used >> 20} of {limit >> 20} MiB")
    return used >> 20


class Watchdog:
    def __init__(self, nodes):
        self.nodes = nodes
        self.log_offsets = dict.fromkeys(nodes, 0)
        self.begin()

    def begin(self, max_cpu_s=None, stall_s=STALL_S):
        """Starts a new measurement."""
        self.began = self.checked = time.monotonic()
        self.cpu_before = [node.cpu_seconds() for node in self.nodes]
        self.max_cpu_s = max_cpu_s
        self.stall_s = stall_s
        self.cpu_s = self.peak_mib = 0  # of the node that has used the most

    def check(self):
        self.checked = time.monotonic()
        for node, before in zip(self.nodes, self.cpu_before):
            self.check_log(node)
            if not node.is_running():
                raise Fault(f"{node} died with status {node.process.returncode}")
            self.cpu_s = max(self.cpu_s, node.cpu_seconds() - before)
            try:
                self.peak_mib = max(self.peak_mib, node.rss_mib())
            except AssertionError:
                raise Fault(f"{node} died with status {node.wait_exit()}") from None
        if self.max_cpu_s and self.cpu_s > self.max_cpu_s:
            raise Fault(f"one operation has used more than {self.max_cpu_s} s of CPU time")
        if self.checked - self.began > self.stall_s:
            raise Fault(f"the cluster has not recovered after {self.stall_s} s")

    def check_log(self, node):
        with open(node.log_path, "rb") as log:
            log.seek(self.log_offsets[node])
            lines = log.read().rpartition(b"\n")[0]
        self.log_offsets[node] += len(lines)
        for line in lines.decode(errors="replace").splitlines():
            if REPORTS.search(line) or "out of memory" in line:
                raise Fault(f"{node} died: {line}")
            if HALT.search(line):
                raise Fault(f"a shard of {node} halted: {line}")

    def select(self, readers=(), writers=(), timeout_s=POLL_S):
        if time.monotonic() - self.checked >= POLL_S:
            self.check()
        return select.select(readers, writers, (), timeout_s)[:2]


class WatchedClient(Client):
    """An administrator's connection, which raises a Fault instead of waiting for a dead shard."""

    def __init__(self, node, watchdog):
        self.watchdog = watchdog
        credentials = "admin", node.cluster.admin_secret
        super().__init__(node.port, timeout_s=STALL_S, credentials=credentials)

    def _fill(self):
        while not self.watchdog.select([self.socket])[0]:
            pass
        return super()._fill()
