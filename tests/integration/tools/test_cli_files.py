"""Export and import by the command line: nothing gets lost, and a bad file changes nothing."""

import glob
import json
import os
import re
import signal
import socket
import subprocess
import threading

from harness.case import asan, gate_asan, quick
from harness.cli import INTERRUPTED, LOCAL, NO, OK, REFUSED, UNREACHABLE, USAGE, CliTest
from harness.cluster import Options
from harness.wait import wait_for


class FilesTest(CliTest):
    @quick
    @asan
    def test_lines_round_trip_loses_nothing(self):
        cluster = self.start_cluster()
        self.use(cluster)
        expected = {b"\x00\xff": b"\xfe" * 100, b"a\nb": b"", "schlüssel".encode(): "wért\u2028".encode(),
                    b'"\\': b'{"json": 1}', b"x" * 65536: b"long key", b"big": os.urandom(3 << 20)}
        with cluster[1].client("from") as client:
            for key, value in expected.items():
                client.call("SET", key, value)
            client.call("SET", "soon", "x", "PX", 3600000)
        path = self.path("all.jsonl")
        self.assertEqual(self.json("export", path, "-p", "from")["exported"], 7)
        self.assertEqual(os.stat(path).st_mode & 0o600, 0o600)
        with open(path, encoding="utf-8") as file:
            self.assertEqual(len([json.loads(line) for line in file]), 9)
        for strategy in ("merge", "replace"):
            result = self.json("import", path, "-p", strategy, "--strategy", strategy, "--yes")
            self.assertEqual((result["imported"], result["strategy"]), (7, strategy))
            with cluster[2].client(strategy) as client:
                self.assertEqual(client.call("DBSIZE"), 7)
                for key, value in expected.items():
                    self.assertEqual(client.call("GET", key), value)
                    self.assertEqual(client.call("PTTL", key), -1)
                self.assertTrue(3000000 < client.call("PTTL", "soon") <= 3600000)

    @quick
    def test_export_respects_an_existing_target(self):
        self.use(self.start_cluster(1))
        self.run_cli("set", "k", "1")
        private, pipe = self.path("private.json"), self.path("pipe.json")
        os.close(os.open(private, os.O_CREAT, 0o600))
        self.run_cli("export", private)
        self.assertEqual(os.stat(private).st_mode & 0o777, 0o600)
        os.mkfifo(pipe)
        reader = os.open(pipe, os.O_RDONLY | os.O_NONBLOCK)
        self.addCleanup(os.close, reader)
        self.run_cli("export", pipe)
        with open(private, "rb") as file:
            self.assertEqual(os.read(reader, 4096), file.read())

    @quick
    @asan
    def test_object_form(self):
        cluster = self.start_cluster()
        self.use(cluster)
        text = '{"a": {"b": [1, 2.50, 1e400, 12345678901234567890123]}, "ü\\u00e9": "x\\n", "n": null}'
        self.run_cli("import", stdin=text.encode())
        self.assertEqual(cluster[1].call("GET", "a"), b'{"b": [1, 2.50, 1e400, 12345678901234567890123]}')
        self.assertEqual(cluster[1].call("GET", "üé"), b'"x\\n"')
        out = self.run_cli("export").out
        self.assertEqual(json.loads(out), json.loads(text))
        self.run_cli("import", "-p", "again", stdin=out)
        self.assertEqual(self.run_cli("export", "-p", "again").out, out)
        self.assertEqual(json.loads(self.run_cli("export", "--prefix", "n").out), {"n": None})
        self.assertEqual(self.run_cli("export", "-p", "empty").out, b"{}\n")
        self.run_cli("set", "n", "1", "--ttl", "1h")
        self.assertIn("1 key has an expiry", self.run_cli("export").err)
        path = self.path("kept.json", "before")
        for key, value, words in ((b"t", b"plain", 'the value of "t" is not JSON'), (b"\xff", b"1", "is not UTF-8")):
            cluster[1].call("SET", key, value)
            result = self.run_cli("export", path, expect=LOCAL)
            self.assertIn(words, result.err)
            self.assertIn("--format lines", result.err)
            cluster[1].call("DEL", key)
        with open(path, encoding="utf-8") as file:
            self.assertEqual(file.read(), "before")
        self.assertEqual(sorted(os.listdir(self.folder)), ["kept.json"])

    @quick
    @asan
    def test_bad_files(self):
        self.use(self.start_cluster())
        good = b'{"invoke_kv_lines":1}\n{"key":"a","value":"1"}\n{"invoke_kv_end":1}\n'
        for data, words in (
            (b"", "the file is empty"), (b"[]", "expected a JSON object"), (b'{"a":1', "ends within"),
            (b'{"a":1}x', "unexpected data after"), (b'{"a":\xff}', "not UTF-8"), (b'{"":1}', "a key must have"),
            (b'{"a":"\xff"}', "not UTF-8"), (good[:-30], "unexpected end"), (good[:-20], "truncated"), (good + good, "concatenated"),
            (b'{"k' + b"x" * 70000 + b'":1}', "65536"), (good.replace(b"end\":1", b"end\":2"), "missing"),
            (b'{"a":' + b"[" * 2000 + b"]" * 2000 + b"}", "nested too deeply"),
        ):
            for strategy in ("merge", "replace"):
                result = self.run_cli("import", "-p", strategy, "--strategy", strategy, "--yes", stdin=data, expect=LOCAL)
                self.assertIn(words, result.err)
                self.assertRegex(result.err, r"standard input: line \d+: ")
        self.assertIn("NOPROJECT", self.run_cli("usage", "-p", "replace", expect=NO).err)
        self.run_cli("import", self.path("missing"), expect=LOCAL)
        self.assertEqual(self.json("import", "--dry-run", "-p", "dry", stdin=good)["checked"], 1)
        self.json("import", "--dry-run", "-p", "dry", "--strategy", "replace", stdin=good)
        self.run_cli("usage", "-p", "dry", expect=NO)
        # A key that comes twice: the last one stays, whatever the strategy.
        for strategy in ("merge", "replace"):
            self.run_cli("import", "-p", strategy, "--strategy", strategy, "--yes", stdin=b'{"a":1,"b":2,"a":3}')
            self.assertEqual(json.loads(self.run_cli("export", "-p", strategy, "--prefix", "a").out), {"a": 3})

    @quick
    def test_a_table_round_trip(self):
        cluster = self.start_cluster(1)
        self.use(cluster)
        expected = {"key": "value", " ": "", "a,b;\"c\"\t": ' {"json": "x\r\ny"}', "ü": "1"}
        for key, value in expected.items():
            cluster[1].call("SET", key, value)
        cluster[1].call("SET", "soon", "x", "PX", 3600000)
        path = self.path("all.CSV")
        self.assertEqual(self.json("export", path)["expiries_left_out"], 0)
        self.assertEqual(self.json("import", path, "-p", "copy")["imported"], 5)
        for key, value in expected.items():
            self.assertEqual(cluster[1].call("GET", key, project="copy"), value.encode())
        self.assertGreater(cluster[1].call("PTTL", "soon", project="copy"), 3000000)
        self.assertIn("use .json", self.run_cli("export", self.path("all.xlsx"), expect=USAGE).err)
        self.run_cli("export", "--format", "object", "--prefix", "ü", self.path("all.txt"))
        cluster[1].call("SET", "a", b"\xff")
        self.assertIn("use --format lines", self.run_cli("export", path, expect=LOCAL).err)

    @quick
    def test_what_could_mean_two_things(self):
        cluster = self.start_cluster(1)
        self.use(cluster)
        line = self.path("sessions.json", '{"key":"a","value":"x"}\n')
        self.assertIn("the format is ambiguous", self.run_cli("import", line, expect=LOCAL).err)
        self.run_cli("import", line, "--format", "lines")
        self.assertEqual(self.run_cli("list").text, "a\n")
        for column in ("ttl", "expires_at", "Expiry"):
            table = self.path("t.csv", f"key,value,{column}\na,y,3600000\n")
            self.assertIn(f"'{column}'", self.run_cli("import", table, expect=LOCAL).err)
        table = self.path("t.csv", "key,value,TTL (ms),note\nb,y,3600000,x\n")
        self.assertIn("TTL (ms)", self.run_cli("import", table).err)
        self.assertEqual(self.json("import", table)["left_out_columns"], ["note"])
        self.assertGreater(cluster[1].call("PTTL", "b"), 3000000)
        self.assertIn("--match", self.run_cli("import", table, "--match", "x", expect=USAGE).err)

    @quick
    def test_export_skips_unfinished_uploads(self):
        cluster = self.start_cluster()
        self.use(cluster)
        self.run_cli("set", "stream:a", "1")
        cluster[1].call("MSET", b"\0stream:id:file", b"\xff", b"\0stream", "2")
        exported = json.loads(self.run_cli("export", "--format", "object").out)
        self.assertEqual(sorted(exported), ["\0stream", "stream:a"])

    @quick
    @asan
    def test_replace_keeps_all_when_the_export_failed(self):
        self.use(self.start_cluster())
        replace = ("import", "--format", "lines", "--strategy", "replace", "--yes")
        self.run_cli("set", "old", "1")
        with socket.socket() as down:  # it does not listen
            down.bind(("127.0.0.1", 0))
            source = {"INVOKE_KV_SERVER": f"127.0.0.1:{down.getsockname()[1]}", "INVOKE_KV_TIMEOUT": "1s"}
            failed = self.run_cli("export", "--format", "lines", environment=source, expect=UNREACHABLE)
        self.assertEqual(failed.out, b"")
        for data in (failed.out, b"\n \n"):
            for options in ((), ("--dry-run",)):
                self.assertIn("is empty", self.run_cli(*replace, *options, stdin=data, expect=LOCAL).err)
        whole = self.run_cli("export", "--format", "lines").out
        for size in range(1, len(whole) - 1):
            if size % 10 == 0 or whole[size - 1:size] == b"\n":
                self.run_cli(*replace, stdin=whole[:size], expect=LOCAL)
        self.assertEqual(self.run_cli("list").text, "old\n")
        # Written by hand, without marks; then the export of a project that has no keys.
        self.run_cli(*replace, stdin=b'{"key":"new","value":"2"}')
        self.assertEqual(self.run_cli("list").text, "new\n")
        self.run_cli(*replace, stdin=self.run_cli("export", "--format", "lines", "-p", "none").out)
        self.assertEqual(self.run_cli("list").text, "")

    def test_eventual_export_needs_no_quorum_and_omits_expired_keys(self):
        cluster = self.start_cluster()
        survivor = cluster.others(cluster.leader_of())[0]
        survivor.call("SET", "kept", "1")
        survivor.call("SET", "expired", "2", "PX", 3000)
        cluster.wait_caught_up()
        for node in cluster.others(survivor):
            node.kill()
        with survivor.client() as client:
            client.call("READONLY")
            wait_for(lambda: client.call("PTTL", "expired") <= 0, "the key to expire")
        self.use(cluster)
        export = ("export", "--format", "lines", "--consistency", "eventual")
        lines = self.run_cli(*export).text.splitlines()
        self.assertEqual(list(map(json.loads, lines[1:-1])), [{"key": "kept", "value": "1"}])
        refused = self.run_cli(*export, "--max-stale", "1ms", "--timeout", "300ms", expect=UNREACHABLE)
        self.assertEqual(refused.out, b"")

    def test_a_hundred_thousand_keys(self):
        cluster = self.start_cluster()
        self.use(cluster)
        path = self.path("in.jsonl")
        with open(path, "w", encoding="utf-8") as file:
            for i in range(100000):
                entry = {"key": f"key-{i:06d}", "value": f"value {i}"}
                if i % 7 == 0:
                    entry["ttl_ms"] = 10**10
                file.write(json.dumps(entry) + "\n")
        result = self.run_cli("import", path)
        self.assertRegex(result.err, r"imported 100,000 keys, .* keys/s")
        self.report(result.err.strip().splitlines()[-1])
        out = self.path("out.jsonl")
        result = self.run_cli("export", out)
        self.report(result.err.strip().splitlines()[-1])
        with open(out, encoding="utf-8") as file:
            lines = [json.loads(line) for line in file][1:-1]
        self.assertEqual([line["key"] for line in lines], [f"key-{i:06d}" for i in range(100000)])
        self.assertEqual([line["value"] for line in lines], [f"value {i}" for i in range(100000)])
        self.assertEqual([i for i, line in enumerate(lines) if "ttl_ms" in line], list(range(0, 100000, 7)))
        self.assertEqual(cluster[3].call("DBSIZE"), 100000)

    def test_export_and_import_while_leaders_die(self):
        cluster = self.start_cluster()
        self.use(cluster)
        self.environment["INVOKE_KV_TIMEOUT"] = "30s"
        path = self.path("in.jsonl")
        with open(path, "w", encoding="utf-8") as file:
            for i in range(60000):
                file.write(json.dumps({"key": f"key-{i:06d}", "value": "x" * 200}) + "\n")
        out = self.path("out.jsonl")
        for arguments, has_begun in (
            (("import", path), lambda: cluster[1].call("DBSIZE")),
            (("export", out), lambda: any(map(os.path.getsize, glob.glob(f"{out}*")))),
        ):
            process = self.spawn(*arguments)
            wait_for(has_begun, f"the {arguments[0]} to begin", 60, pause_s=0.01)
            victim = cluster.leader_of()
            victim.kill()
            _, err = process.communicate(timeout=120 * Options.slowdown())
            self.assertEqual(process.returncode, OK, err)
            victim.start()
            cluster.wait_ready()
        self.assertEqual(cluster[1].call("DBSIZE"), 60000)
        with open(out, encoding="utf-8") as file:
            keys = [json.loads(line)["key"] for line in list(file)[1:-1]]
        self.assertEqual(keys, [f"key-{i:06d}" for i in range(60000)])

    @asan
    def test_replace_is_one_step_for_every_reader(self):
        cluster = self.start_cluster()
        self.use(cluster)
        sizes = (3000, 1000)
        files = [
            self.path(f"{n}.json", json.dumps({f"{n}-{i:04d}": {"generation": n} for i in range(n)})) for n in sizes
        ]
        self.run_cli("import", files[0], "--strategy", "replace", "--yes")
        stop = threading.Event()
        wrong, looks = [], [0, 0, 0]

        def read(number):
            with cluster[number + 1].client() as client:
                while not stop.is_set():
                    commands = [("MULTI",), ("DBSIZE",), ("EXISTS", "3000-0000"), ("EXISTS", "1000-0999"), ("EXEC",)]
                    seen = client.pipeline(commands)[-1]
                    if seen not in ([3000, 1, 0], [1000, 0, 1]):
                        wrong.append(seen)
                    looks[number] += 1

        threads = [threading.Thread(target=_guard, args=(read, i, wrong)) for i in range(3)]
        for thread in threads:
            thread.start()
        for i in range(10):
            self.run_cli("import", files[(i + 1) % 2], "--strategy", "replace", "--yes")
        stop.set()
        for thread in threads:
            thread.join()
        self.assertEqual(wrong[:3], [])
        self.assertGreater(min(looks), 10)
        self.report(f"{sum(looks)} looks during 10 replacements")

    @gate_asan
    @asan
    def test_replace_refuses_before_it_touches_anything(self):
        cluster = self.start_cluster()
        cluster.wait_newest_level()
        self.use(cluster)
        self.run_cli("project", "create", "p", "--quota", "100KiB")
        mine = ("-p", "p", "--strategy", "replace", "--yes")
        self.run_cli("set", "old", '"here"', "-p", "p")
        before = self.json("usage", "-p", "p")
        large = {f"k{i}": "x" * 1000 for i in range(200)}
        result = self.run_cli("import", *mine, stdin=json.dumps(large).encode(), expect=REFUSED)
        self.assertIn("quota of project p is 102400; nothing was changed", result.err)
        self.run_cli("project", "quota", "p", "1GiB")
        result = self.run_cli("import", *mine, stdin=json.dumps({"k": "x" * (16 << 20)}).encode(), expect=REFUSED)
        self.assertIn("nothing was changed", result.err)
        lines = "".join(json.dumps({"key": f"k{i}", "value": "", "ttl_ms": 10**9}) + "\n" for i in range(9001))
        after = self.json("usage", "-p", "p")
        changing = {"quota_bytes": 0, "used_percent": 0, "leader": 0}
        self.assertEqual({**after, **changing}, {**before, **changing})
        self.assertEqual(json.loads(self.run_cli("export", "-p", "p").out), {"old": "here"})
        # Exactly the quota fits, one byte more does not, though the old keys are still there.
        self.run_cli("project", "quota", "p", "1000")
        self.run_cli("import", *mine, stdin=json.dumps({"k": "x" * 997}).encode())
        self.run_cli("import", *mine, stdin=json.dumps({"j": "x" * 998}).encode(), expect=REFUSED)
        self.assertEqual(self.run_cli("list", "-p", "p").text, "k\n")
        self.run_cli("import", *mine, stdin=json.dumps({"j": "x" * 997}).encode())
        # More than one transaction holds.
        self.run_cli("project", "quota", "p", "1GiB")
        self.run_cli("import", *mine, stdin=json.dumps({f"k{i}": 1 for i in range(40000)}).encode())
        self.run_cli("import", *mine, "--format", "lines", stdin=lines.encode())
        self.assertEqual(self.json("usage", "-p", "p")["keys"], 9001)
        self.run_cli("import", "-p", "p", "--strategy", "replace", stdin=b'{"a":1}', expect=USAGE)

    @quick
    def test_merge_stops_at_the_quota_and_says_where(self):
        self.use(self.start_cluster())
        self.run_cli("project", "create", "p", "--quota", "100000")
        data = json.dumps({f"k{i:05d}": "x" * 90 for i in range(3000)})
        result = self.run_cli("import", "-p", "p", stdin=data.encode(), expect=REFUSED)
        self.assertIn("QUOTA", result.err)
        stored = int(re.search(r"(\d+) keys were imported", result.err)[1])
        self.assertEqual(self.json("usage", "-p", "p")["keys"], stored)
        self.assertTrue(900 < stored < 1100, stored)

    @quick
    def test_interrupted_import(self):
        cluster = self.start_cluster()
        self.use(cluster)
        process = self.spawn("import", "--format", "lines", stdin=subprocess.PIPE)
        lines = [json.dumps({"key": f"k{i}", "value": "v"}) + "\n" for i in range(20000)]
        process.stdin.write("".join(lines[:15000]).encode())
        process.stdin.flush()
        wait_for(lambda: cluster[1].call("DBSIZE") >= 1000, "a part to be stored", 30)
        process.send_signal(signal.SIGINT)
        _, err = process.communicate(timeout=30)
        self.assertEqual(process.returncode, INTERRUPTED, err)
        stored = int(re.search(rb"(\d+) keys were imported", err)[1])
        self.assertEqual(cluster[2].call("DBSIZE"), stored)
        self.run_cli("import", "--format", "lines", stdin="".join(lines).encode())
        self.assertEqual(cluster[2].call("DBSIZE"), 20000)

    def test_progress(self):
        self.use(self.start_cluster())
        path = self.path("in.json", json.dumps({f"k{i:06d}": "x" * 100 for i in range(30000)}))
        result = self.run_cli("import", path)
        self.assertNotIn("\r", result.err)
        # What takes longer says more in between.
        self.assertRegex(result.err, r"(^|\n)imported 30,000 keys, \d.* MiB; [\d,]+ keys/s, .*/s\n$")
        self.assertEqual(self.run_cli("import", path, "--quiet").err, "")
        self.assertEqual(self.run_cli("import", path, "--progress", "never").err, "")
        code, output = self.on_terminal("import", path)
        self.assertEqual(code, OK)
        self.assertRegex(output, r"\r *\d+ % \[[#.]{24}\] imported ")
        self.assertIn("100 % [########################] imported 30,000 keys", output)
        code, output = self.on_terminal("export", self.path("out.json"))
        self.assertEqual(code, OK)
        self.assertIn("100 % [########################] exported 30,000 keys", output)


def _guard(function, number, wrong):
    try:
        function(number)
    except Exception as error:  # noqa: BLE001 - told by the test
        wrong.append(repr(error))
