"""What a flooded shard does to the clients of another one.

50 connections write to one project as fast as they can, 200 commands at a time. Others of another
project, in another shard, send one command at a time; their p99 is measured in turns on an idle
machine, on a busy one and beside the flood.

Busy means that programs at the lowest priority use up what the processors have left, and do
nothing.

Without --nodes there is one node with its data on this disk, then three with their data in memory:
elsewhere each has a disk of its own. The flood's program has the lowest priority as well, since
elsewhere it takes no processor from the nodes.
"""

import argparse
import contextlib
import os
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator, Sequence

import costly_neighbor
from common import benchmark_command, project_in, redis_benchmark, say, serving

QUIET, FLOODED = project_in(1), project_in(4)
ROWS = ["flood", "costly", "sizes", "alone"]
ROUNDS = 5
WARM_UP_S = 10  # the log makes new files until there are old ones to use again
MEMORY = "/dev/shm"
GOAL = 3  # times the p99 on a busy machine


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--rows", nargs="+", choices=ROWS, default=ROWS)
    parser.add_argument(
        "--baseline", metavar="SERVER", help="repeats the flood with this invoke-kvd"
    )
    parser.add_argument(
        "--alone-baseline", metavar="SERVER", help="an invoke-kvd for the row `alone`"
    )
    parser.add_argument(
        "--members", type=int, default=1_000_000, help="in the costly project's sorted set"
    )
    parser.add_argument("--seconds", type=float, default=60, help="for each row of `costly`")
    parser.add_argument("--nodes", type=int)
    parser.add_argument(
        "--clients",
        type=int,
        nargs="+",
        default=[1, 8, 50],
        help="connections of the other project",
    )


@contextlib.contextmanager
def beside(programs: Sequence[Sequence[str]]) -> Iterator[None]:
    """They run at the lowest priority beside what is within."""
    quiet = subprocess.DEVNULL
    commands = [["chrt", "--idle", "0", *words] for words in programs]
    processes = [subprocess.Popen(words, stdout=quiet, stderr=quiet) for words in commands]
    try:
        time.sleep(1)
        yield
    finally:
        for process in processes:
            process.kill()
            process.wait()


def p99s_ms(port: int, clients: int, test: str, flood: list[str]) -> list[float]:
    """Medians: idle, busy and flooded."""
    busy = [["sh", "-c", "while :; do :; done"]] * (os.cpu_count() or 1)
    scenes: list[list[list[str]]] = [[], busy, [flood]]
    results: list[list[float]] = [[] for _ in scenes]
    for _ in range(ROUNDS):
        for programs, found in zip(scenes, results):
            with beside(programs):
                words = ["--user", QUIET, "-a", "any", "-t", test]
                figures = redis_benchmark(port, clients, 10000, 4000 + 1000 * clients, *words)
                found.append(figures[test.upper()].p99_ms)
    return [statistics.median(found) for found in results]


def compare(nodes: int, directory: str, connections: list[int], binary: str | None) -> float:
    """Prints a line for each command and number of connections; returns the largest ratio."""
    worst = 0.0
    with serving(directory, nodes, binary=binary) as cluster:
        port = cluster.leader_of(QUIET).port
        words = ["--user", FLOODED, "-a", "any", "-t", "set", "-P", "200", "-l"]
        flood = benchmark_command(port, 50, 10000, *words)
        with beside([flood]):
            time.sleep(WARM_UP_S)
        for clients in connections:
            for test in ("get", "set"):
                idle, busy, flooded = p99s_ms(port, clients, test, flood)
                worst = max(worst, flooded / busy)
                say(
                    f"{nodes} nodes, {clients:2} connections, {test.upper()} p99: "
                    f"idle {idle:.2f} ms, busy {busy:.2f} ms, "
                    f"beside the flood {flooded:.2f} ms, {flooded / busy:.1f} times"
                )
    return worst


def measure_flood(directory: str, options: argparse.Namespace, binary: str | None) -> bool:
    if options.nodes:
        worst = compare(options.nodes, directory, options.clients, binary)
    else:
        worst = compare(1, directory, options.clients, binary)
        with tempfile.TemporaryDirectory(prefix="ikv-bench-", dir=MEMORY) as memory:
            worst = max(worst, compare(3, memory, options.clients, binary))
    say(f"at most {worst:.1f} times; the goal is {GOAL}")
    return worst <= GOAL


def measure(directory: str, options: argparse.Namespace) -> bool:
    results = []
    if "flood" in options.rows:
        results.append(measure_flood(directory, options, None))
        if options.baseline:
            say("The baseline:")
            measure_flood(directory, options, options.baseline)
    with tempfile.TemporaryDirectory(prefix="ikv-bench-", dir=MEMORY) as memory:
        if "costly" in options.rows:
            results.append(costly_neighbor.compare_waits(memory, options.members, options.seconds))
        if "sizes" in options.rows:
            results.append(costly_neighbor.compare_sizes(memory))
        if "alone" in options.rows and options.alone_baseline:
            results.append(costly_neighbor.compare_alone(memory, options.alone_baseline))
    return all(results)
