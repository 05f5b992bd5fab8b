"""A real invoke-kvd process with its files, and what several of them say together. Nodes of
integration tests, benchmarks and chaos runs build on it."""

from __future__ import annotations

import ctypes
import os
import re
import signal
import subprocess
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from harness.resp import Client, shards_of

Shards = dict[int, dict[str, Any]]  # as a node tells them: {number: {role, leader, term, ...}}

# What no log may contain, whatever was done to the node.
REPORTS = re.compile(
    r"ERROR: (Address|Leak)Sanitizer|runtime error:|WARNING: ThreadSanitizer|[Aa]ssertion .*failed"
    r"|replicas differ|repaired the digests"
)


def end_with_parent(number: int = signal.SIGKILL) -> None:
    """Runs in a child: when this process dies, so does the child. (The signal is tied to the thread
    that forked, so children are started on the main thread only.)"""
    pr_set_pdeathsig = 1
    ctypes.CDLL(None).prctl(pr_set_pdeathsig, number)


class Server:
    """One node."""

    def __init__(self, node_id: int, directory: str, host: str, ports: Sequence[int]) -> None:
        self.id = node_id
        self.directory = directory
        self.host = host
        self.port, self.peer_port, self.http_port = ports
        self.config_path = os.path.join(directory, "invoke-kvd.conf")
        self.log_path = os.path.join(directory, "invoke-kvd.log")
        self.settings: dict[str, object] = {}  # of this node alone
        self.process: subprocess.Popen[bytes] | None = None
        os.makedirs(directory, exist_ok=True)

    @property
    def advertised_host(self) -> str:
        return self.host

    def write_settings(self, settings: Mapping[str, object], nodes: Sequence[Server]) -> None:
        """The configuration file: `settings`, what it says of itself, and all nodes."""
        complete = {"node_id": self.id, "http_listen": f"{self.host}:{self.http_port}", **settings}
        with open(self.config_path, "w", encoding="utf-8") as file:
            file.writelines(f"{key} = {value}\n" for key, value in complete.items())
            for node in nodes:
                host = node.advertised_host
                addresses = f"{host}:{node.port} {host}:{node.peer_port}"
                file.write(f"node = {node.id} {addresses}\n")

    # --- the process ---------------------------------------------------------------------------

    def command_line(self, binary: str) -> list[str]:
        return [binary, "--config", self.config_path]

    def run(
        self,
        binary: str,
        environment: Mapping[str, str],
        in_child: Callable[[], None] = end_with_parent,
        **options: Any,
    ) -> None:
        """Starts the process. `environment` comes on top of this one's, `options` are Popen's."""
        with open(self.log_path, "ab") as log:
            self.process = subprocess.Popen(
                self.command_line(binary),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=options.pop("stderr", None) or log,
                env={**os.environ, **environment},
                preexec_fn=in_child,
                **options,
            )

    def is_running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def send_signal(self, number: int) -> None:
        assert self.process is not None, f"{self} was never started"
        self.process.send_signal(number)

    def pause(self) -> None:
        self.send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        self.send_signal(signal.SIGCONT)

    def log(self) -> str:
        try:
            with open(self.log_path, encoding="utf-8", errors="replace") as file:
                return file.read()
        except FileNotFoundError:
            return ""

    def reports(self) -> list[str]:
        return [line for line in self.log().splitlines() if REPORTS.search(line)]

    def first_report(self) -> str:
        """Includes the stack traces, which are usually too early to be in the log's tail."""
        log = self.log()
        found = REPORTS.search(log)
        return "\n".join(log[found.start() :].splitlines()[:100]) if found else ""

    # --- what it says --------------------------------------------------------------------------

    def client(self, project: str | None = None, **options: Any) -> Client:
        return Client(self.port, project, host=self.host, **options)

    def call(self, *arguments: object, **options: Any) -> Any:
        """One command over a connection of its own."""
        with self.client(**options) as client:
            return client.call(*arguments)

    def shards(self, **options: Any) -> Shards:
        with self.client(**options) as client:
            return shards_of(client)


def why_without_leader(views: Mapping[int, Shards], n_shards: int) -> str | None:
    """None when these nodes, {id: what it tells}, agree on one of them to lead each shard."""
    for number in range(n_shards):
        leaders = {view[number]["leader"] if number in view else 0 for view in views.values()}
        if len(leaders) != 1 or not leaders <= views.keys():
            return f"shard {number}: leaders are {sorted(leaders)}"
        leader = leaders.pop()
        if views[leader][number]["role"] != "leader":
            return f"shard {number}: node {leader} does not lead it yet"
    return None


def why_behind(views: Sequence[Shards], n_shards: int) -> str | None:
    """None when these nodes have applied all that is committed."""
    for number in range(n_shards):
        places = {(view[number]["commit"], view[number]["applied"]) for view in views}
        if len(places) != 1 or len(set(next(iter(places)))) != 1:
            return f"shard {number}: commit and applied indexes are {sorted(places)}"
    return None
