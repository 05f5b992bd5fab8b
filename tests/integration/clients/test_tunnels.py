"""Clients that reach the nodes only at other addresses than the cluster advertises."""

import os
import socket

from harness.case import asan
from harness.cli import invoke_kv
from harness.cluster import free_port
from harness.fixtures.archive import Archiver, Archives


class TunnelTest(Archives):
    def start_hidden(self, silent=False, **settings):
        """The advertised ports refuse connections or, if `silent`, never answer."""
        cluster = self.make_cluster(**settings)
        ports = {node: node.port for node in cluster.nodes}
        for node in cluster.nodes:
            node.settings["listen"] = f"127.0.0.1:{node.port}"
            node.port = free_port()
            if silent:
                self.addCleanup(socket.create_server(("127.0.0.1", node.port)).close)
        cluster.write_configs()
        for node in cluster.nodes:
            node.port = ports[node]
        return cluster.start()

    def check_keys(self, cluster):
        self.succeeds(cluster, "set", "greeting", "hello")
        cluster.wait_caught_up()
        for level in ("linearizable", "session", "eventual"):
            value = self.succeeds(cluster, "--consistency", level, "get", "greeting")
            self.assertEqual(value.strip(), "hello", level)

    def check_backup(self, cluster, nodes):
        code, out, err = invoke_kv(nodes, "backup", os.path.join(cluster.directory, "backup"))
        self.assertEqual(code, 0, err)
        self.assertRegex(out, r"complete: .* 1 key,")

    @asan
    def test_all_ports_are_published(self):
        cluster = self.start_hidden(shards=2, rebalance="no")
        self.check_keys(cluster)
        self.check_backup(cluster, cluster.nodes)
        self.assertIn("greeting", self.succeeds(cluster, "export", "--format", "lines"))
        self.succeeds(cluster, "cluster", "level")
        self.succeeds(cluster, "cluster", "transfer", "all", "--to", 2)
        self.succeeds(cluster, "cluster", "split", 1)
        place = os.path.join(cluster.directory, "place")
        Archiver(self, cluster, place)
        self.wait_backups(place, 1)
        self.wait_archived(cluster)
        self.assertIn("node 3: removed", self.succeeds(cluster, "cluster", "remove", 3))

    def test_backup_through_one_tunnel(self):
        cluster = self.start_hidden(shards=1)
        self.succeeds(cluster, "set", "greeting", "hello")
        self.check_backup(cluster, [cluster[2]])

    def test_advertised_addresses_time_out(self):
        cluster = self.start_hidden(silent=True, shards=1)
        self.check_keys(cluster)
        self.check_backup(cluster, cluster.nodes)
