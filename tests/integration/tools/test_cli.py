"""The command line against real clusters: every command, settings, watching, status."""

import base64
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import time

from harness.case import asan, gate_asan, quick, sanitizer
from harness.cli import INTERRUPTED, LOCAL, NO, OK, REFUSED, UNKNOWN, UNREACHABLE, USAGE, CliTest, program
from harness.cluster import ROOT, Options
from harness.resp import Client, ReplyError, project_in_shard
from harness.wait import wait_for


class CommandsTest(CliTest):
    # --- no cluster needed ----------------------------------------------------------------------

    @quick
    @asan
    def test_help_names_every_command_and_option(self):
        overview = self.run_cli("--help").text
        manual = self.run_cli("manual").text.replace("\\-", "-").replace("\\fB", "").replace("\\fR", "")
        scripts = {shell: self.run_cli("completion", shell).text for shell in ("bash", "zsh", "fish")}
        commands = re.findall(r"^  ([a-z]+(?: [a-z]+)*)  ", overview.split("Global options")[0], re.M)
        self.assertGreater(len(commands), 20)
        common = re.findall(r"--([a-z0-9-]+)", overview.split("Global options:")[1].split("Exit")[0])
        for command in commands:
            text = self.run_cli(*command.split(), "--help").text
            self.assertTrue(text.startswith(f"Usage: invoke-kv {command}"), text)
            self.assertRegex(manual, rf'\.SS "{command}[ "]')
            section = manual.split(f'.SS "{command}')[1].split(".SS")[0].split(".SH")[0]
            options = re.findall(r"^  (?:-.,|   ) --([a-z0-9-]+)", text, re.M)
            for option in options:
                self.assertIn(f"--{option}", section)
                for shell in ("bash", "zsh"):
                    self.assertIn(f"--{option}", scripts[shell])
                self.assertIn(f"-l {option} ", scripts["fish"])
        for option in set(common) - {""}:
            self.assertIn(f"--{option}", manual.split(".SH OPTIONS")[1])
        with open(os.path.join(ROOT, "docs/cli.md"), encoding="utf-8") as file:
            page = file.read()
        for command in commands:
            self.assertIn(f"`{command}", page)
        for code in (OK, NO, USAGE, REFUSED, UNREACHABLE, UNKNOWN, LOCAL, INTERRUPTED):
            self.assertRegex(overview, rf"(?m)^  {code} ")
            self.assertRegex(page, rf"(?m)^\| {code} \|")

    def test_manual_page_and_scripts_are_well_formed(self):
        page = self.path("invoke-kv.1", self.run_cli("manual").out)
        for command in (["groff", "-man", "-Tutf8", "-ww", "-z", page], ["man", "--warnings", "-l", page]):
            try:
                result = subprocess.run(command, capture_output=True, text=True, check=False,
                                        env={**os.environ, "MANPAGER": "cat"})
            except FileNotFoundError:
                continue
            self.assertEqual((result.returncode, result.stderr), (0, ""), command)
        for shell in ("bash", "zsh", "fish"):
            script = self.path(shell, self.run_cli("completion", shell).out)
            try:
                result = subprocess.run([shell, "-n", script], capture_output=True, text=True, check=False)
            except FileNotFoundError:
                continue
            self.assertEqual((result.returncode, result.stderr), (0, ""), shell)

    def _complete(self, *words):
        script = self.run_cli("completion", "bash").text + (
            f"\nCOMP_WORDS=({' '.join(repr(w) for w in words)}); COMP_CWORD={len(words) - 1}\n"
            'compopt() { :; }; _invoke_kv; printf "%s\\n" "${COMPREPLY[@]}"\n'
        )
        result = subprocess.run(["bash", "-c", script], capture_output=True, text=True, check=True)
        self.assertEqual(result.stderr, "")
        return result.stdout.split()

    @quick
    def test_completion_completes(self):
        self.assertEqual(set(self._complete("invoke-kv", "ex")), {"export"})
        self.assertEqual(set(self._complete("invoke-kv", "project", "token", "")), {"add", "list", "revoke"})
        self.assertEqual(set(self._complete("invoke-kv", "import", "--strategy", "")), {"merge", "replace"})
        self.assertEqual(set(self._complete("invoke-kv", "export", "--format", "")), {"object", "lines", "csv", "resp"})
        self.assertEqual(set(self._complete("invoke-kv", "-p", "x", "set", "--ttl", "5m", "--if-m")), {"--if-missing"})

    @quick
    @asan
    def test_usage_errors(self):
        for arguments in (
            (), ("nope",), ("get",), ("get", "a", "b"), ("set",), ("project",), ("get", "a", "--nope"),
            ("set", "a", "b", "--ttl", "5"), ("set", "a", "b", "--ttl", "5m", "--keep-ttl"),
            ("set", "a", "b", "--if-missing", "--if-exists"), ("set", "a", "b", "--file", "x"),
            ("get", "a", "--timeout", "0s"), ("get", "a", "--consistency", "best"), ("get", ""),
            ("get", "?", "--key-base64"), ("incr", "a", "x"), ("list", "--limit", "0"), ("watch", "--from", "x"),
            ("export", "--format", "xml"), ("import", "--strategy", "mix"), ("import", "--progress", "x"),
            ("bench", "--reads", "101"), ("project", "quota", "p", "1.5GiB"), ("completion", "tcsh"),
            ("project", "create", "p", "--expires", "1d"), ("project", "token", "add", "p", "all"),
            ("get", "a", "--server", "redis://x:y@"), ("get", "a", "--config", self.path("missing")),
            ("get", "a", "--project", "\x01"), ("get", "x" * 65537), ("get", "a", "--user", "admin"),
        ):
            result = self.run_cli(*arguments, expect=USAGE)
            self.assertRegex(result.err, r"^invoke-kv: .", arguments)
            self.assertEqual(result.out, b"")
        error = json.loads(self.run_cli("get", "--json", expect=USAGE).err)["error"]
        self.assertEqual(error["exit"], USAGE)

    @quick
    @asan
    def test_no_node_answers(self):
        started = time.monotonic()
        result = self.run_cli("get", "a", "--server", "127.0.0.1:1", "--timeout", "300ms", expect=UNREACHABLE)
        self.assertIn("check --server", result.err)
        self.run_cli("cluster", "status", "--server", "127.0.0.1:1", "-t", "300ms", expect=UNREACHABLE)
        if Options.big:
            self.assertLess(time.monotonic() - started, 10 * Options.slowdown())
        # A lower bound shows on any machine that the option replaces the default of 5 s.
        started = time.monotonic()
        with socket.create_server(("127.0.0.1", 0)) as silent:
            self.run_cli("get", "a", "--server", f"127.0.0.1:{silent.getsockname()[1]}", "--timeout", "6s", expect=UNREACHABLE)
        self.assertGreater(time.monotonic() - started, 5.5)

    # --- keys -----------------------------------------------------------------------------------

    @quick
    @asan
    def test_keys(self):
        cluster = self.start_cluster()
        self.use(cluster)
        self.run_cli("set", "a", "hello")
        self.assertEqual(self.run_cli("get", "a").out, b"hello")
        self.assertEqual(self.json("get", "a"), {"key": "a", "found": True, "value": "hello"})
        self.assertEqual(self.run_cli("get", "b", expect=NO).out, b"")
        self.assertEqual(self.json("get", "b", expect=NO), {"key": "b", "found": False})
        self.assertEqual(self.run_cli("has", "a").out, b"true\n")
        self.assertEqual(self.run_cli("has", "b", expect=NO).out, b"false\n")
        self.assertEqual(self.json("has", "b", expect=NO), {"key": "b", "exists": False})
        self.assertEqual(self.run_cli("ttl", "a").out, b"never\n")
        self.run_cli("set", "a", "x", "--if-missing", expect=NO)
        self.assertEqual(self.json("set", "new", "x", "--if-exists", expect=NO), {"stored": False})
        self.run_cli("set", "a", "x", "--if-exists", "--ttl", "5m")
        ttl = int(self.run_cli("ttl", "a").out)
        self.assertTrue(200000 < ttl <= 300000, ttl)
        self.run_cli("set", "a", "y", "--keep-ttl")
        self.assertLessEqual(self.json("ttl", "a")["ttl_ms"], ttl)
        self.run_cli("set", "a", "y")
        self.assertIsNone(self.json("ttl", "a")["ttl_ms"])
        version = cluster[1].call("GETVER", "a")[1]
        self.run_cli("set", "a", "z", "--if-version", version + 1, expect=NO)
        self.run_cli("set", "a", "z", "--if-version", version)
        self.assertEqual(self.run_cli("incr", "n").out, b"1\n")
        self.assertEqual(self.run_cli("incr", "n", "-43").out, b"-42\n")
        self.assertEqual(self.json("incr", "n", "2"), {"value": -40})
        self.assertIn("not an integer", self.run_cli("incr", "a", expect=REFUSED).err)
        self.run_cli("set", "n", "9223372036854775807")
        self.run_cli("incr", "n", expect=REFUSED)
        self.assertEqual(self.run_cli("delete", "a", "n", "none").out, b"2\n")
        self.assertEqual(self.json("delete", "a", expect=NO), {"deleted": 0})

    @quick
    @asan
    def test_atomic(self):
        cluster = self.start_cluster(1)
        self.use(cluster)
        version = int(self.run_cli("atomic", "set", "stock", "9", "px", "60000").out)
        sold = self.run_cli("atomic", "check", "stock", version, "sum", "stock", "-2", "get", "stock", "get", "none")
        new = int(sold.out.split()[0])
        self.assertEqual(sold.out.decode(), f"{new}\n{new} 7\n0\n")
        self.assertIn("part 2 failed", self.run_cli("atomic", "sum", "n", "1", "check", "stock", "1", expect=NO).err)
        self.assertEqual(self.json("atomic", "equal", "stock", "x", expect=NO), {"done": False, "unmet": 1})
        parts = [{"version": 0}, {"version": new, "value": "7"}]
        self.assertEqual(self.json("atomic", "del", "none", "get", "stock"), {"done": True, "parts": parts})
        self.assertIn("part 2: value is not an integer", self.run_cli("atomic", "del", "stock", "sum", "stock", "x", expect=REFUSED).err)
        self.assertEqual(self.run_cli("get", "stock").out, b"7")

    @quick
    @asan
    def test_values_of_any_bytes_from_everywhere(self):
        self.use(self.start_cluster())
        value = bytes(range(256)) * 5000
        path = self.path("value", value)
        self.run_cli("set", "f", "--file", path)
        self.assertEqual(self.run_cli("get", "f").out, value)
        self.run_cli("set", "s", stdin=value[::-1])
        self.assertEqual(self.run_cli("get", "s").out, value[::-1])
        self.run_cli("set", "s", "--file", "-", stdin=b"")
        self.assertEqual(self.run_cli("get", "s").out, b"")
        self.assertEqual(base64.b64decode(self.json("get", "f")["value_base64"]), value)
        key = base64.b64encode(b"\x00\xff\n").decode()
        self.run_cli("set", "-b", key, "binary")
        self.assertEqual(self.json("get", "-b", key), {"key_base64": key, "found": True, "value": "binary"})
        self.assertEqual(self.run_cli("list", "-0").out, b"\x00\xff\n\x00f\x00s\x00")
        lines = [json.loads(line) for line in self.run_cli("list", "--json").out.splitlines()]
        self.assertEqual(lines, [{"key_base64": key}, {"key": "f"}, {"key": "s"}])
        self.run_cli("set", "x", "--file", self.path("missing"), expect=LOCAL)
        self.run_cli("set", "x", "--file", self.folder, expect=LOCAL)
        result = self.run_cli("set", "x", stdin=b"x" * (16 * 2**20 + 1), expect=REFUSED)
        self.assertIn("TOOBIG", result.err)
        self.run_cli("set", "--", "--x", "-y")
        self.assertEqual(self.run_cli("get", "--", "--x").out, b"-y")

    @quick
    def test_list_and_clear(self):
        cluster = self.start_cluster()
        self.use(cluster)
        with cluster[1].client() as client:
            client.pipeline([("SET", f"{'user' if i % 2 else 'x*'}:{i:05d}", i) for i in range(5000)])
        names = self.run_cli("list", "user:").text.splitlines()
        self.assertEqual(names, [f"user:{i:05d}" for i in range(1, 5000, 2)])
        self.assertEqual(self.run_cli("list", "x*:", "--limit", "3").text, "x*:00000\nx*:00002\nx*:00004\n")
        self.assertEqual(self.run_cli("list", "none").out, b"")
        self.assertEqual(self.json("usage")["keys"], 5000)
        self.assertIn("keys     5,000", self.run_cli("usage").text)
        self.run_cli("clear", expect=USAGE)
        self.assertEqual(self.json("usage")["keys"], 5000)
        code, output = self.on_terminal("clear", answer="n\n")
        self.assertEqual(code, NO)
        self.assertIn("Delete all keys of project default? [y/N]", output)
        self.assertEqual(self.json("usage")["keys"], 5000)
        code, _ = self.on_terminal("clear", answer="y\n")
        self.assertEqual((code, self.json("usage")["keys"]), (OK, 0))
        self.run_cli("set", "a", "b")
        self.assertEqual(self.json("clear", "--yes"), {"cleared": True})
        self.run_cli("get", "a", expect=NO)

    @quick
    def test_terminals_are_not_steered_by_values(self):
        self.use(self.start_cluster())
        self.run_cli("set", "a", stdin=b"x\x1b[2Jy\xc2\x9bz\xff\xc3\xbc")
        code, output = self.on_terminal("get", "a")
        self.assertEqual(code, OK)
        self.assertNotIn("\x1b", output)
        self.assertIn("x\\x1b[2Jy", output)

    # --- settings -------------------------------------------------------------------------------

    @quick
    def test_settings_from_options_variables_and_file(self):
        cluster = self.start_cluster()
        port = cluster[2].port
        os.mkdir(os.path.join(self.folder, ".config"))
        self.path(".config/invoke-kv.conf", f"# mine\nserver = 127.0.0.1:{port}\nproject = from-file\n")
        self.run_cli("set", "a", "file")
        self.run_cli("set", "a", "variable", environment={"INVOKE_KV_PROJECT": "from-variable"})
        self.run_cli("set", "a", "option", "-p", "from-option", environment={"INVOKE_KV_PROJECT": "from-variable"})
        for project, value in (("from-file", b"file"), ("from-variable", b"variable"), ("from-option", b"option")):
            self.assertEqual(cluster[1].call("GET", "a", project=project), value)
        other = self.path("other.conf", f"server = 127.0.0.1:{port}\nproject = other\n")
        self.run_cli("set", "a", "other", "--config", other)
        self.run_cli("get", "a", environment={"INVOKE_KV_CONFIG": other})
        self.path(".config/invoke-kv.conf", "servers = x\n")
        result = self.run_cli("get", "a", expect=USAGE)
        self.assertIn("invoke-kv.conf:1: unknown key 'servers'", result.err)
        url = f"redis://by-url:any@127.0.0.1:{port}"
        self.path(".config/invoke-kv.conf", "")
        self.run_cli("set", "a", "url", "--server", url)
        self.assertEqual(cluster[1].call("GET", "a", project="by-url"), b"url")

    @quick
    def test_the_home_of_another_user_says_nothing(self):
        if os.getuid() != 0:
            self.skipTest("needs root, to become somebody else")
        self.use(self.start_cluster(1))
        self.run_cli("set", "a", "1")
        own = shutil.copy(program(), self.path("invoke-kv"))
        home = self.path("home")
        os.mkdir(home, 0o700)
        os.chmod(self.folder, 0o755)
        environment = {**self.environment, "HOME": home}
        nobody = {"user": 65534, "group": 65534, "extra_groups": []}
        answer = subprocess.run([own, "get", "a"], env=environment, capture_output=True, check=False, **nobody)
        self.assertEqual((answer.stdout, answer.stderr), (b"1", b""))

    @quick
    def test_projects_and_tokens(self):
        cluster = self.make_cluster()
        cluster.require_authentication()
        cluster.start()
        self.use(cluster)
        secret = self.path("secret", cluster.admin_secret + "\n")
        admin = ("--user", "admin", "--secret-file", secret)
        token = self.run_cli("project", "create", "shop", "--quota", "1KiB", "--access", "readwrite", *admin).text
        self.assertRegex(token, r"^ikv_[0-9a-f]{16}_\S+\n$")
        token_file = self.path("token", token)
        mine = ("-p", "shop", "--token-file", token_file)
        self.run_cli("set", "a", "b", *mine)
        self.run_cli("set", "a", "b", "-p", "shop", "--token", token.strip())
        self.assertEqual(self.json("usage", *mine)["quota_bytes"], 1024)
        result = self.run_cli("set", "a", "x" * 2000, *mine, expect=REFUSED)
        self.assertIn("QUOTA", result.err)
        self.assertIn("raise the quota", result.err)
        self.run_cli("set", "a", "b", "-p", "shop", "--token", token.strip()[:-1] + "?", expect=REFUSED)
        self.run_cli("project", "quota", "shop", "1MiB", *admin)
        self.run_cli("set", "a", "x" * 2000, *mine)
        self.assertEqual(self.json("project", "info", "shop", *admin)["quota_bytes"], 1 << 20)
        reader = self.json("project", "token", "add", "shop", "readonly", "--expires", "1d", *admin)["token"]
        self.run_cli("get", "a", "-p", "shop", "--token", reader)
        self.run_cli("set", "a", "b", "-p", "shop", "--token", reader, expect=REFUSED)
        tokens = self.json("project", "token", "list", "shop", *admin)["tokens"]
        self.assertEqual({t["access"].lower() for t in tokens}, {"readwrite", "readonly"})
        self.assertEqual({t["expires_ms"] is None for t in tokens}, {True, False})
        self.assertIn(reader[4:20], self.run_cli("project", "token", "list", "shop", *admin).text)
        self.run_cli("project", "token", "revoke", "shop", reader[4:20], *admin)
        self.run_cli("project", "token", "revoke", "shop", reader[4:20], *admin, expect=NO)
        self.run_cli("get", "a", "-p", "shop", "--token", reader, expect=REFUSED)
        self.run_cli("project", "list", *mine, expect=REFUSED)
        for i in range(3):
            self.run_cli("project", "create", f"p{i}", *admin)
        self.assertEqual(set(self.run_cli("project", "list", *admin).text.split()), {"shop", "p0", "p1", "p2"})
        self.assertEqual(set(self.json("project", "list", *admin)["projects"]), {"shop", "p0", "p1", "p2"})
        self.run_cli("project", "create", "p0", *admin, expect=REFUSED)
        self.run_cli("project", "delete", "p0", *admin, expect=USAGE)
        self.assertEqual(self.json("project", "delete", "p0", "--yes", *admin)["deleted"], True)
        self.run_cli("project", "delete", "p0", "--yes", *admin, expect=NO)
        self.run_cli("cluster", "status", "--wait-healthy", *admin)
        self.run_cli("cluster", "status", expect=REFUSED)
        # An import under a token, replace included.
        data = self.path("data.json", json.dumps({"k": 1}))
        self.run_cli("import", data, *mine, "--strategy", "replace", "--yes")
        self.assertEqual(json.loads(self.run_cli("export", *mine).out), {"k": 1})

    @quick
    @asan
    def test_tls(self):
        cluster = self.make_cluster()
        cluster.use_tls(clients="required")
        cluster.start()
        self.use(cluster)
        self.environment["INVOKE_KV_SERVER"] = "rediss://" + self.environment["INVOKE_KV_SERVER"]
        authority = self.environment["INVOKE_KV_CA_FILE"] = cluster.certificate("ca.pem")
        self.run_cli("set", "a", "b")
        self.assertEqual(self.run_cli("get", "a").out, b"b")
        self.run_cli("cluster", "status", "--wait-healthy")
        result = self.run_cli("get", "a", "--tls-name", "other.example.org", "-t", "1s", expect=UNREACHABLE)
        self.assertIn("--tls-name", result.err)
        self.run_cli("get", "a", "--ca-file", self.path("none", "no certificate"), expect=LOCAL)
        del self.environment["INVOKE_KV_CA_FILE"]
        self.assertIn("--ca-file", self.run_cli("get", "a", "-t", "1s", expect=UNREACHABLE).err)
        self.path("tls.conf", f"ca_file = {authority}\n")
        self.run_cli("get", "a", "--config", self.path("tls.conf"))

    # --- watch, status, bench -------------------------------------------------------------------

    @quick
    @asan
    def test_watch(self):
        cluster = self.start_cluster()
        self.use(cluster)
        process = self.spawn("watch", "w:", "--json", "--count", "4")
        self.assertIn(b"watching from index", process.stderr.readline())
        with cluster[2].client() as client:
            client.pipeline([("SET", "other", 1), ("SET", "w:1", 1), ("SET", b"w:\xff", 1), ("DEL", "w:1"), ("FLUSHDB",)])
        out, _ = process.communicate(timeout=30 * Options.slowdown())
        self.assertEqual(process.returncode, OK)
        events = [json.loads(line) for line in out.splitlines()]
        self.assertEqual([event["kind"] for event in events], ["set", "set", "del", "clear"])
        self.assertEqual([event.get("key") for event in events], ["w:1", None, "w:1", ""])
        self.assertEqual(events[1]["key_base64"], base64.b64encode(b"w:\xff").decode())
        lines = self.run_cli("watch", "w:", "--from", events[0]["index"] - 1, "--count", "1", "-q").text
        self.assertEqual(lines, f"{events[0]['index']} set w:1\n")
        self.assertEqual(self.run_cli("watch", "none", "--for", "300ms", "-q").out, b"")
        process = self.spawn("watch")
        process.stderr.readline()
        process.send_signal(signal.SIGINT)
        process.communicate(timeout=30)
        self.assertEqual(process.returncode, INTERRUPTED)

    def test_watch_goes_on_when_a_node_dies(self):
        cluster = self.start_cluster()
        self.use(cluster)
        process = self.spawn("watch", "--count", "300")
        self.assertIn(b"watching from index", process.stderr.readline())
        done = 0
        for victim in (None, cluster.leader_of(), cluster[1]):
            if victim is not None and victim.is_running():
                victim.kill()
            survivor = cluster.running()[0]
            for _ in range(100):
                wait_for(lambda: _try_set(survivor, done), "a write", 30)
                done += 1
            for node in cluster.nodes:
                if not node.is_running():
                    node.start()
            cluster.wait_ready()
        out, err = process.communicate(timeout=60 * Options.slowdown())
        self.assertEqual(process.returncode, OK, err)
        lines = out.decode().splitlines()
        self.assertNotIn("gap", out.decode())
        self.assertEqual([line.split(" ", 1)[1] for line in lines], [f"set k{i}" for i in range(300)])

    def _status_when(self, is_meant):
        """On a busy machine a replica may be late, and a node not answer, for a moment."""
        def ask():
            status = self.json("cluster", "status", expect=None)
            return status if is_meant(status) else None

        return wait_for(ask, "the status")

    @gate_asan
    @asan
    def test_cluster_status(self):
        cluster = self.start_cluster()
        self.use(cluster)
        cluster[1].call("SET", "a", "b")
        status = self._status_when(lambda status: status["health"] == "good")
        self.assertEqual(status["problems"], [])
        self.assertEqual([node["up"] for node in status["nodes"]], [True] * 3)
        self.assertEqual(len(status["shards"]), 8)
        for shard in status["shards"]:
            self.assertEqual(shard["voters"], 3)
            self.assertEqual(sorted(r["role"] for r in shard["replicas"]), ["follower", "follower", "leader"])
        self.assertTrue(any(abs(shard["clock_ms"] / 1000 - time.time()) < 3600 for shard in status["shards"]))
        self._status_when(
            lambda status: {shard["shard"]: shard["leader"] for shard in status["shards"]}
            == {shard: node.id for node in cluster.nodes for shard in node.led_shards()}
        )
        wait_for(lambda: "; healthy" in self.run_cli("cluster", "status", expect=None).text, "good words")
        cluster[2].kill()
        cluster.wait_ready()
        # Of two nodes one that is late takes the leader from a shard, for a moment.
        status = self._status_when(lambda status: _up(status) == [True, False, True] and status["health"] != "down")
        self.assertEqual(status["health"], "degraded")
        self.assertRegex(status["problems"][0], "^node 2 is down: .")
        text = self.run_cli("cluster", "status", expect=NO).text
        self.assertRegex(text, r"(?m)^2 +127\.0\.0\.1:\d+ +down$")
        cluster[3].kill()
        wait_for(lambda: self.run_cli("cluster", "status", expect=None).code == UNREACHABLE, "no leader", 30)
        self.assertEqual(self.json("cluster", "status", expect=UNREACHABLE)["health"], "down")

    @quick
    def test_cluster_status_again_and_again(self):
        cluster = self.start_cluster()
        self.use(cluster)
        self.run_cli("cluster", "status", "--wait-healthy")
        # Leaderships may still go to their preferred nodes: a moment without a leader counts as trouble.
        watch = ("--watch", "--interval", "100ms", "--count", "3", "--json")
        out = self.run_cli("cluster", "status", *watch, expect=None).out
        self.assertEqual([_up(json.loads(line)) for line in out.splitlines()], [[True] * 3] * 3)
        process = self.spawn("cluster", "status", "--watch", "-i", "100ms")
        tables = 0
        for line in process.stdout:
            tables += b"NODE" in line
            if tables == 2:
                break
        process.send_signal(signal.SIGTERM)
        process.communicate(timeout=30)
        self.assertIn(process.returncode, (OK, NO))
        self.assertEqual(tables, 2)
        paused = cluster[3]
        paused.pause()
        self.addCleanup(paused.resume)
        self._status_when(lambda status: _up(status) == [True, True, False])

    @quick
    @sanitizer
    def test_bench(self):
        cluster = self.start_cluster()
        self.use(cluster)
        cluster[1].call("SET", "mine", "stays")
        result = self.run_cli("bench", "-d", "1s", "--keys", "100", "--parallel", "8")
        for word in ("p50", "p99.9", "reads", "writes", "per second"):
            self.assertIn(word, result.text)
        figures = self.json("bench", "-d", "500ms", "--reads", "0", "--size", "1KiB", "-k", "10")
        self.assertEqual((figures["failed"], figures["reads"]["count"]), (0, 0))
        writes = figures["writes"]
        self.assertGreater(writes["count"], 0)
        order = [writes[f"{p}_us"] for p in ("p50", "p90", "p99", "p99.9", "max")]
        self.assertEqual(order, sorted(order))
        self.assertEqual(self.run_cli("list").text, "mine\n")
        out = b""
        for seconds in (1, 5, 20):  # until it has something to tell when it is interrupted
            process = self.spawn("bench", "-d", "60s")
            time.sleep(seconds)
            process.send_signal(signal.SIGINT)
            out, _ = process.communicate(timeout=60)
            self.assertEqual(process.returncode, INTERRUPTED)
            if out:
                break
        self.assertIn(b"p99", out)
        self.assertEqual(self.run_cli("list").text, "mine\n")

    # --- errors ---------------------------------------------------------------------------------

    @quick
    def test_unknown_outcome_and_no_leader(self):
        cluster = self.start_cluster()
        self.use(cluster)
        project = project_in_shard(0, 8)
        leader = cluster.leader_of(project)
        for node in cluster.others(leader):
            node.pause()
        # The session of the write cannot be opened either: nothing was done, and it says so.
        result = self.run_cli("set", "a", "b", "-p", project, "-t", "1s", expect=None)
        self.assertIn(result.code, (UNREACHABLE, UNKNOWN), result)
        self.run_cli("get", "a", "-p", project, "-t", "1s", expect=UNREACHABLE)
        for node in cluster.others(leader):
            node.resume()

    @quick
    def test_output_that_cannot_be_written(self):
        cluster = self.start_cluster()
        self.use(cluster)
        cluster[1].call("SET", "a", "x" * 100000)
        with open("/dev/full", "wb") as full:
            process = self.spawn("get", "a", stdout=full)
            _, err = process.communicate(timeout=30)
        self.assertEqual(process.returncode, LOCAL)
        self.assertIn(b"cannot write", err)
        process = self.spawn("get", "a")
        process.stdout.close()
        process.wait(30)
        self.assertEqual(process.stderr.read(), b"")
        self.run_cli("export", self.path("no/such/folder"), expect=LOCAL)


def _up(status):
    return [node["up"] for node in status["nodes"]]


def _try_set(node, number):
    try:
        with Client(node.port, timeout_s=5) as client:
            return client.call("SET", f"k{number}", "v", "NX") == "OK" or client.call("GET", f"k{number}")
    except ReplyError:
        return False
