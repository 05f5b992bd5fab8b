"""scripts/up and scripts/down, run in a copy of the checkout with ports of its own."""

import os
import re
import shutil
import signal
import subprocess
import tempfile
import textwrap
from pathlib import Path

from harness.case import ClusterTest, long
from harness.cluster import ROOT, Options, free_port
from harness.fixtures import addon
from harness.fixtures.sources import read
from harness.resp import Client
from harness.wait import wait_for


def has_ended(pid):
    """With all its threads: one that is in a sync outlives SIGKILL, and the directory stays locked."""
    try:
        with open(f"/proc/{pid}/status", encoding="ascii") as file:
            status = file.read()
    except FileNotFoundError:
        return True
    return "State:\tZ" in status and "Threads:\t1\n" in status


class LocalClusterTest(ClusterTest):
    def setUp(self):
        self.root = tempfile.mkdtemp(prefix="ikv-test-")
        self.addCleanup(shutil.rmtree, self.root, ignore_errors=True)
        scripts = os.path.join(self.root, "scripts")
        shutil.copytree(os.path.join(ROOT, "scripts"), scripts, ignore=shutil.ignore_patterns("node_modules"))
        # Nothing is installed or built here: the binary is the one under test.
        for name in ("install-deps", "build"):
            with open(os.path.join(scripts, name), "w", encoding="ascii") as file:
                file.write("#!/bin/sh\necho done\n")
        os.makedirs(os.path.join(self.root, "build/node"))
        os.symlink(Options.binary, os.path.join(self.root, "build/node/invoke-kvd"))
        # These tests need no Node.js, unless they call _add_package().
        self.environment = dict(os.environ)
        self._shadow_node("exit 127")
        self.ports = {n: (free_port(), free_port(), free_port()) for n in (1, 2, 3)}
        self._write_configs()
        self.addCleanup(self._script, "down", "--purge")

    def _shadow_node(self, code):
        program = Path(self.root, "bin/node")
        program.parent.mkdir(exist_ok=True)
        program.write_text(f"#!/bin/sh\n{code}\n", encoding="ascii")
        program.chmod(0o755)
        self.environment["PATH"] = f"{program.parent}:{os.environ['PATH']}"

    def _add_package(self):
        """The copy has the package's sources, and builds its own addon."""
        addon.PACKAGE.install()
        self.environment = {**os.environ, **addon.OFFLINE, "NODE_INCLUDE_DIR": addon.HEADERS}
        for folder in ("base", "protocol", "client/include", "client/src"):
            shutil.copytree(Path(ROOT, folder), Path(self.root, folder))
        for folder in ("examples", "lib", "scripts", "src"):
            shutil.copytree(Path(addon.DIRECTORY, folder), Path(self.root, "client/nodejs", folder))
        for name in ("package.json", "client/nodejs/package.json"):
            shutil.copy(Path(ROOT, name), Path(self.root, name))
        self.environment["CFLAGS"] = "-O0 -g0"  # The test does not need a fast addon.

    def _write_configs(self):
        for n in self.ports:
            folder = self._path(n)
            os.makedirs(folder, exist_ok=True)
            with open(self._path(n, "invoke-kvd.conf"), "w", encoding="ascii") as file:
                client, _, http = self.ports[n]
                file.write(f"cluster = local\nnode_id = {n}\ndata_dir = {folder}/data\n")
                file.write(f"listen = 127.0.0.1:{client}\nhttp_listen = 127.0.0.1:{http}\n")
                for m, (client, peer, _) in self.ports.items():
                    file.write(f"node = {m} 127.0.0.1:{client} 127.0.0.1:{peer}\n")

    def _path(self, n, name=""):
        return os.path.join(self.root, ".local", f"node-{n}", name).rstrip("/")

    def _script(self, name, *arguments):
        return subprocess.run(
            [os.path.join(self.root, "scripts", name), *arguments],
            env=self.environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=240,
            check=False,
        )

    def _up(self):
        result = self._script("up")
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)
        return result.stdout

    def _pid(self, n):
        with open(self._path(n, "invoke-kvd.pid"), encoding="ascii") as file:
            return int(file.read())

    def test_up_and_down(self):
        out = self._up()
        for line in ("> SET greeting hello", '"hello"', "> DEL greeting", "> FLUSHDB", "Next steps"):
            self.assertIn(line, out)
        pids = {n: self._pid(n) for n in self.ports}
        with Client(self.ports[1][0]) as client:
            client.call("SET", "mine", "kept")

        out = self._up()
        self.assertEqual(out.count("already running"), 3)
        self.assertEqual({n: self._pid(n) for n in self.ports}, pids)

        os.kill(pids[2], signal.SIGKILL)
        wait_for(lambda: has_ended(pids[2]), "node 2 to end")
        out = self._up()
        self.assertEqual(out.count("already running"), 2)
        self.assertNotEqual(self._pid(2), pids[2])

        result = self._script("down")
        self.assertEqual(result.returncode, 0, result.stderr)
        self.assertEqual(result.stdout.count("stopped"), 3, result.stdout + result.stderr)
        self.assertEqual(self._script("down").stdout.count("not running"), 3)

        self._up()
        with Client(self.ports[3][0]) as client:
            self.assertEqual(client.call("GET", "mine"), b"kept")
        self._script("down", "--purge")
        self.assertFalse(os.path.exists(self._path(1)))

    @long
    def test_up_runs_the_example_of_the_readme(self):
        self._add_package()
        readme = read("README.md")
        function = re.match(r"# invoke-kv\n\n.*\n\n```js\n([^`]*)```", readme)[1]
        self.assertRegex(function, r"(?s)kv\.get\(.*kv\.set\(")
        out = self._up()
        self.assertIn(textwrap.indent(function, "  "), out)
        self.assertIn('call 1> {"count":1}\n  call 2> {"count":2}\n', out)

        hello = Path(self.root, "hello.mjs")
        self.assertIn(function, hello.read_text(encoding="utf-8"))
        command = ["node", "hello.mjs", f"127.0.0.1:{self.ports[1][0]}"]
        shown = re.findall(r"^    \$ node hello.mjs\n    (.*\n)", readme, re.MULTILINE)
        self.assertTrue(shown)
        for line in shown:
            result = subprocess.run(
                command, cwd=self.root, capture_output=True, text=True, timeout=60, check=False
            )
            self.assertEqual((result.stdout, result.stderr), (line, ""))

        hello.write_text("an unfinished edit", encoding="ascii")
        self.assertIn('call 2> {"count":2}', self._up())
        self.assertEqual(hello.read_text(encoding="ascii"), "an unfinished edit")

    def test_up_says_which_nodejs_to_install(self):
        for code, reason in (
            ("exit 127", "Node.js is not installed"),
            ("echo v18.19.0", "Node.js v18.19.0 is too old"),
            ('[ "$1" = --version ] && echo v20.19.2', "the headers of Node.js v20.19.2 are not"),
        ):
            self._shadow_node(code)
            before, _, after = self._up().partition("The cluster is ready")
            for part in (before, after):
                self.assertRegex(part, f"because {reason}.*\nInstall Node.js 20 or later")
        self.assertFalse(Path(self.root, "hello.mjs").exists())

    def test_stale_pid_file(self):
        """A pid file that names another program's process: that process is left alone."""
        bystander = subprocess.Popen(["sleep", "600"])
        self.addCleanup(bystander.wait)
        self.addCleanup(bystander.kill)
        for n, content in ((1, bystander.pid), (2, "rubbish"), (3, 999999999)):
            with open(self._path(n, "invoke-kvd.pid"), "w", encoding="ascii") as file:
                file.write(f"{content}\n")
        self.assertEqual(self._script("down").stdout.count("not running"), 3)
        self.assertIsNone(bystander.poll(), "scripts/down ended a process that is not ours")
        with open(self._path(1, "invoke-kvd.pid"), "w", encoding="ascii") as file:
            file.write(f"{bystander.pid}\n")
        self._up()
        self.assertNotEqual(self._pid(1), bystander.pid)
        self.assertIsNone(bystander.poll())

    @long
    def test_down_kills_what_does_not_stop(self):
        self._up()
        os.kill(self._pid(2), signal.SIGSTOP)
        result = self._script("down")
        self.assertEqual(result.returncode, 0, result.stderr)
        self.assertIn("did not stop within", result.stderr)
        self.assertFalse(os.path.exists(self._path(2, "invoke-kvd.pid")))

    def test_up_explains_a_node_that_cannot_start(self):
        with open(self._path(2, "invoke-kvd.conf"), "a", encoding="ascii") as file:
            file.write("nonsense = 1\n")
        result = self._script("up")
        self.assertNotEqual(result.returncode, 0)
        self.assertIn("unknown key 'nonsense'", result.stderr)
        wait_for(lambda: self._script("down").returncode == 0, "down")
