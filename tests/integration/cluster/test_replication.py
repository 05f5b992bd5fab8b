"""Writes through any node reach all nodes; reads are never stale."""

from concurrent.futures import ThreadPoolExecutor

from harness.case import ClusterTest, asan, big, quick, sanitizer
from harness.load import Load
from harness.resp import project_in_shard
from harness.wait import wait_for


class ReplicationTest(ClusterTest):
    @quick
    @asan
    def test_read_your_writes_anywhere(self):
        """A value acknowledged by one node is what every other node answers from then on."""
        cluster = self.start_cluster()
        projects = [project_in_shard(shard, 8) for shard in range(8)]
        for project in projects:
            clients = [node.client(project) for node in cluster.nodes]
            for number in range(30):
                clients[number % 3].call("SET", "k", number)
                for client in clients:
                    self.assertEqual(client.call("GET", "k"), str(number).encode())
            for client in clients:
                client.close()

    @sanitizer
    def test_concurrent_writers_on_all_nodes(self):
        cluster = self.start_cluster()
        projects = [project_in_shard(shard, 8) for shard in range(8)]
        with Load(cluster.nodes, projects, writers_per_project=2) as load:
            load.wait_for_writes(100, timeout_s=120)
        self.assertEqual(load.errors(), [])
        for node in cluster.nodes:
            self.assertEqual(load.lost(node), [])
        cluster.wait_caught_up()
        keys = [[shard["keys"] for _, shard in sorted(node.shards().items())] for node in cluster.nodes]
        self.assertEqual(keys[0], keys[1])
        self.assertEqual(keys[0], keys[2])

    @big
    def test_largest_values_change_no_leader(self):
        """Four clients write values of max_value at once; heartbeats go on between their parts."""
        cluster = self.start_cluster(election_ms=1000, request_timeout_ms=60000)
        value = b"v" * (16 << 20)

        def terms():
            return [[shard["term"] for _, shard in sorted(node.shards().items())] for node in cluster.nodes]

        def write(number):
            with cluster.nodes[number % 3].client("large", timeout_s=60) as client:
                return [client.call("SET", f"k-{number}-{i}", value) for i in range(3)]

        before = terms()
        with ThreadPoolExecutor(4) as clients:
            self.assertEqual(list(clients.map(write, range(4))), [["OK"] * 3] * 4)
        self.assertEqual(terms(), before)

    def test_leaders_are_spread(self):
        cluster = self.start_cluster()
        wait_for(
            lambda: all(2 <= len(node.led_shards()) <= 3 for node in cluster.nodes),
            "the leaders of 8 shards to spread over 3 nodes",
            60,
        )

    def test_minority_neither_writes_nor_reads(self):
        """With two of three nodes gone nothing is answered from old state, and it says so."""
        cluster = self.start_cluster(shards=1, request_timeout_ms=1000)
        wait_for(lambda: cluster[1].call("SET", "k", "v") == "OK", "a write within the second")
        survivor = cluster[3]
        cluster[1].kill()
        cluster[2].kill()
        wait_for(lambda: survivor.shards()[0]["leader"] == 0, "the survivor to miss its leader")
        with survivor.client() as client:
            for command in (("SET", "k", "w"), ("GET", "k")):
                reply = client.pipeline([command])[0]
                self.assertRegex(str(reply), "^(NOLEADER|UNCERTAIN) ")
            self.assertEqual(client.call("PING"), "PONG")
        cluster[1].start()
        cluster.wait_ready()
        (value,) = wait_for(lambda: [survivor.call("GET", "k")], "a read within the second")
        self.assertIn(value, (b"v", b"w"))
