"""Notifications and the change feed with several databases and with collections."""

from harness.case import ClusterTest, asan, quick
from harness.resp import ConnectionLost, ReplyError
from harness.wait import wait_for


class DatabasesTest(ClusterTest):
    def connect(self, node, *commands):
        client = node.client()
        self.addCleanup(client.close)
        for command in commands:
            client.call(*command.split())
        return client

    @quick
    @asan
    def test_events_name_their_database_and_command(self):
        node = self.start_cluster(1, shards=1)[1]
        everything = self.connect(node, "PSUBSCRIBE __keyspace@1*")
        pops = self.connect(node, "SUBSCRIBE __keyevent@12__:lpop")
        channel = self.connect(node, "SELECT 3", "SUBSCRIBE news")
        watch = self.connect(node, "SELECT 1", "WATCHKEYS k")
        self.connect(
            node, "RPUSH k0 a", "LPOP k0", "SELECT 1", "RPUSH k a", "RENAME k k2", "MOVE k2 12",
            "SELECT 12", "LPOP k2", "CONFIG SET notify-keyspace-events Kh", "SELECT 1",
            "SADD ks a", "SADD ks a", "HSET kh f v", "PUBLISH news hello", "FLUSHALL",
        )  # fmt: skip
        for database, key, event in (
            (1, "k", "rpush"), (1, "k", "rename_from"), (1, "k2", "rename_to"),
            (1, "k2", "move_from"), (12, "k2", "move_to"),
            (12, "k2", "lpop"), (12, "k2", "del"), (1, "kh", "hset"),
        ):  # fmt: skip
            expected = [f"__keyspace@{database}__:{key}".encode(), event.encode()]
            self.assertEqual(everything.read()[2:], expected)
        self.assertEqual(pops.read()[2], b"k2")
        self.assertEqual(channel.read()[2], b"hello")
        events = (b" ".join(e[2:]) for e in iter(watch.read, None) if e[2] != b"progress")
        self.assertEqual(
            list(iter(events.__next__, b"clear ")),
            [b"change k", b"change k2", b"del k", b"del k2", b"change ks", b"change kh"],
        )
        self.assertEqual(node.call("PROJECT", "LIST")[1], [b"default"])

    def test_select_waits_for_the_feature_level_of_a_new_cluster(self):
        cluster = self.make_cluster(shards=1)
        cluster[1].start()
        wait_for(cluster[1].client, "the node to listen").close()
        early, late = self.connect(cluster[1]), self.connect(cluster[1])
        with self.assertRaisesRegex(ReplyError, "NOLEADER"):
            early.call("SELECT", 1)
        with self.assertRaises(ConnectionLost):
            early.read()
        late.send("SELECT", 1)
        cluster.start()
        self.assertEqual(late.read(), "OK")
