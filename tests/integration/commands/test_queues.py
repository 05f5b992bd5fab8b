"""Job queues on real clusters: waiting, discovery, the tools, and exactly-once effects."""

import os
import random
import signal
import subprocess
import time
from binascii import crc_hqx

from harness.case import big
from harness.cli import NO, USAGE, CliTest
from harness.fixtures.addon import TESTS, build
from harness.fixtures.api import Api
from harness.fixtures.placement import SHARDS, Placed
from harness.fixtures.splits import PROJECTS, ask_for_split, shard_of
from harness.resp import ReplyError
from harness.wait import require, wait_for

KEY = "kv:queue:jobs"
HOUR_MS = 3600000


def due_queues(node):
    found, cursor = {}, 0
    while cursor != b"0":
        cursor, entries = node.call("PROJECT", "LIST", "DUE", "CURSOR", cursor, "COUNT", 4)
        found.update((project.decode(), keys) for project, keys in entries)
    return found


class LargeClaimsTest(CliTest):
    def test_claims_that_arrive_out_of_order_cannot_block_their_session(self):
        cluster = self.start_cluster(1, shards=1)
        cluster.wait_newest_level()
        client = cluster[1].client("default")
        for job in range(7):
            client.call("QADD", KEY, "x" * (1 << 20), "ID", job)
        session = client.call("ONCE", "OPEN")

        def take(number, done):
            return int(client.call("ONCE", session, number, "DONE", done, "QTAKE", KEY)[1][0][0])

        self.assertEqual([take(number, 1) for number in range(3, 7)], [0, 1, 2, 3])
        self.assertEqual([take(1, 1), take(1, 1)], [4, 4])
        for number in (2, 7):
            self.assertRaisesRegex(ReplyError, "^BUSY", take, number, 1)
        self.assertEqual([take(2, 2), take(7, 7)], [5, 6])


class QueueToolsTest(CliTest):
    def test_dead_letters_are_shown_and_retried(self):
        cluster = self.start_cluster(1, shards=1)
        cluster.wait_newest_level()
        self.use(cluster)
        node, api = cluster[1], Api(cluster[1])
        node.call("SET", "kv:queue:a-string", 1)
        for name in "abcd":
            node.call("QRESTORE", KEY, name, "data", "dead", 5, 3, 3, 10, 1, "boom")
        self.assertEqual(self.run_cli("queue", "retry", "jobs", "a").text, "1\n")
        counts = "^jobs: 1 due, 0 delayed, 0 active, 3 dead; the oldest due job has waited .*\n$"
        self.assertRegex(self.run_cli("queue", "list").text, counts)
        self.assertEqual(self.json("queue", "jobs", "jobs", "--state", "due")["id"], "a")
        self.assertIn("b\tdead\t3/3\tdata\tboom\n", self.run_cli("queue", "jobs", "jobs").text)
        self.run_cli("queue", "jobs", "jobs", "--state", "failed", expect=USAGE)
        self.assertEqual(self.json("queue", "cancel", "jobs", "a", "x"), {"canceled": 1})

        query = {"project": "default", "key": KEY}
        (queue,) = api.get("queues", project="default")["queues"]
        self.assertEqual((queue["name"], queue["dead"]), ("jobs", 3))
        self.assertIsNone(queue["oldest_due_age_ms"])
        after = api.get("queue/jobs", state="dead", limit=2, **query)["next"]
        self.assertEqual(api.get("queue/jobs", after=after, **query)["jobs"][0]["id"], "d")
        self.assertEqual(api("DELETE", "queue/job", id="d", **query)[0], 204)
        self.assertEqual(api("POST", "queue/retry", id="", **query)[0], 400)
        self.assertEqual(api("POST", "queue/retry", **query)[1], {"retried": 2})
        self.run_cli("queue", "retry", "jobs", expect=NO)


class QueueTest(Placed):
    def test_a_blocked_client_gets_delayed_jobs_and_expired_leases(self):
        cluster = self.start_cluster(shards=1)
        cluster.wait_newest_level()
        leader = cluster.leader_of()
        with cluster.others(leader)[0].client() as client:
            client.send("BQTAKE", KEY, 0, "LEASE", 100)
            add = "return redis.call('QADD', KEYS[1], 'x', 'DELAY', 100)"
            job_id = leader.call("EVAL", add, 1, KEY)
            stale, (job,) = client.read()
            self.assertEqual(job[0], job_id)
            take = ("ONCE", client.call("ONCE", "OPEN"), 1, "BQTAKE", KEY, 0, "LEASE", HOUR_MS)
            receipt, jobs = client.call(*take)
            self.assertEqual(leader.call(*take), [receipt, jobs])
            self.assertEqual(client.call("QACK", KEY, job_id, stale, job_id, receipt), [0, 1])

    def test_due_queues_are_found_after_changes_splits_failovers_and_restores(self):
        cluster = self.start_cluster(shards=1)
        cluster.wait_newest_level()
        node = cluster.others(cluster.leader_of())[0]
        for project in PROJECTS:
            with node.client(project) as client:
                client.call("QADD", KEY, "x" * 5000, "ID", "a", "DELAY", HOUR_MS)
                client.call("QADD", "other", "x")
                client.call("SET", "kv:queue:a-string", 1)
        self.assertEqual(due_queues(node), {})

        changes = [("QRETRY", KEY, "a"), ("RENAME", "other", KEY), ("QADD", KEY, 1, "DELAY", 500)]
        expected = {}
        for project, change in zip(PROJECTS, changes * 3):
            with node.client(project) as client:
                client.call(*change)
            expected[project] = [KEY.encode()]
        with node.client("many") as client:
            client.pipeline([("QADD", f"{KEY}{i}", 1, "DELAY", HOUR_MS) for i in range(1001)])
            client.call("QADD", f"{KEY}999", 1)
        expected["many"] = [f"{KEY}999".encode()]
        wait_for(lambda: due_queues(node) == expected, "the delayed jobs to be due")

        self.succeeds(cluster, "cluster", "split", 0)
        self.assertEqual(due_queues(node), expected)
        backup = os.path.join(cluster.directory, "backup")
        self.succeeds(cluster, "backup", backup)
        cluster.leader_of().kill()
        cluster.wait_ready()
        self.assertEqual(due_queues(cluster.running()[0]), expected)
        restored = self.make_cluster(1, shards=1)
        self.restore_into(restored, backup)
        self.assertEqual(due_queues(restored.start()[1]), expected)


class QueueSoakTest(Placed):
    # A split moves the upper slots, so this project changes its shard each time.
    project = max((f"p{i}" for i in range(5000)), key=lambda p: crc_hqx(p.encode(), 0) % 16384)

    def call(self, *words):
        """Repeats an idempotent command until a node answers it."""

        def attempt():
            try:
                with self.random.choice(self.cluster.nodes).client(self.project) as client:
                    return [client.call(*words)]
            except ReplyError as error:
                self.assertIn(error.code, ("NOLEADER", "UNCERTAIN", "BUSY", "LOADING"), error)
                return None

        return wait_for(attempt, words[0], 120)[0]

    def start_worker(self, uses_fetch):
        nodes = [
            f"http://{node.host}:{node.http_port}" if uses_fetch else f"{node.host}:{node.port}"
            for node in self.cluster.nodes
        ]
        worker = subprocess.Popen(["node", f"{TESTS}/queue-worker.cjs", self.project, *nodes])
        self.addCleanup(worker.wait)
        self.addCleanup(worker.kill)
        return worker

    def add_jobs(self, numbers):
        for at in range(0, len(numbers), 500):
            marker = f"added:{numbers[at]}"
            parts = ["CHECK", marker, 0, "SET", marker, 1]
            for n in numbers[at:][:500]:
                payload = str(n).ljust(5000 if n % 97 == 0 else 0)
                parts += ["QADD", KEY, payload, "ATTEMPTS", 1000, "BACKOFF", 10, "DELAY", n % 500]
            self.call("ATOMIC", *parts)

    def wait_for_count(self, count):
        wait_for(lambda: int(self.call("GET", "count") or 0) >= count, f"{count} jobs", 300)

    def disturb(self, turn, workers):
        """Starts a split or a move, and stops two workers and a node while it runs."""
        leader = wait_for(self.find_leader, "the project's leader")
        paused, killed = workers[turn % 3], workers[(turn + 1) % 3]
        self.assertEqual([worker.poll() for worker in workers], [None] * 3)
        paused.send_signal(signal.SIGSTOP)
        killed.kill()
        if turn % 2 == 0:
            ask_for_split(leader, "SPLIT", shard_of(leader, self.project))
        else:
            other = self.cluster.others(leader)[0]
            wait_for(lambda: other.call("CLUSTER", "DRAIN", leader.id), "the drain to start", 120)
        time.sleep(self.random.uniform(0, 0.3))
        victim = self.random.choice([leader] * 4 + self.cluster.nodes)
        stop, go_on = (victim.kill, victim.start) if turn % 3 else (victim.pause, victim.resume)
        stop()
        time.sleep(self.random.uniform(2.5, 4))  # longer than a lease
        go_on()
        paused.send_signal(signal.SIGCONT)
        workers[(turn + 1) % 3] = self.start_worker(uses_fetch=turn % 3 == 2)
        self.cluster.wait_ready(120)
        if turn % 2 == 1:
            self.succeeds(self.cluster, "cluster", "drain", leader.id)
            self.succeeds(self.cluster, "cluster", "add", leader.id)

    def find_leader(self):
        node = self.cluster[1]
        leader = node.shards()[shard_of(node, self.project)]["leader"]
        require(leader, "there is no leader")
        return self.cluster[leader]

    @big
    def test_each_job_counts_exactly_once(self):
        """QUEUE_JOBS and QUEUE_ROUNDS reduce the size."""
        jobs = int(os.environ.get("QUEUE_JOBS", 100000))
        rounds = int(os.environ.get("QUEUE_ROUNDS", 12))
        self.random = random.Random(os.environ.get("IKV_TEST_SEED", 1))
        build()
        self.cluster = self.make_placed("abcd").start()
        self.cluster.wait_newest_level()
        self.settle(self.cluster)
        workers = [self.start_worker(uses_fetch=i == 0) for i in range(3)]
        for turn in range(rounds):
            numbers = range(jobs * turn // rounds, jobs * (turn + 1) // rounds)
            self.add_jobs(numbers)
            self.wait_for_count(numbers.start + len(numbers) // 5)
            self.disturb(turn, workers)
        wait_for(lambda: self.call("EXISTS", KEY) == 0, "the queue to be empty", 300)
        numbers = self.call("MGET", "count", "total", "redelivered", "fenced")
        count, total, redelivered, fenced = (int(number or 0) for number in numbers)
        self.assertGreaterEqual(shard_of(self.cluster[1], self.project), SHARDS)
        self.report(f"{count} jobs, {redelivered} redelivered, {fenced} late commits refused")
        self.assertEqual((count, total), (jobs, sum(range(jobs))))
        self.assertGreater(min(redelivered, fenced), 0, "no fault has interrupted a job")
