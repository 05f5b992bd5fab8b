"""During an outage the available shards are backed up, and complete backups keep their place."""

import itertools
import json
import os
import shutil

from harness.case import big, long
from harness.cli import LOCAL, NO, UNREACHABLE
from harness.cluster import Options, run_server
from harness.fixtures.archive import Archiver, metric
from harness.fixtures.backup_targets import HOUR, Places
from harness.fixtures.placement import PROJECTS, Placed, fill
from harness.remedies import expect_remedy
from harness.wait import wait_for


class PartialBackupTest(Places, Placed):
    def restored(self, node, place, project):
        """Returns the values that a restore of the project yields, or None if it is refused."""
        words = ("--project", project, "--until", "latest", "--config", node.config_path)
        status, out, err = run_server("restore", place, *words)
        if status != 0:
            self.assertIn("lacks shard", err)
            return None
        return {json.loads(line)["value"] for line in out.splitlines()[1:-1]}

    def write_everywhere(self, cluster, voters, value):
        """A backup may read from any voter, so all of them must have applied the writes."""
        fill(cluster[1], value)

        def is_replicated():
            views = {node.id: node.shards() for node in cluster.nodes}
            applied = ({views[node][k]["applied"] for node in voters[k]} for k in voters)
            return all(len(indexes) == 1 for indexes in applied)

        wait_for(is_replicated, "all voters to apply the writes")

    def states(self, conf):
        return [backup["state"] for backup in self.listed(conf)]

    def lose_shard_0(self, cluster, voters):
        """Kills two of its voters, and returns all shards that lose their quorum."""
        pairs = map(set, itertools.combinations(voters[0], 2))
        dead = min(pairs, key=lambda pair: sum(pair <= nodes for nodes in voters.values()))
        lost = [shard for shard, nodes in voters.items() if dead <= nodes]
        for number in dead:
            cluster[number].kill()

        def leaderless():
            shards = self.json("cluster", "status", expect=None)["shards"]
            return [number for number, shard in enumerate(shards) if not shard["leader"]]

        wait_for(lambda: leaderless() == lost, "the outage", 60, 0.3)
        return lost

    @big
    def test_an_archive_that_begins_during_an_outage_has_a_partial_base(self):
        cluster = self.make_placed("abcde", segment_size="4MiB").start()
        voters = self.settle(cluster)
        self.use(cluster)
        lost = self.lose_shard_0(cluster, voters)
        served = PROJECTS[min(set(voters) - set(lost))]
        self.run_cli("--project", served, "set", "k", "backed up")
        os.mkdir(self.path("all"))
        conf = self.configure(target=self.path("all"))
        Archiver(self, cluster, conf)
        wait_for(lambda: self.states(conf) == ["partial"], "the base backup", 120, 0.5)
        self.run_cli("--project", served, "set", "k", "archived")
        node = cluster.running()[0]
        wait_for(lambda: self.restored(node, conf, served) == {"archived"}, "the archive", 60, 1)

    @long
    def test_an_outage_that_includes_shard_0(self):
        cluster = self.make_placed("abcde").start()
        voters = self.settle(cluster)
        self.use(cluster)
        os.mkdir(self.path("all"))
        conf = self.configure(target=self.path("all"), keep_daily=1, keep_weekly=0, keep_monthly=0)
        self.write_everywhere(cluster, voters, "old")
        self.timer(conf)
        self.age_backups(cluster, 72 * HOUR)
        self.write_everywhere(cluster, voters, "new")
        lost = self.lose_shard_0(cluster, voters)
        node = cluster.running()[0]
        for _ in range(2):
            self.assertIn("the backup is partial", self.timer(conf, expect=UNREACHABLE).err)
            self.assertEqual(self.states(conf), ["proved", "partial"])
        wait_for(lambda: metric(node, "invokekv_backup_troubles") == 1, "the alert")
        wait_for(lambda: self.age(node) > 71 * HOUR, "the age of the complete backup")
        self.assertIn("the backup is partial", self.run_cli("cluster", "status", expect=None).text)
        expect_remedy(self, cluster, "backup_partial")
        for shard, project in enumerate(PROJECTS):
            expected = f"{project} {'old' if shard in lost else 'new'}"
            self.assertEqual(self.restored(node, conf, project), {expected})

        single = self.path("single")
        self.assertEqual(self.json("backup", single, expect=UNREACHABLE)["missing_shards"], lost)
        self.assertEqual(self.json("backup", "--verify", single, expect=NO)["backup"], "partial")
        served = PROJECTS[min(set(voters) - set(lost))]
        self.run_cli("--project", served, "set", "key-0", "overwritten")
        server = ("--program", Options.binary, "--node-config", node.config_path)
        self.run_cli("project", "restore", single, served, served, "--replace", "--yes", *server)
        self.assertIn("new", self.run_cli("--project", served, "get", "key-0").text)

        copy = self.make_cluster(1, shards=len(PROJECTS))
        refusal = run_server("restore", single, "--config", copy[1].config_path)
        self.assertIn("is a partial backup", refusal[2])
        self.restore_into(copy, conf, "--until", "latest")
        self.assert_filled(copy.start()[1], "old")

        cluster.start()
        self.assertEqual(self.json("backup", single)["backup"], "complete")
        self.timer(conf)
        self.assertEqual(self.states(conf), ["partial", "proved"])
        wait_for(lambda: metric(node, "invokekv_backup_troubles") == 0, "the end of the alert")

    def without(self, complete, missing):
        """Returns a copy of a backup as an outage of these shards would have left it."""
        partial = shutil.copytree(complete, f"{complete}-{missing}")
        with open(f"{partial}/backup.json", encoding="utf-8") as file:
            manifest = json.load(file)
        os.unlink(f"{partial}/backup.json")
        for shard in missing:
            os.unlink(f"{partial}/shard-{shard}.db")
            manifest["shards"][shard] = {"shard": shard, "missing": True}
        with open(f"{partial}/partial.json", "w", encoding="utf-8") as file:
            json.dump({**manifest, "format": 3, "initial_shards": 2}, file)
        return partial

    def test_projects_are_found_whichever_side_of_a_split_is_missing(self):
        cluster = self.start_cluster(1, shards=2)
        cluster.wait_newest_level()
        self.use(cluster)
        owners = {PROJECTS[0]: 0, PROJECTS[2]: 2, PROJECTS[5]: 1}
        for project in owners:
            self.run_cli("--project", project, "set", "k", project)
        self.run_cli("cluster", "split", "0")
        self.run_cli("backup", self.path("complete"))
        for missing in ((0,), (1,), (2,), (0, 1), (0, 2), (1, 2)):
            partial = self.without(self.path("complete"), missing)
            for project, shard in owners.items():
                expected = None if shard in missing else {project}
                self.assertEqual(self.restored(cluster[1], partial, project), expected, missing)
        os.truncate(f"{partial}/shard-0.db", 4096)
        self.run_cli("backup", "--verify", partial, expect=LOCAL)
        self.assertEqual(run_server("verify", partial)[0], 2)
