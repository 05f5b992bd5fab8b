"""The load of a function platform: 50 projects, whose connections are spread over three nodes and
await one command at a time. Values have 300 bytes and a TTL, and each connection has 500 keys.
"""

import argparse
import contextlib
import os
import statistics
from collections.abc import Iterator

from common import Cluster, give_up, say, serving, verdict
from compare.contestants import Contestant, bare, etcd, redis, valkey
from compare.figures import Samples, median, middle_half, ratios
from compare.picture import draw
from compare.precedence import before_others
from compare.turns import Turns, fill, rest
from compare.works import AGAINST, ETCD, OWN, REDIS, VALKEY, Work
from entries.compare import find_other
from handlers import measure_handlers

PROJECTS = [f"project-{number}" for number in range(50)]
VALUE_BYTES = 300
DATA = f"--own-keys --keys 500 --value {VALUE_BYTES} --ttl 3600"

MANY_SHARDS = "64 shards"
SECURED = "auth and TLS"
BASELINES = {"baseline": False, "baseline, log thread": True}

# The options of bench-load, and the goal with 50 connections as a ratio to Redis.
MIXES = {"GET": ("--get", 0.8), "80% GET, 20% SET": ("--reads 80", 0.7), "SET": ("", 0.6)}
GOAL_OF_CEILING = 0.85
GOAL_OF_MANY_SHARDS = 0.85


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--quick", action="store_true", help="run only the workloads that have a goal"
    )
    parser.add_argument("--rounds", type=int, default=5, help="number of rounds (default: 5)")
    parser.add_argument("--first", action="store_true", help="run at top priority (requires root)")
    parser.add_argument("--against", metavar="DIRECTORY", help="compare with another build")
    parser.add_argument("--svg", metavar="FILE", help="save a chart of the 50-connection results")


def write_logins(directory: str, tokens: list[str]) -> list[str]:
    """Returns the option that makes bench-load log in to the projects."""
    path = os.path.join(directory, "logins")
    with open(path, "w", encoding="ascii") as file:
        file.writelines(f"{name} {token}\n" for name, token in zip(PROJECTS, tokens))
    return ["--logins", path]


def create_projects(cluster: Cluster) -> list[str]:
    with cluster[1].client() as client:
        return [
            client.call("PROJECT", "CREATE", name, "TOKEN", "READWRITE").decode()
            for name in PROJECTS
        ]


@contextlib.contextmanager
def invoke_kv(name: str, directory: str, binary: str | None = None) -> Iterator[Contestant]:
    settings = ["shards = 64"] if name == MANY_SHARDS else []
    is_secured = name == SECURED
    with serving(
        directory, settings=settings, binary=binary, has_tls=is_secured, has_auth=is_secured
    ) as cluster:
        arguments = write_logins(directory, create_projects(cluster))
        arguments += [f"--port={node.port}" for node in cluster.nodes]
        arguments += ["--tls"] if is_secured else []
        yield Contestant(name, [node.process.pid for node in cluster.nodes], *arguments)


@contextlib.contextmanager
def servers(directory: str, options: argparse.Namespace) -> Iterator[list[Contestant]]:
    logins = write_logins(directory, ["-"] * len(PROJECTS))
    wanted = [invoke_kv(name, f"{directory}/{n}") for n, name in enumerate((MANY_SHARDS, OWN))]
    if options.against is not None:
        wanted.append(invoke_kv(AGAINST, f"{directory}/other", find_other(options.against)))
    wanted.append(redis(f"{directory}/redis"))
    for name, has_thread in BASELINES.items():
        wanted.append(bare(f"{directory}/{name}", name, logins, VALUE_BYTES, has_thread))
    if not options.quick:
        wanted.append(invoke_kv(SECURED, f"{directory}/secured"))
        wanted += [valkey(f"{directory}/valkey"), etcd(f"{directory}/etcd", any_member=True)]
    with contextlib.ExitStack() as stack:
        yield [stack.enter_context(server) for server in wanted]


def title(mix: str, connections: int) -> str:
    return f"{mix}, {connections} connections"


def rate_ratios(samples: Samples, work: str, one: str, other: str) -> list[float]:
    """If every round has failed, the ratio is zero, which misses any goal."""
    return ratios(samples, (work, one, "rate"), (work, other, "rate")) or [0.0]


def print_work(samples: Samples, work: str) -> None:
    say(f"\n{work:36}{'per second':>10}{'p50 ms':>8}{'p99 ms':>8}{'CPU us':>8}  ratio to Redis")
    for name in samples[work]:
        rate, p50, p99, cpu = (
            median(samples, work, name, field) or 0
            for field in ("rate", "p50_ms", "p99_ms", "cpu_us")
        )
        found = rate_ratios(samples, work, name, REDIS)
        low, high = middle_half(found)
        say(
            f"  {name:34}{rate:10,.0f}{p50:8.2f}{p99:8.2f}{cpu:8.1f}"
            f"  {statistics.median(found):.2f} ({low:.2f} to {high:.2f})"
        )
    for name in (AGAINST, VALKEY, ETCD):
        if name in samples[work]:
            say(f"  {OWN} / {name}: {statistics.median(rate_ratios(samples, work, OWN, name)):.2f}")


def judge(samples: Samples, mix: str) -> bool:
    def ratio(one: str, other: str) -> float:
        return statistics.median(rate_ratios(samples, title(mix, 50), one, other))

    ceiling = max(ratio(name, REDIS) for name in BASELINES)
    rows = [
        (
            f"of Redis (target {MIXES[mix][1]}, baseline {ceiling:.2f})",
            ratio(OWN, REDIS),
            min(MIXES[mix][1], GOAL_OF_CEILING * ceiling),
        ),
        ("of that with 64 shards", ratio(MANY_SHARDS, OWN), GOAL_OF_MANY_SHARDS),
    ]
    for text, value, goal in rows:
        say(f"{mix:18}{value:.2f} {text:37} goal {goal:.2f}: {verdict(value >= goal > 0)}")
    return all(value >= goal > 0 for _, value, goal in rows)


def measure_commands(directory: str, options: argparse.Namespace) -> bool:
    turns = Turns(directory, 0.5 if options.quick else 1, is_quick=options.quick)
    with servers(directory, options) as started:
        names = tuple(server.name for server in started)
        for count in (50,) if options.quick else (50, 500):
            shared = f"{DATA} --connections {count}"
            works = [
                Work(title(mix, count), title(mix, count), f"{shared} {words}", names)
                for mix, (words, _) in MIXES.items()
            ]
            for server in started:
                fill(server, shared)
            rest(started)
            turns.run(started, works, options.rounds, deadline=float("inf"))
            for work in works:
                print_work(turns.samples, work.key)
    if options.svg is not None:
        with open(options.svg, "w", encoding="utf-8") as file:
            file.write(draw(turns.samples, [(title(mix, 50), title(mix, 50)) for mix in MIXES]))
    say("")
    return all([judge(turns.samples, mix) for mix in MIXES] + [turns.check_complete()])


def measure(directory: str, options: argparse.Namespace) -> bool:
    if options.rounds < 1:
        give_up("--rounds must be at least 1")
    with before_others() if options.first else contextlib.nullcontext():
        is_met = measure_commands(directory, options)
        if not options.quick:
            measure_handlers(f"{directory}/handlers", options.rounds)
    return is_met
