"""kv.set and kv.get beside Keyv with @keyv/postgres and @keyv/etcd: one process of Node.js each,
256 calls in flight, servers on this machine, one after another. Medians of all rounds are shown.
"""

import argparse
import os

from common import Figures, ThreeMembers, say, serving, verdict
from compare.contestants import is_etcd_leader
from entries.nodejs import call, prepare, show
from postgres import Postgres

GOAL = 3.0  # times the rate of kv.set to that of either


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--rounds", type=int, default=3, help="of each client")
    parser.add_argument("--calls", type=int, default=30000, help="writes; twice as many reads")


def measure(directory: str, options: argparse.Namespace) -> bool:
    """Each server alone, so that none shares processors and disk with another."""
    prepare("client/nodejs", "bench/nodejs")
    os.chmod(directory, 0o755)
    rounds: dict[str, list[dict[str, Figures]]] = {}

    def run(client: str, port: int) -> None:
        say(f"{client} ...")
        rounds[client] = [call(client, port, options.calls) for _ in range(options.rounds)]

    with serving(os.path.join(directory, "invoke-kv")) as cluster:
        for client in ("invoke-kv", "invoke-kv/keyv"):
            run(client, cluster.leader_of().port)
    postgres = Postgres(os.path.join(directory, "postgres"))
    try:
        postgres.start()
        run("@keyv/postgres", postgres.port)
    finally:
        postgres.processes.stop()
    with ThreeMembers(os.path.join(directory, "etcd")) as etcd:
        run("@keyv/etcd", next(filter(is_etcd_leader, etcd.clients)))
    return report(rounds)


def report(rounds: dict[str, list[dict[str, Figures]]]) -> bool:
    rates = {client: show(client, "set", found) for client, found in rounds.items()}
    for client, found in rounds.items():
        show(client, "get", found)
    met = True
    for peer in ("@keyv/postgres", "@keyv/etcd"):
        ratio = rates["invoke-kv"] / rates[peer]
        met = met and ratio >= GOAL
        say(f"  set, invoke-kv: {ratio:.2f} of {peer} (goal: {GOAL:.2f}) {verdict(ratio >= GOAL)}")
        say(f"  set, invoke-kv/keyv: {rates['invoke-kv/keyv'] / rates[peer]:.2f} of {peer}")
    return met
