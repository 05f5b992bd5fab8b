"""What idle subscribers cost a write, and how fast one channel reaches many subscribers.

Two single nodes take the same pipelined writes in turns. One of them has 5,000 connections whose
subscriptions resemble the written names but never match. The result is the ratio of CPU times.

Then a three-node cluster and Redis take turns delivering 100-byte messages to 1,000 subscribers.
The publisher sends the next batch when every subscriber has read the previous one.
"""

import argparse
import contextlib
import pathlib
import resource
import socket
import statistics
import time

from common import Processes, free_ports, give_up, redis_benchmark, resp, say, serving, verdict
from harness.cluster import Node
from harness.wait import wait_for

IDLE, RECEIVERS = 5000, 1000
COST_GOAL, RATE_GOAL = 1.2, 0.7
WRITES = 60000
MESSAGE = "m" * 100
SET = ("SET", "user:__rand_int__:a", MESSAGE, "EX", "1000")
PUBLISH = ("PUBLISH", "user:__rand_int__:a", MESSAGE)
IDLE_CASES = (
    ("SUBSCRIBE", "user:N:b", (SET, PUBLISH)),
    ("PSUBSCRIBE", "user:N:b*", (SET, PUBLISH)),
    ("PSUBSCRIBE", "__keyspace@0__:user:N:b*", (SET,)),
    ("WATCHKEYS", "user:N:b", (SET,)),
)


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--rounds", type=int, default=9)


def cpu_us(pid: int) -> float:
    """Unlike the clock ticks in /proc/PID/stat, this is precise enough for short turns."""
    files = pathlib.Path(f"/proc/{pid}/task").glob("*/schedstat")
    return sum(int(file.read_text().split()[0]) for file in files) / 1000


def connect(
    stack: contextlib.ExitStack, port: int, commands: list[tuple[str, str]]
) -> list[socket.socket]:
    """Opens one connection for each subscription."""
    sockets = []
    for command in commands:
        each = stack.enter_context(socket.create_connection(("127.0.0.1", port)))
        each.sendall(resp.encode(*command))
        if not (reply := each.recv(4096)).startswith(b"*3"):
            give_up(f"{command} failed: {reply!r}")
        sockets.append(each)
    return sockets


def write_cost_us(node: Node, command: tuple[str, ...]) -> float:
    assert node.process is not None
    before = cpu_us(node.process.pid)
    redis_benchmark(node.port, 20, IDLE, WRITES, "-P", "16", *command)
    return (cpu_us(node.process.pid) - before) / WRITES


def measure_idle(empty: Node, crowded: Node, rounds: int) -> float:
    """Returns the worst ratio."""
    ratios = []
    for verb, name, writes in IDLE_CASES:
        with contextlib.ExitStack() as stack:
            commands = [(verb, name.replace("N", f"{n:012}")) for n in range(IDLE)]
            connect(stack, crowded.port, commands)
            for write in writes:
                costs = [[write_cost_us(n, write) for n in (empty, crowded)] for _ in range(rounds)]
                ratios.append(statistics.median(b / a for a, b in costs))
                alone, beside = map(statistics.median, zip(*costs))
                case = f"{write[0]} with {verb} {name}"
                say(f"{case:45} {alone:5.2f} -> {beside:5.2f} us   ratio {ratios[-1]:.2f}")
    return max(ratios)


def deliver(port: int, pid: int, sockets: list[socket.socket], batch: int) -> tuple[float, float]:
    """Returns the deliveries per second, and the server's CPU time for each in microseconds."""
    expected = resp.encode("message", "news", MESSAGE) * batch
    deliveries = 0
    with resp.Client(port) as publisher:
        started, before = time.monotonic(), cpu_us(pid)
        while time.monotonic() < started + 0.5:
            if publisher.pipeline([("PUBLISH", "news", MESSAGE)] * batch) != [RECEIVERS] * batch:
                give_up(f"PUBLISH on port {port} did not reach every subscriber")
            if any(each.recv(len(expected), socket.MSG_WAITALL) != expected for each in sockets):
                give_up(f"a subscriber on port {port} lost messages")
            deliveries += batch * RECEIVERS
        return deliveries / (time.monotonic() - started), (cpu_us(pid) - before) / deliveries


def measure_delivery(directory: str, leader: Node, rounds: int) -> float:
    """Returns the worst ratio."""
    assert leader.process is not None
    ratios = []
    with contextlib.ExitStack() as stack:
        redis, (redis_port,) = Processes(directory), free_ports(1)
        stack.callback(redis.stop)
        settings = ["--bind", "127.0.0.1", "--save", "", "--dir", directory]
        redis.start("redis", ["redis-server", "--port", str(redis_port), *settings])
        wait_for(lambda: resp.Client(redis_port), "Redis to listen").close()
        servers = [
            (port, pid, connect(stack, port, [("SUBSCRIBE", "news")] * RECEIVERS))
            for port, pid in ((leader.port, leader.process.pid), (redis_port, redis.running[0].pid))
        ]
        for batch in (1, 16, 256):
            turns = [[deliver(*server, batch) for server in servers] for _ in range(rounds)]
            ratios.append(statistics.median(own[0] / peer[0] for own, peer in turns))
            line = f"batches of {batch:3}"
            for name, results in zip(("invoke-kv", "Redis"), zip(*turns)):
                rate, cost = map(statistics.median, zip(*results))
                line += f"   {name} {rate:9,.0f}/s {cost:5.2f} us"
            say(f"{line}   ratio {ratios[-1]:.2f}")
    return min(ratios)


def measure(directory: str, options: argparse.Namespace) -> bool:
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    with serving(directory, 1) as empty, serving(directory, 1) as crowded:
        cost = measure_idle(empty[1], crowded[1], options.rounds)
    say(f"cost of a write: {cost:.2f}, goal at most {COST_GOAL}: {verdict(cost <= COST_GOAL)}")
    with serving(directory) as cluster:
        rate = measure_delivery(f"{directory}/redis", cluster.leader_of(), options.rounds)
    say(f"delivery rate: {rate:.2f}, goal at least {RATE_GOAL}: {verdict(rate >= RATE_GOAL)}")
    return cost <= COST_GOAL and rate >= RATE_GOAL
