"""A cluster goes through its whole life, from an upgrade to a restore, without losing a write.

LIFECYCLE_MB sets how much live data the big test writes (default: 1024). IKV_TEST_SEED selects
its random choices, but not their interleaving."""

import contextlib
import glob
import os
import random
import time

from harness.case import big, long
from harness.cluster import Options, Stopwatch, run_server
from harness.fixtures.archive import Archiver, Archives, clocks_apart, metric, text_of
from harness.fixtures.releases import release_before
from harness.fixtures.splits import ask_for_split, splits_of
from harness.wait import wait_for
from lifecycle import KIB, MIB, PATIENCE_S, checks, operations
from lifecycle.credentials import Credentials
from lifecycle.neighbour import Neighbour
from lifecycle.workload import Workload

SIZES = {200: 600, 4000: 350, 64 * KIB: 48, 2 * MIB: 2}
SESSIONS_PER_MIB = 50


def start_client(test, client):
    client.start()
    test.addCleanup(client.finish)
    return client


class SharedFilesTest(Archives):
    @long
    def test_a_move_after_a_split_leaves_shared_files_intact(self):
        cluster = self.start_cluster(4, shards=1, replicas=3)
        operations.settle(cluster)
        workload = start_client(self, Workload(cluster.nodes, 16, {4000: 9, 36000: 1}))
        workload.target_bytes = 20 * MIB
        workload.wait_grown()
        node = next(node for node, shards in operations.settle(cluster).items() if shards)
        ask_for_split(cluster[1], "SPLIT", 0)

        def shares_large_file():
            files = map(os.stat, glob.glob(f"{node.data}/shard-1.db-*"))
            return any(file.st_nlink > 1 and file.st_size > 4 * MIB for file in files)

        # Only files above 4 MiB are truncated when they are removed.
        wait_for(shares_large_file, "parent and child to share a file", 30 * Options.slowdown())
        operations.drain(cluster, node)
        workload.finish()
        checks.check_contents(cluster, workload.projects)
        checks.stop_and_verify(cluster)


class LifecycleTest(Archives):
    @big
    def test_from_the_previous_release_to_a_restore(self):
        self.start_previous_release()
        cluster, workload = self.cluster, self.workload
        with self.phase("previous release", 15, workload.expire_most):
            workload.wait_grown()
            operations.manage(cluster, "split", 1)
        with self.phase("upgrade", 22, workload.delete_half):
            self.upgrade()
        self.check_contents()
        with self.phase("new nodes", 45):
            for _ in range(3):
                operations.add_node(cluster, workload)
        with self.phase("split and drain", 60, workload.expire_most):
            self.split_and_drain()
        with self.phase("lost disk", 72, workload.flush):
            self.lose_disk()
        with self.phase("restarts", 90, workload.expire_most):
            self.restart_each_node()
        operations.wait_splits(cluster, 4)
        moment, at_moment = self.mark_recovery_target()
        self.credentials.is_final = True
        with self.phase("full size", 100):
            operations.settle(cluster)
        operations.settle(cluster)
        self.neighbour.finish()
        workload.finish()
        self.check_coverage()
        self.check_contents()
        self.stop_archiver()

        checks.stop_and_verify(cluster)
        cluster.start(PATIENCE_S)
        self.check_contents()
        backup = os.path.join(cluster.directory, "backup")
        os.mkdir(backup)
        operations.run_cli(cluster.nodes, "backup", f"file://{backup}")
        last_version = max(checks.next_versions(cluster, workload.projects))
        for node in cluster.nodes:
            node.stop(120)
        self.credentials.check_logins(cluster)
        self.progress("verified, restarted and backed up")

        self.check_restore(workload.projects, last_version, f"file://{backup}")
        self.progress("restored the backup")
        self.assertTrue(any(a.entries != b.entries for a, b in zip(at_moment, workload.projects)))
        self.check_restore(at_moment, last_version, self.archive, "--until", text_of(moment))
        self.progress("restored to a point in time")

    def start_previous_release(self):
        server = release_before()
        self.stopwatch = Stopwatch()
        self.credentials = Credentials()
        self.total_bytes = int(os.environ.get("LIFECYCLE_MB", "1024")) * MIB
        # By default a shard splits at 4 GiB. The sizes of files, logs and caches are the defaults.
        self.cluster = self.make_cluster(
            3, shards=2, replicas=3, shard_split_size=self.total_bytes // 6, shard_split_after="3s"
        )
        for node in self.cluster.nodes:
            node.binary = server
        operations.settle(self.cluster.start())
        self.archive = os.path.join(self.cluster.directory, "archive")
        cli = os.path.join(os.path.dirname(server), "../client/cli/invoke-kv")
        self.archiver = Archiver(self, self.cluster, self.archive, binary=cli)
        self.workload = start_client(self, Workload(self.cluster.nodes, 200, SIZES))
        self.sessions = random.choice(self.workload.projects)
        self.neighbour = start_client(self, Neighbour(self.workload, beside=self.sessions.name))
        self.wait_backups(self.archive, 1)

    def progress(self, text):
        self.report(f"[{self.stopwatch.seconds():4.0f} s] {text}")

    @contextlib.contextmanager
    def phase(self, name, percent, remove_sessions=None):
        """During the block, the workload removes keys in bulk and grows to `percent` of the total.
        With `remove_sessions`, it also writes many small keys beside the neighbour and removes them
        with that method."""
        workload = self.workload
        for method in (workload.flush, workload.delete_half, workload.expire_most):
            workload.jobs.extend((method, each) for each in random.sample(workload.projects, 3))
        if remove_sessions:
            n = SESSIONS_PER_MIB * self.total_bytes // MIB
            workload.jobs.append((workload.add_sessions, self.sessions, n))
            workload.jobs.append((remove_sessions, self.sessions))
        workload.target_bytes = self.total_bytes * percent // 100
        yield
        self.credentials.rotate(self.cluster)
        workload.wait_grown()
        latency = self.neighbour.take_summary()
        self.progress(f"{name}: {workload.live_bytes() // MIB} MiB; neighbour: {latency}")

    def upgrade(self):
        for node in random.sample(self.cluster.nodes, 3):
            with operations.stopped(self.cluster, node, self.workload):
                checks.verify(node)
                node.binary = None
        self.archiver.process.terminate()
        self.archiver = Archiver(self, self.cluster, self.archive)
        operations.finalize_upgrade(self.cluster)

    def split_and_drain(self):
        """The drain follows the split at once, before compaction has replaced the shared files."""
        cluster = self.cluster
        votes = operations.wait_splits(cluster, 2)
        node = random.choice([node for node in cluster.nodes if votes[node] - {0}])
        operations.manage(cluster, "split", min(votes[node]))
        operations.drain(cluster, node)
        self.assertIn("replica removed", node.log())
        operations.manage(cluster, "add", node.id)
        operations.wait_while_up(cluster, lambda: operations.settle(cluster)[node], "a move back")

    def lose_disk(self):
        votes = operations.settle(self.cluster)
        node = random.choice([node for node in self.cluster.nodes if votes[node]])
        with operations.stopped(self.cluster, node, self.workload):
            checks.verify(node)
            checks.check_corruption_is_found(node)
            operations.replace_disk(self.cluster, node)

    def restart_each_node(self):
        """Half of the nodes crash, and the others shut down cleanly."""
        for i, node in enumerate(random.sample(self.cluster.nodes, 6)):
            with operations.stopped(self.cluster, node, self.workload, crash=i % 2 == 0):
                checks.verify(node)

    def mark_recovery_target(self):
        """Returns a time at which no write was in flight, and the model at that time."""
        with self.workload.paused:
            # A restarted node reports no clock offset until a leader has sent it the cluster time.
            margin = wait_for(lambda: clocks_apart(self.cluster), "the clock offsets") + 1
            moment = time.time() + margin
            wait_for(lambda: time.time() > moment + margin, "that time to pass", PATIENCE_S)
            return moment, [project.copy() for project in self.workload.projects]

    def stop_archiver(self):
        self.wait_archived(self.cluster, PATIENCE_S)
        with open(self.archiver.log, encoding="utf-8") as log:
            self.assertEqual(metric(self.cluster[1], "invokekv_archive_gaps_total"), 0, log.read())
        self.archiver.process.kill()
        # The only backup is from the start, so a restore replays the upgrade and all splits.
        self.assertEqual(len(glob.glob(f"{self.archive}/backups/*/*/backup.json")), 1)

    def check_contents(self):
        with self.workload.paused:
            checks.check_contents(self.cluster, self.workload.projects)

    def check_coverage(self):
        """Fails if the run has missed one of the events that it exists to test."""
        logs = "".join(node.log() for node in self.cluster.nodes)
        counts = {
            **self.workload.counts,
            "splits": len(splits_of(self.cluster[1])),
            "moves for a drain": logs.count("source node is draining"),
            "moves for balance": logs.count("rebalancing data or load"),
            "snapshots": logs.count("snapshot installed"),
        }
        self.progress(", ".join(f"{count} {name}" for name, count in counts.items()))
        self.assertTrue(all(counts.values()), counts)

    def check_restore(self, projects, last_version, *source):
        target = self.make_cluster(1, shards=4)
        words = ("restore", *source, "--config", target[1].config_path)
        status, out, err = run_server(*words, timeout_s=PATIENCE_S)
        self.assertEqual(status, 0, out + err)
        checks.check_contents(target.start(PATIENCE_S), projects)
        first_version = min(checks.next_versions(target, projects))
        self.assertGreater(first_version, last_version, "the restored cluster reuses versions")
        checks.stop_and_verify(target)
        self.credentials.check_logins(target)
