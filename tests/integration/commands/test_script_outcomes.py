"""A script's reply tells what happened, also at a limit, in a retry and after a deletion."""

import hashlib

from harness.case import ClusterTest, asan, quick
from harness.resp import ReplyError
from harness.sandboxes import limit_script_time

MEGABYTE = "local s = ('x'):rep(1024):rep(1024) "
HUGE = MEGABYTE + "s = s:rep(4) local function huge() return s" + " .. s" * 70 + " end "
TOO_BIG = "'SETRANGE', 'large', 2^25, 'x'"
LIMITS = {
    HUGE + "huge()": "too much memory",
    HUGE + "assert(pcall(huge))": "not enough memory",
    MEGABYTE + "local t = {} for i = 1, 70 do t[i] = s end return t": "reply has more",
    MEGABYTE + "local t = {} for i = 1, 70 do t[i] = {ok=s} end return t": "reply has more",
    MEGABYTE + "local t = {} for i = 1, 300 do t[i] = s end cmsgpack.pack(t)": "memory",
    "string.dump(function() end)": "not supported",
    "cmsgpack.unpack(string.char(0x91):rep(40))": "Bad data",
    f"redis.call({TOO_BIG})": "TOOBIG",
    f"return redis.pcall({TOO_BIG})": "TOOBIG",
    "redis.call('GET', ('k'):rep(70000))": "TOOBIG",
    MEGABYTE + "redis.call('PUBLISH', 'c', s)": "TOOBIG",
    "redis.call('RANDOMKEY')": "not allowed",
    "redis.call('PEXPIREAT', 'n', '9007199254740999')": "invalid expire",
    "redis.call('QADD', 'q', 'x', 'ID', ('i'):rep(257))": "job ID",
    "redis.call('INFO')": "not allowed",
    "redis.call('PUBSUB', 'NUMPAT')": "not allowed",
    "redis.call('PUBLISH', '__keyspace@0__:k', 'm')": "ERR",
    "redis.call('SELECT', 1)": "another database",
    "redis.call('GEOPOS', 'h', 1)": "geospatial",
}


class ScriptOutcomeTest(ClusterTest):
    def connect(self, time_ms=60000, **settings):
        cluster = self.start_cluster(1, shards=1, **settings)
        limit_script_time(cluster, ms=time_ms)
        return self.enterContext(cluster[1].client())

    @quick
    def test_a_limit_discards_all_writes(self):
        client = self.connect()
        client.call("RPUSH", "jobs", "job")
        read = ("EVAL", "return redis.call('EXISTS', 'jobs', 'jobs', 'n')", 0)
        for script, error in LIMITS.items():
            with self.subTest(script=script):
                write = ("EVAL", "redis.call('INCR', 'n') redis.call('LPOP', 'jobs') " + script, 0)
                replies = client.pipeline([read, write, read, ("EXISTS", "jobs", "jobs", "n")])
                self.assertRegex(replies.pop(1).text, error)
                self.assertEqual(replies, [2, 2, 2])

    @quick
    def test_an_expiry_that_redis_also_refuses_keeps_earlier_writes(self):
        client = self.connect()
        script = "redis.call('INCR', 'n') redis.call('PEXPIRE', 'n', '9223372036854775807')"
        with self.assertRaisesRegex(ReplyError, "invalid expire"):
            client.call("EVAL", script, 0)
        self.assertEqual(client.call("GET", "n"), b"1")

    @quick
    @asan
    def test_a_limit_fails_a_transaction_unless_the_script_handles_it(self):
        client = self.connect()
        script = ("EVAL", f"redis.call('INCR', 'n') redis[ARGV[1]]({TOO_BIG})", 0)

        def transaction(function):
            return client.pipeline([("MULTI",), ("INCR", "n"), (*script, function), ("EXEC",)])[-1]

        self.assertEqual(client.pipeline([(*script, "call")])[0].code, "TOOBIG")
        self.assertEqual(transaction("call").code, "TOOBIG")
        self.assertEqual(transaction("pcall"), [1, None])
        self.assertEqual(client.call("GET", "n"), b"2")

    @quick
    @asan
    def test_every_attempt_in_once_gets_the_first_outcome(self):
        client = self.connect(time_ms=600)
        session = client.call("ONCE", "OPEN")
        script = "local n = redis.call('INCR', 'n') while n > 1 do end return n"
        first, second = (("ONCE", session, number, "EVAL", script, 0) for number in (1, 2))
        self.assertEqual(client.pipeline([first, first]), [1, 1])
        self.assertEqual(client.call(*first), 1)
        for _ in range(2):
            with self.assertRaisesRegex(ReplyError, "600 ms.*nothing was written"):
                client.call(*second)
            client.call("DEL", "n")

    @quick
    def test_script_processes_share_a_memory_limit(self):
        client = self.connect(script_memory="32MiB")
        script = "redis.call('INCR', 'n') local t = {} for i = 1, 1e9 do t[i] = {} end"
        with self.assertRaisesRegex(ReplyError, "script_memory"):
            client.call("EVAL", script, 0)
        self.assertEqual(client.call("EVAL", "return redis.call('INCR', 'n')", 0), 1)

    @quick
    def test_an_oversized_call_is_refused(self):
        client = self.connect(max_value="64MiB")
        for command in ("EVAL_RO", "EVAL"):
            with self.assertRaisesRegex(ReplyError, "TOOBIG"):
                client.call(command, "return 1", 0, b"x" * (64 << 20))

    @quick
    @asan
    def test_a_new_project_inherits_neither_sources_nor_rows(self):
        client = self.connect(script_isolation="no")
        read = "return redis.call('GET', 'k')"
        client.call("SET", "k", "marker")
        for command in ["EVAL_RO"] + ["EVAL"] * 20:
            self.assertEqual(client.call(command, read, 0), b"marker")
        client.call("PROJECT", "DELETE", "default")
        client.call("SET", "other", 1)
        for command in ("EVALSHA_RO", "EVALSHA"):
            with self.assertRaisesRegex(ReplyError, "NOSCRIPT"):
                client.call(command, hashlib.sha1(read.encode()).hexdigest(), 0)
        self.assertIsNone(client.call("EVAL", read, 0))
