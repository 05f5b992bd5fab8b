"""Concurrent writes slow scripts down, but do not fail them or delay other projects."""

import os
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from harness.case import ClusterTest, asan, quick
from harness.sandboxes import cpu_ticks, limit_script_time, sandboxes
from harness.wait import wait_for

SLOW = "for i = 1, 2000 do redis.call('GET', KEYS[1]) end return redis.call('INCR', KEYS[1])"


class ScriptContentionTest(ClusterTest):
    def setUp(self):
        super().setUp()
        self.cluster = self.start_cluster(shards=1)
        self.cluster.wait_newest_level()

    @contextmanager
    def writers(self, write):
        """Repeats write(client) on every node."""
        stop = threading.Event()

        def repeat(node):
            with node.client() as client:
                while not stop.is_set():
                    write(client)

        with ThreadPoolExecutor() as pool:
            running = [pool.submit(repeat, node) for node in self.cluster.nodes]
            try:
                yield
            finally:
                stop.set()
            for writer in running:
                writer.result()

    @quick
    @asan
    def test_scripts_run_beside_pipelined_writes_and_reads(self):
        numbers = []

        def write(client):
            first, second, read = client.pipeline([("INCR", "n"), ("INCR", "n"), ("GET", "n")])
            self.assertTrue(first < second <= int(read))
            numbers.extend((first, second))

        with self.writers(write):
            for node in self.cluster.nodes * 3:
                numbers.append(node.call("EVAL", SLOW, 1, "n"))
        self.assertEqual(sorted(numbers), list(range(1, len(numbers) + 1)))

    @quick
    @asan
    def test_pipelines_of_scripts_keep_their_order_beside_a_rare_write(self):
        """Their batches overlap, until the write changes a key that the sandbox has guessed."""
        script = "return {redis.call('RPUSH', KEYS[1], ARGV[1]), redis.call('INCR', KEYS[2])}"
        values = [b"%0100d" % i for i in range(1500)]
        sha = self.cluster[1].call("SCRIPT", "LOAD", script)

        def push(node):
            calls = [("EVALSHA", sha, 2, node.id, "n", value) for value in values]
            with node.client() as client:
                starts = range(0, len(calls), 50)
                return [reply for at in starts for reply in client.pipeline(calls[at : at + 50])]

        with ThreadPoolExecutor() as pool:
            running = [pool.submit(push, node) for node in self.cluster.nodes]
            wait_for(lambda: int(self.cluster[1].call("GET", "n") or 0) >= 3000, "most scripts")
            numbers = [self.cluster[1].call("INCR", "n")]
        for node, replies in zip(self.cluster.nodes, running):
            self.assertEqual([each for each in replies.result() if not isinstance(each, list)], [])
            lengths, counts = zip(*replies.result())
            self.assertEqual(lengths, tuple(range(1, len(values) + 1)))
            self.assertEqual(node.call("LRANGE", node.id, 0, -1), values)
            numbers.extend(counts)
        self.assertEqual(sorted(numbers), list(range(1, len(numbers) + 1)))

    @quick
    @asan
    def test_scripts_see_one_state_of_changing_collections(self):
        self.cluster[1].call("RPUSH", "l", *(b"%0200d" % i for i in range(200)))
        script = """local sum, keys = 0, redis.call('DBSIZE')
            for i = 0, 199 do sum = sum + redis.call('LINDEX', 'l', i) end
            return {sum, #redis.call('KEYS', '*') - keys}"""

        def write(client):
            client.pipeline([("RPOPLPUSH", "l", "l"), ("SET", os.urandom(8), 1)])

        with self.writers(write):
            for node in self.cluster.nodes:
                for command in ("EVAL", "EVAL_RO"):
                    self.assertEqual(node.call(command, script, 0), [19900, 0])

    @quick
    def test_a_large_script_loses_no_write_to_the_keys_that_it_reads_last(self):
        """Such a script holds other writes instead of checking the versions of those keys."""
        script = """for i = 1, 40 do redis.call('GETVER', ('k'):rep(8000) .. i) end
            local n = redis.call('INCR', 'n')
            for i = 1, 1e6 do end
            return n"""
        numbers = []
        with self.writers(lambda client: numbers.append(client.call("INCR", "n"))):
            for node in self.cluster.nodes:
                numbers.append(node.call("EVAL", script, 0))
        self.assertEqual(sorted(numbers), list(range(1, len(numbers) + 1)))

    def longest_script_ticks(self):
        pids = [pid for node in self.cluster.nodes for pid in sandboxes(node)]
        return max(map(cpu_ticks, pids), default=0)

    @quick
    def test_a_script_that_holds_other_writes_can_be_killed(self):
        limit_script_time(self.cluster, ms=20000)
        script = "for i = 1, 40 do redis.call('GETVER', ('k'):rep(8000) .. i) end while 1 do end"
        leader = self.cluster.leader_of()
        for node in leader, self.cluster.others(leader)[0]:
            with node.client() as runner, node.client() as killer, ThreadPoolExecutor() as pool:
                running = pool.submit(runner.pipeline, [("EVAL", script, 0)])
                wait_for(lambda: self.longest_script_ticks() > 20, "the endless loop")
                wait_for(lambda: killer.pipeline([("SCRIPT", "KILL")]) and running.done(),
                         "the end of the script")
                self.assertIn("killed by user", running.result()[0].text)
