"""Inspects the processes in which a node runs scripts."""

import os
import signal

from harness.wait import wait_for


def children(pid):
    with open(f"/proc/{pid}/task/{pid}/children") as file:
        return [int(word) for word in file.read().split()]


def sandboxes(node):
    """Returns the process IDs of the children of the node's fork server."""
    return [pid for server in children(node.process.pid) for pid in children(server)]


def suspend(pid):
    """Returns once the process has stopped. Until then, the kernel would deliver a later signal
    with a lower number first."""
    def is_stopped():
        with open(f"/proc/{pid}/stat") as file:
            return file.read().rpartition(")")[2].split()[0] == "T"

    os.kill(pid, signal.SIGSTOP)
    wait_for(is_stopped, "the process to stop", pause_s=0.001)


def times_waited(pid):
    """Returns how often the process has waited, which it does at most once per round trip."""
    with open(f"/proc/{pid}/status") as file:
        return next(int(line.split()[1]) for line in file if line.startswith("voluntary_ctxt"))


def cpu_ticks(pid):
    """Returns the process's user time in hundredths of a second."""
    with open(f"/proc/{pid}/stat") as file:
        return int(file.read().rpartition(")")[2].split()[11])


def limit_script_time(cluster, project="default", ms=500):
    """Creates the project with a time limit that tests can wait for."""
    cluster.wait_newest_level()
    cluster[1].call("SET", "created", 1, project=project)
    cluster[1].call("PROJECT", "SET-LIMITS", project, "SCRIPT-TIME", ms)
