"""bench-load, the load of bench/run, asks for what it says and counts what was answered."""

import json
import os
import socket
import subprocess
import tempfile
import time
import urllib.request

from harness.case import ClusterTest, big, quick
from harness.cli import program
from harness.cluster import free_port
from harness.fixtures.client_programs import BENCH_LOAD as PROGRAM
from harness.server import end_with_parent
from harness.wait import wait_for


class BenchLoadTest(ClusterTest):
    def _run(self, *options):
        command = [program(PROGRAM), "--port", str(self.node.port), *map(str, options)]
        return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)

    def _load(self, *options):
        result = self._run(*options)
        self.assertEqual(result.returncode, 0, result.stderr)
        return json.loads(result.stdout)

    @quick
    def test_requests_are_made_and_counted(self):
        self.node = self.start_cluster(1, shards=1)[1]
        filled = self._load("--fill", "--keys", 1000, "--pipeline", 16, "--value", 7)
        self.assertEqual(filled["requests"], 1000)
        self.assertEqual(self.node.call("DBSIZE"), 1000)
        self.assertEqual(self.node.call("GET", "key:000000000999"), b"x" * 7)

        self.assertEqual(self._load("--get", "--keys", 1000, "--requests", 77)["requests"], 77)
        new = self._load("--new", "--ttl", 1000, "--pipeline", 4, "--milliseconds", 200)
        self.assertEqual(self.node.call("DBSIZE"), 1000 + new["requests"])

    @quick
    def test_connections_have_their_own_projects_and_keys(self):
        self.node = self.start_cluster(1, shards=1)[1]
        logins = os.path.join(self.node.directory, "logins")
        with open(logins, "w", encoding="ascii") as file:
            file.write("one -\r\n\ntwo -")
        options = ["--logins", logins, "--connections", 4, "--own-keys", "--keys", 10]
        self.assertEqual(self._load(*options, "--fill", "--value", 1)["requests"], 40)
        self._load(*options, "--reads", 80, "--value", 2, "--requests", 200)
        sizes = set()
        for project in ("one", "two"):
            with self.node.client(project) as client:
                self.assertEqual(client.call("DBSIZE"), 20)
                sizes.update(map(len, client.call("MGET", *client.call("KEYS", "*"))))
        self.assertEqual(sizes, {1, 2})
        self.assertIn("only the Redis protocol", self._run(*options, "--rest").stderr)
        self.assertIn("no logins", self._run("--logins", os.devnull).stderr)
        for text in ("one -\ntwo", "one\ntwo\n", "one - two -\n"):
            with open(logins, "w", encoding="ascii") as file:
                file.write(text)
            self.assertIn("PROJECT SECRET", self._run(*options).stderr)

    @quick
    def test_a_rate_is_not_exceeded(self):
        self.node = self.start_cluster(1, shards=1)[1]
        figures = self._load("--rate", 300, "--requests", 100)
        self.assertEqual(figures["requests"], 100)
        self.assertGreaterEqual(figures["seconds"], 98 / 300)

    @quick
    def test_random_arrivals_keep_the_rate_and_use_all_connections(self):
        self.node = self.start_cluster(1, shards=1)[1]
        options = ["--random", "--own-keys", "--keys", 1, "--connections", 20, "--requests", 1000]
        self.assertGreater(self._load(*options, "--rate", 2000)["seconds"], 0.4)
        self.assertEqual(self.node.call("DBSIZE"), 20)
        self.assertEqual(self._load(*options, "--rate", 2000, "--token", "-")["requests"], 1000)
        self.assertIn("--rate is required", self._run(*options).stderr)

    def test_a_reply_after_the_end_does_not_count_for_the_rate(self):
        with socket.create_server(("127.0.0.1", 0)) as listener:
            port = listener.getsockname()[1]
            command = [program(PROGRAM), f"--port={port}", "--connections=1", "--milliseconds=3000"]
            process = self.enterContext(subprocess.Popen(command, stdout=subprocess.PIPE))
            with listener.accept()[0] as connection:
                for delay_s in (0, 3):
                    connection.recv(1000)
                    time.sleep(delay_s)
                    connection.sendall(b"+OK\r\n")
                figures = json.load(process.stdout)
        self.assertEqual(figures["requests"], 2)
        self.assertAlmostEqual(figures["rate"], 1 / 3, places=2)

    @big
    def test_a_rate_is_kept(self):
        self.node = self.start_cluster(1, shards=1)[1]
        self._load("--fill", "--keys", 1000)
        got = self._load("--get", "--keys", 1000, "--milliseconds", 200)
        self.assertGreater(got["requests"], 10)
        # A connection for each request: none waits for an answer that a slow sync holds up.
        figures = self._load("--rate", 300, "--milliseconds", 1000, "--connections", 300)
        self.assertLessEqual(figures["requests"], 301)
        self.assertGreaterEqual(figures["requests"], 100)

    @quick
    def test_refusals_are_no_answers(self):
        self.node = self.start_cluster(1, shards=1)[1]
        for options, reason in ((["--get"], r"\$-1"), (["--waitaof"], "-ERR unknown command")):
            result = self._run(*options)
            self.assertEqual(result.returncode, 1)
            self.assertRegex(result.stderr, f"the server says: {reason}")


class EtcdLoadTest(ClusterTest):
    def setUp(self):
        super().setUp()
        self.port = free_port()
        self.url = f"http://127.0.0.1:{self.port}"
        directory = self.enterContext(tempfile.TemporaryDirectory())
        process = subprocess.Popen(
            ["etcd", "--data-dir", directory, "--max-request-bytes", "500",
             "--listen-client-urls", self.url, "--advertise-client-urls", self.url,
             "--listen-peer-urls", f"http://127.0.0.1:{free_port()}"],
            stderr=subprocess.DEVNULL,
            preexec_fn=end_with_parent,
        )
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        wait_for(self._revision, "etcd to serve")

    def _revision(self):
        with urllib.request.urlopen(f"{self.url}/v3/maintenance/status", b"{}", 30) as response:
            return int(json.load(response)["header"]["revision"])

    def _run(self, options):
        command = [program(PROGRAM), "--etcd", f"--port={self.port}", "--keys=10", *options.split()]
        return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)

    def _count_writes(self, options):
        before = self._revision()
        result = self._run(options)
        self.assertEqual(result.returncode, 0, result.stderr)
        return self._revision() - before

    @quick
    def test_reads_do_not_write(self):
        self.assertEqual(self._count_writes("--fill --value 300"), 10)
        self.assertEqual(self._count_writes("--get --requests 200 --pipeline 4"), 0)
        self.assertIn(self._count_writes("--reads 80 --requests 500"), range(50, 150))

    @quick
    def test_missing_keys_and_rejected_requests_are_errors(self):
        for options, reason in (("--get", "did not find a key"), ("--value 1000", "rejected")):
            with self.subTest(options):
                result = self._run(f"{options} --requests 1")
                self.assertEqual(result.returncode, 1)
                self.assertIn(reason, result.stderr)
