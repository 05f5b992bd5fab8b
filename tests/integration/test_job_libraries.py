"""BullMQ, Sidekiq and Celery use project tokens during faults, and every acknowledged job must run.

Each program in tests/jobs adds a job for each number on its input, and prints "added NUMBER" and
"ran NUMBER". JOBS_RATE sets the jobs per second and library, and JOBS_ROUNDS the number of kills
and partitions."""

import contextlib
import itertools
import os
import shutil
import signal
import socket
import subprocess
import threading
import time

from harness.case import ClusterTest, big, quick
from harness.cluster import ROOT
from harness.nodejs import Package
from harness.partition import PeerProxies
from harness.wait import require, wait_for
from test_blocking import has_replica, project_info
from test_splits import ask_for_split

RATE = int(os.environ.get("JOBS_RATE", 50))
ROUNDS = int(os.environ.get("JOBS_ROUNDS", 3))
PACKAGE = Package(os.path.join(ROOT, "tests/jobs"), node_minimum=18)
PROGRAMS = {
    "bullmq": ["node", "bullmq_app.mjs"],
    "sidekiq": ["sidekiq", "-r", "./sidekiq_app.rb", "-c", "5"],
    "celery": ["/usr/bin/python3", "celery_app.py"],
}


def spawn(function, *arguments):
    thread = threading.Thread(target=function, args=arguments, daemon=True)
    thread.start()
    return thread


class Balancer:
    """Forwards each connection to the next node that accepts it. A sticky balancer stays with
    that node until it refuses a connection."""

    def __init__(self, nodes, is_sticky):
        self.is_sticky, self.latest = is_sticky, nodes[0]
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        spawn(self.accept, nodes)

    def close(self):
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()

    def accept(self, nodes):
        with contextlib.suppress(OSError):
            for first in itertools.cycle(range(len(nodes))):
                spawn(self.serve, self.listener.accept()[0], nodes[first:] + nodes[:first])

    def serve(self, client, nodes):
        with client:
            for node in [self.latest, *nodes] if self.is_sticky else nodes:
                address = (node.host, node.port)
                with contextlib.suppress(OSError), socket.create_connection(address) as server:
                    self.latest = node
                    replies = spawn(self.copy, server, client)
                    self.copy(client, server)
                    replies.join()
                    return

    def copy(self, source, target):
        with contextlib.suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(65536):
                target.sendall(data)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_WR)


class Application:
    def __init__(self, name, url):
        self.name, self.added, self.runs, self.messages = name, [], [], []
        self.requested = 0
        self.stopping = threading.Event()
        self.process = subprocess.Popen(
            PROGRAMS[name], cwd=PACKAGE.directory, env={**os.environ, "REDIS_URL": url},
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
            text=True, bufsize=1, start_new_session=True,
        )  # fmt: skip
        self.threads = [spawn(self.request), spawn(self.listen)]

    def close(self):
        self.stopping.set()
        os.killpg(self.process.pid, signal.SIGKILL)
        for thread in self.threads:
            thread.join()
        self.process.communicate()

    def last_run(self):
        return self.runs[-1][0] if self.runs else 0

    def interval(self):
        """A slow machine must be able to catch up. Requests never stop, because adds can fail."""
        return 1 / RATE if self.requested - self.last_run() < 5 * RATE else 1

    def request(self):
        with contextlib.suppress(BrokenPipeError):
            while not self.stopping.wait(self.interval()):
                self.requested += 1
                self.process.stdin.write(f"{self.requested}\n")

    def listen(self):
        for line in self.process.stdout:
            match line.split():
                case ["added", number]:
                    self.added.append(int(number))
                case ["ran", number]:
                    self.runs.append((int(number), time.monotonic()))
                case _:
                    self.messages.append(line)

    def wait_progress(self):
        goal = self.requested + RATE

        def has_progressed():
            counts = (f"{self.requested} requested, {len(self.added)} added, {len(self.runs)} ran; "
                      f"the last was {self.last_run()}, and the goal is {goal}\n")
            require(self.last_run() > goal, counts + "".join(self.messages[-15:]))
            return True

        wait_for(has_progressed, f"{self.name} to run new jobs", 120)

    def longest_pause(self, since):
        times = [since] + [at for _, at in self.runs if at > since]
        return max(later - earlier for earlier, later in itertools.pairwise(times))

    def has_run_all(self):
        missing = set(self.added) - {number for number, _ in self.runs}
        require(not missing, f"{len(missing)} jobs never ran, such as {sorted(missing)[:10]}")
        return True


class JobLibrariesTest(ClusterTest):
    @quick
    def test_the_lock_file_names_no_registry(self):
        PACKAGE.check_lock(self)

    def start_application(self, name):
        token = self.cluster[1].call("PROJECT", "CREATE", name, "TOKEN", "READWRITE").decode()
        self.cluster[1].call("PROJECT", "SET-QUOTA", name, 1 << 30)
        nodes = self.cluster.nodes if name == "bullmq" else self.gateways
        balancer = Balancer(nodes, is_sticky=name == "celery")  # See docs/job-queues.md.
        self.addCleanup(balancer.close)
        application = Application(name, f"redis://{name}:{token}@127.0.0.1:{balancer.port}/0")
        self.addCleanup(application.close)
        return application

    def wait_progress(self):
        for application in self.applications:
            application.wait_progress()

    def kill_leader(self):
        leader = self.cluster.leader_of()
        leader.kill()
        self.wait_progress()
        leader.start()

    def partition_leader(self):
        self.proxies.separate([self.cluster.leader_of()])
        time.sleep(12)
        self.proxies.separate([])

    def split(self):
        for name in ("bullmq", "sidekiq"):
            child = ask_for_split(self.cluster[1], "ISOLATE", name)
            wait_for(lambda: project_info(self.cluster[1], name)["shard"] == child, "the split", 90)

    def move(self):
        node = self.cluster[project_info(self.cluster[1], "bullmq")["leader"]]
        other = self.cluster.others(node)[0]
        wait_for(lambda: other.call("CLUSTER", "DRAIN", node.id), "the drain")
        wait_for(lambda: not any(has_replica(node, shard) for shard in (1, 2)), "the move", 120)

    def rolling_restart(self):
        for node in self.cluster.nodes:
            node.stop()
            node.start()
            self.cluster.wait_ready()
            self.wait_progress()

    def run_fault(self, fault):
        """Returns the longest time in which a library ran no job."""
        since = time.monotonic()
        fault()
        self.cluster.wait_ready()
        self.wait_progress()
        pauses = {each.name: round(each.longest_pause(since), 1) for each in self.applications}
        self.report(f"{fault.__name__}: pauses in seconds: {pauses}")
        return max(pauses.values())

    @big
    def test_no_job_is_lost(self):
        self.assertTrue(shutil.which("sidekiq"), "run scripts/install-deps --jobs")
        PACKAGE.install()
        self.cluster = self.make_cluster(5, shards=1, replicas=3)
        self.cluster.require_authentication()
        self.proxies = PeerProxies(self.cluster)
        self.addCleanup(self.proxies.close)
        nodes = self.cluster.start().nodes
        wait_for(lambda: sum(has_replica(node, 0) for node in nodes) == 3, "the placement")
        # A crash of a BRPOP client's own node can lose a reply, so those nodes are never killed.
        self.gateways = [node for node in nodes if not has_replica(node, 0)]
        self.applications = [self.start_application(name) for name in PROGRAMS]
        self.wait_progress()
        pause = max(self.run_fault(self.kill_leader) for _ in range(ROUNDS))
        partitions = [self.partition_leader] * ROUNDS
        for fault in (*partitions, self.split, self.move, self.rolling_restart):
            self.run_fault(fault)
        for each in self.applications:
            each.stopping.set()
        for each in self.applications:
            wait_for(each.has_run_all, f"the jobs of {each.name}", 180)
            repeats = len(each.runs) - len(dict(each.runs))
            self.report(f"{each.name}: {len(each.added)} jobs, none lost, {repeats} repeated runs")
        self.assertLess(pause, 3)
