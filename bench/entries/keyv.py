"""kv.set and kv.get beside Keyv with @keyv/postgres and @keyv/etcd: one process of Node.js each,
256 calls in flight, servers on this machine, one after another. Medians of all rounds are shown.
"""

import argparse
import os
import pwd
import subprocess

from common import Figures, Processes, ThreeMembers, free_ports, give_up, say, serving, verdict
from common import wait_until
from compare.contestants import is_etcd_leader
from entries.nodejs import call, prepare, show

GOAL = 3.0  # times the rate of kv.set to that of either
POSTGRES_PROGRAMS = "/usr/lib/postgresql"


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--rounds", type=int, default=3, help="of each client")
    parser.add_argument("--calls", type=int, default=30000, help="writes; twice as many reads")


class Postgres:
    """A server with its default configuration: commits are on disk before they are answered."""

    def __init__(self, directory: str) -> None:
        os.makedirs(directory)
        self.directory = directory
        self.data = os.path.join(directory, "data")
        self.processes = Processes(os.path.join(directory, "logs"))
        (self.port,) = free_ports(1)
        self.as_user: list[str] = []
        if os.geteuid() == 0:  # it refuses to run as root
            user = pwd.getpwnam("postgres")
            os.chown(directory, user.pw_uid, user.pw_gid)
            self.as_user = ["setpriv", "--reuid=postgres", "--regid=postgres", "--init-groups"]

    def start(self) -> None:
        command = [self._program("initdb"), "-D", self.data, "-U", "postgres", "--auth=trust"]
        command = [*self.as_user, *command]
        result = subprocess.run(command, capture_output=True, text=True, cwd="/", check=False)
        if result.returncode != 0:
            give_up(f"initdb: {result.stderr}")
        command = [self._program("postgres"), "-D", self.data, "-k", self.directory]
        command += ["-p", str(self.port), "-h", "127.0.0.1"]
        self.processes.start("postgres", [*self.as_user, *command])
        wait_until(self._serves, "PostgreSQL to serve")

    def _program(self, name: str) -> str:
        for version in sorted(os.listdir(POSTGRES_PROGRAMS), key=float, reverse=True):
            path = os.path.join(POSTGRES_PROGRAMS, version, "bin", name)
            if os.path.exists(path):
                return path
        give_up(f"no {name} below {POSTGRES_PROGRAMS}")

    def _serves(self) -> bool:
        command = [self._program("pg_isready"), "-q", "-h", "127.0.0.1", "-p", str(self.port)]
        return subprocess.run(command, check=False).returncode == 0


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
