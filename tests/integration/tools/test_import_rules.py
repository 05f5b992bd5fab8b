"""The two rules of an import: it accounts for every key, and removes only what it was asked to."""

import gzip
import itertools
import shutil
import subprocess
from pathlib import Path

from harness.case import asan
from harness.cli import LOCAL, NO, REFUSED, UNREACHABLE, USAGE
from harness.cluster import ROOT, free_port
from harness.contents import contents_of, fill
from harness.fixtures.collection_tools import REPLACE
from harness.fixtures.migration import NO_TRACKING, WITH_AOF, RulesTest
from harness.redis_server import RedisCluster
from harness.resp import info_of

ONCE = "--until-caught-up"


class AccountingTest(RulesTest):
    def test_sources_strategies_and_databases(self):
        self.start_source(*WITH_AOF)
        theirs, own = {(0, "a"), (0, "b"), (2, "c")}, {(db, "own") for db in range(4)}
        self.put(self.source, theirs)
        for source, strategy in itertools.product(self.sources(), ((), REPLACE)):
            choices = [
                ((), theirs, range(4)),
                (("--match", "[ac]"), {(0, "a"), (2, "c")}, range(4)),
                (("--source-db", 2), {(0, "c")}, [0]),
                (("--source-db", 0, "--db", 3), {(3, "a"), (3, "b")}, [3]),
                (("--db", 2), {(2, "a"), (2, "b")} if "://" in source else {(2, "c")}, [2]),
            ]
            for words, copied, replaced in choices:
                with self.subTest(source=source, words=words + strategy):
                    self.copy.call("FLUSHALL")
                    self.put(self.copy, own)
                    counts = self.tally(source, ONCE, *words, *strategy)
                    self.assertEqual(counts, [len(copied), 0, 3 - len(copied), 0])
                    kept = {key for key in own if not strategy or key[0] not in replaced}
                    self.assertEqual(self.keys(), copied | kept)
        _, err = self.run_import(self.path("dump.rdb"), "--db", 1, *REPLACE, expect=USAGE)
        self.assertIn("--source-db: 0, 2", err)

    @asan
    def test_a_replacement_needs_consent_to_skipped_keys_or_none(self):
        self.start_source(*WITH_AOF, "--databases", "20")
        self.put(self.source, {(0, "a"), (0, ""), (17, "b")})
        for source in self.sources():
            self.put(self.copy, {(0, "own")})
            for dry, words in itertools.product(((), ("--dry-run",)), ((), ("--source-db", 1))):
                _, err = self.run_import(source, ONCE, *REPLACE, *words, *dry, expect=REFUSED)
                self.assertIn("--allow-empty" if words else "--skip-refused", err)
                self.assertEqual(self.keys(), {(0, "own")})
            counts = self.tally(source, ONCE, *REPLACE, "--skip-refused", expect=NO)
            self.assertEqual((counts, self.keys()), ([1, 0, 0, 2], {(0, "a")}))
            self.run_import(source, ONCE, *REPLACE, "--source-db", 1, "--allow-empty")
            self.assertEqual(self.keys(), set())

    def test_a_skipped_key_leaves_the_key_of_the_project(self):
        self.cluster = self.start_cluster(1, shards=1, max_value="4KiB")
        self.use(self.cluster)
        self.cluster.wait_newest_level()
        self.start_source()
        own = ["string", "short", "medium", "long"]
        self.put(self.copy, {(0, name) for name in own})
        self.source.call("MSET", "string", bytes(100_000), "fits", 1, "grows", 1)
        for name, length in (("short", 1), ("medium", 100), ("long", 20_000)):
            self.source.call("RPUSH", name, *range(length), bytes(5000))
        process = self.follow()
        self.source.pipeline([("DEL", "string", "long"), ("APPEND", "grows", bytes(5000))])
        self.assertNotIn("all keys", self.cut_over(process, NO)[1])
        self.assertEqual(self.copy.call("MGET", *own, "fits", "grows"), [b"old"] * 4 + [b"1", None])

    def test_databases_are_not_overlooked_without_info(self):
        self.start_source("--databases", "20")
        self.put(self.source, {(0, "a"), (17, "b")})
        self.source.call("ACL", "SETUSER", "default", "-info")
        self.assertEqual(self.tally(self.redis.url, ONCE, expect=NO), [1, 0, 0, 1])
        self.source.call("ACL", "SETUSER", "default", "-select")
        self.assertNotIn("all keys", self.run_import(self.redis.url, ONCE)[1])

    def test_the_tracked_keys_are_limited(self):
        self.start_source()
        self.source.call("MSET", "a", 1, "b", 2)
        for words in ((), ("--dry-run",)):
            _, err = self.run_import(self.redis.url, "--max-keys", 1, *words, expect=REFUSED)
            self.assertIn("--max-keys", err)
        self.assertEqual(self.keys(), set())
        process = self.follow("--max-keys", 2)
        self.source.call("SET", "c", 3)
        self.assertIn("--max-keys", self.finish(process, REFUSED)[1])

    @asan
    def test_collections_and_idle_streams_share_transactions(self):
        self.start_source()
        for i in range(40):
            self.source.pipeline([
                ("RPUSH", f"short{i}", *range(40)), ("RPUSH", f"long{i}", *range(1100)),
                ("XADD", f"x{i}", 1, "f", "v"), ("XGROUP", "CREATE", f"x{i}", "g", 0),
                ("XREADGROUP", "GROUP", "g", "c", "STREAMS", f"x{i}", ">"),
            ])  # fmt: skip
        process = self.follow()
        self.source.pipeline([("XACK", f"x{i}", "g", 1) for i in range(20)])
        self.source.call("XCLAIM", "x30", "g", "c", 0, 1, "IDLE", 9_000_000, "JUSTID")
        self.copy.call("DEL", "x31")  # An eviction would do the same.
        self.cut_over(process)
        n_transactions = int(info_of(self.copy, "commandstats")["cmdstat_exec"]["calls"])
        self.assertIn(n_transactions, range(1, 40))
        self.assertGreater(self.copy.call("XPENDING", "x30", "g", "-", "+", 1)[0][2], 8_000_000)
        self.assertEqual(self.differences(self.redis), {})


class DumpTest(RulesTest):
    @asan
    def test_an_aof_is_loaded_whole_and_left_unchanged(self):
        self.start_source(*WITH_AOF)
        fill(self.source)
        directory = Path(self.path("appendonlydir"))
        for preamble in ("yes", "no"):
            self.source.call("CONFIG", "SET", "aof-use-rdb-preamble", preamble)
            self.rewrite_aof()
            self.source.call("SET", "late", preamble)
            before = {path: path.read_bytes() for path in directory.iterdir()}
            base, tail, manifest = sorted(before)
            joined = self.path("joined", before[base] + before[tail])
            for source in (directory, manifest, joined):
                self.copy.call("FLUSHALL")
                self.run_import(str(source))
                self.assertEqual(self.copy.call("GET", "late"), preamble.encode())
                self.assertEqual(contents_of(self.copy).keys(), contents_of(self.source).keys())
            link = Path(self.path(f"latest-{preamble}.rdb"))
            link.symlink_to(base)
            for part in (base, tail, link):
                self.assertIn("one part", self.run_import(str(part), expect=LOCAL)[1])
            self.assertEqual({path: path.read_bytes() for path in directory.iterdir()}, before)
        self.assertIn("warning", self.run_import(shutil.copy(base, self.folder))[1])
        tail.unlink()
        self.assertIn(tail.name, self.run_import(str(directory), expect=LOCAL)[1])

    def test_a_copy_from_the_time_of_a_rewrite_is_refused(self):
        self.start_source(*WITH_AOF)
        self.source.call("SET", "early", 1)
        saved = shutil.copytree(self.path("appendonlydir"), self.path("saved"))
        self.rewrite_aof()
        self.source.call("SET", "late", 1)
        shutil.copy(self.path("appendonlydir/appendonly.aof.2.incr.aof"), saved)
        self.assertIn("later increment", self.run_import(saved, expect=LOCAL)[1])

    @asan
    def test_joined_dumps_and_archives_are_refused(self):
        self.start_source("--rdbcompression", "no")
        self.source.pipeline([("SET", "large", bytes(1_100_000)), ("SAVE",)])
        data = Path(self.path("dump.rdb")).read_bytes()
        _, err = self.run_import(self.path("all.rdb", data * 2), expect=LOCAL)
        self.assertIn("several dumps", err)
        for kind in ("tar", "gztar"):
            archive = shutil.make_archive(self.path("saved"), kind, self.folder, "dump.rdb")
            self.assertIn("tar archive", self.run_import(archive, expect=LOCAL)[1])
        self.source.pipeline([("SET", "large", data[:100]), ("SAVE",)])
        self.assertEqual(self.tally(self.path("dump.rdb")), [1, 0, 0, 0])

    def test_a_damaged_dump_changes_nothing(self):
        self.put(self.copy, {(0, "own")})
        write = b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n"
        damaged = {
            "truncated.aof": (write + write[:-3], "redis://HOST"),
            "failing.aof": (write + b"*2\r\n$4\r\nINCR\r\n$1\r\nk\r\n", "cannot load"),
            "empty.aof": (b"", "is not an RDB file"),
            "truncated.gz": (gzip.compress(write)[:-4], "cannot decompress"),
            "bad.manifest": (b"file ../a seq 1 type b\n", "invalid"),
        }
        for name, (data, message) in damaged.items():
            _, err = self.run_import(self.path(name, data), *REPLACE, expect=LOCAL)
            self.assertIn(message, err)
        self.assertEqual(self.keys(), {(0, "own")})

    def test_expired_keys_of_a_dump_are_counted(self):
        expired = b"\xfc" + (1000).to_bytes(8, "little") + b"\x00\x01e\x01v"
        # Valkey loads the version of Redis 7.4 only on request.
        version = b"0012" if (self.programs / "valkey-server").exists() else b"0009"
        data = b"REDIS" + version + b"\xfe\x03\x00\x01k\x01v" + expired + b"\xff" + bytes(8)
        for marker in (b"", b"0a" * 20):
            self.assertEqual(self.tally(self.path("dump", data + marker), "--db", 1), [1, 1, 0, 0])
        self.assertEqual(self.keys(), {(1, "k")})

    def test_any_file_may_be_compressed(self):
        suffixes = {"gzip": "gz", "zstd": "zst", "xz": "xz", "bzip2": "bz2", "lz4": "lz4"}
        suffixes["pzstd"] = "zst"
        for program in filter(shutil.which, suffixes):
            packed = subprocess.check_output([program, "-c"], input=f"{program},1\n".encode())
            path = self.path(f"table.csv.{suffixes[program]}", packed)
            _, err = self.run_import(path, expect=LOCAL, PATH=self.folder)
            self.assertIn(f"needs {program.removeprefix('p')}", err)
            self.run_import(path)
            self.assertEqual(self.copy.call("GET", program), b"1")


class AccessTest(RulesTest):
    def test_the_dry_run_predicts_that_changes_cannot_be_followed(self):
        self.start_source()
        user = ("ACL", "SETUSER", "move", "on", ">secret", "~*", "+@all")
        url = self.redis.url.replace("//", "//move:secret@")
        for denied in ("resetchannels", "-ping", "-client"):
            self.source.call(*user, denied)
            for words in (("--dry-run",), ("--notifications", "enable")):
                _, err = self.run_import(url, *words, expect=REFUSED)
            self.run_import(url, "--dry-run", ONCE)
            self.source.call(*user[:3], *err.split("SETUSER NAME ")[1].split(".")[0].split())
            self.run_import(url, "--dry-run")
        self.start_source(*NO_TRACKING)
        self.run_import(self.redis.url, "--dry-run", expect=REFUSED)
        self.run_import(self.redis.url, "--dry-run", "--notifications", "enable")
        self.assertEqual(self.source.call("CONFIG", "GET", "notify-keyspace-events")[1], b"")

    def test_the_advice_matches_the_refusal(self):
        self.start_source()
        self.assertIn("--source-db", self.run_import(f"{self.redis.url}/99", expect=REFUSED)[1])
        self.source.pipeline([("SET", "k", 1), ("ACL", "SETUSER", "default", "resetkeys")])
        self.assertIn("ACL SETUSER", self.run_import(self.redis.url, expect=UNREACHABLE)[1])

    def test_a_client_certificate_is_presented(self):
        script = Path(ROOT, "scripts/make-certs")
        subprocess.check_output([script, self.folder, "t", "1", "127.0.0.1"])
        ca, cert, key = map(self.path, ("ca.pem", "client.pem", "client.key"))
        port = free_port()
        self.start_source(
            "--tls-port", str(port), "--tls-ca-cert-file", ca,
            "--tls-cert-file", self.path("node-1.pem"), "--tls-key-file", self.path("node-1.key"),
        )  # fmt: skip
        self.source.call("SET", "k", 1)
        url = (f"rediss://127.0.0.1:{port}", "--source-ca-file", ca)
        self.assertIn("--source-cert-file", self.run_import(*url, expect=UNREACHABLE)[1])
        for prefix in ("--source-", "--"):
            files = (f"{prefix}cert-file", cert, f"{prefix}key-file", key)
            self.run_import(*url, ONCE, *files)
            self.run_cli("compare", *url, *files)
        self.run_import(*url, "--source-cert-file", self.path("none"), expect=USAGE)


class RedisClusterTest(RulesTest):
    def setUp(self):
        super().setUp()
        self.redis = RedisCluster(self, 3)
        self.redis.write(*(("SET", f"key:{i}", i) for i in range(90)))

    @asan
    def test_one_command_covers_all_primaries(self):
        first = self.redis.nodes[0]
        self.run_import(first.url, "--single-node", *REPLACE, expect=USAGE)
        self.assertNotIn("all keys", self.run_import(first.url, ONCE, "--single-node")[1])
        self.assertEqual(len(self.differences(first)), 90 - first.client().call("DBSIZE"))
        self.redis.write(*(("XADD", name, 1, "f", "v") for name in "abc"))
        process = self.follow(*REPLACE)
        self.redis.write(*(("XGROUP", "CREATE", name, "g", 0) for name in "abc"))
        self.redis.write(*(("DEL", f"key:{i}") for i in range(20)))
        self.assertIn("93 copied", self.cut_over(process)[1])
        self.assertEqual(self.differences(first, "--single-node"), {})
        own = {(0, "{a}"), (0, "{b}"), (0, "{c}"), (1, "own")}
        self.put(self.copy, own)
        self.redis.write(("ACL", "SETUSER", "default", "-info"))
        self.assertEqual(self.differences(first), dict.fromkeys(own, "extra"))
        self.redis.nodes[2].end()
        self.run_import(first.url, ONCE, *REPLACE, expect=UNREACHABLE)
        self.assertEqual(len(self.keys()), 73 + len(own))

    def test_a_slot_moves_to_a_new_primary(self):
        old, new = self.redis.nodes[0], self.redis.add_node()
        self.redis.wait_agreed()
        self.redis.write(("SET", "b", "before"))
        slot = ("CLUSTER", "SETSLOT", old.client().call("CLUSTER", "KEYSLOT", "b"))
        process = self.follow()
        new.client().call(*slot, "IMPORTING", old.id)
        old.client().call(*slot, "MIGRATING", new.id)
        old.client().call("MIGRATE", "127.0.0.1", new.port, "b", 0, 60_000)
        self.assertIn("resharding", self.run_import(old.url, *REPLACE, expect=UNREACHABLE)[1])
        next(line for line in process.stderr if line.startswith(b"reconnecting"))
        for node in reversed(self.redis.nodes):
            node.client().call(*slot, "NODE", new.id)
        new.client().call("SET", "{b}", "after")
        self.wait_until_caught_up(process)
        self.cut_over(process)
        self.assertEqual(self.copy.call("MGET", "b", "{b}"), [b"before", b"after"])
        self.assertEqual(self.differences(self.redis), {})

    def test_a_primary_that_restarts_deletes_nothing(self):
        process = self.follow()
        _, empty, saved = self.redis.nodes
        saved.client().call("SAVE")
        saved.end()
        saved.start()
        self.wait_until_caught_up(process)
        empty.end()
        empty.start()
        self.assertIn("come back with 0", self.finish(process, REFUSED)[1])
        self.assertEqual(len(self.keys()), 90)
