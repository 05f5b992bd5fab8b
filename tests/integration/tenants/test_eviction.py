"""Databases with an eviction policy stay within the quota without refusing writes."""

import os
import uuid
from concurrent.futures import ThreadPoolExecutor

from harness.case import quick, sanitizer
from harness.fixtures.eviction import QUOTA, VALUE, Caches, sets, used_bytes
from harness.resp import ReplyError
from harness.wait import wait_for


class EvictionTest(Caches):
    @quick
    @sanitizer
    def test_pipelines_from_all_nodes_wait_while_another_database_keeps_its_data(self):
        cache, durable = self.begin(nodes=3)
        floods = [
            (self.connect(node, 1), sets(node.id, range(4000))) for node in self.cluster.nodes
        ]
        with ThreadPoolExecutor() as pool:
            running = [pool.submit(self.write, *flood) for flood in floods]
            for n in range(1, 101):
                self.assertEqual(durable.call("RPUSH", "jobs", VALUE), n)
                self.assertLess(used_bytes(durable), QUOTA * 1.26)
        for flood in running:
            flood.result()
        self.wait_within_quota(cache)
        self.assertGreater(used_bytes(cache), QUOTA * 0.98)
        self.assertEqual(durable.call("LLEN", "jobs"), 100)
        self.cluster.wait_caught_up()

    def add_pages(self, cache, count, *options):
        for start in range(0, count, 100):
            self.write(cache, sets("page", range(start, start + 100), *options))
            self.wait_within_quota(cache)

    def test_new_keys_survive_when_a_cache_first_fills(self):
        cache, _ = self.begin()
        self.add_pages(cache, 900)
        self.write(cache, sets("fresh", range(100), value="1"))
        self.write(cache, sets("view", range(200)))
        self.wait_within_quota(cache)
        self.assertEqual(len(cache.call("KEYS", "[fv]*")), 300)

    def test_volatile_ttl_keeps_the_keys_that_expire_last(self):
        cache, _ = self.begin("volatile-ttl")
        self.write(cache, sets("a", range(100), "EX", 864000) + sets("z", range(100), "EX", 864000))
        self.add_pages(cache, 4000, "EX", 3000)
        self.assertEqual(len(cache.call("KEYS", "[az]*")), 200)

    def test_lfu_keeps_popular_keys_during_a_scan(self):
        cache, _ = self.begin("allkeys-lfu")
        self.write(cache, sets("old", range(1100)) + sets("popular", range(100)))
        self.write(cache, [("GET", f"popular{n}") for n in range(100)] * 5)
        self.add_pages(cache, 3000)
        self.assertGreater(len(cache.call("KEYS", "popular*")), 50)

    def test_random_eviction_ignores_names_and_ages(self):
        cache, _ = self.begin("allkeys-random")
        self.write(cache, sets("a", range(500)))
        self.write(cache, sets("b", range(1000)))
        self.wait_within_quota(cache)
        self.assertIn(len(cache.call("KEYS", "a*")), range(200, 450))

    def test_keys_that_are_read_outlive_those_that_are_only_listed(self):
        cache, _ = self.begin()
        self.write(cache, sets("read", range(20)) + sets("listed", range(20)))
        self.write(cache, [("HSET", "hash", "f", VALUE), ("SET", "scripted", VALUE)])
        cache.call("SET", "touched", VALUE)
        for start in range(0, 8000, 100):
            self.write(cache, sets("k", range(start, start + 100)))
            self.assertEqual(cache.call("MGET", *[f"read{n}" for n in range(20)]), [VALUE] * 20)
            self.assertEqual(cache.call("HGET", "hash", "f"), VALUE)
            self.assertEqual(cache.call("EVAL", "return redis.call('get', 'scripted')", 0), VALUE)
            self.assertEqual(cache.call("TOUCH", "touched"), 1)
            listed = cache.call("KEYS", "listed*")
            self.write(cache, [(verb, key) for key in listed for verb in ("TTL", "TYPE", "EXISTS")])
            cache.call("BROWSE", "listed")
        self.assertLess(len(listed), 3)  # A key can share its counter with one that is read.

    @sanitizer
    def test_every_kind_of_write_is_paced_and_every_type_is_evicted(self):
        cache, _ = self.begin()
        members = [b"%04d" % n * 25 for n in range(600)]
        pairs = [word for member in members for word in (1, member)]
        script = "return redis.call(ARGV[1], KEYS[1], string.rep('x', 60000))"
        kinds = {
            "list": lambda key: [("RPUSH", key, *members)],
            "set": lambda key: [("SADD", key, *members)],
            "hash": lambda key: [("HSET", key, *members)],
            "zset": lambda key: [("ZADD", key, *pairs)],
            "stream": lambda key: [("XADD", key, "*", *members)],
            "sparse": lambda key: [("SETRANGE", key, 60000, "x")],
            "name": lambda key: [("SET", key + "k" * 60000, "x")],
            "multi": lambda key: [("MULTI",), *sets(key + ":", range(60)), ("EXEC",)],
            "effects": lambda key: [("EVAL", script, 1, key, "set")],
            "replay": lambda key: [("EVAL", script, 1, key, "rpush")],
            "one key": lambda key: [("RPUSH", "growing", *members)],
        }
        for name, commands in kinds.items():
            with self.subTest(name):
                self.write(cache, [one for n in range(50) for one in commands(f"{name}{n}")])
                self.assertLess(used_bytes(cache), QUOTA * 1.32)
                self.wait_within_quota(cache)

    def test_a_value_may_replace_the_whole_cache_but_not_the_other_databases(self):
        cache, durable = self.begin()
        self.write(cache, sets("k", range(1500)))
        self.write(cache, sets("large", range(5), value=os.urandom(QUOTA - 100)))
        self.wait_within_quota(cache)
        self.assertGreater(cache.call("DBSIZE"), 0)
        durable.call("SET", "half", b"x" * (QUOTA // 2))
        for client in (cache, durable):
            with self.assertRaisesRegex(ReplyError, "^QUOTA"):
                client.call("SET", "other half", b"x" * (QUOTA // 2))

    def test_neither_one_string_nor_one_request_outgrows_the_quota(self):
        cache, _ = self.begin("volatile-lru")
        third = b"x" * (QUOTA // 3)
        self.assertEqual(cache.pipeline([("APPEND", "upload", third)] * 3)[-1].code, "QUOTA")
        cache.call("DEL", "upload")
        reply = cache.pipeline([("MULTI",), *sets("k", range(4), value=third), ("EXEC",)])[-1]
        self.assertEqual((reply.code, cache.call("DBSIZE")), ("QUOTA", 0))

    def test_a_queue_drains_beside_a_cache_that_cannot_shrink(self):
        cache, durable = self.begin("volatile-lru")
        durable.call("RPUSH", "wait", "job")
        self.write(cache, sets("kept", range(2), value=b"x" * (QUOTA - 100)))
        self.assertEqual(cache.pipeline([("SET", "k", 1)])[0].code, "QUOTA")
        self.assertEqual(durable.call("LMOVE", "wait", "a longer name", "LEFT", "LEFT"), b"job")

    def test_a_full_cache_makes_room_for_the_replacement_of_another_database(self):
        cache, durable = self.begin()
        self.write(cache, sets("k", range(1500)))
        staged = [("MULTI",), ("STAGE", "USE", 1), *sets("k", range(500)), ("EXEC",)]
        self.write(durable, [("STAGE", "BEGIN", 1), *staged, ("STAGE", "COMMIT", 1, "DB")])
        self.wait_within_quota(cache)
        self.assertEqual(durable.call("DBSIZE"), 500)

    def test_queues_locks_and_internal_keys_are_never_evicted(self):
        cache, _ = self.begin()
        kept = [
            ("QADD", "queue", "job"),
            ("SET", "lock", f'"kv.lock:{uuid.uuid4()}"', "EX", 86400),
            ("SET", "lock of an earlier release", f'"{uuid.uuid4()}"', "EX", 86400),
            ("SET", b"\0stream:upload", VALUE, "EX", 600),
        ]
        self.write(cache, [*kept, ("SET", "cached", VALUE, "EX", 600)])
        cache.call("PROJECT", "SET-QUOTA", "shop", 0)
        self.assertEqual(cache.pipeline([("SET", "k", 1)])[0].code, "QUOTA")
        wait_for(lambda: cache.call("DBSIZE") <= len(kept), "an eviction")
        cache.call("PROJECT", "SET-QUOTA", "shop", QUOTA)
        self.write(cache, sets("k", range(8000)))
        self.assertEqual(cache.call("EXISTS", *[command[1] for command in kept]), len(kept))

    def test_a_cache_of_values_that_resemble_locks_is_evicted(self):
        cache, durable = self.begin(quota=100000)
        self.write(cache, sets("csrf", range(10000), "EX", 60, value=f'"{uuid.uuid4()}"'))
        self.write(durable, sets("job", range(80)))
        self.wait_within_quota(cache)

    def exhaust(self, cache):
        replies = cache.pipeline(sets("kept", range(3000)))
        self.assertEqual({getattr(reply, "code", reply) for reply in replies}, {"OK", "QUOTA"})
        self.assertLess(used_bytes(cache), QUOTA * 1.26)
        self.assertEqual(len(cache.call("KEYS", "kept*")), replies.count("OK"))

    @sanitizer
    def test_the_quota_applies_to_keys_that_cannot_be_evicted(self):
        cache, _ = self.begin("volatile-lru")
        cache.call("RPUSH", "wait", "job")
        self.exhaust(cache)
        self.assertEqual(cache.call("LMOVE", "wait", "a longer name", "LEFT", "LEFT"), b"job")
        self.cluster[1].stop()
        self.cluster.start()
        cache = self.connect(self.cluster[1], 1)
        self.assertEqual(cache.pipeline([("SET", "k", 1)])[0].code, "QUOTA")
        self.write(cache, [("FLUSHDB",), *sets("k", range(3000), "EX", 600)])
        self.exhaust(cache)
        self.write(cache, [("EXPIRE", f"kept{n}", 600) for n in range(500)])
        self.wait_within_quota(cache)
        self.exhaust(cache)
        cache.call("CONFIG", "SET", "maxmemory-policy", "allkeys-lfu")
        self.write(cache, sets("k", range(3000)))
        self.wait_within_quota(cache)
        cache.call("CONFIG", "SET", "maxmemory-policy", "noeviction")
        self.assertEqual(cache.pipeline(sets("more", range(100)))[-1].code, "QUOTA")

    def test_a_lowered_quota_takes_effect_once_the_project_is_active(self):
        cache, durable = self.begin(quota=100 * QUOTA)
        self.write(cache, sets("k", range(20000), value=b"v" * 200))
        cache.call("PROJECT", "SET-LIMITS", "shop", "STATE", "readonly")
        cache.call("PROJECT", "SET-QUOTA", "shop", QUOTA)
        self.quota = QUOTA
        self.cluster[1].kill()
        self.cluster.start()
        cache, durable = (self.connect(self.cluster[1], database) for database in (1, 0))
        self.assertEqual(cache.call("DBSIZE"), 20000)
        cache.call("PROJECT", "SET-LIMITS", "shop", "STATE", "active")
        self.assertEqual(self.write(durable, [("INCR", "n")] * 100), list(range(1, 101)))
        self.wait_within_quota(cache)
        self.assertGreater(used_bytes(cache), QUOTA * 0.98)

    def test_a_new_project_with_the_same_name_has_no_policy(self):
        cache, _ = self.begin()
        self.write(cache, [*sets("k", range(3000)), ("PROJECT", "DELETE", "shop")])
        self.cluster[1].call("PROJECT", "CREATE", "shop", "QUOTA", QUOTA)
        cache = self.connect(self.cluster[1], 1)
        self.exhaust(cache)
        self.assertLessEqual(used_bytes(cache), QUOTA)
