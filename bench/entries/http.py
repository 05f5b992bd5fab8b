"""Single GETs and SETs over HTTP compared with RESP, and the cost of 5,000 HTTP connections.

Three nodes run with authentication, and the load uses a project token at the shard's leader.
"""

import argparse
import contextlib
import json
import os
import resource
import statistics
import subprocess
from http.client import HTTPConnection

from common import PROJECT, ROOT, give_up, processor_seconds, say, serving, verdict
from harness.cluster import Cluster, Node

GOAL_SHARE = 0.4
GOAL_IDLE_KIB = 64
CONNECTIONS = 5000
PROTOCOLS: dict[str, list[str]] = {"RESP": [], "REST": ["--rest"], "/api/v1/value": ["--api"]}


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--requests", type=int, default=100000, help="in each measurement")


def run_load(node: Node, token: str, protocol: str, *words: str) -> float:
    """Returns requests per second. Any error or refusal ends the benchmark."""
    port = node.port if protocol == "RESP" else node.http_port
    command = [
        os.path.join(ROOT, "build/bench/load/bench-load"),
        f"--port={port}",
        f"--token={token}",
    ]
    result = subprocess.run(
        [*command, *PROTOCOLS[protocol], *words], capture_output=True, text=True, check=False
    )
    if result.returncode != 0:
        give_up(result.stderr)
    figures = json.loads(result.stdout)
    return float(figures["rate"])


def compare(cluster: Cluster, token: str, command: str, options: argparse.Namespace) -> bool:
    leader = cluster.leader_of(PROJECT)
    pids = [node.process.pid for node in cluster.nodes]
    words = [f"--requests={options.requests}", *(["--get"] if command == "GET" else [])]
    rates: dict[str, list[float]] = {protocol: [] for protocol in PROTOCOLS}
    cpu_s = dict.fromkeys(PROTOCOLS, 0.0)
    for number in range(options.rounds):
        for protocol in sorted(PROTOCOLS, reverse=number % 2 == 1):
            before = processor_seconds(pids)
            rates[protocol].append(run_load(leader, token, protocol, *words))
            cpu_s[protocol] += processor_seconds(pids) - before
    shares = []
    for protocol, samples in rates.items():
        shares.append(statistics.median(rate / resp for rate, resp in zip(samples, rates["RESP"])))
        cpu_us = 1e6 * cpu_s[protocol] / options.rounds / options.requests
        median = statistics.median(samples)
        say(f"{command} {protocol:16}{median:12,.0f}{shares[-1]:10.2f}{cpu_us:10.1f}")
    return min(shares) >= GOAL_SHARE


def idle_kib(node: Node, token: str) -> float:
    """Returns the node's resident memory per connection, after one request on each."""
    connections = [
        HTTPConnection("127.0.0.1", node.http_port, timeout=30) for _ in range(CONNECTIONS)
    ]

    def get_on_each() -> None:
        for start in range(0, CONNECTIONS, 100):
            batch = connections[start:][:100]
            for connection in batch:
                connection.request("GET", "/get/key", headers={"Authorization": f"Bearer {token}"})
            for connection in batch:
                response = connection.getresponse()
                body = response.read()
                if response.status != 200 or response.will_close:
                    give_up(f"a connection was refused: {body!r}")

    before = node.rss_mib()
    with contextlib.ExitStack() as stack:
        for connection in connections:
            stack.callback(connection.close)
        get_on_each()
        used = node.rss_mib() - before
        get_on_each()  # This fails if the node has closed a connection.
    return float(1024 * used / CONNECTIONS)


def measure(directory: str, options: argparse.Namespace) -> bool:
    files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (files, files))
    with serving(directory, has_auth=True) as cluster:
        token = cluster[1].call("PROJECT", "CREATE", PROJECT, "TOKEN", "READWRITE").decode()
        leader = cluster.leader_of(PROJECT)
        # This comes first, while the heap has no free memory to reuse.
        kib = idle_kib(leader, token)
        run_load(leader, token, "RESP", "--fill", "--pipeline=16")
        say(f"{'50 connections':20}{'requests/s':>12}{'of RESP':>10}{'CPU us':>10}")
        is_fast = all([compare(cluster, token, command, options) for command in ("GET", "SET")])
        rate = run_load(
            leader,
            token,
            "REST",
            "--get",
            f"--connections={CONNECTIONS}",
            f"--requests={options.requests}",
        )
    say(f"at least {GOAL_SHARE} of the RESP rate: {verdict(is_fast)}")
    say(f"{CONNECTIONS:,} busy connections: {rate:,.0f} GETs/s, none refused")
    say(f"{CONNECTIONS:,} idle connections: {kib:.1f} KiB each")
    say(f"under {GOAL_IDLE_KIB} KiB each: {verdict(kib < GOAL_IDLE_KIB)}")
    return is_fast and kib < GOAL_IDLE_KIB
