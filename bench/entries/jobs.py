"""Job queues on three nodes, compared with BullMQ on one Redis with `appendfsync always`.

BullMQ adds jobs and then processes them at concurrency 50, with generated and with random job IDs.
It connects to a follower. The systems take turns, and the medians of all rounds are printed.
"""

import argparse
import contextlib
import json
import os
import statistics
import subprocess
from collections.abc import Iterator

from common import ROOT, Processes, free_ports, give_up, lift_quota, resp, say, serving, verdict
from entries.nodejs import prepare
from harness.wait import wait_for

BULLMQ_GOAL = 0.5  # of the rate on Redis
PHASES = ("add", "process")

Rates = dict[str, float]


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--jobs", type=int, default=20000, help="per round")


@contextlib.contextmanager
def durable_redis(directory: str) -> Iterator[int]:
    """Yields the server's port."""
    (port,) = free_ports(1)
    processes = Processes(directory)
    command = ["redis-server", "--port", str(port), "--bind", "127.0.0.1", "--dir", directory]
    command += ["--save", "", "--appendonly", "yes", "--appendfsync", "always"]
    try:
        processes.start("redis", command)
        wait_for(lambda: resp.Client(port), "Redis to listen").close()
        yield port
    finally:
        processes.stop()


def run_node(program: str, *arguments: object) -> Rates:
    command = ["node", os.path.join(ROOT, "bench", program), *map(str, arguments)]
    result = subprocess.run(command, capture_output=True, text=True, timeout=3600, check=False)
    if result.returncode != 0:
        give_up(f"{program}: {result.stderr}")
    return dict(json.loads(result.stdout))


def compare(label: str, own: list[Rates], redis: list[Rates], goal: float) -> bool:
    is_met = True
    for phase in PHASES:
        rate, other = (statistics.median(each[phase] for each in side) for side in (own, redis))
        ratio = statistics.median(a[phase] / b[phase] for a, b in zip(own, redis))
        say(
            f"{label:22} {phase:8} {rate:7,.0f}/s   BullMQ on Redis {other:7,.0f}/s   "
            f"ratio {ratio:.2f}   goal {goal}: {verdict(ratio >= goal)}"
        )
        is_met &= ratio >= goal
    return is_met


def measure(directory: str, options: argparse.Namespace) -> bool:
    prepare("client/nodejs", "tests/jobs")
    is_met = True
    with serving(directory) as cluster, durable_redis(f"{directory}/redis") as redis_port:
        lift_quota(cluster)
        port = cluster.others(cluster.leader_of())[0].port
        for ids in ("random", "generated"):
            own, redis = [], []
            for _ in range(options.rounds):
                own.append(run_node("nodejs/bullmq.mjs", port, options.jobs, ids))
                redis.append(run_node("nodejs/bullmq.mjs", redis_port, options.jobs, ids))
            is_met &= compare(f"BullMQ, {ids} IDs", own, redis, BULLMQ_GOAL)
    return is_met
