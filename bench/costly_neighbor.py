"""The rows of `bench/run fairness` in which the neighbor sends few but costly requests."""

import ctypes
import itertools
import multiprocessing
import os
import statistics
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from common import Cluster, resp, say, serving, shard_of, verdict
from generator.datasets import MIB, make_datasets

Command = tuple[object, ...]

FORK = multiprocessing.get_context("fork")
COSTLY = "costly"
CONNECTIONS = 50
SHARED_PLAN_WORK = 1_000_000
UNION: Command = ("ZUNIONSTORE", "top", 1, "scores")
MANY_MEMBERS: list[list[Command]] = [
    [UNION],
    [("ZINTERCARD", 2, "scores", "scores")],
    [("COPY", "scores", "copy", "REPLACE"), ("ZREMRANGEBYRANK", "copy", 1, -2)],
    [("ZDIFF", 2, "scores", "scores")],
    [("EVAL", "return redis.call('zrangestore', 'top', 'scores', 0, -1)", 0)],
]
# These took the most CPU time in `scripts/soak requests`. Each key is named after its dataset.
DATASETS = ["set-backlog", "set-wide", "sorted-set-wide", "string-huge"]
GENERATED: list[list[Command]] = [
    [("SDIFFSTORE", "d", "set-backlog", "none")],
    [("EVAL_RO", "return #redis.call('zinter', 1, KEYS[1])", 1, "sorted-set-wide")],
    [("MULTI",), *[("MGET", "string-huge", "string-huge")] * 9362, ("EXEC",)],
    [("SDIFFSTORE", "set-wide", "set-wide")],
    [("SUNIONSTORE", "d", "set-wide")],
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


def add_datasets(cluster: Cluster) -> None:
    with cluster[1].client(COSTLY, timeout_s=60) as client:
        for name in DATASETS:
            for command, _, *arguments in make_datasets(16 * MIB, 1)[name].commands():
                client.call(command, name, *arguments)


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


class Load:
    """The costly clients. They have their own process, so that they do not delay the quiet one."""

    def __init__(self, cluster: Cluster, requests: list[list[Command]]) -> None:
        self.cluster, self.requests = cluster, requests
        self.stop, self.lock = FORK.Event(), FORK.Lock()
        self.finished = FORK.RawValue(ctypes.c_int64)
        self.process = FORK.Process(target=self.run)

    def send(self, number: int) -> Counter[str]:
        outcomes: Counter[str] = Counter()
        node = self.cluster.nodes[number % len(self.cluster.nodes)]
        with node.client(COSTLY, timeout_s=900) as client:
            for commands in itertools.islice(itertools.cycle(self.requests), number, None):
                reply = client.pipeline(commands)[-1]
                if self.stop.is_set():
                    break
                outcomes[reply.code if isinstance(reply, resp.ReplyError) else "OK"] += 1
                with self.lock:
                    self.finished.value += 1
        return outcomes

    def run(self) -> None:
        with ThreadPoolExecutor(CONNECTIONS) as pool:
            outcomes = sum(pool.map(self.send, range(CONNECTIONS)), Counter[str]())
        say(f"    the costly project's replies: {dict(outcomes)}")

    def __enter__(self) -> "Load":
        self.process.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop.set()
        self.process.join()


def limit_work(cluster: Cluster, work: object) -> None:
    with cluster[1].client(timeout_s=900) as client:
        client.call("PROJECT", "SET-LIMITS", COSTLY, "WORK", work)


def observe(load: Load, project: str, worker: str, seconds: float) -> Waits:
    waits, began = Waits(), time.monotonic()
    with load.cluster.leader_of(COSTLY).client(project, timeout_s=60) as client:
        for n, command in enumerate(itertools.cycle([("HSET", "h", "f", 1), ("HGET", "h", "f")])):
            before_ms, before = cpu_ms(worker), load.finished.value
            waits.errors += isinstance(client.pipeline([command])[0], resp.ReplyError)
            waits.cpu_ms = max(waits.cpu_ms, cpu_ms(worker) - before_ms)
            waits.costly = max(waits.costly, load.finished.value - before)
            if time.monotonic() > began + seconds:
                waits.rate = (n + 1) / (time.monotonic() - began)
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
        fill(cluster, members)
        add_datasets(cluster)
        worker = cost_of(cluster, UNION)[1]
        for title, shares_shard, work, max_ms in (
            ("another shard", False, "default", 30),
            ("the same shard", True, "default", None),
            ("the same shard, with a work limit", True, SHARED_PLAN_WORK, 200),
        ):
            quiet, load = neighbor(cluster, shares_shard), Load(cluster, MANY_MEMBERS + GENERATED)
            limit_work(cluster, work)
            # One rest can take a minute, and a share of throughput has to span several.
            duration = seconds if max_ms else 4 * seconds
            idle = observe(load, quiet, worker, duration / 8)
            with load:
                waits = observe(load, quiet, worker, duration)
                load.stop.set()
                limit_work(cluster, SHARED_PLAN_WORK)  # This shortens the remaining requests.
            share = waits.rate / idle.rate
            meets = waits.errors == 0 and (
                waits.cpu_ms <= max_ms if max_ms else waits.costly <= 2 and share >= 0.5
            )
            say(
                f"{title}: {waits.errors} errors, waited for {waits.cpu_ms:.0f} ms of the worker "
                f"and {waits.costly} costly requests, "
                f"kept {share:.0%} of its throughput: {verdict(meets)}"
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
            with Load(cluster, MANY_MEMBERS) as load:
                time.sleep(8)
                return float(load.finished.value)

    ratio = statistics.median(rate(None) / rate(baseline) for _ in range(3))
    say(f"alone: {ratio:.2f} times the baseline's throughput: {verdict(ratio >= 0.95)}")
    return ratio >= 0.95
