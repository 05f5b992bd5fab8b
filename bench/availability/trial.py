"""Measures one fault on a new cluster. A trial needs its own process, which changes its network."""

import contextlib
import json
import os
import random
import subprocess
import time
from collections.abc import Iterator
from dataclasses import dataclass, field

from availability.etcd import EtcdCluster
from common import ROOT, SHARDS, wait_until
from harness import defects, leftovers, net, progress
from harness.disk import ChaosDisk
from harness.hosts import Cluster, Node

# These are the defaults of a host with 1 GiB. Larger memtables would hide a disk's fault for long.
SETTINGS = {"shards": SHARDS, "max_memory": "512MiB", "shard_cache": "12MiB"}
SETTLE_S = 6  # Leaders move to their preferred nodes after a start.
DETECTION_S = 5


class Kill(defects.Defect):
    kind = "kill"

    def begin(self) -> None:
        self.node.kill()


class Freeze(defects.Defect):
    kind = "freeze"

    def begin(self) -> None:
        self.node.pause()

    def end(self) -> None:
        self.node.resume()


class RollingRestart(defects.Defect):
    kind = "rolling-restart"
    INTERVAL_S = 7
    _n_restarted = 0

    def tick(self, elapsed_s: float) -> None:
        nodes = [self.node, *self.cluster.others(self.node)]
        if self._n_restarted < len(nodes) and elapsed_s >= self._n_restarted * self.INTERVAL_S:
            node = nodes[self._n_restarted]
            self._n_restarted += 1
            node.ask_to_stop()
            node.wait_stopped()
            node.start()
            wait_healthy(self.cluster)

    def complaints(self) -> list[str]:
        is_complete = self._n_restarted == len(self.cluster.nodes)
        return [] if is_complete else ["the restarts took too long"]


@dataclass
class Result:
    """The fields from `probe_gap_s` on are measured only for invoke-kv."""

    gap_s: float = 0
    slow_share: float = 0
    late_slow_share: float = 0  # after DETECTION_S
    errors: list[str] = field(default_factory=list)  # one for each failed call
    complaints: list[str] = field(default_factory=list)
    probe_gap_s: float = 0  # of any shard through any node that must serve it
    yield_s: float = float("inf")  # until the node leads no shard
    n_returns: int = 0  # how often an unstable node got shards back
    names_disk: bool = False
    connect_s: float = float("inf")  # of a new client, including its first write


def wait_healthy(cluster: Cluster) -> None:
    wait_until(lambda: cluster.why_unhealthy() is None, "a healthy cluster", 60)


@contextlib.contextmanager
def running(directory: str, binary: str | None, needs: tuple[str, ...]) -> Iterator[Cluster]:
    """Starts three nodes, or without a binary three members of etcd."""
    os.makedirs(directory)
    with contextlib.ExitStack() as stack:
        place = leftovers.Place(is_root=True)
        stack.callback(place.remove)
        network = net.Network(place.prefix, 3, None, None)
        stack.callback(network.remove)
        net.enter_namespace(network.client_namespace())
        if binary is None:
            cluster = EtcdCluster(directory, network)
        else:
            cluster = Cluster(directory, network, 3, binary, SETTINGS)
        for node in cluster.nodes:
            if "disk" in needs:
                paths = place.path(node.name), place.path(f"{node.name}.control")
                node.disk = ChaosDisk(f"{ROOT}/build/chaos/chaos-fs", *paths, node.log_path)
                node.home = node.disk.mountpoint
                stack.callback(node.disk.remove)
            stack.callback(node.kill)
        defects.equip(cluster, needs)
        cluster.write_configs()
        cluster.start()
        wait_healthy(cluster)
        time.sleep(SETTLE_S)
        yield cluster


def choose_leader(cluster: Cluster) -> tuple[Node, int]:
    """Returns a random shard's leader, and that shard."""
    led = [(node, shard) for node in cluster.nodes for shard in cluster.shards_led_by(node)]
    return random.choice(led)


class Observer:
    """Records in the result what the goals of single faults refer to."""

    def __init__(self, defect: defects.Defect, result: Result) -> None:
        self._defect = defect
        self._result = result
        self._begin_s = time.monotonic()
        self._has_connected = False

    def __call__(self) -> None:
        defect = self._defect
        if isinstance(defect, (defects.HungSync, defects.Unstable)):
            self._note_leadership()
        if isinstance(defect, defects.Unstable):
            self._result.n_returns = defect.n_returns
        has_yielded = self._result.yield_s < float("inf")
        if isinstance(defect, defects.HungSync) and has_yielded and not self._result.names_disk:
            self._result.names_disk = "disk_stalled" in self._status_codes()
        if isinstance(defect, defects.DeadDns) and not self._has_connected:
            self._has_connected = True
            start_s = time.monotonic()
            with contextlib.suppress(ChildProcessError), progress.calling(defect):
                self._result.connect_s = time.monotonic() - start_s

    def _note_leadership(self) -> None:
        if not self._defect.cluster.shards_led_by(self._defect.node):
            self._result.yield_s = min(self._result.yield_s, time.monotonic() - self._begin_s)

    def _status_codes(self) -> list[str]:
        servers = ",".join(f"{node.host}:{node.port}" for node in self._defect.cluster.nodes)
        command = [f"{ROOT}/build/client/cli/invoke-kv", "--server", servers]
        command += ["cluster", "status", "--json"]
        status = subprocess.run(command, capture_output=True, check=False).stdout
        return [item["code"] for item in json.loads(status)["details"]]


def run(directory: str, binary: str | None, fault: type[defects.Defect], seconds: float) -> Result:
    result = Result()
    client = progress.PACKAGE if binary else f"{ROOT}/bench/availability/etcd_client.cjs"
    with running(directory, binary, fault.needs) as cluster, contextlib.ExitStack() as stack:
        defect = fault(cluster, *choose_leader(cluster))
        is_probed = binary is not None and defect.spares_node
        probes = stack.enter_context(progress.probing(defect)) if is_probed else []
        calls = stack.enter_context(progress.calling(defect, client))
        time.sleep(random.uniform(1, 2))  # The fault must not be in phase with the client's timers.
        span = defect.hold(seconds, Observer(defect, result) if binary else lambda: None)
    result.gap_s = calls.longest_gap(span)
    result.slow_share = calls.slow_share(span)
    result.late_slow_share = calls.slow_share(span, DETECTION_S)
    result.errors = [f"{call.operation}: {call.outcome}" for call in calls if not call.is_ok]
    result.complaints = span.complaints
    result.probe_gap_s = max((progress.longest_gap(p.successes, span) for p in probes), default=0)
    return result
