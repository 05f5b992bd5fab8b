"""Job queues on three nodes, compared with BullMQ on one Redis with `appendfsync always`.

BullMQ adds jobs and then processes them at concurrency 50, with generated and with random job IDs.
It connects to a follower. The systems take turns, and the medians of all rounds are printed.
kv.queue does the same, without and with a backlog of delayed jobs. The large calls, such as
drain(), each affect a whole backlog of BullMQ jobs.
"""

import argparse
import contextlib
import json
import os
import statistics
import subprocess
from collections.abc import Iterator

import delays
from common import ROOT, Processes, free_ports, give_up, lift_quota, resp, say, serving, verdict
from entries.nodejs import prepare
from harness.wait import wait_for

BULLMQ_GOAL = 0.5  # of the rate on Redis
LARGE_GOAL = 3  # times the duration on Redis
QUEUE_GOAL = 1.0
BACKLOG_GOAL = 0.8  # of the rate without a backlog
START_GOAL_MS = 100
PHASES = ("add", "process")
LARGE_CALLS = ["getJobs", "drain", "clean", "cleanWaiting", "removeOnComplete", "retryJobs"]
LARGE_CALLS += ["promoteJobs", "obliterate", "flow", "trim"]

Rates = dict[str, float]


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--only", choices=["bullmq", "large", "queue"])
    parser.add_argument("--large", type=int, default=100000, help="jobs that a large call affects")
    parser.add_argument("--slow-disk", action="store_true", help="delay every sync by 2 ms")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--jobs", type=int, default=20000, help="per round")
    parser.add_argument("--backlog", type=int, default=1000000, help="delayed jobs of kv.queue")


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


def compare(
    label: str, own: list[Rates], base: list[Rates], goal: float, name: str = "BullMQ on Redis"
) -> bool:
    is_met = True
    for phase in PHASES:
        rate, other = (statistics.median(each[phase] for each in side) for side in (own, base))
        ratio = statistics.median(a[phase] / b[phase] for a, b in zip(own, base))
        say(
            f"{label:22} {phase:8} {rate:7,.0f}/s   {name:15} {other:7,.0f}/s   "
            f"ratio {ratio:.2f}   goal {goal}: {verdict(ratio >= goal)}"
        )
        is_met &= ratio >= goal
    return is_met


def measure_large(port: int, redis_port: int, options: argparse.Namespace) -> bool:
    is_met = True
    for name in LARGE_CALLS:
        own, redis = [], []
        for _ in range(options.rounds):
            own.append(run_node("nodejs/bullmq_large.mjs", port, options.large, name)[name])
            redis.append(run_node("nodejs/bullmq_large.mjs", redis_port, options.large, name)[name])
        ratio = statistics.median(a / b for a, b in zip(own, redis))
        say(
            f"BullMQ, {name:23} {statistics.median(own):6,.0f} ms   "
            f"Redis {statistics.median(redis):6,.0f} ms   "
            f"ratio {ratio:.2f}   goal {LARGE_GOAL}: {verdict(ratio <= LARGE_GOAL)}"
        )
        is_met &= ratio <= LARGE_GOAL
    return is_met


def measure_queue(port: int, redis_port: int, options: argparse.Namespace) -> bool:
    run_node("nodejs/queue.mjs", port, "loaded", "backlog", options.backlog)
    empty, loaded, redis = [], [], []
    for _ in range(options.rounds):
        redis.append(run_node("nodejs/bullmq.mjs", redis_port, options.jobs, "generated"))
        empty.append(run_node("nodejs/queue.mjs", port, "empty", "rates", options.jobs))
        loaded.append(run_node("nodejs/queue.mjs", port, "loaded", "rates", options.jobs))
    is_met = compare("kv.queue", empty, redis, QUEUE_GOAL)
    is_met &= compare("kv.queue, backlog", loaded, empty, BACKLOG_GOAL, "no backlog")
    atomic = statistics.median(each["atomic"] for each in empty)
    say(f"kv.queue, atomic ack   process  {atomic:7,.0f}/s")
    start = run_node("nodejs/queue.mjs", port, "loaded", "latency", 40)
    is_prompt = start["max"] <= START_GOAL_MS
    say(
        f"kv.queue, idle worker  starts a due job after {start['median']:.0f} ms, "
        f"at most {start['max']:.0f} ms   goal {START_GOAL_MS} ms: {verdict(is_prompt)}"
    )
    return is_met and is_prompt


def measure(directory: str, options: argparse.Namespace) -> bool:
    prepare("client/nodejs", "tests/jobs")
    if options.slow_disk:
        delays.delay_syncs()
    is_met = True
    with serving(directory) as cluster, durable_redis(f"{directory}/redis") as redis_port:
        lift_quota(cluster)
        port = cluster.others(cluster.leader_of())[0].port
        for ids in ("random", "generated") if options.only in (None, "bullmq") else ():
            own, redis = [], []
            for _ in range(options.rounds):
                own.append(run_node("nodejs/bullmq.mjs", port, options.jobs, ids))
                redis.append(run_node("nodejs/bullmq.mjs", redis_port, options.jobs, ids))
            is_met &= compare(f"BullMQ, {ids} IDs", own, redis, BULLMQ_GOAL)
        if options.only in (None, "large"):
            is_met &= measure_large(port, redis_port, options)
        if options.only in (None, "queue"):
            is_met &= measure_queue(port, redis_port, options)
    return is_met
