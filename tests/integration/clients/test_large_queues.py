"""BullMQ and Bull Board work on a large backlog with default settings. LARGE_JOBS sets its size."""

import json
import os

from harness.case import ClusterTest, big
from harness.cluster import ROOT
from harness.fixtures.job_libraries import PACKAGE

JOBS = os.environ.get("LARGE_JOBS", "100000")
PROGRAM = os.path.join(ROOT, "bench/nodejs/bullmq_large.mjs")


class LargeQueuesTest(ClusterTest):
    def run_calls(self, group):
        package = PACKAGE
        package.install()
        cluster = self.start_cluster(shards=1)
        cluster.wait_newest_level()
        port = cluster.others(cluster.leader_of())[0].port
        result = package.run_tool("node", PROGRAM, str(port), JOBS, group, timeout_s=1500)
        self.assertEqual(result.returncode, 0, result.stderr[:4000])
        for name, ms in json.loads(result.stdout).items():
            self.report(f"{name}: {ms:,.0f} ms")
        cluster.wait_caught_up()
        for node in cluster.nodes:
            self.assertEqual(node.info("cluster")["digest_mismatches"], "0")

    @big
    def test_common_calls(self):
        self.run_calls("common")

    @big
    def test_other_calls(self):
        self.run_calls("other")

    @big
    def test_the_buttons_of_bull_board(self):
        self.run_calls("board")
