"""Clusters of real invoke-kvd processes on free loopback ports, each in a directory of its own."""

import contextlib
import functools
import os
import random
import re
import secrets
import shutil
import signal
import socket
import sqlite3
import ssl
import subprocess
import tempfile
import time

from harness.resp import info_of, shard_of
from harness.server import Server, why_behind, why_without_leader
from harness.wait import Hopeless, require, wait_for

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__)))))


SEED = int(os.environ.get("IKV_TEST_SEED", 1))  # of all randomized tests


@functools.cache
def _sanitizer_of(binary):
    with open(binary, "rb") as file:
        found = re.search(rb"__([at]san)_init\0", file.read())
    return found[1].decode() if found else ""


class Options:
    """Set by the runner before any test starts."""

    binary = os.path.join(ROOT, "build/node/invoke-kvd")
    directory = None  # where clusters live; None: the system's temporary directory
    run_directory = None  # of this run of tests: what they share
    keep = False
    big = False

    @classmethod
    def sanitizer(cls):
        """Name of the sanitizer that the binary was built with, or an empty string."""
        return _sanitizer_of(cls.binary) if os.path.exists(cls.binary) else ""

    @classmethod
    def slowdown(cls):
        """Factor for time limits that the code itself, not its environment, has to meet."""
        return {"asan": 5, "tsan": 15}.get(cls.sanitizer(), 1)


def _is_free(port):
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("127.0.0.1", port))
            return True
        except OSError:
            return False


_reservations = []


def _reserve(port):
    """Tests that run at the same time draw their ports from the same range, and a node that is down
    has to find its port free again. So a port belongs to the process that bound this name, until the
    process ends; the kernel gives such names back by itself."""
    reservation = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    try:
        reservation.bind(f"\0invoke-kv-test-port-{port}")
    except OSError:
        reservation.close()
        return False
    _reservations.append(reservation)
    return True


def free_port():
    """A port nobody listens on, below the range that outgoing connections are given."""
    while True:
        port = random.SystemRandom().randrange(10240, 32000)
        if _reserve(port) and _is_free(port):
            return port


class Node(Server):
    def __init__(self, cluster, node_id):
        directory = os.path.join(cluster.directory, f"node-{node_id}")
        super().__init__(node_id, directory, "127.0.0.1", [free_port() for _ in range(3)])
        self.cluster = cluster
        self.data = os.path.join(directory, "data")
        self.environment = {}  # of every start, beside this process's own
        self.binary = None  # another server than the others'
        self.may_report = False  # this test provokes a report in the log
        self.unexpected_exits = []

    def __repr__(self):
        return f"node {self.id}"

    # --- the process ---------------------------------------------------------------------------

    def write_config(self, **changes):
        settings = {"cluster": self.cluster.name, "data_dir": self.data, **self.cluster.settings}
        self.write_settings({**settings, **self.settings, **changes}, self.cluster.nodes)

    def start(self, environment=None):
        assert not self.is_running(), f"{self} is running already"
        self.run(self.binary or Options.binary, {**self.environment, **(environment or {})})

    def is_running(self):
        if self.process is None:
            return False
        status = self.process.poll()
        crashed = status is not None and status < 0 and status != -signal.SIGKILL
        if crashed and not self.unexpected_exits:
            self.unexpected_exits.append(f"{self} ended by signal {-status}")
        return status is None

    def wait_exit(self, timeout_s=30):
        """Exit status of a process that ends by itself."""
        try:
            return self.process.wait(timeout_s)
        except subprocess.TimeoutExpired:
            raise AssertionError(f"{self} still runs after {timeout_s} s\n{self.log_tail()}") from None

    def stop(self, timeout_s=20):
        """SIGTERM; the node must end by itself and without complaint."""
        wait_for(lambda: not self.is_running() or self._heeds_sigterm(), f"{self} to be up", 60)
        self.process.send_signal(signal.SIGTERM)
        status = self.wait_exit(timeout_s * Options.slowdown())
        assert status == 0, f"{self} ended with status {status} on SIGTERM\n{self.log_tail()}"

    def _heeds_sigterm(self):
        """False in the moments after the start, when the signal ends any process."""
        with open(f"/proc/{self.process.pid}/status", encoding="ascii") as file:
            caught = int(re.search(r"^SigCgt:\s*(\w+)$", file.read(), re.M)[1], 16)
        return bool(caught >> (signal.SIGTERM - 1) & 1)

    def kill(self):
        self.process.kill()
        self.process.wait(10)

    def discard(self):
        if self.is_running():
            self.resume()
            if "build-coverage" in Options.binary:
                # A process saves its gcov counters only if it exits normally.
                self.process.terminate()
                with contextlib.suppress(subprocess.TimeoutExpired):
                    self.process.wait(20)
            self.kill()

    # --- what it says --------------------------------------------------------------------------

    def log_tail(self, lines=25):
        """With the reason of a crash, which stands before its long report."""
        every = self.log().splitlines()
        reasons = [line for line in every[:-lines] if re.search("fatal|assertion", line, re.I)]
        return "\n".join(f"    {self}: {line}" for line in reasons[-3:] + every[-lines:])

    def wait_for_log(self, pattern, timeout_s=30):
        return wait_for(
            lambda: re.search(pattern, self.log()), f"/{pattern}/ in the log of {self}", timeout_s
        )

    def client(self, project=None, **options):
        if project is None and self.cluster.admin_secret is not None:
            options.setdefault("credentials", ("admin", self.cluster.admin_secret))
        options.setdefault("tls", self.cluster.tls)
        options.setdefault("timeout_s", 60 if Options.sanitizer() else 15)
        return super().client(project, **options)

    def cli(self, *arguments, options=(), stdin=None, timeout_s=20):
        """Output of redis-cli, without the last line's end and without the time that it tells of slow
        replies."""
        command = ["redis-cli", "-h", "127.0.0.1", "-p", str(self.port), *options]
        if self.cluster.tls is not None:
            command += ["--tls", "--cacert", self.cluster.certificate("ca.pem")]
        command += [str(argument) for argument in arguments]
        result = subprocess.run(
            command, input=stdin, capture_output=True, text=True, timeout=timeout_s, check=False
        )
        output = re.sub(r"(?m)^\(\d+\.\d\ds\)\n", "", result.stdout + result.stderr)
        return output.rstrip("\n")

    def info(self, *section):
        with self.client() as client:
            return info_of(client, *section)

    def has_synced_log(self) -> bool:
        """Releases before 31ed8035 do not report the queue of their log in INFO."""
        return self.info("figures").get("log_queued_bytes", "0") == "0"

    def led_shards(self):
        return [number for number, shard in self.shards().items() if shard["role"] == "leader"]

    # --- what it uses --------------------------------------------------------------------------

    def cpu_seconds(self) -> float:
        with open(f"/proc/{self.process.pid}/stat", encoding="ascii") as file:
            fields = file.read().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def rss_mib(self):
        with open(f"/proc/{self.process.pid}/status", encoding="ascii") as file:
            for line in file:
                if line.startswith("RssAnon:"):  # pages of files are the kernel's to take back
                    return int(line.split()[1]) / 1024
        raise AssertionError(f"{self} has no RssAnon")

    def sockets(self):
        """Inodes of its open sockets; its own user may look only with core_dumps = yes."""
        folder = f"/proc/{self.process.pid}/fd"
        links = []
        for name in os.listdir(folder):
            try:
                links.append(os.readlink(os.path.join(folder, name)))
            except FileNotFoundError:
                pass  # closed meanwhile
        return {link[8:-1] for link in links if link.startswith("socket:[")}

    def read_databases(self):
        """As somebody with sqlite3 does who is curious; the answer is what its last reader leaves of each WAL."""
        assert self.cluster.settings.get("core_dumps") == "yes", "without core_dumps, this works only as root"
        for name in sorted(os.listdir(self.data)):
            if name.endswith(".db"):
                with contextlib.closing(sqlite3.connect(os.path.join(self.data, name))) as database:
                    database.execute("SELECT applied_index FROM meta").fetchone()
        descriptors = f"/proc/{self.process.pid}/fd"
        files = []
        for fd in os.listdir(descriptors):
            with contextlib.suppress(FileNotFoundError):  # closed meanwhile
                files.append(os.readlink(os.path.join(descriptors, fd)))
        return [file for file in files if re.search(r"\.db(-wal|-shm)? \(deleted\)$", file)]

    def segments(self):
        """Paths of the log's segment files, oldest first."""
        folder = os.path.join(self.data, "log")
        return [
            os.path.join(folder, name) for name in sorted(os.listdir(folder)) if name.endswith(".seg")
        ]


class Cluster:
    """`Cluster(3, shards=1)` makes directories and configuration; start() runs the nodes. Keyword
    arguments are configuration keys."""

    def __init__(self, n=3, name="test", **settings):
        self.name = name
        self.settings = {"shards": 8, "min_free_disk": "1MiB", **settings}
        if Options.sanitizer():
            # Nodes that are slow, on a machine that is busy, shall not give writes up for it.
            self.settings.setdefault("request_timeout_ms", 30000)
        self.n_shards = int(self.settings["shards"])
        self.directory = tempfile.mkdtemp(prefix="ikv-test-", dir=Options.directory)
        self.disks = []  # SmallDisk of nodes, which discard() removes
        self.admin_secret = None  # of the user `admin`, when clients have to authenticate
        self.tls = None  # of the harness's own clients, when they have to use it
        self.former = []  # nodes that were removed
        self.nodes = []
        for node_id in range(1, n + 1):
            self.nodes.append(Node(self, node_id))
        for node in self.nodes:
            node.write_config()

    def add_node(self):
        """One more node, which every configuration file names from now on; nothing is started, and
        nobody told."""
        node = Node(self, max(node.id for node in self.nodes + self.former) + 1)
        node.settings["join"] = "yes"
        self.nodes.append(node)
        self.write_configs()
        return node

    def drop_node(self, node):
        """Forgets a node that was taken out of the cluster, and stops it."""
        if node.is_running():
            node.stop()
        self.nodes.remove(node)
        self.former.append(node)
        self.write_configs()

    def write_configs(self):
        for node in self.nodes:
            node.write_config()

    def reload(self):
        """Running nodes read their files again."""

        def count_reloads(node):
            # Upgrade tests also run earlier releases, which use the second wording.
            log = node.log()
            return log.count("node list reloaded") + log.count("nodes read again")

        for node in self.running():
            seen = count_reloads(node)

            def reads_again(node=node, seen=seen):
                if count_reloads(node) > seen:
                    return True
                # A node that is still starting ignores the signal.
                node.process.send_signal(signal.SIGHUP)
                return False

            wait_for(reads_again, f"{node} to read its file again")

    def require_authentication(self, admin=None, service=None):
        """Before start(): auth = required, with secrets for administrators and services."""
        self.admin_secret = admin or secrets.token_hex(16)
        self.service_secret = service or secrets.token_hex(16)
        self.settings["auth"] = "required"
        for user, secret in (("admin", self.admin_secret), ("service", self.service_secret)):
            path = os.path.join(self.directory, f"{user}-secret")
            with open(os.open(path, os.O_WRONLY | os.O_CREAT, 0o600), "w", encoding="ascii") as file:
                file.write(secret + "\n")
            self.settings[f"{user}_token_file"] = path
        for node in self.nodes:
            node.write_config()

    def certificate(self, name):
        return os.path.join(self.directory, "certs", name)

    def make_certificates(self, directory=None, ids=None, cluster=None, days=None):
        """What scripts/make-certs makes, by default for the nodes of this cluster."""
        ids = ids or " ".join(str(node.id) for node in self.nodes)
        subprocess.run(
            [os.path.join(ROOT, "scripts/make-certs"), directory or self.certificate(""), cluster or self.name, ids],
            check=True,
            capture_output=True,
            env={**os.environ, **({"DAYS": str(days)} if days else {})},
        )

    def use_tls(self, clients="off", peers="off", **changes):
        """Before start(): certificates for all nodes, and what uses them."""
        self.make_certificates()
        for node in self.nodes:
            files = {"cert": f"node-{node.id}.pem", "key": f"node-{node.id}.key", "ca": "ca.pem"}
            paths = {key: self.certificate(name) for key, name in files.items()}
            if clients != "off":
                node.settings.update(tls=clients, tls_cert=paths["cert"], tls_key=paths["key"])
            if peers != "off":
                node.settings.update(peer_tls=peers, **{f"peer_tls_{key}": path for key, path in paths.items()})
            node.settings.update(changes)
            node.write_config()
        if clients == "required":
            self.tls = ssl.create_default_context(cafile=self.certificate("ca.pem"))
        return self

    def __getitem__(self, node_id):
        return next(node for node in self.nodes if node.id == node_id)

    def running(self):
        return [node for node in self.nodes if node.is_running()]

    def others(self, *excluded):
        return [node for node in self.nodes if node not in excluded]

    def start(self, timeout_s=30):
        is_first_start = all(node.process is None for node in self.nodes)
        for node in self.nodes:
            if not node.is_running():
                node.start()
        if is_first_start:
            self.wait_settled(timeout_s)
        else:
            self.wait_ready(timeout_s)
        return self

    def wait_settled(self, timeout_s: float = 30) -> None:
        """Waits until the cluster is ready and has nothing left to change by itself: its bootstrap
        has ended, and rebalancing has brought each leadership to its preferred node. Like an
        operator, it asks for the rebalancing if that node is on probation after the test's faults."""
        self.wait_ready(timeout_s)
        running = self.running()

        def is_settled() -> bool:
            for node in running:
                require("unready:starting" not in str(node.call("CLUSTER", "HEALTH")), "bootstrap")
            leaders = {number: shard["leader"] for number, shard in running[0].shards().items()}
            for number, leader in leaders.items():
                preferred = self._preferred_leader(number)
                if preferred in running and preferred.id != leader:
                    if int(preferred.info("figures").get("probation_seconds", 0)) > 0:
                        running[0].call("CLUSTER", "REBALANCE")
                    require(False, leaders)
            return self._is_ready(running)

        wait_for(is_settled, "the cluster to settle", timeout_s * Options.slowdown())

    def _preferred_leader(self, shard: int) -> Node | None:
        """With `replicas`, nodes balance the number of leaderships and prefer no particular shard."""
        if self.settings.get("replicas") or self.settings.get("rebalance") == "no":
            return None
        voters = [node for node in self.nodes if node.settings.get("role") != "reader"]
        return voters[shard % len(voters)]

    def wait_ready(self, timeout_s=30):
        """Until every running node answers and agrees with the others on a leader for each shard."""
        expected = self.running()
        try:
            wait_for(
                lambda: self._is_ready(expected), "the cluster to be ready", timeout_s * Options.slowdown()
            )
        except AssertionError as error:
            raise AssertionError(f"{error}\n{self.log_tails()}") from None

    def _is_ready(self, expected):
        running = self.running()
        if running != expected:
            raise Hopeless(f"running are {running} of {expected}")
        views = {node.id: node.shards() for node in running}
        return why_without_leader(views, self._count_shards(views.values())) is None

    def leader_of(self, project="default", timeout_s=30):
        """The node that leads the project's shard, in the eyes of itself and of a majority."""
        shard = shard_of(project, self.n_shards)

        def find():
            votes = {}
            for node in self.running():
                try:
                    view = node.shards()[shard]
                except Exception:  # noqa: BLE001 - a node that is going down has no say
                    continue
                votes.setdefault(view["leader"], []).append((node.id, view["role"]))
            for leader, voters in votes.items():
                if leader and (leader, "leader") in voters and 2 * len(voters) > len(self.nodes):
                    return self[leader]
            return None

        return wait_for(find, f"a leader of shard {shard}", timeout_s * Options.slowdown())

    def wait_commits(self, n: int) -> None:
        """Waits until a load has committed n more entries in all shards together."""
        node = self.running()[0]

        def committed() -> int:
            return sum(shard["commit"] for shard in node.shards().values())

        goal = committed() + n
        wait_for(lambda: committed() >= goal, f"{n} more entries", 60 * Options.slowdown())

    def wait_newest_level(self):
        """Waits until an upgrade is finalized."""

        def is_newest():
            replies = [node.call("CLUSTER", "LEVEL") for node in self.running()]
            return all(reply[1] == reply[3] for reply in replies)

        wait_for(is_newest, "the newest feature level", 30 * Options.slowdown())

    def wait_caught_up(self, timeout_s=60):
        """Waits until every running node has applied and synced what its shards' leaders have committed."""
        wait_for(self._is_caught_up, "all nodes to catch up", timeout_s * Options.slowdown(), 0.1)

    def _is_caught_up(self):
        views = [node.shards() for node in self.running()]
        # A replica can apply a committed entry before its own log has it, and would lose it in a kill.
        is_applied = why_behind(views, self._count_shards(views)) is None
        return is_applied and all(node.has_synced_log() for node in self.running())

    def _count_shards(self, views):
        """With those that came from splits."""
        return max([self.n_shards, *map(len, views)])

    def log_tails(self, lines=25):
        return "\n".join(node.log_tail(lines) for node in self.nodes)

    def complaints(self):
        """What no test may leave behind: reports in the logs, processes that ended by themselves."""
        found = []
        for node in self.nodes + self.former:
            node.is_running()
            if not node.may_report:
                found += node.unexpected_exits
                found += [f"{node}: {line}" for line in node.reports()]
        return found

    def discard(self):
        for node in self.nodes + self.former:
            node.discard()
        # Only now: a node that loses its disk takes its files for lost, and ends.
        while self.disks:
            self.disks.pop().remove()
        if not Options.keep:
            shutil.rmtree(self.directory, ignore_errors=True)


def run_server(*arguments, timeout_s=20, environment=None):
    """Runs the server to its end: (status, stdout, stderr)."""
    result = subprocess.run(
        [Options.binary, *arguments],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        errors="replace",
        timeout=timeout_s * Options.slowdown(),
        env={**os.environ, **(environment or {})},
        check=False,
    )
    return result.returncode, result.stdout, result.stderr


class Stopwatch:
    def __init__(self):
        self.started = time.monotonic()

    def seconds(self):
        return time.monotonic() - self.started
