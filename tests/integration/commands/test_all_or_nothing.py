"""A limit that Redis does not have rolls back the whole transaction."""

from harness.case import ClusterTest, asan, quick
from harness.fixtures.releases import RELEASES, build_release
from harness.resp import ReplyError

MIB = 1 << 20


class AllOrNothingTest(ClusterTest):
    def setUp(self):
        super().setUp()
        self.cluster = self.start_cluster(1, shards=1, max_value="4MiB", request_timeout_ms=60000)
        self.cluster.wait_newest_level()
        self.node = self.cluster[1]
        self.client = self.enterContext(self.node.client("shop", timeout_s=120))
        self.client.call("SET", "balance", 500)

    def execute(self, *commands, prefix=()):
        return self.client.pipeline([("MULTI",), *commands, (*prefix, "EXEC")])[-1]

    def assert_rolled_back(self, code, *commands, prefix=()):
        before = self.client.call("GETVER", "balance")
        reply = self.execute(("DECRBY", "balance", 100), *commands, prefix=prefix)
        self.assertIsInstance(reply, ReplyError)
        self.assertEqual(reply.code, code)
        self.assertEqual(self.client.call("GETVER", "balance"), before)

    @quick
    @asan
    def test_the_quota_judges_the_net_effect(self):
        self.client.call("SADD", "today", *range(3000))
        self.node.call("PROJECT", "SET-QUOTA", "shop", 1)
        listener = self.enterContext(self.node.client("shop"))
        listener.call("PSUBSCRIBE", "*")
        self.assert_rolled_back("QUOTA", ("PUBLISH", "news", "paid"), ("INCRBY", "other", 100))
        self.assert_rolled_back("QUOTA", ("FLUSHDB",), ("SET", "k", bytes(MIB)))
        self.client.call("PUBLISH", "news", "first")
        self.assertEqual(listener.read()[-1], b"first")
        merge = ("SUNIONSTORE", "month", "month", "today"), ("DEL", "today")
        self.assertEqual(self.execute(*merge), [3000, 1])

    @quick
    @asan
    def test_sizes_roll_back_but_errors_of_redis_do_not(self):
        self.client.call("SETRANGE", "large", 4 * MIB - 1, "x")
        self.assert_rolled_back("TOOBIG", ("APPEND", "large", "x"))
        self.assert_rolled_back("TOOBIG", ("EVAL", "return 1", 0), ("APPEND", "large", "x"))
        self.assert_rolled_back("TOOBIG", ("SET", "k" * 100000, "v"))
        self.assert_rolled_back("TOOBIG", *[("GET", "large")] * 16)
        replies = self.execute(("DECRBY", "balance", 100), ("LPUSH", "balance", "x"))
        self.assertEqual((replies[0], replies[1].code), (400, "WRONGTYPE"))

    @quick
    @asan
    def test_a_replacement_and_later_writes_share_the_quota(self):
        self.node.call("PROJECT", "SET-QUOTA", "shop", MIB)
        self.client.call("STAGE", "BEGIN", 1)
        self.execute(("STAGE", "USE", 1), ("SET", "a", bytes(950000)), ("SADD", "s", 1))
        commit = "STAGE", "COMMIT", 1
        self.assert_rolled_back("QUOTA", commit, ("SET", "b", bytes(950000)))
        self.assert_rolled_back("QUOTA", commit, *[("RPUSH", "b", bytes(950))] * 1000)
        self.assert_rolled_back("QUOTA", commit, ("SETRANGE", "b", 950000, "x"))
        self.assert_rolled_back("QUOTA", commit, ("SETBIT", "b", 8 * 950000, 1))
        fields = "GET", "u8", 0, "SET", "u8", 8 * 950000, 1
        self.assert_rolled_back("QUOTA", commit, ("BITFIELD", "b", *fields))
        self.assert_rolled_back("QUOTA", commit, *[("INCRBYFLOAT", n, "1e300") for n in range(400)])
        self.assert_rolled_back("QUOTA", commit, ("COPY", "a", "b"))
        self.assert_rolled_back("QUOTA", commit, ("STAGE", "COMMIT", 2), ("COPY", "a", "b"))
        later = ("SET", "imported", bytes(50000)), ("DEL", "s"), ("PUBLISH", "news", bytes(50000))
        later += ("SETBIT", "done", 0, 1), ("MOVE", "imported", 1), ("DBSIZE",)
        self.assertEqual(self.execute(commit, *later), ["OK", "OK", 1, 0, 0, 1, 2])
        self.assertEqual(self.execute(("DEL", "a"), ("SETRANGE", "b", 950000, "x")), [1, 950001])

    @quick
    def test_earlier_writes_do_not_make_room_for_a_replacement(self):
        self.node.call("PROJECT", "SET-QUOTA", "shop", MIB)
        self.execute(("SET", "other", bytes(950000)), ("MOVE", "other", 1))
        self.client.call("STAGE", "BEGIN", 1)
        self.execute(("STAGE", "USE", 1), ("SET", "a", bytes(950000)))
        commit = "STAGE", "COMMIT", 1, "DB"
        shrink, regrow = [("COPY", key, "other", "DB", 1, "REPLACE") for key in ("balance", "a")]
        with self.subTest("the replacement discards the earlier write"):
            self.assert_rolled_back("QUOTA", ("SET", "padding", bytes(960000)), commit)
        with self.subTest("a later write takes the freed space again"):
            self.assert_rolled_back("QUOTA", shrink, commit, regrow)
        self.assertEqual(self.execute(shrink, commit), [1, "OK"])

    @quick
    def test_a_smaller_replacement_and_a_write_may_stay_above_the_quota(self):
        self.client.call("SET", "old", bytes(3 * MIB))
        self.node.call("PROJECT", "SET-QUOTA", "shop", MIB)
        self.client.call("STAGE", "BEGIN", 1)
        self.execute(("STAGE", "USE", 1), ("SET", "new", bytes(2 * MIB)))
        self.assertEqual(self.execute(("STAGE", "COMMIT", 1), ("SET", "done", 1)), ["OK", "OK"])

    def test_the_reserve_of_consumers_cannot_be_exchanged_for_keys_without_bound(self):
        self.client.call("XGROUP", "CREATE", "x", "g", 0, "MKSTREAM")
        self.client.pipeline([("XADD", "x", n, "f", bytes(1000)) for n in range(1, 1001)])
        self.node.call("PROJECT", "SET-QUOTA", "shop", 1)
        name = "c" * 1000
        deliver = [("XGROUP", "SETID", "x", "g", 0)]
        deliver += [("XREADGROUP", "GROUP", "g", name, "STREAMS", "x", ">")]
        release = "XGROUP", "DELCONSUMER", "x", "g", name
        self.assert_rolled_back("QUOTA", *deliver, release, ("SET", "k", "v"))
        for n in range(30):
            self.client.pipeline(deliver)
            self.execute(release, ("SETRANGE", n, 1000000, "x"))
        self.assertIn(self.client.call("DBSIZE"), range(10, 21))

    def test_a_spent_budget_stops_lookups_also_in_a_retry_and_a_replay(self):
        for last in b"123":
            self.client.call("SADD", "s", bytes(MIB - 1) + bytes([last]))
        self.node.call("PROJECT", "SET-LIMITS", "shop", "work", 1000000)
        once = "ONCE", self.client.call("ONCE", "OPEN"), 1
        for command in "MGET", "EXISTS":
            with self.assertRaisesRegex(ReplyError, "^TOOBIG"):
                self.client.call(command, *["s"] * 1000)
            self.assert_rolled_back("TOOBIG", (command, *["s"] * 1000), prefix=once)
        self.node.kill()
        self.cluster.start()
        with self.node.client("shop") as client:
            self.assertEqual(client.call("GET", "balance"), b"500")


class ReplacementAtLevel7Test(ClusterTest):
    """Until the upgrade is finalized, the gateway limits the writes after STAGE COMMIT."""

    def start(self, n, **settings):
        cluster = self.make_cluster(n, shards=1, **settings)
        for node in cluster.nodes:
            node.binary = build_release(RELEASES[7])
        cluster.start().wait_newest_level()
        for node in cluster.nodes:
            node.stop()
            node.binary = None
        return cluster.start()

    def test_later_writes_get_a_small_part_of_the_quota(self):
        node = self.start(1)[1]
        node.call("PROJECT", "CREATE", "shop", "QUOTA", MIB)
        with node.client("shop") as client:
            client.call("STAGE", "BEGIN", 1)
            commit = ("MULTI",), ("STAGE", "COMMIT", 1)
            for write in ("SET", "k", bytes(50000)), ("SETRANGE", "k", 50000, "x"), ("COPY", 1, 2):
                self.assertEqual(client.pipeline([*commit, write, ("EXEC",)])[-1].code, "QUOTA")
            replies = client.pipeline([*commit, ("SET", "k", bytes(10000)), ("EXEC",)])
            self.assertEqual(replies[-1], ["OK", "OK"])

    def test_exec_reports_that_the_quota_could_not_be_read(self):
        cluster = self.start(3, request_timeout_ms=1000)
        with cluster[3].client("shop") as client:
            cluster[1].kill()
            cluster[2].kill()
            commands = ("MULTI",), ("STAGE", "COMMIT", 1), ("SET", "k", bytes(5000)), ("EXEC",)
            *queued, reply = client.pipeline(commands)
        self.assertEqual((queued, reply.code), (["OK", "QUEUED", "QUEUED"], "NOLEADER"))
