"""Readers: nodes that hold copies, answer reads nearby, and never vote."""

import json
import os
import re
import shutil
import signal
import statistics
import subprocess
import time
import urllib.request

from harness.case import quick
from harness.cli import CommandLineTest, invoke_kv, program
from harness.cluster import Options, run_server
from harness.hosts import FarHost
from harness.resp import ReplyError
from harness.wait import require, wait_for


def pairs(reply):
    """A RESP2 map."""
    return {reply[i].decode(): reply[i + 1] for i in range(0, len(reply), 2)}


def roles_of(node):
    members = pairs(node.call("CLUSTER", "MEMBERS"))
    return [pairs(member)["role"] for member in members["nodes"]]


def copies_of(node):
    """Commands that fetched a backup from it."""
    with urllib.request.urlopen(f"http://127.0.0.1:{node.http_port}/metrics", timeout=10) as answer:
        text = answer.read().decode()
    line = r'^invokekv_requests_total{command="cluster.backup",result="OK"} (\d+)$'
    found = re.findall(line, text, re.M)
    return sum(map(int, found))


class ReadersTest(CommandLineTest):
    def add_reader(self, cluster, **settings):
        reader = cluster.add_node()
        reader.settings.pop("join")  # a reader waits by itself
        reader.settings.update(role="reader", **settings)
        cluster.write_configs()
        cluster.reload()
        return reader

    def status(self, nodes):
        code, out, err = invoke_kv(nodes, "cluster", "status", "--json")
        require(code in (0, 1), err)
        return json.loads(out)

    def test_it_is_added_reads_and_is_missed_by_nobody(self):
        cluster = self.start_cluster(shards=2)
        cluster[1].call("SET", "a", "1")
        reader = self.add_reader(cluster)
        reader.start()
        self.assertIn("has a replica of every shard", self.succeeds(cluster, "cluster", "add", "4"))
        self.assertEqual({shard["role"] for shard in reader.shards().values()}, {"reader"})
        roles = [b"voter", b"voter", b"voter", b"reader"]
        wait_for(lambda: roles_of(cluster[1]) == roles, "the leader to note what node 4 is")
        with reader.client() as client:
            client.call("CONSISTENCY", "SESSION")
            client.call("SET", "b", "2")
            self.assertEqual(client.call("GET", "b"), b"2")
            client.call("CONSISTENCY", "EVENTUAL", "MAXSTALE", "5000")
            self.assertEqual(client.call("GET", "a"), b"1")
        wait_for(lambda: self.status(cluster.nodes)["health"] == "good", "all to be well")

        # Backups come from it.
        self.succeeds(cluster, "backup", os.path.join(cluster.directory, "backup"))
        wait_for(lambda: copies_of(reader) > 0, "the figures of the backup")
        self.assertEqual([copies_of(node) for node in cluster.nodes[:3]], [0, 0, 0])

        # Dead, it is a line in brackets, and members change without it.
        reader.kill()
        word = "node 4 (read replica) is down"
        wait_for(lambda: word in str(self.status(cluster.nodes[:3])["problems"]), word)
        self.assertEqual(self.status(cluster.nodes[:3])["health"], "good")
        self.assertEqual(invoke_kv(cluster.nodes[:3], "cluster", "status", "--wait-healthy")[0], 0)
        self.assertIn("removed", self.succeeds(cluster, "cluster", "remove", "3"))
        self.assertEqual(cluster[1].call("SET", "a", "3"), "OK")
        cluster.drop_node(cluster[3])
        reader.start()
        wait_for(lambda: reader.call("GET", "a") == b"3", "the reader to be back")

        # It has no vote to lead with.
        with self.assertRaisesRegex(ReplyError, "does not vote"):
            cluster.leader_of().call("CLUSTER", "TRANSFER", *self.led_by_leader(cluster), "4")

    def led_by_leader(self, cluster):
        return [str(cluster.leader_of().led_shards()[0])]

    def test_a_voter_does_not_become_one_by_its_file(self):
        cluster = self.start_cluster(shards=1)
        third = cluster[3]
        third.stop()
        third.settings["role"] = "reader"
        third.write_config()
        third.start()
        self.assertNotEqual(third.wait_exit(), 0)
        self.assertIn("role = reader, but this node votes in shard 0", third.log())
        self.succeeds(cluster, "cluster", "remove", "3")
        shutil.rmtree(third.data)
        third.start()
        self.assertIn("has a replica", self.succeeds(cluster, "cluster", "add", "3"))

    @quick
    def test_a_cluster_is_founded_without_it(self):
        cluster = self.make_cluster(4, shards=1)
        cluster[4].settings["role"] = "reader"
        cluster.write_configs()
        for node in cluster.nodes:
            node.start()
        cluster[1].wait_for_log("node 4 is a read replica and cannot bootstrap")
        for node in cluster.nodes[:3]:
            node.kill()
            with open(node.config_path, encoding="utf-8") as file:
                text = file.read()  # which ends with the line of node 4
            with open(node.config_path, "w", encoding="utf-8") as file:
                file.write(text.rstrip() + " reader\n")
            node.start()
        wait_for(lambda: cluster[1].call("SET", "a", "1") == "OK", "the three to found it")
        self.assertIn("has a replica", self.succeeds(cluster, "cluster", "add", "4"))
        self.assertEqual(cluster[4].call("GET", "a"), b"1")

    def test_a_reader_becomes_a_voter(self):
        cluster = self.start_cluster(shards=2)
        reader = self.add_reader(cluster)
        reader.start()
        self.succeeds(cluster, "cluster", "add", "4")
        reader.stop()
        reader.settings = {"join": "yes"}
        reader.write_config()
        reader.start()
        voting = {"follower", "leader"}
        wait_for(
            lambda: {shard["role"] for shard in reader.shards().values()} <= voting, "votes", 60
        )
        wait_for(
            lambda: {shard["voters"] for shard in cluster[1].shards().values()} == {4},
            "node 1 to hear of the fourth voter",
        )

    @quick
    def test_it_is_no_cluster_of_its_own(self):
        cluster = self.make_cluster(2)
        cluster[2].settings["role"] = "reader"
        cluster.write_configs()
        config = cluster[2].config_path
        status, _, err = run_server("recover", "--config", config, "--i-accept-data-loss")
        self.assertEqual(status, 1)
        self.assertIn("node 2 is a read replica", err)

    def test_a_backup_is_restored_beside_it(self):
        cluster = self.start_cluster(shards=2)
        cluster[1].call("SET", "a", "1")
        backup = os.path.join(cluster.directory, "backup")
        self.succeeds(cluster, "backup", backup)
        for node in cluster.nodes:
            node.kill()
            shutil.rmtree(node.data)
        reader = cluster.add_node()
        reader.settings = {"role": "reader"}
        cluster.write_configs()
        for node in cluster.nodes:
            with open(node.config_path, "a", encoding="utf-8") as file:
                file.seek(file.tell() - 1)
                file.truncate()
                file.write(" reader\n")
            status, out, err = run_server("restore", backup, "--config", node.config_path)
            self.assertEqual(status, 0, out + err)
        # The read replica cannot complete its restore while it cannot save its progress.
        obstacle = os.path.join(reader.data, "restore.tmp")
        os.mkdir(obstacle)
        for node in cluster.nodes:
            node.start()
        wait_for(lambda: cluster[1].call("GET", "a"), "the restored cluster")

        def refusal():
            with cluster[1].client() as client:
                text = str(client.pipeline([("CLUSTER", "ADD", 4)])[0])
            return "node_not_connected" not in text and text

        self.assertRegex(wait_for(refusal, "node 4 to connect"), r"^BUSY .*\[node_restoring")
        os.rmdir(obstacle)
        self.succeeds(cluster, "cluster", "add", "4")
        self.assertEqual({shard["voters"] for shard in cluster[1].shards().values()}, {3})
        with reader.client() as client:
            client.call("READONLY")
            self.assertEqual(client.call("GET", "a"), b"1")


def latencies_ms(clients, n=300):
    """In turns, so that whatever else keeps the machine busy meets all of them alike."""
    found = {client: [] for client in clients}
    for _ in range(n):
        for client in clients:
            began = time.perf_counter()
            client.call("GET", "a")
            found[client].append((time.perf_counter() - began) * 1000)
    return found


class FarReaderTest(CommandLineTest):
    """80 ms each way, and one packet of a hundred is lost."""

    def test_reads_take_as_long_as_at_home(self):
        wire = program("chaos/chaos-wire")
        if os.geteuid() != 0 or not os.path.exists(wire):
            self.skipTest("needs root, for networks of its own, and chaos-wire")
        far = FarHost(wire, delay_ms=80, lost=10)
        self.addCleanup(far.cut)
        cluster = self.make_cluster(3, shards=2, insecure_listen="yes")
        for node in cluster.nodes:
            node.host = far.OWN
        cluster.write_configs()
        cluster.start()
        cluster[1].call("SET", "a", "1")
        reader = cluster.add_node()
        reader.host = far.OTHER
        reader.settings = {"role": "reader"}
        cluster.write_configs()
        for node in cluster.nodes[:3]:
            node.send_signal(signal.SIGHUP)
        with far.there():
            reader.start()
        command = [program(), "--server", f"{far.OWN}:{cluster[1].port}", "cluster", "add", "4"]
        added = subprocess.run(command, capture_output=True, text=True, check=False, timeout=120)
        self.assertIn("has a replica of every shard", added.stdout + added.stderr)

        follower = next(node for node in cluster.nodes[:3] if node is not cluster.leader_of())
        with far.there():
            near = reader.client()
        home = follower.client()
        self.addCleanup(near.close)
        self.addCleanup(home.close)
        for consistency in (("EVENTUAL",), ("EVENTUAL", "MAXSTALE", "30000"), ("SESSION",)):
            for client in (home, near):
                client.call("CONSISTENCY", *consistency)
                client.call("GET", "a")
            figures = latencies_ms((home, near))
            medians = [statistics.median(figures[client]) for client in (home, near)]
            most = sorted(figures[near])[-3]
            found = f"{medians[0]:.2f} ms at home, {medians[1]:.2f} far away, most {most:.1f}"
            print(f"{' '.join(consistency)}: {found}")
            if Options.big:
                self.assertLess(medians[1], 2 * medians[0] + 0.5)
                self.assertLess(most, 80, "no read waits for the long cable")

        # But one's own write is waited for, and it goes to the leader.
        began = time.monotonic()
        near.call("SET", "a", "2")
        self.assertEqual(near.call("GET", "a"), b"2")
        self.assertGreater(time.monotonic() - began, 0.16)

        # Cut off it knows how old it is.
        near.call("CONSISTENCY", "EVENTUAL", "MAXSTALE", "1500")
        self.assertEqual(wait_for(lambda: near.call("GET", "a"), "it to be that fresh"), b"2")
        far.cut()
        cluster[1].call("SET", "a", "3")
        time.sleep(1.5)
        with self.assertRaisesRegex(ReplyError, "^STALE this replica is .* behind"):
            near.call("GET", "a")
        near.call("CONSISTENCY", "EVENTUAL")
        self.assertEqual(near.call("GET", "a"), b"2")
