"""What a limiter's script costs beside a plain INCR.

50 connections send INCR, then the script that limiters send (INCR, PTTL, PEXPIRE), in turns, to
the leader of their shard: first on many keys, then all on one. Printed are the medians of their
rates, and of the processor time that nodes and their processes for scripts took.
"""

import argparse
import statistics

from common import Cluster, processor_seconds, redis_benchmark, say, serving

LIMITER = """
local count = redis.call('incr', KEYS[1])
local left = redis.call('pttl', KEYS[1])
if left < 0 then redis.call('pexpire', KEYS[1], ARGV[1]) left = tonumber(ARGV[1]) end
return {count, left}
"""
GOAL = 0.3  # of INCR's rate


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--requests", type=int, default=50000)
    parser.add_argument("--nodes", type=int, default=3)


def measure_once(cluster: Cluster, requests: int, words: list[str]) -> tuple[float, float]:
    """Requests a second, and microseconds of processor time for each."""
    pids = [node.process.pid for node in cluster.running()]
    before = processor_seconds(pids)
    (figures,) = redis_benchmark(cluster.leader_of().port, 50, 100000, requests, *words).values()
    return figures.rate, (processor_seconds(pids) - before) * 1e6 / requests


def compare(cluster: Cluster, options: argparse.Namespace, keys: str, key: str) -> float:
    """Prints a line; returns how the rates compare."""
    sha = cluster.leader_of().call("SCRIPT", "LOAD", LIMITER).decode()
    commands = (["INCR", f"incr:{key}"], ["EVALSHA", sha, "1", f"eval:{key}", "3600000"])
    rounds = [
        [measure_once(cluster, options.requests, words) for words in commands]
        for _ in range(options.rounds + 1)
    ]
    rounds.pop(0)  # it starts the processes
    (rate, cost), (script_rate, script_cost) = (
        [statistics.median(column) for column in zip(*results)] for results in zip(*rounds)
    )
    ratio = statistics.median(script[0] / plain[0] for plain, script in rounds)
    say(
        f"{keys:9}  INCR {rate:6.0f}/s {cost:4.0f} us   "
        f"script {script_rate:6.0f}/s {script_cost:4.0f} us   "
        f"rate {ratio:.2f}, cost {script_cost / cost:.1f}"
    )
    return ratio


def measure(directory: str, options: argparse.Namespace) -> bool:
    with serving(directory, options.nodes) as cluster:
        worst = min(
            compare(cluster, options, "many keys", "__rand_int__"),
            compare(cluster, options, "one key", "one"),
        )
    say(f"at least {worst:.2f} of the rate of INCR; the goal is {GOAL}")
    return worst >= GOAL
