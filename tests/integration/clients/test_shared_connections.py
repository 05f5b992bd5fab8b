"""A project at its connection limit must not reach another that shares the client's connection."""

import os

from harness.case import ClusterTest, asan, quick
from harness.cluster import Options
from harness.fixtures.client_programs import Running, program, seeds
from harness.fixtures.releases import RELEASES, build_release, release_before
from harness.resp import Client, ReplyError

LIMIT = 4


class SharedConnectionsTest(ClusterTest):
    def connect(self, node, *credentials):
        client = Client(node.port, credentials=credentials)
        self.addCleanup(client.close)
        return client

    def fill(self, node, token):
        with self.assertRaisesRegex(ReplyError, "max number of clients"):
            for _ in range(LIMIT + 1):
                client = Client(node.port)
                self.addCleanup(client.close)
                client.call("AUTH", "limited", token)

    def share(self, server, library, **environment):
        """The program uses the client library that was built with the server `library`."""
        libraries = os.path.realpath(os.path.join(os.path.dirname(library), "../client"))
        for has_tokens in (False, True):
            with self.subTest(has_tokens=has_tokens):
                self.check(server, {"LD_LIBRARY_PATH": libraries, **environment}, has_tokens)

    def check(self, server, environment, has_tokens):
        cluster = self.make_cluster(1, shards=1, max_connections_per_project=LIMIT)
        cluster.require_authentication()
        cluster[1].binary = server
        cluster.start()
        admin = self.connect(cluster[1], "admin", cluster.admin_secret)
        tokens = [
            admin.call("PROJECT", "CREATE", name, "TOKEN", "READWRITE").decode()
            for name in ("limited", "neighbor")
        ]
        login = tokens if has_tokens else ("service", cluster.service_secret)
        host = Running(self, program("sharing"), seeds(cluster), *login, environment=environment)
        self.assertEqual(host.process.stdout.readline(), "ready\n")
        self.fill(cluster[1], tokens[0])
        host.wait()
        limited = None if "MULTIPLEXED" in environment else b"limited"  # It ends with FLUSHDB.
        for name, *values in (("limited", limited, None), ("neighbor", b"neighbor", b"200")):
            admin.call("PROJECT", "USE", name)
            self.assertEqual(admin.call("MGET", "owner", "count"), values)

    @quick
    @asan
    def test_this_release(self):
        self.share(Options.binary, Options.binary, MULTIPLEXED="1")

    def test_a_released_library(self):
        self.share(Options.binary, build_release(RELEASES[6]))
        self.share(Options.binary, release_before(), MULTIPLEXED="1")

    def test_a_released_server(self):
        self.share(build_release(RELEASES[6]), Options.binary)
        self.share(release_before(), Options.binary, MULTIPLEXED="1")
