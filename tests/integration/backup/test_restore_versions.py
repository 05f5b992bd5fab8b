"""After a restore or a forced recovery no version is issued twice, and nothing that a client holds
from before matches by accident."""

import glob
import os
import shutil
import subprocess
import urllib.error
import urllib.request

from harness.case import gate_asan, long, quick, sanitizer
from harness.cluster import Options, run_server
from harness.fixtures.addon import TESTS, build
from harness.fixtures.archive import Archiver, Archives
from harness.fixtures.releases import digests, stop_in_one_state
from harness.fixtures.splits import PROJECTS, Splits
from harness.library_load import LibraryLoad
from harness.resp import ReplyError
from harness.wait import wait_for
from harness.walls import HOUR_S, Walls

YEAR_S = 365 * 24 * HOUR_S


class RestoreVersionsTest(Splits, Archives):
    highest = 0  # of the versions that earlier calls of write() have seen

    def tool(self, node, *words, status=0):
        code, out, err = run_server(*words, "--config", node.config_path, timeout_s=60)
        self.assertEqual(code, status, out + err)
        return err

    def back_up(self, name="backup"):
        backup = os.path.join(self.cluster.directory, name)
        self.succeeds(self.cluster, "backup", backup)
        return backup

    def restore_all(self, *words, **settings):
        self.cluster.settings.update(settings)
        self.cluster.n_shards = self.cluster.settings["shards"]
        self.cluster.write_configs()
        for node in self.cluster.nodes:
            node.discard()
            shutil.rmtree(node.data)
            self.tool(node, "restore", *words)

    def write(self, node):
        """Writes to every shard. Call it once for each restored cluster."""
        versions = []
        for project in PROJECTS:
            with node.client(project) as client:
                client.call("SET", "page", "value")
                versions.append(client.call("GETVER", "page")[1])
        self.assertGreater(min(versions), self.highest)
        self.highest = max(versions)
        self.assertLess(self.highest, 2**53)

    def hold(self, node, session):
        """Returns commands that work now, each with the error that it must get after a restore."""
        with node.client() as client:
            client.call("SET", "held", "1")
            cursor = client.call("PROJECT", "LIST", "COUNT", 1)[0]
            held = {
                ("CONSISTENCY", "SESSION", client.call("TOKEN")): "BADTOKEN",
                ("WATCHKEYS", "", "FROM", client.call("GETVER", "held")[1]): "GONE",
                ("ONCE", session, 1, "INCR", "count"): "NOSESSION",
                ("PROJECT", "LIST", "CURSOR", cursor): "invalid cursor",
            }
        for words in held:
            for other in self.cluster.running():
                other.call(*words)
        return held

    def assert_refused(self, held):
        for words, error in held.items():
            for node in self.cluster.running():
                with node.client() as client:
                    reply = client.pipeline([words])[0]
                self.assertIsInstance(reply, ReplyError, f"node {node.id} accepted {words}")
                self.assertRegex(reply.text, error, f"the reply of node {node.id} to {words}")

    @gate_asan
    @sanitizer
    def test_repeated_restores(self):
        cluster = self.begin(shards=2)
        node = cluster[1]
        session = node.call("ONCE", "OPEN")
        kept = node.call("GETVER", "key-1", project=PROJECTS[0])
        first = self.back_up()
        self.write(node)
        for backup, shards in ((first, 2), (first, 2), (None, 3), (first, 1)):
            source = backup or self.back_up("newer")
            held = self.hold(node, session)
            self.restore_all(source, shards=shards)
            cluster.start()
            self.write(node)
            self.assert_refused(held)
            self.assertEqual(node.call("GETVER", "key-1", project=PROJECTS[0]), kept)
            session = node.call("ONCE", "OPEN")

    def test_a_majority_starts_and_the_other_nodes_follow_later(self):
        cluster = self.begin(shards=2)
        late, second, third = cluster.nodes
        backup = self.back_up()
        self.write(late)
        self.restore_all(backup)
        self.assertIn("was restored by this release", self.tool(late, "downgrade", status=1))
        empty = cluster.add_node()
        second.start()
        empty.start()
        empty.wait_for_log("can join only after a majority")
        with self.assertRaisesRegex(ReplyError, "STALE"):
            second.call("WATCHKEYS", "", "FROM", self.highest)
        for _ in range(2):  # the result must survive a restart
            for node in (second, third):
                node.discard()
                node.start()
            wait_for(lambda: len(second.led_shards() + third.led_shards()) == 2, "leaders", 60)
        self.write(second)
        late.start()
        late.wait_for_log("restore complete")
        self.succeeds(cluster, "cluster", "add", empty.id)
        self.hold(second, second.call("ONCE", "OPEN"))
        cluster.wait_caught_up()
        stop_in_one_state(cluster)
        for node in cluster.nodes:
            self.assertEqual(digests(node), digests(late))
            self.assertEqual(run_server("verify", node.data)[0], 0)

    def test_a_crash_between_two_shards_of_the_first_start(self):
        node = self.begin(1, shards=2)[1]
        backup = self.back_up()
        self.write(node)
        self.restore_all(backup)
        crashed = shutil.copytree(node.data, f"{node.data}.crashed")
        # Without a leader nothing changes shard 0 after it has moved to the base index.
        os.mkdir(os.path.join(node.data, "identity.tmp"))
        node.may_report = True
        node.start()
        self.assertNotEqual(node.wait_exit(), 0)
        node.process = None
        self.assertIn("cannot start", node.log())
        os.rmdir(os.path.join(node.data, "identity.tmp"))
        for path in glob.glob(os.path.join(node.data, "shard-1.db*")):
            os.remove(path)
        shutil.copy(os.path.join(crashed, "shard-1.db"), node.data)
        self.cluster.start()
        self.write(node)
        self.check_keys()

    def test_a_restore_record_that_is_missing_or_cannot_be_saved(self):
        node = self.begin(1)[1]
        backup = self.back_up()
        self.write(node)
        self.restore_all(backup)
        record = os.path.join(node.data, "restore")
        os.rename(record, f"{backup}.record")
        self.assertIn("restore this node again", self.tool(node, status=1))
        os.rename(f"{backup}.record", record)
        os.mkdir(f"{record}.tmp")
        node.start()
        node.wait_for_log("cannot save the progress of the restore")
        self.assertNotIn("restore complete", node.log())
        os.rmdir(f"{record}.tmp")
        self.cluster.wait_settled()
        self.write(node)
        self.check_keys()

    def test_nodes_that_hold_different_shards(self):
        cluster = self.begin(4, shards=4)
        backup = self.back_up()
        self.write(cluster[1])
        held = self.hold(cluster[1], cluster[1].call("ONCE", "OPEN"))
        self.restore_all(backup, replicas=3, shards=5)
        cluster.start()
        self.write(cluster[4])
        self.assert_refused(held)
        self.check_keys()

    def test_wrong_clocks(self):
        if Options.sanitizer():
            self.skipTest("libfaketime cannot be preloaded together with a sanitizer")
        cluster = self.begin()
        backup = self.back_up()
        self.write(cluster[1])
        walls = Walls(cluster)
        for years in ((0, 0, 0), (-1, -1, -1), (-1, -1, -1), (-1, 20, 20)):
            self.restore_all(backup)
            for node, offset in zip(cluster.nodes, years):
                walls.set(node, offset * YEAR_S)
            cluster.start()
            self.write(cluster[1])

    def test_versions_above(self):
        node = self.begin(1)[1]
        backup = self.back_up()
        self.highest = 2**52
        self.restore_all(backup, "--versions-above", str(self.highest))
        self.write(self.cluster.start()[1])
        self.restore_all(self.back_up("ahead-of-the-clock"))
        self.write(self.cluster.start()[1])
        node.stop()
        for words in (("restore", backup), ("recover", "--i-accept-data-loss")):
            error = self.tool(node, *words, "--versions-above", str(2**53), status=1)
            self.assertIn("must stay below 2^53", error)
            self.tool(node, *words, "--versions-above", "-1", status=64)

    def test_a_later_split_does_not_revive_a_session(self):
        node = self.begin(1)[1]
        self.split("SPLIT", 0)
        held = self.hold(node, node.call("ONCE", "OPEN"))
        backup = self.back_up()
        self.write(node)
        self.restore_all(backup)
        self.cluster.start()
        self.split("SPLIT", 0)
        self.write(node)
        self.assert_refused(held)
        self.assertEqual(node.call("GET", "count"), b"1")

    @quick
    @sanitizer
    def test_forced_recovery_of_a_lagging_node(self):
        cluster = self.begin()
        survivor = cluster[3]
        self.split("SPLIT", 0)
        session = survivor.call("ONCE", "OPEN")
        cluster.wait_caught_up()
        survivor.kill()
        cluster.wait_ready()
        self.write(cluster[1])
        for _ in range(2):
            held = self.hold(cluster.running()[0], session)
            for node in cluster.running():
                node.kill()
            self.tool(survivor, "recover", "--i-accept-data-loss")
            self.assertEqual(run_server("verify", survivor.data)[0], 0)
            survivor.start()
            wait_for(lambda: len(survivor.led_shards()) == 2, "the survivor to lead")
            self.write(survivor)
            self.assert_refused(held)
            self.check_keys()
            session = survivor.call("ONCE", "OPEN")

    def test_each_restore_of_one_backup_has_its_own_archive(self):
        node = self.begin(1)[1]
        backup = self.back_up()
        place = os.path.join(self.cluster.directory, "place")
        for n in (1, 2):
            self.restore_all(backup)
            archiver = Archiver(self, self.cluster.start(), place)
            self.wait_backups(place, n)
            self.write(node)
            self.wait_archived(self.cluster)
            archiver.process.kill()
        self.assertEqual(len(glob.glob(os.path.join(place, "archive/*/"))), 2)
        project = PROJECTS[0]
        page = node.call("GETVER", "page", project=project)
        history = node.info("cluster")["cluster_history"]  # neither continues the other
        self.restore_all(place, "--until", "latest", "--cluster", history)
        self.cluster.start()
        self.assertEqual(node.call("GETVER", "page", project=project), page)
        self.write(node)
        tools = ("--node-config", node.config_path, "--program", Options.binary)
        words = ("project", "restore", place, project, project, "--replace", "--yes")
        self.succeeds(self.cluster, *words, *tools)
        self.assertGreater(node.call("GETVER", "key-1", project=project)[1], self.highest)

    def test_the_etag_of_a_lost_value_matches_nothing(self):
        node = self.begin(1)[1]

        def tag_of_write(value):
            node.call("SET", "page", value)
            with urllib.request.urlopen(f"{api}/value?project=default&key=page") as reply:
                return reply.headers["ETag"]

        def put_if_match(tag):
            headers = {"X-Invoke-KV": "1", "If-Match": tag}
            url = f"{api}/key?project=default&key=page"
            request = urllib.request.Request(url, b'{"value":"x"}', headers, method="PUT")
            urllib.request.urlopen(request).close()

        api = f"http://127.0.0.1:{node.http_port}/api/v1"
        backup = self.back_up()
        lost = [tag_of_write("lost") for _ in range(20)]
        self.restore_all(backup)
        self.cluster.start()
        self.assertEqual({tag_of_write("new") for _ in range(20)} & set(lost), set())
        with self.assertRaisesRegex(urllib.error.HTTPError, "412"):
            put_if_match(lost[-1])
        put_if_match(tag_of_write("new"))

    def test_scan_cursors_and_token_ids_keep_their_meaning(self):
        node = self.begin(1)[1]
        project = PROJECTS[0]
        backup = self.back_up()
        lost = node.call("PROJECT", "TOKEN", "ADD", project, "READWRITE")
        listed = node.call("PROJECT", "TOKEN", "LIST", project)
        cursor, seen = node.call("SCAN", 0, "COUNT", 10, project=project)
        self.restore_all(backup, shards=2)
        self.cluster.start()
        rest = node.call("SCAN", cursor, "COUNT", 1000, project=project)[1]
        self.assertCountEqual(seen + rest, node.call("KEYS", "*", project=project))
        self.assertNotEqual(node.call("PROJECT", "TOKEN", "ADD", project, "READWRITE"), lost)
        self.assertNotEqual(node.call("PROJECT", "TOKEN", "LIST", project)[0][:2], listed[0][:2])

    @long
    def test_long_lived_clients_recover(self):
        build()
        cluster = self.begin(shards=2)
        # The program would complain about every counter that the restore sets back.
        library = LibraryLoad(self, Options.binary, cluster.nodes, "library", 4, 4000, quiet=True)
        backup = self.back_up()
        script = os.path.join(TESTS, "across-restore.cjs")
        program = subprocess.Popen(
            ["node", script, f"127.0.0.1:{cluster[1].port}"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        self.addCleanup(program.wait)
        self.addCleanup(program.kill)
        self.assertEqual(program.stdout.readline(), "waiting\n")
        self.restore_all(backup, shards=3)
        cluster.start()
        self.assertEqual(program.communicate(timeout=60)[0], "recovered\n")
        library.wait_for_additions(10)
