"""What clients notice of splits: the pause beside a small shard, a large one and one with many
projects, and half an hour of load while the data grows and its shards split by themselves.

    bench/run splits
    bench/run splits --only pause
    bench/run splits --only growth --minutes 5 --last-mb 2000      shorter

Three nodes; each needs room for twice the data.
"""

import argparse
import contextlib
import hashlib
import random
import statistics
import time
from collections.abc import Iterator
from typing import Any

from common import Options, build, resp, say, verdict, wait_until
from networks import Loopback

from entries.placement import PORTION, VALUE_SIZE, Site, file_bytes

NODES, PROJECTS = 3, 64
MB = 1000 * 1000
ROUNDS = 5
AROUND_S = 1  # of writes before a split and behind it
SPLIT_SHARE = 16  # of the last size is shard_split_size
PAUSE_GOAL_MS = 200


def add_options(parser: argparse.ArgumentParser) -> None:
    def number(name: str, default: int, what: str) -> None:
        parser.add_argument(name, type=int, default=default, help=f"{what} ({default:,})")

    parser.add_argument("--only", choices=("pause", "growth"))
    number("--rate", 1000, "writes a second whose time is taken")
    number("--small-mb", 10, "pause: the small shard")
    number("--large-mb", 4000, "pause: the large one")
    number("--projects", 20000, "pause: more for a small one, each with a key")
    number("--first-mb", 1000, "growth: the data at its beginning")
    number("--last-mb", 8000, "growth: and at its end")
    number("--minutes", 30, "growth: between the two")


def value_of(project: str, number: int) -> bytes:
    return hashlib.shake_128(f"{project} {number}".encode()).digest(VALUE_SIZE)


class Filler:
    """Adds keys to all projects in turn and reads earlier ones, through all nodes. It sends nothing
    twice, so an error of a node is a failed operation."""

    def __init__(self, site: Site) -> None:
        nodes = site.cluster.nodes
        self.clients = {name: nodes[i % NODES].client(name) for i, name in enumerate(site.projects)}
        self.keys = 0  # of each project
        self.operations = 0
        self.failed = 0

    def megabytes(self) -> float:
        return self.keys * PROJECTS * VALUE_SIZE / MB

    def add_portion(self) -> None:
        numbers = range(self.keys, self.keys + PORTION)
        self.keys += PORTION
        for project, client in self.clients.items():
            words = (word for n in numbers for word in (b"key:%d" % n, value_of(project, n)))
            old = random.randrange(self.keys)
            answers = client.pipeline([("MSET", *words), ("GET", b"key:%d" % old)])
            self.operations += 2
            if answers != ["OK", value_of(project, old)]:
                say(f"  {project}: {str(answers)[:200]}")
                self.failed += 1

    def fill(self, megabytes: float) -> None:
        while self.megabytes() < megabytes:
            self.add_portion()

    def count_missing(self) -> int:
        timed = (client.call("KEYS", "spread:*") for client in self.clients.values())
        found = sum(client.call("DBSIZE") for client in self.clients.values())
        return int(self.keys * PROJECTS - found + sum(len(keys) for keys in timed))


@contextlib.contextmanager
def serving(split_size: int) -> Iterator[tuple[Site, Filler]]:
    """One shard at first."""
    site = Site(Loopback(), NODES, 1)
    site.projects = resp.projects_of_shards(PROJECTS)
    try:
        for node in site.cluster.nodes:
            node.settings.update(shard_split_size=split_size, shard_split_after="20s")
            node.settings.update(shard_split_load=0)
        site.start(site.cluster.nodes)
        site.cluster.wait_ready(60)
        site.cluster.wait_newest_level()
        yield site, Filler(site)
    finally:
        site.cluster.discard()


def splits_of(site: Site) -> list[dict[bytes, Any]]:
    return list(site.cluster[1].call("CLUSTER", "SPLITS", protocol=3))


def add_projects(site: Site, count: int) -> None:
    with site.cluster[1].client() as client:
        for first in range(0, count, PORTION):
            names = (f"tenant-{n}" for n in range(first, min(first + PORTION, count)))
            client.pipeline([c for n in names for c in (("PROJECT", "USE", n), ("SET", "k", "v"))])


def isolate(site: Site, project: str) -> None:
    child = site.cluster[1].call("CLUSTER", "ISOLATE", project)
    wanted = {(child, b"done")}
    wait_until(lambda: wanted <= {(s[b"shard"], s[b"state"]) for s in splits_of(site)}, "a split")


def measure_pause(megabytes: int, more_projects: int, rate: int) -> bool:
    """Each round takes one project out, so the parent keeps nearly its size."""
    calm, split = [], []
    with serving(0) as (site, filler):
        filler.fill(megabytes)
        add_projects(site, more_projects)
        for project in site.projects[:ROUNDS]:
            with site.writing(rate) as written:
                time.sleep(2 * AROUND_S)
            calm.append(written)
            with site.writing(rate) as written:
                time.sleep(AROUND_S)
                isolate(site, project)
                time.sleep(AROUND_S)
            split.append(written)
    longest = sorted(written.max_ms for written in split)
    failed = filler.failed + sum(written.failed for written in calm + split)
    is_met = failed == 0 and longest[-1] < PAUSE_GOAL_MS
    say(
        f"  {megabytes:>5,} MB, {PROJECTS + more_projects:>6,} projects   "
        f"longest write: median {statistics.median(longest):.0f} ms, at most {longest[-1]:.0f}; "
        f"without a split {statistics.median(w.max_ms for w in calm):.0f}; "
        f"{failed} failed   (goal: below {PAUSE_GOAL_MS} ms, and none failed) {verdict(is_met)}"
    )
    return is_met


def measure_growth(options: argparse.Namespace) -> bool:
    seconds, growth = 60 * options.minutes, options.last_mb - options.first_mb
    with serving(options.last_mb * MB // SPLIT_SHARE) as (site, filler):
        filler.fill(options.first_mb)
        before, started = len(splits_of(site)), time.monotonic()
        with site.writing(options.rate) as written:
            while filler.megabytes() < options.last_mb:
                due = started + seconds * (filler.megabytes() - options.first_mb) / growth
                time.sleep(max(0, due - time.monotonic()))
                filler.add_portion()
        minutes, splits = (time.monotonic() - started) / 60, len(splits_of(site)) - before
        room = max(file_bytes(node.data) for node in site.cluster.nodes)
        missing = filler.count_missing()
    is_met = written.failed + filler.failed + missing == 0 and splits > 0
    say(f"  {minutes:.0f} minutes, {splits} splits; a node's files have {room / MB:,.0f} MB")
    say(f"  through the library   {written}")
    say(f"  through any node      {filler.operations:>7,} MSETs and GETs, {filler.failed} failed")
    say(f"  {missing} keys are missing   (goal: none failed or missing) {verdict(is_met)}")
    return is_met


def measure(directory: str, options: argparse.Namespace) -> bool:
    build("bench-spread")
    Options.directory = directory
    met = []
    if options.only != "growth":
        say(f"{ROUNDS} splits of a shard, with {options.rate:,} writes a second")
        small, large = options.small_mb, options.large_mb
        shapes = ((small, 0), (small, options.projects), (large, 0))
        met += [measure_pause(*shape, options.rate) for shape in shapes]
    if options.only != "pause":
        say(f"from {options.first_mb:,} to {options.last_mb:,} MB")
        met.append(measure_growth(options))
    return all(met)
