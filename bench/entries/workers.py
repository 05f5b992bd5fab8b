"""Projects that share one store of the Node.js package, with tokens and TLS on three nodes.

The part "cold" needs root. The part "guests" builds an earlier release when it first runs.
"""

import argparse
import itertools
import statistics
from collections.abc import Iterator

from common import give_up, run_parts, say, shard_of, verdict
from delays import delayed_network
from deployment import deployed
from entries.nodejs import build_tree, prepare

BASELINE = "80b680d4"  # the last release whose projects took turns on a connection
ROUND_TRIP_MS = 200
SLEEP_MS = 25  # half of the client's shortest pause before a retry
FIFTY = [f"p{number}" for number in range(50)]


def projects_in(shard: int, count: int, prefix: str = "p") -> list[str]:
    names = (f"{prefix}{number}" for number in itertools.count())
    return list(itertools.islice((name for name in names if shard_of(name) == shard), count))


def report(text: str, goal: str, is_met: bool) -> bool:
    say(f"  {text} (goal: {goal}): {verdict(is_met)}")
    return is_met


def neighbor(directory: str, _: argparse.Namespace) -> Iterator[bool]:
    with deployed(directory) as own:
        # Shards with the same leader share a connection.
        shards = own.cluster[1].shards()
        other = next(k for k in shards if k != 0 and shards[k]["leader"] == shards[0]["leader"])
        for load in ("large reads", "unions", "script"):
            (busy,) = projects_in(0, 1, load[0])
            with own.cluster[1].client(credentials=(busy, own.token(busy))) as client:
                client.call("ZADD", "scores", *(number // 2 for number in range(40000)))
                client.call("SET", "large", "x" * 2**20)
            own.cluster[1].call("PROJECT", "SET-LIMITS", busy, "WORK", 1000000)
            found = own.run("neighbor", [busy, *projects_in(other, 4)], load)
            if found["busyCalls"] == 0:
                give_up(f"no call of the busy project succeeded ({load})")
            yield report(f"{load}: {found['errors']} errors", "none", found["errors"] == 0)
            for call in ("get", "set"):
                shared, separate = found[call]
                text = f"{load}: median {call} {shared:.1f} ms, separate store {separate:.1f} ms"
                yield report(text, "at most twice", shared <= 2 * separate)


def first_gets(directory: str, runs: int) -> list[float]:
    """For a project of each leader, returns the shortest wait of several processes, in ms."""
    with deployed(directory, "election_ms = 2000") as own:
        led = {view["leader"]: shard for shard, view in own.cluster[1].shards().items()}
        return [
            min(own.run("cold", projects_in(shard, 1))["idleMs"] for _ in range(runs))
            for _, shard in sorted(led.items())
        ]


def cold(directory: str, _: argparse.Namespace) -> Iterator[bool]:
    idle_ms = max(0, *first_gets(f"{directory}/direct", 5))
    text = f"{idle_ms:.0f} ms spent waiting without a network delay"
    yield report(text, f"no sleep, so under {SLEEP_MS} ms", idle_ms < SLEEP_MS)
    with delayed_network(f"{directory}/wire", ROUND_TRIP_MS):
        trips = [ms / ROUND_TRIP_MS for ms in first_gets(f"{directory}/delayed", 2)]
    text = f"round trips, by the project's leader: {', '.join(f'{n:.1f}' for n in trips)}"
    yield report(text, "at most 7", round(max(trips)) <= 7)


def watches(directory: str, _: argparse.Namespace) -> Iterator[bool]:
    with deployed(directory) as own:
        found = own.run("watches", FIFTY)
    added = found["after"] - found["before"]
    yield report(f"1,000 watches add {added} connections", "none", added <= 0)


def guests(directory: str, options: argparse.Namespace) -> Iterator[bool]:
    with deployed(directory, tree=build_tree(BASELINE)) as old, deployed(directory) as own:
        rounds = [
            [each.run("guests", FIFTY)["us"] for each in (own, old)] for _ in range(options.rounds)
        ]
    own_us, old_us = map(statistics.median, zip(*rounds))
    ratio = statistics.median(now / before for now, before in rounds)
    text = f"server CPU per get: {own_us:.1f} µs, {BASELINE} {old_us:.1f} µs, ratio {ratio:.2f}"
    yield report(text, "at most a third", ratio <= 1 / 3)


def updates(directory: str, _: argparse.Namespace) -> Iterator[bool]:
    with deployed(directory) as own:
        found = own.run("updates", FIFTY[:1])
    text = f"{found['count']} updates took {found['attempts']} attempts and {found['ms']:.0f} ms"
    yield report(text, "200 in 600 attempts", found["count"] == 200 and found["attempts"] <= 600)


PARTS = {part.__name__: part for part in (neighbor, cold, watches, guests, updates)}


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--only", nargs="+", choices=PARTS, default=list(PARTS), help="these parts")
    parser.add_argument("--rounds", type=int, default=5, help="of each release, in guests")


def measure(directory: str, options: argparse.Namespace) -> bool:
    prepare("client/nodejs")
    return run_parts(PARTS, directory, options)
