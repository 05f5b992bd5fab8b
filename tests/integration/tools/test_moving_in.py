"""Moving in: keys of a running Redis come into a project, while clients write to it."""

import json
import os
import random
import signal
import subprocess
import threading

from harness.case import asan, quick
from harness.cli import NO, OK, REFUSED, UNREACHABLE
from harness.cluster import free_port
from harness.contents import contents_of, fill
from harness.fixtures.migration import ImportTest
from harness.redis_server import Redis


class MovingInTest(ImportTest):
    @quick
    @asan
    def test_changes_are_followed_until_the_switch(self):
        redis = Redis(self)
        source = redis.client()
        names = [f"key {i}" for i in range(3000)] + [b"\xff\x00binary"]
        for name in names:
            source.call("SET", name, random.randbytes(random.randrange(200)))
        source.call("SET", "large", bytes(3 << 20))
        stop = threading.Event()

        def write(number):
            client, dice = redis.client(), random.Random(number)
            while not stop.is_set():
                name, other = dice.choice(names), dice.choice(names)
                dice.choice([
                    lambda: client.call("SET", name, dice.random()),
                    lambda: client.call("SET", name, dice.random(), "PX", 10_000_000),
                    lambda: client.call("DEL", name),
                    lambda: client.call("APPEND", name, "x"),
                    lambda: client.call("PEXPIRE", name, 20_000_000),
                    lambda: client.call("PERSIST", name),
                    lambda: client.call("PEXPIRE", name, 1),
                    lambda: client.call("MSET", name, 1, other, 2),
                    lambda: client.call("EVAL", "redis.call('set', KEYS[1], 'script')", 1, name),
                ])()

        writers = [threading.Thread(target=write, args=(i,)) for i in range(3)]
        process = self.start_import(redis.url, "-p", "shop")
        for writer in writers:
            writer.start()
        try:
            self.wait_until_caught_up(process)
        finally:
            stop.set()
            for writer in writers:
                writer.join()
        source.call("SET", "last", "1")
        process.send_signal(signal.SIGINT)
        _, err = self.finish(process, OK)
        self.assertIn("all keys of 127.0.0.1", err)
        self.assert_same(redis, "shop", [*names, "large", "last"])

    @asan
    def test_all_types_and_databases_are_copied_and_followed(self):
        redis = Redis(self, "--databases", "20")
        source, copy = redis.client(), self.cluster[1].client("default")
        fill(source)
        copy.call("RPUSH", "large list", "must not remain")
        process = self.start_import(redis.url)
        self.wait_until_caught_up(process)
        self.assertEqual(contents_of(copy), contents_of(source))
        source.call("LPOP", "large list", 5)
        source.call("SET", "hash", "now a string")
        source.call("DEL", "large set")
        source.call("XACK", "stream", "workers", "1-1")  # Change tracking does not report this.
        source.pipeline([("SELECT", 7), ("SADD", "hash", "in a new database")])
        process.send_signal(signal.SIGINT)
        self.finish(process, OK)
        self.assertEqual(contents_of(copy), contents_of(source))

        source.call("RPUSH", "large list", bytes(17 << 20))
        source.pipeline([("SELECT", 17), ("RPUSH", "high", "a")])
        _, err = self.run_import(redis.url, "--until-caught-up", expect=NO)
        self.assertIn("databases that the project lacks (1)", err)
        self.assertIn('max_value, or members over 1 MiB (1): "large list"', err)
        self.run_import(f"{redis.url}/17", "--db", 2, "--until-caught-up")
        source.pipeline([("MOVE", "high", 2), ("SELECT", 0), ("RPOP", "large list")])
        self.assertEqual(contents_of(copy), contents_of(source))

    def test_collections_that_change_while_they_are_copied(self):
        redis = Redis(self)
        source = redis.client()
        fill(source)
        process = self.start_import(redis.url)
        waiter = threading.Thread(target=self.wait_until_caught_up, args=(process,))
        waiter.start()
        while waiter.is_alive():
            source.pipeline([
                ("LMOVE", "large list", "large list", "LEFT", "RIGHT"),
                ("XADD", "stream", "MAXLEN", 600, "*", "a", "b"),
                ("XREADGROUP", "GROUP", "workers", random.randrange(50), "STREAMS", "stream", ">"),
                random.choice([("RENAME", "large set", "moved"), ("RENAME", "moved", "large set")]),
            ])
            waiter.join(0.003)
        process.send_signal(signal.SIGINT)
        self.finish(process, OK)
        self.assertEqual(contents_of(self.cluster[1].client("default")), contents_of(source))

    def test_what_cannot_be_taken_is_told(self):
        redis = Redis(self, "--requirepass", "p@ss/word")
        source = redis.client()
        source.call("AUTH", "p@ss/word")
        source.call("SELECT", 2)
        source.call("SET", "user:1", "one")
        source.call("SET", "user:2", "")
        source.call("SET", "other", "1")
        source.call("SET", "user:huge", bytes(17 << 20))
        for i in range(7):
            source.call("SET", f"user:{i}" + 65536 * "x", "1")
            source.call("HSET", f"user:h{i}", "a", "b")
        source.call("XADD", "user:stream", "*", "a", "b")
        words = (f"{redis.url}/2", "--match", "user:*", "--json", "--until-caught-up")
        for dry in ((), ("--dry-run",)):
            out, err = self.run_import(*words, *dry, expect=NO, REDISCLI_AUTH="p@ss/word")
            told = json.loads(out)
            left = told["left_out"]
            self.assertEqual(told["checked" if dry else "imported"], 10)
            self.assertEqual((left["key"]["count"], len(left["key"]["first"])), (7, 5))
            self.assertEqual(left["value"], {"count": 1, "first": ["user:huge"]})
            self.assertIn("skipped: keys that are empty or over 64 KiB (7): ", err)
        copy = self.cluster.nodes[0].client("default")
        self.assertEqual((copy.call("DBSIZE"), copy.call("GET", "user:2")), (10, b""))
        _, err = self.run_import(*words, expect=REFUSED, REDISCLI_AUTH="wrong")
        self.assertIn("REDISCLI_AUTH", err)
        self.assertNotIn("wrong", err)

    def test_batches_fit_a_small_max_value(self):
        self.cluster = self.start_cluster(1, shards=1, max_value="4KiB")
        self.use(self.cluster)
        redis = Redis(self)
        names = [f"key {i}" for i in range(1000)]
        redis.client().pipeline([("SET", name, bytes(1000), "EX", 9000) for name in names])
        self.run_import(redis.url, "-p", "p" * 128, "--until-caught-up")
        self.assert_same(redis, "p" * 128, names[::50])

    def test_a_source_that_tells_no_changes_is_copied_once(self):
        redis = Redis(self, "--rename-command", "CLIENT", "")
        redis.client().call("MSET", "a", 1, "b", 2)
        copy = self.cluster.nodes[0].client("default")
        copy.call("SET", "old", "1")
        self.assertIn("--until-caught-up", self.run_import(redis.url, expect=REFUSED)[1])
        self.assertEqual(copy.call("DBSIZE"), 1)
        self.run_import(redis.url, "--until-caught-up")
        self.assertEqual(copy.call("DBSIZE"), 3)
        self.run_import(redis.url, "--until-caught-up", "--strategy", "replace", "--yes")
        self.assert_same(redis, "default", "ab")

    def test_a_source_that_is_emptied_or_ends(self):
        redis = Redis(self)
        redis.client().call("SET", "a", 1)
        process = self.start_import(redis.url)
        self.wait_until_caught_up(process)
        redis.client().call("FLUSHALL")
        self.assertIn("the same import again", self.finish(process, UNREACHABLE)[1])
        process = self.start_import(redis.url)
        self.wait_until_caught_up(process)
        # Nobody tells changes any more, though the connection that they would come by is there.
        redis.client().call("CLIENT", "KILL", "TYPE", "normal")
        redis.client().call("SET", "a", 2)
        process.send_signal(signal.SIGINT)
        self.finish(process, OK)
        self.assert_same(redis, "default", "a")
        process = self.start_import(redis.url, "--reconnect", "1ms")
        self.wait_until_caught_up(process)
        redis.end()
        self.assertIn("not all keys are copied", self.finish(process, UNREACHABLE)[1])
        self.run_import(redis.url, expect=UNREACHABLE)

    @quick
    def test_what_keyv_wrote(self):
        redis = Redis(self)
        source = redis.client()
        source.call("SET", "shop::a", '{"value":"x","expires":1}', "PX", 5_000_000)
        source.call("SET", "shop::shop:b", '{"value":{"c":1}}')
        source.call("SET", "users::a", '{"value":2}')
        source.call("SADD", "namespace:shop", "shop:b")
        url = (redis.url, "--until-caught-up")
        self.run_import(*url, "--keyv", "prefixes", "-p", "all")
        self.run_import(*url, "--keyv", "kv", "-p", "shop")
        together, alone = (self.cluster.nodes[0].client(name) for name in ("all", "shop"))
        self.assertEqual(together.call("MGET", "shop:a", "shop:b", "users:a"),
                         [b'{"value":"x","expires":1}', b'{"value":{"c":1}}', b'{"value":2}'])
        self.assertEqual(alone.call("MGET", "a", "b"), [b'"x"', b'{"c":1}'])
        self.assertEqual((together.call("DBSIZE"), alone.call("DBSIZE")), (3, 2))
        for client, name in ((together, "shop:a"), (alone, "a")):
            self.assertGreater(client.call("PTTL", name), 4_000_000)
        source.call("SET", "namespace:ip:::1", '{"value":3}', "PX", 2**53)
        self.run_import(*url, "--keyv", "kv", "-p", "namespace")
        self.assertEqual(self.cluster.nodes[0].client("namespace").call("GET", "ip:::1"), b"3")
        table = os.path.join(self.folder, "keyv.csv")
        with open(table, "w", encoding="utf-16") as file:
            file.write('shop:d,"{""value"":""\u00e4""}"\nshop:e,"{""value"":1,""expires"":1000}"\n')
        _, err = self.run_import(table, "--keyv", "kv", "-p", "shop")
        self.assertIn("1 key had expired", err)
        self.assertEqual(alone.call("MGET", "d", "e"), ['"\u00e4"'.encode(), None])

    def test_tls(self):
        key, certificate = f"{self.folder}/key", f"{self.folder}/certificate"
        subprocess.run(
            ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1",
             "-nodes", "-subj", "/CN=cache", "-addext", "subjectAltName=IP:127.0.0.1",
             "-keyout", key, "-out", certificate],
            check=True, capture_output=True)
        port = free_port()
        redis = Redis(self, "--tls-port", str(port), "--tls-cert-file", certificate,
                      "--tls-key-file", key, "--tls-auth-clients", "no")
        redis.client().call("MSET", "a", 1, "b", bytes(1 << 20))
        url = f"rediss://127.0.0.1:{port}"
        self.assertIn("SSL_CERT_FILE", self.run_import(url, expect=UNREACHABLE)[1])
        self.run_import(f"rediss://localhost:{port}", expect=UNREACHABLE, SSL_CERT_FILE=certificate)
        process = self.start_import(url, SSL_CERT_FILE=certificate)
        self.wait_until_caught_up(process)
        redis.client().call("SET", "c", 3)
        process.send_signal(signal.SIGINT)
        self.finish(process, OK)
        self.assert_same(redis, "default", "abc")
