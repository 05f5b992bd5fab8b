"""The log has each attempt of a postponed write, and a restore must apply only the last."""

import os
import time

from harness.fixtures.archive import Archiver, Archives, metric, text_of


class ArchivePostponedTest(Archives):
    def test_a_node_with_more_memory_restores_each_large_write_once(self):
        cluster = self.start_cluster(1, shards=4, max_memory=256 << 20)
        place = os.path.join(cluster.directory, "place")
        Archiver(self, cluster, place)
        self.wait_backups(place, 1)
        with cluster[1].client() as client:
            for n in range(1, 4):
                large = ("SETBIT", f"bits-{n}", 8 * (8 << 20) - 1, 1)
                replies = client.pipeline([("MULTI",), ("INCR", "n"), large, ("EXEC",)])
                self.assertEqual(replies[-1], [n, 0])
        moment = time.time() + 0.05
        self.wait_archived(cluster)
        self.assertGreaterEqual(metric(cluster[1], "invokekv_requests_resent_total"), 3)
        restored = self.restore(cluster, place, text_of(moment))
        self.assertEqual(restored.call("GET", "n"), b"3")
        self.assertEqual(restored.call("STRLEN", "bits-3"), 8 << 20)
