"""The limits on memory must not damage the work that goes on around them."""

import re
from concurrent.futures import ThreadPoolExecutor

from harness.case import ClusterTest
from harness.cluster import Options
from harness.fixtures.metrics import page
from harness.lanes import OPEN, STOPPING, frame
from harness.resp import encode
from harness.wait import wait_for


class SideEffectsTest(ClusterTest):
    def test_a_lane_can_get_its_own_connection_refused(self):
        """The watched keys make the connection the largest holder while its frames are read."""
        cluster = self.make_cluster(1, shards=1, max_memory_inflight="8MiB")
        node = cluster[1]
        node.run(Options.binary, {"MALLOC_PERTURB_": "165"})  # overwrites on free
        cluster.wait_settled()
        announced = encode("SET", "k", bytes(100_000))[:30]
        last = frame(STOPPING, 99)
        with node.client() as client:
            client.call("WATCH", *[b"%d" % number + bytes(1000) for number in range(250)])
            client.call("CLIENT", "MULTIPLEX", 65536)
            client.send_raw(
                b"".join(
                    frame(OPEN, lane, encode("CLIENT", "CONTEXT", f"p{lane}") + announced)
                    for lane in range(1, 100)
                )
            )
            # The node can answer only by reading the frames that follow the refusal.
            wait_for(lambda: client._fill() and last in client.pending, "the last lane")
        self.assertEqual(node.call("PING"), "PONG")

    def test_a_small_node_drops_no_replies_to_a_follower(self):
        if Options.sanitizer():
            self.skipTest("sanitizers change the memory of a process")
        cluster = self.start_cluster(3, shards=1, max_memory="256MiB")
        cluster.wait_newest_level()
        leader = cluster.leader_of()
        follower = next(node for node in cluster.nodes if node is not leader)
        value = bytes(1 << 20)
        leader.call("SET", "k", value)

        def resent():
            text = page(follower, "/metrics")
            return int(re.search(r"^invokekv_requests_resent_total (\d+)$", text, re.M)[1])

        def read(_):
            with follower.client() as client:
                return all(client.call("GET", "k") == value for _ in range(4))

        before = resent()
        with ThreadPoolExecutor(50) as pool:
            self.assertTrue(all(pool.map(read, range(50))))
        self.assertEqual(resent(), before)
