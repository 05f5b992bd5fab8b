"""The lowest work limit stops requests that are slow, and admits those that are not."""

from harness.case import ClusterTest, asan
from harness.resp import ReplyError

KIB = 1 << 10


class ChargesTest(ClusterTest):
    def setUp(self):
        super().setUp()
        cluster = self.start_cluster(1, shards=1, request_timeout_ms=60000)
        cluster.wait_newest_level()
        self.client = self.enterContext(cluster[1].client(timeout_s=120))
        self.call = self.client.call
        self.call("SET", "k", 1)
        self.call("PROJECT", "SET-LIMITS", "default", "WORK", 1000000)

    def transaction(self, commands):
        return self.client.pipeline([("MULTI",), *commands, ("EXEC",)])[-1]

    def assert_refused(self, commands):
        reply = self.transaction(commands)
        self.assertIn("max_work", str(reply if isinstance(reply, ReplyError) else reply[-1]))

    def test_patterns_floats_and_lookups_are_charged(self):
        text, pattern = "a" * 65000, "*" + "a" * 1000 + "z"
        self.call("MSET", text, 1, "f", "1e4931")
        self.call("HSET", "h", text, 1, "f", "1e4931")
        self.assertEqual(self.call("SCAN", 0, "MATCH", pattern), [b"0", []])
        self.assertEqual(self.call("HSCAN", "h", 0, "MATCH", pattern), [b"0", []])
        for command, count in (
            (("SCAN", 0, "MATCH", pattern), 14),
            (("HSCAN", "h", 0, "MATCH", pattern), 14),
            (("INCRBYFLOAT", "f", 1), 40),
            (("HINCRBYFLOAT", "h", "f", 1), 40),
            (("EXISTS", *range(1000)), 80),
        ):
            with self.subTest(command[0]):
                self.assert_refused([command] * count)

    @asan
    def test_bit_commands_pay_once_for_each_bitmap(self):
        self.client.pipeline([("SETRANGE", key, 256 * KIB, "x") for key in range(64)])
        reads = [("GETBIT", i % 64, i) for i in range(2000)]
        writes = [("SETBIT", i % 64, i, 1) for i in range(2000)]
        self.assertEqual(self.transaction(reads + writes + reads), [0] * 4000 + [1] * 2000)
        self.assertEqual(self.transaction([("BITPOS", 5, 1)] * 500), [5] * 500)

    def test_cheap_requests_fit(self):
        self.assertLessEqual(
            set(self.transaction([("PFADD", "visitors", i) for i in range(1500)])), {0, 1}
        )
        self.call("RPUSH", "list", *[bytes(KIB)] * 4000)
        self.assertEqual(self.call("COPY", "list", "copy"), 1)
        self.call("SADD", "set", *range(2000))
        self.assertEqual(self.call("SDIFFSTORE", "rest", "set", *range(100)), 2000)
