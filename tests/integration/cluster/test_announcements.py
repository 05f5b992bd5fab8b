"""A node logs a feature level or the need for a restart only if that is news to the operator."""

from harness.case import ClusterTest, quick
from harness.wait import wait_for

LEVEL = "feature level enabled"
RESTART = "changed settings require a restart"


class AnnouncementsTest(ClusterTest):
    @quick
    def test_a_restart_enables_no_level(self):
        cluster = self.start_cluster(1, shards=2)
        node = cluster[1]
        cluster.wait_newest_level()
        level = int(node.info()["feature_level"])
        node.wait_for_log(f"{LEVEL}.*feature_level={level}")

        def is_in_history():
            reply = node.call("CLUSTER", "HISTORY")
            marks = (mark for mark in reply[reply.index(b"marks") + 1] if b"level" in mark)
            return any(mark[mark.index(b"value") + 1] == level for mark in marks)

        wait_for(is_in_history, "the node to record the level")
        announced = node.log().count(LEVEL)
        for end in (node.stop, node.kill):
            end()
            cluster.start().wait_newest_level()
        node.stop()
        self.assertEqual(node.log().count(LEVEL), announced)

    @quick
    def test_join_needs_no_restart_of_a_member(self):
        cluster = self.start_cluster(1, shards=1)
        cluster[1].write_config(join="yes")
        cluster.reload()
        cluster[1].write_config(join="yes", default_quota="2GiB")
        cluster.reload()
        cluster[1].wait_for_log(f"{RESTART}.*keys=default_quota\n")
        self.assertNotRegex(cluster[1].log(), f"{RESTART}.*join")

    @quick
    def test_join_needs_a_restart_of_an_empty_node(self):
        cluster = self.make_cluster(3, shards=1)
        cluster[1].start()
        cluster[1].wait_for_log("waiting for all other nodes")
        cluster[1].write_config(join="yes")
        cluster.reload()
        cluster[1].wait_for_log(f"{RESTART}.*keys=join")
