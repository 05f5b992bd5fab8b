"""Scripts see the same key versions as clients."""

from concurrent.futures import ThreadPoolExecutor

from harness.case import ClusterTest, asan, quick
from harness.resp import ReplyError

SET_IF = "return redis.call('SET', KEYS[1], 'changed', 'IFVER', ARGV[1])"
INCREMENT = """local old = redis.call('GETVER', KEYS[1])
assert(redis.call('SET', KEYS[1], old[1] + 1, 'IFVER', old[2]))
return old"""


class ScriptVersionTest(ClusterTest):
    def setUp(self):
        super().setUp()
        self.node = self.start_cluster(1, shards=1)[1]
        self.node.call("SET", "k", 0)

    @quick
    @asan
    def test_only_the_current_version_matches(self):
        call = self.node.call
        version = call("GETVER", "k")[1]
        for stale in range(version):
            self.assertIsNone(call("EVAL", SET_IF, 1, "k", stale))
        for command in ("EVAL", "EVAL_RO"):
            self.assertEqual(call(command, "return redis.call('GETVER', 'k')", 0), [b"0", version])
        self.assertEqual(call("EVAL", SET_IF, 1, "k", version), "OK")
        self.assertIsNone(
            call("EVAL", "redis.call('SET', 'k', 1) " + SET_IF, 1, "k", call("GETVER", "k")[1])
        )
        with self.assertRaisesRegex(ReplyError, "new version is not known yet"):
            call("EVAL", "redis.call('SET', 'k', 2) return redis.call('GETVER', 'k')", 0)

    @quick
    def test_concurrent_scripts_see_the_versions_of_earlier_ones(self):
        with ThreadPoolExecutor(8) as pool:
            replies = list(pool.map(lambda _: self.node.call("EVAL", INCREMENT, 1, "k"), range(80)))
        replies.append(self.node.call("GETVER", "k"))
        self.assertEqual(len({version for _, version in replies}), 81)
        self.assertEqual(
            [int(value) for value, _ in sorted(replies, key=lambda reply: reply[1])],
            list(range(81)),
        )

    @quick
    def test_elements_reports_the_stored_version(self):
        self.node.cluster.wait_newest_level()
        read = "return redis.call('ELEMENTS', 's')[2]"
        write = "redis.call('SET', 's', 1) "
        for _ in range(20):  # The process begins to guess the row that it has written.
            self.node.call("EVAL", write, 0)
            self.assertEqual(self.node.call("EVAL", read, 0), self.node.call("GETVER", "s")[1])
        with self.assertRaisesRegex(ReplyError, "new version is not known yet"):
            self.node.call("EVAL", write + read, 0)
