"""Workloads with TTLs, deletes and large values at several sizes: whether their cost grows with the
number of keys, and whether they stall a quiet project in the same shard.

The latency workloads keep their data on tmpfs. The storage workloads use one node and --directory.
"""

import argparse
import contextlib
import tempfile
from collections.abc import Iterator

from common import build, say, serving, verdict
from harness.disk import SmallDisk
from stalls import latency, storage
from stalls.trial import Trial

MEMORY = "/dev/shm"
SMALL_DISK_MIB = 3072
P99_GOAL = 3  # times the p99 beside plain SETs
GROWTH_GOAL = 2  # times the CPU per operation at the smallest size
NOISE_US = 20_000  # of the CPU time of a whole workload


def add_options(parser: argparse.ArgumentParser) -> None:
    names = [*latency.WORKLOADS, *storage.WORKLOADS]
    parser.add_argument("--keys", type=int, nargs="+", default=[100_000, 1_000_000])
    parser.add_argument("--nodes", type=int, default=3, help="for the latency workloads")
    parser.add_argument("--binary", help="another invoke-kvd to measure")
    parser.add_argument(
        "--only", nargs="+", choices=names, default=names, metavar="NAME", help=", ".join(names)
    )


@contextlib.contextmanager
def new_trial(name: str, parent: str, keys: int, nodes: int, binary: str | None) -> Iterator[Trial]:
    settings = ["shards = 1", *storage.SETTINGS.get(name, [])]
    with contextlib.ExitStack() as stack:
        directory = stack.enter_context(tempfile.TemporaryDirectory(prefix="ikv-", dir=parent))
        if name == "full-disk":
            stack.callback(SmallDisk(directory, SMALL_DISK_MIB).remove)
        cluster = stack.enter_context(serving(directory, nodes, settings, binary))
        yield Trial(cluster, keys, directory)


def missed_goals(costs: dict[str, dict[int, latency.Cost]], name: str, keys: int) -> list[str]:
    cost, smallest = costs[name][keys], costs[name][min(costs[name])]
    noise_us = NOISE_US / cost.operations
    goals = {
        "errors": cost.latency.errors == 0,
        "p99": cost.latency.p99_ms <= P99_GOAL * costs["set"][keys].latency.p99_ms,
        "growth": name.startswith("set") or cost.cpu_us <= GROWTH_GOAL * smallest.cpu_us + noise_us,
    }
    if name == "mass-expiry":
        goals["CPU of the purge"] = cost.cpu_us <= costs["set-ttl"][keys].cpu_us + noise_us
    return [goal for goal, is_met in goals.items() if not is_met]


def measure_latency(options: argparse.Namespace) -> Iterator[bool]:
    wanted = set(options.only) & set(latency.WORKLOADS)
    if not wanted:
        return
    wanted |= {"set", "set-ttl"} if "mass-expiry" in wanted else {"set"}
    costs: dict[str, dict[int, latency.Cost]] = {n: {} for n in latency.WORKLOADS if n in wanted}
    say(f"{'workload':<18} {'keys':>9} {'CPU µs/op':>11}  neighbor: p99 ms   max ms  errors")
    for name, by_size in costs.items():
        for keys in sorted(options.keys):
            with new_trial(name, MEMORY, keys, options.nodes, options.binary) as trial:
                cost = by_size[keys] = latency.WORKLOADS[name](trial)
            missed = missed_goals(costs, name, keys)
            say(
                f"{name:<18} {keys:>9,} {cost.cpu_us:>11,.1f} {cost.latency.p99_ms:>17.2f} "
                f"{cost.latency.max_ms:>8.1f} {cost.latency.errors:>7}  "
                f"{verdict(not missed)} {', '.join(missed)}"
            )
            yield not missed


def measure_storage(directory: str, options: argparse.Namespace) -> Iterator[bool]:
    for name in (name for name in storage.WORKLOADS if name in options.only):
        if name == "full-disk" and (reason := SmallDisk.why_not()):
            say(f"{name:<18} skipped: {reason}")
            continue
        for keys in sorted(options.keys):
            with new_trial(name, directory, keys, 1, options.binary) as trial:
                usage = storage.WORKLOADS[name](trial)
            is_met = usage.value <= usage.limit
            say(
                f"{name:<18} {keys:>9,} {usage.value:>11,.1f} {usage.unit}; "
                f"at most {usage.limit:,.1f}: {verdict(is_met)}"
            )
            yield is_met


def measure(directory: str, options: argparse.Namespace) -> bool:
    build("invoke-kv")
    return all([*measure_latency(options), *measure_storage(directory, options)])
