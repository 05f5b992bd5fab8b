"""Unusual requests that ordinary HTTP clients and proxies send."""

import gzip
import json
import os
import random
from pathlib import Path

from harness.case import ClusterTest, asan, quick
from harness.fixtures.rest import OK, Rest, error
from harness.wait import wait_for

MIB = 1 << 20
UPLOADS = ("/set/k", "/api/v1/value?project=default&key=k")
GZIP = {"Content-Encoding": "gzip"}


class HttpInputTest(ClusterTest):
    def setUp(self):
        self.node = self.start_cluster(1, shards=1, max_value=MIB)[1]
        self.rest = Rest(self, self.node)

    def upload(self, path, body, headers, method="PUT"):
        return self.rest(path, body, {"X-Invoke-KV": "1", **headers}, method=method)[0]

    @quick
    @asan
    def test_argument_errors_stay_in_their_command(self):
        batch = [["SET", "k", {}], ["SET", "k", "\ude00\ud83d😀 \ud83d"], [[]], ["INCR", "n"]]
        status, results = self.rest("/pipeline", batch)
        self.assertEqual((status, results[1::2]), (200, [OK, {"result": 1}]))
        for result in results[::2]:
            self.assertRegex(result["error"], "^ERR an argument must be")
        self.assertEqual(self.node.call("GET", "k").decode(), "\ufffd\ufffd😀 \ufffd")
        # A transaction must not run without one of its commands or conditions.
        results = self.rest("/pipeline", [["MULTI"], *batch, ["EXEC"]])[1]
        self.assertRegex(results[-1]["error"], "^EXECABORT")
        self.assertEqual(error(self.rest("/multi-exec", batch)), (400, "ERR"))
        guarded = [["WATCHVER", "n", {}], ["MULTI"], ["INCR", "n"], ["EXEC"]]
        self.assertEqual(error(self.rest("/pipeline", guarded)), (400, "ERR"))
        self.assertEqual(self.node.call("GET", "n"), b"1")

    @quick
    def test_an_empty_body_is_an_empty_value(self):
        for path in (
            "/set/a?NX",
            "/set/b?EX=1000",
            "/setex/c/1000",
            "/set/d/v?NX",
            "/mset/e/v/f/v",
        ):
            self.assertEqual(self.rest(path, b""), (200, OK), path)
        self.assertEqual(self.rest("/mget/a/b/c/d", b"")[1], {"result": ["", "", "", "v"]})
        self.assertEqual(self.rest("/set/d?NX", b"")[1], {"result": None})

    @quick
    @asan
    def test_gzip_bodies(self):
        for path in UPLOADS:
            for value in (b"", b"v" * MIB, random.Random(1).randbytes(MIB)):
                members = [gzip.compress(value[:100]), gzip.compress(value[100:])]
                for body in (gzip.compress(value), iter(members)):
                    self.node.call("DEL", "k")
                    self.assertEqual(self.upload(path, body, GZIP), 200)
                    self.assertTrue(self.node.call("GET", "k") == value)
        file = gzip.compress(json.dumps({f"k{i}": "v" * 100 for i in range(2000)}).encode())
        path = "/api/v1/import?project=default&strategy=replace"
        for body, status, keys in ((file[:-1], 400, 1), (file, 200, 2000)):
            self.assertEqual(self.upload(path, body, GZIP, "POST"), status)
            self.assertEqual(self.node.call("DBSIZE"), keys)

    @quick
    @asan
    def test_refused_bodies_change_nothing(self):
        self.node.call("SET", "k", "kept")
        packed = gzip.compress(b"value")
        for body, headers, status in (
            (b"pt", {"Content-Range": "bytes 2-3/4"}, 400),
            (b"", {"Content-Range": "bytes */4"}, 400),
            (packed, {"Content-Encoding": "br"}, 415),
            (packed, {"Content-Encoding": "gzip, gzip"}, 415),
            (b"plain", GZIP, 400),
            (packed[:-1], GZIP, 400),
            (packed + b"more", GZIP, 400),
            (packed[:-8] + bytes(4) + packed[-4:], GZIP, 400),
            (gzip.compress(bytes(4 * MIB)), GZIP, 413),
        ):
            for path in UPLOADS:
                self.assertEqual(
                    self.upload(path, body, headers), status, (path, body[:40], headers)
                )
        self.assertEqual(self.node.call("GET", "k"), b"kept")

    @quick
    @asan
    def test_absolute_targets(self):
        url = f"HTTP://127.0.0.1:{self.node.http_port}"
        self.assertEqual(self.rest(url + "/set/k?NX", b"v", {"Host": "other.example"}), (200, OK))
        self.assertEqual(self.rest(url, ["GET", "k"]), (200, {"result": "v"}))
        for target, status in (
            ("http://other.example", 421),
            ("http://u@localhost", 400),
            ("ftp://localhost", 400),
        ):
            response = Rest(self, self.node).open(target + "/get/k", None, {"Host": "localhost"})
            self.assertEqual(response.status, status, target)

    @quick
    def test_tcp_keepalive(self):
        def seconds_until_probe(client):
            ends = [
                f"0100007F:{port:04X}" for _, port in (client.getpeername(), client.getsockname())
            ]
            for row in map(str.split, Path("/proc/net/tcp").read_text().splitlines()):
                if row[1:3] == ends and row[5].startswith("02:"):
                    return int(row[5][3:], 16) / os.sysconf("SC_CLK_TCK")
            return 0

        subscriber = self.enterContext(self.node.client())
        subscriber.call("SUBSCRIBE", "c")
        self.rest("/ping")
        for client in (subscriber.socket, self.rest.connection.sock):
            wait_for(
                lambda client=client: 200 < seconds_until_probe(client) <= 300,
                "the keepalive timer",
            )
