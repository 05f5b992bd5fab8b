"""Shards that live on some of the nodes: any node answers for all of them, they move while clients
write, and they get their copies back when nodes are lost."""

from __future__ import annotations

import glob
import json
import os
import re
import urllib.request
from typing import Any

from harness.case import long, sanitizer
from harness.cli import REFUSED, invoke_kv
from harness.cluster import Cluster, Node, run_server
from harness.fixtures.archive import Archiver, metric
from harness.fixtures.placement import (
    PATIENCE_S,
    PROJECTS,
    SHARDS,
    Placed,
    Voters,
    fill,
    on_disk,
    shards_of,
    voters_of,
)
from harness.load import Load
from harness.resp import Client
from harness.wait import wait_for


def leaders_of(node: Node) -> set[int]:
    return {shard["leader"] for shard in node.shards().values()}


def votes(node: Node) -> bool:
    return any(shard["role"] in ("follower", "leader") for shard in node.shards().values())


def next_event(client: Client) -> list[Any]:
    """Kind and key."""
    while (push := client.read())[2] == b"progress":
        pass
    return list(push[2:])


class PlacementTest(Placed):
    def check_operations(self, node: Node, other: Node, project: str) -> None:
        key = f"of-{node.id}"
        with node.client(project) as client, other.client(project) as far:
            self.assertEqual(client.call("SET", key, "1"), "OK")
            self.assertEqual(client.call("GET", key), b"1")
            words = [("MULTI",), ("INCR", key), ("GET", key), ("EXEC",)]
            self.assertEqual(client.pipeline(words)[-1], [2, b"2"])
            self.assertEqual(client.call("EVAL", "return redis.call('INCR', KEYS[1])", 1, key), 3)
            read = "return redis.call('GET', KEYS[1])"
            self.assertEqual(client.call("EVAL_RO", read, 1, key), b"3")
            far.call("SET", key, "4")
            client.call("CONSISTENCY", "SESSION", far.call("TOKEN"))
            self.assertEqual(client.call("GET", key), b"4")
            far.call("SET", key, "5")
            client.call("CONSISTENCY", "EVENTUAL")
            wait_for(lambda: client.call("GET", key) == b"5", "an eventual read to see it")

    def check_feed(self, node: Node, other: Node, project: str) -> None:
        key = f"watched-{node.id}".encode()
        with node.client(project) as watcher, node.client(project) as subscriber:
            index = watcher.call("WATCHKEYS", key)[2]
            subscriber.call("SUBSCRIBE", b"__keyspace@0__:" + key)
            other.call("SET", key, "1", project=project)
            self.assertEqual(next_event(watcher), [b"set", key])
            self.assertEqual(subscriber.read()[2], b"set")
        other.call("DEL", key, project=project)
        with node.client(project) as watcher:
            self.assertEqual(watcher.call("WATCHKEYS", key, "FROM", index)[2], index)
            events = [next_event(watcher), next_event(watcher)]
            self.assertEqual(events, [[b"set", key], [b"del", key]])

    def check_what_is_told(self, cluster: Cluster, voters: Voters) -> None:
        self.succeeds(cluster, "cluster", "status", "--wait-healthy")
        wait_for(lambda: self.ask(cluster, "status")["problems"] == [], "nothing to be told")
        holders = {**voters, 0: {node.id for node in cluster.nodes}}
        url = f"http://127.0.0.1:{cluster[1].http_port}/api/v1/cluster"

        def holders_in(view: dict[str, Any]) -> Voters:
            lists = (shard["replicas"] for shard in view["shards"])
            return {i: {one["node"] for one in replicas} for i, replicas in enumerate(lists)}

        def of_api() -> Any:
            with urllib.request.urlopen(url, timeout=10) as answer:
                return json.load(answer)

        wait_for(lambda: holders_in(of_api()) == holders, "the API to hear of all nodes")
        for view in (self.ask(cluster, "status"), of_api()):
            self.assertEqual(holders_in(view), holders)
            self.assertEqual(view["replicas"], 3)
            self.assertEqual([node["zone"] for node in view["nodes"]], list("aabbc"))
        text = self.succeeds(cluster, "cluster", "status")
        self.assertIn("5 nodes, 6 shards with 3 replicas; healthy", text)
        row = re.findall(r"(?m)^1 .*:\d\d  ([\d ]+)$", text)[-1]
        self.assertEqual(set(map(int, row.split())), voters[1])
        self.assertIn("no moves are pending", self.succeeds(cluster, "cluster", "plan"))
        stranger = next(node for node in cluster.nodes if node.id not in voters[1])
        slots = stranger.call("CLUSTER", "SLOTS", project=PROJECTS[1])[0]
        self.assertCountEqual([one[1] for one in slots[2:]], [cluster[i].port for i in voters[1]])

    @sanitizer
    def test_every_node_answers_for_every_shard(self) -> None:
        cluster = self.make_placed("aabbc").start()
        voters = self.settle(cluster)
        self.assert_spread(cluster, voters)
        for node, other in zip(cluster.nodes, cluster.nodes[1:] + cluster.nodes[:1]):
            for shard, project in enumerate(PROJECTS):
                with self.subTest(node=node.id, shard=shard, votes=node.id in voters[shard]):
                    self.check_operations(node, other, project)
                    self.check_feed(node, other, project)
        self.check_what_is_told(cluster, voters)

    def check_tools(self, cluster: Cluster, joined: Node) -> None:
        """Of a node that never had a shard, and of one that has given it up."""
        voters = self.settle(cluster)
        for node in (joined, cluster[5]):
            node.stop()
            for shard in range(1, SHARDS):
                file = os.path.join(cluster.directory, f"export-{node.id}-{shard}.db")
                status, _, err = run_server("export", node.data, str(shard), file)
                self.assertEqual(status == 0, node.id in voters[shard], err)
                self.assertEqual("has no replica of shard" in err, not os.path.exists(file), err)
            words = ("recover", "--config", node.config_path, "--i-accept-data-loss")
            self.assertIn("is missing or incomplete on this node", run_server(*words)[2])

    @long
    @sanitizer
    def test_nodes_come_and_go_while_clients_write(self) -> None:
        cluster = self.make_placed("aabbc").start()
        voters = self.settle(cluster)
        fill(cluster[1], "before")
        cluster[1].stop()  # which writes its keys to files
        cluster.start()
        self.assertEqual(on_disk(cluster[1]) | {0}, shards_of(voters, cluster[1]) | {0})
        with Load(list(cluster.nodes), PROJECTS, pause_s=0.005) as load:
            new = cluster.add_node()
            new.settings["zone"] = "c"
            new.write_config()
            cluster.reload()
            new.start()
            self.assertIn("is a member", self.succeeds(cluster, "cluster", "add", new.id))
            wait_for(lambda: votes(new), "the new node to get a shard", PATIENCE_S)
            cluster[2].call("CLUSTER", "DRAIN", 1)
            row = r"(?m)^1 +a +draining +([\d ]+  -|- +the same)$"  # in the end it votes nowhere
            wait_for(lambda: re.search(row, self.succeeds(cluster, "cluster", "plan")), row)
            self.assertIn("drained", self.succeeds(cluster, "cluster", "drain", 1))
            roles = [shard["role"] for shard in cluster[1].shards().values()]
            self.assertEqual(roles, ["standby"] + ["none"] * (SHARDS - 1))
            voters = self.settle(cluster)
            load.wait_for_writes(10)
        self.assertEqual(load.errors(), [])
        self.assertEqual(shards_of(voters, cluster[1]), set())
        self.assertGreaterEqual(len(shards_of(voters, new)), 2)
        self.assert_spread(cluster, voters)
        self.assertEqual(load.lost(cluster[1]), [])

        # The drain is taken back, and the other node of that zone goes for good.
        self.succeeds(cluster, "cluster", "add", 1)
        self.assertIn("removed", self.succeeds(cluster, "cluster", "remove", 2))
        cluster.drop_node(cluster[2])
        cluster.reload()
        self.assertEqual(shards_of(self.settle(cluster), cluster[1]), set(range(SHARDS)))
        self.assertEqual(load.lost(new), [])
        self.assert_filled(new, "before")
        self.check_tools(cluster, new)

    @long
    def test_a_lost_zone_is_made_up_for(self) -> None:
        cluster = self.make_placed("aabbc", repair_after="3s").start()
        self.settle(cluster)
        fill(cluster[1], "before")
        lost, left = cluster.nodes[:2], cluster.nodes[2:]
        with Load(left, PROJECTS, pause_s=0.005) as load:
            load.wait_for_writes(10)
            for node in lost:
                node.kill()
            self.settle(cluster)
            load.wait_for_writes(10)
        self.assertEqual(load.lost(left[0]), [])
        states = [node["state"] for node in self.ask(cluster, "plan")["nodes"]]
        self.assertEqual(states, ["lost", "lost", "up", "up", "up"])

        def tells_of_the_two_alone() -> bool:
            problems = self.ask(cluster, "status")["problems"]
            problems = [text for text in problems if "would lose quorum if zone b" not in text]
            return [text[:14] for text in problems] == ["node 1 is down", "node 2 is down"]

        wait_for(tells_of_the_two_alone, "what passes to be over")
        fill(left[0], "meanwhile")

        # One comes back as it was, the other without its disk.
        lost[0].start()
        self.assertIn("empty data directory", self.succeeds(cluster, "cluster", "replace", 2))
        os.rename(lost[1].data, lost[1].data + ".lost")
        lost[1].write_config(join="yes")
        lost[1].start()
        for node in lost:
            wait_for(
                lambda: shards_of(voters_of(self.ask(cluster, "plan")), node),
                f"{node} to vote again",
                PATIENCE_S,
            )
        self.assert_spread(cluster, self.settle(cluster))
        self.succeeds(cluster, "cluster", "status", "--wait-healthy")
        for node in lost:
            self.assert_filled(node, "meanwhile")

    @long
    def test_backups_and_the_archive_follow_the_shards(self) -> None:
        cluster = self.make_placed("abcde").start()
        self.settle(cluster)
        place = os.path.join(cluster.directory, "place")
        backup = os.path.join(cluster.directory, "backup")
        fill(cluster[1], "first")
        Archiver(self, cluster, place)
        self.wait_backups(place, 1)
        fill(cluster[2], "second")
        with Load(cluster.nodes, PROJECTS, writers_per_project=1, pause_s=0.01) as load:
            cluster[2].call("CLUSTER", "DRAIN", 1)
            self.succeeds(cluster, "backup", backup)
            self.succeeds(cluster, "cluster", "drain", 1)
        cluster[5].pause()  # it takes connections and never answers
        wait_for(lambda: not leaders_of(cluster[1]) & {0, 5}, "others to lead")
        fill(cluster[1], "third")
        self.wait_archived(cluster)
        self.assertEqual(metric(cluster[1], "invokekv_archive_gaps_total"), 0)
        self.assertEqual(len(glob.glob(os.path.join(place, "backups/*/*/backup.json"))), 1)
        for node in cluster.nodes:
            node.discard()

        alone = self.restore(cluster, place, "latest")
        self.assert_filled(alone, "third")
        self.assertEqual(load.lost(alone), [])

        smaller = self.make_placed("abcd")
        self.restore_into(smaller, backup)
        copies = glob.glob(os.path.join(smaller.directory, "*/data/shard-*.db"))
        self.assertEqual(len(copies), 4 + 3 * (SHARDS - 1))
        self.settle(smaller.start())
        for node in smaller.nodes:
            self.assert_filled(node, "second")

    def test_a_cluster_gets_replicas_while_it_runs(self) -> None:
        cluster = self.start_cluster(4, shards=SHARDS)
        fill(cluster[1], "before")
        self.assertIn("every node has every shard", self.succeeds(cluster, "cluster", "plan"))
        code, _, err = invoke_kv(cluster.nodes, "cluster", "drain", 4)
        self.assertEqual(code, REFUSED, err)
        self.assertIn("replicas", err)
        with Load(cluster.nodes, PROJECTS, writers_per_project=1, pause_s=0.005) as load:
            for node in cluster.nodes[:3]:
                node.write_config(replicas=3)
            cluster.reload()
            wait_for(lambda: "node 4" in self.ask(cluster, "plan")["waits"], "the plan to say why")
            plan = self.ask(cluster, "plan")
            self.assertEqual((plan["replicas"], plan["waits_reason"]), (0, "plan_needs_setting"))
            self.assertRegex(plan["waits"], "has the same setting$")
            cluster[4].write_config(replicas=3)
            cluster.reload()
            self.settle(cluster)
            load.wait_for_writes(10)
        self.assertEqual(load.errors(), [])
        self.assertEqual(load.lost(cluster[4]), [])
        self.assert_filled(cluster[4], "before")

        # Three nodes are the fewest for three replicas.
        self.succeeds(cluster, "cluster", "drain", 4)
        code, _, err = invoke_kv(cluster.nodes, "cluster", "drain", 3)
        self.assertEqual(code, REFUSED, err)

    @long
    def test_changes_go_on_while_a_removed_node_runs(self) -> None:
        cluster = self.make_placed("abcd").start()
        self.settle(cluster)
        fill(cluster[1], "before")

        def plan_at(node: int) -> Any:
            return json.loads(invoke_kv([cluster[node]], "cluster", "plan", "--json")[1])

        def all_shards_are_on(*nodes: int) -> bool:
            return list(voters_of(plan_at(2)).values()) == [set(nodes)] * SHARDS

        # A removal does with fewer replicas, until the drain is taken back.
        self.succeeds(cluster, "cluster", "drain", 4)
        self.succeeds(cluster, "cluster", "remove", 1)
        # Of two voters each has what is committed.
        self.assertEqual([node["id"] for node in plan_at(2)["nodes"]], [2, 3, 4])
        wait_for(lambda: all_shards_are_on(2, 3), "two replicas")
        wait_for(lambda: plan_at(2).get("waits_reason") == "plan_needs_nodes",
                 "the plan to say why")
        wait_for(lambda: plan_at(1).get("waits_reason") == "plan_stale",
                 "node 1 to doubt its plan")
        self.succeeds(cluster, "cluster", "add", 4, "--within", f"{PATIENCE_S}s")
        wait_for(lambda: all_shards_are_on(2, 3, 4), "three replicas", PATIENCE_S)
        self.succeeds(cluster, "cluster", "split", 1)
        self.assert_filled(cluster[4], "before")
