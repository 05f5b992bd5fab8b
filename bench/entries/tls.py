"""Compares GET and SET with and without client and peer TLS.

Each cluster has three nodes and receives 50 connections through a follower, with and without
pipelining. The client and the nodes share the processors of this machine.
"""

import argparse
import contextlib
import statistics
from typing import Iterator

from common import give_up, redis_benchmark, say, serving
from compare.contestants import Contestant
from compare.figures import middle_half
from compare.turns import fill
from compare.works import KEYS, OWN
from harness.cluster import Cluster

GOAL = 0.6  # of the rate in plaintext, without pipelining


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--requests", type=int, default=40000)
    parser.add_argument("--rounds", type=int, default=7)


@contextlib.contextmanager
def filled_cluster(directory: str, has_tls: bool) -> Iterator[Cluster]:
    """A GET of a missing key would count as a success, and has no value to encrypt."""
    with serving(directory, has_tls=has_tls) as cluster:
        port = cluster.leader_of().port
        fill(Contestant(OWN, [], f"--port={port}", *(["--tls"] if has_tls else [])))
        yield cluster


def throughput(cluster: Cluster, has_tls: bool, command: str, depth: int, requests: int) -> float:
    arguments = ["-P", str(depth), "-t", command.lower()]
    if has_tls:
        arguments += ["--tls", "--cacert", cluster.certificate("ca.pem")]
    port = cluster.others(cluster.leader_of())[0].port
    count = requests * (1 if depth == 1 else 4)
    return redis_benchmark(port, 50, KEYS, count, *arguments)[command].rate


def compare(
    clusters: dict[bool, Cluster], command: str, depth: int, options: argparse.Namespace
) -> float:
    """Prints one row and returns the median ratio of TLS to plaintext throughput."""
    rates: dict[bool, list[float]] = {False: [], True: []}
    for number in range(options.rounds):
        # The order alternates so that a change in the machine's speed affects both clusters.
        for has_tls in (True, False) if number % 2 else (False, True):
            rate = throughput(clusters[has_tls], has_tls, command, depth, options.requests)
            rates[has_tls].append(rate)
    ratios = [encrypted / plain for plain, encrypted in zip(rates[False], rates[True])]
    plain, encrypted = statistics.median(rates[False]), statistics.median(rates[True])
    ratio = statistics.median(ratios)
    low, high = middle_half(ratios)
    name = f"{command}, pipeline {depth}"
    say(f"{name:18}{plain:12.0f}{encrypted:12.0f}{ratio:8.0%}   {low:.0%} to {high:.0%}")
    return ratio


def measure(directory: str, options: argparse.Namespace) -> bool:
    if options.rounds < 1 or options.requests < 1:
        give_up("--rounds and --requests must be at least 1")
    with filled_cluster(directory, False) as plain, filled_cluster(directory, True) as encrypted:
        clusters = {False: plain, True: encrypted}
        say(f"{'':18}{'plaintext':>12}{'TLS':>12}{'share':>8}   middle half")
        ratios = {
            depth: [compare(clusters, command, depth, options) for command in ("SET", "GET")]
            for depth in (1, 16)
        }
    worst = min(ratios[1])
    say(f"without pipelining at least {worst:.0%} of plaintext; the goal is {GOAL:.0%}")
    return worst >= GOAL
