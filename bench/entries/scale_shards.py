"""bench/run scale --only shards: twelve nodes with replicas = 3, once with few shards and once with
many. What they use while idle, and the processor time of a SET beyond that."""

import argparse
import os
import time
from dataclasses import dataclass

from common import Options, build, processor_seconds, say, verdict, wait_until, written_bytes
from entries.placement import MIB, REPLICAS, REST_S, Site, file_bytes, serving
from networks import Loopback, Namespaces

NODES, FEW = 12, 8
RATE = 1000  # SETs a second, which two processors do beside the idle shards
SECONDS = 10  # of each measurement
GOAL = 1.25


@dataclass
class Idle:
    """Of all nodes together."""

    processors: float
    memory_bytes: float
    descriptors: int
    file_bytes: int
    sent_per_s: float


def processors_used(site: Site) -> float:
    before, began = processor_seconds(site.pids()), time.monotonic()
    time.sleep(SECONDS)
    return (processor_seconds(site.pids()) - before) / (time.monotonic() - began)


def count_descriptors(site: Site) -> int:
    """Only root may look into /proc for that."""
    return sum(len(os.listdir(f"/proc/{pid}/fd")) for pid in site.pids() if os.geteuid() == 0)


def measure_idle(site: Site) -> Idle:
    nodes, sent = site.cluster.nodes, site.network.sent_by(site.pids())
    idle = Idle(
        processors=processors_used(site),
        memory_bytes=sum(node.rss_mib() for node in nodes) * MIB,
        descriptors=count_descriptors(site),
        file_bytes=sum(file_bytes(node.data) for node in nodes),
        sent_per_s=(site.network.sent_by(site.pids()) - sent) / SECONDS,
    )
    say(f"  {'an idle node':<28} {describe(idle, NODES)}")
    return idle


def describe(idle: Idle, among: float) -> str:
    return (
        f"{idle.processors / among:.3%} of a processor, {idle.memory_bytes / among / MIB:.2f} MiB, "
        f"{idle.descriptors / among:.1f} descriptors, files of "
        f"{idle.file_bytes / among / 1024:,.0f} KiB, "
        f"sends {idle.sent_per_s / among / 1024:.1f} KiB/s"
    )


def measure_sets(site: Site, projects: list[str], idle: Idle) -> float:
    """Microseconds of all nodes for one."""
    site.projects = projects
    with site.writing(RATE) as written:
        used = processors_used(site)
    each_us = (used - idle.processors) / RATE * 1e6
    say(f"  {f'a SET to one of {len(projects):,} shards':<28} {each_us:.0f} us; {written}")
    return each_us if written.failed == 0 else float("inf")


def fill(site: Site) -> None:
    """A key into each shard, and until that is in their files."""
    uses = [(("PROJECT", "USE", name), ("SET", "key", "value")) for name in site.projects]
    with site.cluster[1].client(timeout_s=60) as client:
        client.pipeline([command for use in uses for command in use])
    time.sleep(REST_S)

    def is_at_rest() -> bool:
        before = sum(written_bytes(site.cluster))
        time.sleep(1)
        return sum(written_bytes(site.cluster)) - before < MIB / 4

    wait_until(is_at_rest, "the disk to come to rest", 300)


def measure_cluster(network: Loopback, shards: int) -> tuple[Idle, float]:
    """What it uses while idle, with a key in each shard, and a SET when FEW shards get all."""
    say(f"{shards:,} shards")
    with serving(network, NODES, shards) as site:
        projects = site.projects
        fill(site)
        idle = measure_idle(site)
        leaders = site.cluster[1].shards()
        # Shard 0, which all nodes copy, and others with a leader each: as in the small cluster.
        apart = {leaders[shard]["leader"]: projects[shard] for shard in reversed(range(shards))}
        busy = [projects[0], *(name for name in apart.values() if name != projects[0])][:FEW]
        each_us = measure_sets(site, busy if shards > FEW else projects, idle)
        if shards > FEW:
            measure_sets(site, projects, idle)
        return idle, each_us


def measure_shards(directory: str, options: argparse.Namespace) -> bool:
    build("bench-spread")
    Options.directory = directory
    network = Namespaces() if os.geteuid() == 0 else Loopback()
    say(f"{NODES} nodes {network.name}, replicas = {REPLICAS}; {RATE:,} SETs a second")
    few, few_us = measure_cluster(network, FEW)
    many, many_us = measure_cluster(network, options.shards)
    more = Idle(*(vars(many)[name] - value for name, value in vars(few).items()))
    say(f"\n  {'an idle shard, on all nodes':<28} {describe(more, options.shards - FEW)}")
    is_met = many_us / few_us <= GOAL
    say(
        f"  a SET beside idle shards takes {many_us / few_us:.2f} times the processor time   "
        f"(goal: {GOAL} at most, and none failed) {verdict(is_met)}"
    )
    return is_met
