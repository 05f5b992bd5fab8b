"""A new cluster offers every command as soon as it reports that it is ready."""

import contextlib
import http.client

from harness.case import ClusterTest, quick
from harness.wait import wait_for


def is_ready(node):
    with contextlib.closing(
        http.client.HTTPConnection("127.0.0.1", node.http_port, timeout=15)
    ) as connection:
        connection.request("GET", "/readyz")
        return connection.getresponse().status == 200


class BootstrapTest(ClusterTest):
    @quick
    def test_a_ready_node_uses_the_newest_feature_level(self):
        for size in (1, 3):
            with self.subTest(nodes=size):
                cluster = self.make_cluster(size, shards=2)
                for node in cluster.nodes:
                    node.start()
                wait_for(lambda: is_ready(cluster[1]), "the node to be ready", pause_s=0.01)
                info = cluster[1].info()
                self.assertEqual(info["feature_level"], info["feature_level_newest"])
                self.assertGreater(cluster[1].call("ATOMIC", "SET", "k", "v")[0], 0)

    @quick
    def test_the_preferred_nodes_win_the_first_elections(self):
        cluster = self.start_cluster(shards=3, election_ms=5000)
        for node in cluster.nodes:
            self.assertEqual(node.led_shards(), [node.id - 1])
            self.assertNotIn("transferring leadership", node.log())
