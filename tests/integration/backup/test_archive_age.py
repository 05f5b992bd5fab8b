"""A restore reaches the time that invokekv_archive_age_seconds reports as archived."""

import os
import time

from harness.fixtures.archive import Archiver, Archives, Counter, archived_until, text_of
from harness.resp import project_in_shard


class ArchiveAgeTest(Archives):
    def test_an_idle_shard_reaches_the_reported_time(self):
        cluster = self.start_cluster(1, shards=2)
        place = os.path.join(cluster.directory, "place")
        archiver = Archiver(self, cluster, place)
        counter = Counter(project_in_shard(1, 2), cluster.nodes)
        counter.start()
        self.addCleanup(counter.stopping.set)
        self.wait_backups(place, 1)
        self.wait_archived(cluster)
        archiver.process.kill()
        moment = archived_until(cluster[1])
        counter.stopping.set()
        counter.join()
        node = self.restore(cluster, place, text_of(moment))
        self.assertEqual(counter.wrong(node, moment, 0.005), [])

    def test_the_last_write_is_covered_when_the_source_is_a_follower(self):
        """A follower's state is two election timeouts old, which here exceeds two polls."""
        cluster = self.start_cluster(shards=1, election_ms=2100)
        place = os.path.join(cluster.directory, "place")
        leader = cluster.leader_of()
        follower = next(node for node in cluster.nodes if node is not leader)
        Archiver(self, cluster, place, "--server", f"127.0.0.1:{follower.port}")
        self.wait_backups(place, 1)
        follower.call("SET", "last", "1")
        moment = time.time() + 0.05
        self.wait_archived(cluster)
        self.assertEqual(self.restore(cluster, place, text_of(moment)).call("GET", "last"), b"1")
