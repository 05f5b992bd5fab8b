"""The servers that bench/run compares: how each is started, asked, and what it uses."""

import contextlib
import os
import re
import socket
import subprocess
import time
from typing import Iterator, Sequence

from common import (
    ROOT,
    Cluster,
    Credentials,
    Processes,
    ThreeMembers,
    etcdctl,
    free_ports,
    lift_quota,
    processor_seconds,
    serving,
    wait_until,
)
from compare.works import BARE, ETCD, REDIS, VALKEY

TICK_S = 1 / os.sysconf("SC_CLK_TCK")


class Contestant:
    """Servers that run. `arguments` tell bench-load where to connect, and how to ask."""

    is_own = False  # some build of invoke-kv

    def __init__(self, name: str, pids: list[int], *arguments: str) -> None:
        self.name = name
        self.pids = pids
        self._arguments = list(arguments)

    def arguments(self, through_follower: bool) -> list[str]:
        assert not through_follower, "only invoke-kv is asked in two ways"
        return self._arguments

    def cpu_s(self) -> float:
        """Processor time of all its processes and their children so far."""
        return sum(self._children_cpu_s(pid) + own_cpu_s(pid) for pid in self.pids)

    def _children_cpu_s(self, pid: int) -> float:
        """Redis and Valkey rewrite their log in a child process, which can exit at any time."""
        try:
            return processor_seconds([child for child in _children(pid) if child not in self.pids])
        except (FileNotFoundError, ProcessLookupError):
            return 0

    def switches(self) -> int:
        """Context switches so far, of threads that had to wait. Those that others forced on them
        tell of the machine."""
        return sum(_switches(pid) for pid in self.pids)


def _children(pid: int) -> list[int]:
    with open(f"/proc/{pid}/task/{pid}/children", encoding="ascii") as file:
        return [int(child) for child in file.read().split()]


def own_cpu_s(pid: int) -> float:
    """The process's own clock: an idle second takes less than a tick of what /proc tells."""
    with open(f"/proc/{pid}/stat", encoding="ascii") as file:
        fields = file.read().rpartition(")")[2].split()
    of_children = sum(int(ticks) for ticks in fields[13:15]) * TICK_S
    clock = (~pid << 3) | 2  # clock_getcpuclockid()
    return time.clock_gettime(clock) + of_children


def _switches(pid: int) -> int:
    count = 0
    for thread in os.listdir(f"/proc/{pid}/task"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            with open(f"/proc/{pid}/task/{thread}/status", encoding="ascii") as file:
                lines = dict(line.split(":", 1) for line in file)
            count += int(lines["voluntary_ctxt_switches"])
    return count


class InvokeKv(Contestant):
    is_own = True

    def __init__(self, name: str, cluster: Cluster) -> None:
        super().__init__(name, [node.process.pid for node in cluster.nodes])
        self.cluster = cluster

    def arguments(self, through_follower: bool) -> list[str]:
        """The leader of the keys' shard may have changed since the last time."""
        leader = self.cluster.leader_of()
        node = self.cluster.others(leader)[0] if through_follower else leader
        return ["--port", str(node.port)]


# Each of these serves while its context lasts, with its data below `directory`, which is new.


@contextlib.contextmanager
def invoke_kv(name: str, directory: str, binary: str | None = None) -> Iterator[InvokeKv]:
    with serving(directory, binary=binary) as cluster:
        lift_quota(cluster)
        yield InvokeKv(name, cluster)


def _redis_cli(port: int, *arguments: str, credentials: Credentials | None = None) -> str:
    command = ["redis-cli", "-p", str(port)]
    if credentials is not None:
        command += ["--tls", "--cacert", credentials.ca, "--pass", credentials.password]
    command += arguments
    result = subprocess.run(command, capture_output=True, text=True, timeout=20, check=False)
    return result.stdout.strip()


def _redis_like(
    server: str, port: int, directory: str, credentials: Credentials | None
) -> list[str]:
    os.makedirs(directory)
    command = [
        server, "--bind", "127.0.0.1", "--dir", directory,
        "--appendonly", "yes", "--appendfsync", "always", "--save", "",
        "--repl-diskless-sync-delay", "0", "--shutdown-timeout", "0",
    ]  # fmt: skip
    if credentials is None:
        return [*command, "--port", str(port)]
    return [
        *command, "--port", "0", "--tls-port", str(port),
        "--tls-cert-file", credentials.cert, "--tls-key-file", credentials.key,
        "--tls-ca-cert-file", credentials.ca, "--tls-auth-clients", "no",
        "--tls-replication", "yes",
        "--requirepass", credentials.password, "--masterauth", credentials.password,
    ]  # fmt: skip


def _redis_arguments(port: int, credentials: Credentials | None) -> list[str]:
    login = [] if credentials is None else ["--tls", "--token", credentials.password]
    return [*login, "--port", str(port)]


def _pids(processes: Processes) -> list[int]:
    return [process.pid for process in processes.running]


@contextlib.contextmanager
def redis(directory: str, credentials: Credentials | None = None) -> Iterator[Contestant]:
    """One process that syncs before it answers."""
    (port,) = free_ports(1)
    processes = Processes(directory)
    try:
        command = _redis_like("redis-server", port, f"{directory}/data", credentials)
        processes.start("redis", command)
        wait_until(
            lambda: _redis_cli(port, "PING", credentials=credentials) == "PONG", "Redis to serve"
        )
        yield Contestant(REDIS, _pids(processes), *_redis_arguments(port, credentials))
    finally:
        processes.stop()


@contextlib.contextmanager
def valkey(directory: str, credentials: Credentials | None = None) -> Iterator[Contestant]:
    """With two replicas; each batch of writes waits until it is on disk here and on one of them."""
    ports = free_ports(3)
    processes = Processes(directory)
    try:
        for n, port in enumerate(ports):
            follow = ["--replicaof", f"127.0.0.1 {ports[0]}"] if n else []
            command = _redis_like("valkey-server", port, f"{directory}/{n}", credentials)
            processes.start(f"valkey-{n}", command + follow)
        wait_until(lambda: _replicas_sync(ports[0], credentials), "Valkey's replicas to follow")
        arguments = _redis_arguments(ports[0], credentials)
        yield Contestant(VALKEY, _pids(processes), *arguments, "--waitaof")
    finally:
        processes.stop()


@contextlib.contextmanager
def kvrocks(directory: str) -> Iterator[Contestant]:
    """One Apache Kvrocks process that syncs its write-ahead log before it replies."""
    (port,) = free_ports(1)
    processes = Processes(directory)
    command = ["kvrocks", "--port", str(port), "--bind", "127.0.0.1", "--dir", directory]
    try:
        processes.start("kvrocks", [*command, "--rocksdb.write_options.sync", "yes"])
        wait_until(lambda: _redis_cli(port, "PING") == "PONG", "Kvrocks to serve")
        yield Contestant("Kvrocks", _pids(processes), "--port", str(port))
    finally:
        processes.stop()


def _replicas_sync(port: int, credentials: Credentials | None) -> bool:
    _redis_cli(port, "SET", "ready", "1", credentials=credentials)
    info = _redis_cli(port, "INFO", "replication", credentials=credentials)
    return info.count("state=online") == 2


def is_etcd_leader(port: int) -> bool:
    """Of "endpoint, id, version, size, whether it leads, ..."."""
    fields = etcdctl(f"http://127.0.0.1:{port}", "endpoint", "status").stdout.split(", ")
    return len(fields) > 4 and fields[4] == "true"


@contextlib.contextmanager
def etcd(
    directory: str, any_member: bool = False, credentials: Credentials | None = None
) -> Iterator[Contestant]:
    assert any_member or credentials is None, "is_etcd_leader() does not use TLS"
    with ThreeMembers(directory, credentials) as members:
        ports = [f"--port={port}" for port in members.clients if any_member or is_etcd_leader(port)]
        login = ["--tls", "--token", members.require_authentication()] if credentials else []
        yield Contestant(ETCD, _pids(members.processes), *ports, *login, "--etcd")


def describe_versions() -> str:
    """Names the releases on the PATH. Some Valkey packages install their own `redis-server`, so the
    names are those that the programs report."""
    names = []
    for program in ("redis-server", "valkey-server", "etcd"):
        output = subprocess.check_output([program, "--version"], text=True)
        version = re.findall(r"\d+\.\d+\.\d+", output)[0]
        names.append(f"{program} is {output.split()[0]} {version}")
    return ", ".join(names)


def _serves(port: int) -> bool:
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", port)) == 0


@contextlib.contextmanager
def bare(
    directory: str,
    name: str = BARE,
    logins: Sequence[str] = (),
    value_bytes: int = 100,
    has_thread: bool = False,
) -> Iterator[Contestant]:
    """Three processes that only copy, write and sync bytes: see bench/bare. With the `logins`
    option of bench-load, each of them has clients and leads a third of the projects."""
    ports = free_ports(3)
    processes = Processes(directory)
    arguments = [ports[0], directory, value_bytes, "thread" if has_thread else "inline", *ports[1:]]
    try:
        processes.start("bare", [f"{ROOT}/build/bench/bare/bench-bare", *map(str, arguments)])
        wait_until(lambda: all(map(_serves, ports)), "bench-bare to serve")
        leader = processes.running[0].pid
        used = [f"--port={port}" for port in (ports if logins else ports[:1])]
        yield Contestant(name, [leader, *_children(leader)], *used, *logins)
    finally:
        processes.stop()
