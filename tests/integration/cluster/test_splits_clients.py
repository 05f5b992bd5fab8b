"""The command line, the library and what judges health, while shards split: docs/splits.md."""

import json
import re
import threading
import time

from harness.cli import NO, REFUSED, USAGE, CliTest
from harness.cluster import Options
from harness.fixtures.metrics import page
from harness.fixtures.releases import (
    RELEASES,
    build_release,
    level_2_release,
    level_3_release,
    release_before,
)
from harness.fixtures.splits import ask_for_split, shard_of
from harness.library_load import LibraryLoad
from harness.resp import project_in_shard
from harness.wait import wait_for

PUBLISHED_S = 0.6  # /metrics is no older


def counted(cluster, pattern):
    """The sum of these metrics over all nodes."""
    pages = "".join(page(node, "/metrics") for node in cluster.nodes)
    return sum(map(int, re.findall(rf"^invokekv_{pattern} (\d+)$", pages, re.MULTILINE)))


def view_of(node):
    return json.loads(page(node, "/api/v1/cluster"))


class SplitsCli(CliTest):
    def begin(self, n=3, **settings):
        self.cluster = self.start_cluster(n, **{"shards": 1, **settings})
        self.use(self.cluster)
        return self.cluster

    def lead_apart(self):
        """Shards 0, 1 and 2 get three leaders."""
        for shard in range(3):
            self.run_cli("cluster", "transfer", shard, "--to", shard + 1)
        self.cluster.wait_ready()


class CommandsTest(SplitsCli):
    def test_split_and_isolate(self):
        cluster = self.begin()
        text = self.run_cli("cluster", "split", 0).text
        self.assertEqual(text, "created shard 1 with 8192 slots from shard 0\n")
        several = [self.spawn("cluster", "split", 1, "--json") for _ in range(2)]
        answers = (json.loads(each.communicate(timeout=120)[0]) for each in several)
        told = sorted(tuple(answer.values()) for answer in answers)
        self.assertEqual(told, [(2, 4096, 1), (3, 2048, 1)])

        self.run_cli("set", "key", "1", "--project", "shop")
        for parent in (shard_of(cluster[1], "shop"), None):
            answer = self.json("cluster", "isolate", "shop")
            self.assertEqual(answer, {"shard": 4, "slots": 1, "parent": parent})
        self.assertIn("a single slot", self.run_cli("cluster", "split", 4, expect=REFUSED).err)
        self.assertIn("from 0 to 4", self.run_cli("cluster", "split", 5, expect=REFUSED).err)
        self.run_cli("cluster", "split", "x", expect=USAGE)

        other = cluster[1 + cluster[1].shards()[0]["leader"] % 3]
        self.run_cli("cluster", "transfer", 4, "--to", other.id)
        cluster.wait_ready()
        status = self.json("cluster", "status")
        self.assertEqual([shard["keys"] for shard in status["shards"]], [0, 0, 0, 0, 1])
        wait_for(lambda: counted(cluster, "splits") == 3 * 4, "all nodes to count the splits")

        def detours():
            return counted(cluster, r'requests_(?:forwarded_total|total{.*result="MOVED"})')

        def goes_straight():  # the nodes send a little of their own
            before = detours()
            self.run_cli("incr", "key", "--project", "shop")
            time.sleep(PUBLISHED_S)
            return detours() == before

        wait_for(goes_straight, "a write that goes to the child's leader at once", 10)

    def test_splits_are_no_fault(self):
        cluster = self.begin()
        self.run_cli("cluster", "status", "--wait-healthy")
        wait_for(lambda: all(view_of(node)["state"] == "good" for node in cluster.nodes), "health")
        seen, is_over = [], threading.Event()

        def look():
            while not is_over.is_set():
                for node in cluster.nodes:
                    view = view_of(node)
                    seen.append((view["state"], len(view["shards"]), view["problems"]))

        looker = threading.Thread(target=look)
        looker.start()
        words = ("cluster", "status", "--watch", "--interval", "10ms", "--json")
        status = self.spawn(*words, stdout=self.output())

        def shards_in_last_look():
            with open(self.path("output"), encoding="utf-8") as file:
                return len(json.loads(file.read().split("\n")[-2])["shards"])

        try:
            for n, parent in enumerate((0, 1, 0, 2), 1):
                wait_for(lambda n=n: shards_in_last_look() == n, "status to look", 30, 0.01)
                self.run_cli("cluster", "split", parent)
            wait_for(lambda: seen[-1][1] == 5, "the API to tell of all shards")
        finally:
            is_over.set()
            looker.join()
        status.terminate()
        status.wait()
        with open(self.path("output"), encoding="utf-8") as file:
            looks = [json.loads(line) for line in file]
        faults = {problem["text"] for each in seen if each[0] != "good" for problem in each[2]}
        self.assertEqual(faults, set())
        self.assertEqual([each["problems"] for each in looks if each["health"] != "good"], [])
        self.assertGreater(len({len(each["shards"]) for each in looks}), 2)

    def output(self):
        file = open(self.path("output"), "wb")
        self.addCleanup(file.close)
        return file

    def test_a_split_that_waits_is_named(self):
        cluster = self.begin(4, shards=4, replicas=3)

        def voters():
            plan = self.json("cluster", "plan")
            found = [{node["id"] for node in plan["nodes"] if k in node["votes"]} for k in range(4)]
            return not plan["moves"] and set(map(len, found)) == {3} and found

        root, *others = wait_for(voters, "the shards to be placed", 60, 0.1)
        parent, its = next((k, its) for k, its in enumerate(others, 1) if its != root)
        victims = [cluster[min(its - root)], cluster[min(its & root)]]
        for node in victims:
            node.kill()
        served, stuck = project_in_shard(0, 4), project_in_shard(parent, 4)
        wait_for(lambda: cluster.running()[0].call("SET", "key", 1, project=served), "shard 0")
        late = self.run_cli("cluster", "isolate", stuck, "--within", "1s", expect=NO)
        self.assertIn("shard 4 is not ready yet", late.err)
        late = self.run_cli("cluster", "split", 0, "--within", "200ms", expect=NO)
        self.assertIn("the split has not started", late.err)
        split = self.json("cluster", "plan")["split"]
        self.assertEqual(split, {"shard": 4, "parent": parent, "state": "planned"})
        self.assertIn("its child, shard 4, is planned", self.run_cli("cluster", "plan").text)
        named = f"(shard {parent} is splitting"
        wait_for(lambda: named in self.run_cli("cluster", "status", expect=None).text, "it to age")

        waiting = self.spawn("cluster", "split", 0, "--json")
        for node in victims:
            node.start()
        out, err = waiting.communicate(timeout=120)
        self.assertEqual(waiting.returncode, 0, err)
        self.assertEqual(json.loads(out)["shard"], 5)
        self.assertNotIn("split", self.json("cluster", "plan"))

    def test_a_watch_resumes_behind_a_split(self):
        cluster = self.begin()
        self.environment["INVOKE_KV_PROJECT"] = "shop"
        self.run_cli("set", "first", "1")
        watch = self.spawn("watch", "--count", 6)
        start = re.search(rb"watching from index (\d+)", watch.stderr.readline())[1].decode()
        self.run_cli("set", "before", "1")
        self.run_cli("cluster", "isolate", "shop")
        self.run_cli("set", "after", "1")
        resumed = self.run_cli("watch", "--from", start, "--count", 2, "-q").text
        self.assertEqual(resumed.split()[2::3], ["before", "after"])
        for node in cluster.nodes:  # one of them has the watch
            node.stop()
            self.run_cli("set", f"without-{node.id}", "1")
            node.start()
            cluster.wait_ready()
        self.run_cli("set", "last", "1")
        keys = watch.communicate(timeout=60 * Options.slowdown())[0].decode().split()[2::3]
        self.assertEqual(keys, ["before", "after", "without-1", "without-2", "without-3", "last"])


class LibrariesTest(SplitsCli):
    def start_load(self, server, name):
        return LibraryLoad(self, server, self.cluster.nodes, name, 12, 500)

    def split_under_load(self, server):
        """One client opens its session before the splits, one between them, one behind them."""
        cluster = self.begin()
        loads = [self.start_load(server, "before")]
        self.run_cli("cluster", "split", 0)
        loads.append(self.start_load(server, "between"))
        ask_for_split(cluster[1], "SPLIT", 1)
        victim = cluster[cluster[1].shards()[1]["leader"]]
        wait_for(lambda: len(victim.shards()) == 3, "the child", 30, 0.002)
        victim.kill()  # answers are lost, and the writes come again: some to the child
        victim.start()
        cluster.wait_ready()
        self.lead_apart()
        loads.append(self.start_load(server, "behind"))
        for load in loads:
            self.assertGreater(len({shard_of(cluster[1], name) for name in load.projects}), 1)

        def is_sent_nowhere():
            before = counted(cluster, r'requests_total{.*result="MOVED"}')
            loads[0].wait_for_additions(5)
            time.sleep(PUBLISHED_S)
            return counted(cluster, r'requests_total{.*result="MOVED"}') == before

        wait_for(is_sent_nowhere, "clients to stay with the leaders that they know", 10)
        for load in loads:
            load.finish()

    def test_this_release(self):
        self.split_under_load(Options.binary)

    def test_the_release_before(self):
        self.split_under_load(release_before())

    def test_the_level_4_release(self):
        self.split_under_load(build_release(RELEASES[4]))

    def test_the_level_3_release(self):
        self.split_under_load(level_3_release())

    def test_the_level_2_release(self):
        self.split_under_load(level_2_release())

    def test_more_shards_than_the_level_2_release_knows(self):
        cluster = self.begin(shards=64)
        before = self.start_load(level_2_release(), "before")
        for project in (*before.projects[:2], "behind-0"):
            self.run_cli("cluster", "isolate", project)
        self.assertEqual(shard_of(cluster[1], before.projects[1]), 65)
        behind = self.start_load(level_2_release(), "behind")
        self.assertEqual(shard_of(cluster[1], behind.projects[0]), 66)
        for load in (before, behind):
            load.wait_for_additions(5)
            load.finish()
