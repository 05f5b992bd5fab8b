"""Commands and transactions of more than 65,536 words."""

from harness.case import ClusterTest, big
from harness.resp import ReplyError


def keys(count):
    return [b"%d" % i for i in range(count)]


def store(client, names):
    for at in range(0, len(names), 50_000):
        client.call("MSET", *[word for name in names[at : at + 50_000] for word in (name, b"")])


class LongCommandsTest(ClusterTest):
    def connect(self, n, **settings):
        cluster = self.start_cluster(n, shards=1, request_timeout_ms=120_000, **settings)
        node = [*cluster.others(cluster.leader_of()), cluster[1]][0]
        return self.enterContext(node.client(timeout_s=150))

    def test_through_a_follower(self):
        client, names = self.connect(3), keys(70_000)
        store(client, names[:40_000])
        self.assertEqual(client.call("EXISTS", *names), 40_000)
        replies = client.pipeline([("MULTI",), ("DEL", *names[1:]), ("DBSIZE",), ("EXEC",)])
        self.assertEqual(replies[-1], [39_999, 1])
        self.assertEqual(client.call("ONCE", client.call("ONCE", "OPEN"), 1, "DEL", *names), 1)
        for command in "INFO", "WATCH":
            with self.assertRaisesRegex(ReplyError, "^TOOBIG 70001 arguments .* 65536"):
                client.call(command, *names)

    @big
    def test_a_million_keys(self):
        client, names = self.connect(1), keys(1_000_000)
        store(client, names)
        self.assertEqual(client.call("DEL", *names), len(names))

    @big
    def test_a_deletion_beyond_the_budget_changes_nothing(self):
        client, names = self.connect(1, max_memory="400MiB"), keys(900_000)
        store(client, names)
        with self.assertRaisesRegex(ReplyError, "^TOOBIG .*memory"):
            client.call("DEL", *names)
        self.assertEqual(client.call("DBSIZE"), len(names))
