"""Numbered writes happen exactly once, whatever dies between a client and its answer."""

import threading
import time

from harness.case import ClusterTest, asan, quick, sanitizer
from harness.cluster import Options
from harness.fixtures.bulk_data import fill
from harness.fixtures.replies import as_map
from harness.once import OnceTransaction, OnceWriter, open_session, wait_for_answers
from harness.resp import ReplyError, project_in_shard
from harness.wait import wait_for

CLIENTS = 8
KILLS = 30


class OnceTest(ClusterTest):
    def _error_of(self, node, *arguments, project=None):
        with self.assertRaises(ReplyError) as caught:
            node.call(*arguments, project=project)
        return caught.exception.code

    @quick
    @asan
    def test_every_node_knows_the_session(self):
        cluster = self.start_cluster()
        session = cluster[1].call("ONCE", "OPEN").decode()
        self.assertRegex(session, r"^[0-9a-f]{32}$")
        for number in (1, 3, 2):
            wanted = cluster[number].call("ONCE", session, number, "INCR", "n")
            for node in cluster.nodes:
                self.assertEqual(node.call("ONCE", session, number, "INCR", "n"), wanted)
        self.assertEqual(cluster[2].call("GET", "n"), b"3")
        for node in cluster.nodes:  # a result of some size
            self.assertEqual(node.call("ONCE", session, 4, "SET", "big", "x" * 5000), "OK")
            self.assertEqual(node.call("ONCE", session, 5, "GETSET", "big", "text"), b"x" * 5000)
        other = project_in_shard(5, 8)
        self.assertEqual(
            self._error_of(cluster[1], "ONCE", session, 10, "INCR", "n", project=other), "NOSESSION"
        )
        shards = cluster.leader_of().shards().values()
        self.assertEqual(sum(shard["sessions"] for shard in shards), 1)
        self.assertGreater(sum(shard["session_bytes"] for shard in shards), 5000)
        self.assertEqual(cluster[1].call("ONCE", "CLOSE", session), 1)
        self.assertEqual(self._error_of(cluster[3], "ONCE", session, 5, "INCR", "n"), "NOSESSION")

    @quick
    @asan
    def test_a_command_follows_its_predecessors(self):
        cluster = self.start_cluster(shards=1)
        self.assertEqual(cluster[1].call("ONCE", "ORDERED"), "OK")
        once = ("ONCE", open_session(cluster.nodes))
        script = ("EVAL", "return redis.call('APPEND', KEYS[1], 'c')", 1, "k")
        chain = [
            ((1, "APPEND", "k", "a"), 1),
            ((2, "AFTER", 1, "APPEND", "k", "b"), 2),
            ((3, "DONE", 1, "AFTER", 2, "GET", "k"), b"ab"),
            ((4, "AFTER", "0,2,3", *script), 3),
        ]
        for done, (words, wanted) in enumerate(chain):
            for early, _ in chain[done + 1 :]:
                with self.assertRaisesRegex(ReplyError, "a predecessor has not taken effect"):
                    cluster[2].call(*once, *early)
            self.assertEqual(cluster[3].call(*once, *words), wanted)
        cluster.leader_of().kill()
        node = cluster.leader_of()
        self.assertEqual(node.call(*once, *chain[2][0]), b"ab", "a retried read keeps its result")
        given_up = (6, "DONE", 6, "AFTER", 5, "APPEND", "k", "d")
        self.assertEqual(node.call(*once, *given_up), 4)
        for words in (
            ("GET", "k"),
            ("AFTER", 7, "DEL", "k"),
            ("AFTER", "1,", "DEL", "k"),
            ("AFTER", ",".join(["1"] * 65), "DEL", "k"),
            ("AFTER", 1),
            ("AFTER", 1, "KEYS", "*"),
            ("AFTER", 1, "BLPOP", "list", 1),
        ):
            self.assertEqual(self._error_of(node, *once, 7, *words), "ERR", words)
        self.assertEqual(node.call("GET", "k"), b"abcd")

    @quick
    @asan
    def test_large_results_of_ordered_reads_and_scripts_are_not_kept(self):
        cluster = self.start_cluster(shards=1)
        node = cluster.leader_of()
        once = ("ONCE", open_session(cluster.nodes))
        value = b"x" * 500_000
        node.call("SET", "k", value)
        for n in range(1, 21):
            self.assertEqual(node.call(*once, n, "AFTER", n - 1, "GET", "k"), value)
        source = "redis.call('INCR', KEYS[2]) return redis.call('GET', KEYS[1])"
        script = ("EVAL", source, 2, "k", "runs")
        self.assertEqual(node.call(*once, 21, "AFTER", 20, *script), value)
        self.assertEqual(node.call(*once, 22, *script), value)
        node.kill()
        node = cluster.leader_of()
        self.assertEqual(node.call(*once, 20, "AFTER", 19, "GET", "k"), value, "it is unchanged")
        self.assertEqual(node.call(*once, 23, "AFTER", 21, "SET", "k", "later"), "OK")
        self.assertEqual(node.call(*once, 1, "AFTER", 0, "GET", "k"), value, "it had room")
        self.assertEqual(self._error_of(node, *once, 20, "AFTER", 19, "GET", "k"), "FORGOTTEN")
        self.assertEqual(self._error_of(node, *once, 21, "AFTER", 20, *script), "FORGOTTEN")
        self.assertEqual(node.call(*once, 22, *script), value, "it had no AFTER")
        self.assertEqual(node.call("GET", "runs"), b"2")

    def test_ordered_reads_of_idle_sessions_leave_room_for_writes(self):
        node = self.start_cluster(1, shards=1).leader_of()
        node.call("SET", "k", b"x" * 2_000_000)
        for _ in range(140):
            session = open_session([node])
            self.assertEqual(len(node.call("ONCE", session, 1, "AFTER", 0, "GET", "k")), 2_000_000)
        self.assertEqual(node.call("ONCE", session, 2, "INCR", "n"), 1)

    def test_small_results_of_ordered_reads_leave_memory_for_writes(self):
        cluster = self.start_cluster(1, shards=8, max_memory="256MiB", shard_cache="2MiB")
        client = self.enterContext(cluster[1].client())
        client.call("SET", "k", b"x" * 200)
        for _ in range(24):
            session = open_session(cluster.nodes)
            reads = [("ONCE", session, n, "AFTER", 0, "GET", "k") for n in range(1, 601)]
            self.assertEqual(client.pipeline(reads), [b"x" * 200] * len(reads))
        self.assertEqual(client.call("ONCE", open_session(cluster.nodes), 1, "INCR", "n"), 1)

    @quick
    @asan
    def test_an_ordered_read_has_the_work_limit(self):
        node = self.start_cluster(1, shards=1).leader_of()
        once = ("ONCE", open_session([node]))
        node.call("SET", "k", 1)
        node.call("PROJECT", "SET-LIMITS", "default", "WORK", 1000000)
        for prefix in ((), (*once, 1, "AFTER", 0)):
            with self.assertRaisesRegex(ReplyError, "max_work"):
                node.call(*prefix, "EXISTS", *range(200_000))
        self.assertEqual(node.call(*once, 2, "AFTER", 1, "EXISTS", *["k"] * 100), 100)

    @quick
    def test_a_retried_read_purges_no_key(self):
        """The checked server stops if a retry changes anything."""
        node = self.start_cluster(1, shards=1).leader_of()
        once = ("ONCE", open_session([node]))
        node.call("SET", "large", b"x" * 2_200_000)
        with node.client() as client:
            for n in range(1, 21):
                read = (*once, n, "AFTER", 0, "MGET", "large", "short")
                self.assertIsNone(client.call(*read)[1])
                client.call("SET", "short", 1, "PX", 2)
                time.sleep(0.003)  # The key expires, but the leader rarely purges it so soon.
                try:
                    self.assertIsNone(client.call(*read)[1])
                except ReplyError as error:
                    self.assertEqual(error.code, "FORGOTTEN")
                client.call("DEL", "short")

    @quick
    @sanitizer
    def test_attempts_at_the_same_time(self):
        """All nodes are given the same numbers at once: one of the attempts runs."""
        cluster = self.start_cluster(shards=1)
        session = open_session(cluster.nodes)
        numbers = list(range(1, 201))
        answers = []

        def send(node):
            with node.client() as client:
                answers.append(
                    client.pipeline([("ONCE", session, number, "INCR", "n") for number in numbers])
                )

        threads = [threading.Thread(target=send, args=(node,)) for node in cluster.nodes for _ in range(2)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        self.assertEqual(len(answers), len(threads))
        self.assertEqual(sorted(answers[0]), numbers)
        for others in answers:
            self.assertEqual(others, answers[0])
        self.assertEqual(cluster[1].call("GET", "n"), b"200")

    @quick
    def test_a_session_expires(self):
        cluster = self.start_cluster(shards=1)
        opened = time.monotonic()
        left = open_session(cluster.nodes, ttl_ms=1000)
        with cluster[1].client() as client:
            (used,) = client.pipeline([("ONCE", left, 1, "INCR", "n")])
        if used != 1:  # tests/conversations/once.txt checks the exact lifetime on simulated time.
            self.assertEqual(used.code, "NOSESSION")
            self.assertGreater(time.monotonic() - opened, 0.8, "the session expired early")
        kept = open_session(cluster.nodes, ttl_ms=5000)
        for number in range(1, 31):
            node = cluster[number % 3 + 1]
            self.assertEqual(node.call("ONCE", kept, number, "INCR", "m"), number)
            time.sleep(0.2)
        for node in cluster.nodes:
            self.assertEqual(self._error_of(node, "ONCE", left, 1, "INCR", "n"), "NOSESSION")
            self.assertEqual(node.call("ONCE", kept, 1, "INCR", "m"), 1)
        self.assertEqual(cluster[1].call("GET", "n"), b"1" if used == 1 else None)

    @quick
    def test_one_project_leaves_sessions_for_others(self):
        cluster = self.start_cluster(shards=1)
        wait_for(lambda: as_map(cluster[1].call("CLUSTER", "MEMBERS"))["level"] >= 2, "shares", 60)
        opened, refused = [], None
        with cluster[1].client("greedy") as client:
            while refused is None:
                replies = client.pipeline([("ONCE", "OPEN", "TTL", 86400000)] * 512)
                opened += [reply for reply in replies if isinstance(reply, bytes)]
                refused = next((reply for reply in replies if isinstance(reply, ReplyError)), None)
            self.assertEqual(refused.code, "BUSY")
            self.assertIn(f"greedy has {len(opened)} ONCE sessions", str(refused))
            for node in cluster.nodes:
                session = node.call("ONCE", "OPEN", project="other").decode()
                self.assertEqual(node.call("ONCE", session, 1, "SET", "k", "v", project="other"), "OK")
            client.pipeline([("ONCE", "CLOSE", session) for session in opened[:1000]])
            self.assertEqual(len(client.call("ONCE", "OPEN")), 32)

    @sanitizer
    def test_kill_five_leaders(self):
        self._kill_leaders(kills=5, clients=4)

    def test_kill_thirty_leaders(self):
        """8 clients, 30 leaders killed with everything restarted in between: as many INCRs as calls."""
        self._kill_leaders(kills=KILLS, clients=CLIENTS)

    def _kill_leaders(self, kills, clients):
        cluster = self.start_cluster(shards=1, heartbeat_ms=25, election_ms=250)
        names = [f"client-{number}" for number in range(clients)]
        writers = []
        for number, name in enumerate(names):
            nodes = cluster.nodes[number % 3 :] + cluster.nodes[: number % 3]
            if number % 4 == 3:
                writers.append(OnceTransaction(name, nodes, "n", "m", window=1 + number))
            else:
                writers.append(OnceWriter(name, nodes, "n", window=1 + number))
        started = time.monotonic()
        for writer in writers:
            writer.start()
        limit_s = 60 * Options.slowdown()
        for kill in range(kills):
            wait_for_answers(writers, 3, limit_s)
            if kill == kills // 2:
                for node in cluster.nodes:
                    node.kill()
                cluster.start()
                wait_for_answers(writers, 3, limit_s)
            victim = cluster.leader_of()
            victim.kill()
            wait_for_answers(writers, 3, limit_s)
            victim.start()
            cluster.wait_ready()
        for writer in writers:
            writer.stop(limit_s)
        calls = sum(writer.next_number - 1 for writer in writers)
        attempts = sum(writer.attempts for writer in writers)
        self.report(
            f"{calls} calls of {clients} clients in {attempts} attempts, {kills} leaders killed, "
            f"{time.monotonic() - started:.0f} s"
        )
        self.assertEqual([wrong for writer in writers for wrong in writer.wrong], [])
        answers = [answer for writer in writers for answer in writer.answers.values()]
        pairs = [answer for answer in answers if isinstance(answer, list)]
        numbers = [answer for answer in answers if not isinstance(answer, list)]
        counted = sorted(numbers + [first for first, _ in pairs])
        self.assertEqual(counted, list(range(1, calls + 1)))
        self.assertEqual(sorted(second for _, second in pairs), list(range(1, len(pairs) + 1)))
        self.assertGreater(attempts, calls)
        for node in cluster.nodes:
            self.assertEqual(int(node.call("GET", "n")), calls)
            self.assertEqual(int(node.call("GET", "m")), len(pairs))

    @quick
    @sanitizer
    def test_all_nodes_restart(self):
        cluster = self.start_cluster(shards=1)
        session = open_session(cluster.nodes)
        value = "v" * 3000
        for number in range(1, 300):
            cluster[1 + number % 3].call("ONCE", session, number, "INCR", "n")
        cluster[1].call("ONCE", session, 300, "SET", "k", value)
        cluster[1].call("ONCE", session, 301, "GETDEL", "k")
        for stop in ("kill", "stop"):
            for node in cluster.nodes:
                getattr(node, stop)()
            cluster.start()
            for node in cluster.nodes:
                with node.client() as client:
                    replies = client.pipeline([("ONCE", session, i, "INCR", "n") for i in range(1, 300)])
                self.assertEqual(replies, list(range(1, 300)))
                self.assertEqual(node.call("ONCE", session, 301, "GETDEL", "k"), value.encode())
        self.assertEqual(cluster[1].call("GET", "n"), b"299")

    @sanitizer
    def test_a_leader_by_snapshot_remembers(self):
        """A follower that got the sessions by snapshot only comes to lead, and answers retries."""
        cluster = self.start_cluster(
            shards=1,
            segment_size="1MiB",
            snapshot_log_bytes="256KiB",
            trailing_entries=16,
        )
        follower = cluster.others(cluster.leader_of())[0]
        cluster.wait_caught_up()
        follower.kill()
        session = open_session(cluster.running())
        value = "v" * 3000
        node = cluster.running()[0]
        for number in range(1, 300):
            node.call("ONCE", session, number, "INCR", "n")
        node.call("ONCE", session, 300, "SET", "k", value)
        node.call("ONCE", session, 301, "GETDEL", "k")
        fill(cluster.leader_of(), "default", 12 / 1024)
        follower.start()
        cluster.wait_ready()
        cluster.wait_caught_up()
        self.assertIn("snapshot installed", follower.log())
        self._make_leader(cluster, follower)
        with follower.client() as client:
            replies = client.pipeline([("ONCE", session, i, "INCR", "n") for i in range(1, 300)])
        self.assertEqual(replies, list(range(1, 300)))
        self.assertEqual(follower.call("ONCE", session, 301, "GETDEL", "k"), value.encode())
        self.assertEqual(follower.call("ONCE", session, 302, "INCR", "n"), 300)
        self.assertEqual(cluster.leader_of(), follower)

    def _make_leader(self, cluster, node):
        cluster.leader_of().call("CLUSTER", "TRANSFER", 0, node.id)
        wait_for(lambda: cluster.leader_of() == node, f"{node} to lead")
