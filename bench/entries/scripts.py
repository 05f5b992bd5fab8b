"""What a limiter's script costs beside a plain INCR.

50 connections send INCR, then the script that limiters send (INCR, PTTL, PEXPIRE), in turns, to
the leader of their shard: first on many keys, then all on one. Printed are the medians of their
rates, and of the processor time that nodes and their processes for scripts took.

Then 50 and 1,000 projects each send the script on their own connection, with script_isolation
enabled and disabled.
"""

import argparse
import json
import os
import statistics
import subprocess

from common import ROOT, Cluster, processor_seconds, redis_benchmark, say, serving

LIMITER = """
local count = redis.call('incr', KEYS[1])
local left = redis.call('pttl', KEYS[1])
if left < 0 then redis.call('pexpire', KEYS[1], ARGV[1]) left = tonumber(ARGV[1]) end
return {count, left}
"""
GOAL = 0.3  # of INCR's rate
DEFAULT_PROCESSES = 64


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--requests", type=int, default=50000)
    parser.add_argument("--nodes", type=int, default=3)
    parser.add_argument("--projects", type=int, nargs="+", default=[50, 1000])
    parser.add_argument("--milliseconds", type=int, default=2000, help="of a round with projects")


def measure_once(cluster: Cluster, requests: int, words: list[str]) -> tuple[float, float]:
    """Requests a second, and microseconds of processor time for each."""
    pids = [node.process.pid for node in cluster.running()]
    before = processor_seconds(pids)
    (figures,) = redis_benchmark(cluster.leader_of().port, 50, 100000, requests, *words).values()
    return figures.rate, (processor_seconds(pids) - before) * 1e6 / requests


def compare(cluster: Cluster, options: argparse.Namespace, keys: str, key: str) -> float:
    """Prints a line; returns how the rates compare."""
    sha = cluster.leader_of().call("SCRIPT", "LOAD", LIMITER).decode()
    commands = (["INCR", f"incr:{key}"], ["EVALSHA", sha, "1", f"eval:{key}", "3600000"])
    rounds = [
        [measure_once(cluster, options.requests, words) for words in commands]
        for _ in range(options.rounds + 1)
    ]
    rounds.pop(0)  # it starts the processes
    (rate, cost), (script_rate, script_cost) = (
        [statistics.median(column) for column in zip(*results)] for results in zip(*rounds)
    )
    ratio = statistics.median(script[0] / plain[0] for plain, script in rounds)
    say(
        f"{keys:9}  INCR {rate:6.0f}/s {cost:4.0f} us   "
        f"script {script_rate:6.0f}/s {script_cost:4.0f} us   "
        f"rate {ratio:.2f}, cost {script_cost / cost:.1f}"
    )
    return ratio


def measure_projects(
    directory: str, options: argparse.Namespace, projects: int, setting: str
) -> tuple[float, float]:
    """Returns the median rate of scripts, and the microseconds of CPU time for each."""
    with serving(directory, options.nodes, [setting]) as cluster:
        cluster.wait_newest_level()
        logins = os.path.join(directory, "logins")
        with cluster[1].client() as client, open(logins, "w", encoding="ascii") as file:
            for number in range(projects):
                client.call("AUTH", f"project-{number}", "any")
                client.call("SET", "created", 1)
                sha = client.call("SCRIPT", "LOAD", LIMITER).decode()
                file.write(f"project-{number} any\n")
        command = [
            f"{ROOT}/build/bench/load/bench-load",
            *(f"--port={node.port}" for node in cluster.nodes),
            f"--logins={logins}",
            f"--connections={projects}",
            f"--milliseconds={options.milliseconds}",
            "--keys=100",
            f"--command=EVALSHA {sha} 1 limit:@ 3600000",
        ]
        pids = [node.process.pid for node in cluster.nodes]
        before = processor_seconds(pids)
        rounds = [json.loads(subprocess.check_output(command)) for _ in range(options.rounds)]
        seconds = processor_seconds(pids) - before
    cost = seconds * 1e6 / sum(figures["requests"] for figures in rounds)
    return statistics.median(figures["requests"] / figures["seconds"] for figures in rounds), cost


def compare_isolation(directory: str, options: argparse.Namespace, projects: int) -> None:
    settings = ["script_isolation = no", "script_isolation = yes"]
    if projects > DEFAULT_PROCESSES:
        settings.append(f"script_processes = {projects}")
    shared = 0.0
    for setting in settings:
        rate, cost = measure_projects(directory, options, projects, setting)
        shared = shared or rate
        say(
            f"{projects:5} projects  {setting:24} {rate:6.0f}/s {cost:5.0f} us   "
            f"rate {rate / shared:.2f}"
        )


def measure(directory: str, options: argparse.Namespace) -> bool:
    with serving(directory, options.nodes) as cluster:
        worst = min(
            compare(cluster, options, "many keys", "__rand_int__"),
            compare(cluster, options, "one key", "one"),
        )
    say(f"at least {worst:.2f} of the rate of INCR; the goal is {GOAL}")
    for projects in options.projects:
        compare_isolation(directory, options, projects)
    return worst >= GOAL
