"""BullMQ, Sidekiq and Celery use project tokens during faults, and every acknowledged job must run.

Each program in tests/jobs adds a job for each number on its input, and prints "added NUMBER" and
"ran NUMBER". JOBS_SCALE=0.1 reduces the number of jobs and faults. JOBS_MINUTES sets the length of
the runs with a cut network and at the quota."""

import contextlib
import itertools
import os
import re
import shutil
import subprocess
import time
from pathlib import Path

from harness.case import ClusterTest, big, quick
from harness.client_network import ClientNetwork
from harness.cluster import ROOT, free_port
from harness.fixtures.blocking import has_replica, project_info
from harness.fixtures.job_libraries import PACKAGE, PROGRAMS, Application
from harness.fixtures.splits import ask_for_split
from harness.partition import PeerProxies
from harness.wait import wait_for

SCALE = float(os.environ.get("JOBS_SCALE", 1))
JOBS, KILLS, PARTITIONS = (max(1, round(n * SCALE)) for n in (50000, 50, 3))
MINUTES = float(os.environ.get("JOBS_MINUTES", 5))
RATES = {"bullmq": 5, "sidekiq": 250, "celery": 100}  # jobs per second


def haproxy_config(nodes, port):
    """Adapts the documented recipe to these nodes."""
    recipe = Path(ROOT, "packaging/haproxy.cfg").read_text().partition("    server kv1")[0]
    servers = [f"    server kv{n.id} {n.host}:{n.port} port {n.http_port}\n" for n in nodes]
    recipe = recipe.replace("maxconn 8000", "maxconn 400")
    recipe = recipe.replace("default-server check-ssl verify none", "")  # These nodes have no TLS.
    return recipe.replace("bind :7101", f"bind 127.0.0.1:{port}") + "".join(servers)


class JobLibrariesTest(ClusterTest):
    @quick
    def test_the_lock_file_names_no_registry(self):
        PACKAGE.check_lock(self)

    def start_nodes(self):
        PACKAGE.install()
        self.cluster = self.make_cluster(4, shards=1, replicas=3)
        self.cluster.require_authentication()
        self.proxies = PeerProxies(self.cluster)
        self.addCleanup(self.proxies.close)
        nodes = self.cluster.start().nodes
        wait_for(lambda: sum(has_replica(node, 0) for node in nodes) == 3, "the placement")
        self.applications, self.tokens = [], {}

    def start_haproxy(self):
        for program in ("sidekiq", "haproxy"):
            self.assertTrue(shutil.which(program), "run scripts/install-deps --jobs")
        port, path = free_port(), Path(self.cluster.directory, "haproxy.cfg")
        path.write_text(haproxy_config(self.cluster.nodes, port))
        process = subprocess.Popen(["haproxy", "-q", "-db", "-f", path])
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return port

    def start_application(self, name, project, address, job_s=0):
        node = self.cluster[1]
        token = node.call("PROJECT", "CREATE", project, "TOKEN", "READWRITE").decode()
        self.tokens[project] = token
        if name != "bullmq":
            node.call("PROJECT", "SET-LIMITS", project, "REDELIVER", "yes")
        url = f"redis://{project}:{token}@{address}/0"
        application = Application(name, url, RATES[name], job_s)
        self.addCleanup(application.close)
        self.applications.append(application)

    def wait_progress(self):
        goals = [len(each.runs) + each.rate // 5 for each in self.applications]
        for each, goal in zip(self.applications, goals):
            each.wait_for_runs(goal)

    def popping_nodes(self, project):
        with self.cluster[1].client() as client:
            client.call("AUTH", project, self.tokens[project])
            ports = re.findall(rb"laddr=\S+:(\d+) .*cmd=brpop", client.call("CLIENT", "LIST"))
        return [node for node in self.cluster.nodes if b"%d" % node.port in ports]

    def gateways(self):
        """Yields a node through which both Sidekiq and Celery pop, or else one for each."""
        celery = wait_for(lambda: self.popping_nodes("celery"), "Celery to pop")[0]
        sidekiq = wait_for(lambda: self.popping_nodes("sidekiq"), "Sidekiq to pop")
        yield celery
        if celery not in sidekiq:
            self.cluster.wait_ready(120)
            yield sidekiq[0]

    def kill(self):
        for node in self.gateways():
            node.kill()
            self.wait_progress()
            node.start()

    def partition(self):
        for node in self.gateways():
            self.proxies.separate([node])
            time.sleep(12)
            self.proxies.separate([])

    def kill_during_splits(self):
        for name in ("celery", "sidekiq"):
            child = ask_for_split(self.cluster[1], "ISOLATE", name)
            self.run_fault(self.kill)
            wait_for(lambda: project_info(self.cluster[1], name)["shard"] == child, "the split", 90)

    def kill_during_a_move(self):
        node = self.cluster[project_info(self.cluster[1], "sidekiq")["leader"]]
        other = self.cluster.others(node)[0]
        wait_for(lambda: other.call("CLUSTER", "DRAIN", node.id), "the drain")
        self.run_fault(self.kill)
        wait_for(lambda: other.call("CLUSTER", "DRAIN", node.id), "the drain to be recorded")
        wait_for(lambda: not any(has_replica(node, shard) for shard in (1, 2)), "the move", 180)

    def rolling_restart(self):
        for node in self.cluster.nodes:
            node.stop()
            node.start()
            self.cluster.wait_ready()
            self.wait_progress()

    def run_fault(self, fault):
        since = time.monotonic()
        fault()
        self.cluster.wait_ready(120)
        self.wait_progress()
        pauses = {each.name: round(each.longest_pause(since), 1) for each in self.applications}
        self.report(f"{fault.__name__}: pauses in seconds: {pauses}")

    @big
    def test_no_job_is_lost(self):
        self.start_nodes()
        address = f"127.0.0.1:{self.start_haproxy()}"
        for name in PROGRAMS:
            self.start_application(name, name, address)
        self.wait_progress()
        faults = [self.kill] * (KILLS // 2) + [self.kill_during_splits, self.kill_during_a_move]
        faults += [self.kill] * (KILLS // 2) + [self.partition] * PARTITIONS
        for fault in (*faults, self.rolling_restart):
            self.run_fault(fault)
        while sum(len(each.added) for each in self.applications if each.name != "bullmq") < JOBS:
            self.run_fault(self.kill)
        self.check_all_jobs_ran()

    def check_all_jobs_ran(self):
        for each in self.applications:
            each.stopping.set()
        for each in self.applications:
            wait_for(each.has_run_all, f"the jobs of {each.name}", 300)
            repeats = len(each.runs) - len(dict(each.runs))
            self.report(f"{each.name}: {len(each.added)} jobs, none lost, {repeats} repeated runs")

    def repeat_faults(self, *faults):
        self.wait_progress()
        end = time.monotonic() + 60 * MINUTES
        for fault in itertools.takewhile(lambda _: time.monotonic() < end, itertools.cycle(faults)):
            self.run_fault(fault)
        self.check_all_jobs_ran()

    @big
    def test_workers_lose_their_network_behind_the_proxy(self):
        self.start_nodes()
        network = ClientNetwork(self.start_haproxy())
        self.addCleanup(network.close)
        for name in PROGRAMS:
            self.start_application(name, name, network.address)

        def cut_network():
            network.cut(12)  # Sidekiq gives up on a reply after 7 s.

        self.repeat_faults(cut_network, cut_network, self.kill)

    @big
    def test_producers_keep_their_queues_at_the_quota(self):
        self.start_nodes()
        address = f"127.0.0.1:{self.start_haproxy()}"
        for name in ("sidekiq", "celery"):
            self.start_application(name, name, address, job_s=0.25)
            self.cluster[1].call("PROJECT", "SET-QUOTA", name, 12 << 10)

        def refill():
            for each in self.applications:
                each.messages.clear()
                wait_for(lambda: "QUOTA" in "".join(each.messages), f"{each.name} to fill up", 120)

        self.repeat_faults(refill, self.kill, refill, self.partition, refill, self.rolling_restart)

    @big
    def test_bullmq_on_other_nodes_resumes_within_3_seconds(self):
        self.start_nodes()
        for node in self.cluster.nodes:
            self.start_application("bullmq", f"at{node.id}", f"{node.host}:{node.port}")
        for is_partition in (True, False) * PARTITIONS:
            self.cluster.wait_ready()
            self.wait_progress()
            leader = self.cluster.leader_of()
            with leader.client() as waiter:
                waiter.call("PROJECT", "USE", f"at{leader.id}")
                waiter.send("BLPOP", "never", 0)
                since = time.monotonic()
                self.proxies.separate([leader]) if is_partition else leader.kill()
                with contextlib.suppress(OSError):
                    waiter.read_rest()
            closed = time.monotonic() - since
            time.sleep(max(0, 12 - closed))
            self.proxies.separate([]) if is_partition else leader.start()
            self.wait_progress()
            pauses = [round(each.longest_pause(since), 1) for each in self.applications]
            self.report(f"node {leader.id} closed after {closed:.1f} s; pauses by node: {pauses}")
            del pauses[leader.id - 1]
            self.assertLess(max(closed, *pauses), 3)
