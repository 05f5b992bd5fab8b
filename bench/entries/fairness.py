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
from common import benchmark_command, find_server, project_in, redis_benchmark, say, serving

QUIET, FLOODED = project_in(1), project_in(4)
ROWS = ["flood", "costly", "sizes", "alone"]
COMMANDS = ["get", "set"]
WARM_UP_S = 10  # the log makes new files until there are old ones to use again
MEMORY = "/dev/shm"
GOAL = 3  # times the p99 on a busy machine


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--rows", nargs="+", choices=ROWS, default=ROWS)
    parser.add_argument(
        "--baseline", metavar="BUILD", type=find_server, help="a server or commit, for `flood`"
    )
    parser.add_argument(
        "--alone-baseline", metavar="BUILD", type=find_server, help="the same for `alone`"
    )
    parser.add_argument(
        "--members", type=int, default=1_000_000, help="in the costly project's sorted set"
    )
    parser.add_argument("--seconds", type=float, default=60, help="for the short rows of `costly`")
    parser.add_argument("--rounds", type=int, default=5, help="for each row of `flood`")
    parser.add_argument("--commands", nargs="+", choices=COMMANDS, default=COMMANDS)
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


def flood_command(port: int) -> list[str]:
    words = ["--user", FLOODED, "-a", "any", "-t", "set", "-P", "200", "-l"]
    return benchmark_command(port, 50, 10000, *words)


def p99_ms(port: int, clients: int, test: str, programs: list[list[str]]) -> float:
    with beside(programs):
        words = ["--user", QUIET, "-a", "any", "-t", test]
        figures = redis_benchmark(port, clients, 10000, 4000 + 1000 * clients, *words)
    return figures[test.upper()].p99_ms


def measure_row(title: str, ports: list[int], clients: int, test: str, rounds: int) -> float:
    """Returns the ratio of the flooded p99 to the busy one. A second port is the baseline's, which
    takes its turn in each round, because the machine's speed varies too much between runs."""
    loops = [["sh", "-c", "while :; do :; done"]] * (os.cpu_count() or 1)
    scenes: list[tuple[int, list[list[str]]]] = [(ports[0], []), (ports[0], loops)]
    scenes += [(port, [flood_command(port)]) for port in ports]
    results = []
    for number in range(rounds):
        step = -1 if number % 2 else 1  # Neither build may always follow the busy loops.
        order = [0, 1, *range(2, len(scenes))[::step]]
        found = {n: p99_ms(scenes[n][0], clients, test, scenes[n][1]) for n in order}
        results.append([found[n] for n in sorted(found)])
    medians = [statistics.median(each[n] for each in results) for n in range(len(scenes))]
    idle, busy, flooded, *baseline = medians
    say(
        f"{title}, {clients:2} connections, {test.upper()} p99: "
        f"idle {idle:.2f} ms, busy {busy:.2f} ms, "
        f"beside the flood {flooded:.2f} ms, {flooded / busy:.1f} times"
    )
    if baseline:
        ratios = [ours / theirs for *_, ours, theirs in results]
        say(
            f"    {statistics.median(ratios):.2f} times the baseline's {baseline[0]:.2f} ms "
            f"(rounds: {min(ratios):.2f} to {max(ratios):.2f})"
        )
    return flooded / busy


def compare(nodes: int, directory: str, options: argparse.Namespace) -> float:
    """Prints a line for each command and number of connections; returns the largest ratio."""
    with contextlib.ExitStack() as stack:
        ports = []
        for binary in [None, options.baseline] if options.baseline else [None]:
            cluster = stack.enter_context(serving(directory, nodes, binary=binary))
            ports.append(cluster.leader_of(QUIET).port)
            with beside([flood_command(ports[-1])]):
                time.sleep(WARM_UP_S)
        worst = max(
            measure_row(f"{nodes} nodes", ports, clients, test, options.rounds)
            for clients in options.clients
            for test in options.commands
        )
    return worst


def measure_flood(directory: str, options: argparse.Namespace) -> bool:
    worst = compare(options.nodes or 1, directory, options)
    if not options.nodes:
        with tempfile.TemporaryDirectory(prefix="ikv-bench-", dir=MEMORY) as memory:
            worst = max(worst, compare(3, memory, options))
    say(f"at most {worst:.1f} times; the goal is {GOAL}")
    return worst <= GOAL


def measure(directory: str, options: argparse.Namespace) -> bool:
    results = []
    if "flood" in options.rows:
        results.append(measure_flood(directory, options))
    with tempfile.TemporaryDirectory(prefix="ikv-bench-", dir=MEMORY) as memory:
        if "costly" in options.rows:
            results.append(costly_neighbor.compare_waits(memory, options.members, options.seconds))
        if "sizes" in options.rows:
            results.append(costly_neighbor.compare_sizes(memory))
        if "alone" in options.rows and options.alone_baseline:
            results.append(costly_neighbor.compare_alone(memory, options.alone_baseline))
    return all(results)
