"""Restores from a target that has several histories of one cluster name."""

import glob
import json
import os
import shutil
import time

from harness.cli import LOCAL, USAGE
from harness.cluster import Options, run_server
from harness.fixtures.archive import Archiver, Archives, text_of
from harness.fixtures.backup_targets import OddPlaces, Places
from harness.fixtures.releases import RELEASES, build_release

AMBIGUOUS = "none continues the others"


class HistoriesTest(Places, Archives):
    def setUp(self):
        super().setUp()
        self.directory = self.path("target")
        self.target = f"file://{self.directory}"
        self.production = self.start_cluster(1, shards=2, name="prod")
        self.write(self.production, "first")

    def write(self, cluster, value):
        with cluster[1].client("shop") as client:
            client.call("SET", "key", value)

    def read(self, cluster, project="shop"):
        with cluster[1].client(project) as client:
            return client.call("GET", "key").decode()

    def moment(self):
        """A time that is clearly between the previous write and the next one."""
        time.sleep(0.5)
        moment = text_of(time.time())
        time.sleep(0.5)
        return moment

    def back_up(self, cluster):
        """Returns the cluster's NAME-ID."""
        self.use(cluster)
        # The list has no order for backups of different clusters that began in the same second.
        manifests = f"{self.directory}/backups/*/*/backup.json"
        earlier = set(glob.glob(manifests))
        self.run_cli("backup", self.target)
        (added,) = set(glob.glob(manifests)) - earlier
        return added.split("/")[-3]

    def try_restore(self, *options, source=None, shards=2, name="prod"):
        cluster = self.make_cluster(1, shards=shards, name=name)
        words = ("restore", source or self.target, *options, "--config", cluster[1].config_path)
        status, out, err = run_server(*words, timeout_s=60)
        return status, out + err, cluster

    def restored(self, *options, **how):
        status, said, cluster = self.try_restore(*options, **how)
        self.assertEqual(status, 0, said)
        return cluster.start()

    def assert_refuses(self, histories, *options):
        status, said, _ = self.try_restore(*options)
        self.assertEqual(status, 1, said)
        for words in (AMBIGUOUS, *histories):
            self.assertIn(words, said)

    def restore_project(self, cluster, *options, config=None, source=None, **how):
        self.use(cluster)
        tools = ("--node-config", config or cluster[1].config_path, "--program", Options.binary)
        words = ("project", "restore", source or self.target, "shop", "copy", *tools, *options)
        return self.run_cli(*words, **how)

    def project_value(self, cluster, *options, **how):
        self.restore_project(cluster, *options, **how)
        value = self.read(cluster, "copy")
        self.run_cli("project", "delete", "copy", "--yes")
        return value

    def forget_origins(self):
        """Makes the manifests look like those of earlier releases."""
        for path in glob.glob(f"{self.directory}/backups/*/*/backup.json"):
            with open(path, encoding="utf-8") as file:
                manifest = json.load(file)
            manifest.pop("origin", None)
            with open(path, "w", encoding="utf-8") as file:
                json.dump(manifest, file)

    def run_drill(self):
        """Only its archive shows that production outlived the start of the drill, which has the
        newest backup. Returns the drill, and the histories of both."""
        own = self.back_up(self.production)
        Archiver(self, self.production, self.target)
        self.before_drill = self.moment()
        drill = self.restored()
        self.write(drill, "drill")
        self.write(self.production, "second")
        self.wait_archived(self.production)
        return drill, own, self.back_up(drill)

    def test_a_project_comes_from_the_running_cluster(self):
        drill, _, other = self.run_drill()
        self.assertEqual(self.project_value(self.production), "second")
        self.assertEqual(self.project_value(self.production, "--cluster", "prod"), "second")
        self.assertEqual(self.project_value(self.production, "--cluster", other), "drill")
        self.assertEqual(self.project_value(drill), "drill")
        # The cluster that answers decides, not the data directory of the configuration.
        config = drill[1].config_path
        self.assertEqual(self.project_value(self.production, config=config), "second")
        self.forget_origins()
        self.assertEqual(self.project_value(self.production), "second")

    def test_a_shard_is_staged_from_the_own_history(self):
        self.run_drill()
        config = self.production[1].config_path
        status, out, err = run_server("restore", self.target, "--stage", "0,0", "--config", config)
        self.assertEqual(status, 0, out + err)

    def test_a_cluster_restore_refuses_to_choose_after_a_drill(self):
        _, own, other = self.run_drill()
        for _ in range(2):
            for options in ((), ("--until", "latest"), ("--cluster", "prod")):
                self.assert_refuses((own, other), *options)
            self.assertEqual(self.read(self.restored("--until", self.before_drill)), "first")
            self.forget_origins()
        self.assertEqual(self.read(self.restored("--cluster", own, "--until", "latest")), "second")
        self.assertEqual(self.read(self.restored("--cluster", other)), "drill")
        status, said, _ = self.try_restore("--cluster", "prod-0123456789abcdef")
        self.assertEqual(status, 1)
        self.assertIn("no backup of cluster prod-0123456789abcdef", said)

    def test_verify_checks_what_a_restore_would_use(self):
        _, own, other = self.run_drill()
        said = self.run_cli("backup", "--verify", self.target, expect=LOCAL).err
        for words in (AMBIGUOUS, own, other):
            self.assertIn(words, said)
        os.truncate(glob.glob(f"{self.directory}/backups/{own}/*/shard-0.db")[0], 4096)
        self.run_cli("backup", "--verify", self.target, "--cluster", other)
        self.run_cli("backup", "--verify", self.target, "--cluster", own, expect=LOCAL)
        self.run_cli("backup", "--list", self.target, "--cluster", own, expect=USAGE)

    def test_an_ancestor_counts_up_to_the_branch(self):
        own = self.back_up(self.production)
        Archiver(self, self.production, self.target)
        at_first = self.moment()
        self.write(self.production, "shared")
        branch = self.moment()
        self.write(self.production, "later")
        at_later = self.moment()
        self.back_up(self.production)
        self.wait_archived(self.production)
        drill = self.restored("--until", branch, shards=3)

        def check_earlier_times():
            self.assertEqual(self.project_value(drill, "--until", at_first), "first")
            self.assertEqual(self.project_value(drill, "--until", branch), "shared")
            said = self.restore_project(drill, "--until", at_later, expect=LOCAL).err
            self.assertIn(f"pass --cluster {own}", said)
            value = self.project_value(drill, "--until", at_later, "--cluster", own)
            self.assertEqual(value, "later")

        self.assertEqual(self.project_value(drill), "shared")
        check_earlier_times()
        self.write(drill, "drill")
        self.back_up(drill)
        os.remove(os.path.join(drill[1].data, "origin"))  # the target has it now
        self.assertEqual(self.project_value(drill), "drill")
        check_earlier_times()

    def test_a_history_that_continues_the_others_is_chosen(self):
        self.back_up(self.production)
        archiver = Archiver(self, self.production, self.target)
        at_first = self.moment()
        self.wait_archived(self.production)
        self.production[1].stop()
        archiver.process.kill()
        second = self.restored("--until", "latest")
        self.write(second, "second")
        self.back_up(second)
        second[1].stop()
        words = ("recover", "--config", second[1].config_path, "--i-accept-data-loss")
        self.assertEqual(run_server(*words)[0], 0)
        second.start()
        self.assertEqual(self.project_value(second), "second")
        self.write(second, "third")
        self.back_up(second)

        def check():
            self.assertEqual(self.read(self.restored()), "third")
            self.assertEqual(self.read(self.restored("--until", at_first)), "first")
            self.assertEqual(self.project_value(second, "--until", at_first), "first")
            self.run_cli("backup", "--verify", self.target)

        check()
        self.forget_origins()
        os.remove(os.path.join(second[1].data, "origin"))
        check()

    def test_two_restores_of_one_history_do_not_continue_each_other(self):
        histories = [self.back_up(self.production)]
        self.production[1].stop()
        for value in ("abandoned", "kept"):
            cluster = self.restored("--cluster", histories[0])
            self.write(cluster, value)
            histories.append(self.back_up(cluster))
            cluster[1].stop()
        self.assert_refuses(histories)
        shutil.rmtree(f"{self.directory}/backups/{histories[1]}")
        self.assertEqual(self.read(self.restored()), "kept")

    def test_a_new_cluster_does_not_continue_its_namesake(self):
        old = self.back_up(self.production)
        self.production[1].stop()
        fresh = self.start_cluster(1, shards=2, name="prod")
        self.assertEqual(self.project_value(fresh), "first")  # the only history
        self.write(fresh, "fresh")
        self.assert_refuses((old, self.back_up(fresh)))

    def test_a_cluster_without_backups_does_not_use_those_of_its_copy(self):
        self.use(self.production)
        self.run_cli("backup", self.path("single"))
        other = self.back_up(self.restored(source=self.path("single")))
        said = self.restore_project(self.production, expect=LOCAL).err
        self.assertIn("only of a restored copy", said)
        self.assertIn(other, said)

    def test_a_single_backup_must_belong_to_the_selected_history(self):
        own = self.back_up(self.production)
        single = self.path("single")
        self.run_cli("backup", single)
        for wrong in ("other", "prod-0123456789abcdef"):
            options = ("--cluster", wrong)
            status, said, _ = self.try_restore(*options, source=single)
            self.assertEqual(status, 1, said)
            self.assertIn(f"belongs to {own}, not to {wrong}", said)
            said = self.restore_project(self.production, *options, source=single, expect=LOCAL).err
            self.assertIn(f"belongs to {own}, not to {wrong}", said)
        for right in ("prod", own):
            options = ("--cluster", right)
            self.assertEqual(self.read(self.restored(*options, source=single)), "first")
            self.assertEqual(self.project_value(self.production, *options, source=single), "first")

    def test_a_history_without_backups_does_not_break_the_line(self):
        self.back_up(self.production)
        archiver = Archiver(self, self.production, self.target)
        at_first = self.moment()
        self.wait_archived(self.production)
        self.production[1].stop()
        archiver.process.kill()
        last = self.restored("--until", "latest")
        last[1].stop()
        for _ in range(2):
            words = ("recover", "--config", last[1].config_path, "--i-accept-data-loss")
            self.assertEqual(run_server(*words)[0], 0)
        self.write(last.start(), "last")
        self.back_up(last)
        self.assertEqual(self.read(self.restored()), "last")
        self.assertEqual(self.project_value(last, "--until", at_first), "first")

    def test_a_copy_under_another_name_reads_the_only_history(self):
        own = self.back_up(self.production)
        staging = self.restored(name="staging")
        drill = self.restored()
        self.write(self.production, "second")
        self.back_up(self.production)
        self.assertEqual(self.project_value(staging), "second")
        self.assertIn(f"using a backup of {own}, from which", self.restore_project(drill).err)
        self.assertEqual(self.read(drill, "copy"), "first")

    def test_a_node_of_release_6_decides_the_own_history(self):
        old = self.make_cluster(1, shards=2, name="prod")
        old[1].binary = build_release(RELEASES[6])
        self.write(old.start(), "old")
        self.back_up(old)
        drill = self.restored()
        self.write(drill, "drill")
        self.back_up(drill)
        self.assertEqual(self.project_value(old, config=drill[1].config_path), "old")


class ColdStorageTest(OddPlaces):
    def test_a_restore_does_not_need_the_older_backups(self):
        self.use(self.start_cluster(1, shards=1, name="prod"))
        self.run_cli("backup", self.store.url())
        (oldest,) = self.names()
        time.sleep(1)  # backups are ordered by their second
        self.run_cli("backup", self.store.url())
        self.store.failures = [(f"GET .*{oldest}/", 403, "InvalidObjectState")] * 10
        self.run_cli("backup", "--verify", self.store.url())
        config = self.make_cluster(1, shards=1, name="prod")[1].config_path
        words = ("restore", self.store.url(), "--config", config)
        status, out, err = run_server(*words, environment=self.environment)
        self.assertEqual(status, 0, out + err)
