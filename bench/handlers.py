"""Runs the function handlers of nodejs/handlers.mjs through the Node.js package and ioredis."""

import json
import statistics
import subprocess

from common import give_up, say, serving
from compare.contestants import redis
from entries.nodejs import HERE, prepare

REFERENCE = "ioredis to Redis"
COLUMNS = {"session": "sessions/s", "rateLimit": "rate limits/s", "connectMs": "first reply, ms"}


def run_client(client: str, *ports: str) -> dict[str, float]:
    command = ["node", "handlers.mjs", client, *ports]
    result = subprocess.run(command, cwd=HERE, capture_output=True, text=True, check=False)
    if result.returncode != 0:
        give_up(f"{client}: {result.stderr}")
    figures: dict[str, float] = json.loads(result.stdout)
    return figures


def measure_handlers(directory: str, n_rounds: int) -> None:
    prepare("client/nodejs", "tests/clients")
    with serving(directory) as cluster, redis(f"{directory}/redis") as peer:
        ports = [str(node.port) for node in cluster.nodes]
        clients = {
            "the package": ["package", *ports],
            "ioredis to invoke-kv": ["ioredis", *ports],
            REFERENCE: ["redis", peer.arguments(False)[-1]],
            "the same, shared": ["shared", peer.arguments(False)[-1]],
        }
        rounds = [
            {name: run_client(*arguments) for name, arguments in clients.items()}
            for _ in range(n_rounds)
        ]
    say(f"\n{'Handlers (ratio to Redis)':26}" + "".join(f"{text:>20}" for text in COLUMNS.values()))
    for name in clients:
        line = f"  {name:24}"
        for field in COLUMNS:
            value = statistics.median(each[name][field] for each in rounds)
            ratio = statistics.median(each[name][field] / each[REFERENCE][field] for each in rounds)
            line += f"{value:13,.1f} ({ratio:.2f})"
        say(line)
