"""Scripts on collections and databases, in MULTI and ONCE, and in separate processes."""

import hashlib
import os
import random
import signal

from harness.case import ClusterTest, asan, quick
from harness.fixtures.blocking import project_info
from harness.resp import ReplyError, info_of
from harness.sandboxes import children, limit_script_time, sandboxes, times_waited
from harness.wait import wait_for

MIB = 1 << 20
CALL = "return redis.call(unpack(ARGV))"
INCREMENT = "return redis.call('INCR', 'n')"


class ScriptDataTest(ClusterTest):
    def setUp(self):
        super().setUp()
        cluster = self.start_cluster(1, shards=1, script_processes=4)
        cluster.wait_newest_level()
        self.node = cluster[1]
        self.client = self.node.client()
        self.addCleanup(self.client.close)
        self.call = self.client.call

    def eval(self, script, *args):
        return self.call("EVAL", script, 0, *args)

    def transaction(self, *commands, prefix=()):
        return self.client.pipeline([("MULTI",), *commands, (*prefix, "EXEC")])[-1]

    def round_trips(self):
        return sum(map(times_waited, sandboxes(self.node)))

    @quick
    @asan
    def test_a_large_collection_in_another_database(self):
        self.call("SELECT", 3)
        self.call("RPUSH", "l", *(b"%0100d" % i for i in range(5000)))
        self.assertEqual(int(self.eval(CALL, "LINDEX", "l", 2500)), 2500)
        before = self.round_trips()
        self.assertEqual(int(self.eval(CALL, "LMOVE", "l", "m", "RIGHT", "LEFT")), 4999)
        self.assertEqual(self.eval("return #redis.call('LRANGE', 'l', 0, -1)"), 4999)
        self.assertLess(self.round_trips() - before, 100, "500 pages were fetched one by one")
        self.assertEqual(self.call("EVAL_RO", CALL, 0, "LLEN", "m"), 1)
        with self.assertRaisesRegex(ReplyError, "another database"):
            self.eval(CALL, "MOVE", "l", 0)
        self.assertEqual(self.node.call("EVAL", CALL, 0, "EXISTS", "l", "m"), 0)

    @quick
    def test_random_and_timed_writes_are_stored_as_the_script_saw_them(self):
        self.call("SADD", "s", *range(500))
        popped = self.eval(CALL, "SPOP", "s", 250)
        self.assertEqual(len({*popped, *self.call("SMEMBERS", "s")}), 500)
        entry = self.eval("for i = 1, 1e6 do end " + CALL, "XADD", "x", "*", "f", "v")
        self.assertEqual(self.call("XRANGE", "x", "-", "+")[0][0], entry)
        self.eval("redis.call('SET', 't', 1, 'PX', 1) for i = 1, 1e6 do end "
                  "redis.call('SADD', 's', redis.call('INCR', 't'))")
        self.assertNotEqual(self.call("PTTL", "t"), -1)

    @quick
    @asan
    def test_guesses_save_round_trips_and_are_never_visible(self):
        script = "return redis.call('HINCRBY', ARGV[1], 'n', 1)"
        calls = [("EVAL", script, 0, f"job:{i}") for i in range(600)]
        self.assertEqual(self.client.pipeline(calls), [1] * 600)
        self.assertEqual(self.client.pipeline(calls), [2] * 600)
        self.assertLess(self.round_trips(), 600)
        self.call("HSET", "job:300", "n", 10)
        self.call("DEL", "job:301")
        self.assertEqual(self.client.pipeline(calls), [3] * 300 + [11, 1] + [3] * 298)
        self.call("HSET", "other", "n", 5)
        self.assertEqual(self.eval(script, "other"), 6)

    @quick
    @asan
    def test_a_process_goes_on_after_it_has_trimmed_its_rows(self):
        self.call("SET", "n", 0)
        self.call("PROJECT", "SET-QUOTA", "default", 1 << 30)
        value = b"x" * (2 << 20)
        for i in range(20):
            self.eval(CALL, "RPUSH" if i < 10 else "SET", i, value)
            self.assertEqual(self.eval(INCREMENT), i + 1)
        self.assertEqual(self.eval(CALL, "LPOP", 0), value)

    @quick
    @asan
    def test_a_page_that_another_client_changed_is_not_reused(self):
        self.call("RPUSH", "l", *[b"a" * 100] * 500)
        read = ("EVAL", CALL, 1, "l", "LINDEX", "l", 250)
        for _ in range(20):
            self.assertEqual(self.call(*read), b"a" * 100)
        self.call("LSET", "l", 250, b"b" * 100)
        self.assertEqual(self.call(*read), b"b" * 100)

    @quick
    def test_a_script_that_loops_on_a_wrong_guess_runs_again(self):
        limit_script_time(self.node.cluster)
        script = "while redis.call('EXISTS', ARGV[1]) ~= tonumber(ARGV[2]) do end return 1"
        for i in range(20):
            self.eval(script, i, 0)
        self.call("SET", "present", 1)
        self.assertEqual(self.eval(script, "present", 1), 1)

    @quick
    @asan
    def test_scans_see_the_writes_of_the_script(self):
        self.call("MSET", "a1", 1, "a2", 1, "a3", 1, "b", 1)
        script = """redis.call('DEL', 'a1', 'a2') redis.call('SADD', 'a2', 1)
            redis.call('MSET', 'a4', 1, 'c', 1)
            local cursor, found = '0', {}
            repeat
                local page = redis.call('SCAN', cursor, 'MATCH', 'a*', 'COUNT', 1, 'TYPE', 'string')
                cursor = page[1]
                for _, key in ipairs(page[2]) do found[#found + 1] = key end
            until cursor == '0'
            return {found, redis.call('KEYS', 'a*'), redis.call('DBSIZE')}"""
        self.assertEqual(self.eval(script), [[b"a3", b"a4"], [b"a2", b"a3", b"a4"], 5])
        self.assertEqual(self.call("EVAL_RO", CALL, 0, "KEYS", "c"), [b"c"])

    @quick
    @asan
    def test_a_scan_loop_shares_its_round_trips(self):
        keys = [f"{'part:' * (i % 12)}{i}" for i in range(6000)]
        self.call("MSET", *(word for key in keys for word in (key, 1)))
        self.assertEqual(len(self.eval(CALL, "SCAN", 0)[1]), 10)
        script = """local cursor, n = '0', 0
            repeat
                local page = redis.call('SCAN', cursor, 'MATCH', ARGV[1])
                cursor = page[1]
                for _, key in ipairs(page[2]) do n = n + redis.call('DEL', key) end
            until cursor == '0'
            return n"""
        for pattern, count in ("*7", 600), ("*", 5400):
            before = self.round_trips()
            self.assertEqual(self.eval(script, pattern), count)
            self.assertLess(self.round_trips() - before, 300)
        self.assertEqual(self.call("DBSIZE"), 0)

    @quick
    @asan
    def test_scripts_in_a_transaction(self):
        by_hash = ("EVALSHA", hashlib.sha1(INCREMENT.encode()).hexdigest(), 0)
        replies = self.transaction(
            ("INCR", "n"), ("EVAL", INCREMENT, 0), by_hash, ("ECHO", "x"), ("INCR", "n"),
            ("EVAL_RO", CALL, 0, "GET", "n"), ("EVALSHA", "0" * 40, 0), ("LPOP", "n"))
        self.assertEqual(replies[:6], [1, 2, 3, b"x", 4, b"4"])
        self.assertEqual([error.code for error in replies[6:]], ["NOSCRIPT", "WRONGTYPE"])
        self.call("WATCH", "n")
        self.assertEqual(self.transaction(by_hash), [5])
        self.call("WATCH", "n")
        self.node.call("INCR", "n")
        self.assertIsNone(self.transaction(by_hash))
        self.assertEqual(self.transaction(("FLUSHDB",), by_hash).code, "EXECABORT")
        replies = self.client.pipeline([("MULTI",), by_hash, ("EXEC",), ("INCR", "n")])
        self.assertEqual(replies[2:], [[7], 8])

    @quick
    @asan
    def test_scripts_in_once(self):
        session = self.call("ONCE", "OPEN")
        script = ("EVAL", INCREMENT, 0)
        once = ("ONCE", session, 1, *script)
        self.assertEqual(self.client.pipeline([once, ("INCR", "n"), once, script]), [1, 2, 1, 3])
        # The second write conflicts with the repeated first one, which must not be recorded.
        self.assertEqual(self.client.pipeline([once, ("ONCE", session, 2, *script)]), [1, 4])
        for _ in range(2):
            self.assertEqual(self.transaction(script, prefix=("ONCE", session, 3)), [5])
        self.assertEqual(self.call("GET", "n"), b"5")

    @quick
    def test_a_project_above_its_quota_can_shrink(self):
        self.call("RPUSH", "l", *["x" * 100] * 50)
        self.call("PROJECT", "SET-QUOTA", "default", 100)
        script = "redis.call('RPUSH', 'log', ARGV[1]) return #redis.call('LPOP', 'l')"
        self.assertEqual(self.eval(script, "small"), 100)
        with self.assertRaisesRegex(ReplyError, "QUOTA"):
            self.eval(script, "beyond the reserve" * 4000)
        self.assertEqual([self.call("LLEN", key) for key in ("l", "log")], [49, 1])

    @quick
    def test_workers_take_jobs_at_the_quota_within_a_bounded_reserve(self):
        self.call("RPUSH", "wait", *"abc")
        self.call("PROJECT", "SET-QUOTA", "default", self.call("MEMORY", "USAGE", "wait"))
        take = "redis.call('SET', 'lock', ARGV[2]) "
        take += "return redis.call('RPOPLPUSH', ARGV[1], 'active')"
        self.assertEqual(self.call("BLMOVE", "wait", "processing", "LEFT", "LEFT", 0), b"a")
        self.assertEqual(self.eval(take, "wait", "token"), b"c")
        self.call("LMOVE", "processing", "wait", "LEFT", "LEFT")
        refused = self.client.pipeline([
            ("RPUSH", "wait", "d"),
            ("EVAL", CALL, 0, "RPUSH", "wait", "d"),
            ("EVAL", take, 0, "empty", "a longer token"),
            ("EVAL", take, 0, "wait", "x" * 65536),
            ("RPOPLPUSH", "wait", "x" * 65536),
        ])
        self.assertEqual([reply.code for reply in refused], ["QUOTA"] * 5)
        self.assertEqual(self.call("LRANGE", "wait", 0, -1), [b"a", b"b"])

    @quick
    def test_every_way_of_taking_a_job_may_use_the_reserve(self):
        self.client.pipeline([("RPUSH", "l", *"abcde"), ("SADD", "s", *"abc"), ("ZADD", "z", 1, 1)])
        self.call("PROJECT", "SET-QUOTA", "default", 1)
        script = "redis.call(unpack(ARGV)) return redis.call('HSET', 'taken', ARGV[1], 'a lock')"
        for take in ("LPOP l", "RPOP l", "LTRIM l 1 -1", "SREM s a", "SPOP s", "ZMPOP 1 z MIN"):
            self.assertEqual(self.eval(script, *take.split()), 1)

    def grow_until_refused(self, script):
        """Runs a script that stores 900 bytes under a new name. Returns the final usage."""
        with self.assertRaisesRegex(ReplyError, "^QUOTA"):
            for _ in range(200):
                self.eval(script, os.urandom(8).hex(), "x" * 900)
        return project_info(self.node)["used_bytes"]

    def test_a_lowered_quota_leaves_a_reserve_that_only_falls(self):
        step, quota = 64 << 10, 100_000
        take = "redis.call('SET', ARGV[1], ARGV[2]) return redis.call('LPOP', 'l')"
        self.call("RPUSH", "l", *"j" * 2000)
        self.call("MSET", "a", bytes(MIB), "b", bytes(MIB), "c", bytes(MIB))
        self.call("PROJECT", "SET-QUOTA", "default", quota)

        def assert_grows_by_one_step():
            base = max(project_info(self.node)["used_bytes"], quota)
            used = self.grow_until_refused(take)
            self.assertIn(used, range(base + step - 1000, base + step + 1))
            return used

        used = assert_grows_by_one_step()
        for repeated in quota, quota - 1, quota:
            self.call("PROJECT", "SET-QUOTA", "default", repeated)
            self.assertEqual(self.grow_until_refused(take), used)
        self.assertEqual(self.client.pipeline([("SET", "k", "v")])[0].code, "QUOTA")
        self.call("DEL", "a")
        assert_grows_by_one_step()
        self.call("PEXPIRE", "b", 1)
        wait_for(lambda: project_info(self.node)["used_bytes"] < 2 * MIB, "the purge")
        assert_grows_by_one_step()
        self.call("FLUSHDB")
        self.call("RPUSH", "l", *"j" * 2000)
        self.call("SET", "a", bytes(70_000))
        assert_grows_by_one_step()

    def test_consumers_drain_a_project_that_is_beyond_its_allowance(self):
        self.call("XGROUP", "CREATE", "s", "g", 0, "MKSTREAM")
        self.call("XADD", "s", 1, "f", "v")
        self.call("RPUSH", "l", "job")
        self.call("CONFIG", "SET", "redeliver", "yes")
        self.client.pipeline([("SETRANGE", key, 10 * MIB, "x") for key in "ab"])
        self.call("PROJECT", "SET-QUOTA", "default", 1000)
        self.assertTrue(self.call("XREADGROUP", "GROUP", "g", "c", "STREAMS", "s", ">"))
        self.assertEqual(self.call("LMOVE", "l", "active", "LEFT", "LEFT"), b"job")
        self.assertEqual(self.call("SADD", "workers", "w"), 1)

    @quick
    def test_scripts_that_mark_jobs_leave_room_for_taking_them(self):
        self.call("RPUSH", "l", "job", bytes(1000))
        quota = project_info(self.node)["used_bytes"]
        self.call("PROJECT", "SET-QUOTA", "default", quota)
        lease = "redis.call('SET', ARGV[1], ARGV[2], 'EX', 600) "
        self.assertEqual(self.grow_until_refused(lease), quota)
        used = self.grow_until_refused(lease + "redis.call('SADD', 'marks', ARGV[1])")
        self.assertIn(used - quota, range(31 << 10, (32 << 10) + 1))
        take = lease + "return redis.call('LPOP', 'l')"
        self.assertEqual(self.eval(take, "k", "x" * 900), b"job")

    @quick
    @asan
    def test_a_loop_over_many_jobs_fetches_their_keys_together(self):
        prefix = "queue" * 20 + ":"
        ids = [f"repeat:{i * 7919 % 3000}" for i in range(3000)]
        self.call("RPUSH", "wait", *ids)
        self.call("MSET", *(word for each in ids for word in (prefix + each, 1)))
        self.call("SET", prefix + ids[-5] + ":logs", 1)
        script = """local n = 0
            for _, id in ipairs(redis.call('LRANGE', 'wait', 0, -1)) do
                n = n + redis.call('DEL', ARGV[1] .. id, ARGV[1] .. id .. ':logs')
            end
            return n + redis.call('DEL', 'wait')"""
        self.assertEqual(self.eval(script, prefix), 3002)
        self.assertLess(self.round_trips(), 600)
        self.assertEqual(self.call("DBSIZE"), 0)

    @quick
    @asan
    def test_a_loop_fetches_the_keys_that_its_jobs_refer_to_together(self):
        self.call("SET", "created", 1)  # Creating the project would replace the process.
        self.eval("""for i = 1, 3000 do
            redis.call('RPUSH', 'wait', i)
            redis.call('HSET', 'job:' .. i, 'parent', 'p' .. i * 7)
            redis.call('SET', 'parents:p' .. i * 7 .. ':count', i)
        end""")
        # The process still has these rows, which must not come back.
        self.call("DEL", "job:2000", "parents:p7000:count")
        before = self.round_trips()
        script = """local sum = 0
            for _, id in ipairs(redis.call('LRANGE', 'wait', 0, -1)) do
                local parent = redis.call('HGET', 'job:' .. id, 'parent') or 'none'
                sum = sum + (redis.call('GET', 'parents:' .. parent .. ':count') or 0)
            end
            return sum"""
        self.assertEqual(self.call("EVAL", script, 0), sum(range(3001)) - 3000)
        self.assertLess(self.round_trips() - before, 600)

    @quick
    @asan
    def test_a_loop_fetches_the_small_fields_of_large_jobs_together(self):
        self.call("RPUSH", "wait", *range(2000))
        self.client.pipeline(
            [("HSET", f"job:{i}", "data", "x" * 2000, "n", i) for i in range(2000)])
        script = """local sum = 0
            for _, id in ipairs(redis.call('LRANGE', 'wait', 0, -1)) do
                sum = sum + redis.call('HINCRBY', 'job:' .. id, 'n', 1)
            end
            return sum"""
        self.assertEqual(self.eval(script), sum(range(2001)))
        self.assertLess(self.round_trips(), 600)

    @quick
    @asan
    def test_hashes_of_every_shape_have_the_same_fields_in_a_script(self):
        rng = random.Random(1)
        fields = ["", *map(str, range(45))]
        for size in range(1, 40):
            self.call("HSET", size, *(
                word for field in rng.sample(fields, size)
                for word in (field, field * rng.choice((0, 1, 9, 90, 900)))
            ))
            reads = [("HGET", size, field) for field in fields]
            reads += [("HMGET", key, *rng.choices(fields, k=3)) for key in (size, size, "", "no")]
            self.assertEqual(self.client.pipeline([("EVAL", CALL, 0, *read) for read in reads]),
                             self.client.pipeline(reads))
        self.call("SADD", "s", "member")
        with self.assertRaisesRegex(ReplyError, "WRONGTYPE"):
            self.eval(CALL, "HGET", "s", "member")

    @quick
    def test_searching_a_list_for_each_job_takes_linear_work(self):
        self.call("RPUSH", "wait", *range(30000))
        self.call("PROJECT", "SET-LIMITS", "default", "work", 2000000)
        script = """for i = 29000, 28001, -1 do
            assert(redis.call('LPOS', 'wait', i) == i and redis.call('LREM', 'wait', 1, i) == 1)
        end"""
        self.eval(script)
        self.assertEqual(self.call("LRANGE", "wait", 28000, 28001), [b"28000", b"29001"])

    @quick
    @asan
    def test_repeated_searches_have_the_results_of_plain_commands(self):
        rng = random.Random(1)
        searches = ["LREM @ 1 #", "LREM @ -2 #", "LREM @ 0 #", "LPOS @ #", "LPOS @ # RANK -1",
                    "LPOS @ # RANK 2", "LPOS @ # MAXLEN 500", "LPOS @ # COUNT 0"]
        script = """local replies = {}
            for i, line in ipairs(ARGV) do
                local words = {}
                for word in line:gmatch('%S+') do words[#words + 1] = word end
                replies[i] = redis.call(unpack(words))
            end
            return replies"""
        elements = " ".join(map(str, [*range(0, 1000, 100), *rng.sample(range(1200), 1000)]))
        for change in ("LPUSH @ #", "LREM @ -1 100", "LTRIM @ 9 -1", "RENAME a b", "DEL @"):
            lines = [
                line.replace("@", rng.choice("ab")).replace("#", str(rng.randrange(1200)))
                for line in [
                    f"RPUSH a {elements}", f"LPUSH b {elements}", *rng.choices(searches, k=300),
                    change, *rng.choices(searches, k=300),
                ]
            ]
            ending = [("LRANGE", "a", 0, -1), ("LRANGE", "b", 0, -1), ("DEL", "a", "b")]
            expected = self.client.pipeline([*map(str.split, lines), *ending])
            self.assertEqual(self.eval(script, *lines) + self.client.pipeline(ending), expected)

    @quick
    @asan
    def test_a_large_trim_removes_the_same_members_from_both_trees(self):
        members = [b"%04d" % i for i in range(3000)]
        for n_scores, *trim, count in (
            (7, "ZREMRANGEBYRANK", 100, 2000, 1901), (7, "ZREMRANGEBYRANK", 0, -3, 2998),
            (10, "ZREMRANGEBYSCORE", -2, "(2", 1200), (7, "ZREMRANGEBYRANK", 50, 149, 100),
            (1, "ZREMRANGEBYLEX", "(0100", "[2000", 1900),
        ):
            self.call("ZADD", "z", *(word for m in members for word in (int(m) % n_scores - 3, m)))
            self.assertEqual(self.eval(CALL, trim[0], "z", *trim[1:]), count)
            scores = self.call("ZMSCORE", "z", *members)
            self.assertEqual(sorted(self.call("ZRANGE", "z", 0, -1)),
                             [member for member, score in zip(members, scores) if score])
            self.assertEqual(scores.count(None), count)

    @quick
    @asan
    def test_long_strings_stay_unique_while_garbage_is_collected(self):
        script = """local counts, padding, n = {}, ('x'):rep(1000), 0
            for i = 1, 40000 do
                local text = (i % 500) .. padding
                if i % 7 == 0 then counts[text] = (counts[text] or 0) + 1 end
            end
            for _ in pairs(counts) do n = n + 1 end
            return n"""
        self.assertEqual(self.eval(script), 500)

    @quick
    def test_a_script_finishes_while_its_keys_keep_expiring(self):
        script = """local n = redis.call('DEL', unpack(redis.call('KEYS', '*')))
            for i = 1, 5e6 do end
            return {n, redis.call('TIME')}"""

        def milliseconds(time):
            return int(time[0]) * 1000 + int(time[1]) // 1000

        start = milliseconds(self.eval(CALL, "TIME"))
        expiries = range(start, start + 12000, 4)
        self.client.pipeline([("SET", at, 1, "PXAT", at) for at in expiries])
        deleted, time = self.eval(script)
        self.assertLessEqual(milliseconds(time), milliseconds(self.eval(CALL, "TIME")))
        self.assertEqual(deleted, sum(at > milliseconds(time) for at in expiries))
        self.assertEqual(self.call("KEYS", "*"), [])

    @quick
    def test_each_kind_of_cleanup_has_room_after_the_previous_one(self):
        self.call("ZADD", "z", 1, "a", 2, "b")
        self.call("XGROUP", "CREATE", "events", "g", 0, "MKSTREAM")
        self.call("PROJECT", "SET-QUOTA", "default", 1)
        take = "redis.call('ZPOPMIN', 'z') return redis.call('LPUSH', 'active', ARGV[1])"
        log = "redis.call('XADD', 'events', '*', 'event', 'paused') " + CALL
        self.assertEqual(self.eval(take, "x" * 65000), 1)
        refused = self.client.pipeline([
            ("EVAL", take, 0, "x" * 1000),
            ("EVAL", log, 0, "LPUSH", "wait", 1),
            ("EVAL", log, 0, "SET", "s", 1),
            ("EVAL", log, 0, "HSET", "meta", "f", "x" * 256),
        ])
        self.assertEqual([reply.code for reply in refused], ["QUOTA"] * 4)
        replies = self.client.pipeline(
            [("EVAL", log, 0, "HSET", "meta", i, "x" * 180) for i in range(360)])
        self.assertEqual((replies[:100], replies[-1].code), ([1] * 100, "QUOTA"))
        delivered = self.eval(CALL, *"XREADGROUP GROUP g c COUNT 50 STREAMS events >".split())
        self.assertEqual(len(delivered[0][1]), 50)

    @quick
    def test_the_cache_holds_several_megabytes(self):
        hashes = [self.call("SCRIPT", "LOAD", f"--{i}" + "x" * 400000) for i in range(8)]
        self.assertEqual(self.call("SCRIPT", "EXISTS", *hashes), [1] * 8)

    @quick
    @asan
    def test_info_counts_scripts_and_expired_keys_by_project(self):
        cluster = self.make_cluster(1, shards=1)
        cluster.require_authentication()
        admin = self.enterContext(cluster.start()[1].client())
        cluster.wait_newest_level()
        tokens = [
            (name, admin.call("PROJECT", "CREATE", name, "TOKEN", "READWRITE"))
            for name in ("shop", "blog")
        ]
        shop, blog = (self.enterContext(cluster[1].client(credentials=each)) for each in tokens)

        def counts(client):
            names = ("number_of_cached_scripts", "used_memory_scripts", "expired_keys")
            return list(map(info_of(client, "memory", "stats").get, names))

        for database in (0, 3):
            shop.call("SELECT", database)
            shop.call("EVAL", f"return {database}", 0)
            shop.call("RPUSH", "k", *range(5000))
            shop.call("PEXPIRE", "k", 1)
        wait_for(lambda: counts(shop) == ["2", "96", "2"], "both keys to expire")
        self.assertEqual([counts(blog), counts(admin)], [["0", "0", "0"], [None, None, "2"]])
        shop.call("SCRIPT", "FLUSH")
        self.assertEqual(counts(shop), ["0", "0", "2"])

    @quick
    @asan
    def test_a_script_gets_a_reply_that_is_rendered_in_steps(self):
        elements = [bytes([n]) * 100_000 for n in range(10)]
        self.call("RPUSH", "wide", *elements)
        self.assertEqual(self.eval("return redis.call('LRANGE', 'wide', 0, -1)"), elements)

    @quick
    def test_a_change_to_a_library_ends_with_its_script(self):
        self.eval("table.insert(redis, 1) table.insert(_G, 1)")
        self.assertEqual(self.eval("return #redis + #_G"), 0)

    @quick
    @asan
    def test_a_process_serves_only_one_project(self):
        seen = set()

        def new_processes(project):
            self.node.call("SET", "n", 0, project=project)
            self.assertEqual(self.node.call("EVAL", INCREMENT, 0, project=project), 1)
            running = set(sandboxes(self.node))
            self.assertLessEqual(len(running), 4)
            count = len(running - seen)
            seen.update(running)
            return count

        self.assertEqual([new_processes(name) for name in "abacdefa"], [1, 1, 0, 1, 1, 1, 1, 1])
        self.call("PROJECT", "DELETE", "a")
        self.assertEqual(new_processes("a"), 1)
        os.kill(children(self.node.process.pid)[0], signal.SIGKILL)
        wait_for(lambda: not children(self.node.process.pid), "the fork server to be reaped")
        self.assertEqual(new_processes("z"), 1)
