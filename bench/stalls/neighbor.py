"""A quiet project that measures its own latency, in a separate process."""

import itertools
import multiprocessing
import time
from dataclasses import dataclass
from multiprocessing.connection import Connection

from common import Cluster, resp

PROJECT = "quiet"
INTERVAL_S = 0.005


@dataclass(frozen=True)
class Latency:
    p99_ms: float
    max_ms: float
    errors: int


def _probe(port: int, scans: bool, pipe: Connection) -> None:
    commands = [("SET", "a", "1"), ("GET", "b"), *([("SCAN", "0")] if scans else [])]
    times_s: list[float] = []
    errors = 0
    with resp.Client(port, PROJECT, timeout_s=120) as client:
        client.call("MSET", "a", "1", "b", "2", "c", "3")
        pipe.send(None)
        for command in itertools.cycle(commands):
            began = time.monotonic()
            errors += isinstance(client.pipeline([command])[0], Exception)
            took_s = time.monotonic() - began
            # A stall also delays the requests that would have been sent during it.
            times_s += [took_s - i * INTERVAL_S for i in range(int(took_s / INTERVAL_S) + 1)]
            if pipe.poll(max(0, INTERVAL_S - took_s)):
                break
    times_s.sort()
    pipe.send(Latency(times_s[len(times_s) * 99 // 100] * 1000, times_s[-1] * 1000, errors))


class Neighbor:
    """Sends requests from its creation until stop()."""

    def __init__(self, cluster: Cluster, scans: bool) -> None:
        self.pipe, other_end = multiprocessing.Pipe()
        self.process = multiprocessing.get_context("fork").Process(
            target=_probe, args=(cluster.leader_of(PROJECT).port, scans, other_end), daemon=True
        )
        self.process.start()
        other_end.close()
        self.pipe.recv()

    def stop(self) -> Latency:
        self.pipe.send(None)
        latency: Latency = self.pipe.recv()
        self.process.join()
        return latency
