"""Nine nodes with replicas = 3 beside three nodes: what a node holds, what writes cost the busiest
one, what an idle one costs, and what clients see while a node is added and another one drained.

    bench/run placement
    bench/run placement --shards 16 --seconds 5      shorter

Both clusters get the same number of writes for each node. The three have two more such clusters
beside them meanwhile, so that the machine has nine nodes and the same load both times.
"""

import argparse
import contextlib
import glob
import json
import os
import subprocess
import time
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from common import (
    ROOT,
    Cluster,
    Options,
    build,
    give_up,
    processor_seconds,
    resp,
    say,
    sync_latency_ms,
    verdict,
    wait_until,
)
from networks import Loopback, Namespaces

SPREAD = os.path.join(ROOT, "build/bench/load/spread/bench-spread")
FEW, MANY, REPLICAS, ZONES = 3, 9, 3, 3
VALUE_SIZE = 1000  # of the keys that the nodes hold
PORTION = 100  # keys of one MSET
REST_S = 13  # longer than an idle shard takes to commit what it applied
MOVES_TIMEOUT_S = 600
MIB = 1 << 20

SHARE_GOAL = 0.4  # a third, shard 0, and shards that do not come out even
WRITES_GOAL = 2.5
P99_GOAL = 2


def add_options(parser: argparse.ArgumentParser) -> None:
    def number(name: str, default: int, what: str) -> None:
        parser.add_argument(name, type=int, default=default, help=f"{what} ({default:,})")

    number("--shards", 64, "of both clusters")
    number("--keys", 5000, f"of each shard, with values of {VALUE_SIZE:,} bytes")
    number("--rate", 300, "writes a second for each node, for their cost")
    number("--moving-rate", 1000, "writes a second in all, while shards move")
    number("--seconds", 15, "of each measurement whose length is free")
    parser.add_argument("--loopback", action="store_true", help="no network namespaces")


@dataclass
class Written:
    """What bench-spread prints."""

    writes: int = 0
    failed: int = 0
    p50_ms: float = 0
    p99_ms: float = 0
    max_ms: float = 0

    def __str__(self) -> str:
        return (
            f"{self.writes:>7,} writes, {self.failed} failed, p50 {self.p50_ms:.2f} ms, "
            f"p99 {self.p99_ms:.2f} ms, longest {self.max_ms:.0f} ms"
        )


class Site:
    """A cluster on hosts, with a project in each shard."""

    def __init__(self, network: Loopback, n_nodes: int, shards: int) -> None:
        self.network = network
        self.hosts: dict[int, int] = {}  # of each node
        self.replicas = REPLICAS if n_nodes > REPLICAS else 0
        self.cluster = Cluster(
            n_nodes, "bench", shards=shards, replicas=self.replicas, insecure_listen="yes"
        )
        self.projects = resp.projects_of_shards(shards)

    def start(self, nodes: list[Any]) -> None:
        for node in nodes:
            self.hosts[node.id], node.host = self.network.add_host()
            node.settings["zone"] = f"zone-{(node.id - 1) % ZONES + 1}"
        self.cluster.write_configs()
        self.cluster.reload()
        for node in nodes:
            with self.network.at(self.hosts[node.id]):
                node.start()

    def pids(self) -> list[int]:
        return [node.process.pid for node in self.cluster.nodes]

    def processor_seconds(self) -> list[float]:
        return [processor_seconds([pid]) for pid in self.pids()]

    def syncs(self) -> int:
        """Of the logs of all nodes."""
        return sum(int(node.info("persistence")["log_syncs"]) for node in self.cluster.nodes)

    def order(self, *words: object) -> None:
        """It is refused until the nodes have met, and while the one before is under way."""

        def is_taken() -> bool:
            with self.cluster[1].client() as client:
                return bool(client.pipeline([("CLUSTER", *words)]) == ["OK"])

        wait_until(is_taken, f"CLUSTER {words[0]} to be taken")

    def wait_settled(self, drained: int = 0) -> None:
        """Until all nodes are members, one of them `drained`, and nothing is left to move."""
        nodes = self.cluster.nodes
        states = {node.id: b"draining" if node.id == drained else b"up" for node in nodes}

        def is_settled() -> bool:
            plan = self.cluster[1].call("CLUSTER", "PLAN", protocol=3)
            found = {node[b"id"]: node[b"state"] for node in plan[b"nodes"]}
            is_placed = plan[b"replicas"] == self.replicas and found == states
            return is_placed and not plan[b"moves"] and not plan[b"waits"]

        wait_until(is_settled, "the shards to be in their places", MOVES_TIMEOUT_S, 1)

    def fill(self, keys: int) -> None:
        leaders = self.cluster[1].shards()
        for shard, project in enumerate(self.projects):
            with self.cluster[leaders[shard]["leader"]].client(project) as client:
                for first in range(0, keys, PORTION):
                    numbers = range(first, min(first + PORTION, keys))
                    pairs = ((b"key:%012d" % n, os.urandom(VALUE_SIZE)) for n in numbers)
                    client.call("MSET", *(word for pair in pairs for word in pair))

    @contextlib.contextmanager
    def writing(self, rate: int) -> Iterator[Written]:
        """Clients write meanwhile; the figures are filled in at the end."""
        first, written = self.cluster[1], Written()
        command = [SPREAD, f"{first.host}:{first.port}", str(rate), *self.projects]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as load:
            assert load.stdout is not None
            if load.stdout.readline() != b"ready\n":
                give_up("bench-spread could not write to every shard")
            yield written
            output = load.communicate()[0]
        if load.returncode != 0:
            give_up(f"bench-spread ended with status {load.returncode}")
        vars(written).update(json.loads(output))


@contextlib.contextmanager
def serving(network: Loopback, n_nodes: int, shards: int) -> Iterator[Site]:
    site = Site(network, n_nodes, shards)
    try:
        site.start(site.cluster.nodes)
        site.cluster.wait_ready(180)
        site.cluster.wait_newest_level()
        if site.replicas:
            site.wait_settled()
        yield site
    finally:
        site.cluster.discard()


# --- what a node holds and costs -----------------------------------------------------------------


@dataclass
class Costs:
    file_bytes: int  # of the shards of the fullest node
    writes_per_s: float  # of the cluster, for a second of processor time of its busiest node
    failed: int


def file_bytes(data: str) -> int:
    sizes = {}  # by inode: a parent and its child have two names for one file
    for file in glob.glob(f"{data}/shard-*"):
        with contextlib.suppress(FileNotFoundError):  # merged meanwhile
            found = os.stat(file)
            sizes[found.st_ino] = found.st_size
    return sum(sizes.values())


def measure_held(site: Site) -> int:
    nodes = site.cluster.nodes
    files = [file_bytes(node.data) for node in nodes]
    held = [sum(shard["role"] != "none" for shard in node.shards().values()) for node in nodes]
    say(
        f"  a node holds   {min(held)} to {max(held)} shards, in files of "
        f"{min(files) / MIB:.1f} to {max(files) / MIB:.1f} MiB"
    )
    return max(files)


def show_idle(site: Site, seconds: int) -> None:
    pids = site.pids()
    busy_s, sent = processor_seconds(pids), site.network.sent_by(pids)
    time.sleep(seconds)
    share = (processor_seconds(pids) - busy_s) / seconds / len(pids)
    rate = (site.network.sent_by(pids) - sent) / seconds / len(pids)
    say(f"  an idle node   uses {share:.1%} of a processor and sends {rate / 1024:.1f} KiB/s")


@contextlib.contextmanager
def neighbours(site: Site, rate: int) -> Iterator[None]:
    """As many more clusters of its size, under the same load, as make MANY nodes. Nodes that wait
    for a busy disk or processor gather larger batches, which make each write cheaper."""
    n_nodes = len(site.cluster.nodes)
    with contextlib.ExitStack() as stack:
        for _ in range(MANY // n_nodes - 1):
            other = stack.enter_context(serving(site.network, n_nodes, len(site.projects)))
            stack.enter_context(other.writing(rate))
        yield


def measure_writes(site: Site, options: argparse.Namespace) -> tuple[float, int]:
    rate = options.rate * len(site.cluster.nodes)
    with neighbours(site, rate), site.writing(rate) as written:
        syncs, before = site.syncs(), site.processor_seconds()
        time.sleep(options.seconds)
        busy_s = [after - earlier for earlier, after in zip(before, site.processor_seconds())]
        batch = REPLICAS * rate * options.seconds / (site.syncs() - syncs)
    leads = [len(node.led_shards()) for node in site.cluster.nodes]
    say(f"  {f'{rate:,} a second':<14} {written}; {batch:.1f} in a sync")
    say(
        f"  a node         leads {min(leads)} to {max(leads)} shards and uses "
        f"{min(busy_s) / options.seconds:.1%} to {max(busy_s) / options.seconds:.1%} of a processor"
    )
    return min(written.writes, rate * options.seconds) / max(busy_s), written.failed


def measure_costs(site: Site, options: argparse.Namespace) -> Costs:
    site.fill(options.keys)
    time.sleep(REST_S)
    show_idle(site, options.seconds)
    return Costs(measure_held(site), *measure_writes(site, options))


def judge_costs(few: Costs, many: Costs) -> bool:
    share = many.file_bytes / few.file_bytes
    ratio = many.writes_per_s / few.writes_per_s
    holds_less = share <= SHARE_GOAL
    writes_more = ratio >= WRITES_GOAL and few.failed + many.failed == 0
    say(
        f"\nthe fullest of {MANY} nodes has {share:.2f} of what a node with all shards has   "
        f"(goal: {SHARE_GOAL} at most) {verdict(holds_less)}"
    )
    say(
        f"writes for a second of processor time of the busiest node: {many.writes_per_s:,.0f} "
        f"beside {few.writes_per_s:,.0f}, {ratio:.2f} times   "
        f"(goal: {WRITES_GOAL} times, and none failed) {verdict(writes_more)}"
    )
    return holds_less and writes_more


# --- while shards move ---------------------------------------------------------------------------


def add_node(site: Site) -> None:
    node = site.cluster.add_node()
    site.start([node])
    site.order("ADD", node.id)
    site.wait_settled()


def drain_node(site: Site) -> None:
    """One of the zone that has got a node more."""
    drained = MANY + 1 - ZONES
    site.order("DRAIN", drained)
    site.wait_settled(drained)


def measure_moves(site: Site, options: argparse.Namespace) -> bool:
    say(f"\n{options.moving_rate:,} writes a second")
    with site.writing(options.moving_rate) as before:
        time.sleep(options.seconds)
    say(f"  {'before':<24} {before}")
    met = before.failed == 0
    for name, change in (("added", add_node), ("drained", drain_node)):
        started = time.monotonic()
        with site.writing(options.moving_rate) as written:
            change(site)
        ratio = written.p99_ms / before.p99_ms
        is_met = written.failed == 0 and ratio < P99_GOAL
        say(
            f"  {f'a node is {name}, {time.monotonic() - started:.0f} s':<24} {written}; "
            f"p99 {ratio:.2f} times   (goal: below {P99_GOAL}, and none failed) {verdict(is_met)}"
        )
        met = met and is_met
    return met


def measure(directory: str, options: argparse.Namespace) -> bool:
    build("bench-spread")
    Options.directory = directory
    network = Namespaces() if os.geteuid() == 0 and not options.loopback else Loopback()
    median, worst = sync_latency_ms(directory)
    say(f"{os.cpu_count()} CPUs; fdatasync: median {median:.2f} ms, worst {worst:.2f} ms")
    say(f"{options.shards} shards; nodes {network.name}")
    say(f"\n{FEW} nodes, each with all shards")
    with serving(network, FEW, options.shards) as site:
        few = measure_costs(site, options)
    say(f"\n{MANY} nodes in {ZONES} zones, replicas = {REPLICAS}")
    with serving(network, MANY, options.shards) as site:
        met = judge_costs(few, measure_costs(site, options))
        met = measure_moves(site, options) and met
    say(f"\n{'all goals are met' if met else 'NOT every goal is met'}")
    return met
