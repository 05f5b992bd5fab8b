"""What the benchmarks share: clusters, redis-benchmark, other servers, the disk."""

import argparse
import contextlib
import csv
import io
import json
import os
import secrets
import signal
import socket
import ssl
import statistics
import subprocess
import sys
import time
import urllib.request
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from types import TracebackType
from typing import NoReturn

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
sys.path.insert(0, os.path.join(ROOT, "tests/integration"))

from harness import resp  # noqa: E402 - it is found by the line above
from harness.cluster import Cluster, Options  # noqa: E402

SHARDS = 8
PROJECT = "default"  # what redis-benchmark writes to when it sends no AUTH
TICKS_S = os.sysconf("SC_CLK_TCK")


def say(text: str) -> None:
    print(text, flush=True)


def give_up(text: str) -> NoReturn:
    sys.exit(f"{os.path.relpath(sys.argv[0], ROOT)}: {text}")


def verdict(is_met: bool) -> str:
    return "met" if is_met else "NOT met"


def run_parts(
    parts: Mapping[str, Callable[[str, argparse.Namespace], Iterator[bool]]],
    directory: str,
    options: argparse.Namespace,
) -> bool:
    """Runs the parts that --only names, and returns whether they met all of their goals."""
    outcomes: list[bool] = []
    for name in options.only:
        say(f"\n== {name}")
        outcomes += parts[name](f"{directory}/{name}", options)
    return all(outcomes)


def build(*more: str) -> None:
    command = [os.path.join(ROOT, "scripts/build"), "release", "invoke-kvd", *more]
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)


def find_server(name: str) -> str:
    """Accepts an invoke-kvd, a build directory, a built checkout, or a commit, which it builds."""
    for path in (name, f"{name}/node/invoke-kvd", f"{name}/build/node/invoke-kvd"):
        if os.path.isfile(path) and os.access(path, os.X_OK):
            return os.path.abspath(path)
    command = ["git", "-C", ROOT, "rev-parse", "--verify", "--short=8", f"{name}^{{commit}}"]
    commit = subprocess.run(command, capture_output=True, text=True, check=False).stdout.strip()
    if not commit:
        give_up(f"{name} is neither an invoke-kvd, a directory with a build of it, nor a commit")
    command = [f"{ROOT}/scripts/lib/build-release", commit, "--optimized"]
    return subprocess.check_output(command, text=True).strip()


def free_ports(count: int) -> list[int]:
    sockets = [socket.socket() for _ in range(count)]
    for each in sockets:
        each.bind(("127.0.0.1", 0))
    ports = [each.getsockname()[1] for each in sockets]
    for each in sockets:
        each.close()
    return ports


class Processes:
    """The servers of one contestant; all are ended by stop()."""

    def __init__(self, directory: str) -> None:
        self.directory = directory
        self.running: list[subprocess.Popen[bytes]] = []
        os.makedirs(directory)

    def start(self, name: str, command: Sequence[str]) -> None:
        with open(os.path.join(self.directory, f"{name}.log"), "wb") as log:
            process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.running.append(process)

    def stop(self) -> None:
        for process in self.running:
            process.send_signal(signal.SIGTERM)
        for process in self.running:
            try:
                process.wait(20)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()


def wait_until(
    condition: Callable[[], bool], what: str, timeout_s: float = 30, pause_s: float = 0.1
) -> None:
    deadline = time.monotonic() + timeout_s
    while not condition():
        if time.monotonic() > deadline:
            give_up(f"waited {timeout_s} s for {what}")
        time.sleep(pause_s)


@dataclass(frozen=True, order=True)
class Figures:
    rate: float  # requests a second
    p50_ms: float
    p99_ms: float

    def __str__(self) -> str:
        return f"{self.rate:>10,.0f}/s   p50 {self.p50_ms:>7.2f} ms   p99 {self.p99_ms:>7.2f} ms"


def benchmark_command(port: int, clients: int, keys: int, *words: str) -> list[str]:
    """`words` are more options, and behind them a command to take the place of SET and GET."""
    command = ["redis-benchmark", "-p", str(port), "-c", str(clients)]
    return [*command, "-d", "100", "-r", str(keys), *words]


def redis_benchmark(
    port: int, clients: int, keys: int, requests: int, *words: str
) -> dict[str, Figures]:
    """By test, such as "SET"; benchmark_command() explains `words`."""
    command = benchmark_command(port, clients, keys, "-n", str(requests), "--csv", *words)
    result = subprocess.run(command, capture_output=True, text=True, timeout=600, check=False)
    figures = {
        row["test"]: Figures(*(float(row[k]) for k in ("rps", "p50_latency_ms", "p99_latency_ms")))
        for row in csv.DictReader(io.StringIO(result.stdout))
        if row.get("p99_latency_ms")
    }
    if result.returncode != 0 or not figures:
        give_up(f"redis-benchmark on port {port} says:\n{result.stdout}{result.stderr}")
    return figures


def shard_of(project: str) -> int:
    return int(resp.shard_of(project, SHARDS))


def project_in(shard: int) -> str:
    return str(resp.project_in_shard(shard, SHARDS))


@contextlib.contextmanager
def serving(
    directory: str,
    nodes: int = 3,
    settings: Sequence[str] = (),
    binary: str | None = None,
    has_tls: bool = False,
    has_auth: bool = False,
) -> Iterator[Cluster]:
    """A cluster that serves, with its data below `directory`. `settings` are lines of its
    configuration, `binary` another invoke-kvd than that of this tree."""
    os.makedirs(directory, exist_ok=True)
    Options.directory = directory
    lines = [line.partition("=") for line in settings]
    values = {"shards": str(SHARDS)} | {key.strip(): value.strip() for key, _, value in lines}
    cluster = Cluster(nodes, "bench", **values)
    try:
        if has_auth:
            cluster.require_authentication()
        if has_tls:
            cluster.use_tls(clients="required", peers="required")
        for node in cluster.nodes:
            node.binary = binary
        cluster.start()
        time.sleep(2)  # leaders move to their preferred nodes after a start
        yield cluster
    finally:
        cluster.discard()


def lift_quota(cluster: Cluster) -> None:
    """Of PROJECT, which its first write makes."""
    with cluster[1].client() as client:
        client.call("SET", "ready", "1")
        client.call("PROJECT", "SET-QUOTA", PROJECT, str(1 << 40))


def processor_seconds(pids: Sequence[int | str]) -> float:
    """Of these processes and of their children."""
    total = 0.0
    for pid in pids:
        with open(f"/proc/{pid}/stat", encoding="ascii") as file:
            fields = file.read().rpartition(")")[2].split()
        total += sum(map(int, fields[11:15])) / TICKS_S
        for task in os.listdir(f"/proc/{pid}/task"):
            with open(f"/proc/{pid}/task/{task}/children", encoding="ascii") as file:
                total += processor_seconds(file.read().split())
    return total


def written_bytes(cluster: Cluster) -> list[int]:
    """What each node has made the disk write since its start."""
    written = []
    for node in cluster.nodes:
        with open(f"/proc/{node.process.pid}/io", encoding="ascii") as file:
            written.append(int(file.read().partition("\nwrite_bytes: ")[2].split()[0]))
    return written


class Credentials:
    """Certificates and a password for a server other than invoke-kv."""

    def __init__(self, directory: str) -> None:
        command = [os.path.join(ROOT, "scripts/make-certs"), directory, "bench", "1"]
        subprocess.run(command, check=True, capture_output=True)
        self.ca = f"{directory}/ca.pem"
        self.cert = f"{directory}/node-1.pem"
        self.key = f"{directory}/node-1.key"
        self.password = secrets.token_hex(16)


def etcdctl(
    endpoints: str, *arguments: str, timeout_s: float = 30
) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        ["etcdctl", f"--endpoints={endpoints}", *arguments],
        env={**os.environ, "ETCDCTL_API": "3"},
        capture_output=True,
        text=True,
        timeout=timeout_s,
        check=False,
    )


def etcd_command(
    name: str, directory: str, client_url: str, listen_url: str, peer_urls: Mapping[str, str]
) -> list[str]:
    """`listen_url` is where the member listens for peers, and `peer_urls` has all members."""
    members = ",".join(f"{member}={url}" for member, url in peer_urls.items())
    command = ["etcd", "--name", name, "--data-dir", directory]
    command += ["--listen-client-urls", client_url, "--advertise-client-urls", client_url]
    command += ["--listen-peer-urls", listen_url, "--initial-advertise-peer-urls", peer_urls[name]]
    return command + ["--initial-cluster", members, "--initial-cluster-state", "new"]


class ThreeMembers:
    """An etcd cluster of three members that serves, with its default configuration. Credentials
    enable TLS for clients and peers."""

    def __init__(self, directory: str, credentials: Credentials | None = None) -> None:
        self.directory = directory
        self.credentials = credentials
        self.host = "http://127.0.0.1" if credentials is None else "https://127.0.0.1"
        ports = free_ports(6)
        self.clients, self.peers = ports[:3], ports[3:]
        self.endpoints = ",".join(f"{self.host}:{port}" for port in self.clients)
        self.processes = Processes(directory)

    def __enter__(self) -> "ThreeMembers":
        try:
            for n in range(3):
                self.processes.start(f"n{n}", self._command(n))
            wait_until(self._serves, "etcd to serve")
        except BaseException:
            self.processes.stop()
            raise
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.processes.stop()

    def require_authentication(self) -> str:
        """Returns a token."""
        assert self.credentials is not None
        password = self.credentials.password
        for words in (f"user add root:{password}", "user grant-role root root", "auth enable"):
            self._control(words).check_returncode()
        login = json.dumps({"name": "root", "password": password}).encode()
        url = f"{self.host}:{self.clients[0]}/v3/auth/authenticate"
        context = ssl.create_default_context(cafile=self.credentials.ca)
        with urllib.request.urlopen(url, login, timeout=30, context=context) as response:
            return str(json.load(response)["token"])

    def _control(self, words: str) -> subprocess.CompletedProcess[str]:
        trust = [] if self.credentials is None else [f"--cacert={self.credentials.ca}"]
        return etcdctl(self.endpoints, *trust, *words.split())

    def _serves(self) -> bool:
        return self._control("put ready 1").stdout.strip() == "OK"

    def _command(self, n: int) -> list[str]:
        url = f"{self.host}:{self.clients[n]}"
        peers = {f"n{m}": f"{self.host}:{port}" for m, port in enumerate(self.peers)}
        command = etcd_command(f"n{n}", f"{self.directory}/n{n}", url, peers[f"n{n}"], peers)
        if self.credentials is not None:
            for prefix in ("--", "--peer-"):
                command += [f"{prefix}cert-file", self.credentials.cert]
                command += [f"{prefix}key-file", self.credentials.key]
            command += ["--peer-trusted-ca-file", self.credentials.ca, "--peer-client-cert-auth"]
        return command


def sync_latency_ms(directory: str) -> tuple[float, float]:
    """Median and worst time of a small write and fdatasync on the disk that is used."""
    path = os.path.join(directory, "sync-probe")
    times = []
    file = os.open(path, os.O_WRONLY | os.O_CREAT)
    os.posix_fallocate(file, 0, 1 << 20)
    os.fsync(file)
    for number in range(200):
        os.pwrite(file, b"x" * 512, number * 4096 % (1 << 20))
        started = time.monotonic()
        os.fdatasync(file)
        times.append((time.monotonic() - started) * 1000)
    os.close(file)
    os.unlink(path)
    return statistics.median(times), max(times)
