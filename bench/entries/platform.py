"""The load of a function platform: 50 projects, whose connections are spread over three nodes and
await one command at a time. Values have 300 bytes and a TTL, and each connection has 500 keys.

    undelayed   uses this machine's disk and loopback interface
    slow-disk   keeps the data in /dev/shm, and delays every sync by 2 ms
    secured     adds a 1 ms round trip between hosts, authentication and TLS (requires root)
"""

import argparse
import contextlib
import os
import statistics
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass

import delays
from common import Cluster, Credentials, find_server, give_up, say, serving, sync_latency_ms
from common import verdict
from compare.contestants import Contestant, bare, describe_versions, etcd, redis, valkey
from compare.figures import Samples, median, middle_half, ratios
from compare.picture import draw
from compare.precedence import before_others
from compare.turns import Turns, fill, load, rest
from compare.works import AGAINST, ETCD, OWN, REDIS, VALKEY, Work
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
GOAL_OF_OTHER_BUILD = 0.97

# The slow-disk profile follows the undelayed one, because the delay of syncs cannot be removed.
PROFILES = {
    "undelayed": "no delays",
    "slow-disk": "simulated 2 ms syncs",
    "secured": "simulated 2 ms syncs and 1 ms round trips, authentication and TLS",
}

READS = "GET, 50 connections"
MIXED = "80% GET, 20% SET, 50 connections"
WRITES = "SET, 50 connections"
LIGHT = "SET, 1,000 random arrivals/s"
BUSY = "SET, 6,000 random arrivals/s"
# With 150 connections, every project has one to every node.
DELAYED_WORKS = {
    READS: "--get",
    MIXED: "--reads 80",
    WRITES: "",
    LIGHT: "--connections 150 --random --rate 1000",
    BUSY: "--connections 150 --random --rate 6000",
}
FIELDS = {"rate": "throughput", "p50_ms": "median latency", "p99_ms": "p99 latency"}


@dataclass(frozen=True)
class Goal:
    """The ratio to the peer must be at least `limit` for throughput, and below it for latency."""

    work: str
    field: str
    peer: str
    limit: float


# etcd cannot sustain the higher rate on a small machine, so its goal uses the lower one.
DELAYED_GOALS = {
    "slow-disk": [
        Goal(MIXED, "rate", REDIS, 2.0),
        Goal(WRITES, "rate", REDIS, 0.9),
        Goal(BUSY, "p50_ms", REDIS, 1.25),
        Goal(BUSY, "p99_ms", REDIS, 1.6),
    ],
    "secured": [
        Goal(READS, "rate", REDIS, 0.55),
        Goal(MIXED, "rate", REDIS, 1.0),
        Goal(MIXED, "rate", VALKEY, 2.0),
        Goal(LIGHT, "p50_ms", ETCD, 1.0),
    ],
}


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--quick", action="store_true", help="run only the workloads that have a goal"
    )
    parser.add_argument(
        "--profile", action="append", choices=PROFILES, help="may be repeated (default: all)"
    )
    parser.add_argument("--rounds", type=int, default=5, help="number of rounds (default: 5)")
    parser.add_argument("--first", action="store_true", help="run at top priority (requires root)")
    parser.add_argument(
        "--against", metavar="BUILD", type=find_server, help="compare with a directory or a commit"
    )
    parser.add_argument("--svg", metavar="FILE", help="save a chart of the mixed workload")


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
def invoke_kv(
    name: str, directory: str, binary: str | None = None, is_secured: bool = False
) -> Iterator[Contestant]:
    settings = ["shards = 64"] if name == MANY_SHARDS else []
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
        wanted.append(invoke_kv(AGAINST, f"{directory}/other", options.against))
    wanted.append(redis(f"{directory}/redis"))
    for name, has_thread in BASELINES.items():
        wanted.append(bare(f"{directory}/{name}", name, logins, VALUE_BYTES, has_thread))
    if not options.quick:
        wanted.append(invoke_kv(SECURED, f"{directory}/secured", is_secured=True))
        wanted += [valkey(f"{directory}/valkey"), etcd(f"{directory}/etcd", any_member=True)]
    with contextlib.ExitStack() as stack:
        yield [stack.enter_context(server) for server in wanted]


@contextlib.contextmanager
def delayed_servers(
    directory: str, profile: str, options: argparse.Namespace
) -> Iterator[list[Contestant]]:
    is_secured = profile == "secured"
    credentials = Credentials(f"{directory}/certs") if is_secured else None
    wanted = [invoke_kv(OWN, f"{directory}/own", None, is_secured)]
    if options.against is not None:
        wanted.append(invoke_kv(AGAINST, f"{directory}/other", options.against, is_secured))
    wanted.append(redis(f"{directory}/redis", credentials))
    if is_secured or not options.quick:
        wanted.append(valkey(f"{directory}/valkey", credentials))
        wanted.append(etcd(f"{directory}/etcd", any_member=True, credentials=credentials))
    with contextlib.ExitStack() as stack:
        yield [stack.enter_context(server) for server in wanted]


def title(mix: str, connections: int) -> str:
    return f"{mix}, {connections} connections"


def work_ratios(
    samples: Samples, work: str, one: str, other: str, field: str = "rate"
) -> list[float]:
    """If every round has failed, the ratio is zero, which misses any goal."""
    return ratios(samples, (work, one, field), (work, other, field)) or [0.0]


def format_ratios(found: list[float]) -> str:
    low, high = middle_half(found)
    return f"{statistics.median(found):.2f} ({low:.2f} to {high:.2f})"


def print_work(samples: Samples, work: str) -> None:
    say(f"\n{work:36}{'per second':>10}{'p50 ms':>8}{'p99 ms':>8}{'CPU us':>8}  ratio to Redis")
    for name in samples[work]:
        rate, p50, p99, cpu = (
            median(samples, work, name, field) or 0
            for field in ("rate", "p50_ms", "p99_ms", "cpu_us")
        )
        ratio = format_ratios(work_ratios(samples, work, name, REDIS))
        say(f"  {name:34}{rate:10,.0f}{p50:8.2f}{p99:8.2f}{cpu:8.1f}  {ratio}")
    for name in (AGAINST, REDIS, VALKEY, ETCD):
        if name in samples[work]:
            cells = [
                f"{text} {format_ratios(work_ratios(samples, work, OWN, name, field))}"
                for field, text in FIELDS.items()
            ]
            say(f"  {OWN} / {name}: {', '.join(cells)}")


def judge(samples: Samples, mix: str) -> bool:
    def ratio(one: str, other: str) -> float:
        return statistics.median(work_ratios(samples, title(mix, 50), one, other))

    ceiling = max(ratio(name, REDIS) for name in BASELINES)
    rows = [
        (
            f"of Redis (target {MIXES[mix][1]}, baseline {ceiling:.2f})",
            ratio(OWN, REDIS),
            min(MIXES[mix][1], GOAL_OF_CEILING * ceiling),
        ),
        ("of that with 64 shards", ratio(MANY_SHARDS, OWN), GOAL_OF_MANY_SHARDS),
    ]
    if AGAINST in samples[title(mix, 50)]:
        rows.append(("of the other build", ratio(OWN, AGAINST), GOAL_OF_OTHER_BUILD))
    for text, value, goal in rows:
        say(f"{mix:18}{value:.2f} {text:37} goal {goal:.2f}: {verdict(value >= goal > 0)}")
    return all(value >= goal > 0 for _, value, goal in rows)


def measure_undelayed(turns: Turns, options: argparse.Namespace) -> bool:
    with servers(turns.directory, options) as started:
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
    if not options.quick:
        measure_handlers(f"{turns.directory}/handlers", options.rounds)
    say("")
    return all([judge(turns.samples, mix) for mix in MIXES])


def verify_delays(started: list[Contestant], directory: str, is_secured: bool) -> None:
    """Exits unless a lone write waits for the simulated disk and network on every system."""
    sync_ms, trip_ms = sync_latency_ms(directory)[0], delays.round_trip_ms()
    say(f"A sync takes {sync_ms:.2f} ms, and a round trip {trip_ms:.2f} ms.")
    say(f"\n{'SET, 1 connection':36}{'p50 ms':>10}{'at least':>10}{'syncs':>8}{'at least':>10}")
    for server in started:
        copies = 1 if server.name == REDIS else 2
        least_ms = delays.SYNC_MS + (copies * delays.ROUND_TRIP_MS if is_secured else 0)
        before = delays.count_delayed_syncs()
        figures = load(server, *DATA.split(), "--connections=1")
        syncs = (delays.count_delayed_syncs() - before) / figures["requests"]
        say(f"  {server.name:34}{figures['p50_ms']:10.2f}{least_ms:10}{syncs:8.1f}{copies:10}")
        if figures["p50_ms"] < least_ms or syncs < copies:
            give_up(f"the simulated delays do not apply to {server.name}")


def judge_delayed(samples: Samples, goal: Goal) -> bool:
    value = statistics.median(work_ratios(samples, goal.work, OWN, goal.peer, goal.field))
    is_met = value >= goal.limit if goal.field == "rate" else 0 < value < goal.limit
    text = f"{FIELDS[goal.field]} of {goal.peer}"
    say(f"{goal.work:34}{value:.2f} times the {text:24} goal {goal.limit:.2f}: {verdict(is_met)}")
    return is_met


def measure_delayed(turns: Turns, profile: str, options: argparse.Namespace) -> bool:
    goals, is_secured = DELAYED_GOALS[profile], profile == "secured"
    delays.delay_syncs()
    with contextlib.ExitStack() as stack:
        directory = stack.enter_context(
            tempfile.TemporaryDirectory(prefix="ikv-bench-", dir="/dev/shm")
        )
        if is_secured:
            stack.enter_context(delays.delayed_network(f"{directory}/wire"))
        started = stack.enter_context(delayed_servers(directory, profile, options))
        verify_delays(started, directory, is_secured)
        names = tuple(server.name for server in started)
        works = [
            Work(name, name, f"{DATA} {words}", names)
            for name, words in DELAYED_WORKS.items()
            if not options.quick or any(goal.work == name for goal in goals)
        ]
        for server in started:
            fill(server, f"{DATA} --pipeline 16")
        rest(started)
        turns.run(started, works, options.rounds, deadline=float("inf"))
    for work in works:
        print_work(turns.samples, work.key)
    say("")
    return all([judge_delayed(turns.samples, goal) for goal in goals])


def measure(directory: str, options: argparse.Namespace) -> bool:
    profiles = [name for name in PROFILES if name in (options.profile or PROFILES)]
    if options.rounds < 1:
        give_up("--rounds must be at least 1")
    if "secured" in profiles and os.geteuid() != 0:
        give_up("the secured profile requires root; select the others with --profile")
    say(describe_versions())
    verdicts = []
    chart: Samples = {}
    with before_others() if options.first else contextlib.nullcontext():
        for profile in profiles:
            say(f"\nProfile {profile}: {PROFILES[profile]}")
            turns = Turns(directory, 0.5 if options.quick else 1, is_quick=options.quick)
            if profile == "undelayed":
                verdicts.append(measure_undelayed(turns, options))
            else:
                verdicts.append(measure_delayed(turns, profile, options))
            verdicts.append(turns.check_complete())
            chart[profile] = turns.samples[MIXED]
    if options.svg is not None:
        with open(options.svg, "w", encoding="utf-8") as file:
            file.write(draw(chart, [(name, f"80% GET with {PROFILES[name]}") for name in chart]))
    return all(verdicts)
