"""The HTTP server behind nginx, configured as docs/api.md describes."""

import base64
import http.client
import json
import ssl

from harness.audit import audit_records
from harness.case import ClusterTest, quick
from harness.cluster import run_server
from harness.fixtures.api import Api, read_event
from harness.nginx import start_nginx


class ProxyTest(ClusterTest):
    @quick
    def test_the_nginx_recipe(self):
        cluster = self.make_cluster(1, shards=1)
        cluster.require_authentication()
        port = start_nginx(self, cluster, "kv.example.com")
        node = cluster.start()[1]
        origin = f"https://kv.example.com:{port}"
        token = "p:" + node.call("PROJECT", "CREATE", "p", "TOKEN", "READWRITE").decode()
        basic = {
            "Authorization": "Basic " + base64.b64encode(token.encode()).decode(),
            "X-Invoke-KV": "1",
        }
        bearer = {"Authorization": f"Bearer {token}"}
        context = ssl.create_default_context(cafile=cluster.certificate("ca.pem"))

        def ask(method, path, headers, body=None):
            connection = http.client.HTTPSConnection(
                "127.0.0.1", port, timeout=30, context=context, source_address=("127.0.0.9", 0)
            )
            self.addCleanup(connection.close)
            connection.request(
                method, path, body, {"Host": f"kv.example.com:{port}", "Origin": origin, **headers}
            )
            return connection.getresponse()

        gzip = {"Accept-Encoding": "gzip"}
        self.assertEqual(ask("GET", "/kv", {}).headers["Location"], "/kv/")
        for path in ("/kv/", "/kv/app.js", "/kv/livez"):
            self.assertEqual(ask("GET", path, gzip).status, 200, path)
        self.assertEqual(ask("GET", "/kv/app.js", {**gzip, "Host": "127.0.0.1"}).status, 200)
        self.assertEqual(ask("GET", "/kv/app.js", {"Origin": "https://other.example"}).status, 403)
        self.assertEqual(ask("GET", "/kv/metrics", {}).status, 401)
        self.assertEqual(
            json.load(ask("GET", "/kv/api/v1/openapi.json", {}))["servers"], [{"url": "/kv/api/v1"}]
        )
        self.assertEqual(Api(node).get("session")["public_url"], f"{origin}/kv")
        self.assertEqual(node.call("CONFIG", "GET", "http-url")[1].decode(), f"{origin}/kv")

        changes = ask("GET", "/kv/api/v1/changes", basic)
        self.assertEqual(
            json.load(ask("POST", "/kv/set/a%2Fb", bearer, iter([b"v" * 100]))), {"result": "OK"}
        )
        while (event := read_event(changes))[1] == "progress":
            pass
        self.assertEqual(event[1:], ("set", {"key": "a/b"}))
        self.assertEqual(
            json.load(ask("POST", "/kv", bearer, '["STRLEN", "a/b"]')), {"result": 100}
        )

        tag = ask("GET", "/kv/api/v1/key?key=a/b", {**basic, **gzip}).headers["ETag"]
        self.assertRegex(tag, "^W/")
        for status in (200, 412):
            self.assertEqual(
                ask(
                    "PUT", "/kv/api/v1/value?key=a/b", {**basic, "If-Match": tag}, b"v" * 2**21
                ).status,
                status,
            )

        self.assertEqual(
            ask("POST", "/kv/flushdb", {**bearer, "X-Forwarded-For": "192.0.2.1"}).status, 200
        )
        direct = http.client.HTTPConnection("127.0.0.1", node.http_port, 30, ("127.0.0.8", 0))
        self.addCleanup(direct.close)
        direct.request("POST", "/flushdb", headers={**bearer, "X-Forwarded-For": "192.0.2.1"})
        self.assertEqual(direct.getresponse().status, 200)
        peers = [
            record["peer"].split(":")[0]
            for record in audit_records(node.log(), action="project.clear")
        ]
        self.assertEqual(peers, ["127.0.0.9", "127.0.0.8"])

    @quick
    def test_invalid_settings_are_refused(self):
        node = self.make_cluster(1)[1]
        urls = (
            "localhost",
            "http://",
            "http://localhost:0",
            "http://a@localhost",
            "http://localhost/a?b",
            "http://[::1",
        )
        for setting, message in (
            *((f"http_public_url={url}", "http[s]://HOST") for url in urls),
            ("http_public_url=https://kv.example.com", "set auth = required"),
            ("http_trusted_proxies=localhost", "IP addresses"),
        ):
            self.assertIn(message, str(run_server("--config", node.config_path, "--set", setting)))
