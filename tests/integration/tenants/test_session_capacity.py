"""Idempotent writes are refused only when they take a real part of the node's memory for them."""

from harness.case import ClusterTest, long
from harness.fixtures.splits import ask_for_split, shard_of
from harness.resp import ReplyError
from harness.wait import wait_for

MIB = 1 << 20
MAX_MEMORY = 352 * MIB
POOL_BYTES = 64 * MIB  # half of the budget of a request
VALUE = bytes(200)


def burst(client):
    """Acts like a worker that makes many writes at once and then idles, so that it never
    acknowledges their results. Returns how many were stored."""
    session = client.call("ONCE", "OPEN")
    replies = client.pipeline([("ONCE", session, n, "GETSET", "k", VALUE) for n in range(1, 1001)])
    return sum(not isinstance(reply, ReplyError) for reply in replies)


class SessionCapacityTest(ClusterTest):
    def check_one_busy_project(self, shards, splits=False):
        cluster = self.start_cluster(1, shards=shards, max_memory=MAX_MEMORY)
        cluster.wait_newest_level()
        node = cluster[1]
        node.call("SET", "k", VALUE, project="shop")
        if splits:
            ask_for_split(node, "ISOLATE", "shop")
            wait_for(lambda: shard_of(node, "shop") == shards, "the split")
        with node.client("shop") as client:
            stored = 0
            while (count := burst(client)) == 1000:
                stored += count
                self.assertLess(stored * len(VALUE), POOL_BYTES / 2)
            self.assertGreater(stored * len(VALUE), POOL_BYTES / 10)
            # A new worker can still write, as long as it acknowledges each result.
            session = client.call("ONCE", "OPEN")
            for n in range(1, 4):
                self.assertEqual(client.call("ONCE", session, n, "DONE", n, "INCR", "n"), n)

    @long
    def test_with_many_shards(self):
        self.check_one_busy_project(32)

    @long
    def test_after_a_split(self):
        self.check_one_busy_project(8, splits=True)
