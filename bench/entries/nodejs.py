"""kv.get and kv.set of the Node.js package beside ioredis with automatic pipelining: one process
each, 256 calls in flight, through the leader of the same cluster. Medians of all rounds are shown.
"""

import argparse
import json
import os
import statistics
import subprocess
from pathlib import Path

from common import ROOT, Figures, find_server, give_up, say, serving

HERE = os.path.join(ROOT, "bench/nodejs")
GOAL = 1.0  # of ioredis, in both


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--rounds", type=int, default=3, help="of each client, in turns")
    parser.add_argument("--calls", type=int, default=200000, help="writes; twice as many reads")


def prepare(*folders: str) -> None:
    """Builds the package, and installs what the folders' package-lock.json name."""
    for folder in folders:
        path = os.path.join(ROOT, folder)
        if not os.path.isdir(os.path.join(path, "node_modules")):
            say(f"installing what {folder} needs with npm ...")
            quiet = ["--ignore-scripts", "--no-audit", "--no-fund", "--loglevel=error"]
            if subprocess.run(["npm", "ci", *quiet], cwd=path, check=False).returncode != 0:
                give_up(f"npm could not install what {folder} needs")
    command = ["node", "scripts/build.js"]
    subprocess.run(command, cwd=os.path.join(ROOT, "client/nodejs"), check=True)


def build_tree(name: str) -> str:
    """Returns the source tree of another build, with an optimized server and addon."""
    tree = Path(find_server(name)).parents[2]
    if not (tree / "client/nodejs/scripts/build.js").exists():
        give_up(f"{name} is neither a built checkout nor a commit with the Node.js package")
    if not (tree / "client/nodejs/build/invoke_kv.node").exists():
        headers = f"{ROOT}/client/nodejs/node_modules/node-api-headers/include"
        command = ["node", f"{tree}/client/nodejs/scripts/build.js"]
        subprocess.run(command, env={**os.environ, "NODE_INCLUDE_DIR": headers}, check=True)
    return str(tree)


def call(client: str, port: int, calls: int) -> dict[str, Figures]:
    """Of "set" and "get", by the client of that name in load.mjs."""
    command = ["node", "load.mjs", client, str(port), str(calls)]
    result = subprocess.run(command, cwd=HERE, capture_output=True, text=True, check=False)
    if result.returncode != 0:
        give_up(f"{client}: {result.stderr}")
    return {
        operation: Figures(found["rate"], found["p50"], found["p99"])
        for operation, found in json.loads(result.stdout).items()
    }


def show(client: str, operation: str, rounds: list[dict[str, Figures]]) -> float:
    """Prints medians; returns that of the rate."""
    columns = zip(*((f.rate, f.p50_ms, f.p99_ms) for f in (each[operation] for each in rounds)))
    figures = Figures(*(statistics.median(column) for column in columns))
    say(f"  {client:<16} {operation}  {figures}")
    return figures.rate


def measure(directory: str, options: argparse.Namespace) -> bool:
    prepare("client/nodejs", "tests/clients")
    rounds: dict[str, list[dict[str, Figures]]] = {"invoke-kv": [], "ioredis": []}
    with serving(directory) as cluster:
        port = cluster.leader_of().port
        for _ in range(options.rounds):
            for client, found in rounds.items():  # in turns: what else the machine does hits both
                found.append(call(client, port, options.calls))
    ratios = []
    for operation in ("set", "get"):
        own, other = (show(client, operation, found) for client, found in rounds.items())
        ratios.append(own / other)
        say(f"  {operation}: {ratios[-1]:.2f} of ioredis (goal: {GOAL:.2f})")
    return min(ratios) >= GOAL
