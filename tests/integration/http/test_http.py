"""HTTP/1 as clients of any kind speak it: what a connection is answered, byte by byte."""

import base64
import ctypes
import os
import select
import socket

from harness.case import ClusterTest, asan, quick, sanitizer
from harness.fixtures.api import Api
from harness.wait import wait_for

HOST = b"Host: localhost\r\n"
MARK = b"X-Invoke-KV: 1\r\n"
NEXT = b"GET /livez HTTP/1.1\r\n\r\n"


class HttpTest(ClusterTest):
    def ask(self, node, text):
        """All that one connection answers until it ends."""
        with socket.create_connection(("127.0.0.1", node.http_port), 30) as client:
            client.sendall(text)
            client.shutdown(socket.SHUT_WR)
            answer = b""
            while piece := client.recv(65536):
                answer += piece
        return answer

    @asan
    @quick
    def test_health_for_simple_clients(self):
        node = self.start_cluster(1, shards=1)[1]
        for text in (
            b"GET /livez HTTP/1.0\n\n",
            b"GET /livez HTTP/1.1\nHost: x\nConnection: close\n\n",
            b"\r\nGET /livez HTTP/1.1\r\n\r\n",
            b"GET /livez HTTP/1.1\r\nAccept-Encoding: gzip\r\nAccept-Encoding: br\r\n\r\n",
        ):
            answer = self.ask(node, text)
            self.assertTrue(answer.startswith(b"HTTP/1.1 200 OK\r\n"), (text, answer))
            self.assertTrue(answer.endswith(b"\r\n\r\nok\n"), answer)
            self.assertRegex(answer, rb"\r\nDate: \w{3}, \d\d \w{3} \d{4} \d\d:\d\d:\d\d GMT\r\n")
        bare = self.ask(node, b"GET /api/v1/session HTTP/1.1\nHost: localhost\n\n")
        self.assertTrue(bare.startswith(b"HTTP/1.1 400 "), bare)

    @asan
    @quick
    def test_head_is_answered_without_a_body(self):
        """What came behind the head would pass for the answer to the next request."""
        node = self.start_cluster(1, shards=1)[1]
        node.call("SET", "k", "v", project="p")
        for path in (b"export?project=p", b"changes?project=p", b"value?project=p&key=k"):
            request = b"HEAD /api/v1/" + path + b" HTTP/1.1\r\n" + HOST + b"\r\n"
            answers = self.ask(node, request + NEXT).split(b"\r\n\r\n")
            self.assertEqual(len(answers), 3, answers)
            self.assertTrue(answers[1].startswith(b"HTTP/1.1 200 OK\r\n"), answers)

    @asan
    @quick
    def test_bodies(self):
        node = self.start_cluster(1, shards=1)[1]
        node.call("SET", "k", "old", project="p")
        put = b"PUT /api/v1/value?project=p&key=k HTTP/1.%d\r\n" + HOST + MARK
        answer = self.ask(node, put % 1 + b"\r\n")  # as `curl -X PUT` without a file
        self.assertRegex(answer, rb"(?s)^HTTP/1.1 411 .*\r\n\r\n\{\"error\":")
        self.assertEqual(node.call("GET", "k", project="p"), b"old")
        expecting = b"Expect: 100-continue\r\nContent-Length: 3\r\n\r\n"
        self.assertTrue(self.ask(node, put % 1 + expecting).startswith(b"HTTP/1.1 100 Continue"))
        self.assertTrue(self.ask(node, put % 0 + expecting).startswith(b"HTTP/1.1 400 "))
        large = self.ask(node, put % 1 + b"Content-Length: 99999999999\r\n\r\n")
        self.assertRegex(large, rb'(?s)^HTTP/1.1 413 .*"TOOBIG"')

    @asan
    @quick
    def test_large_bodies_are_for_those_with_a_secret(self):
        cluster = self.make_cluster(1, shards=1)
        cluster.require_authentication()
        cluster.start()
        node = cluster[1]
        value = b"v" * 200_000
        with node.client() as client:
            client.call("AUTH", "admin", cluster.admin_secret)
            client.call("PROJECT", "CREATE", "p")
        for secret, expected in (("wrong", b"401"), (cluster.admin_secret, b"100")):
            login = base64.b64encode(f"admin:{secret}".encode())
            head = b"PUT /api/v1/value?project=p&key=k HTTP/1.1\r\n" + HOST + MARK
            head += b"Authorization: Basic " + login + b"\r\nExpect: 100-continue\r\n"
            head += b"Content-Length: %d\r\n\r\n" % len(value)
            with socket.create_connection(("127.0.0.1", node.http_port), 30) as client:
                client.sendall(head)
                self.assertEqual(client.recv(1000).split()[1], expected)
                if expected == b"100":
                    client.sendall(value)
                    self.assertEqual(client.recv(1000).split()[1], b"200")

    @quick
    def test_those_who_are_turned_away_take_no_place(self):
        node = self.start_cluster(1, shards=1)[1]
        address = ("127.0.0.1", node.http_port)
        strangers = []
        for number in range(64):
            source = (f"127.0.0.{2 + number // 22}", 0)
            strangers.append(socket.create_connection(address, 30, source))
            strangers[-1].sendall(b"GET / HTTP/1.1\r\nHost: evil.example\r\n\r\n")
            self.assertEqual(strangers[-1].recv(1000).split()[1], b"421")
        answer = self.ask(node, b"GET /api/v1/session HTTP/1.1\r\n" + HOST + b"\r\n")
        self.assertTrue(answer.startswith(b"HTTP/1.1 200 "), answer)
        for stranger in strangers:
            stranger.close()

    def connect(self, node, text):
        client = socket.create_connection(("127.0.0.1", node.http_port), 30)
        self.addCleanup(client.close)
        client.sendall(text)
        return client

    @asan
    @quick
    def test_chunked_bodies(self):
        node = self.start_cluster(1, shards=1, max_value=2**20)[1]
        rest = b" HTTP/1.1\r\n" + HOST + MARK + b"Transfer-Encoding: chunked\r\n\r\n"
        put = b"PUT /api/v1/value?project=p&key=k" + rest
        answer = self.ask(node, put + b"2;x=y\r\nab\r\n1\r\nc\r\n0\r\nTrailer: 1\r\n\r\n" + NEXT)
        self.assertEqual(answer.count(b"HTTP/1.1 200 "), 2, answer)
        too_large = (b"10000\r\n" + b"v" * 65536 + b"\r\n") * 17 + b"0\r\n\r\n"
        for body, status in (
            (b"1\r\nx\r\n", 400),
            (b"1\r\nxyz0\r\n\r\n", 400),
            (b"z\r\n", 400),
            (too_large, 413),
        ):
            self.assertRegex(self.ask(node, put + body), rb"^HTTP/1.1 %d " % status)
        replace = (
            b"POST /api/v1/import?project=p&strategy=replace" + rest + b'5\r\n{"i":\r\n2\r\n1}\r\n'
        )
        self.assertRegex(self.ask(node, replace), rb"^HTTP/1.1 400 ")
        self.assertEqual(node.call("GET", "k", project="p"), b"abc")
        self.assertRegex(self.ask(node, replace + b"0\r\n\r\n"), rb"^HTTP/1.1 200 ")
        self.assertEqual(node.call("KEYS", "*", project="p"), [b"i"])
        # Java's client and `curl --http2` offer an upgrade, which the server ignores.
        upgrade = b"Connection: Upgrade\r\nUpgrade: h2c\r\nContent-Length: 1\r\n\r\nu"
        answer = self.ask(node, put.partition(b"Transfer")[0] + upgrade + NEXT)
        self.assertEqual(answer.count(b"HTTP/1.1 200 "), 2, answer)

    @asan
    @quick
    def test_a_burst_of_requests_is_queued_instead_of_refused(self):
        node = self.start_cluster(1, shards=1, max_connections=100)[1]
        node.call("SET", "k", "v", project="p")
        paths = [b"keys?project=p", b"key?project=p&key=k"] * 150
        node.pause()
        clients = [
            self.connect(node, b"GET /api/v1/%s HTTP/1.1\r\n%s\r\n" % (path, HOST))
            for path in paths
        ]
        node.resume()
        self.assertEqual({client.recv(1000).split()[1] for client in clients}, {b"200"})

    @quick
    def test_slow_uploads_leave_memory_for_other_projects(self):
        cluster = self.make_cluster(1, shards=1, max_value=2**20)
        cluster.require_authentication()
        cluster.start()
        node = cluster[1]
        p, q = (
            name + b":" + node.call("PROJECT", "CREATE", name, "TOKEN", "READWRITE")
            for name in (b"p", b"q")
        )

        def upload(path, login):
            head = b"PUT %s HTTP/1.1\r\nAuthorization: %s\r\n" % (path, login) + HOST + MARK
            head += b"Expect: 100-continue\r\nContent-Length: 1048576\r\n\r\n"
            return int(self.connect(node, head).recv(1000).split()[1])

        self.assertEqual([upload(b"/set/k", b"Bearer " + p) for _ in range(23)], [100] * 22 + [429])
        self.assertEqual(upload(b"/set/k", b"Bearer " + q), 100)
        # The token selects the share, even if the request names another project.
        for token, status in ((p, 429), (q, 100)):
            login = b"Basic " + base64.b64encode(token)
            self.assertEqual(upload(b"/api/v1/key?project=q&key=k", login), status)

    @quick
    def test_slow_imports_leave_permits_for_other_projects(self):
        node = self.start_cluster(1, shards=1)[1]
        head = b"POST /api/v1/import?project=%s HTTP/1.1\r\n" + HOST + MARK
        head += b"Content-Length: 9\r\n\r\n"
        body = b'{"k":"v"}'
        slow = [self.connect(node, head % b"p") for _ in range(70)]
        self.assertEqual(self.connect(node, head % b"q" + body).recv(12), b"HTTP/1.1 200")
        for client in slow:
            client.sendall(body)
        self.assertEqual({client.recv(12) for client in slow}, {b"HTTP/1.1 200"})

    @sanitizer
    def test_stalled_clients_block_neither_others_nor_a_shutdown(self):
        node = self.start_cluster(1, shards=1, http_max_connections=32)[1]
        node.call("SET", "k", b"v" * 2**23, project="p")
        value = b" /api/v1/value?project=p&key=k HTTP/1.1\r\n" + HOST + MARK
        self.assertEqual(self.connect(node, b"GET" + value + b"\r\n").recv(12), b"HTTP/1.1 200")
        upload = b"PUT" + value + b"Expect: 100-continue\r\nContent-Length: 9\r\n\r\n"
        self.assertEqual(
            {self.connect(node, upload).recv(1000).split()[1] for _ in range(40)}, {b"100", b"429"}
        )
        self.assertRegex(self.ask(node, b"GET /metrics HTTP/1.1\r\n\r\n")[:20], rb"^HTTP/1.1 200 ")
        self.assertEqual(node.call("SET", "other", "v", project="p"), "OK")
        node.stop()

    @quick
    def test_health_and_metrics_do_not_need_the_main_loop(self):
        node = self.start_cluster(1, shards=1, core_dumps="yes")[1]  # for ptrace without root
        wait_for(lambda: Api(node).raw("GET", "/readyz")[0] == 200, "the node to be ready")
        # Unlike SIGSTOP, ptrace stops a single thread.
        ptrace, pid = ctypes.CDLL(None).ptrace, node.process.pid
        seize, step_to_syscall, interrupt, detach = 0x4206, 24, 0x4207, 17
        if ptrace(seize, pid, None, None) != 0:
            self.skipTest("ptrace is not permitted")
        try:
            for request in (interrupt, step_to_syscall):  # The second one leaves any short lock.
                self.assertEqual(ptrace(request, pid, None, None), 0)
                os.waitpid(pid, 0)
            ping = b"GET /ping HTTP/1.1\r\n" + HOST + b"Authorization: Bearer any\r\n\r\n"
            waiting = self.connect(node, ping)
            for path in ("/livez", "/readyz", "/metrics"):
                self.assertEqual(Api(node).raw("GET", path)[0], 200, path)
            self.assertEqual(select.select([waiting], [], [], 0)[0], [])
        finally:
            ptrace(detach, pid, None, None)
        self.assertIn(b"PONG", waiting.recv(1000))

    def test_a_slow_import_does_not_block_health_checks(self):
        node = self.start_cluster(1, shards=1)[1]
        # The conversion rescans the text at each of 500 levels, so it needs many time slices.
        value = b'{"type":"string","value":"%s"}' % (b"x" * (15 * 2**20))
        value = b'{"type":"json_array","value":[' * 500 + value + b"]}" * 500
        body = b'{"key":[{"type":"string","value":"k"}],"value":%s,"versionstamp":"1"}\n' % value
        head = b"POST /api/v1/import?project=p&dry_run=1 HTTP/1.1\r\n" + HOST + MARK
        importing = self.connect(node, head + b"Content-Length: %d\r\n\r\n" % len(body) + body)
        before = node.cpu_seconds()
        wait_for(lambda: node.cpu_seconds() > before + 0.4, "the conversion to begin")
        self.assertEqual(Api(node).raw("GET", "/livez")[0], 200)
        self.assertEqual(select.select([importing], [], [], 0)[0], [])
        node.kill()

    @asan
    def test_a_large_value_over_tls(self):
        cluster = self.make_cluster(1, shards=1).use_tls(clients="required").start()
        api = Api(cluster[1], context=cluster.tls)
        path, value = "/api/v1/value?project=p&key=k", os.urandom(2**23)
        self.assertEqual(api.raw("PUT", path, value)[0], 200)
        self.assertTrue(api.raw("GET", path)[2] == value)
