"""A rolling upgrade from the previous release, while clients use all types, scripts and blocking
pops. Each write must succeed, and take effect exactly once."""

import random
import threading
from concurrent.futures import ThreadPoolExecutor

from harness.case import ClusterTest, big
from harness.fixtures.releases import release_before
from harness.resp import projects_of_shards
from harness.wait import wait_for
from lifecycle import PATIENCE_S, checks, operations

SHARDS = 3
TURNS_PER_PHASE = 300
PADDING = b"." * 200  # Each collection grows to many pages.
PRODUCE = """
redis.call('rpush', 'jobs', ARGV[1])
redis.call('zadd', 'delayed', 1, ARGV[1])
return redis.call('hincrby', 'totals', 'scripts', 1)
"""


def member_of(turn):
    return b"%d" % turn + PADDING


class Application:
    """Like a load balancer, `use_nodes` lets the requests in flight finish first."""

    def __init__(self, test, project, nodes):
        self.test, self.project, self.nodes = test, project, list(nodes)
        self.turns = 0
        self.paused = threading.Lock()

    def use_nodes(self, nodes):
        with self.paused:
            self.nodes = list(nodes)

    def connect(self):
        return random.choice(self.nodes).client(self.project, timeout_s=120)

    def run(self, stopping):
        while not stopping.wait(0.001):
            with self.paused, self.connect() as producer, self.connect() as worker:
                for _ in range(10):
                    self.take_turn(producer, worker, self.turns + 1)
                    self.turns += 1

    def take_turn(self, producer, worker, turn):
        member, entry = member_of(turn), b"%d-0" % turn
        worker.send("BLPOP", "jobs", 0)
        worker.send("BZPOPMIN", "delayed", 0)
        worker.send("XREAD", "BLOCK", 0, "STREAMS", "stream", turn - 1)
        expected = {
            ("INCR", "string"): turn,
            ("HSET", "hash", member, turn): 1,
            ("MULTI",): "OK",
            ("RPUSH", "list", member): "QUEUED",
            ("SADD", "set", member): "QUEUED",
            ("EXEC",): [turn, 1],
            ("EVAL", PRODUCE, 0, member): turn,
            ("ZADD", "zset", turn, member): 1,
            ("XADD", "stream", entry, "field", member): entry,
        }
        self.test.assertEqual(producer.pipeline(list(expected)), list(expected.values()))
        producer.call("QADD", "queue", member)
        self.test.assertEqual(worker.read(), [b"jobs", member])
        self.test.assertEqual(worker.read(), [b"delayed", member, b"1"])
        self.test.assertEqual(worker.read(), [[b"stream", [[entry, [b"field", member]]]]])
        _, (job,) = worker.call("BQTAKE", "queue", 0, "LEASE", 3600000)
        self.test.assertIn(member, job)

    def check(self):
        members = [member_of(turn + 1) for turn in range(self.turns)]
        with self.connect() as client:
            self.test.assertEqual(client.call("LRANGE", "list", 0, -1), members)
            self.test.assertEqual(client.call("ZRANGE", "zset", 0, -1), members)
            self.test.assertCountEqual(client.call("SMEMBERS", "set"), members)
            self.test.assertCountEqual(client.call("HKEYS", "hash"), members)
            self.test.assertEqual(client.call("XLEN", "stream"), self.turns)
            self.test.assertEqual(client.call("EXISTS", "jobs", "delayed"), 0)


class UpgradeUnderLoadTest(ClusterTest):
    def use_nodes(self, nodes):
        for application in self.running:
            application.use_nodes(nodes)

    def wait_for_turns(self):
        goals = {each: each.turns + TURNS_PER_PHASE for each in self.running}
        wait_for(
            lambda: all(run.done() or one.turns > goals[one] for one, run in self.running.items()),
            "the applications to make progress",
            PATIENCE_S,
        )
        for run in self.running.values():
            if run.done():
                run.result()

    def upgrade(self, cluster):
        self.wait_for_turns()
        for node in random.sample(cluster.nodes, 3):
            with operations.stopped(cluster, node, self):
                node.binary = None
                self.wait_for_turns()
            self.wait_for_turns()
        with cluster[1].client() as waiter:
            waiter.send("BLPOP", "idle", 0)
            operations.finalize_upgrade(cluster)
            self.wait_for_turns()
            cluster[2].call("RPUSH", "idle", "job")
            self.assertEqual(waiter.read(), [b"idle", b"job"])

    @big
    def test_no_request_fails_and_no_write_is_lost(self):
        cluster = self.make_cluster(3, shards=SHARDS)
        for node in cluster.nodes:
            node.binary = release_before()
        cluster.start().wait_newest_level()
        loads = [Application(self, name, cluster.nodes) for name in projects_of_shards(SHARDS)]
        stopping = threading.Event()
        with ThreadPoolExecutor(SHARDS) as pool:
            self.running = {each: pool.submit(each.run, stopping) for each in loads}
            try:
                self.upgrade(cluster)
            finally:
                stopping.set()
        cluster.wait_caught_up()
        checks.check_contents(cluster, [])
        checks.stop_and_verify(cluster)
        cluster.start()
        for application, run in self.running.items():
            run.result()
            application.check()
