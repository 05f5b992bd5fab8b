"""The rows of `bench/run fairness` in which the neighbor sends few but costly requests."""

import contextlib
import itertools
import os
import statistics
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass

from common import Cluster, resp, say, serving, shard_of, verdict

Command = tuple[object, ...]

COSTLY = "costly"
CONNECTIONS = 50
SHARED_PLAN_WORK = 1_000_000
UNION: Command = ("ZUNIONSTORE", "top", 1, "scores")
REQUESTS: list[list[Command]] = [
    [UNION],
    [("ZINTERCARD", 2, "scores", "scores")],
    [("COPY", "scores", "copy", "REPLACE"), ("ZREMRANGEBYRANK", "copy", 1, -2)],
    [("ZDIFF", 2, "scores", "scores")],
    [("EVAL", "return redis.call('zrangestore', 'top', 'scores', 0, -1)", 0)],
]


@dataclass
class Waits:
    rate: float = 0
    errors: int = 0
    cpu_ms: float = 0  # the most CPU time that the worker used during one request
    costly: int = 0  # the most costly requests that ended during one request


def fill(cluster: Cluster, members: int) -> None:
    with cluster[1].client(COSTLY, timeout_s=60) as client:
        client.call("FLUSHDB")
        client.call("SET", "ready", 1)
        cluster[1].call("PROJECT", "SET-QUOTA", COSTLY, 1 << 40)
        for first in range(0, members, 5000):
            pairs = [(n * 7919 % members, f"user:{n:015}") for n in range(first, first + 5000)]
            client.call("ZADD", "scores", *itertools.chain(*pairs))


def cpu_ms(thread: str) -> float:
    with open(f"{thread}/schedstat", encoding="ascii") as file:
        return int(file.read().split()[0]) / 1e6


def cost_of(cluster: Cluster, command: Command) -> tuple[float, str]:
    """Returns the CPU time of the leader's busiest thread during a command, and that thread."""
    leader = cluster.leader_of(COSTLY)
    before = {
        task.path: cpu_ms(task.path) for task in os.scandir(f"/proc/{leader.process.pid}/task")
    }
    with leader.client(COSTLY, timeout_s=60) as client:
        client.call(*command)
    return max((cpu_ms(thread) - ms, thread) for thread, ms in before.items())


@contextlib.contextmanager
def costly_load(cluster: Cluster) -> Iterator[list[object]]:
    """Yields the growing list of replies."""
    replies: list[object] = []
    stop = threading.Event()

    def run(number: int) -> None:
        with cluster.nodes[number % len(cluster.nodes)].client(COSTLY, timeout_s=900) as client:
            for commands in itertools.islice(itertools.cycle(REQUESTS), number, None):
                if stop.is_set():
                    return
                replies.append(client.pipeline(commands)[-1])

    threads = [threading.Thread(target=run, args=(n,)) for n in range(CONNECTIONS)]
    for thread in threads:
        thread.start()
    try:
        yield replies
    finally:
        stop.set()
        with cluster[1].client(COSTLY, timeout_s=900) as client:
            client.pipeline([("DEL", "scores")])  # This makes the remaining requests cheap.
        for thread in threads:
            thread.join()


def observe(
    cluster: Cluster, project: str, worker: str, replies: list[object], seconds: float
) -> Waits:
    waits, began = Waits(), time.monotonic()
    with cluster.leader_of(COSTLY).client(project, timeout_s=60) as client:
        for command in itertools.cycle([("HSET", "h", "f", 1), ("HGET", "h", "f")]):
            before_ms, before = cpu_ms(worker), len(replies)
            waits.errors += isinstance(client.pipeline([command])[0], resp.ReplyError)
            waits.cpu_ms = max(waits.cpu_ms, cpu_ms(worker) - before_ms)
            waits.costly = max(
                waits.costly, sum(isinstance(reply, (int, list)) for reply in replies[before:])
            )
            waits.rate += 1 / seconds
            if time.monotonic() > began + seconds:
                break
    return waits


def neighbor(cluster: Cluster, shares_shard: bool) -> str:
    """Returns a project with the same leader as the costly one."""
    names = (f"quiet-{n}" for n in itertools.count())
    return next(
        name
        for name in names
        if (shard_of(name) == shard_of(COSTLY)) == shares_shard
        and cluster.leader_of(name) is cluster.leader_of(COSTLY)
    )


def compare_waits(directory: str, members: int, seconds: float) -> bool:
    is_met = True
    with serving(directory, 3, ["workers = 1"]) as cluster:
        for title, shares_shard, work, max_ms in (
            ("another shard", False, "default", 30),
            ("the same shard", True, "default", None),
            ("the same shard, with a work limit", True, SHARED_PLAN_WORK, 200),
        ):
            fill(cluster, members)
            worker, quiet = cost_of(cluster, UNION)[1], neighbor(cluster, shares_shard)
            cluster[1].call("PROJECT", "SET-LIMITS", COSTLY, "WORK", work)
            idle = observe(cluster, quiet, worker, [], seconds / 6)
            with costly_load(cluster) as replies:
                waits = observe(cluster, quiet, worker, replies, seconds)
            share = waits.rate / idle.rate
            meets = waits.errors == 0 and (
                waits.cpu_ms <= max_ms if max_ms else waits.costly <= 2 and share >= 0.5
            )
            codes = sorted({reply.code for reply in replies if isinstance(reply, resp.ReplyError)})
            say(
                f"{title}: {waits.errors} errors, waited for {waits.cpu_ms:.0f} ms of the worker "
                f"and {waits.costly} costly requests, "
                f"kept {share:.0%} of its throughput: {verdict(meets)}; "
                f"the costly project's errors: {', '.join(codes) or 'none'}"
            )
            is_met = is_met and meets
    return is_met


def compare_sizes(directory: str) -> bool:
    costs = []
    with serving(directory, 1, ["request_timeout_ms = 60000"]) as cluster:
        for members in (100_000, 1_000_000):
            fill(cluster, members)
            commands: list[Command] = [UNION, ("ZREMRANGEBYSCORE", "top", 1, members - 2)]
            rounds = [[cost_of(cluster, command)[0] for command in commands] for _ in range(3)]
            costs.append([statistics.median(each) for each in zip(*rounds)])
    for name, small, large in zip(("ZUNIONSTORE", "ZREMRANGEBYSCORE"), *costs):
        say(
            f"{name}: {small:.0f} ms, and {large:.0f} ms at ten times the size: "
            f"{verdict(large <= 15 * small)}"
        )
    return all(large <= 15 * small for small, large in zip(*costs))


def compare_alone(directory: str, baseline: str) -> bool:
    def rate(binary: str | None) -> float:
        with serving(directory, 1, ["request_timeout_ms = 60000"], binary) as cluster:
            fill(cluster, 20_000)
            with costly_load(cluster) as replies:
                time.sleep(8)
                return len(replies)

    ratio = statistics.median(rate(None) / rate(baseline) for _ in range(3))
    say(f"alone: {ratio:.2f} times the baseline's throughput: {verdict(ratio >= 0.95)}")
    return ratio >= 0.95
