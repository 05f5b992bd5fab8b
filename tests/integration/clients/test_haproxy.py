"""Clients behind packaging/haproxy.cfg survive a killed node, a frozen node and a restart."""

import csv
import http.client
import re
import socket
import subprocess
import time
from pathlib import Path

from harness.case import big
from harness.cli import CommandLineTest
from harness.cluster import ROOT, Options, free_port
from harness.load import Load
from harness.resp import Client, ConnectionLost, project_in_shard
from harness.server import end_with_parent
from harness.wait import wait_for

PROJECTS = [project_in_shard(shard, 2) for shard in range(2)]


class Haproxy:
    """Runs the shipped configuration with the addresses of a test cluster."""

    def __init__(self, test, cluster):
        self.port, self.http_port = free_port(), free_port()
        self.stats = str(Path(cluster.directory, "haproxy.sock"))
        edits = {
            "\nglobal\n": f"\nglobal\n    stats socket {self.stats}\n",
            "maxconn 8000": "maxconn 100",
            "default-server check-ssl verify none": "",  # These nodes have no TLS.
            "bind :7101": f"bind 127.0.0.1:{self.port}",
            "bind :7301": f"bind 127.0.0.1:{self.http_port}",
        }
        for node in cluster.nodes:
            edits[f"10.0.0.{node.id}:7101"] = f"127.0.0.1:{node.port} port {node.http_port}"
            edits[f"10.0.0.{node.id}:7301"] = f"127.0.0.1:{node.http_port}"
        text = Path(ROOT, "packaging/haproxy.cfg").read_text("utf-8")
        for old, new in edits.items():
            test.assertIn(old, text)
            text = text.replace(old, new)
        test.assertEqual(set(re.findall(r"(\S*):\d+", text)), {"127.0.0.1"})
        config = Path(cluster.directory, "haproxy.cfg")
        config.write_text(text, "utf-8")
        command = ["/usr/sbin/haproxy", "-dW", "-f", config]
        process = subprocess.Popen(command, preexec_fn=end_with_parent)
        test.addCleanup(process.wait)
        test.addCleanup(process.kill)
        self.wait_up(cluster.nodes)

    def servers(self):
        with socket.socket(socket.AF_UNIX) as connection:
            connection.connect(self.stats)
            connection.sendall(b"show stat kv 4 -1\n")
            with connection.makefile() as lines:
                return {int(row["sid"]): row for row in csv.DictReader(lines)}

    def wait_up(self, nodes):
        def is_expected(number, row):
            if any(node.id == number for node in nodes):
                return row["status"] == "UP" and "L7OK" in row["check_status"]
            return row["status"] == "DOWN"

        wait_for(lambda: all(is_expected(*each) for each in self.servers().items()), "the checks")

    def nodes_in_use(self):
        return [number for number, row in self.servers().items() if int(row["scur"]) > 0]


class HaproxyTest(CommandLineTest):
    def begin(self):
        self.cluster = self.start_cluster(shards=2)
        self.proxy = Haproxy(self, self.cluster)
        self.subscriber = self.enterContext(Client(self.proxy.port, timeout_s=60))
        self.subscriber.call("SUBSCRIBE", "idle")
        self.load = self.enterContext(Load([self.proxy], PROJECTS, pause_s=0.02))
        self.load.wait_for_writes(5)

    def check_http(self):
        for _ in self.cluster.nodes:
            connection = http.client.HTTPConnection("127.0.0.1", self.proxy.http_port, timeout=30)
            self.addCleanup(connection.close)
            connection.request("GET", "/livez")
            self.assertEqual(connection.getresponse().status, 200)

    def finish(self):
        self.load.stop()
        self.assertEqual(self.load.lost(self.cluster.running()[0]), [])

    def check_failover(self, fault):
        self.begin()
        (number,) = self.proxy.nodes_in_use()  # All connections of a host go to one node.
        victim = self.cluster[number]
        fault(victim)
        failed_at = time.monotonic()
        with self.assertRaises(ConnectionLost) as closed:
            self.subscriber.read()
        self.assertNotIsInstance(closed.exception.__cause__, TimeoutError)
        self.load.wait_for_writes(10, 60)
        stall_s = self.load.recovery_s(failed_at + 0.1, PROJECTS)
        self.report(f"writes resumed after {stall_s:.1f} s")
        if Options.big:
            self.assertLess(stall_s, 10)
        self.proxy.wait_up(self.cluster.others(victim))
        self.check_http()
        if victim.is_running():
            victim.kill()
        self.finish()

    def test_a_killed_node(self):
        self.check_failover(lambda node: node.kill())

    def test_a_frozen_node(self):
        self.check_failover(lambda node: node.pause())

    @big
    def test_a_rolling_restart(self):
        self.begin()
        for node in self.cluster.nodes:
            node.stop()
            self.load.wait_for_writes(5)
            node.start()
            self.succeeds(self.cluster, "cluster", "status", "--wait-healthy")
            self.proxy.wait_up(self.cluster.nodes)
        self.check_http()
        self.finish()
        errors = [text for _, _, text in self.load.errors()]
        self.report(f"{len(errors)} reconnects; longest write {self.load.longest_write_s():.1f} s")
        self.assertEqual([text for text in errors if not text.startswith("connection")], [])
