"""Observes whether a cluster serves requests while a host has a defect."""

from __future__ import annotations

import contextlib
import itertools
import os
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from harness.defects import ClientCut, Defect, Span
from harness.hosts import Node
from harness.resp import ReplyError
from harness.server import end_with_parent

CHAOS = Path(__file__).resolve().parents[1]
PACKAGE = str(CHAOS.parent / "client/nodejs")
START_TIMEOUT_S = 60
PROBE_PAUSE_S = 0.2
SLOW_S = 0.5
GAP_MAX_S = 10
# A client that keeps returning to an unreachable node delays half of its calls.
SLOW_SHARE_MAX = 0.1


def longest_gap(successes: Iterable[float], span: Span) -> float:
    inside = sorted(at for at in successes if span.begin_s < at < span.end_s)
    return max(b - a for a, b in itertools.pairwise([span.begin_s, *inside, span.end_s]))


@dataclass
class Call:
    operation: str
    start_s: float
    end_s: float
    outcome: str  # "ok", or the error's message in JSON

    @property
    def is_ok(self) -> bool:
        return self.outcome == "ok"


class Calls(list[Call]):
    def longest_gap(self, span: Span) -> float:
        """Returns the longest time in which no read succeeded, or no write."""
        return max(
            longest_gap((c.end_s for c in self if c.is_ok and c.operation == operation), span)
            for operation in {call.operation for call in self}
        )

    def slow_share(self, span: Span, after_s: float = 0) -> float:
        """Failed calls count as slow. The first `after_s` of the span are left out."""
        calls = [call for call in self if span.begin_s + after_s <= call.start_s < span.end_s]
        return sum(not c.is_ok or c.end_s - c.start_s > SLOW_S for c in calls) / len(calls)


@contextlib.contextmanager
def calling(defect: Defect, client: str = PACKAGE) -> Iterator[Calls]:
    """Runs caller.js on the defect's shard. The result is filled when the block ends."""
    cluster = defect.cluster
    project = cluster.project_of_each_shard("caller")[defect.shard]
    command = ["node", str(CHAOS / "caller.js"), client, project]
    command += ["set" if defect.allows_writes else "delete"]
    command += [f"{node.advertised_host}:{node.port}" for node in cluster.nodes]
    output, path = tempfile.mkstemp(".log", "calls-", cluster.directory)

    def in_child() -> None:
        end_with_parent()
        cluster.use_name_servers()

    calls = Calls()
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=output, preexec_fn=in_child, start_new_session=True
    ) as process:
        os.close(output)
        while os.path.getsize(path) == 0:  # The client's own timeouts limit this wait.
            if process.poll() is not None:
                raise ChildProcessError("caller.js could not connect")
            time.sleep(0.02)
        yield calls
    if process.returncode != 0:
        raise ChildProcessError(f"caller.js ended with status {process.returncode}")
    for line in Path(path).read_text(encoding="utf-8").splitlines()[1:]:
        operation, start, end, outcome = line.split(" ", 3)
        calls.append(Call(operation, float(start), float(end), outcome))


class Probe(threading.Thread):
    """Writes and reads a key of one shard through one node, with plain RESP."""

    def __init__(self, node: Node, shard: int, project: str, allows_writes: bool) -> None:
        super().__init__(daemon=True, name=f"shard {shard} through {node.name}")
        self.successes: list[float] = []
        self.last_error = "none"
        self.stopping = threading.Event()
        self._node = node
        self._project = project
        self._write = ("SET", "probe", 1) if allows_writes else ("DEL", "probe")

    def run(self) -> None:
        while not self.stopping.wait(PROBE_PAUSE_S):
            try:
                with self._node.client(self._project) as client:
                    self._use(client)
            except (OSError, ReplyError) as error:
                self.last_error = str(error)

    def _use(self, client: Any) -> None:
        while not self.stopping.is_set():
            client.call(*self._write)
            client.call("GET", "probe")
            self.successes.append(time.monotonic())
            self.stopping.wait(PROBE_PAUSE_S)


@contextlib.contextmanager
def probing(defect: Defect) -> Iterator[list[Probe]]:
    """Probes every shard through each of the defect's gateways."""
    probes = []
    for shard, project in enumerate(defect.cluster.project_of_each_shard("probe")):
        defect.node.call("SET", "probe", 0, project=project, timeout_s=START_TIMEOUT_S)
        probes += [Probe(node, shard, project, defect.allows_writes) for node in defect.gateways()]
    for probe in probes:
        probe.start()
    try:
        yield probes
    finally:
        for probe in probes:
            probe.stopping.set()
        for probe in probes:
            probe.join()


def check(
    defect: Defect, seconds: float, observe: Callable[[], None], details: dict[str, Any]
) -> list[str]:
    """Holds the defect, and returns the violations. The figures go to `details`."""
    with probing(defect) as probes, calling(defect) as calls:
        span = defect.hold(seconds, observe)
    gaps = {
        f"{probe.name} (last error: {probe.last_error})": longest_gap(probe.successes, span)
        for probe in probes
    }
    gaps["kv"] = calls.longest_gap(span)
    slow_share = calls.slow_share(span, GAP_MAX_S)
    details.update(longest_gap_s=round(max(gaps.values()), 2), slow_share=round(slow_share, 3))
    found = [f"{name} stalled for {gap:.1f} s" for name, gap in gaps.items() if gap > GAP_MAX_S]
    if isinstance(defect, ClientCut) and slow_share > SLOW_SHARE_MAX:
        found.append(f"{slow_share:.0%} of the calls of kv were slow after {GAP_MAX_S} s")
    return found + span.complaints
