"""Counts what running nodes do: system calls with strace, instructions with callgrind."""

import glob
import os
import re
import signal
import subprocess
import unittest

from harness.cluster import ROOT, Cluster
from harness.wait import wait_for


class StoppedClock:
    """Lets the nodes of a cluster that has not started yet run without timers later."""

    def __init__(self, cluster: Cluster) -> None:
        self.nodes = cluster.nodes
        library = os.path.join(cluster.directory, "stopped_clock.so")
        source = os.path.join(ROOT, "tests/integration/harness/stopped_clock.c")
        subprocess.run(["cc", "-shared", "-fPIC", "-O2", "-o", library, source, "-ldl"], check=True)
        for node in self.nodes:
            node.environment["LD_PRELOAD"] = library

    def stop(self) -> None:
        """Node 1 leads and stops last, so that no follower misses its heartbeats."""
        for node in reversed(self.nodes):
            node.process.send_signal(signal.SIGWINCH)
            node.call("PING")


def wait_until_asleep(cluster: Cluster) -> None:
    """Waits until no thread has work left. Otherwise the scheduler would decide whether the end of
    one request shares a loop iteration with the next one."""

    def is_asleep(path: str) -> bool:
        with open(path, encoding="ascii") as file:
            return file.read().rpartition(") ")[2].startswith("S")

    pids = [node.process.pid for node in cluster.nodes]
    threads = [path for pid in pids for path in glob.glob(f"/proc/{pid}/task/*/stat")]
    # A thread can wake one that the first pass has already seen.
    wait_for(lambda: all(map(is_asleep, threads * 2)), "idle nodes", 120, 0.001)


class SystemCalls:
    """Of nodes that run already."""

    def __init__(self, cluster):
        self.pids = [node.process.pid for node in cluster.nodes]
        self.directory = cluster.directory

    def during(self, action):
        counters = [self._attach(pid) for pid in self.pids]
        action()
        return sum(self._detach(*counter) for counter in counters)

    def _attach(self, pid):
        path = os.path.join(self.directory, f"calls-{pid}")
        command = ["strace", "--follow-forks", "--summary-only", "--output", path]
        command += ["--attach", str(pid)]
        strace = subprocess.Popen(command, stderr=subprocess.PIPE, text=True)
        line = strace.stderr.readline()
        if "not permitted" in line:
            raise unittest.SkipTest(f"strace may not look at other processes here: {line.strip()}")
        assert "attached" in line, f"strace cannot look at process {pid}: {line}"
        return strace, path

    @staticmethod
    def _detach(strace, path):
        strace.send_signal(signal.SIGINT)
        strace.communicate(timeout=20)
        with open(path, encoding="ascii") as file:
            summary = file.read()
        if not summary:
            return 0  # the node had nothing to do meanwhile
        *_, total = re.findall(r"^\s*100\.00\s+\S+\s+\S+\s+(\d+) .*total$", summary, re.M)
        return int(total)


class Instructions:
    """Of one node, made before it starts: it runs inside valgrind. It needs a StoppedClock."""

    def __init__(self, node, binary):
        self.node = node
        self.prefix = os.path.join(node.directory, "instructions")
        command = "valgrind --tool=callgrind --instr-atstart=no"
        command += f" --callgrind-out-file={self.prefix} {binary}"
        node.binary = os.path.join(node.directory, "counted")
        with open(node.binary, "w", encoding="ascii") as file:
            file.write(f'#!/bin/sh\nexec {command} "$@"\n')
        os.chmod(node.binary, 0o755)

    def during(self, action):
        self._take()
        action()
        return self._take()

    def _take(self):
        """Since the last time."""
        path = f"{self.prefix}.{len(glob.glob(f'{self.prefix}.*')) + 1}"
        self.node.process.send_signal(signal.SIGWINCH)
        return wait_for(lambda: self._total(path), f"a total in {path}", 120)

    @staticmethod
    def _total(path):
        try:
            with open(path, encoding="ascii", errors="replace") as file:
                found = re.search(r"^totals: (\d+)$", file.read(), re.M)
        except FileNotFoundError:
            return None
        return found and int(found[1])
