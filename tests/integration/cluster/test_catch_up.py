"""A node that was away gets the entries that it missed, while these are less than a snapshot."""

from harness.case import ClusterTest
from harness.fixtures.metrics import figures
from harness.wait import wait_for

VALUE = b"x" * 2000


class CatchUpTest(ClusterTest):
    def write(self, keys):
        with self.cluster.leader_of().client() as client:
            for start in range(0, keys, 100):
                client.pipeline([("SET", f"key-{i}", VALUE) for i in range(start, start + 100)])

    def begin(self, **settings):
        """A shard of 20 MB, whose log is cut behind each MiB."""
        self.cluster = self.start_cluster(
            3, shards=1, snapshot_log_bytes="1MiB", trailing_entries=1, **settings
        )
        self.write(10000)
        self.cluster.wait_caught_up()

    def snapshots_after_absence(self, node, keys):
        def commits():
            return figures(self.cluster.leader_of()).value("invokekv_checkpoints_total", shard="0")

        node.stop()
        earlier = node.log().count("snapshot installed")  # it may have lagged under the writes
        for _ in range(2):  # the log is cut behind what the node has, unless it is kept
            before = commits()
            self.write(keys // 2)
            wait_for(lambda before=before: commits() > before, "a commit")
        node.start()
        self.cluster.wait_ready()
        self.cluster.wait_caught_up()
        return node.log().count("snapshot installed") - earlier

    def test_entries_while_they_are_less(self):
        self.begin()
        follower = self.cluster.others(self.cluster.leader_of())[0]
        self.assertEqual(self.snapshots_after_absence(follower, 7000), 0)
        self.assertEqual(self.snapshots_after_absence(self.cluster.leader_of(), 7000), 0)

    def test_a_snapshot_beyond_the_bound(self):
        self.begin(catch_up_log="2MiB")
        follower = self.cluster.others(self.cluster.leader_of())[0]
        self.assertEqual(self.snapshots_after_absence(follower, 10000), 1)
