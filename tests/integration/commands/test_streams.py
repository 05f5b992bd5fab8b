"""Streams that are too large for tests/conversations."""

from harness.case import ClusterTest
from harness.resp import Client, ReplyError


class StreamsTest(ClusterTest):
    def test_a_backlog_larger_than_any_reply_is_read_in_batches(self):
        cluster = self.start_cluster(1, shards=1)
        value = b"v" * (7 << 20)
        with Client(cluster[1].port, "streams") as client:
            ids = [client.call("XADD", "s", "*", "f", value) for _ in range(10)]
            client.call("XGROUP", "CREATE", "s", "g", "0")
            with self.assertRaisesRegex(ReplyError, "TOOBIG.*COUNT"):
                client.call("XRANGE", "s", "-", "+")

            batches = []
            while reply := client.call("XREADGROUP", "GROUP", "g", "c", "STREAMS", "s", ">"):
                batches.append([entry for entry, fields in reply[0][1] if fields == [b"f", value]])
            self.assertEqual(batches, [ids[i : i + 2] for i in range(0, 10, 2)])

            with self.assertRaisesRegex(ReplyError, "TOOBIG"):
                client.call("XCLAIM", "s", "g", "refused", "0", *ids)
            self.assertEqual(client.call("XAUTOCLAIM", "s", "g", "d", "0", "0")[0], ids[3])
            self.assertEqual(client.call("XPENDING", "s", "g")[3], [[b"c", b"7"], [b"d", b"3"]])
