"""Whether a cluster is healthy: what every node says of itself and of every other, also where only one
node can be reached."""

import json
import shutil

from harness.case import ClusterTest, asan, quick
from harness.cli import invoke_kv
from harness.cluster import free_port
from harness.fixtures.api import Api
from harness.fixtures.replies import as_map
from harness.wait import require, wait_for

HEALTHY, NOT_HEALTHY, UNREACHABLE = 0, 1, 4


class HealthTest(ClusterTest):
    def status(self, node, *options):
        """Exit code and output of `cluster status`, which knows the address of one node."""
        code, out, err = invoke_kv([node], *options[:1], "cluster", "status", *options[1:])
        require(err == "", err)
        return code, out

    def wait(self, node, within="60s"):
        return self.status(node, "--quiet", "--wait-healthy", "--within", within)

    def reports(self, node):
        """{node id: its report at this node, None without one}"""
        nodes = map(as_map, as_map(node.call("CLUSTER", "HEALTH"))["nodes"])
        return {each["id"]: each["report"].decode() if each["age_ms"] >= 0 else None for each in nodes}

    @quick
    @asan
    def test_a_crash_loop_is_reported_until_a_clean_restart(self):
        cluster = self.start_cluster(1, shards=1)
        node = cluster[1]
        for _ in range(3):
            self.assertEqual(self.wait(node), (HEALTHY, "healthy\n"))
            self.assertNotIn("died repeatedly", node.log())
            node.kill()
            cluster.start()
        for options in ((), ("--wait-healthy", "--within", "100ms")):
            code, out = self.status(node, "--quiet", *options)
            self.assertEqual(code, NOT_HEALTHY, out)
            self.assertIn("node 1 has died repeatedly", out)
        node.stop()
        cluster.start()
        self.assertNotIn("died repeatedly", self.status(node)[1])

    @quick
    @asan
    def test_link_between_two_of_three_is_cut(self):
        cluster = self.start_cluster(shards=2)
        self.assertEqual(self.wait(cluster[2]), (HEALTHY, "healthy\n"))
        # Nodes 1 and 3 look for each other where nobody is.
        for node, other in ((cluster[1], cluster[3]), (cluster[3], cluster[1])):
            node.stop()
            right, other.peer_port = other.peer_port, free_port()
            node.write_config()
            other.peer_port = right
            node.start()
        line = "  nodes 1 and 3 cannot reach each other\n"
        for node in cluster.nodes:
            wait_for(lambda node=node: line in self.wait(node, "1ms")[1], "the cut link to be told")
            code, out = self.wait(node, "1s")
            self.assertEqual((code, line in out), (NOT_HEALTHY, True), out)
        code, out = self.status(cluster[2], "--json")
        self.assertEqual((code, json.loads(out)["health"]), (NOT_HEALTHY, "degraded"), out)

    @quick
    @asan
    def test_node_without_its_disk_is_refused(self):
        cluster = self.start_cluster(shards=2)
        cluster[3].kill()
        shutil.rmtree(cluster[3].data)
        cluster[3].start()
        cluster[1].wait_for_log("refused a peer")
        cluster[2].wait_for_log("refused a peer")
        code, out = self.wait(cluster[1], "3s")
        self.assertEqual(code, NOT_HEALTHY, out)
        self.assertIn("  node 3 is not ready: waiting until all other nodes have accepted this one", out)
        self.assertIn("  node 1 refuses node 3: node 3 has connected with another data directory", out)
        self.assertIn("  node 2 refuses node 3: same reason\n", out)
        self.assertRegex(self.status(cluster[1])[1], r"(?m)^3 +127\.0\.0\.1:\d+ +not ready ")
        details = json.loads(self.status(cluster[1], "--json")[1])["details"]
        found = {(one["code"], one.get("cause"), one["parameters"].get("node")) for one in details}
        self.assertLessEqual({("node_not_ready", "bootstrapping", 3), ("peer_refused", "directory_mismatch", 1)}, found)

    def start_behind_tunnel(self, **settings):
        """Clients find the addresses that nodes tell where nobody is; those of this test lead there."""
        cluster = self.make_cluster(**settings)
        for node in cluster.nodes:
            node.settings["listen"] = f"127.0.0.1:{node.port}"
        ports = {node: node.port for node in cluster.nodes}
        for node in cluster.nodes:
            node.port = free_port()
        cluster.write_configs()
        for node in cluster.nodes:
            node.port = ports[node]
        return cluster.start()

    @asan
    def test_through_a_tunnel_to_one_node(self):
        cluster = self.start_behind_tunnel(shards=3)
        self.assertEqual(self.wait(cluster[1]), (HEALTHY, "healthy\n"))

        def leaders():
            return [shard["leader"] for shard in json.loads(self.status(cluster[1], "--json")[1])["shards"]]

        # Health does not ask who leads, and the first elections may go to any node.
        wait_for(lambda: leaders() == [1, 2, 3], "every shard to be led by its preferred node")
        wait_for(lambda: self.status(cluster[1], "--quiet")[0] == HEALTHY, "all to be well")
        code, out = self.status(cluster[1], "--quiet")
        self.assertIn("3 nodes, 3 shards; healthy\n", out)
        self.assertIn("  (node 2 is unreachable from this host, so its status comes from its peers: ", out)
        status = json.loads(self.status(cluster[1], "--json")[1])
        self.assertEqual([node["reached"] for node in status["nodes"]], [True, False, False])
        self.assertEqual(sorted(shard["leader"] for shard in status["shards"]), [1, 2, 3])
        # What is wrong is seen from there as well.
        cluster[3].kill()
        wait_for(lambda: cluster[1].log().count("link down") > 0, "the loss to be noticed")
        code, out = self.wait(cluster[1], "1s")
        self.assertIn(code, (NOT_HEALTHY, UNREACHABLE), out)
        self.assertIn("  node 3 is down: ", out)
        cluster[3].start()
        self.assertEqual(self.wait(cluster[1]), (HEALTHY, "healthy\n"))

    @quick
    def test_figures_of_info_are_everywhere(self):
        cluster = self.start_cluster(2, shards=1)
        self.assertEqual(self.wait(cluster[1])[0], HEALTHY)
        info = cluster[2].info()
        names = {name for name, value in info.items() if str(value).isdigit()}
        names -= {"connected_slaves"}  # for Redis clients alone
        # These describe the connection's project, not the node.
        names -= {"number_of_cached_scripts", "used_memory_scripts", "expired_keys"}
        self.assertIn("requests_forwarded_total", names)
        api = Api(cluster[1])
        wait_for(lambda: api.get("cluster")["nodes"][1]["up"], "the report of node 2")
        self.assertNotIn("figures", api.get("cluster")["nodes"][1])
        status = json.loads(self.status(cluster[1], "--json")[1])
        for nodes in (api.get("cluster", figures="true")["nodes"], status["nodes"]):
            self.assertLessEqual(names, set(nodes[1]["figures"]))
            self.assertEqual(nodes[1]["figures"]["tcp_port"], cluster[2].port)

    @quick
    def test_silent_node_is_not_healthy(self):
        cluster = self.start_behind_tunnel(shards=1)
        self.assertEqual(self.wait(cluster[1])[0], HEALTHY)
        cluster[3].pause()
        self.addCleanup(cluster[3].resume)
        wait_for(lambda: self.wait(cluster[1], "1ms")[0] != HEALTHY, "the silence to be noticed")
