"""HTTP/1 as clients of any kind speak it: what a connection is answered, byte by byte."""

import base64
import socket

from harness.case import ClusterTest, asan, quick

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
