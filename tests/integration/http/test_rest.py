"""The Upstash REST protocol on the wire. test_libraries.py runs the real clients."""

import base64
import json

from harness.audit import audit_records
from harness.case import asan, quick, sanitizer
from harness.cli import CommandLineTest
from harness.fixtures.rest import OK, Rest, error
from harness.wait import wait_for


def next_event(response):
    event = b"".join(iter(lambda: response.readline() or b"\n", b"\n"))
    return next_event(response) if event == b":\n" else event


class RestTest(CommandLineTest):
    def start_protected(self, **settings):
        cluster = self.make_cluster(1, shards=1, **settings)
        cluster.require_authentication()
        cluster.start()
        return cluster

    def create(self, node, project):
        return (
            f"{project}:" + node.call("PROJECT", "CREATE", project, "TOKEN", "READWRITE").decode()
        )

    @sanitizer
    @quick
    def test_commands_and_encodings(self):
        node = self.start_cluster(1, shards=1)[1]
        rest = Rest(self, node)
        self.assertEqual(rest("/", ["MSET", "n", 7, "t", True, "b", {"base64": "Yf8="}]), (200, OK))
        self.assertEqual(node.call("GET", "b"), b"a\xff")
        self.assertEqual(
            rest("/mget/n/t/b/none", method="GET"),
            (200, {"result": ["7", "true", "a\ufffd", None]}),
        )
        self.assertEqual(rest("/set/a%2Fb+c?EX=1000&NX", b"\0body"), (200, OK))
        self.assertEqual(node.call("GET", "a/b+c"), b"\0body")
        self.assertGreater(node.call("TTL", "a/b+c"), 0)
        self.assertEqual(error(rest("/incr/t")), (400, "ERR"))
        batch = [["SET", "k", "OK"], ["GET", "k"], ["INCR", "k"], ["MGET", "k", "none"]]
        for path in ("/pipeline", "/multi-exec"):
            status, results = rest(path, batch, {"Upstash-Encoding": "base64"})
            self.assertIn("not an integer", results.pop(2)["error"])
            self.assertEqual(
                (status, results), (200, [OK, {"result": "T0s="}, {"result": ["T0s=", None]}])
            )
        self.assertEqual(rest("/scan/0?MATCH=b"), (200, {"result": ["0", ["b"]]}))
        raw = rest.open(
            "/pipeline", [["GET", "b"], ["INCR", "n"]], {"Upstash-Response-Format": "resp2"}
        )
        self.assertEqual(raw.read(), b"$2\r\na\xff\r\n:8\r\n")
        # The replies exceed max_output, so the node has to stream them.
        value = "v" * 300_000
        results = rest("/pipeline", [["SET", "large", value]] + [["GET", "large"]] * 40)
        self.assertTrue(results == (200, [OK] + [{"result": value}] * 40))

    @asan
    @quick
    def test_a_large_reply_is_encoded_in_parts(self):
        node = self.start_cluster(1, shards=1)[1]
        rest = Rest(self, node)
        value = b"\xff\1" + "€".encode() * 400_000 + b"\xe2"  # Characters straddle the parts.
        node.call("SET", "k", value)
        for headers, text in (
            ({}, value.decode(errors="replace")),
            ({"Upstash-Encoding": "base64"}, base64.b64encode(value).decode()),
        ):
            for path, body, expected in (
                ("/mget/k/none/k", None, {"result": [text, None, text]}),
                ("/multi-exec", [["GET", "k"]] * 2, [{"result": text}] * 2),
            ):
                response = rest.open(path, body, headers)
                self.assertTrue(response.chunked, path)
                self.assertTrue(json.load(response) == expected, path)
        self.assertEqual(rest.open("/get/k", method="HEAD").read(), b"")
        raw = rest.open("/get/k", None, {"Upstash-Response-Format": "resp2"})
        self.assertTrue(raw.read() == b"$%d\r\n%s\r\n" % (len(value), value))

    @quick
    def test_a_subscription_releases_the_memory_of_its_body(self):
        node = self.start_cluster(1, shards=1, max_value=2**20)[1]
        # Together, these bodies exceed the project's limit of 22 MiB.
        streams = [Rest(self, node).open("/subscribe/c", b" " * 3 * 2**20) for _ in range(8)]
        self.assertEqual([stream.status for stream in streams], [200] * 8)

    @quick
    def test_a_forwarded_client_is_never_local(self):
        rest = Rest(self, self.start_protected(http_trusted_proxies="127.0.0.1")[1], None)
        for client in ("192.0.2.1", "192.0.2.1:5000", "unix:"):
            response = rest.open("/metrics", None, {"X-Forwarded-For": client}, method="GET")
            response.read()
            self.assertEqual(response.status, 401, client)

    @asan
    @quick
    def test_refused_requests_run_nothing(self):
        node = self.start_cluster(1, shards=1, max_value=2**20)[1]
        rest = Rest(self, node)
        write = ["SET", "k", "v"]
        for path, body in (
            *(
                ("/", body)
                for body in (
                    b"",
                    b"{}",
                    b'["SET","k","v"] x',
                    [],
                    [write],
                    ["SET", "k", {}],
                    ["MULTI"],
                )
            ),
            *(
                ("/pipeline", [write, bad])
                for bad in ("GET", [], ["hello", 3], ["PROJECT", "use", "p"], ["SUBSCRIBE", "c"])
            ),
            *(("/multi-exec", [write, bad]) for bad in (["EXEC"], ["NOSUCH"], ["GET"])),
            ("/set/k/%zz", None),
            ("/subscribe", None),
        ):
            self.assertEqual(error(rest(path, body)), (400, "ERR"), (path, body))
        self.assertEqual(error(rest("/", write, method="DELETE")), (405, "METHOD"))
        self.assertEqual(error(rest("/set/k", b"v" * (2**20 + 1))), (400, "TOOBIG"))
        # These are the requests that a web page can make a browser send.
        self.assertEqual(
            error(rest("/", write, {"Origin": "https://other.example"})), (403, "ORIGIN")
        )
        self.assertEqual(error(rest("/", write, {"Host": "other.example"})), (421, "HOST"))
        rest.token = None
        self.assertEqual(error(rest("/", write)), (401, "NOAUTH"))
        self.assertEqual(error(rest("/set/k/v?_token=any", method="GET")), (401, "NOAUTH"))
        self.assertEqual(
            error(rest("/set/k/v", None, {"Authorization": "Basic YTpi"})), (401, "NOAUTH")
        )
        self.assertEqual(node.call("DBSIZE"), 0)

    @quick
    def test_no_state_outlasts_a_request(self):
        node = self.start_cluster(1, shards=1)[1]
        rest = Rest(self, node, "a%3Ab:ignored")
        rest("/pipeline", [["SET", "k", "first"], ["MULTI"], ["SET", "k", "queued"]])
        rest.token = "any"
        self.assertEqual(rest("/set/k/second"), (200, OK))
        self.assertEqual(
            [node.call("GET", "k", project=name) for name in ("a:b", "default")],
            [b"first", b"second"],
        )
        session = rest("/once/open")[1]["result"]
        for _ in range(2):
            self.assertEqual(
                rest("/pipeline", [["MULTI"], ["INCR", "n"], ["ONCE", session, 1, "EXEC"]])[1][2],
                {"result": [1]},
            )

    @sanitizer
    @quick
    def test_tokens_and_revocation(self):
        cluster = self.start_protected()
        node = cluster[1]
        admin = ("--user", "admin", "--secret-file", cluster.settings["admin_token_file"])
        lines = self.succeeds(
            cluster, *admin, "project", "create", "a:é", "--access", "readwrite", "--env"
        )
        settings = dict(line.split("=") for line in lines.splitlines())
        self.assertEqual(settings["KV_REST_API_URL"], f"http://127.0.0.1:{node.http_port}")
        token = settings["UPSTASH_REDIS_REST_TOKEN"]
        rest = Rest(self, node, token)
        self.assertEqual(rest("/set/k/v"), (200, OK))
        other = self.create(node, "other")
        self.assertEqual(Rest(self, node, None)(f"/get/k?_token={other}"), (200, {"result": None}))
        self.assertEqual(
            error(rest("/get/k", None, {"X-Invoke-KV-Project": "other"})), (403, "NOPERM")
        )
        self.assertEqual(error(rest("/project/delete/other")), (400, "NOPERM"))
        self.assertEqual(
            len(audit_records(node.log(), action="project.delete", protocol="http", role="writer")),
            1,
        )
        for wrong in (token[:-2] + "..", "other:" + token.split(":")[1], "any"):
            self.assertEqual(error(Rest(self, node, wrong)("/get/k")), (401, "WRONGPASS"))

        for request in (
            ("/get/k",),
            ("/ping",),
            ("/pipeline", [["GET", "k"]]),
            ("/multi-exec", [["GET", "k"]]),
        ):
            made = json.loads(
                self.succeeds(
                    cluster, *admin, "--json", "project", "token", "add", "a:é", "readonly", "--env"
                )
            )
            rest.token = made["rest_token"]
            self.assertEqual(error(rest("/del/k")), (400, "NOPERM"))
            self.assertEqual(rest(*request)[0], 200)
            node.call("PROJECT", "TOKEN", "REVOKE", "a:é", made["token"].split("_")[1])
            self.assertEqual(error(rest(*request)), (401, "WRONGPASS"), request)

        read = ("/get/k", None, {"X-Invoke-KV-Project": "a%3A%C3%A9"})
        rest.token = "app:" + node.call("CREDENTIAL", "CREATE", "app", "PLATFORM").decode()
        self.assertEqual(rest(*read), (200, {"result": "v"}))
        node.call("CREDENTIAL", "REVOKE", "app")
        wait_for(lambda: rest(*read)[0] == 401, "the node to apply the revocation")
        rest.token = f"service:{cluster.service_secret}"
        self.assertEqual(rest(*read)[0], 200)
        stream = Rest(self, node, rest.token).open("/subscribe/c", *read[1:])
        self.assertEqual(next_event(stream), b"data: subscribe,c,1\n")
        cluster.require_authentication(admin=cluster.admin_secret)
        cluster.reload()
        node.wait_for_log("secrets reloaded")
        self.assertEqual(error(rest(*read)), (401, "WRONGPASS"))
        # Like a RESP connection, a subscription outlasts the rotation of a secret file.
        self.assertEqual(Rest(self, node, token)("/publish/c/m")[0], 200)
        self.assertEqual(next_event(stream), b"data: message,c,m\n")

    @sanitizer
    @quick
    def test_a_token_alone_selects_its_project(self):
        cluster = self.start_protected()
        cluster.wait_newest_level()
        node = cluster[1]
        # A project may have the name of a role, even of one that cannot be given as its user.
        names = "default", "shop", "a b%20:é user=x", "admin", "service", "reader", "😀" * 128
        tokens = {name: self.create(node, name).rpartition(":")[2] for name in names}
        for name, token in tokens.items():
            rest = Rest(self, node, token)
            # A large body makes the node check the login early.
            for value in name, name + "v" * 20000:
                self.assertEqual(rest("/", ["SET", "k", value]), (200, OK))
                with node.client() as client:
                    client.call("PROJECT", "USE", name)
                    self.assertEqual(client.call("GET", "k"), value.encode())
            self.assertEqual(rest("/ping"), (200, {"result": "PONG"}))  # It bypasses the cache.
            self.assertEqual(Rest(self, node, None)(f"/del/k?_token={token}"), (200, {"result": 1}))
        rest = Rest(self, node, tokens["shop"])
        other = {"X-Invoke-KV-Project": "default"}
        self.assertEqual(error(rest("/get/k", None, other)), (403, "NOPERM"))
        for wrong in rest.token[:-4] + "...p", f"default:{rest.token}":
            self.assertEqual(error(Rest(self, node, wrong)("/get/k")), (401, "WRONGPASS"))
        self.assertEqual(rest("/get/k")[0], 200)
        node.call("PROJECT", "TOKEN", "REVOKE", "shop", rest.token.split("_")[1])
        for path in "/get/k", "/ping":
            self.assertEqual(error(rest(path)), (401, "WRONGPASS"))

    @quick
    def test_a_script_cannot_cause_status_401(self):
        node = self.start_protected()[1]
        rest = Rest(self, node, self.create(node, "p"))
        script = ["EVAL", "return redis.error_reply('NOAUTH mine')", 0]
        for count in (1, 2):  # The second request uses the cached login.
            self.assertEqual(
                rest("/pipeline", [script, ["INCR", "k"]]),
                (200, [{"error": "NOAUTH mine"}, {"result": count}]),
            )
        self.assertEqual(rest("/", script), (400, {"error": "NOAUTH mine"}))
        self.assertEqual(rest("/get/k"), (200, {"result": "2"}))
        node.call("PROJECT", "TOKEN", "REVOKE", "p", rest.token.split("_")[1])
        self.assertNotIn("mine", rest("/", script)[1]["error"])
        self.assertEqual(error(rest("/", script)), (401, "WRONGPASS"))

    @quick
    def test_project_limits(self):
        node = self.start_protected(requests_per_second=20, max_connections_per_project=1)[1]
        token, other = self.create(node, "p"), self.create(node, "other")
        results = Rest(self, node, token)("/pipeline", [["GET", "k"]] * 500)[1]
        self.assertTrue(any("requests_per_second" in each.get("error", "") for each in results))
        for _ in range(3):  # Idle HTTP connections do not count.
            self.assertEqual(Rest(self, node, other)("/get/k")[0], 200)
        stream = Rest(self, node, other).open("/subscribe/c")
        self.assertEqual(stream.status, 200)
        self.assertIn("max_connections_per_project", Rest(self, node, other)("/get/k")[1]["error"])
        basic = {"Authorization": "Basic " + base64.b64encode(other.encode()).decode()}
        self.assertEqual(Rest(self, node)("/api/v1/value?key=k", None, basic, method="GET")[0], 429)

    @sanitizer
    @quick
    def test_subscriptions(self):
        node = self.start_protected()[1]
        token = self.create(node, "p")
        stream = Rest(self, node, token).open("/subscribe/__keyevent@0__:set", [])
        self.assertEqual(next_event(stream), b"data: subscribe,__keyevent@0__:set,1\n")
        Rest(self, node, token)("/", ["SET", "one\n\nmessage,forged,two", "v"])
        self.assertEqual(
            next_event(stream),
            b"data: message,__keyevent@0__:set,one\ndata:\ndata:message,forged,two\n",
        )
        node.call("PROJECT", "DELETE", "p")
        self.assertIn(b"event: error\ndata:NOAUTH", stream.read())
        stream = Rest(self, node, self.create(node, "q")).open("/psubscribe/a/*")
        self.assertEqual(next_event(stream), b"data: psubscribe,a/*,1\n")
        node.stop()
        self.assertEqual(stream.read(), b"")
