"""What is written is archived within seconds, whoever dies, and any moment comes back: with all
that was acknowledged before it, and nothing that was sent later."""

from __future__ import annotations

import glob
import os
import shutil
import signal
import time

from harness.case import long
from harness.cli import LOCAL, invoke_kv
from harness.cluster import Node, Options, run_server
from harness.disk import SmallDisk
from harness.fixtures.archive import (
    Archiver,
    Archives,
    Counter,
    archived_until,
    clocks_apart,
    metric,
    text_of,
    wait_for_steps,
)
from harness.resp import Client
from harness.s3 import S3Store
from harness.wait import wait_for


class ArchiveTest(Archives):
    @long
    def test_moments_under_load_while_the_archiving_host_dies(self) -> None:
        cluster = self.start_cluster(shards=2)
        place = os.path.join(cluster.directory, "place")
        writing = Archiver(self, cluster, place)
        writing.wait_says("archiving cluster")
        Archiver(self, cluster, place)
        counters = [Counter(f"project-{i}", cluster.nodes) for i in range(3)]
        for counter in counters:
            counter.start()
        self.wait_backups(place, 1)
        wait_for_steps(*counters)
        margin = clocks_apart(cluster)
        moments = [time.time()]
        wait_for_steps(*counters)
        writing.process.kill()
        cluster[1].kill()
        wait_for_steps(*counters)
        moments.append(time.time())
        wait_for_steps(*counters)
        for counter in counters:
            counter.stopping.set()
            counter.join()
        moments.append(time.time())
        margin = max(margin, clocks_apart(cluster))
        self.wait_archived(cluster)
        # One project, beside itself in the cluster that goes on.
        words = ("project", "restore", place, "project-0", "before", "--until", text_of(moments[0]))
        node = cluster[2]
        tools = ("--node-config", node.config_path, "--program", Options.binary)
        self.succeeds(cluster, *words, *tools)
        self.assertEqual(counters[0].wrong(node, moments[0], margin, "before"), [])
        for node in cluster.nodes:
            node.discard()
        for moment in moments:
            node = self.restore(cluster, place, text_of(moment))
            for counter in counters:
                self.assertEqual(counter.wrong(node, moment, margin), [], counter.project)
            node.stop()

    def test_moments_around_changes_of_members(self) -> None:
        cluster = self.start_cluster(shards=2)
        place = os.path.join(cluster.directory, "place")
        Archiver(self, cluster, place)
        self.wait_backups(place, 1)
        counter = Counter("shop", cluster.nodes[:2])
        counter.start()
        wait_for_steps(counter)
        margin = clocks_apart(cluster)
        moments = [time.time()]
        wait_for_steps(counter)
        joining = cluster.add_node()
        cluster.reload()
        joining.start()
        self.succeeds(cluster, "cluster", "add", str(joining.id))
        moments.append(time.time())
        self.succeeds(cluster, "cluster", "remove", "3")
        cluster.drop_node(cluster[3])
        moments.append(time.time())
        wait_for_steps(counter)
        counter.stopping.set()
        counter.join()
        moments.append(time.time())
        margin = max(margin, clocks_apart(cluster))
        self.wait_archived(cluster)
        for node in cluster.nodes:
            node.discard()
        for moment in moments:
            node = self.restore(cluster, place, text_of(moment))
            self.assertEqual(counter.wrong(node, moment, margin), [])
            node.stop()

    def test_an_encrypted_archive_in_an_s3_store(self) -> None:
        store = S3Store(self)
        cluster = self.start_cluster(3, shards=2)
        files = {
            "key": "0123456789abcdef" * 4 + "\n",
            "credentials": "aws_access_key_id = test:key\naws_secret_access_key = secret\n",
        }
        files["backup.conf"] = f"target = {store.url('of%20all')}\n" + "".join(
            f"{setting} = {cluster.directory}/{name}\n"
            for setting, name in (("key_file", "key"), ("credentials", "credentials"))
        )
        for name, text in files.items():
            with open(os.path.join(cluster.directory, name), "w", encoding="utf-8") as file:
                file.write(text)
        conf = os.path.join(cluster.directory, "backup.conf")
        archiver = Archiver(self, cluster, conf)

        def has_backup() -> bool:
            return " unverified " in self.succeeds(cluster, "backup", "--list", conf)

        wait_for(has_backup, "the backup that the archive begins with", 60)
        counter = Counter("shop", cluster.nodes)
        counter.start()
        wait_for_steps(counter)
        self.wait_archived(cluster)
        archiver.process.kill()  # another goes on where this one was
        Archiver(self, cluster, conf).wait_says("archiving cluster")
        margin = clocks_apart(cluster)
        moment = time.time()
        wait_for_steps(counter)
        counter.stopping.set()
        counter.join()
        margin = max(margin, clocks_apart(cluster))
        self.wait_archived(cluster)
        node = self.restore(cluster, conf, text_of(moment))
        self.assertEqual(counter.wrong(node, moment, margin), [])
        node.stop()
        node = self.restore(cluster, conf, "latest")
        self.assertEqual(counter.wrong(node, time.time(), 0), [])

    def test_an_archive_begins_and_is_given_up(self) -> None:
        cluster = self.start_cluster(1, shards=1)
        place = os.path.join(cluster.directory, "place")
        trace = os.path.join(cluster.directory, "trace")
        strace = ("strace", "--daemonize", "--follow-forks", "--trace=execve", "--output", trace)
        archiver = Archiver(self, cluster, place, under=strace)
        self.wait_backups(place, 1)
        with open(trace, encoding="utf-8") as file:
            (started,) = (line for line in file if '"backup"' in line)
        # All users see these words, and a node's URL may hold a secret.
        self.assertNotIn("--server", started)
        self.wait_archived(cluster)
        archiver.process.kill()
        settings = os.path.join(cluster.directory, "backup.conf")
        with open(settings, "w", encoding="utf-8") as file:
            file.write("# no target\n")
        age = "invokekv_archive_age_seconds"
        wait_for(lambda: metric(cluster[1], age) > 0, "its age")
        self.succeeds(cluster, "backup", "--forget", settings)
        wait_for(lambda: metric(cluster[1], age) == 0, "the archive to be forgotten")

    def test_a_damaged_file_is_archived_again(self) -> None:
        cluster = self.start_cluster(1, shards=1)
        place = os.path.join(cluster.directory, "place")
        first = Archiver(self, cluster, place)
        self.wait_backups(place, 1)
        cluster[1].call("SET", "before", "1")
        self.wait_archived(cluster)
        first.process.kill()
        newest = max(glob.glob(os.path.join(place, "archive/*/*")))
        with open(newest, "r+b") as file:
            file.truncate(os.path.getsize(newest) - 1)
        Archiver(self, cluster, place).wait_says("archiving cluster")
        cluster[1].call("SET", "after", "2")
        self.wait_archived(cluster)
        with self.restore(cluster, place, "latest").client() as client:
            self.assertEqual(client.call("MGET", "before", "after"), [b"1", b"2"])

    def test_settings_that_are_wrong_for_a_moment_end_nothing(self) -> None:
        """The playbooks replace one file after the other."""
        cluster = self.start_cluster(3, shards=1)
        place = os.path.join(cluster.directory, "place")
        settings = os.path.join(cluster.directory, "backup.conf")
        client = os.path.join(cluster.directory, "client.conf")
        servers = [f"127.0.0.1:{node.port}" for node in cluster.nodes]

        def write(path: str, text: str) -> None:
            with open(path + ".new", "w", encoding="utf-8") as file:
                file.write(text)
            os.rename(path + ".new", path)

        os.mkdir(place)
        write(client, f"server = {servers[0]}\ntimeout = 5s\n")
        write(settings, f"target = {place}\nclient = {client}\n")
        archiver = Archiver(self, cluster, settings, "--config", client)
        archiver.wait_says("archiving cluster")
        self.wait_backups(place, 1)
        write(settings, "target = nowhere://\n")
        archiver.wait_says("'nowhere://' is not a valid backup target")
        cluster[1].call("SET", "meanwhile", "1")
        self.wait_archived(cluster)
        write(client, f"server = {','.join(servers)}\n")
        write(settings, f"target = {place}\nclient = {client}\n# as before\n")
        archiver.wait_says("archiving cluster", 2)
        os.remove(client)
        archiver.wait_says("cannot read")
        write(client, f"server = {servers[2]}\n")
        cluster[1].call("SET", "later", "1")
        archiver.wait_says("archiving cluster", 3)
        self.wait_archived(cluster)
        self.assertIsNone(archiver.process.poll())

    def flood(self, node: Node, project: str, mebibytes: int) -> None:
        with node.client(project) as client:
            for i in range(mebibytes):
                client.pipeline([("SET", f"{i}-{k}", b"x" * 65000) for k in range(16)])

    def test_what_one_node_has_no_more_comes_from_another(self) -> None:
        sizes = {"segment_size": "1MiB", "snapshot_log_bytes": "256KiB", "trailing_entries": 16}
        cluster = self.make_cluster(3, shards=1, **sizes)
        hasty = cluster[3]
        hasty.settings["archive_log"] = 0
        cluster.write_configs()
        cluster.start()
        place = os.path.join(cluster.directory, "place")
        first = Archiver(self, cluster, place)
        first.wait_says("archiving cluster")
        self.wait_backups(place, 1)
        self.wait_archived(cluster)
        first.process.kill()
        self.flood(cluster[1], "much", 8)
        wait_for(lambda: metric(hasty, "invokekv_log_bytes") < 6 << 20, "its log to be cut")
        cluster.nodes.reverse()
        # The next one asks that node first, and has a file that tells where to write.
        settings = os.path.join(cluster.directory, "backup.conf")
        with open(settings, "w", encoding="utf-8") as file:
            file.write("# target = later\n")
        second = Archiver(self, cluster, settings)
        second.wait_says("waiting until it does")
        with open(settings, "w", encoding="utf-8") as file:
            file.write(f"target = {place}\n")
        second.wait_says("archiving cluster")
        self.wait_archived(cluster)
        self.assertEqual(metric(hasty, "invokekv_archive_gaps_total"), 0)
        with self.restore(cluster, place, "latest").client("much") as client:
            self.assertEqual(client.call("DBSIZE"), 128)

    def test_an_archive_that_ends_early_promises_no_more(self) -> None:
        self.check_early_end(reboots=False)

    def test_an_archiver_on_a_rebooted_host_promises_no_more(self) -> None:
        self.check_early_end(reboots=True)

    def check_early_end(self, reboots: bool) -> None:
        """A place that is full has the first of many writes. That shows, and the moment after them
        cannot be restored."""
        if SmallDisk.why_not():
            self.skipTest(SmallDisk.why_not())
        cluster = self.start_cluster(1, shards=1)
        place = os.path.join(cluster.directory, "place")
        disk = SmallDisk(place, 16)
        self.addCleanup(disk.remove)
        archiver = Archiver(self, cluster, place)
        self.wait_backups(place, 1)
        archiver.process.send_signal(signal.SIGSTOP)
        with cluster[1].client() as client:
            for i in range(20):
                client.pipeline([("SET", f"{i}-{k}", os.urandom(65000)) for k in range(16)])
        time.sleep(0.3)
        moment = time.time()
        time.sleep(0.3)
        if reboots:
            archiver.process.kill()
            time.sleep(1)  # The new monotonic clock must begin after the moment.
            new_clock = ("unshare", "--time", "--monotonic", str(-int(time.monotonic())))
            archiver = Archiver(self, cluster, place, under=new_clock)
        else:
            archiver.process.send_signal(signal.SIGCONT)
        archiver.wait_says("cannot write")
        failed = time.time()
        age = "invokekv_snapshot_age_seconds"
        wait_for(lambda: time.time() - metric(cluster[1], age) > failed, "newer metrics")
        self.assertLess(archived_until(cluster[1]), moment)
        target = self.make_cluster(1, shards=1, name=cluster.name)
        words = ("restore", place, "--config", target[1].config_path, "--until", text_of(moment))
        status, out, err = run_server(*words, timeout_s=60)
        self.assertEqual(status, 1, out + err)
        self.assertIn("the archive of shard 0 ends at", err)

    def take_away(self, mount: str) -> None:
        """Nothing can be written there."""
        os.rename(mount, mount + ".away")
        with open(mount, "w", encoding="utf-8"):
            pass

    def bring_back(self, mount: str) -> None:
        os.remove(mount)
        os.rename(mount + ".away", mount)

    def test_a_place_whose_disk_is_not_mounted_stays_empty(self) -> None:
        cluster = self.start_cluster(1, shards=1)
        place = os.path.join(cluster.directory, "mount")
        os.mkdir(place)
        conf = os.path.join(cluster.directory, "backup.conf")
        with open(conf, "w", encoding="utf-8") as file:
            file.write(f"target = {place}\nscratch = {cluster.directory}\n")
        first = Archiver(self, cluster, conf)
        self.wait_backups(place, 1)
        self.wait_archived(cluster)
        os.rename(place, place + ".away")
        os.mkdir(place)
        cluster[1].call("SET", "meanwhile", "1")
        first.wait_says("is its disk mounted?")
        first.process.kill()
        cluster[1].stop()  # as when all hosts lose their power
        cluster.start()
        second = Archiver(self, cluster, conf)
        second.wait_says("is its disk mounted? The target must be shared")
        for words in (["--scheduled", "--now", conf], [conf], [f"file://{place}"]):
            status, _, err = invoke_kv(cluster.nodes, "backup", *words)
            self.assertEqual(status, LOCAL)
            self.assertIn("is its disk mounted?", err)
        self.assertEqual(os.listdir(place), [])
        os.rmdir(place)
        os.rename(place + ".away", place)
        self.wait_archived(cluster)
        with self.restore(cluster, place, "latest").client() as client:
            self.assertEqual(client.call("GET", "meanwhile"), b"1")
        # Emptied for good.
        second.process.kill()
        shutil.rmtree(place)
        third = Archiver(self, cluster, conf)
        third.wait_says(f"there is no directory {place}: is its disk mounted?")
        os.mkdir(place)
        self.assertEqual(invoke_kv(cluster.nodes, "backup", conf)[0], LOCAL)
        self.succeeds(cluster, "backup", "--forget", conf)
        self.wait_backups(place, 1)

    @long
    def test_the_log_waits_while_the_place_is_away(self) -> None:
        """Over a restart, too. When it has waited for too much, that is told."""
        sizes = {"segment_size": "1MiB", "snapshot_log_bytes": "256KiB", "archive_log": "24MiB"}
        cluster = self.start_cluster(1, shards=1, trailing_entries=16, **sizes)
        node = cluster[1]
        mount = os.path.join(cluster.directory, "mount")
        place = os.path.join(mount, "place")
        archiver = Archiver(self, cluster, place)
        archiver.wait_says("archiving cluster")
        self.wait_backups(place, 1)
        self.wait_archived(cluster)
        self.take_away(mount)
        self.flood(node, "one", 8)
        node.stop()
        node.start()
        cluster.wait_ready()
        self.flood(node, "two", 4)
        moment = time.time()
        archiver.wait_says("cannot write")
        waiting = "invokekv_archive_waiting_bytes"
        wait_for(lambda: metric(node, waiting) > 10 << 20, "what waits to be told")
        self.bring_back(mount)
        self.wait_archived(cluster)
        self.assertEqual(metric(node, "invokekv_archive_gaps_total"), 0)
        restored = self.restore(cluster, place, "latest")
        for project, n in (("one", 128), ("two", 64)):
            with restored.client(project) as client:
                self.assertEqual(client.call("DBSIZE"), n)
        # Away for too long.
        self.take_away(mount)
        self.flood(node, "three", 40)
        lost = time.time()
        time.sleep(0.1)
        node.call("SET", "later", "1")  # so that the next backup is of a later moment
        node.wait_for_log("the log waits no longer to be archived")
        wait_for(lambda: metric(node, "invokekv_log_bytes") < 24 << 20, "the log to be cut")
        self.bring_back(mount)
        archiver.wait_says("a gap: entries")
        self.wait_archived(cluster)
        self.assertGreaterEqual(metric(node, "invokekv_archive_gaps_total"), 1)
        target = self.make_cluster(1, shards=1, name=cluster.name)
        words = ("restore", place, "--config", target[1].config_path, "--until")
        status, _, err = run_server(*words, text_of(lost), timeout_s=60)
        self.assertEqual(status, 1)
        self.assertIn("were never archived: a gap that begins at", err)
        status, out, err = run_server(*words, text_of(moment), timeout_s=60)
        self.assertEqual(status, 0, out + err)
        self.wait_backups(place, 2)
        self.wait_archived(cluster)
        with self.restore(cluster, place, "latest").client("three") as client:
            self.assertEqual(client.call("DBSIZE"), 640)

    def test_a_dead_archiver_fills_no_disk(self) -> None:
        """The log stops waiting for it: clients may write several times what the disk holds."""
        if SmallDisk.why_not():
            self.skipTest(SmallDisk.why_not())
        sizes = {"segment_size": "2MiB", "min_free_disk": "16MiB", "snapshot_log_bytes": "1MiB"}
        cluster = self.make_cluster(1, shards=2, **sizes)
        node = cluster[1]
        disk = SmallDisk(node.data, 160)
        cluster.disks.append(disk)
        cluster.start()
        archiver = Archiver(self, cluster, os.path.join(cluster.directory, "place"))
        archiver.wait_says("archiving cluster")
        self.wait_archived(cluster)
        archiver.process.kill()

        def is_taken(client: Client, key: str) -> bool:
            reply = client.pipeline([("SET", key, os.urandom(100000))])[0]
            return reply == "OK"  # a burst may be refused for a moment

        with node.client() as client:
            for i in range(4000):
                wait_for(lambda i=i: is_taken(client, f"key-{i % 20}"), "room")
        self.assertIn("the log waits no longer to be archived", node.log())
