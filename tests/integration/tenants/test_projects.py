"""Projects, tokens and quotas on three nodes, with authentication off and required."""

import contextlib
import os
import secrets
import statistics
import threading
import time

from harness.case import ClusterTest, asan, big, gate_asan, quick, sanitizer
from harness.cluster import Options, Stopwatch
from harness.fixtures.projects import info_of, list_projects, token_id
from harness.flood import Flood, quantile
from harness.resp import Client, ConnectionLost, ReplyError, encode, project_in_shard, shard_of
from harness.wait import wait_for


class ProjectTest(ClusterTest):
    def start_with_auth(self, **settings):
        """A cluster whose clients must authenticate, and an administrator at each node."""
        cluster = self.make_cluster(**settings)
        cluster.require_authentication()
        cluster.start()
        return cluster, [self.connect(node, "admin", cluster.admin_secret) for node in cluster.nodes]

    def connect(self, node, user=None, secret=None):
        client = Client(node.port)
        self.addCleanup(client.close)
        if user is not None:
            self.assertEqual(client.call("AUTH", user, secret), "OK")
        return client

    def assert_refused(self, code, client, *command):
        with self.assertRaises(ReplyError) as caught:
            client.call(*command)
        self.assertEqual(caught.exception.code, code, caught.exception.text)
        return caught.exception.text

    # --- open mode -----------------------------------------------------------------------------

    @asan
    def test_the_list_walks_through_all_shards(self):
        cluster = self.start_cluster()
        client = self.connect(cluster[1])
        names = [f"project-{i}" for i in range(100)]
        client.pipeline([("PROJECT", "CREATE", name) for name in names])
        for count in (1, 7, 100, 1000):
            found = list_projects(self.connect(cluster[2]), count)
            self.assertEqual(sorted(found), sorted(name.encode() for name in names))
        # Those that stay are found although others come and go.
        walker, cursor, found = self.connect(cluster[3]), b"0", []
        for step in range(1000):
            cursor, page = walker.call("PROJECT", "LIST", "CURSOR", cursor, "COUNT", 3)
            found += page
            if cursor == b"0":
                break
            client.call("PROJECT", "DELETE", f"project-{2 * step + 1}")
            client.call("PROJECT", "CREATE", f"new-{step}")
        for name in names[::2]:
            self.assertEqual(found.count(name.encode()), 1, name)

    @sanitizer
    def test_a_quota_is_exact_through_all_nodes_at_once(self):
        cluster = self.start_cluster()
        client = self.connect(cluster[1])
        size = len("k-00000") + 93
        client.call("PROJECT", "CREATE", "p", "QUOTA", 250 * size + 7)
        outcomes = []

        def write(node, numbers):
            with node.client("p") as writer:
                commands = [("SET", f"k-{i:05}", "x" * 93) for i in numbers]
                for at in range(0, len(commands), 20):
                    outcomes.extend(writer.pipeline(commands[at : at + 20]))

        threads = [
            threading.Thread(target=write, args=(node, range(100000 // 1000 * node.id, 100000 // 1000 * (node.id + 1))))
            for node in cluster.nodes
        ]
        # Three times a hundred keys for room of 250.
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        stored = [reply for reply in outcomes if reply == "OK"]
        refused = [reply for reply in outcomes if isinstance(reply, ReplyError)]
        self.assertEqual(len(stored), 250)
        self.assertEqual(len(refused), 50)
        message = f"QUOTA project p: {251 * size} of {250 * size + 7} bytes"
        message += " of the storage quota would be used; delete keys or raise the quota with PROJECT SET-QUOTA"
        self.assertEqual({reply.text for reply in refused}, {message})
        self.assertEqual(info_of(self.connect(cluster[2]), "p")["used_bytes"], 250 * size)
        client.call("AUTH", "p", "x")
        self.assertEqual(client.call("SET", "seven", "ab"), "OK")
        self.assert_refused("QUOTA", client, "SET", "s", "")
        self.assertEqual(info_of(self.connect(cluster[3]), "p")["used_percent"], b"100.00")
        # Lowered below what is used, only growth is refused; what goes makes room.
        client.call("PROJECT", "SET-QUOTA", "p", 10)
        self.assertEqual(client.call("SET", "seven", "cd"), "OK")
        self.assertEqual(client.call("SET", "seven", "c"), "OK")
        self.assert_refused("QUOTA", client, "APPEND", "seven", "d")
        client.call("FLUSHDB")
        self.assertEqual(client.call("SET", "seven", "abcde"), "OK")
        self.assert_refused("QUOTA", client, "SET", "seven", "abcdef")

    def test_deleting_many_keys_is_quick(self):
        keys = 1000000 if Options.big else 200000
        cluster = self.start_cluster(shards=1)
        client = self.connect(cluster[1])
        client.call("AUTH", "big", "x")
        for first in range(0, keys, 1000):
            client.call("MSET", *[word for i in range(first, first + 1000) for word in (f"key-{i:08}", "value")])
        self.assertEqual(info_of(client, "big")["keys"], keys)
        watch = Stopwatch()
        self.assertEqual(client.call("PROJECT", "DELETE", "big"), 1)
        self.report(f"deleted a project of {keys} keys in {watch.seconds() * 1000:.1f} ms")
        if Options.big:
            self.assertLess(watch.seconds(), 2 * Options.slowdown())
        self.assertEqual(client.call("DBSIZE"), 0)
        # Its rows go in the background, on every node.
        for node in cluster.nodes:
            wait_for(lambda n=node: _row_bytes(n) < 1 << 20, f"{node} to reclaim", 120 * Options.slowdown(), 0.5)
        self.report(f"all rows reclaimed after {watch.seconds():.1f} s")
        self.assertEqual(client.call("SET", "key-00000001", "new"), "OK")
        self.assertEqual(info_of(client, "big")["keys"], 1)

    # --- authentication required ----------------------------------------------------------------

    @quick
    @asan
    def test_secrets_are_told_nowhere(self):
        cluster, admins = self.start_with_auth()
        token = self.connect(cluster[2], "service", cluster.service_secret).call("PROJECT", "CREATE", "p", "TOKEN", "READWRITE")
        for node, admin in zip(cluster.nodes, admins):
            self.assertEqual(self.connect(node, "p", token).call("SET", "k", "v"), "OK")
            self.assert_refused("WRONGPASS", Client(node.port), "AUTH", token, "p")
            told = node.log().encode() + admin.call("CLIENT", "LIST")
            for secret in (cluster.admin_secret.encode(), cluster.service_secret.encode(), token[21:]):
                self.assertNotIn(secret, told)

    @quick
    def test_redis_cli_by_url(self):
        cluster, admins = self.start_with_auth()
        token = admins[0].call("PROJECT", "CREATE", "web shop", "TOKEN", "READWRITE").decode()
        for node in cluster.nodes:
            url = f"redis://web%20shop:{token}@127.0.0.1:{node.port}"
            self.assertEqual(node.cli("SET", "k", node.id, options=("-u", url, "--no-auth-warning")), "OK")
            options = ("-3", "--user", "web shop", "--pass", token, "--no-auth-warning")
            self.assertEqual(node.cli("GET", "k", options=options), str(node.id))
            wrong = ("--user", "web shop", "--pass", token[:-1] + "x", "--no-auth-warning")
            self.assertIn("WRONGPASS", node.cli("GET", "k", options=wrong))

    @gate_asan
    @sanitizer
    def test_a_revoked_token_is_refused_at_once_everywhere(self):
        cluster, admins = self.start_with_auth()
        for end in ("revoke", "delete", "expire"):
            with self.subTest(end=end):
                self._check_end(cluster, admins, end)

    def _use_new_token(self, admin, end, use):
        """Returns a new token of project p and the result of use(token)."""
        expires = ("EXPIRES", 10000) if end == "expire" else ()
        token = admin.call("PROJECT", "TOKEN", "ADD", "p", "READWRITE", *expires)
        return token, use(token)

    def _check_end(self, cluster, admins, end):
        def write(token):
            clients = [self.connect(node, "p", token) for node in cluster.nodes]
            clients += [self.connect(node, "p", token) for node in cluster.nodes]
            for client in clients[3:]:
                client.call("CONSISTENCY", "SESSION")
            for client in clients:
                self.assertEqual(client.call("SET", "k", "v"), "OK")
            return clients

        admins[0].call("PROJECT", "CREATE", "p")
        token, clients = self._use_new_token(admins[0], end, write)
        if end == "revoke":
            self.assertEqual(admins[1].call("PROJECT", "TOKEN", "REVOKE", "p", token_id(token)), 1)
        elif end == "delete":
            self.assertEqual(admins[1].call("PROJECT", "DELETE", "p"), 1)
        else:
            # Nothing else moves the shard's clock meanwhile.
            wait_for(lambda: admins[0].call("PROJECT", "TOKEN", "LIST", "p") == [], "the token to expire", 20)
        for client in clients[:3]:
            replies = client.pipeline([("SET", "k", "w"), ("GET", "k"), ("DEL", "k"), ("MULTI",), ("SET", "k", "x"), ("EXEC",)])
            codes = [reply.code if isinstance(reply, ReplyError) else reply for reply in replies]
            self.assertEqual(codes[:3], ["NOAUTH"] * 3)
            self.assertEqual(codes[-1], "NOAUTH")
        for client in clients[3:]:
            self.assert_refused("NOAUTH", client, "SET", "k", "w")
        for node in cluster.nodes:
            with Client(node.port) as unknown:
                self.assert_refused("WRONGPASS", unknown, "AUTH", "p", token)
        if end != "delete":
            self.assertEqual(admins[2].call("PROJECT", "USE", "p"), "OK")
            self.assertEqual(admins[2].call("GET", "k"), b"v")
            self.assertEqual(admins[2].call("PROJECT", "DELETE", "p"), 1)

    def test_pipelines_under_way_end_with_the_token(self):
        """Writes that race with the revocation: a prefix is carried out, and nothing behind it."""
        cluster, admins = self.start_with_auth()
        for node in cluster.nodes:
            name = f"race-{node.id}"
            token = admins[0].call("PROJECT", "CREATE", name, "TOKEN", "READWRITE")
            client = self.connect(node, name, token)
            count = 3000
            client.send_raw(b"".join(b"*2\r\n$4\r\nINCR\r\n$1\r\nn\r\n" for _ in range(count)))
            revoked = admins[1].call("PROJECT", "TOKEN", "REVOKE", name, token_id(token))
            self.assertEqual(revoked, 1)
            replies = [client.read(raise_errors=False) for _ in range(count)]
            done = sum(isinstance(reply, int) for reply in replies)
            self.assertEqual(replies[:done], list(range(1, done + 1)))
            self.assertEqual({reply.code for reply in replies[done:]} - {"NOAUTH"}, set())
            admins[0].call("PROJECT", "USE", name)
            self.assertEqual(admins[0].call("GET", "n"), str(done).encode() if done else None)
            self.report(f"node {node.id}: {done} of {count} writes came before the revocation")

    @gate_asan
    @sanitizer
    def test_subscriptions_end_with_the_token(self):
        cluster, admins = self.start_with_auth()
        for end in ("revoke", "delete", "expire"):
            with self.subTest(end=end):
                self._check_subscriptions(cluster, admins, end)

    def _check_subscriptions(self, cluster, admins, end):
        def subscribe(secret):
            clients = []
            for node in cluster.nodes:
                subscriber = self.connect(node, "p", secret)
                self.assertEqual(subscriber.call("SUBSCRIBE", "__keyspace@0__:k")[2], 1)
                watcher = self.connect(node, "p", secret)
                self.assertEqual(watcher.call("WATCHKEYS", "k")[:2], [b"watchkeys", b"k"])
                clients += [subscriber, watcher]
            return clients

        admins[0].call("PROJECT", "CREATE", "p")
        kept = admins[0].call("PROJECT", "TOKEN", "ADD", "p", "READONLY")
        admins[0].call("PROJECT", "USE", "p")
        staying = subscribe(kept)
        token, (ending, idle) = self._use_new_token(
            admins[0], end, lambda token: (subscribe(token), self.connect(cluster[2], "p", token))
        )
        if end == "revoke":
            admins[1].call("PROJECT", "TOKEN", "REVOKE", "p", token_id(token))
        elif end == "delete":
            admins[1].call("PROJECT", "DELETE", "p")
            ending, staying = ending + staying, []
        for client in ending:
            # Nothing more than progress and what the deletion cleared, and then the end.
            self.assertNotIn(b"set", client.read_rest())
        # One that was not subscribed is still there, and is refused.
        for command in (("SUBSCRIBE", "x"), ("PSUBSCRIBE", "*"), ("WATCHKEYS", "")):
            self.assert_refused("NOAUTH", idle, *command)
        self.assertEqual(idle.call("PING"), "PONG")
        if end == "delete":
            return
        self.assertEqual(admins[0].call("SET", "k", "v"), "OK")
        for client in staying:
            wait_for(lambda c=client: _is_set(c.read()), "the event of a SET", 20)
        admins[0].call("PROJECT", "DELETE", "p")

    def test_tokens_survive_restarts_and_failover(self):
        cluster, admins = self.start_with_auth()
        token = admins[0].call("PROJECT", "CREATE", "p", "QUOTA", 123, "TOKEN", "READWRITE")
        gone = admins[0].call("PROJECT", "TOKEN", "ADD", "p", "READWRITE")
        admins[0].call("PROJECT", "TOKEN", "REVOKE", "p", token_id(gone))
        for node in cluster.nodes:
            node.kill()
            node.start()
            client = wait_for(lambda n=node: _try_auth(n, "p", token), "the token to be accepted", 30)
            self.addCleanup(client.close)
            wait_for(lambda c=client: c.call("SET", "k", "v") == "OK", "a write", 30)
            self.assertEqual(info_of(client)["quota_bytes"], 123)
            with Client(node.port) as unknown:
                self.assert_refused("WRONGPASS", unknown, "AUTH", "p", gone)

    def test_refusals_take_the_same_time(self):
        """Printed, since times on a busy machine prove nothing."""
        cluster, admins = self.start_with_auth(login_failures=0)
        token = admins[0].call("PROJECT", "CREATE", "known", "TOKEN", "READWRITE")
        wrong = token[:-1] + (b"A" if token[-1:] != b"A" else b"B")
        strange = b"ikv_" + secrets.token_hex(8).encode() + token[20:]
        same = next(f"n-{i}" for i in range(1000) if shard_of(f"n-{i}", 8) == shard_of("known", 8))
        leader = self._leader(cluster, admins, "known")
        cases = {
            "wrong secret": ("known", wrong), "unknown token": ("known", strange),
            "unknown project": (same, token), "not a token": ("known", "nonsense"),
        }
        client = self.connect(leader)
        times, texts = {name: [] for name in cases}, set()
        for _ in range(400):
            for name, (project, secret) in cases.items():
                started = time.perf_counter()
                texts.add(self.assert_refused("WRONGPASS", client, "AUTH", project, secret))
                times[name].append(time.perf_counter() - started)
        self.assertEqual(len(texts), 1)
        for name, values in times.items():
            self.report(f"{name}: median {statistics.median(values) * 1e6:.0f} us")

    def _leader(self, cluster, admins, project):
        leader = info_of(admins[0], project)["leader"]
        return cluster[leader]

    # --- fairness and size ----------------------------------------------------------------------

    @big
    def test_a_flooded_shard_leaves_others_alone(self):
        """50 connections send 200 writes each at a time into one shard, beside a client of another. How
        long that waits depends on the machine and what else runs there; how many of the flood's writes
        are answered meanwhile tells what the node serves first."""
        cluster = self.start_cluster()
        quiet = project_in_shard(1, 8)
        node = cluster.leader_of(quiet)
        connections, depth = 50, 200
        requests = b"".join(encode("SET", f"k-{i}", "x" * 100) for i in range(depth))
        # One whose leader and state machine thread are others', and one on the same thread.
        for busy in (project_in_shard(4, 8), project_in_shard(5, 8)):
            flood = Flood(node.port, busy, connections, requests)
            for command in (("GET", "k"), ("SET", "k", "v")):
                before, _ = self._waits(node, quiet, command, flood)
                started = flood.replies()
                with flood.running():
                    wait_for(lambda s=started: flood.replies() > s + connections * depth, "the flood", 60)
                    during, passed = self._waits(node, quiet, command, flood)
                times = [f"p{q * 100:.0f} {quantile(before, q) * 1e3:.2f} -> {quantile(during, q) * 1e3:.2f} ms"
                         for q in (0.5, 0.9, 0.99)]
                self.report(f"shard {shard_of(busy, 8)} flooded, {command[0]} in shard 1: {', '.join(times)}; meanwhile "
                            f"{quantile(passed, 0.5)}, p90 {quantile(passed, 0.9)}, p99 {quantile(passed, 0.99)} writes")
                # Never behind all that the flood has under way, and mostly behind a small part.
                self.assertLessEqual(quantile(passed, 0.5), connections * depth // 8)
                self.assertLessEqual(quantile(passed, 0.9), connections * depth)

    def _waits(self, node, project, command, flood):
        """Of requests one after another: seconds, and what was answered to the flood meanwhile."""
        seconds, passed = [], []
        with node.client(project) as client:
            client.call("SET", "k", "v")
            for _ in range(200):
                others, started = flood.replies(), time.perf_counter()
                client.call(*command)
                seconds.append(time.perf_counter() - started)
                passed.append(flood.replies() - others)
        return seconds, passed

    @big
    def test_a_hundred_thousand_projects(self):
        cluster = self.start_cluster()
        empty = [node.rss_mib() for node in cluster.nodes]
        client = self.connect(cluster[1])
        watch = Stopwatch()
        for first in range(0, 100000, 1000):
            names = [f"4be0643f-1d98-573b-97cd-{i:012x}" for i in range(first, first + 1000)]
            replies = client.pipeline([("PROJECT", "CREATE", name) for name in names])
            self.assertEqual(set(replies), {"OK"})
        self.report(f"100000 projects created in {watch.seconds():.1f} s")
        cluster.wait_caught_up()
        full = [node.rss_mib() for node in cluster.nodes]
        self.report(f"memory per node: {max(empty):.0f} MiB empty, {max(full):.0f} MiB with them")
        self.assertLess(max(full), 200)
        few = self._lookup_time(cluster[1], range(100))
        many = self._lookup_time(cluster[1], range(0, 100000, 997))
        self.report(f"AUTH and GET in one of 100 projects {few * 1e6:.0f} us, of 100000 {many * 1e6:.0f} us")
        for node in cluster.nodes:
            node.stop()
        cluster.start(120)
        cluster.wait_caught_up()
        again = [node.rss_mib() for node in cluster.nodes]
        self.report(f"memory per node after a restart: {max(again):.0f} MiB")
        self.assertEqual(len(list_projects(self.connect(cluster[2]), 1000)), 100000)

    def _lookup_time(self, node, numbers):
        values = []
        with Client(node.port) as client:
            for number in list(numbers) * 3:
                started = time.perf_counter()
                client.pipeline([("AUTH", f"4be0643f-1d98-573b-97cd-{number:012x}", "x"), ("GET", "k")])
                values.append(time.perf_counter() - started)
        return statistics.median(values)


def _is_set(push):
    return b"set" in push


def _try_auth(node, project, token):
    try:
        return Client(node.port, credentials=(project, token))
    except (ReplyError, ConnectionLost):
        return None


def _row_bytes(node):
    """What the rows of the node's only shard take on its disk."""
    total = 0
    for item in os.scandir(node.data):
        if "-rows-" in item.name:
            with contextlib.suppress(FileNotFoundError):  # merged meanwhile
                total += item.stat().st_size
    return total
