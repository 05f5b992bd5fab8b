"""Projects that leave HTTP requests unfinished do not keep another project from being served."""

import base64
import itertools
import json
import select
import socket
import time
from concurrent.futures import ThreadPoolExecutor, wait

from generator.holdings import request
from harness.case import ClusterTest, asan, long
from harness.fixtures.api import Api
from harness.fixtures.archive import metric
from harness.fixtures.rest import Rest
from harness.wait import wait_for

MIB = 1 << 20
GREEDY = ["a", "b", "c", "d", "e"]  # Together they exceed the per-project limits of a node.
FILE = b'{"k": "v"}'
LONG_HEADER = f"X-Padding: {'x' * 200_000}\r\n"


class StalledTenantsTest(ClusterTest):
    def setUp(self):
        super().setUp()
        cluster = self.make_cluster(1, shards=1, max_value=MIB)
        cluster.require_authentication()
        cluster.start()
        self.node = cluster[1]
        self.admin = Api(self.node, login=("admin", cluster.admin_secret))
        self.tokens = {
            name: self.node.call("PROJECT", "CREATE", name, "TOKEN", "READWRITE").decode()
            for name in [*GREEDY, "quiet"]
        }

    def api(self, project):
        return Api(self.node, login=(project, self.tokens[project]))

    def begin(self, project, line, length=0, sent=b"", headers="", segment_size=0):
        """Sends the head of a request and the given part of its body."""
        login = f"{project}:{self.tokens[project]}"
        basic = base64.b64encode(login.encode()).decode()
        login = f"Basic {basic}" if " /api/" in line else f"Bearer {login}"
        client = socket.socket()
        self.addCleanup(client.close)
        client.settimeout(30)
        client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        if segment_size:
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, segment_size)
        client.connect(("127.0.0.1", self.node.http_port))
        head = f"{line} HTTP/1.1\r\nHost: localhost\r\nX-Invoke-KV: 1\r\n{headers}"
        head += "" if length is None else f"Content-Length: {length}\r\n"
        head += f"Authorization: {login}\r\n\r\n"
        client.sendall(head.encode() + sent)
        return client

    def fill_memory(self):
        """Starts ever smaller uploads in each project until it is refused. Returns the others."""
        accepted = b"HTTP/1.1 100 Continue\r\n\r\n"
        clients = []
        for project, size in itertools.product(GREEDY, (MIB, MIB // 8, MIB // 60)):
            while True:
                client = self.begin(project, "PUT /set/k", size, headers="Expect: 100-continue\r\n")
                if client.recv(len(accepted)) != accepted:
                    break
                clients.append(client)
        return clients

    def assert_others_are_served(self):
        quiet = self.api("quiet")
        bearer = {"Authorization": f"Bearer quiet:{self.tokens['quiet']}"}
        for api, method, path, body, headers in (
            (quiet, "POST", "/set/k", "v" * 20_000, bearer),
            (quiet, "PUT", "/api/v1/value?key=k", "v" * MIB, None),
            (quiet, "POST", "/api/v1/import", FILE, None),
            (quiet, "GET", "/api/v1/keys", None, None),
            (quiet, "GET", "/api/v1/export", None, None),
            (self.admin, "GET", "/api/v1/cluster", None, None),
            (Api(self.node), "GET", "/", None, {"Accept-Encoding": "gzip"}),
        ):
            status, _, answer = api.raw(method, path, body, headers)
            self.assertEqual(status, 200, (path, answer[:200]))

    def assert_some_are_answered(self, clients, status):
        def answered():
            poller = select.poll()
            for client in clients:
                poller.register(client, select.POLLIN)
            return {fd for fd, _ in poller.poll(0)}

        ready = wait_for(answered, "an answer")
        starts = {client.recv(12) for client in clients if client.fileno() in ready}
        self.assertEqual(starts, {b"HTTP/1.1 %d" % status})

    @asan
    def test_imports_that_hold_slots(self):
        clients = [
            self.begin(project, "POST /api/v1/import", len(FILE), FILE[:-1])
            for project in GREEDY
            for _ in range(50)
        ]
        self.assert_others_are_served()
        for client in clients:
            client.sendall(FILE[-1:])
        self.assertEqual({client.recv(12) for client in clients}, {b"HTTP/1.1 200"})

    @asan
    @long
    def test_imports_that_trickle_in_every_slot(self):
        def begin_import(project):
            if project not in self.tokens:
                token = self.node.call("PROJECT", "CREATE", project, "TOKEN", "READWRITE")
                self.tokens[project] = token.decode()
            headers = "Expect: 100-continue\r\nTransfer-Encoding: chunked\r\n"
            client = self.begin(project, "POST /api/v1/import", None, headers=headers)
            self.assertEqual(client.recv(25), b"HTTP/1.1 100 Continue\r\n\r\n")
            return client

        def send(clients, part):
            for client in clients:
                client.sendall(b"%x\r\n%s\r\n" % (len(part), part))

        def unanswered(clients):
            return [client for client in clients if not select.select([client], [], [], 0)[0]]

        def export_while(trickling):
            def feed():
                for client in unanswered(clients):
                    send([client], b" " if client in trickling else b" " * 20_000)

            # The stall must be older than the export's wait, which is as long as the stall limit.
            for _ in range(3):
                feed()
                time.sleep(0.5)
            with ThreadPoolExecutor() as pool:
                export = pool.submit(self.api("quiet").raw, "GET", "/api/v1/export")
                while not wait([export], timeout=0.5).done:
                    feed()
                return export.result()[0]

        largest = [begin_import("a") for _ in range(30)]
        large = [begin_import("b") for _ in range(26)]
        modest = [begin_import(f"modest{i}") for i in range(8)]
        clients = largest + large + modest
        send(clients, FILE[:-1])

        # Neither an import that makes progress nor one within its project's equal part is ended.
        self.assertEqual(export_while(trickling=modest), 429)
        self.assertEqual(unanswered(clients), clients)

        stalled = largest[10:20]
        self.assertEqual(export_while(trickling=modest + large + stalled), 200)
        self.assert_some_are_answered(stalled, 429)
        remaining = unanswered(clients)
        self.assertEqual(len(remaining), len(clients) - 1)
        send(remaining, FILE[-1:])
        send(remaining, b"")
        self.assertEqual({client.recv(12) for client in remaining}, {b"HTTP/1.1 200"})

    @asan
    def test_uploads_that_hold_memory(self):
        clients = self.fill_memory()
        self.assert_others_are_served()
        self.assert_some_are_answered(clients, 429)

    @asan
    def test_imports_that_hold_memory(self):
        part = b'{"k": "' + b"v" * (5 * MIB)
        clients = [self.begin(name, "POST /api/v1/import", 9 * MIB, part) for name in "aaabbb"]
        self.fill_memory()
        self.assert_others_are_served()
        self.assert_some_are_answered(clients, 429)

    def test_an_evicted_import_continues_without_its_check_for_conflicts(self):
        text = b"".join(b'{"key":["user",%d],"value":1}\n' % i for i in range(70_000))
        client = self.begin("a", "POST /api/v1/import?dry_run=1", len(text), text[:-1])
        held = 'invokekv_memory_bytes{kind="http"}'
        wait_for(lambda: metric(self.node, held) > 3 * MIB // 2, "the table of the check to grow")
        self.fill_memory()
        self.assertEqual(self.api("quiet").raw("PUT", "/api/v1/value?key=k", "v" * MIB)[0], 200)
        client.sendall(text[-1:])
        self.assertEqual(client.recv(12), b"HTTP/1.1 200")

    def test_unread_responses_that_hold_memory(self):
        # The response must exceed the largest send buffer, which Linux limits to 4 MiB by default.
        body = b"[" + b",".join([b'["GET", "k"]'] * 6) + b"]"
        for project in "ab":
            self.assertEqual(self.api(project).raw("PUT", "/api/v1/value?key=k", "v" * MIB)[0], 200)
        for project in "a" * 11 + "b" * 5:
            client = self.begin(project, "POST /pipeline", 2 * MIB, body.ljust(2 * MIB))
            self.assertEqual(client.recv(12), b"HTTP/1.1 200")
        self.assert_others_are_served()

    @asan
    def test_responses_are_not_buffered_while_unread_ones_hold_memory(self):
        value = "\0\u20ac" * 30_000  # JSON has six bytes for the first character.
        for project in self.tokens:
            self.node.call("SET", "k", value.encode(), credentials=(project, self.tokens[project]))
        login = "quiet", self.tokens["quiet"]
        quiet = Rest(self, self.node, ":".join(login))
        requests = (
            ("/get/k", None, None),
            ("/get/k", None, {"Upstash-Encoding": "base64"}),
            ("/get/k", None, {"Upstash-Response-Format": "resp2"}),
            ("/pipeline", [["GET", "k"], ["NOSUCH"], ["MGET", "k", "none", "k"]], None),
            ("/multi-exec", [["MGET", "k", "k"], ["STRLEN", "k"], ["GET", "k"]], None),
        )

        def fetch(*arguments):
            response = quiet.open(*arguments)
            return response.chunked, response.status, response.read()

        buffered = [fetch(*each) for each in requests]
        self.assertEqual({each[:2] for each in buffered}, {(False, 200)})

        clients = []
        for project in GREEDY * 40:
            line = f"GET /get/k HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {project}:"
            more = f"{line}{self.tokens[project]}\r\n\r\n".encode() * 30
            # With small segments, the kernel gives the node a small send buffer.
            clients.append(self.begin(project, "GET /get/k", None, more, segment_size=536))

        def all_are_streamed():
            answers = [fetch(*each) for each in requests]
            self.assertTrue([each[1:] for each in answers] == [each[1:] for each in buffered])
            return all(chunked for chunked, _, _ in answers)

        wait_for(all_are_streamed, "the responses to be streamed")
        held = 'invokekv_memory_bytes{kind="http"}'
        wait_for(lambda: metric(self.node, held) > MIB, "the responses to be counted")
        self.node.call("RPUSH", "list", value.encode(), credentials=login)
        self.assertEqual(fetch("/blpop/list/1")[:2], (False, 200))
        for client in clients:
            client.close()
        wait_for(lambda: metric(self.node, held) < MIB // 4, "the responses to be freed")
        self.assertTrue([fetch(*each) for each in requests] == buffered)

    def test_event_streams_that_hold_memory(self):
        for project in "a" * 110 + "b" * 55:
            client = self.begin(project, "POST /subscribe/news", headers=LONG_HEADER)
            self.assertEqual(client.recv(12), b"HTTP/1.1 200")
        self.assert_others_are_served()

    def test_pipelines_that_hold_memory_while_they_are_blocked(self):
        body = json.dumps([["BLPOP", "jobs", 0], *[["ECHO", "e" * (MIB // 2)]] * 2]).encode()
        clients = []

        def all_are_blocked():
            return int(self.node.info("clients")["blocked_clients"]) == len(clients)

        # Together, these exceed the limit on bodies, which must not apply to waiting requests.
        for project in "a" * 40:
            clients.append(self.begin(project, "POST /pipeline", len(body), body))
            wait_for(all_are_blocked, "the pipeline to block")
        held = 'invokekv_memory_holder_bytes{project="a"}'
        wait_for(lambda: metric(self.node, held) > 40 * MIB, "the commands to be counted")
        self.assert_others_are_served()
        rest = Rest(self, self.node, f"a:{self.tokens['a']}")
        self.assertEqual(rest("/", ["RPUSH", "jobs", *["j" * 20_000] * 40])[0], 200)
        self.assertEqual({client.recv(12) for client in clients}, {b"HTTP/1.1 200"})

    @asan
    def test_waiting_requests_of_every_size_end_with_their_clients(self):
        def count(field):
            return int(self.node.info("clients")[field])

        sizes = [40, *range(20_000, 200_000, 20_000)]
        clients = [
            self.begin("a", "POST /", size, b'["BLPOP", "jobs", 0]'.ljust(size)) for size in sizes
        ]
        clients += [self.begin("a", "GET /blpop/jobs/0", None, b"x" * size) for size in (9, 30_000)]
        later = [self.begin("a", "GET /blpop/jobs/0") for _ in range(3)]
        clients += later
        wait_for(lambda: count("blocked_clients") == len(clients), "the commands to block")
        for client, size in zip(later, (9, 3000, 30_000), strict=True):
            client.sendall(b"x" * size)
        for size in sizes:
            clients.append(self.begin("a", "POST /subscribe/news", size, b"c" * size))
            self.assertEqual(clients[-1].recv(12), b"HTTP/1.1 200")
        for client in clients:
            client.close()
        wait_for(lambda: count("connected_clients") == 1, "the requests to end", 10)
        login = "a", self.tokens["a"]
        self.node.call("RPUSH", "jobs", "job", credentials=login)
        self.assertEqual(self.node.call("LLEN", "jobs", credentials=login), 1)

    def test_a_request_behind_a_blocking_one_runs_after_it(self):
        login = "a", self.tokens["a"]
        client = self.begin("a", "GET /blpop/jobs/0")
        wait_for(lambda: int(self.node.info("clients")["blocked_clients"]), "the command to block")
        client.sendall(request("POST /set/k", login, 30_000, b"v" * 30_000))
        time.sleep(2.5)  # Within two seconds, the node checks whether the client has left.
        self.node.call("RPUSH", "jobs", "job", credentials=login)
        received = b""
        while not received.endswith(b'{"result":"OK"}'):
            part = client.recv(1000)
            self.assertTrue(part, received)
            received += part
        self.assertIn(b'["jobs","job"]', received)
        self.assertEqual(self.node.call("STRLEN", "k", credentials=login), 30_000)

    def test_blocking_commands_that_hold_memory(self):
        clients = []

        def all_are_blocked():
            return int(self.node.info("clients")["blocked_clients"]) == len(clients)

        # A request reserves somewhat more until it blocks, so not all of them fit at once.
        for project in "a" * 10 + "b" * 5:
            for _ in range(11):
                clients.append(self.begin(project, "GET /blpop/jobs/0", headers=LONG_HEADER))
            wait_for(all_are_blocked, "the commands to block")
        self.assert_others_are_served()
        self.assert_some_are_answered(clients, 503)
