"""A planned leadership transfer is not reported as an outage."""

import json
import urllib.request

from harness.case import ClusterTest, quick
from harness.wait import wait_for


def health_at(node):
    url = f"http://127.0.0.1:{node.http_port}/api/v1/cluster"
    with urllib.request.urlopen(url, timeout=30) as answer:
        return json.load(answer)


class TransferHealthTest(ClusterTest):
    def assert_good_until_led_by(self, cluster, successor):
        def all_agree():
            pages = [health_at(node) for node in cluster.nodes]
            for page in pages:
                self.assertEqual(page["state"], "good", page["problems"])
            return all(page["shards"][0]["leader"] == successor.id for page in pages)

        wait_for(all_agree, f"every node to report that {successor} leads", pause_s=0)

    @quick
    def test_health_stays_good(self):
        # The long timeout rules out elections other than the planned ones.
        cluster = self.start_cluster(shards=1, election_ms=5000)
        for _ in range(12):
            leader = cluster.leader_of()
            successor = cluster[leader.id % 3 + 1]
            leader.call("SET", "k", "v")
            cluster.wait_caught_up()
            leader.call("CLUSTER", "TRANSFER", 0, successor.id)
            self.assert_good_until_led_by(cluster, successor)
