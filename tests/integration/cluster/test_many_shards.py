"""More than 64 shards: founded on some of the nodes, summed up for people, moved together,
backed up and restored."""

from __future__ import annotations

import ctypes
import json
import os
import re
import time
from typing import Any

from harness.case import big, long
from harness.cli import invoke_kv
from harness.cluster import Cluster, Node, Options, run_server
from harness.fixtures.archive import Archiver
from harness.fixtures.client_programs import Running, program, seeds
from harness.fixtures.metrics import page
from harness.fixtures.placement import Placed
from harness.fixtures.projects import list_projects
from harness.fixtures.releases import level_2_release
from harness.resp import shard_of
from harness.wait import require, wait_for

PATIENCE_S = 300


def databases(node: Node) -> set[int]:
    names = (re.match(r"shard-(\d+)\.db", name) for name in os.listdir(node.data))
    return {int(name[1]) for name in names if name}


def in_each(node: Node, projects: list[str], *words: str) -> list[Any]:
    with node.client(timeout_s=60) as client:
        commands = [command for name in projects for command in (("PROJECT", "USE", name), words)]
        return list(client.pipeline(commands)[1::2])


class Bytes(ctypes.Structure):
    _fields_ = [("data", ctypes.c_char_p), ("size", ctypes.c_size_t)]


def set_with_old_library(node: Node) -> tuple[int, str]:
    """The code and the message that a SET ends with."""
    path = os.path.join(os.path.dirname(level_2_release()), "../client/libinvokekv.so")
    library = ctypes.CDLL(path)
    library.ikv_last_message.restype = ctypes.c_char_p
    client, project, word = ctypes.c_void_p(), ctypes.c_void_p(), Bytes(b"k", 1)
    address = f"127.0.0.1:{node.port}".encode()
    assert library.ikv_open(address, None, ctypes.byref(client), None, ctypes.c_size_t(0)) == 0
    assert library.ikv_project_open(client, b"old", None, 0, 0, ctypes.byref(project)) == 0
    code = library.ikv_set(project, word, word, None, 2000, None)
    message = library.ikv_last_message().decode()
    library.ikv_project_close(project)
    library.ikv_close(client)
    return code, message


class ManyShardsTest(Placed):
    def make_many(self, n_nodes: int, shards: int) -> Cluster:
        cluster: Cluster = self.make_cluster(n_nodes, shards=shards, replicas=3)
        return cluster

    def wait_placed(self, cluster: Cluster) -> None:
        """Nothing is to move, and each node has files of its shards and of no others."""

        def is_placed() -> bool:
            plan = self.ask(cluster, "plan")
            require(plan["replicas"] == 3 and not plan["moves"] and not plan["waits"], plan)
            votes = {cluster[node["id"]]: node["votes"] for node in plan["nodes"]}
            require(sum(map(len, votes.values())) == 3 * cluster.n_shards, votes)
            return all(databases(node) == {0, *shards} for node, shards in votes.items())

        wait_for(is_placed, "the shards to be placed", PATIENCE_S * Options.slowdown(), 0.5)
        self.succeeds(cluster, "cluster", "status", "--wait-healthy")

    def write(self, node: Node, projects: list[str], value: str) -> None:
        wait_for(lambda: set(in_each(node, projects, "SET", "k", value)) == {"OK"}, "writes", 60)

    def assert_has(self, node: Node, projects: list[str], value: str) -> None:
        replies = zip(projects, in_each(node, projects, "GET", "k"))
        wrong = {project: reply for project, reply in replies if reply != value.encode()}
        self.assertFalse(wrong, f"{node} must answer {value!r}")

    def check_summed_up(self, cluster: Cluster, n_keys: int) -> None:
        n, node = cluster.n_shards, cluster[1]

        def summed_up() -> str:
            code, text, _ = invoke_kv(cluster.nodes, "cluster", "status")
            require(code == 0, text)
            require(re.search(rf"\n{n} shards with {n_keys:,} keys, .* 0 need", text), text)
            return text

        # The totals come from the reports that the nodes exchange once a second.
        text = wait_for(summed_up, "all shards to be counted", 60, 0.5)
        self.assertLess(len(text.splitlines()), 15 + len(cluster.nodes))
        self.assertEqual(len(self.ask(cluster, "status")["shards"]), n)
        plan = self.succeeds(cluster, "cluster", "plan")
        self.assertRegex(plan, r"\n1 .* up +\d+ shards +unchanged")
        self.assertEqual(len(json.loads(page(node, "/api/v1/cluster"))["shards"]), n)
        # Both pages show one periodic snapshot, which may be older than the first elections.
        wait_for(lambda: page(node, "/readyz?scope=cluster"), "the node to report that it is ready")
        metrics = page(node, "/metrics")
        self.assertIn(f'invokekv_shards{{state="all"}} {n}\n', metrics)
        self.assertEqual(set(re.findall(r'\{shard="(\w+)"', metrics)), {"0", "all"})
        self.assertNotIn("shard1", node.info())

    def check_outage(self, cluster: Cluster, projects: list[str]) -> None:
        """One node is missed, then the shards that it shares with the next one."""

        def status() -> str:
            return invoke_kv([cluster[1]], "cluster", "status")[1]

        cluster[3].kill()
        self.write(cluster[1], projects, "third is down")
        wait_for(lambda: re.search(r"(?s)3 is down.* \d\d+ need", status()), "a node's loss")
        cluster[2].kill()
        lost = r"shards (\d+, ){9}\d+ and \d+ more are unavailable: .*, nodes 2 and 3 are down"
        wait_for(lambda: re.search(lost, status()), "the outage to be told")
        cluster.start(PATIENCE_S)
        self.assert_has(cluster[3], projects, "third is down")

    def check_drain(self, cluster: Cluster) -> None:
        """Beside clients of the C library, in shards all over the range."""
        drained = cluster.nodes[-1]
        load = Running(self, program("load"), seeds(cluster), "load", 300, 4, 3)
        code, out, err = invoke_kv(cluster.nodes, "cluster", "drain", drained.id, timeout_s=600)
        self.assertEqual(code, 0, out + err)
        result = json.loads(load.wait().splitlines()[-1])
        self.assertEqual([result[name] for name in ("failed", "unknown", "wrong")], [0, 0, 0])
        self.assertGreater(result["done"], 0)
        self.wait_placed(cluster)
        self.assertEqual(databases(drained), {0})

    def check_life(self, cluster: Cluster) -> list[str]:
        projects = [f"project-{i}" for i in range(2 * cluster.n_shards)]
        self.assertGreater(max(shard_of(name, cluster.n_shards) for name in projects), 64)
        self.wait_placed(cluster.start(PATIENCE_S))
        self.assertNotIn("replica removed", cluster[1].log())
        self.write(cluster[1], projects, "first")
        self.assert_has(cluster[2], projects, "first")
        self.check_summed_up(cluster, len(projects))
        self.check_outage(cluster, projects)
        self.check_drain(cluster)
        self.assert_has(cluster.nodes[-1], projects, "third is down")
        return projects

    def restore_all(self, target: Cluster, *words: str) -> Cluster:
        for node in target.nodes:
            command = ("restore", *words, "--config", node.config_path)
            status, out, err = run_server(*command, timeout_s=PATIENCE_S)
            self.assertEqual(status, 0, out + err)
        return target.start(PATIENCE_S)

    def check_there_and_back(self, many: Cluster) -> None:
        """From a backup of eight shards, and from the archive of the many into eight again."""
        projects = [f"project-{i}" for i in range(2 * many.n_shards)]
        few = self.start_cluster(1, shards=8)
        backup, place = (os.path.join(few.directory, name) for name in ("backup", "place"))
        self.write(few[1], projects, "first")
        self.succeeds(few, "backup", backup)
        few[1].kill()
        self.assert_has(self.restore_all(many, backup).nodes[-1], projects, "first")
        Archiver(self, many, place)
        self.wait_backups(place, 1, PATIENCE_S)
        self.write(many[1], projects, "second")
        self.wait_archived(many)
        for node in many.nodes:
            node.kill()
        again = self.restore_all(self.make_cluster(1, shards=8), place, "--until", "latest")[1]
        self.assert_has(again, projects, "second")
        with again.client() as client:
            self.assertCountEqual(list_projects(client), [name.encode() for name in projects])

    @long
    def test_founded_killed_and_drained(self) -> None:
        self.check_life(self.make_many(8, 70))

    @long
    def test_restored_archived_and_restored_into_few(self) -> None:
        self.check_there_and_back(self.make_cluster(1, shards=200))

    def test_founders_wait_until_their_replicas_are_the_same(self) -> None:
        cluster = self.make_many(4, 65)
        cluster[4].write_config(replicas=4)
        for node in cluster.nodes:
            node.start()
        for node in cluster.nodes:
            node.wait_for_log("cannot found the cluster.*cannot bootstrap the cluster")
            self.assertEqual(databases(node), set())
        cluster.write_configs()
        cluster.reload()
        self.wait_placed(cluster.start())

    @long
    def test_the_library_of_the_level_2_release_is_told_that_it_cannot(self) -> None:
        self.assertEqual(set_with_old_library(self.start_cluster(1, shards=64)[1])[0], 0)
        node = self.start_cluster(1, shards=65)[1]
        code, message = set_with_old_library(node)
        self.assertNotEqual(code, 0)
        self.assertIn("the answer to CLUSTER TOPOLOGY is not one", message)
        self.assertIsNone(node.call("GET", "k", project="old"))

    @big
    def test_a_thousand_on_twelve_nodes(self) -> None:
        began = time.monotonic()
        self.check_life(self.make_many(12, 1000))
        self.report(f"{time.monotonic() - began:.0f} s")

    @big
    def test_eight_into_a_thousand_and_back(self) -> None:
        self.check_there_and_back(self.make_many(12, 1000))
