"""Runs one request at a time against a cluster, on unchanged data, and checks the consequences."""

import re
import resource
import select
import socket
import time
from dataclasses import dataclass, replace

from generator.arguments import LIMITS
from generator.datasets import MARKER
from generator.request import PIPELINES
from generator.syntax import forms_of_table
from generator.watchdog import POLL_S, STALL_S, Fault, Watchdog, WatchedClient
from harness.cluster import Cluster, Options
from harness.resp import ReplyError, project_in_shard, shards_of
from harness.server import end_with_parent

# Every node stores shard 0, so only another shard can lack a replica.
SHARD = 1
SPARE_DATABASE = 13  # No limit is near this number, so no generated request names it.
BLOCKED_S = 0.2
CHEAP_CPU_S = 0.015
PROBE_INTERVAL = 16
KEPT_BYTES = 4096
ERROR = re.compile(rb'(?:\r\n-|"error": ?")([A-Z]+ [^\r"]{0,100})')


@dataclass(frozen=True)
class Setup:
    n_nodes: int = 3
    max_value: int = 16 << 20
    n_shards: int = 2
    max_memory: int | None = 512 << 20  # None selects the default
    limit: int = 768 << 20  # of the process
    n_workers: int = 2
    max_cpu_s: int = 0  # for one operation on one node; 0 disables the check

    @property
    def budget(self):
        return (self.max_memory or self.limit // 2) * 3 // 8


@dataclass
class Outcome:
    reply: bytes = b""  # only its end
    error: str = ""  # the first one
    delivered: int = 0  # elements
    removed: int = 0  # elements
    growth: int = 0  # of the project, in bytes
    cpu_s: float = 0
    peak_mib: float = 0

    def receive(self, data):
        self.delivered += data.count(MARKER.encode())
        self.reply += data
        may_have_error = not self.error and b" " in self.reply
        if may_have_error and (error := ERROR.search(self.reply)):
            self.error = error[1].decode(errors="replace")
        self.reply = self.reply[-KEPT_BYTES:]


@dataclass(frozen=True)
class State:
    used_bytes: int
    entry: list  # of the key `k`, as BROWSE returns it

    @property
    def length(self):
        return self.entry[0][-1] if self.entry and len(self.entry[0]) > 4 else 0


@dataclass
class Project:
    name: str
    token: str
    original: State | None = None
    is_changed: bool = True


def wait_for_sockets(readers, writers):
    return select.select(readers, writers, (), POLL_S)[:2]


class Target:
    def __init__(self, setup, datasets):
        self.setup = setup
        self.datasets = datasets
        self.cluster = None
        self.clients = {}

    def start(self):
        """Replaces the cluster with an empty one."""
        self.close()
        self.cluster = Cluster(
            self.setup.n_nodes,
            shards=self.setup.n_shards,
            replicas=3 if self.setup.n_nodes > 3 else 0,
            max_value=self.setup.max_value,
            workers=self.setup.n_workers,
            request_timeout_ms=2000 * STALL_S,  # A slow machine must not make a pop uncertain.
            login_failures=0,
            **({"max_memory": self.setup.max_memory} if self.setup.max_memory else {}),
        )
        self.cluster.require_authentication()
        for node in self.cluster.nodes:
            self.start_node(node)
        self.cluster.wait_settled(STALL_S)
        self.cluster.wait_newest_level()
        self.watchdog = Watchdog(self.cluster.nodes)
        self.clients = {node: WatchedClient(node, self.watchdog) for node in self.cluster.nodes}
        self.admin = self.clients[self.cluster[1]]
        self.forms = forms_of_table(self.admin)
        self.blocking = {form.name.upper() for form in self.forms if "blocking" in form.flags}
        self.projects = {}
        self.neighbor = self.create_project("neighbor")
        self.wait_for_replicas()
        while list(self.roles.values()).count("none") < self.setup.n_nodes - 3:
            self.wait_for_replicas()

    def start_node(self, node, environment=None):
        node.run(Options.binary, environment or {}, self.limit_process)

    def limit_process(self):
        end_with_parent()
        if not Options.sanitizer():  # Sanitizers reserve terabytes.
            resource.setrlimit(resource.RLIMIT_DATA, (self.setup.limit,) * 2)

    def close(self):
        for client in self.clients.values():
            client.close()
        if self.cluster is not None:
            self.cluster.discard()

    def run(self, request):
        stage = "while loading the dataset"
        try:
            self.watchdog.begin()
            project = self.prepare(request.data)
            stage = "after the request"
            return self.run_in(project, request)
        except (Fault, OSError, ReplyError) as error:
            raise Fault(f"{stage}: {self.cause_of(error)}") from error

    def cause_of(self, error):
        """A lost connection is usually only the symptom of a crash."""
        try:
            if not isinstance(error, Fault):
                self.watchdog.check()
        except Fault as fault:
            return fault
        return error

    def run_in(self, project, request):
        session = self.call("ONCE", "OPEN") if "once" in request.mode else None
        data = request.encode(project.name, project.token, session)
        self.watchdog.begin(self.setup.max_cpu_s if request.is_one_operation else None)
        node = max(self.roles, key=lambda node: self.roles[node] == request.via)
        outcome = self.exchange(node, request, data, self.watchdog.select)
        self.watchdog.check()
        # Probing would triple the cost of cheap requests. After those, read_state() still shows
        # that the leader works, and the next probe covers the other replicas.
        self.n_unprobed += 1
        if self.watchdog.cpu_s > CHEAP_CPU_S or self.n_unprobed >= PROBE_INTERVAL:
            self.wait_for_replicas()
            self.call("PROJECT", "USE", project.name)
        if session:
            self.call("ONCE", "CLOSE", session)
        state = self.read_state()
        # A request that was abandoned may still take effect.
        project.is_changed = state != project.original or self.may_block(request)
        removed = project.original.length - state.length
        if request.only_pops and removed != outcome.delivered:
            raise Fault(
                f"{removed} elements were popped, but {outcome.delivered} were delivered "
                f"({outcome.error or 'no error'})\n{self.cluster.log_tails(5)}"
            )
        return replace(
            outcome,
            removed=removed,
            growth=state.used_bytes - project.original.used_bytes,
            cpu_s=self.watchdog.cpu_s,
            peak_mib=self.watchdog.peak_mib,
        )

    def may_block(self, request):
        """No command blocks inside a transaction or a script."""
        names = {command.split()[0] for command in request.commands}
        return bool(names & self.blocking) and request.mode in PIPELINES and not request.only_pops

    def exchange(self, node, request, data, wait=wait_for_sockets):
        """Sends and receives concurrently. Abandons a blocking command that stays silent."""
        may_block = self.may_block(request)
        outcome, unsent, active = Outcome(), memoryview(data), time.monotonic()
        port = node.http_port if request.is_http else node.port
        with socket.create_connection((node.host, port)) as link:
            link.setblocking(False)
            while not may_block or time.monotonic() - active < BLOCKED_S:
                readable, writable = wait([link], [link] if unsent else [])
                try:
                    if readable:
                        if not (received := link.recv(1 << 18)):
                            break
                        outcome.receive(received)
                    elif writable:
                        unsent = unsent[link.send(unsent) :]
                except ConnectionError:
                    outcome.error = outcome.error or "CLOSED by the node"
                    break
                active = time.monotonic() if readable or writable else active
        return outcome

    def call(self, *words):
        """A node may refuse commands for a while, but the watchdog requires it to recover."""
        while True:
            try:
                return self.admin.call(*words)
            except ReplyError as error:
                if error.code not in ("BUSY", "NOLEADER"):
                    raise
                try:
                    self.watchdog.select()
                except Fault as fault:
                    raise Fault(f"{fault}; {words[0]} got {error}") from None

    def wait_for_replicas(self):
        """Another project of the shard must be able to write, and every replica must keep up."""
        self.call("PROJECT", "USE", self.neighbor.name)
        (index,) = self.call("ATOMIC", "SET", "probe", 1)
        self.roles = {}
        for node, client in self.clients.items():
            while (shard := shards_of(client)[SHARD])["role"] != "none":
                # A follower may learn only with the next heartbeat that the probe is committed.
                if shard["applied"] >= index - 1:
                    break
                self.watchdog.select(timeout_s=0.005)
            self.roles[node] = shard["role"]
            self.admin = client if shard["role"] == "leader" else self.admin
        self.watchdog.check()
        self.n_unprobed = 0

    def create_project(self, prefix, shard=SHARD, *options):
        name = project_in_shard(shard, self.setup.n_shards, prefix)
        token = self.call("PROJECT", "CREATE", name, *options, "TOKEN", "READWRITE")
        return Project(name, token.decode())

    def read_state(self):
        info = self.call("PROJECT", "INFO")
        used_bytes = info[info.index(b"used_bytes") + 1]
        return State(used_bytes, self.call("BROWSE", "k", "COUNT", 1)[1])

    def prepare(self, name):
        """Selects the dataset's project, and undoes the changes of the previous request."""
        if name not in self.projects:
            self.projects[name] = self.create_project(name)
        project, dataset = self.projects[name], self.datasets[name]
        self.call("PROJECT", "USE", project.name)
        if project.is_changed:
            if not (dataset.is_copied and self.restore_from_spare()):
                self.load(dataset)
            project.original = self.read_state()
        return project

    def load(self, dataset):
        self.call("FLUSHALL")
        for command in dataset.commands():
            self.watchdog.begin()
            self.call(*command)
        if dataset.is_copied:
            self.call("COPY", "k", "k", "DB", SPARE_DATABASE)

    def restore_from_spare(self):
        for database in range(LIMITS["LIMIT_DATABASES"]):
            self.call("SELECT", database)
            if database != SPARE_DATABASE and self.call("DBSIZE"):
                self.call("FLUSHDB")
        self.call("SELECT", SPARE_DATABASE)
        is_restored = self.call("COPY", "k", "k", "DB", 0)
        self.call("SELECT", 0)
        return is_restored
