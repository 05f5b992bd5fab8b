"""CLIENT TRACKING on real nodes. A paused node may invalidate more than it has to, so the exact
pushes are checked in tests/sim/scenarios/tracking.c."""

import contextlib
import itertools
import json
import random
import signal
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

from harness.case import ClusterTest, asan, big, quick
from harness.cli import OK, UNREACHABLE
from harness.cluster import Options
from harness.fixtures.collection_tools import ToolsTest
from harness.fixtures.migration import ImportTest
from harness.fixtures.npm_clients import PACKAGE
from harness.fixtures.splits import ask_for_split
from harness.partition import PeerProxies
from harness.resp import ConnectionLost, ReplyError
from harness.wait import wait_for

BOUND_S = 5


class Cache:
    """A connection that keeps what it has read until the server invalidates it."""

    def __init__(self, test, node, *options, **login):
        self.client = node.client(protocol=3, **login)
        test.addCleanup(self.client.close)
        self.keys, self.named = set(), set()
        self.call("CLIENT", "TRACKING", "ON", *options)

    def call(self, *command):
        self.client.send(*command)
        while isinstance(reply := self.client.read(), list) and reply[:1] == [b"invalidate"]:
            names = {name.decode() for name in reply[1] or ()}
            self.named |= names
            self.keys -= names or self.keys
        return reply

    def held(self):
        self.call("PING")
        return self.keys

    def read(self, *keys, command=("MGET",)):
        self.call(*command, *keys)
        self.keys.update(keys)

    def hold(self, key, **how):
        wait_for(lambda: self.read(key, **how) or key in self.held(), f"{key} to stay cached")

    def wait_empty(self):
        wait_for(lambda: not self.held(), "the invalidation")


class TrackingTest(ClusterTest):
    def start_shop(self, **settings):
        cluster = self.make_cluster(1, shards=1, **settings)
        cluster.require_authentication()
        self.node = cluster.start()[1]
        self.admin = self.node.client()
        self.addCleanup(self.admin.close)
        self.admin.pipeline([("PROJECT", "CREATE", "shop"), ("PROJECT", "USE", "shop")])

    def login(self, access="READONLY"):
        return "shop", self.admin.call("PROJECT", "TOKEN", "ADD", "shop", access)

    @quick
    @asan
    def test_modes_and_protocols(self):
        node = self.start_cluster(1, shards=1)[1]
        cache = Cache(self, node, "OPTIN", "NOLOOP")
        cache.call("CLIENT", "CACHING", "YES")
        flags = [b"on", b"optin", b"caching-yes", b"noloop"]
        self.assertEqual(cache.call("CLIENT", "TRACKINGINFO")[b"flags"], flags)
        self.assertEqual(cache.call("CLIENT", "GETREDIR"), 0)
        for refused in ("HELLO 2", "CLIENT TRACKING ON OPTOUT", "CLIENT TRACKING ON BCAST"):
            self.assertRaisesRegex(ReplyError, "TRACKING OFF", cache.call, *refused.split())
        cache.call("RESET")
        self.assertRaisesRegex(ReplyError, "RESP3", cache.call, "CLIENT", "TRACKING", "ON")
        cache = Cache(self, node, "BCAST", "PREFIX", "b", "PREFIX", "a")
        more = ("CLIENT", "TRACKING", "ON", "BCAST")
        self.assertRaisesRegex(ReplyError, "overlaps", cache.call, *more, "PREFIX", "ab")
        many = (word for number in range(127) for word in ("PREFIX", f"{number}:"))
        self.assertRaisesRegex(ReplyError, "TOOBIG", cache.call, *more, *many)
        self.assertEqual(
            cache.call("CLIENT", "TRACKINGINFO"),
            {b"flags": [b"on", b"bcast"], b"redirect": 0, b"prefixes": [b"a", b"b"]},
        )

    @quick
    @asan
    def test_scripts_track_their_declared_keys(self):
        cluster = self.start_cluster(shards=1)
        for node, verb in itertools.product(cluster.nodes, ("EVAL", "EVAL_RO")):
            cache = Cache(self, node)
            # EVAL is a write. A follower that answers it before it has applied the entry cannot
            # know whether the key has changed, and invalidates it at once.
            is_certain = verb == "EVAL_RO" or node is cluster.leader_of()
            read = cache.hold if is_certain else cache.read
            read("k", command=(verb, "return redis.call('GET', KEYS[1])", 1))
            cluster[1].call("EVAL", "redis.call('INCR', 'k')", 0)
            cache.wait_empty()
            cache.hold("k")
            cache.call("EVAL", "redis.call('INCR', KEYS[1])", 1, "k")
            self.assertFalse(cache.held())

    @asan
    def test_key_names_need_access(self):
        self.start_shop()
        first = self.login()
        token_id = self.admin.call("PROJECT", "TOKEN", "LIST", "shop")[0][1]
        revoked, renewed, demoted, moved = (
            Cache(self, self.node, "BCAST", credentials=first) for _ in range(4)
        )
        renewed.call("AUTH", *self.login())
        demoted.call("AUTH", "probe", self.admin.call("CREDENTIAL", "CREATE", "probe", "MONITOR"))
        moved.call("AUTH", "b", self.admin.call("PROJECT", "CREATE", "b", "TOKEN", "READONLY"))
        self.admin.call("PROJECT", "TOKEN", "REVOKE", "shop", token_id)

        def wait_closed(cache, key):
            def is_closed():
                self.admin.call("INCR", key)
                with contextlib.suppress(ConnectionLost):
                    return cache.call("PING") != "PONG"
                return True

            wait_for(is_closed, "the connection to end")

        wait_closed(revoked, "secret")
        renewed.hold("secret")
        self.admin.call("INCR", "secret")
        renewed.wait_empty()
        self.admin.pipeline([("PROJECT", "DELETE", "shop"), ("PROJECT", "CREATE", "shop")])
        wait_closed(renewed, "successor")
        self.assertNotIn("successor", renewed.named)
        self.assertFalse(demoted.held() or moved.held())
        self.assertEqual(revoked.named | demoted.named | moved.named, set())

    @asan
    def test_a_credential_outlasts_the_project(self):
        self.start_shop()
        cache = Cache(self, self.node)
        cache.call("PROJECT", "USE", "shop")
        for _ in range(2):
            cache.hold("k")
            self.admin.call("INCR", "k")
            cache.wait_empty()
            cache.hold("k")
            self.admin.pipeline([("PROJECT", "DELETE", "shop"), ("PROJECT", "CREATE", "shop")])
            cache.wait_empty()

    @asan
    def test_keys_beyond_the_limits_are_invalidated(self):
        self.start_shop(max_memory_inflight="64MiB")
        login = self.login("READWRITE")
        for credentials, most in (({"credentials": login}, 4000), ({}, 11000)):
            cache = Cache(self, self.node, **credentials)
            cache.call("PROJECT", "USE", "shop")
            cache.hold("k")
            for first in range(0, 12000, 500):
                cache.read(*(f"{first + i:<1000}" for i in range(500)))
            self.assertLess(len(cache.held()), most)
            self.assertIsNone(self.node.call("BLPOP", "list", 0.001, credentials=login))
            words = [word for key in ("k", *cache.keys) for word in (key, "")]
            for first in range(0, len(words), 1000):
                self.admin.call("MSET", *words[first : first + 1000])
            cache.wait_empty()
        cache.read(*map(str, range(10001)))
        self.assertFalse(cache.held())

    @asan
    def test_a_broadcast_client_that_does_not_read(self):
        self.start_shop(feed_history="1MiB")
        cache = Cache(self, self.node, "BCAST", credentials=self.login())
        cache.hold("k")
        for key in ["x" * 60000] * 300 + ["k"] + ["x" * 60000] * 100:
            self.admin.call("SET", key, 1)
        fields = self.admin.call("CLIENT", "LIST").split()
        self.assertLess(max(int(f[5:]) for f in fields if f.startswith(b"omem=")), 256 * 1024)
        cache.wait_empty()
        cache.hold("k")

    @asan
    def test_redirect_stays_in_its_project(self):
        self.start_shop()
        outdated = self.enterContext(self.node.client(credentials=self.login()))
        self.admin.pipeline([("PROJECT", "DELETE", "shop"), ("PROJECT", "CREATE", "shop")])
        other = ("other", self.admin.call("PROJECT", "CREATE", "other", "TOKEN", "READWRITE"))
        stranger = self.enterContext(self.node.client(credentials=other))
        source = self.enterContext(self.node.client(credentials=self.login()))
        redirect = ("CLIENT", "TRACKING", "ON", "BCAST", "REDIRECT")
        ids = [client.call("CLIENT", "ID") for client in (outdated, stranger, self.admin)]
        for refused in (*ids, 2**62):
            self.assertRaisesRegex(ReplyError, "does not exist", source.call, *redirect, refused)
        self.assertEqual(source.call("CLIENT", "GETREDIR"), -1)
        for moves_source in (False, True):
            target = Cache(self, self.node, credentials=self.login())
            source.call(*redirect, target.call("CLIENT", "ID"))
            target.keys.add("k")
            self.admin.call("INCR", "k")
            target.wait_empty()
            (source if moves_source else target).call("AUTH", *other)
            (source if moves_source else self.admin).call("INCR", "secret")
            wait_for(
                lambda: b"broken_redirect" in source.call("CLIENT", "TRACKINGINFO")[1], "the break"
            )
            target.held()
            self.assertNotIn("secret", target.named)

    @asan
    def test_a_revocation_closes_the_target(self):
        self.start_shop()
        target = self.enterContext(self.node.client(protocol=3, credentials=self.login()))
        token_id = self.admin.call("PROJECT", "TOKEN", "LIST", "shop")[0][1]
        Cache(self, self.node, "REDIRECT", target.call("CLIENT", "ID"), credentials=self.login())
        self.admin.call("PROJECT", "TOKEN", "REVOKE", "shop", token_id)
        self.assertEqual(target.read_rest(), b"")

    @asan
    def test_a_flush_names_more_keys_than_the_output_holds(self):
        self.start_shop()
        cache = Cache(self, self.node, credentials=self.login())
        keys = {f"{number:<200}" for number in range(4000)}
        cache.read(*keys)
        cache.call("SELECT", 1)
        self.assertFalse(cache.held())
        wait_for(lambda: cache.call("PING") and cache.named == keys, "all names")

    @asan
    def test_a_target_on_another_node_that_does_not_read(self):
        cluster = self.start_cluster(shards=1, feed_history="1MiB")
        target = Cache(self, cluster[1])
        target_id = target.call("CLIENT", "ID")
        source = Cache(self, cluster[2], "BCAST", "REDIRECT", target_id)
        target.keys.add("k")
        for key in ["x" * 60000] * 150 + ["k"] + ["x" * 60000] * 30:
            source.call("SET", key, 1)
        fields = source.call("CLIENT", "LIST", "ID", target_id).split()
        self.assertLess(max(int(f[5:]) for f in fields if f.startswith(b"omem=")), 2 << 20)
        target.wait_empty()

    @quick
    def test_rueidis_gets_a_slot_map_only_on_request(self):
        self.start_shop()
        client = Cache(self, self.node, "OPTIN", credentials=self.login("READWRITE"))
        client.call("CLIENT", "SETINFO", "LIB-NAME", "rueidis")
        for command in ("SLOTS", "SHARDS"):
            self.assertRaisesRegex(ReplyError, "cluster support", client.call, "CLUSTER", command)
        self.assertIn(b"myself", client.call("CLUSTER", "NODES"))
        client.call("READONLY")
        self.assertEqual(client.call("CLUSTER", "SLOTS")[0][:2], [0, 16383])
        client.call("READWRITE")
        client.call("CONFIG", "SET", "cluster-enabled", "yes")
        self.assertEqual(client.call("CLUSTER", "SLOTS")[0][:2], [0, 16383])

    @quick
    def test_a_node_without_a_feed_refuses(self):
        with self.assertRaisesRegex(ReplyError, "feed_history"):
            Cache(self, self.start_cluster(1, shards=1, feed_history=0)[1])


class RestoreTest(ToolsTest):
    def test_a_restore_invalidates_removed_and_returning_keys(self):
        cache = Cache(self, self.node)
        tools = ("--node-config", self.node.config_path, "--program", Options.binary, "--yes")
        # A large replacement is a gap in the feed, and one of an empty project has no `clear`.
        for n_keys, added in ((1, True), (2, False), (33000, False)):
            self.client.call("MSET", *range(2 * n_keys))
            backup = self.path(f"backup-{n_keys}")
            self.run_cli("backup", backup)
            self.client.pipeline([("FLUSHDB",)] + [("SET", "added", 1)] * added)
            cache.hold("added" if added else "0")
            self.run_cli("project", "restore", backup, "default", "default", "--replace", *tools)
            cache.wait_empty()


class SourceTest(ImportTest):
    def test_an_import_follows_another_cluster_without_redirect(self):
        source = self.start_cluster(1, shards=1)[1]
        source.call("SET", "k", 1)
        words = (f"redis://127.0.0.1:{source.port}", "--notifications", "enable")
        process = self.start_import(*words)
        self.wait_until_caught_up(process)
        source.call("SET", "k", 2)
        process.send_signal(signal.SIGINT)
        self.finish(process, OK)
        self.assertEqual(self.cluster[1].call("GET", "k", project="default"), b"2")
        process = self.start_import(*words)
        self.wait_until_caught_up(process)
        source.call("FLUSHDB")
        self.assertIn("FLUSHDB", self.finish(process, UNREACHABLE)[1])


class NodeRedisTest(ClusterTest):
    """One client for each node. Only the big tests hold the nodes to the exact bound."""

    KEYS = tuple(f"k{number}" for number in range(8))

    def start(self, n_nodes, **settings):
        PACKAGE.install()
        self.cluster = self.make_cluster(n_nodes, **settings)
        self.proxies = PeerProxies(self.cluster)
        self.addCleanup(self.proxies.close)
        self.cluster.start().wait_newest_level()
        command = ["node", "cached-reads.mjs", *(str(node.port) for node in self.cluster.nodes)]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        self.process = self.enterContext(subprocess.Popen(command, cwd=PACKAGE.directory, **pipes))
        self.addCleanup(self.process.kill)
        self.values = map(str, itertools.count())
        self.longest_s = 0
        self.change(self.cluster[1])

    def caches(self):
        print(json.dumps(self.KEYS), file=self.process.stdin, flush=True)
        return json.loads(self.process.stdout.readline())

    def wait_filled(self):
        full = [dict.fromkeys(self.KEYS, self.value)] * len(self.cluster.nodes)
        wait_for(lambda: self.caches() == full, "every client to cache the keys", 60)

    def wait_current(self):
        began = time.monotonic()
        wait_for(
            lambda: all(set(cache.values()) <= {self.value} for cache in self.caches()),
            "the stale values to disappear",
        )
        self.longest_s = max(self.longest_s, time.monotonic() - began)

    def change(self, node):
        def write():
            self.value = next(self.values)
            with node.client() as client:
                return set(client.pipeline([("SET", k, self.value) for k in self.KEYS])) == {"OK"}

        for _ in range(10):
            self.caches()
            wait_for(write, "a write")
        self.wait_current()

    def kill(self, victim):
        victim.kill()
        self.change(self.cluster.others(victim)[0])
        victim.start()
        self.cluster.wait_ready()

    def partition(self, victim):
        self.proxies.separate([victim])
        self.change(self.cluster.others(victim)[0])
        self.proxies.separate([])
        self.cluster.wait_ready()

    def clear(self, node):
        wait_for(lambda: node.call("FLUSHALL"), "the clear")
        self.value = None
        self.wait_current()

    def split(self, node):
        with ThreadPoolExecutor(1) as pool:
            split = pool.submit(ask_for_split, node, "ISOLATE", "default")
            for _ in range(5):
                self.change(node)
            split.result()

    def check_bound(self):
        self.wait_filled()
        self.report(f"the longest stale value lasted {self.longest_s:.1f} s")
        self.assertLess(self.longest_s, BOUND_S)

    def test_a_failover_a_partition_and_a_clear(self):
        self.start(3, shards=1)
        for fault in (self.kill, self.partition, self.clear):
            self.wait_filled()
            fault(self.cluster.leader_of())
        self.wait_filled()

    @big
    def test_faults_of_nodes_with_and_without_a_replica(self):
        self.start(5, shards=2, replicas=3)
        kinds = (self.kill, self.partition, self.clear)
        faults = list(itertools.product(kinds, self.cluster.nodes))
        random.shuffle(faults)
        for fault, node in [*faults, (self.split, self.cluster[1]), *faults]:
            self.wait_filled()
            fault(node)
        self.check_bound()

    @big
    def test_keys_that_expire_after_many_others(self):
        self.start(3, shards=1, default_quota="1GiB")
        at_ms = int(time.time() + 90) * 1000
        # These come first, because keys that are still in the memtable would be purged at once.
        for key in self.KEYS:
            self.cluster[1].call("PEXPIREAT", key, at_ms + 1)
        with self.cluster.leader_of().client("neighbor") as client:
            for first in range(0, 3_000_000, 5000):
                if time.time() < at_ms / 1000 - 10:
                    client.pipeline([("SET", first + i, "", "PXAT", at_ms) for i in range(5000)])
            self.wait_filled()
            time.sleep(max(0, at_ms / 1000 - time.time()))
            self.value = None
            self.wait_current()
            self.report(f"{client.call('DBSIZE')} expired keys were not purged yet")
        self.check_bound()
