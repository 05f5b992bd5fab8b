"""Redis's own tools with three nodes, and projects beside each other. What commands answer:
tests/conversations."""

import subprocess

from harness.case import ClusterTest, asan, quick
from harness.server import why_without_leader
from harness.wait import wait_for


class CommandTest(ClusterTest):
    @quick
    @asan
    def test_redis_cli_on_every_node(self):
        """What redis-cli shows, in RESP2 and RESP3; Redis shows the same."""
        cluster = self.start_cluster()
        text = (
            "FLUSHALL\nSET text abc\nMULTI\nSET a 1\nINCR a\nINCR text\nGET a\nGET none\nMGET a none\nEXEC\n"
            "MULTI\nSET a 5\nNOSUCH\nEXEC\nGET a\nMULTI\nSET a 6\nDISCARD\nEXEC\nGET a\n"
            "WATCH a\nSET a 7\nMULTI\nSET a 8\nEXEC\nGET a\nWATCH a\nMULTI\nINCR a\nGET a\nEXEC\n"
            "MULTI\nMULTI\nWATCH a\nEXEC\n"
        )
        shown = (
            "OK\nOK\nOK\nQUEUED\nQUEUED\nQUEUED\nQUEUED\nQUEUED\nQUEUED\n"
            '1) OK\n2) (integer) 2\n3) (error) ERR value is not an integer or out of range\n4) "2"\n5) (nil)\n'
            '6) 1) "2"\n   2) (nil)\n'
            "OK\nQUEUED\n(error) ERR unknown command 'NOSUCH', with args beginning with: \n"
            '(error) EXECABORT Transaction discarded because of previous errors.\n"2"\n'
            'OK\nQUEUED\nOK\n(error) ERR EXEC without MULTI\n"2"\n'
            'OK\nOK\nOK\nQUEUED\n(nil)\n"7"\nOK\nOK\nQUEUED\nQUEUED\n1) (integer) 8\n2) "8"\n'
            "OK\n(error) ERR MULTI calls can not be nested\n(error) ERR WATCH inside MULTI is not allowed\n"
        )
        for protocol in ("-2", "-3"):
            for node in cluster.nodes:
                with self.subTest(node=node.id, protocol=protocol):
                    answer = node.cli(stdin=text, options=(protocol, "--no-raw"))
                    # Errors stand between blank lines or not, by redis-cli's version.
                    lines = [line.rstrip() for line in answer.splitlines() if line.strip()]
                    expected = [line.rstrip() for line in shown.splitlines()] + ["(empty array)"]
                    self.assertEqual(lines, expected)

    def test_projects_are_apart(self):
        """One project never sees, counts or clears another's keys, whatever shards they live in."""
        cluster = self.start_cluster()
        projects = [f"p{number}" for number in range(20)]
        for project in projects:
            with cluster[1].client(project) as client:
                client.call("SET", "k", project)
                client.call("SET", f"only-{project}", "1")
        for project in projects:
            with cluster[2].client(project) as client:
                self.assertEqual(client.call("GET", "k"), project.encode())
                self.assertEqual(client.call("DBSIZE"), 2)
        with cluster[3].client("p0") as client:
            client.call("FLUSHDB")
            self.assertEqual(client.call("DBSIZE"), 0)
        for project in projects[1:]:
            with cluster[3].client(project) as client:
                self.assertEqual(client.call("DBSIZE"), 2, project)

    @quick
    def test_info(self):
        cluster = self.start_cluster()

        def between_elections():
            views = {node.id: node.shards() for node in cluster.nodes}
            return why_without_leader(views, 8) is None and views

        views = wait_for(between_elections, "the nodes to agree")
        for node in cluster.nodes:
            text = node.call("INFO").decode()
            for section in ("Server", "Cluster", "Shards", "Clients", "Memory", "Stats"):
                self.assertIn(f"# {section}\r\n", text)
            shards = views[node.id]
            self.assertEqual(sorted(shards), list(range(8)))
            for shard in shards.values():
                self.assertIn(shard["role"], ("leader", "follower"))
                self.assertIn(shard["leader"], (1, 2, 3))
                self.assertGreaterEqual(shard["term"], 1)
                self.assertGreaterEqual(shard["commit"], 1)
                self.assertIn("applied", shard)
        led = sum(shard["role"] == "leader" for shards in views.values() for shard in shards.values())
        self.assertEqual(led, 8, "each shard has one leader")

    def test_redis_benchmark_runs_unchanged(self):
        cluster = self.start_cluster()
        for node in cluster.nodes:
            result = subprocess.run(
                ["redis-benchmark", "-h", "127.0.0.1", "-p", str(node.port), "-n", "2000", "-c", "20"]
                + ["-P", "4", "-d", "100", "-r", "1000", "-t", "ping,set,get", "--csv"],
                capture_output=True,
                text=True,
                timeout=60,
                check=False,
            )
            self.assertEqual(result.returncode, 0, result.stderr)
            self.assertEqual(result.stderr, "")
            for name in ("PING_INLINE", "SET", "GET"):
                self.assertIn(f'"{name}', result.stdout)
            self.assertNotRegex(result.stdout.lower(), "error|warning")
