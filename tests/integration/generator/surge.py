"""Sends a costly request to all shards at once, through followers, while a node catches up."""

import collections
import random
import shlex
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from generator.bystanders import TRANSIENT, Bystanders, logins_in_progress
from generator.request import Request
from generator.watchdog import STALL_S, Fault, WatchedClient, check_memory
from harness.disk import DiskFaults
from harness.resp import Client, ConnectionLost, ReplyError, shards_of

QUOTA = 384 << 20  # limits the disk space of a run


def known_requests(setup):
    """Each of these fills another consumer of memory."""
    grow = f"SETBIT b# {8 * setup.max_value - 1} 1"
    within_budget = setup.budget // setup.max_value - 1
    return [
        Request("string", (grow,), within_budget, "multi"),
        Request("string", (f"SET v# <{setup.max_value}*x>",), 4),
        Request("string-huge", ("MGET k k k",), 2),
        Request("string", (grow,), 4 * within_budget, "multi"),
        Request("string-huge", ("COPY k c# REPLACE",), 8),
        Request("string", (grow,), 3, "script"),
        Request("string-huge", ("GET k", "APPEND a x"), 3, "multi"),
        Request("string-huge", ("MGET k k k",), 1, "http"),
        Request("string", ("MSET {300000:m# 1}",)),
        Request("list-wide", ("LRANGE k 0 -1", "LPOP k 28")),
        Request("set-wide", ("SUNION k k2", "SUNIONSTORE c k k2")),
        Request("keys-wide", ("KEYS *", "KEYS x*")),
    ]


def copying_requests(setup):
    """Each of these copies stored values without the memory permit."""
    return [
        Request("string-huge", ("BITOP AND d k k",)),
        # A write that purges an expired key cannot be postponed, so it waits with its copies.
        Request("string-huge", ("SET d x PX 1", "GETBIT k 0", "BITOP AND d k k")),
        # A job that waits to copy a large value keeps the results of its earlier reads.
        Request("string-huge", (f"GETRANGE k 0 {setup.max_value // 16}",) * 7 + ("GET k",)),
        # The first volley creates the values, and the second one loads them.
        Request("string", (f"SETBIT b# {8 * setup.max_value - 1} 1",), 2, "multi"),
    ]


def crowded_requests(setup):
    """Each of these makes a node hold a large value for every project."""
    # A command cannot contain spaces. The search keeps a sandbox busy for a while.
    slow_read = "return(redis.call('STRLEN',KEYS[1])+(('x'):rep(5000):find('.-y')or(0)))"
    return [
        Request("string-huge", (f"EVAL {slow_read} 1 k",)),
        Request("string-huge", (f"EVAL_RO {slow_read} 1 k",)),
        Request("string", (f"SETBIT b# {8 * setup.max_value - 1} 1",), 1, "script"),
        Request("string-huge", ("GET k",), 2, "script"),
        Request("string-huge", ("GET k",), 2),
        Request("string-huge", ("GETEX k PERSIST",), 1, "once"),
        Request("string-huge", ("COPY k c# REPLACE",)),
        *copying_requests(setup),
    ]


class Surge:
    def __init__(self, target, seed, report, max_wait_s=STALL_S, projects_per_shard=1):
        self.target = target
        self.hanging = None  # the DiskFaults of the node whose disk hangs
        self.watchdog = target.watchdog
        self.rng = random.Random(seed)
        self.report = report
        shards = range(target.setup.n_shards)
        self.projects = [
            target.create_project(f"surge{each or ''}", n, "QUOTA", QUOTA)
            for each in range(projects_per_shard)
            for n in shards
        ]
        self.others = [target.create_project("bystander", n) for n in shards]
        self.bystanders = Bystanders(self.watchdog, self.others, max_wait_s)
        self.encoding = threading.Lock()
        self.pool = ThreadPoolExecutor(len(self.projects))

    def close(self):
        self.bystanders.stopping.set()
        self.pool.shutdown(wait=False)

    def run(self, request, disk_hangs=False):
        """A node is down for the first volley, or cannot store it, and applies it during the
        second. Returns the results."""
        began = time.monotonic()
        self.peak_mib = 0
        absent = self.rng.choice(self.target.cluster.nodes)
        try:
            self.wait(self.start_in_all_shards(self.load, self.target.datasets[request.data]))
            self.settle()
            self.stop_node(absent)
            if disk_hangs:
                self.restart_with_hanging_disk(absent)
            results = self.volley(request)
            results += self.volley(request, absent)
            self.settle()
        except (Fault, OSError, ReplyError) as error:
            cause = self.target.cause_of(error)
            replay = f"REQUEST={shlex.quote(str(request))}" + " REQUEST_DISK_HANGS=1" * disk_hangs
            raise Fault(f"{cause}\n      {replay}") from error
        seconds = time.monotonic() - began
        self.report(f"{seconds:4.0f} s {self.peak_mib:4.0f} MiB {request} {dict(results)}")
        return results

    # --- the main thread ---

    def stop_node(self, node):
        self.watchdog.nodes = self.target.cluster.others(node)
        self.target.clients.pop(node).close()
        node.kill()

    def restart_with_hanging_disk(self, node):
        others = self.watchdog.nodes
        # Each node needs its own trigger, because it keeps its environment after this surge.
        faults = DiskFaults(tempfile.mkdtemp(dir=self.target.cluster.directory))
        self.target.start_node(node, faults.environment())
        self.watchdog.nodes = self.target.cluster.nodes
        self.settle()
        self.watchdog.nodes = others
        self.target.clients.pop(node).close()
        self.hanging = faults
        faults.hang()

    def bring_back(self, node):
        if self.hanging is not None:
            self.hanging.resume()
            self.hanging = None
        else:
            self.target.start_node(node)
        self.watchdog.nodes = self.target.cluster.nodes

    def volley(self, request, returning=None):
        with logins_in_progress(self.watchdog.nodes, self.others):
            futures = self.start_in_all_shards(self.send, request)
            if returning is not None:
                self.bring_back(returning)
            return collections.Counter(self.wait(futures))

    def start_in_all_shards(self, work, argument):
        nodes = self.watchdog.nodes
        leaders = self.until(self.find_leaders) * (len(self.projects) // len(self.others))
        followers = [self.rng.choice([x for x in nodes if x.id != each]) for each in leaders]
        return [self.pool.submit(work, *pair, argument) for pair in zip(followers, self.projects)]

    def wait(self, futures):
        self.until(lambda: all(future.done() for future in futures))
        return [future.result() for future in futures]

    def until(self, condition):
        self.watchdog.begin(stall_s=STALL_S * len(self.projects) // 2)
        while not (result := condition()):
            self.watchdog.select(timeout_s=0.1)
            self.bystanders.check()
            used_mib = check_memory(self.target.cluster.nodes, self.target.setup.limit)
            self.peak_mib = max(self.peak_mib, used_mib)
        return result

    def find_leaders(self):
        nodes = self.watchdog.nodes
        leaders = [shard["leader"] for shard in shards_of(self.target.clients[nodes[0]]).values()]
        return leaders if set(leaders) <= {node.id for node in nodes} else None

    def connect(self):
        try:
            for node in set(self.watchdog.nodes) - set(self.target.clients):
                self.target.clients[node] = WatchedClient(node, self.watchdog)
        except ConnectionLost as error:
            if not isinstance(error.__cause__, ConnectionRefusedError):
                raise
            return False  # The restarted node is not listening yet.
        return True

    def indexes(self, choose, name):
        """A long surge can split a shard. A node that does not know the child yet has index 0."""
        views = [shards_of(client) for client in self.target.clients.values()]
        return [
            choose(view[shard][name] if shard in view else 0 for view in views)
            for shard in max(views, key=len)
        ]

    def settle(self):
        """Every replica must catch up, and every other project must be served again."""
        began = time.monotonic()
        self.until(self.connect)
        committed = self.indexes(max, "commit")
        self.until(lambda: all(map(int.__ge__, self.indexes(min, "applied"), committed)))
        self.until(lambda: min(self.bystanders.served.values()) > began)

    # --- one thread per project ---

    def call(self, node, project, *words):
        """A node that lacks memory may refuse a command, or close its connection."""
        login = project.name, project.token
        while not self.bystanders.stopping.is_set():
            try:
                with Client(node.port, timeout_s=STALL_S, credentials=login) as client:
                    return client.call(*words)
            except (OSError, ReplyError) as error:
                code = getattr(error, "code", "BUSY")
                if code == "UNCERTAIN":  # A dataset need not be exact.
                    break
                if code not in TRANSIENT:
                    raise
            time.sleep(0.2)
        return None

    def load(self, node, project, dataset):
        self.call(node, project, "FLUSHALL")
        for command in dataset.commands():
            self.call(node, project, *command)

    def send(self, node, project, request):
        session = self.call(node, project, "ONCE", "OPEN") if "once" in request.mode else None
        with self.encoding:
            data = request.encode(project.name, project.token, session or 0)
        return self.target.exchange(node, request, data).error.split(" ")[0] or "OK"
