"""kv.get and kv.set from the sandboxed functions of 500 projects. Their host serves them from
invoke-kv, from Keyv on Redis or from Keyv on PostgreSQL, always with TLS and synced writes.
"""

import argparse
import contextlib
import os
import statistics
from collections.abc import Iterator
from typing import Any

from common import Credentials, Figures, give_up, say
from compare.contestants import redis
from compare.works import OWN
from deployment import deployed, run_node
from entries.nodejs import prepare
from entries.platform import format_ratios
from postgres import Postgres

PROJECTS = [f"project-{number}" for number in range(500)]
READ_SHARES = {"get": 1, "80% get, 20% set": 0.8, "set": 0}
PEERS = ON_REDIS, ON_POSTGRES = "Keyv on Redis", "Keyv on PostgreSQL"


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--rounds", type=int, default=5, help="number of rounds (default: 5)")
    parser.add_argument("--seconds", type=float, default=2, help="of each workload (default: 2)")
    parser.add_argument("--calls", type=int, default=64, help="in flight (default: 64)")


@contextlib.contextmanager
def servers(directory: str) -> Iterator[dict[str, dict[str, Any]]]:
    """Yields the host's settings for each system."""
    os.chmod(directory, 0o755)  # PostgreSQL runs as another user
    credentials = Credentials(f"{directory}/certs")
    with contextlib.ExitStack() as stack:
        own = stack.enter_context(deployed(f"{directory}/own")).settings(PROJECTS)
        port = stack.enter_context(redis(f"{directory}/redis", credentials)).arguments(False)[-1]
        postgres = Postgres(f"{directory}/postgres")
        stack.callback(postgres.processes.stop)
        postgres.start(credentials)
        peer = {"projects": own["projects"], "ca": credentials.ca}
        yield {
            OWN: own,
            ON_REDIS: {**peer, "url": f"rediss://:{credentials.password}@127.0.0.1:{port}"},
            ON_POSTGRES: {**peer, "url": f"postgresql://postgres@127.0.0.1:{postgres.port}"},
        }


def report(rounds: list[dict[str, dict[str, float]]]) -> None:
    for name in (OWN, *PEERS):
        medians = {
            field: statistics.median(each[name][field] for each in rounds)
            for field in rounds[0][name]
        }
        say(f"  {name:20}{Figures(**medians)}")
    for peer in PEERS:
        rate, p50 = (
            format_ratios([each[OWN][field] / each[peer][field] for each in rounds])
            for field in ("rate", "p50_ms")
        )
        say(f"  {OWN} / {peer}: throughput {rate}, median latency {p50}")


def measure(directory: str, options: argparse.Namespace) -> bool:
    if options.rounds < 1 or options.calls < 1 or not 0.1 <= options.seconds <= 20:
        give_up("--rounds and --calls must be at least 1, and --seconds from 0.1 to 20")
    prepare("client/nodejs", "bench/nodejs")
    load = {"readShares": READ_SHARES, "ms": options.seconds * 1000, "calls": options.calls}
    rounds = []
    with servers(directory) as systems:
        for number in range(options.rounds):
            say(f"round {number + 1} of {options.rounds} ...")
            rounds.append(
                {
                    name: run_node("functions-host.cjs", name, {**systems[name], "load": load})
                    for name in (reversed(systems) if number % 2 else systems)
                }
            )
    for work in READ_SHARES:
        say(f"\n{work}")
        report([{name: works[work] for name, works in each.items()} for each in rounds])
    return True
