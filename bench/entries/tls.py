"""GET and SET with and without TLS, for clients and between nodes: three nodes on this machine, 50
connections to a follower, without and with pipelining.

Client, nodes and their encryption share the processors of this machine.
"""

import argparse

from common import redis_benchmark, say, serving
from compare.contestants import Contestant
from compare.turns import fill
from compare.works import KEYS, OWN

GOAL = 0.6  # of the rate in plaintext, without pipelining


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--requests", type=int, default=100000)


def rates(directory: str, has_tls: bool, requests: int) -> dict[tuple[str, int], float]:
    """By test and pipeline."""
    found = {}
    with serving(directory, has_tls=has_tls) as cluster:
        words = ["--tls", "--cacert", cluster.certificate("ca.pem")] if has_tls else []
        leader = cluster.leader_of()
        # A GET of a missing key would count as a success, and has no value to encrypt.
        fill(Contestant(OWN, [], f"--port={leader.port}", *(["--tls"] if has_tls else [])))
        port = cluster.others(leader)[0].port
        for depth in (1, 16):
            count = requests * (1 if depth == 1 else 4)
            more = ["-P", str(depth), "-t", "set,get", *words]
            for test, figures in redis_benchmark(port, 50, KEYS, count, *more).items():
                found[test, depth] = figures.rate
    return found


def measure(directory: str, options: argparse.Namespace) -> bool:
    plain, encrypted = (rates(directory, has_tls, options.requests) for has_tls in (False, True))
    say(f"{'':18}{'plaintext':>12}{'TLS':>12}{'share':>8}")
    for (test, depth), rate in plain.items():
        share = encrypted[test, depth] / rate
        name = f"{test}, pipeline {depth}"
        say(f"{name:18}{rate:12.0f}{encrypted[test, depth]:12.0f}{share:8.0%}")
    worst = min(encrypted[test, 1] / plain[test, 1] for test in ("SET", "GET"))
    say(f"without pipelining at least {worst:.0%} of plaintext; the goal is {GOAL:.0%}")
    return worst >= GOAL
