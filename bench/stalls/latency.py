"""Workloads whose CPU cost, and effect on a quiet project in the same shard, are measured."""

import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from common import give_up, wait_until
from stalls import neighbor
from stalls.trial import PROJECT, Command, Trial, key, numbers_in_batches

HOUR_MS = 3_600_000
CALIBRATION_S = 1
WINDOW_S = 3  # The neighbor is measured for at least this long.
LEAD_S = 1  # The neighbor starts this long before a scheduled event.
CPU_LEAD_S = 0.05
QUEUES = 100


@dataclass(frozen=True)
class Cost:
    operations: int
    cpu_us: float  # per operation and node
    latency: neighbor.Latency


def observe(
    trial: Trial, operations: int, work: Callable[[], object], scans: bool = False, at_s: float = 0
) -> Cost:
    """The CPU time that the nodes would have used for the neighbor alone is subtracted."""
    quiet = neighbor.Neighbor(trial.cluster, scans=False)
    before_s = trial.cpu_s()
    time.sleep(CALIBRATION_S)
    idle_share = (trial.cpu_s() - before_s) / CALIBRATION_S
    quiet.stop()
    time.sleep(max(0, at_s - LEAD_S - time.time()))
    quiet = neighbor.Neighbor(trial.cluster, scans)
    # Idle time would multiply the calibration's error, which then exceeds a short workload's cost.
    time.sleep(max(0, at_s - CPU_LEAD_S - time.time()))
    began, before_s = time.monotonic(), trial.cpu_s()
    work()
    took_s = time.monotonic() - began
    cpu_s = max(0, trial.cpu_s() - before_s - idle_share * took_s)
    time.sleep(max(0, WINDOW_S - took_s))
    return Cost(operations, cpu_s * 1e6 / operations, quiet.stop())


def plain_sets(trial: Trial) -> Cost:
    return observe(trial, trial.keys, trial.fill)


def expiring_sets(trial: Trial) -> Cost:
    return observe(trial, trial.keys, lambda: trial.fill("PX", HOUR_MS))


def fill_with_different_ttls(trial: Trial) -> None:
    trial.send(("SET", key(i), 1, "PX", HOUR_MS + i * 7919 % HOUR_MS) for i in range(trial.keys))
    trial.settle()


def drop(command: Command, trial: Trial) -> Cost:
    fill_with_different_ttls(trial)
    return observe(trial, 1, lambda: trial.call(*command))


def split(trial: Trial) -> Cost:
    def has_moved() -> bool:
        info = trial.call("PROJECT", "INFO", neighbor.PROJECT)
        return int(info[info.index(b"shard") + 1]) != 0

    def isolate() -> None:
        trial.call("CLUSTER", "ISOLATE", neighbor.PROJECT)
        wait_until(has_moved, "the split", 120)

    fill_with_different_ttls(trial)
    return observe(trial, 1, isolate)


def delete_after_renewals(trial: Trial) -> Cost:
    trial.call("SET", "first", 1, "PX", HOUR_MS // 2)
    fill_with_different_ttls(trial)
    renewed = (i for i in range(trial.keys) if i * 7919 % HOUR_MS < HOUR_MS // 5)
    trial.send(("PEXPIRE", key(i), 3 * HOUR_MS) for i in renewed)
    return observe(trial, 1, lambda: trial.call("DEL", "first"))


def mass_expiry(trial: Trial) -> Cost:
    def await_purge() -> None:
        if time.time() > at_s:
            give_up("the keys expired before the measurement began; is the machine busy?")
        wait_until(lambda: trial.call("DBSIZE") == 0, "the purge", 600)

    at_s = time.time() + 20 + trial.keys / 25_000
    trial.fill("PXAT", int(at_s * 1000))
    # Both sizes must purge from SSTables, and compaction must not count as the idle load.
    trial.settle()
    return observe(trial, trial.keys, await_purge, at_s=at_s)


def walk_after_deletes(command: Command, trial: Trial) -> Cost:
    """The calls grow with the keys, because the first one has to pass each tombstone once."""
    trial.load()
    # Without these values, the deletes alone would trigger a compaction by size.
    trial.send((("SET", f"z{i}", bytes(1 << 20)) for i in range(trial.keys // 4000)), 4)
    trial.settle()
    trial.send((("DEL", *map(key, some)) for some in numbers_in_batches(trial.keys - 3, 1000)), 1)
    calls = trial.keys // 100
    return observe(trial, calls, lambda: trial.send([command] * calls, 1), scans=True)


def queue(trial: Trial) -> Cost:
    """The backlog is in SSTables, so that deletes leave tombstones."""
    length = trial.keys // QUEUES
    names = [f"q{i:03}:" for i in range(QUEUES)]

    def run_rounds() -> None:
        for i in range(length):
            trial.send(("SET", name + key(length + i), 1) for name in names)
            pages = trial.client.pipeline([("BROWSE", name, "COUNT", 1) for name in names])
            heads = [page[1][0][0].decode() for page in pages]
            if heads != [name + key(i) for name in names]:
                give_up(f"BROWSE returned a wrong head in round {i}")
            trial.send(("DEL", head) for head in heads)

    trial.send(("SET", name + key(i), 1) for name in names for i in range(length))
    trial.settle()
    return observe(trial, length * QUEUES, run_rounds)


WORKLOADS: dict[str, Callable[[Trial], Cost]] = {
    "set": plain_sets,
    "set-ttl": expiring_sets,
    "flushdb": partial(drop, ("FLUSHDB",)),
    "project-delete": partial(drop, ("PROJECT", "DELETE", PROJECT)),
    "split": split,
    "renewals": delete_after_renewals,
    "mass-expiry": mass_expiry,
    "scan": partial(walk_after_deletes, ("SCAN", 0)),
    "browse": partial(walk_after_deletes, ("BROWSE", "k:", "COUNT", 1)),
    "randomkey": partial(walk_after_deletes, ("RANDOMKEY",)),
    "queue": queue,
}
