"""PUBLISH, PUBSUB and TIME on real nodes. The simulator covers lagging replicas and full disks."""

import base64
import contextlib
import http.client
import itertools
import json
import os
import random
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from harness.case import ClusterTest, asan, big, quick
from harness.cluster import ROOT, Options
from harness.fixtures.addon import build as build_addon
from harness.fixtures.archive import Archiver, Archives
from harness.fixtures.splits import ask_for_split
from harness.nodejs import NodeTest, Package
from harness.partition import PeerProxies
from harness.resp import ConnectionLost, ReplyError
from harness.wait import wait_for

MIB = 1 << 20
EVENTS = "notify-keyspace-events"
PUBLISH = "return redis.call('PUBLISH', ARGV[1], ARGV[2])"


class PubSubTest(ClusterTest):
    def connect(self, node, *commands, **options):
        client = node.client(**options)
        self.addCleanup(client.close)
        for command in commands:
            client.call(*command)
        return client

    def assert_refused(self, pattern, client, *command):
        with self.assertRaisesRegex(ReplyError, pattern):
            client.call(*command)

    @quick
    @asan
    def test_messages_reach_every_node_and_stay_in_their_project(self):
        cluster = self.start_cluster(shards=1, redirect="yes", request_timeout_ms=60000)
        channel, message = b"c\0\xff\r\n", bytes(range(256)) * 1000
        exact = [self.connect(node, ("SUBSCRIBE", channel)) for node in cluster.nodes]
        patterns = [self.connect(node, ("PSUBSCRIBE", "c*"), protocol=3) for node in cluster.nodes]
        stranger = self.connect(cluster[2], ("SUBSCRIBE", channel), project="other")
        self.connect(cluster[3], ("SUBSCRIBE", "d"))
        for node in cluster.nodes:
            self.assertEqual(node.call("PUBLISH", channel, message), 6)
            for client in exact:
                self.assertEqual(client.read(), [b"message", channel, message])
            for client in patterns:
                self.assertEqual(client.read(), [b"pmessage", b"c*", channel, message])
            self.assertEqual(
                node.call("PUBSUB", "NUMSUB", channel, "d", ""), [channel, 3, b"d", 1, b"", 0]
            )
            self.assertEqual(node.call("PUBSUB", "NUMSUB"), [])
            self.assertEqual(node.call("PUBSUB", "CHANNELS"), [channel, b"d"])
            self.assertEqual(node.call("PUBSUB", "CHANNELS", "d*"), [b"d"])
            self.assertEqual(node.call("PUBSUB", "NUMPAT"), 1)
        self.connect(cluster[1], ("PUBLISH", channel, ""), project="other")
        self.assertEqual(stranger.read(), [b"message", channel, b""])
        exact[1].call("UNSUBSCRIBE")
        exact[2].close()
        wait_for(
            lambda: cluster[1].call("PUBSUB", "NUMSUB", channel)[1] == 1, "one subscriber to remain"
        )

    @quick
    @asan
    def test_only_committed_transactions_and_scripts_publish(self):
        node = self.start_cluster(1, shards=1)[1]
        subscriber = self.connect(node, ("SUBSCRIBE", "c"))
        client = self.connect(node, ("WATCH", "k"), ("MULTI",), ("PUBLISH", "c", "aborted"))
        node.call("SET", "k", 0)
        self.assertIsNone(client.call("EXEC"))
        self.assertEqual(
            client.pipeline([("MULTI",), ("PUBLISH", "c", "multi"), ("EXEC",)])[-1], [1]
        )
        session = client.call("ONCE", "OPEN")
        self.assertEqual(
            client.pipeline([("ONCE", session, 1, "PUBLISH", "c", "once")] * 2), [1, 1]
        )
        self.assert_refused("read-only", client, "EVAL_RO", PUBLISH, 0, "c", "refused")
        self.assert_refused("reserved", client, "EVAL", PUBLISH, 0, "__keyspace@0__:k", "del")
        self.assert_refused(
            "does not support", client, "EVAL", "return redis.call('GEOPOS', 'h', 'f')", 0
        )
        client.call("PROJECT", "SET-QUOTA", "default", 2)
        self.assert_refused(
            "QUOTA", client, "EVAL", "redis.call('SET', 'b', 1) " + PUBLISH, 0, "c", "refused"
        )
        self.assertEqual(
            client.call("EVAL", "#!lua flags=allow-key-locking\n" + PUBLISH, 0, "c", "script"), 1
        )
        self.assertEqual([subscriber.read()[2] for _ in range(3)], [b"multi", b"once", b"script"])

    @quick
    def test_a_script_that_conflicts_publishes_once(self):
        node = self.start_cluster(1, shards=1)[1]
        subscriber = self.connect(node, ("SUBSCRIBE", "c"))
        script = "local n = redis.call('INCR', KEYS[1]) redis.call('PUBLISH', 'c', n) return n"
        with ThreadPoolExecutor(1) as pool:
            scripts = pool.submit(lambda: [node.call("EVAL", script, 1, "n") for _ in range(20)])
            rival = self.connect(node)
            while not scripts.done():
                rival.call("INCR", "n")
        node.call("PUBLISH", "c", 0)
        self.assertEqual([int(subscriber.read()[2]) for _ in range(21)], scripts.result() + [0])

    @quick
    @asan
    def test_sharded_channels_are_a_separate_namespace(self):
        cluster = self.start_cluster(shards=1)
        client = self.connect(cluster[2], ("SUBSCRIBE", "c"), ("PSUBSCRIBE", "d*"), protocol=3)
        self.assertEqual(client.call("SSUBSCRIBE", "d"), [b"ssubscribe", b"d", 1])
        self.assertIn(b" ssub=1 ", client.call("CLIENT", "INFO"))
        self.assertEqual(cluster[3].call("PUBSUB", "SHARDNUMSUB", "c", "d"), [b"c", 0, b"d", 1])
        self.assertEqual(cluster[3].call("PUBSUB", "SHARDCHANNELS"), [b"d"])
        self.assertEqual(cluster[2].call("SPUBLISH", "c", "nobody"), 0)
        self.assertEqual(cluster[2].call("SPUBLISH", "d", "direct"), 1)
        cluster[1].call("EVAL", "redis.call('SPUBLISH', 'd', 'script') " + PUBLISH, 0, "d", "plain")
        self.assertEqual(client.read(), [b"smessage", b"d", b"direct"])
        self.assertEqual(client.read(), [b"smessage", b"d", b"script"])
        self.assertEqual(client.read(), [b"pmessage", b"d*", b"d", b"plain"])
        readonly, ioredis = ("READONLY",), ("CLIENT", "SETINFO", "LIB-NAME", "ioredis")
        for count, *commands in (
            (1, readonly), (1, ioredis), (0, readonly, ioredis),
            (1, readonly, ioredis, ("READWRITE",)),
        ):
            asking = self.connect(cluster[3], *commands)
            self.assertEqual(asking.call("PUBSUB", "NUMSUB", "c"), [b"c", count])
        self.assertEqual(client.call("SUNSUBSCRIBE"), [b"sunsubscribe", b"d", 0])

    @quick
    @asan
    def test_notification_flags_belong_to_the_project(self):
        node = self.start_cluster(1, shards=1)[1]

        def notifications(project, *commands):
            subscriber = self.connect(node, ("PSUBSCRIBE", "*"), project=project)
            writes = (("SET", "k", 1, "EX", 100), ("PUBLISH", "end", ""))
            self.connect(node, *commands, *writes, project=project)
            return [name.decode()[5:] for name in iter(lambda: subscriber.read()[2], b"end")]

        everything = ["space@0__:k", "event@0__:set", "space@0__:k", "event@0__:expire"]
        watcher = self.connect(node, ("WATCHKEYS", ""), project="a")
        for flags, expected in (
            ("", []), ("KEA", everything), ("E$", everything[1:2]),
            ("Kg", everything[2:3]), ("A", []),
        ):
            self.assertEqual(notifications("a", ("CONFIG", "SET", EVENTS, flags)), expected)
            self.assertEqual(next(e for e in iter(watcher.read, None) if e[3])[2:], [b"set", b"k"])
        self.assertEqual(notifications("b"), everything)
        self.assertEqual(node.call("PROJECT", "LIST")[1], [b"a", b"b"])
        node.call("PROJECT", "DELETE", "a")
        self.assertEqual(notifications("a"), everything)
        self.assertEqual(node.call("CONFIG", "GET", EVENTS, project="a")[1], b"g$lshzxetKE")

    def test_notification_setting_waits_for_the_feature_level_of_a_new_cluster(self):
        cluster = self.make_cluster(shards=1)
        cluster[1].start()
        wait_for(cluster[1].client, "the node to listen").close()
        writer, reader = self.connect(cluster[1]), self.connect(cluster[1], project="other")
        # The cluster cannot form without the other nodes, so this wait reaches its limit.
        self.assert_refused("NOLEADER", writer, "CONFIG", "SET", EVENTS, "KEA")
        writer.send("CONFIG", "SET", EVENTS, "Ex")
        writer.send("CONFIG", "GET", EVENTS)
        reader.send("CONFIG", "GET", EVENTS)
        cluster.start()
        self.assertEqual(writer.read(), "OK")
        self.assertEqual(writer.read()[1], b"xE")
        self.assertEqual(reader.read()[1], b"g$lshzxetKE")

    def test_100000_subscriptions_fit_but_not_beyond_the_share_of_memory(self):
        node = self.start_cluster(1, shards=1)[1]
        client = self.connect(node)
        names = [f"socket.io-request#/namespace-{number}#" for number in range(100000)]
        for half in (names[:50000], names[50000:]):
            client.send("SUBSCRIBE", *half)
            counts = [client.read()[2] for _ in half]
        self.assertEqual(counts[-1], 100000)
        self.assertEqual(node.call("PUBLISH", names[77777], "m"), 1)
        self.assertEqual(client.read(), [b"message", names[77777].encode(), b"m"])
        refused = self.connect(node)
        self.assert_refused("BUSY.*fair share", refused, "SUBSCRIBE", *names[:60000])
        self.assertEqual(refused.call("SUBSCRIBE", "c")[2], 1)
        self.connect(node, ("SUBSCRIBE", *names[:1000]), project="other")

    @quick
    def test_roles(self):
        cluster = self.make_cluster(1, shards=1)
        cluster.require_authentication()
        node = cluster.start()[1]
        node.call("PROJECT", "CREATE", "shop")
        reads, writes = (
            node.call("PROJECT", "TOKEN", "ADD", "shop", access)
            for access in ("READONLY", "READWRITE")
        )
        subscriber = self.connect(node, ("AUTH", "shop", reads), ("SUBSCRIBE", "c"))
        reader = self.connect(node, ("AUTH", "shop", reads))
        writer = self.connect(node, ("AUTH", "shop", writes))
        monitor = self.connect(
            node, ("AUTH", "probe", node.call("CREDENTIAL", "CREATE", "probe", "MONITOR"))
        )
        self.assertEqual(reader.call("PUBSUB", "NUMSUB", "c"), [b"c", 1])
        writer.call("CONFIG", "SET", EVENTS, "Egx")
        reader.call("CONFIG", "SET", EVENTS, "Ex")
        self.assert_refused("NOPERM", reader, "CONFIG", "SET", EVENTS, "KEA")
        self.assertEqual(reader.call("CONFIG", "GET", EVENTS)[1], b"gxE")
        self.assert_refused("NOPERM", monitor, "PUBSUB", "CHANNELS")
        for client in (reader, monitor):
            self.assert_refused("NOPERM", client, "PUBLISH", "c", "refused")
            self.assert_refused("NOPERM", client, "EVAL", PUBLISH, 0, "c", "refused")
        reader.pipeline([("MULTI",), ("PUBLISH", "c", "refused")])
        self.assert_refused("NOPERM", reader, "EXEC")
        writer.call("PUBLISH", "c", "allowed")
        self.assertEqual(subscriber.read()[2], b"allowed")
        node.call("PROJECT", "DELETE", "shop")
        self.assertEqual(subscriber.read(raise_errors=False).code, "NOAUTH")
        self.assert_refused("NOAUTH", reader, "PUBSUB", "CHANNELS")
        self.assert_refused("NOAUTH", writer, "PUBLISH", "c", "refused")

    @quick
    def test_limits_and_a_subscriber_that_does_not_read(self):
        node = self.start_cluster(1, shards=1, feed_history="1MiB")[1]
        largest = b"m" * (MIB // 4 - 1)
        self.assert_refused("TOOBIG.*feed_history", node, "PUBLISH", "cc", largest)
        self.assert_refused("TOOBIG.*channel", node, "EVAL", PUBLISH, 0, "c" * 70000, "m")
        self.assert_refused(
            "TOOBIG", node, "EVAL", "redis.call('PUBLISH', 'c', '') " + PUBLISH, 0, "c", largest
        )
        self.assert_refused("TOOBIG", node, "PUBSUB", "NUMSUB", *range(1025))
        _, reading = (self.connect(node, ("SUBSCRIBE", "c")) for _ in range(2))
        for _ in range(400):
            receivers = node.call("PUBLISH", "c", largest)
            self.assertEqual(reading.read()[2], largest)
            if receivers == 1:
                break
        self.assertEqual(receivers, 1)
        for first in range(0, 80, 4):
            self.connect(node, ("SUBSCRIBE", *(f"{first + i:60000}" for i in range(4))))
        self.assert_refused("TOOBIG", node, "PUBSUB", "CHANNELS")
        self.assertEqual(node.call("PUBSUB", "CHANNELS", "c*"), [b"c"])

    @quick
    def test_time_is_the_clock_of_expiry(self):
        client = self.connect(self.start_cluster(1, shards=1)[1])
        before = client.call("TIME")
        _, during, expiry = client.pipeline(
            [("MULTI",), ("SET", "k", 1, "PX", 5000), ("TIME",), ("PEXPIRETIME", "k"), ("EXEC",)]
        )[-1]
        after = client.call("EVAL", "return redis.call('TIME')", 0)
        times = [
            int(seconds) * 1000 + int(micros) // 1000 for seconds, micros in (before, during, after)
        ]
        self.assertEqual(times, sorted(times))
        self.assertEqual(times[1] + 5000, expiry)


class RestoreTest(Archives):
    def test_point_in_time_recovery_replays_writes_but_no_messages(self):
        cluster = self.start_cluster(1, shards=1)
        place = os.path.join(cluster.directory, "archive")
        cluster[1].call("CONFIG", "SET", EVENTS, "Ex")
        Archiver(self, cluster, place)
        self.wait_backups(place, 1)
        cluster[1].call("PUBLISH", "c", "old")
        cluster[1].call("EVAL", "redis.call('SET', 'k', 'v') " + PUBLISH, 0, "c", "old")
        self.wait_archived(cluster)
        node = self.restore(cluster, place, "latest")
        self.assertEqual(node.call("GET", "k"), b"v")
        with node.client() as subscriber:
            subscriber.call("PSUBSCRIBE", "*")
            node.call("SET", "k", "the restored flags disable this notification")
            node.call("PUBLISH", "c", "new")
            self.assertEqual(subscriber.read()[3], b"new")


class Traffic:
    """Publishers and subscribers that move to another node whenever their connection fails."""

    def __init__(self, nodes):
        self.nodes = nodes
        self.stopping = threading.Event()
        self.acknowledged = {b"plain": [], b"multi": [], b"script": []}
        self.connections = {node: [] for node in nodes}  # each subscriber's messages, by connection

    def publish(self, channel):
        numbers = itertools.count()
        while not self.stopping.wait(0.02):
            with contextlib.suppress(ConnectionLost, ReplyError), random.choice(
                self.nodes
            ).client() as client:
                batch = list(itertools.islice(numbers, 5))
                verb = ("EVAL", PUBLISH, 0) if channel == b"script" else ("PUBLISH",)
                commands = [(*verb, channel, number) for number in batch]
                if channel == b"multi":
                    client.pipeline([("MULTI",), *commands])
                    replies = client.call("EXEC")
                else:
                    replies = client.pipeline(commands)
                self.acknowledged[channel] += [
                    n for n, reply in zip(batch, replies) if isinstance(reply, int)
                ]

    def subscribe(self, node):
        connections = self.connections[node]
        while not self.stopping.wait(0.02):
            with contextlib.suppress(ConnectionLost, ReplyError), node.client() as client:
                client.call("PSUBSCRIBE", "*")
                connections.append([])
                while not self.stopping.is_set():
                    _, _, channel, number = client.read()
                    connections[-1].append((channel, int(number)))
            node = random.choice(self.nodes)

    def wait_delivery(self):
        """Waits until each subscriber has received new messages from each publisher."""
        for channel, numbers in self.acknowledged.items():
            start = len(numbers) + 10

            def has_arrived(channel=channel, numbers=numbers, start=start):
                new = {(channel, number) for number in numbers[start:]}
                return all(
                    each and new.intersection(each[-1]) for each in self.connections.values()
                )

            wait_for(has_arrived, f"new messages on {channel}", 60 * Options.slowdown())

    def check(self, test):
        for connections, (channel, numbers) in itertools.product(
            self.connections.values(), self.acknowledged.items()
        ):
            received = [
                [number for name, number in each if name == channel] for each in connections
            ]
            everything = list(itertools.chain(*received))
            test.assertEqual(len(everything), len(set(everything)), f"duplicates on {channel}")
            positions = {number: position for position, number in enumerate(numbers)}
            last = -1
            for each in received:
                if run := [positions[number] for number in each if number in positions]:
                    test.assertGreater(run[0], last, f"reordering on {channel}")
                    test.assertEqual(
                        run, list(range(run[0], run[-1] + 1)), f"a gap or reordering on {channel}"
                    )
                    last = run[-1]


class FaultsTest(ClusterTest):
    def test_at_most_once_and_in_order_across_a_split_and_kills(self):
        cluster = (
            self.start_cluster(5, shards=2, replicas=3)
            if Options.big
            else self.start_cluster(shards=1)
        )
        rounds = 20 if Options.big else 1
        split_round = random.randrange(rounds)
        traffic = Traffic(cluster.nodes)
        with ThreadPoolExecutor(8) as pool:
            tasks = [pool.submit(traffic.publish, channel) for channel in traffic.acknowledged]
            tasks += [pool.submit(traffic.subscribe, node) for node in cluster.nodes]
            try:
                for number in range(rounds):
                    traffic.wait_delivery()
                    if number == split_round:
                        self.isolate(cluster)
                    victim = random.choice(cluster.nodes) if number % 2 else self.leader(cluster)
                    victim.kill()
                    traffic.wait_delivery()
                    victim.start()
                    cluster.wait_ready()
            finally:
                traffic.stopping.set()
                for node in cluster.running():
                    node.stop()
        for task in tasks:
            task.result()
        traffic.check(self)
        self.report(f"{sum(map(len, traffic.acknowledged.values()))} messages, {rounds} kills")

    @staticmethod
    def leader(cluster):
        def find():
            slots = cluster[1].call("CLUSTER", "SLOTS")
            return slots and next(node for node in cluster.nodes if node.port == slots[0][2][1])

        return wait_for(find, "the project's leader")

    @staticmethod
    def isolate(cluster):
        def shard():
            info = cluster[1].call("PROJECT", "INFO")
            return info[info.index(b"shard") + 1]

        parent = shard()
        ask_for_split(cluster[1], "ISOLATE", "default")
        wait_for(lambda: shard() != parent, "the project to move", 60 * Options.slowdown())


class PartitionsTest(ClusterTest):
    """Within 10 s of a partition, every subscriber has made progress or has been disconnected."""

    def request(self, node, path, **headers):
        connection = http.client.HTTPConnection(node.host, node.http_port, timeout=10)
        self.addCleanup(connection.close)
        login = f"shop:{self.token}"
        basic = base64.b64encode(login.encode()).decode()
        headers["Authorization"] = f"Basic {basic}" if "/api/" in path else f"Bearer {login}"
        connection.request("GET", path, headers=headers)
        return connection.getresponse()

    def subscribe(self, node):
        """Returns an iterator for each protocol, which ends with its connection."""

        def pushes(client):
            with client, contextlib.suppress(ConnectionLost):
                yield from iter(client.read, None)

        streams = [self.request(node, path) for path in ("/subscribe/c", "/api/v1/changes")]
        self.assertEqual([stream.status for stream in streams], [200, 200])
        for command in (("SUBSCRIBE", "c"), ("SSUBSCRIBE", "c"), ("WATCHKEYS", "")):
            client = node.client(credentials=("shop", self.token))
            client.call(*command)
            streams.append(pushes(client))
        return streams

    def start_watches(self, nodes):
        """Runs kv.watch() over both transports, and returns the growing list of events of each."""
        lists = [
            ",".join(f"{node.host}:{node.port}" for node in nodes),
            ",".join(f"http://{node.host}:{node.http_port}" for node in nodes),
        ]
        command = ["node", os.path.join(ROOT, "tests/pubsub/watchers.mjs"), self.token, *lists]
        process = subprocess.Popen(command, stdout=subprocess.PIPE)
        self.addCleanup(process.kill)
        watches = [[] for _ in lists]

        def collect():
            with process:
                for number, kind, key in map(json.loads, process.stdout):
                    watches[number].append(key if kind == "change" else kind)

        threading.Thread(target=collect, daemon=True).start()
        wait_for(lambda: all(watches), "the watches to start")
        return watches

    def check_partition(self, cluster, proxies, side):
        streams = {node: self.subscribe(node) for node in cluster.nodes}
        watches = self.start_watches(side + cluster.others(*side))
        keys = [f"key-{number}" for number in range(30)] + ["marker"]
        proxies.separate(side)
        deadline = time.monotonic() + 10
        with cluster.others(*side)[0].client(credentials=("shop", self.token)) as writer:
            for key in keys:
                writer.call("SET", key, 1)
                time.sleep(0.2)
            writer.pipeline([("PUBLISH", "c", "marker"), ("SPUBLISH", "c", "marker")])
        for node in cluster.nodes:
            for stream in streams[node]:
                has_marker = any(
                    "marker" in str(push) or time.monotonic() > deadline for push in stream
                )
                self.assertEqual(has_marker, node not in side, node)
        wait_for(lambda: all("marker" in each for each in watches), "the watches to resume")
        self.report(f"{side} isolated: {deadline - time.monotonic():.1f} s before the deadline")
        self.assertLess(time.monotonic(), deadline)
        for events in watches:
            self.assertEqual([each for each in events if each not in ("ready", "progress")], keys)
        # An EventSource would give up after an error status.
        resumed = self.request(side[0], "/api/v1/changes", **{"Last-Event-ID": "1"})
        self.assertEqual(resumed.status, 200)
        self.assertNotIn(b"event:", resumed.read())
        proxies.separate([])
        cluster.wait_ready()
        login = ("shop", self.token)
        for node in side:
            wait_for(lambda node=node: node.call("WATCHKEYS", "", credentials=login), "the feed")

    def run_partitions(self, n_nodes, n_isolated, **settings):
        build_addon()
        cluster = self.make_cluster(n_nodes, **settings)
        cluster.require_authentication()
        proxies = PeerProxies(cluster)
        self.addCleanup(proxies.close)
        cluster.start()[1].call("PROJECT", "CREATE", "shop")
        self.token = cluster[1].call("PROJECT", "TOKEN", "ADD", "shop", "READWRITE").decode()
        for first in range(0, n_nodes, n_isolated):
            self.check_partition(cluster, proxies, cluster.nodes[first:][:n_isolated])

    @big
    def test_a_minority_of_two_nodes(self):
        self.run_partitions(5, 2, shards=1)

    @big
    def test_each_node_of_a_cluster_with_placement(self):
        self.run_partitions(4, 1, shards=8, replicas=3)


class LibrariesTest(NodeTest):
    package = Package(os.path.join(ROOT, "tests/pubsub"), node_minimum=18)

    @quick
    def test_the_lock_file_names_no_registry(self):
        self.package.check_lock(self)

    @big
    def test_libraries_across_nodes_a_split_and_a_leader_kill(self):
        self.run_file("libraries.test.mjs")

    @big
    def test_socket_io_adapters(self):
        self.run_file("socket-io.test.mjs", rebalance="no")
