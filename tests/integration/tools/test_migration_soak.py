"""A move with a million keys, a busy sorted set of a million members and running BullMQ workers,
and moves from a Redis Cluster that fails over and from dumps.

MIGRATION_SCALE=0.01 shortens it, and IKV_REDIS=PATH selects another server, such as Valkey."""

import os
import re
import threading
import time
from pathlib import Path

from harness.case import big
from harness.fixtures.collection_tools import REPLACE
from harness.fixtures.job_libraries import PACKAGE, Application, spawn
from harness.fixtures.migration import WITH_AOF, MoveTest, RulesTest
from harness.redis_server import RedisCluster
from harness.wait import wait_for

SIZE = int(1_000_000 * float(os.environ.get("MIGRATION_SCALE", 1)))
JOBS_PER_S = 50
QUIET_S = 2
FIXED_S = 0.5  # for polling and exiting, which dominate at a small scale
FILL = """for i = tonumber(ARGV[1]), tonumber(ARGV[2]) - 1 do
    redis.call('SET', 'key:' .. i, string.rep('v', 50) .. i)
    redis.call('ZADD', 'scores', i * 7919 % 1000003, 'user:' .. i)
end"""


class MigrationSoakTest(MoveTest):
    def write_until(self, stopping):
        client, n = self.redis.client(), 0
        while not stopping.wait(0.1):
            n += 1
            sessions = [("SET", f"session:{n % 50}:{i}", n, "EX", 9000) for i in range(100)]
            client.pipeline([*sessions, ("ZINCRBY", "scores", 1, f"user:{n}")])

    def seconds_to_read_the_set(self):
        """The set is alone in its database meanwhile, so this does not include a key scan."""
        self.source.call("MOVE", "scores", 9)
        began = time.monotonic()
        self.run_cli("import", f"{self.redis.url}/9", "--dry-run")
        elapsed = time.monotonic() - began
        self.source.pipeline([("SELECT", 9), ("MOVE", "scores", 0), ("SELECT", 0)])
        return elapsed

    @big
    def test_a_busy_redis_moves_in_and_back(self):
        PACKAGE.install()
        self.start_source()
        for first in range(0, SIZE, 10_000):
            self.source.call("EVAL", FILL, 0, first, min(first + 10_000, SIZE))
        stopping, before = threading.Event(), Application("bullmq", self.redis.url, JOBS_PER_S)
        writer = spawn(self.write_until, stopping)
        try:
            before.wait_for_runs(JOBS_PER_S)
            process = self.follow("--quiet-period", f"{QUIET_S}s")
            before.wait_for_runs(len(before.runs) + JOBS_PER_S)
        finally:
            before.close()
            stopping.set()
            writer.join()
        status = Path(f"/proc/{process.pid}/status").read_text()
        peak_mib = int(re.search(r"VmHWM:\s*(\d+)", status)[1]) // 1024
        began = time.monotonic()
        self.cut_over(process)
        cutover_s, read_s = time.monotonic() - began, self.seconds_to_read_the_set()
        self.report(f"cutover {cutover_s:.1f} s, one read {read_s:.1f} s, CLI {peak_mib} MiB")
        self.assertEqual(self.differences(self.redis), {})

        after = Application("bullmq", f"redis://127.0.0.1:{self.cluster[1].port}", JOBS_PER_S)
        after.stopping.set()  # It only runs the jobs that the old workers have left.
        try:
            wait_for(
                lambda: set(before.added) <= {number for number, _ in before.runs + after.runs},
                "every job to run",
                120,
            )
        finally:
            after.close()
        back = self.go_back()
        self.assertEqual(self.differences(back), {})
        back.client().pipeline([("ZINCRBY", "scores", 1, "user:7"), ("DEL", "key:7")])
        self.assertEqual(self.differences(back), {(0, "scores"): "value", (0, "key:7"): "extra"})
        self.assertLess(peak_mib, 512)
        self.assertLess(cutover_s, max(2 * read_s, FIXED_S) + QUIET_S)


class OtherSourcesSoakTest(RulesTest):
    def batches(self):
        for first in range(0, SIZE // 10, 100):
            yield [
                command
                for i in range(first, first + 100)
                for command in (
                    ("SET", f"key:{i}", i),
                    ("RPUSH", f"list:{i}", *range(1 + i % 80)),
                    ("XADD", f"stream:{i // 10}", "*", "n", i),
                    ("XGROUP", "CREATE", f"stream:{i // 10}", f"g{i % 2}", 0),
                )
            ]

    @big
    def test_a_redis_cluster_loses_the_named_primary(self):
        self.redis = RedisCluster(self, 3)
        lost, replica = self.redis.nodes[0], self.redis.add_node()
        self.redis.wait_agreed()
        replica.client().call("CLUSTER", "REPLICATE", lost.id)
        for batch in self.batches():
            self.redis.write(*batch)
        self.copy.call("SET", "own", 1)
        process = self.follow()
        n_keys = lost.client().call("DBSIZE")
        wait_for(lambda: replica.client().pipeline([("DBSIZE",)]) == [n_keys], "the replica")
        self.redis.nodes.pop(0).end()
        replica.client().call("CLUSTER", "FAILOVER", "TAKEOVER")
        self.redis.write(*(("DEL", f"key:{i}") for i in range(100)))
        self.wait_until_caught_up(process)
        self.redis.write(*(("RPOP", f"list:{i}") for i in range(100)))
        self.cut_over(process)
        self.assertEqual(self.differences(replica), {(0, "own"): "extra"})

    @big
    def test_each_kind_of_dump_replaces_the_project(self):
        self.start_source(*WITH_AOF, "--auto-aof-rewrite-percentage", "0")
        for number, batch in enumerate(self.batches()):
            self.source.pipeline([("SELECT", number % 3), *batch])
            if number == SIZE // 2000:
                self.rewrite_aof()
        for dump in self.sources()[1:]:
            self.copy.call("MSET", "own", 1, "key:0", "outdated")
            self.run_cli("import", dump, *REPLACE, timeout_s=900)
            self.assertEqual(self.differences(self.redis), {})
