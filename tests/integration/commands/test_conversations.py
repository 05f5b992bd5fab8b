"""What commands answer: tests/conversations with a cluster, Redis and the in-memory kv."""

import glob
import os
import tempfile
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

from harness import walls
from harness.case import ClusterTest, asan, quick
from harness.cluster import ROOT
from harness.conversations import SECRETS, Placement, check, started
from harness.partition import PeerProxies
from harness.redis_server import Redis
from harness.resp import project_in_shard, shard_of
from harness.wait import wait_for

MEMORY = os.path.join(ROOT, "client/nodejs/test/lib/memory-server.mjs")
PLACED = sorted(glob.glob(os.path.join(ROOT, "tests/conversations/placed/*.txt")))


class ConversationTest(ClusterTest):
    @quick
    @asan
    def test_with_leader_and_follower(self):
        cluster = self.start_cluster(shards=1, request_timeout_ms=30000)
        leader = cluster.leader_of()
        self.assertEqual(check("cluster", leader.port, 2), [])
        self.assertEqual(check("cluster", cluster.others(leader)[0].port, 3), [])

    @quick
    def test_where_clients_must_authenticate(self):
        cluster = self.make_cluster(1, shards=1)
        cluster.require_authentication(**SECRETS)
        cluster.start()
        self.assertEqual(check("secured", cluster[1].port, 2), [])

    @quick
    def test_with_redis(self):
        """What is said of Redis's commands is what Redis answers."""
        with tempfile.TemporaryDirectory(prefix="ikv-redis-") as self.folder:
            # An absolute date freezes Redis's wall clock, so its TTL replies are exact.
            clock = os.path.join(self.folder, "wall-clock")
            walls.write(clock, "2025-01-01 00:00:00")
            environment = walls.environment(clock)
            # libfaketime and jemalloc call each other while they initialize, so use glibc's malloc.
            environment["LD_PRELOAD"] += " libc.so.6"
            with mock.patch.dict(os.environ, environment):
                port = Redis(self).port
            self.assertEqual(check("redis", port, 2) + check("redis", port, 3), [])

    @quick
    def test_with_the_in_memory_kv(self):
        with started("node", MEMORY) as (port, clock):
            self.assertEqual(check("memory", port, 2, clock), [])


class PlacementTest(ClusterTest):
    """Several connections get the replies of Redis, whichever nodes they reach."""

    @quick
    def test_with_redis(self):
        self.folder = self.enterContext(tempfile.TemporaryDirectory(prefix="ikv-redis-"))
        port = Redis(self).port
        for protocol in (2, 3):
            self.assertEqual(check("redis", port, protocol, paths=PLACED), [])

    @asan
    def test_with_each_placement(self):
        cluster = self.make_cluster(4, shards=2, replicas=3, request_timeout_ms=60000)
        proxies = PeerProxies(cluster)
        self.addCleanup(proxies.close)
        cluster.start().wait_newest_level()
        project = project_in_shard(1, 2)

        def without_replica():
            slots = cluster[1].call("CLUSTER", "SLOTS", project=project)
            ports = {address[1] for entry in slots for address in entry[2:]}
            return len(ports) == 3 and next(n for n in cluster.nodes if n.port not in ports)

        remote = wait_for(without_replica, "the shard to have three replicas")
        leader = cluster.leader_of(project)
        lagging = cluster.others(leader, remote)[0]
        proxies.delay(lagging, 0.01)
        placements = {
            "leader": [leader],
            "lagging follower": [lagging],
            "no replica": [remote],
            "first at the lagging follower": [lagging, leader, remote],
            "first at the leader": [leader, remote, lagging],
            "first without a replica": [remote, lagging, leader],
        }

        def run(name, protocol):
            ports = [node.port for node in placements[name]]
            placement = Placement(ports, lambda project: shard_of(project, 2) == 1)
            problems = check("cluster", placement, protocol, paths=PLACED)
            return [f"{name}: {text}" for text in problems]

        with ThreadPoolExecutor(2 * len(placements)) as pool:
            runs = [pool.submit(run, name, protocol) for name in placements for protocol in (2, 3)]
        problems = [text for each in runs for text in each.result()]
        self.assertEqual(len(problems), 0, "\n".join(problems))
