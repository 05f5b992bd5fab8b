"""The round trips and TLS records of a request, on three nodes with tokens and TLS. Requires root.

    latency   the median round trips of a GET with random arrivals, on a very slow network
    records   the records that the client and all nodes send for a lone kv.get or kv.set
"""

import argparse
import os
import random
import statistics
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from common import give_up, run_parts, say, verdict
from delays import delayed_network
from deployment import Deployment, deployed
from entries.nodejs import prepare
from networks import private_network, run_ip

PROJECT = "shop"
ROUND_TRIP_MS = 200  # long enough to make processing time negligible
MEAN_PAUSE_TRIPS = 4
READS_PER_CONNECTION = 12
GOAL_TRIPS = 2.3
GOAL_RECORDS = {"get": 4, "set": 8}


def median_trips(own: Deployment, nodes: list[int], connections: int) -> float:
    credentials = (PROJECT, own.token(PROJECT))

    def read(number: int) -> list[float]:
        trips = []
        with own.cluster[nodes[number % len(nodes)]].client(credentials=credentials) as client:
            client.call("SET", "key", "x" * 300)
            for _ in range(READS_PER_CONNECTION):
                time.sleep(random.uniform(0, 2 * MEAN_PAUSE_TRIPS) * ROUND_TRIP_MS / 1000)
                started = time.monotonic()
                client.call("GET", "key")
                trips.append((time.monotonic() - started) * 1000 / ROUND_TRIP_MS)
        return trips

    with ThreadPoolExecutor(connections) as pool:
        return statistics.median(n for trips in pool.map(read, range(connections)) for n in trips)


def latency(directory: str, options: argparse.Namespace) -> Iterator[bool]:
    with delayed_network(f"{directory}/wire", ROUND_TRIP_MS):
        with deployed(directory, "election_ms = 2000", "shards = 1") as own:
            routes = {
                "at the leader": [own.cluster.leader_of(PROJECT).id],
                "through any node": [node.id for node in own.cluster.nodes],
            }
            for route, nodes in routes.items():
                trips = median_trips(own, nodes, options.connections)
                is_met = trips <= GOAL_TRIPS
                say(f"  GET {route}: {trips:.2f} round trips, goal {GOAL_TRIPS}: {verdict(is_met)}")
                yield is_met


def records(directory: str, _: argparse.Namespace) -> Iterator[bool]:
    prepare("client/nodejs")
    with private_network():
        run_ip("link set lo up")
        # Heartbeats are so rare that the median excludes them.
        with deployed(directory, "heartbeat_ms = 500", "election_ms = 3000", "shards = 1") as own:
            for call, goal in GOAL_RECORDS.items():
                count = statistics.median(own.run("records", [PROJECT], call))
                say(f"  a lone {call}: {count} records, goal {goal}: {verdict(count <= goal)}")
                yield count <= goal


PARTS = {part.__name__: part for part in (latency, records)}


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--only", nargs="+", choices=PARTS, default=list(PARTS), help="these parts")
    parser.add_argument("--connections", type=int, default=30, help="in latency (default: 30)")


def measure(directory: str, options: argparse.Namespace) -> bool:
    if os.geteuid() != 0:
        give_up("this benchmark requires root")
    if options.connections < 3:
        give_up("--connections must be at least 3")
    return run_parts(PARTS, directory, options)
