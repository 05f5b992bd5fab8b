"""A quiet project sees no error while a loud one exhausts a limit. The `tenants` stage of
scripts/soak covers each limit over each protocol, through a leader and a follower."""

import base64
import contextlib
import json
import re
import select
import socket
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor, wait

from harness.case import ClusterTest, asan, big, sanitizer
from harness.cli import invoke_kv
from harness.cluster import Options
from harness.fixtures.api import Api
from harness.fixtures.rest import OK, Rest
from harness.resp import ReplyError, encode
from harness.wait import wait_for

MIB = 1 << 20
PROTOCOLS = ("resp", "rest", "api")
SETTINGS = {
    "shards": 1,
    "max_memory": "256MiB",
    "max_value": "8MiB",
    "log_cache": "8MiB",
    "shard_cache": "8MiB",
}
LARGE = b"v" * 8 * MIB
API_ROUTES = {
    "GET": "GET /api/v1/value?key={}",
    "SET": "PUT /api/v1/value?key={}",
    "SUBSCRIBE": "GET /api/v1/changes?prefix={}",
    "FLUSHDB": "DELETE /api/v1/keys?match={}",
    "EXPORT": "GET /api/v1/export?prefix={}",
}


class Tenants(ClusterTest):
    def start(self, n=1, **settings):
        cluster = self.make_cluster(n, **{**SETTINGS, **settings})
        cluster.require_authentication()
        self.cluster = cluster.start()
        self.node = cluster.leader_of()
        self.admin = {node.id: self.enterContext(node.client()) for node in cluster.nodes}
        self.sockets = []
        self.addCleanup(self.hang_up)
        self.quiet, self.loud = self.create("quiet"), self.create("loud")

    def create(self, name):
        return name, self.node.call("PROJECT", "CREATE", name, "TOKEN", "READWRITE").decode()

    def store_large(self):
        self.node.call("SET", "large", LARGE, credentials=self.loud)

    def figure(self, name):
        return int(re.search(rf"\n{name}:(\d+)", self.admin[self.node.id].call("INFO").decode())[1])

    def hang_up(self):
        while self.sockets:
            self.sockets.pop().close()

    def send(self, protocol, command, key, value=b"", connections=1, times=1, withheld=0):
        """Sends a request of the loud project, except for its last bytes, and reads nothing."""
        login = ":".join(self.loud)
        if protocol == "resp":
            data = (
                encode("AUTH", *self.loud)
                + encode(command, key, *([value] if value else [])) * times
            )
        else:
            line, authorization = f"POST /{command}/{key}", f"Bearer {login}"
            if protocol == "api":
                line, authorization = (
                    API_ROUTES[command].format(key),
                    "Basic " + base64.b64encode(login.encode()).decode(),
                )
            head = f"{line} HTTP/1.1\r\nHost: localhost\r\n"
            head += f"X-Invoke-KV: 1\r\nAuthorization: {authorization}\r\n"
            data = (f"{head}Content-Length: {len(value)}\r\n\r\n".encode() + value) * times
        for _ in range(connections):
            client = socket.socket()
            self.sockets.append(client)
            client.settimeout(30)
            client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 32768)
            client.connect(
                ("127.0.0.1", self.node.port if protocol == "resp" else self.node.http_port)
            )
            with contextlib.suppress(ConnectionError):  # A refusal may close the connection.
                client.sendall(memoryview(data)[: len(data) - withheld])

    def await_refusal(self, text):
        received = dict.fromkeys(self.sockets, b"")

        def is_refused():
            for client in select.select(self.sockets, [], [], 0)[0]:
                with contextlib.suppress(ConnectionError):
                    received[client] = received[client][-1000:] + client.recv(MIB)
            return any(re.search(text, data) for data in received.values())

        wait_for(is_refused, f"the refusal {text}")

    def stall(self, protocol, command, connections=40, key="large", **options):
        before = self.figure("limit_reached_output")
        self.send(protocol, command, key, connections=connections, **options)
        wait_for(
            lambda: self.figure("limit_reached_output") >= before + connections // 2,
            "the limit on replies",
        )

    def stall_scripts(self, protocol, connections):
        script = "return(redis.call('get','large'))"
        self.stall(protocol, "EVAL", connections, key=script, value=b"0")

    def await_reply(self):
        """Waits until the newest connection has received more than the reply to AUTH."""
        last = self.sockets[-1]
        last.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, 20)
        self.assertEqual(len(last.recv(20, socket.MSG_PEEK)), 20)

    def check_quiet(self):
        value = b"q" * 100_000
        with self.node.client(credentials=self.quiet) as client:
            self.assertEqual(client.pipeline([("SET", "k", value), ("GET", "k")]), ["OK", value])
        rest = Rest(self, self.node, ":".join(self.quiet))
        self.assertEqual(rest("/set/k", value), (200, OK))
        rest.connection.close()
        self.assertEqual(
            Api(self.node, login=self.quiet).raw("GET", "/api/v1/value?key=k")[::2], (200, value)
        )

    def await_release(self):
        self.hang_up()
        wait_for(
            lambda: self.figure("connected_clients") <= 2
            and self.figure("operations_under_way") == 0,
            "the loud project's requests to end",
            60 * Options.slowdown(),
        )


class ReplyMemoryTest(Tenants):
    def test_slow_downloads(self):
        self.start()
        self.store_large()
        for protocol in PROTOCOLS:
            self.stall(protocol, "GET", 16)
            self.check_quiet()
            self.assertLess(self.figure("reply_bytes"), 40 * MIB)
            with self.node.client(credentials=self.loud) as client:
                self.assertEqual(client.pipeline([("SET", "k", 1), ("GET", "k")]), ["OK", b"1"])
        self.await_release()

    def test_a_burst_of_writes_with_large_results(self):
        self.start()
        self.store_large()
        for protocol in ("rest", "resp"):
            self.stall(protocol, "GETEX", 43, value=b"PERSIST")
            self.check_quiet()
            self.assertLess(self.figure("reply_bytes"), 49 * MIB)
            self.await_release()

    @sanitizer
    def test_unread_results_of_scripts_make_later_scripts_wait(self):
        self.start(max_memory=0, max_memory_inflight="1MiB")
        self.store_large()
        self.stall_scripts("rest", 12)
        self.check_quiet()
        self.assertLess(self.figure("reply_bytes"), 65 * MIB)
        self.await_release()

    def test_postponed_scripts_are_not_run_many_times(self):
        self.start(max_memory=0)
        self.node.call("SET", "large", b"v" * 3 * MIB, credentials=self.loud)
        script = "return {redis.call('incr', 'n'), redis.call('get', 'large')}"
        scripts = 20
        quiet = self.enterContext(self.node.client(credentials=self.quiet))
        loud = [
            self.enterContext(self.node.client(credentials=self.loud, timeout_s=60))
            for _ in range(scripts)
        ]
        with ThreadPoolExecutor(scripts) as pool:
            calls = [pool.submit(client.call, "EVAL", script, 0) for client in loud]
            # While the shard is shared, a grant of credit covers only one of these replies.
            while wait(calls, timeout=0.02).not_done:
                quiet.call("INCR", "n")
        self.assertEqual(sorted(call.result()[0] for call in calls), list(range(1, scripts + 1)))
        resent = self.figure("requests_resent_total")
        self.assertGreater(resent, 0)
        self.assertLessEqual(resent, 3 * scripts)

    @asan
    def test_a_read_that_waited_keeps_its_place(self):
        self.start(2, max_memory=0, max_memory_inflight="1MiB")
        self.store_large()
        for self.node in self.cluster.nodes:
            self.send("resp", "GET", "large")
            wait_for(lambda: self.figure("reply_bytes") >= len(LARGE), "the download to stall")
            with self.node.client(credentials=self.loud) as client:
                client.send_raw(
                    b"SET n 1\r\nGET large\r\nGET n\r\nECHO e\r\n"
                    b"MGET n large\r\nINCR n\r\nGET n\r\n"
                )
                wait_for(lambda: self.figure("limit_reached_output"), "the read to wait")
                self.node.call("SET", "n", 5, credentials=self.loud)
                self.hang_up()
                replies = [client.read() for _ in range(7)]
                self.assertTrue(replies == ["OK", LARGE, b"5", b"e", [b"5", LARGE], 6, b"6"])

    def test_slow_uploads_leave_requests_for_others(self):
        self.start(http_max_connections=64)
        self.send("rest", "SET", "k", b"value", connections=62, withheld=1)
        self.await_refusal(b"fair share of concurrent requests")
        self.check_quiet()


class BurstTest(Tenants):
    def test_a_small_read_overtakes_large_ones(self):
        self.start(2, request_timeout_ms="60s", election_ms=4000)
        self.store_large()
        loud = [self.enterContext(self.node.client(credentials=self.loud)) for _ in range(40)]
        quiet = self.enterContext(self.node.client())
        quiet.call("PROJECT", "USE", "quiet")
        follower = self.cluster.others(self.node)[0]
        follower.pause()  # Reads queue up without a quorum.
        try:
            for client in loud:
                client.send("GET", "large")
            wait_for(lambda: self.figure("operations_under_way") == 40, "the large reads")
            # DEL waits for GET, so INFO shows how many large results preceded that read.
            quiet.send_raw(b"GET k\r\nDEL k\r\nINFO\r\n")
            wait_for(lambda: self.figure("operations_under_way") == 41, "the small read")
        finally:
            follower.resume()
        self.assertEqual((quiet.read(), quiet.read()), (None, 0))
        self.assertLess(int(re.search(rb"limit_reached_output:(\d+)", quiet.read())[1]), 30)

    def test_an_oversized_request_leaves_room(self):
        self.start(2, max_memory_inflight="1MiB", request_timeout_ms="60s")
        loud = self.enterContext(self.node.client(credentials=self.loud))
        quiet = self.enterContext(self.node.client(credentials=self.quiet))
        follower = self.cluster.others(self.node)[0]
        follower.pause()  # Writes stay in flight without a quorum.
        try:
            loud.send("SET", "k", LARGE[: 2 * MIB])
            wait_for(lambda: self.figure("inflight_bytes") > MIB, "the large write to start")
            quiet.send("SET", "k", "v")
            wait_for(lambda: self.figure("operations_under_way") == 2, "the small write to start")
        finally:
            follower.resume()
        self.assertEqual((loud.read(), quiet.read()), ("OK", "OK"))

    @asan
    def test_watches_that_start_together_leave_room(self):
        self.start(2, max_memory_inflight="1MiB")
        clients = [self.enterContext(self.node.client(credentials=self.loud)) for _ in range(60)]
        follower = self.cluster.others(self.node)[0]
        follower.pause()  # The leader cannot check tokens without it.
        try:
            for client in clients:
                client.send("WATCHKEYS", "p" * 15000)
                self.admin[self.node.id].call("PING")
        finally:
            follower.resume()
        with self.assertRaisesRegex(ReplyError, "the subscriptions of project"):
            for client in clients:
                client.read()
        for command in ("WATCHKEYS", "SUBSCRIBE"):
            self.assertEqual(self.node.call(command, "c", credentials=self.quiet)[1], b"c")


class RetryTest(Tenants):
    def retry(self, attempt):
        """Returns the result of an attempt that may be refused once, with a delay."""
        result = attempt()
        if delay := re.search(r"try again in (\d+) ms", str(result)):
            time.sleep(int(delay[1]) / 1000)
            result = attempt()
        return result

    def test_transactions_under_a_rate_limit(self):
        self.start(requests_per_second=5)
        client = self.enterContext(self.node.client(credentials=self.loud))
        for total in (50, 100):
            replies = self.retry(
                lambda: client.pipeline([("MULTI",), *[("INCR", "n")] * 50, ("EXEC",)])
            )
            self.assertNotIsInstance(replies[-1], ReplyError)
            self.assertEqual(replies[-1][-1], total)
        rest = Rest(self, self.node, ":".join(self.loud))
        self.assertEqual(
            self.retry(lambda: rest("/multi-exec", [["INCR", "n"]] * 50))[1][-1], {"result": 150}
        )

    def test_api_requests_under_a_rate_limit(self):
        self.start(requests_per_second=1)
        api = Api(self.node, login=self.loud)
        keys = {f"k{i}": "v" for i in range(2500)}
        for strategy in ("merge", "replace"):
            status, answer = self.retry(
                lambda strategy=strategy: api("POST", "import", keys, strategy=strategy)
            )
            self.assertEqual((status, answer.get("keys")), (200, 2500), answer)
        self.assertEqual(
            len(json.loads(self.retry(lambda: api.raw("GET", "/api/v1/export?format=object")[2]))),
            2500,
        )

    def test_the_command_line_imports_under_a_rate_limit(self):
        cluster = self.start_cluster(1, shards=1, requests_per_second=100)
        with tempfile.NamedTemporaryFile("w", suffix=".json") as file:
            json.dump({f"k{i}": "v" for i in range(1500)}, file)
            file.flush()
            code, _, errors = invoke_kv(cluster.nodes, "import", "-p", "p", file.name)
        self.assertEqual(code, 0, errors)
        client = self.enterContext(cluster[1].client("p"))
        self.assertEqual(self.retry(lambda: client.pipeline([("DBSIZE",)])), [1500])

    def test_a_request_larger_than_the_memory_for_requests(self):
        self.start(max_memory_inflight="1MiB")
        with self.node.client(credentials=self.loud) as client:
            self.assertEqual(client.call("SET", "k", LARGE), "OK")
            self.assertEqual(
                client.pipeline([("MULTI",), ("SET", "k", LARGE), ("EXEC",)])[-1], ["OK"]
            )


class EachLimitTest(Tenants):
    def exhaust(self, action, protocols=PROTOCOLS):
        """Runs action(protocol), which must reach a limit, while the quiet project works."""
        leader = self.cluster.leader_of()
        for self.node in (leader, self.cluster.others(leader)[0]):
            for protocol in protocols:
                with self.subTest(protocol=protocol, is_leader=self.node is leader):
                    stop, errors = threading.Event(), []
                    thread = threading.Thread(target=self.keep_checking, args=(stop, errors))
                    thread.start()
                    try:
                        action(protocol)
                        self.check_quiet()
                    finally:
                        stop.set()
                        thread.join()
                        self.await_release()
                    self.assertEqual(errors, [])

    def keep_checking(self, stop, errors):
        while not stop.wait(0.1):
            try:
                self.check_quiet()
            except Exception as error:  # The test's own thread reports it.
                errors.append(repr(error)[:400])

    def provoke(self, refusal, *request, protocols=PROTOCOLS, **options):
        def action(protocol):
            self.send(protocol, *request, **options)
            self.await_refusal(refusal)

        self.exhaust(action, protocols)

    @big
    def test_replies_of_reads(self):
        self.start(3)
        self.store_large()
        self.exhaust(lambda protocol: self.stall(protocol, "GET", times=4))
        self.exhaust(lambda protocol: self.stall(protocol, "EXPORT"), ["api"])

    @big
    def test_replies_of_writes(self):
        self.start(3)
        self.store_large()
        self.exhaust(
            lambda protocol: self.stall(protocol, "GETEX", 43, value=b"PERSIST", times=4),
            ["resp", "rest"],
        )

    @big
    def test_replies_of_writes_that_suddenly_grow(self):
        self.start(3, max_memory="1GiB", max_memory_inflight="64MiB")
        self.store_large()

        def action(protocol):
            with self.node.client(credentials=self.loud) as client:
                client.pipeline([("GETDEL", "missing")] * 1000)  # Small results come first.
            # With fewer connections, max_output would stop them below the project's limit.
            self.stall(protocol, "GETEX", 6, value=b"PERSIST", times=60)

        self.exhaust(action, ["resp"])

    @big
    def test_replies_of_scripts(self):
        self.start(3, max_memory="512MiB")
        self.store_large()
        self.exhaust(lambda protocol: self.stall_scripts(protocol, 40), ["resp", "rest"])

    @big
    def test_incomplete_requests(self):
        self.start(3)
        self.provoke(b"BUSY", "SET", "k", LARGE, connections=30, withheld=3)

    @big
    def test_operations_in_flight(self):
        self.start(3, max_memory_inflight="2MiB")

        def action(protocol):
            self.node.pause()  # All requests then arrive at once.
            try:
                self.send(protocol, "SET", "k", b"v" * 15000, connections=400)
            finally:
                self.node.resume()
            self.await_refusal(b"BUSY")

        self.exhaust(action)

    @big
    def test_request_size(self):
        self.start(3, max_value="1MiB")
        self.provoke(b"TOOBIG", "SET", "k", LARGE, connections=10)

    @big
    def test_request_rate(self):
        self.start(3, requests_per_second=60)
        self.provoke(b"requests_per_second", "GET", "k", connections=20, times=50)

    @big
    def test_connections_of_the_node(self):
        self.start(3, max_connections=200)
        self.provoke(b"fair share of max_connections", "SUBSCRIBE", "c", connections=190)

    @big
    def test_connections_of_the_project(self):
        self.start(3, max_connections_per_project=10)
        self.provoke(b"max_connections_per_project", "SUBSCRIBE", "c", connections=30)

    @big
    def test_http_requests(self):
        self.start(3, http_max_connections=200)
        self.provoke(
            b"http_max_connections",
            "SET",
            "k",
            b"value",
            connections=190,
            withheld=1,
            protocols=["rest", "api"],
        )

    @big
    def test_subscriptions(self):
        self.start(3, max_memory_inflight="4MiB")

        def action(protocol):
            for _ in range(150):
                self.send(protocol, "SUBSCRIBE", "c" * 15000)
                self.await_reply()
            self.await_refusal(b"the subscriptions of project")

        self.exhaust(action)

    @big
    def test_quota(self):
        self.start(3, default_quota="1MiB")
        self.provoke(b"QUOTA", "SET", "k", b"v" * 2 * MIB, connections=5)

    @big
    def test_audit_records(self):
        self.start(3)

        def action(protocol):
            self.loud = self.create(f"{protocol}-{self.node.id}")
            self.send(protocol, "FLUSHDB", "SYNC", connections=20, times=20)
            wait_for(
                lambda: self.node.log().count(f"target={self.loud[0]} ") > 60,
                "the budget to be used",
            )

        self.exhaust(action)
        for node in self.cluster.nodes:
            self.assertLessEqual(node.log().count("role=writer"), len(PROTOCOLS) * 2 * 60)
