"""BullMQ's workers finish their jobs in a full project and on a nearly full disk."""

import shutil

from harness.case import ClusterTest
from harness.fixtures.blocking import project_info
from harness.fixtures.job_libraries import PACKAGE
from harness.resp import ReplyError


class FullQueuesTest(ClusterTest):
    def setUp(self):
        super().setUp()
        PACKAGE.install()
        self.cluster = self.start_cluster(1, shards=1)
        self.cluster.wait_newest_level()
        self.node = self.cluster[1]

    def step(self, name, count):
        result = PACKAGE.run_tool("node", "bullmq_step.mjs", str(self.node.port), name, str(count))
        self.assertEqual(result.returncode, 0, result.stderr[-2000:])

    def set_quota(self, quota):
        self.node.call("PROJECT", "SET-QUOTA", "default", quota)

    def assert_drained(self):
        self.assertEqual(self.node.call("EXISTS", "bull:jobs:wait", "bull:jobs:active"), 0)

    def test_a_lock_is_renewed_on_a_nearly_full_disk(self):
        self.step("add", 1)
        self.step("take", 600_000)
        self.node.stop()
        self.node.write_config(min_free_disk=shutil.disk_usage(self.node.data).free * 7 // 5)
        self.cluster.start()
        self.step("renew", 6_000_000)
        self.assertGreater(self.node.call("PTTL", "bull:jobs:1:lock"), 600_000)
        token = self.node.call("GET", "bull:jobs:1:lock")
        for write in ("new", 1, "EX", 60), ("bull:jobs:1:lock", token + b"x", "EX", 60):
            with self.assertRaisesRegex(ReplyError, "^NOSPACE"):
                self.node.call("EVAL", "return redis.call('SET', unpack(ARGV))", 0, *write)

    def test_the_job_of_a_crashed_worker_runs_again_at_the_quota(self):
        self.step("add", 1)
        self.step("take", 1)
        self.set_quota(project_info(self.node)["used_bytes"] - 1000)
        self.step("work", 1)
        self.assert_drained()

    def test_workers_drain_a_project_far_above_its_lowered_quota(self):
        self.step("add", 200)
        self.set_quota(200_000)
        self.node.kill()
        self.cluster.start()
        self.step("work", 200)
        self.assert_drained()
