"""The loss of one shard's quorum leaves the rest of the cluster usable, and the tools say so."""

import itertools
import json
import socket

from harness.cli import UNREACHABLE, CliTest, invoke_kv
from harness.fixtures.metrics import get
from harness.fixtures.placement import PROJECTS, Placed
from harness.wait import require, wait_for


class PartialOutageTest(Placed):
    def test_two_of_five_nodes_are_down(self):
        cluster = self.make_placed("abcde").start()
        voters = self.settle(cluster)
        for project in PROJECTS:
            self.assertEqual(invoke_kv(cluster.nodes, "--project", project, "set", "k", "v")[0], 0)

        def is_replicated():
            replicas = (cluster[node].shards()[shard] for shard in voters for node in voters[shard])
            return all(int(replica["keys"]) == 1 for replica in replicas)

        wait_for(is_replicated, "the keys")
        dead = next(
            pair
            for pair in map(set, itertools.combinations(voters[0], 2))
            if not all(pair <= nodes for nodes in voters.values())
        )
        lost = [shard for shard, nodes in voters.items() if dead <= nodes]
        served = [project for shard, project in enumerate(PROJECTS) if shard not in lost]
        for node in dead:
            cluster[node].kill()

        def check(node):
            require(get(node, "/readyz?scope=cluster")[0] == 503, "the cluster-wide check")
            require(get(node, "/readyz")[::2] == (200, "ok\n"), "the node's own check")
            view = json.loads(get(node, "/api/v1/cluster")[2])
            require({one["id"] for one in view["nodes"] if not one["ready"]} == dead, view)
            require([one["id"] for one in view["shards"] if one["leader"] == 0] == lost, view)
            page = json.loads(get(node, "/api/v1/projects?partial=true")[2])
            require(page.get("unavailable_shards") == lost, page)
            require({project["name"] for project in page["projects"]} == set(served), page)
            for shard in lost:
                page = json.loads(get(node, f"/api/v1/projects/names?shard={shard}")[2])
                require(page == {"names": [PROJECTS[shard]], "more": False}, page)
            return view

        views = wait_for(lambda: list(map(check, cluster.running())), "a partial outage", 60, 0.3)
        views.append(json.loads(invoke_kv(cluster.running(), "--json", "cluster", "status")[1]))
        for view, number in itertools.product(views, lost):
            shard = view["shards"][number]
            self.assertEqual((shard["leader"], shard["keys"]), (0, 1))
            holders = {replica["node"] for replica in shard["replicas"] if replica["votes"]}
            self.assertEqual(holders, voters[number])

        code, out, err = invoke_kv(cluster.running(), "--json", "project", "list")
        self.assertNotEqual(code, 0)
        self.assertIn("the list is incomplete", err)
        self.assertEqual(json.loads(out), {"projects": served, "unavailable_shards": lost})

    def test_the_plan_shows_nodes_without_the_replicas_setting_as_up(self):
        cluster = self.make_cluster(3, shards=1)
        cluster[1].write_config(replicas=3)
        cluster.start()

        def states():
            out = invoke_kv([cluster[1]], "--json", "cluster", "plan")[1]
            return [node["state"] for node in json.loads(out)["nodes"]]

        wait_for(lambda: states() == ["up"] * 3, "three nodes that are up")


class WaitHealthyTest(CliTest):
    def test_the_wait_outlasts_a_time_when_no_node_answers(self):
        cluster = self.make_cluster(1, shards=1)
        self.use(cluster)
        with socket.create_server(("127.0.0.1", cluster[1].port)):
            waiting = self.spawn("-t", "3s", "cluster", "status", "--wait-healthy")
            self.run_cli("-t", "4s", "cluster", "status", expect=UNREACHABLE)
        cluster.start()
        self.assertEqual(waiting.communicate(timeout=90), (b"healthy\n", b""))
