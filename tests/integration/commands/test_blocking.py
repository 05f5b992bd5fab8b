"""Blocking commands and the CLIENT commands for them, on real nodes."""

import http.client
import json
import re
import resource
import socket
import time

from harness.case import asan, big, long, quick
from harness.disk import SmallDisk
from harness.fixtures.blocking import BlockingCase, PopLoad, blocked, has_replica, project_info
from harness.fixtures.splits import ask_for_split
from harness.partition import PeerProxies
from harness.resp import ReplyError, encode
from harness.wait import wait_for


class BlockingTest(BlockingCase):
    @quick
    @asan
    def test_each_command_is_woken_through_each_node(self):
        cluster = self.start_placed()
        push, add = ("RPUSH", "k", "x"), ("ZADD", "k", 1.5, "x")
        for node in cluster.nodes:
            for command, write, reply in (
                ("BLPOP other k 0", push, [b"k", b"x"]),
                ("BRPOP k k 0", push, [b"k", b"x"]),
                ("BLMOVE k to LEFT RIGHT 0", push, b"x"),
                ("BRPOPLPUSH k to 0", push, b"x"),
                ("BLMPOP 0 2 other k LEFT COUNT 5", ("RENAME", "to", "k"), [b"k", [b"x", b"x"]]),
                ("BZPOPMIN k 0", add, [b"k", b"x", b"1.5"]),
                ("BZPOPMAX other k 0", add, [b"k", b"x", b"1.5"]),
                ("BZMPOP 0 1 k MIN", add, [b"k", [[b"x", b"1.5"]]]),
            ):
                # The periodic probe would be too late for this timeout, so the feed must work.
                client = self.block(node, *command.split(), timeout_s=4)
                cluster[1].call(*write)
                self.assertEqual(client.read(), reply, command)

    @quick
    @asan
    def test_order_other_types_and_databases_with_and_without_the_feed(self):
        for history in ("1MiB", 0):
            node = self.start_cluster(1, shards=1, feed_history=history)[1]
            in_database = self.connect(node)
            in_database.call("SELECT", 3)
            self.block(node, "BLPOP", "k", 0, client=in_database)
            clients = [self.block(node, "BLPOP", f"own{n}", "k", 0) for n in range(4)]
            node.call("SET", "k", "a string")
            node.call("DEL", "k")
            for number, client in enumerate(clients):
                node.call("RPUSH", "k", number)
                self.assertEqual(client.read(), [b"k", b"%d" % number])
            self.connect(node).pipeline([("SELECT", 3), ("RPUSH", "k", "three")])
            self.assertEqual(in_database.read(), [b"k", b"three"])

    @quick
    @asan
    def test_nothing_is_popped_behind_unsent_replies(self):
        node = self.start_cluster(1, shards=1, max_value="16MiB", max_output="64MiB")[1]
        large = b"x" * (12 << 20)
        node.call("SET", "large", large)
        node.call("RPUSH", "k", "a", "b")
        leaver, reader = self.connect(node), self.connect(node)
        for client in (leaver, reader):
            client.send_raw(encode("GET", "large") + encode("BLPOP", "k", 0))
            client.socket.recv(1, socket.MSG_PEEK)
        self.assertEqual([reader.read() == large, reader.read()], [True, [b"k", b"a"]])
        leaver.close()
        self.assertEqual(node.call("BLPOP", "k", 0), [b"k", b"b"])

    @quick
    @asan
    def test_a_pipeline_waits_and_does_not_hide_a_disconnect(self):
        node = self.start_cluster(1, shards=1)[1]
        leaver, client = (self.block(node, "BLPOP", "k", 0) for _ in range(2))
        texts = [b"%d" % n * size for n, size in enumerate((1, 40000, 9000, 9000, 40000, 5))]
        for each in (leaver, client):
            each.send_raw(b"".join(encode("ECHO", text) for text in texts))
        leaver.close()
        wait_for(lambda: blocked(node) == 1, "the disconnect")
        node.call("RPUSH", "k", "x")
        self.assertEqual([client.read() for _ in range(7)], [[b"k", b"x"], *texts])

    @quick
    @asan
    def test_departing_clients_lose_nothing_even_above_the_quota(self):
        node = self.start_cluster(shards=1)[2]
        members = [b"%03d" % n for n in range(900)]
        node.call("RPUSH", "list", *members)
        node.call("ZADD", "zset", *(word for member in members for word in (int(member), member)))
        node.call("PROJECT", "SET-QUOTA", "default", 1)
        for key, read, commands in (
            ("list", "LRANGE", ("BLPOP list 0", "BLMPOP 0 1 list RIGHT COUNT 3")),
            ("zset", "ZRANGE", ("BZPOPMAX zset 0", "BZMPOP 0 1 zset MIN COUNT 3")),
        ):
            left = list(members)
            for command in (*commands * 10, commands[1] + "00"):
                with node.client() as client:
                    # The first pop reveals the backlog, so the second is sent without a probe.
                    taken = repr(client.call(*command.split())).encode()
                    client.send(*command.split())
                    client.socket.shutdown(socket.SHUT_WR)
                    taken += client.read_rest()
                left = [member for member in left if member not in taken]
                wait_for(lambda: node.call(read, key, 0, -1) == left, "the rest", pause_s=0.005)

    @quick
    @asan
    def test_once_gives_all_tries_the_same_element(self):
        cluster = self.start_cluster(shards=1)
        command = ("ONCE", cluster[1].call("ONCE", "OPEN"), 1, "BLPOP", "k", 0)
        clients = [self.block(node, *command) for node in cluster.nodes]
        cluster[1].call("RPUSH", "k", "x", "y")
        self.assertEqual([client.read() for client in clients], [[b"k", b"x"]] * 3)
        self.assertEqual(cluster[1].call("LRANGE", "k", 0, -1), [b"y"])

    @quick
    @asan
    def test_rest_clients_long_poll(self):
        node = self.start_cluster(1, shards=1)[1]
        leaver, poller = (http.client.HTTPConnection(node.host, node.http_port, 15) for _ in "ab")
        headers = {"Authorization": "Bearer default:x"}
        for connection in (leaver, poller):
            self.addCleanup(connection.close)
            connection.request("POST", "/", '["BLPOP","k",0]', headers)
        wait_for(lambda: blocked(node) == 2, "the requests to block")
        leaver.close()
        wait_for(lambda: blocked(node) == 1, "the disconnect")
        node.call("RPUSH", "k", "x")
        self.assertEqual(json.load(poller.getresponse()), {"result": ["k", "x"]})

    @quick
    @asan
    def test_tokens_see_and_unblock_only_their_project_until_they_are_revoked(self):
        cluster = self.make_cluster(shards=1)
        cluster.require_authentication()
        admin = self.connect(cluster.start()[1])
        shop, blog = (
            (name, admin.call("PROJECT", "CREATE", name, "TOKEN", "READWRITE"))
            for name in ("shop", "blog")
        )
        service = self.connect(cluster[2], credentials=("service", cluster.service_secret))
        for client in (admin, service):
            client.call("PROJECT", "USE", "shop")
        own, other = (self.connect(cluster[1], credentials=login) for login in (shop, blog))
        workers = [self.block(node, "BRPOP", "k", 0, credentials=shop) for node in cluster.nodes]
        for client, count in ((own, 4), (other, 1), (service, 5)):
            self.assertEqual(len(client.call("CLIENT", "LIST").splitlines()), count)
        ids = sorted(map(int, re.findall(rb"(?m)^id=(\d+) .*flags=b", own.call("CLIENT", "LIST"))))
        self.assertEqual(len(own.call("CLIENT", "LIST", "ID", *ids[1:]).splitlines()), 2)
        self.assertEqual(other.call("CLIENT", "LIST", "ID", *ids), b"")
        self.assertEqual([other.call("CLIENT", "UNBLOCK", each) for each in ids], [0, 0, 0])
        self.assertEqual(own.call("CLIENT", "UNBLOCK", ids[0]), 1)
        self.assertIsNone(workers[0].read())
        self.assertEqual(own.call("CLIENT", "UNBLOCK", ids[0]), 0)
        self.assertEqual(own.call("CLIENT", "UNBLOCK", ids[1], "ERROR"), 1)
        self.assert_fails(workers[1], "^UNBLOCKED")

        token_id = admin.call("PROJECT", "TOKEN", "LIST", "shop")[0][1]
        self.block(cluster[2], "BRPOP", "k", 0, client=service)
        admin.call("PROJECT", "TOKEN", "REVOKE", "shop", token_id)
        self.assert_fails(workers[2], "^NOAUTH")
        replies = own.pipeline([("BRPOP", "k", 0), ("CLIENT", "LIST")])
        self.assertEqual([reply.code for reply in replies], ["NOAUTH"] * 2)
        admin.call("PROJECT", "DELETE", "shop")
        self.assert_fails(service, "^NOPROJECT")

    def test_waiters_are_charged_to_their_project(self):
        node = self.start_cluster(1, shards=1, max_value="1MiB", max_memory_inflight="4MiB")[1]
        keys = [b"%0900d" % n for n in range(1024)]
        with self.assertRaisesRegex(ReplyError, "^TOOBIG 1025 keys"):
            node.call("BLPOP", *keys, "k", 0)
        heavy = self.block(node, "BLPOP", *keys, 0)
        with self.assertRaisesRegex(ReplyError, "^BUSY the blocked clients"):
            node.call("BLPOP", "k", 0.001)
        self.assertIsNone(self.connect(node, project="quiet").call("BLPOP", "k", 0.001))
        heavy.close()
        wait_for(lambda: node.call("BLPOP", "k", 0.001) is None, "the memory to be released")

    def test_a_queue_drains_on_a_nearly_full_disk(self):
        if reason := SmallDisk.why_not():
            self.skipTest(reason)
        cluster = self.make_cluster(1, shards=1, segment_size="2MiB", min_free_disk="16MiB")
        cluster.disks.append(SmallDisk(cluster[1].data, 96))
        client = self.connect(cluster.start()[1])
        client.pipeline([("RPUSH", "k", "x", "y"), ("ZADD", "z", 1, "x")])
        cluster.disks[0].fill(4 << 20)
        wait_for(lambda: client.pipeline([("SET", "s", 1)])[0].code == "NOSPACE", "a refusal")
        self.assertEqual(client.call("BLPOP", "k", 0), [b"k", b"x"])
        self.assertEqual(client.call("BRPOPLPUSH", "k", "active", 0), b"y")
        self.assertEqual(client.call("BZPOPMIN", "z", 0), [b"z", b"x", b"1"])
        take = "redis.call('RPOPLPUSH', 'active', 'active') "
        take += "return redis.call('LPUSH', 'l', ARGV[1])"
        for _ in range(2):
            first, second = client.pipeline([("EVAL", take, 0, "x" * 40000)] * 2)
            self.assertEqual((first, second.code), (1, "NOSPACE"))
            client.call("EVAL", "redis.call('LPOP', 'l')", 0)

    @quick
    def test_a_consumer_is_unblocked_when_its_stream_is_removed(self):
        node = self.start_cluster(1, shards=1)[1]
        read = "XREADGROUP GROUP g c BLOCK 0 STREAMS s >".split()
        for write, error, later_error in (
            ("XGROUP DESTROY s g", "^NOGROUP", "^NOGROUP"),
            ("DEL s", "^UNBLOCKED the stream key no longer exists", "^NOGROUP"),
            ("SET s x", "^UNBLOCKED", "^WRONGTYPE"),
        ):
            node.call("XGROUP", "CREATE", "s", "g", 0, "MKSTREAM")
            client = self.block(node, *read)
            node.call(*write.split())
            self.assert_fails(client, error)
            client.send(*read)
            self.assert_fails(client, later_error)

    @quick
    def test_timeouts_write_nothing_and_appear_in_info(self):
        node = self.start_cluster(1, shards=1)[1]
        node.call("BLPOP", "k", 0.001)
        node.call("CONFIG", "RESETSTAT")
        before = node.shards()[0]["commit"]
        self.connect(node).pipeline([("BLPOP", "k", 0.001)] * 20 + [("BLPOP", "k", -1)])
        self.assertEqual(node.shards()[0]["commit"], before)
        self.assertRegex(
            node.call("INFO", "commandstats", "errorstats").decode(),
            r"(?s)cmdstat_blpop:calls=21,\S*failed_calls=1\r.*errorstat_ERR:count=1\r",
        )

    @big
    def test_5000_idle_waiters(self):
        _, limit = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limit))
        cluster = self.start_cluster(shards=1, max_connections=15000)
        gateway = cluster.others(cluster.leader_of())[0]
        clients = [self.connect(gateway) for _ in range(5000)]
        for number, client in enumerate(clients):
            client.send("BRPOP", f"own{number}", "shared", 0)
        wait_for(lambda: blocked(gateway) == 5000, "the clients to block")
        commit = gateway.shards()[0]["commit"]
        before = sum(node.cpu_seconds() for node in cluster.nodes)
        time.sleep(20)
        share = (sum(node.cpu_seconds() for node in cluster.nodes) - before) / 20
        self.report(f"all three nodes together use {share:.1%} of a core")
        self.assertEqual(gateway.shards()[0]["commit"], commit)
        self.assertLess(share, 0.05)
        gateway.call("RPUSH", "shared", *range(5000))
        self.assertEqual(sorted(int(client.read()[1]) for client in clients), list(range(5000)))


class FaultsTest(PopLoad):
    @long
    @asan
    def test_a_failover_a_restart_a_split_and_a_move(self):
        cluster = self.start_placed()
        leader = cluster.leader_of()
        others = cluster.others(leader)
        sleepers = [self.block(node, "BLPOP", "later", 0) for node in others]
        for gateways, end in ((others, leader.kill), (cluster.nodes, leader.stop)):
            self.check_exactly_once(gateways, end)
            leader.start()
            cluster.wait_ready()

        def split():
            ask_for_split(leader, "ISOLATE", "default")
            wait_for(lambda: project_info(leader)["shard"] == 3, "the split", 60)

        def move():
            node = wait_for(lambda: [n for n in others if has_replica(n, 3)], "a replica")[0]
            wait_for(lambda: leader.call("CLUSTER", "DRAIN", node.id), "the drain")
            wait_for(lambda: not has_replica(node, 3), "the move", 90)

        self.check_exactly_once(cluster.nodes, split)
        self.check_exactly_once(cluster.nodes, move)
        leader.call("RPUSH", "later", "a", "b", "c")
        self.assertEqual(sorted(client.read()[1] for client in sleepers), [b"a", b"b", b"c"])

    @long
    def test_a_partitioned_node_ends_its_waits_and_returns_its_pops(self):
        cluster = self.make_cluster(shards=1)
        proxies = PeerProxies(cluster)
        self.addCleanup(proxies.close)
        node = cluster.others(cluster.start().leader_of())[0]
        sleeper = self.block(node, "BLPOP", "never", 0, timeout_s=30)

        def partition():
            proxies.separate([node])
            self.assertEqual(sleeper.read_rest(), b"")
            proxies.separate([])

        self.check_exactly_once([node] * 4, partition)
