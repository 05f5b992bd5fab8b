"""How the figures change with the number of keys and of projects, against the goals of the project.

    bench/run scale --only rates        GET and SET among few keys and among many; what a SET writes
                                        to the disk, room, memory, and a start after kill -9
    bench/run scale --only rates --long                           also ten minutes at half the rate
    bench/run scale --only rates --nodes 1 --keys 100000000
    bench/run scale --only clear        FLUSHDB and PROJECT DELETE of many keys, quotas beside them
    bench/run scale --only projects     memory and latency with many projects
    bench/run scale --only shards       an operation among 1,000 shards and among 8; idle ones
    bench/run scale --keys 1000000 --clear-keys 100000 --projects 10000      smaller
    bench/run scale --setting 'shard_cache = 16MiB'      another configuration; may be repeated
"""

import argparse
import contextlib
import functools
import glob
import os
import random
import statistics
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from typing import Any

from common import (
    Cluster,
    give_up,
    project_in,
    say,
    serving,
    shard_of,
    sync_latency_ms,
    verdict,
    wait_until,
)
from compare.many_keys import measure_rates
from entries.scale_shards import measure_shards

VALUE = b"x" * 100
FEW_PROJECTS = 1000
PORTION = 500  # keys of one MSET, projects of one pipeline
LOAD_AHEAD = 8  # MSETs under way
CALLS = 3000  # of which a latency is the median
CLEAR_QUOTA = 1 << 30
CLEAR_REST_S = 2  # between loading and clearing, for what the load left to do

ACKNOWLEDGE_GOAL_MS = 20
RESIDENT_GOAL_MIB = 200


def add_options(parser: argparse.ArgumentParser) -> None:
    def number(name: str, default: int, what: str) -> None:
        parser.add_argument(name, type=int, default=default, help=f"{what} ({default:,})")

    parser.add_argument("--only", choices=MEASURES)
    number("--keys", 10000000, "many keys, for the rates")
    number("--clear-keys", 1000000, "keys to clear")
    number("--projects", 100000, "many projects")
    number("--shards", 1000, "many shards")
    number("--rounds", 3, "of each rate, the median counts")
    number("--requests", 200000, "of a round; in pipelines so many pipelines")
    number("--nodes", 3, "for the rates")
    number("--clear-rounds", 5, "of FLUSHDB and of PROJECT DELETE")
    number("--settle-s", 10, "seconds without writes to the disk that end a rest")
    parser.add_argument("--long", action="store_true", help="also the longest SET of ten minutes")
    parser.add_argument("--setting", action="append", default=[], help="of the configuration")


def connect(cluster: Cluster, project: str) -> Any:
    return cluster.leader_of(project).client(project, timeout_s=60)


def portions(what: str, numbers: Sequence[int]) -> Iterator[Sequence[int]]:
    """Slices of the numbers; a terminal shows how many are done."""
    started = time.monotonic()
    for start in range(0, len(numbers), PORTION):
        if sys.stdout.isatty():
            print(f"\r  {what}: {start:,} of {len(numbers):,}", end="", flush=True)
        yield numbers[start : start + PORTION]
    rate = len(numbers) / (time.monotonic() - started)
    say(f"{chr(13) if sys.stdout.isatty() else ''}  {what}: {len(numbers):,} ({rate:,.0f}/s)")


def load(cluster: Cluster, project: str, keys: int) -> None:
    numbers = list(range(keys))
    random.shuffle(numbers)
    with connect(cluster, project) as connection:
        under_way = 0
        for portion in portions(f"keys of project {project}", numbers):
            pairs = ((b"key:%012d" % number, VALUE) for number in portion)
            connection.send(b"MSET", *(word for pair in pairs for word in pair))
            under_way += 1
            if under_way == LOAD_AHEAD:
                connection.read()
                under_way -= 1
        for _ in range(under_way):
            connection.read()
    cluster.wait_caught_up(600)


# --- clearing ------------------------------------------------------------------------------------


FEW_BYTES = 1 << 20


def row_bytes(data: str, shard: int) -> int:
    """What the rows of a shard take on the disk."""
    total = 0
    for file in glob.glob(f"{data}/shard-{shard}.db-rows-*"):
        with contextlib.suppress(FileNotFoundError):  # merged meanwhile
            total += os.path.getsize(file)
    return total


def median_us(calls: int, call: Callable[[int], object]) -> float:
    """Of one connection, which has nothing else under way."""
    times = []
    for number in range(calls):
        started = time.perf_counter()
        call(number)
        times.append((time.perf_counter() - started) * 1e6)
    return statistics.median(times)


def measure_removal(
    cluster: Cluster, project: str, keys: int, command: Sequence[str]
) -> tuple[float, float, float]:
    """(ms until acknowledged, s until no row is left on any node, ms that a SET took before)."""

    def is_reclaimed() -> bool:
        return all(row_bytes(node.data, shard_of(project)) < FEW_BYTES for node in cluster.nodes)

    load(cluster, project, keys)
    time.sleep(CLEAR_REST_S)
    with connect(cluster, project) as connection:
        set_us = median_us(1, lambda _: connection.call("SET", "key:000000000000", VALUE))
        acknowledged_us = median_us(1, lambda _: connection.call(*command))
        started = time.monotonic()
        if connection.call("DBSIZE") != 0:
            give_up(f"{' '.join(command)} left keys behind")
    wait_until(is_reclaimed, "the rows to be reclaimed", 600, 0.25)
    return acknowledged_us / 1000, time.monotonic() - started, set_us / 1000


def measure_quota(cluster: Cluster, project: str) -> tuple[float, float]:
    """Median us of a SET that the project's quota allows, and of one that it refuses."""
    with connect(cluster, project) as connection:
        connection.call("SET", "key:000000000000", VALUE)
        allowed = median_us(CALLS, lambda _: connection.call("SET", "key:000000000000", VALUE))
        connection.call("PROJECT", "SET-QUOTA", project, "1")
        refused = median_us(CALLS, lambda n: connection.pipeline([("SET", f"more:{n}", VALUE)]))
        if "QUOTA" not in str(connection.pipeline([("SET", "more", VALUE)])[0]):
            give_up("a SET beyond the quota was not refused")
        connection.call("PROJECT", "SET-QUOTA", project, str(CLEAR_QUOTA))
    return allowed, refused


def show_removals(name: str, keys: int, rounds: Sequence[tuple[float, float, float]]) -> bool:
    median_ms, median_s, set_ms = (float(statistics.median(each)) for each in zip(*rounds))
    is_met = median_ms < ACKNOWLEDGE_GOAL_MS
    say(
        f"  {f'{name} of {keys:,} keys':<34} acknowledged: median {median_ms:.1f} ms, "
        f"longest {max(rounds)[0]:.1f} ms of {len(rounds)} (a SET just before: {set_ms:.1f} ms)   "
        f"(goal: less than {ACKNOWLEDGE_GOAL_MS} ms) {verdict(is_met)}; "
        f"reclaimed on all nodes: median {median_s:.1f} s"
    )
    return is_met


def measure_clear(directory: str, options: argparse.Namespace) -> bool:
    """The quota is measured in two projects of one shard: one with a key, one with many."""
    keys, project = options.clear_keys, "large"
    small = project_in(shard_of(project))
    removals = {"FLUSHDB": ("FLUSHDB",), "PROJECT DELETE": ("PROJECT", "DELETE", project)}
    with serving(directory, settings=options.setting) as cluster:
        found = {
            name: [
                measure_removal(cluster, project, keys, command)
                for _ in range(options.clear_rounds)
            ]
            for name, command in removals.items()
        }
        load(cluster, project, keys)
        quotas = {1: measure_quota(cluster, small), keys: measure_quota(cluster, project)}
    say("")
    met = all([show_removals(name, keys, rounds) for name, rounds in found.items()])
    for count, (allowed, refused) in quotas.items():
        title = f"SET in a project of {count:,} keys"
        say(f"  {title:<34} median {allowed:.0f} us; refused by its quota {refused:.0f} us")
    return met


# --- projects ------------------------------------------------------------------------------------


def name_of(number: int) -> str:
    return f"4be0643f-1d98-573b-97cd-{number:012x}"


def create_projects(cluster: Cluster, count: int) -> None:
    with cluster[1].client(timeout_s=60) as connection:
        for portion in portions("projects", range(count)):
            uses = [(("PROJECT", "USE", name_of(n)), ("SET", "k", VALUE)) for n in portion]
            connection.pipeline([command for use in uses for command in use])
    cluster.wait_caught_up(600)


def latencies_us(cluster: Cluster, numbers_of: Sequence[int]) -> dict[int, float]:
    """Median latency of PROJECT USE and GET, in turns, so that both meet the same machine: for each
    number of projects among which one is chosen at random."""
    times: dict[int, list[float]] = {among: [] for among in numbers_of}
    with cluster[1].client(timeout_s=60) as connection:

        def read(among: int, _: int) -> None:
            name = name_of(random.randrange(among))
            if connection.pipeline([("PROJECT", "USE", name), ("GET", "k")])[1] != VALUE:
                give_up(f"project {name} has lost its key")

        for _ in range(CALLS):
            for among, sample in times.items():
                sample.append(median_us(1, functools.partial(read, among)))
    return {among: statistics.median(sample) for among, sample in times.items()}


def measure_projects(directory: str, options: argparse.Namespace) -> bool:
    with serving(directory, settings=options.setting) as cluster:

        def resident_mib() -> list[float]:
            return [node.rss_mib() for node in cluster.nodes]

        before = resident_mib()
        create_projects(cluster, options.projects)
        after = resident_mib()
        few = min(FEW_PROJECTS, options.projects)
        latencies = latencies_us(cluster, [few, options.projects])
        most = [max(pair) for pair in zip(after, resident_mib())]
    say("")
    for n, (empty, full) in enumerate(zip(before, most)):
        say(
            f"  node {n + 1}: resident {empty:.0f} MiB without projects, "
            f"{full:.0f} MiB with {options.projects:,}"
        )
    for among, median in latencies.items():
        say(f"  {f'GET in one of {among:,} projects':<34} median {median:.0f} us, one at a time")
    is_met = max(most) < RESIDENT_GOAL_MIB
    say(f"  memory of each node: goal: less than {RESIDENT_GOAL_MIB} MiB, {verdict(is_met)}")
    return is_met


MEASURES = {
    "rates": measure_rates,
    "clear": measure_clear,
    "projects": measure_projects,
    "shards": measure_shards,
}


def measure(directory: str, options: argparse.Namespace) -> bool:
    median, worst = sync_latency_ms(directory)
    say(f"{os.cpu_count()} CPUs; fdatasync: median {median:.2f} ms, worst {worst:.2f} ms")
    met = True
    for name, part in MEASURES.items():
        if options.only in (None, name):
            say(f"\n{name}")
            met = part(directory, options) and met
    say(f"\n{'all goals are met' if met else 'NOT every goal is met'}")
    return met
