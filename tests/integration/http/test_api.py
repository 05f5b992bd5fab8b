"""The API over HTTP as programs and the console use it: each role, bad input, other nodes."""

import base64
import http.client
import json
import select
import socket
import ssl
import subprocess
import timeit
from urllib.parse import urlencode

from harness.case import ClusterTest, asan, big, quick
from harness.cli import invoke_kv
from harness.fixtures.api import Api, Protected, code, read_event
from harness.wait import wait_for

MARKUP = '<img src=x onerror="alert(1)">&amp;\u2028'


class OpenTest(ClusterTest):
    """auth = off: whoever reaches loopback may do everything."""

    @asan
    @quick
    def test_keys(self):
        api = Api(self.start_cluster(1, shards=2)[1])
        keys = {
            "a": b"1",
            "user:1:name": MARKUP.encode(),
            "user:1:age": b"7",
            "user:2:name": b"\x00\xff",
            b"\xff\0": b"odd",
        }
        for key, value in keys.items():
            body = {"value_base64": base64.b64encode(value).decode()}
            status, answer = api("PUT", "key", body, project="shop", key=key)
            self.assertEqual(status, 200, answer)
            self.assertGreater(answer["version"], 0)

        def names(**query):
            entries = api.get("keys", project="shop", **query)["entries"]
            return [
                entry.get("prefix", entry.get("key", entry.get("key_base64"))) for entry in entries
            ]

        self.assertEqual(names(delimiter=":"), ["a", "user:", "/wA="])
        self.assertEqual(names(delimiter=":", prefix="user:"), ["user:1:", "user:2:"])
        self.assertEqual(names(delimiter=":", folders_only=1), ["user:"])
        self.assertEqual(names(folders_only=1), [])
        self.assertEqual(names(prefix="user:1:"), ["user:1:age", "user:1:name"])
        self.assertEqual(names(match="*name", delimiter=":"), ["user:1:name", "user:2:name"])
        self.assertEqual(names(prefix="a", limit=1), ["a"])

        found = api.get("key", project="shop", key="user:1:name")
        self.assertEqual((found["value"], found["ttl_ms"]), (MARKUP, None))
        self.assertEqual(api.get("key", project="shop", key="user:2:name")["value_base64"], "AP8=")
        status, headers, body = api.raw("GET", "/api/v1/value?project=shop&key=%ff%00")
        self.assertEqual((status, body), (200, b"odd"))
        self.assertEqual(headers["Content-Type"], "application/octet-stream")
        self.assertIn("sandbox", headers["Content-Security-Policy"])

    @asan
    @quick
    def test_changes_that_others_made_are_not_overwritten(self):
        api = Api(self.start_cluster(1, shards=1)[1])
        where = {"project": "p", "key": "k"}
        status, answer = api(
            "PUT", "key", {"value": "1", "ttl_ms": 100000, "if_version": 0}, **where
        )
        self.assertEqual(status, 200)
        first = answer["version"]
        self.assertEqual(
            code(api("PUT", "key", {"value": "2", "if_version": 0}, **where)), (409, "CHANGED")
        )
        second = api("PUT", "key", {"value": "2", "if_version": first}, **where)[1]["version"]
        self.assertGreater(second, first)
        self.assertGreater(api.get("key", **where)["ttl_ms"], 0)
        for method, body, query in (
            ("PUT", {"value": "3", "if_version": first}, {}),
            ("PATCH", {"ttl_ms": None, "if_version": first}, {}),
            ("DELETE", None, {"if_version": first}),
        ):
            self.assertEqual(
                code(api(method, "key", body, **where, **query)), (409, "CHANGED"), method
            )
        self.assertIsNone(
            api("PATCH", "key", {"ttl_ms": None, "if_version": second}, **where)[1]["ttl_ms"]
        )
        self.assertEqual(api("DELETE", "key", **where), (204, None))
        for method, body in (("GET", None), ("PATCH", {"ttl_ms": 1}), ("DELETE", None)):
            self.assertEqual(code(api(method, "key", body, **where)), (404, "NOKEY"), method)

    @quick
    def test_pages_have_each_key_once(self):
        node = self.start_cluster(1, shards=1)[1]
        api = Api(node)
        wanted = sorted(f"k{number:04}:{part}" for number in range(700) for part in "ab")
        with node.client("many") as client:
            for key in wanted:
                client.send("SET", key, "v")
            for _ in wanted:
                client.read()
        for query, expected in (
            ({}, wanted),
            ({"delimiter": ":"}, sorted({key[:6] for key in wanted})),
            ({"match": "*7?:b"}, [key for key in wanted if key[3] == "7" and key[-1] == "b"]),
        ):
            found, after = [], {}
            while after is not None:
                page = api.get("keys", project="many", limit=99, **query, **after)
                found += [entry.get("prefix", entry.get("key")) for entry in page["entries"]]
                after = {"after": page["next"]} if page["next"] else None
            self.assertEqual(found, expected)

    @asan
    @quick
    def test_keys_are_deleted_in_steps(self):
        node = self.start_cluster(1, shards=1)[1]
        api = Api(node)
        with node.client("many") as client:
            for number in range(300):
                client.call("MSET", f"a{number}", "v", f"b{number}", "v")
            client.call("SET", b"b\xff", "v")
            client.call("SET", "b", "v")
            self.assertEqual(code(api("DELETE", "keys", project="many")), (400, "ERR"))
            for query, left in (({"prefix": "a", "match": "*9"}, 572), ({"match": "b*"}, 270)):
                deleted, after = [], {}
                while after is not None:
                    asked = {"project": "many", "limit": 100, **query, **after}
                    status, step = api("DELETE", "keys", **asked)
                    self.assertEqual(status, 200, step)
                    deleted.append(step["deleted"])
                    after = {"after": step["next"]} if step["next"] else None
                self.assertLessEqual(max(deleted), 100)
                self.assertEqual(client.call("DBSIZE"), left)

    @asan
    @quick
    def test_projects(self):
        api = Api(self.start_cluster(1, shards=4)[1])
        names = sorted([f"Shop {number}" for number in range(30)] + [MARKUP, "..", "a/b?c=d"])
        for name in names:
            self.assertEqual(api("POST", "projects", {"name": name, "quota_bytes": 1000})[0], 201)
        self.assertEqual(code(api("POST", "projects", {"name": ".."})), (409, "EXISTS"))
        found, after = [], {}
        while after is not None:
            page = api.get("projects", limit=7, **after)
            self.assertEqual(page["found"], len(names))
            found += [project["name"] for project in page["projects"]]
            after = {"after": page["next"]} if page["next"] else None
        self.assertEqual(found, sorted(names, key=str.encode))
        self.assertEqual(api.get("projects", search="SHOP 2", limit=1)["found"], 11)
        for _ in range(20):
            api("GET", "key", project="Shop 7", key="k")
        self.assertGreater(api.get("project", name="Shop 7")["requests_per_second"], 1)
        self.assertEqual(api.get("project", name="Shop 8")["requests_per_second"], 0)
        for name in ("..", MARKUP):
            self.assertEqual(
                api("PATCH", "project", {"quota_bytes": 5}, name=name)[1]["quota_bytes"], 5
            )
            self.assertEqual(
                code(api("PUT", "key", {"value": "long"}, project=name, key="key")), (507, "QUOTA")
            )
            self.assertEqual(api("DELETE", "project", name=name)[0], 204)
            self.assertEqual(code(api("DELETE", "project", name=name)), (404, "NOPROJECT"))

    @asan
    @quick
    def test_changes_are_told(self):
        node = self.start_cluster(1, shards=1)[1]
        connection = http.client.HTTPConnection("127.0.0.1", node.http_port, timeout=30)
        connection.request("GET", "/api/v1/changes?project=p&prefix=user%3A")
        answer = connection.getresponse()
        self.assertEqual(answer.headers["Content-Type"], "text/event-stream")

        start, kind, _ = read_event(answer)
        self.assertEqual(kind, "progress")
        with node.client("p") as client:
            client.call("SET", "other", "1")
            client.call("SET", "user:1", "1")
            client.call("DEL", "user:1")
        told = []
        while len(told) < 2:
            index, kind, data = read_event(answer)
            self.assertGreaterEqual(index, start)
            told += [(kind, data)] if kind != "progress" else []
        self.assertEqual(told, [("set", {"key": "user:1"}), ("del", {"key": "user:1"})])
        connection.close()

    @asan
    @quick
    def test_an_event_source_goes_on_after_a_break(self):
        node = self.start_cluster(1, shards=1)[1]

        def connect(**headers):
            connection = http.client.HTTPConnection("127.0.0.1", node.http_port, timeout=30)
            self.addCleanup(connection.close)
            connection.request("GET", "/api/v1/changes?project=p&from=0", headers=headers)
            return connection.getresponse()

        def change(answer):
            found = read_event(answer)
            return found if found[1] != "progress" else change(answer)

        node.call("MSET", "a", "1", "b", "1", project="p")
        last, _, data = change(connect())  # cut off in the middle of what happened at once
        self.assertEqual(data, {"key": "a"})
        node.call("SET", "c", "1", project="p")
        answer = connect(**{"Last-Event-ID": str(last)})
        self.assertEqual([change(answer)[2]["key"] for _ in range(3)], ["a", "b", "c"])
        self.assertEqual(connect(**{"Last-Event-ID": "x"}).status, 400)

        node.stop()  # with it goes the history
        node.start()
        node.cluster.wait_ready()
        answer = connect(**{"Last-Event-ID": str(last)})
        self.assertEqual(change(answer)[1], "gone")
        node.call("SET", "d", "1", project="p")
        self.assertEqual(change(answer)[2], {"key": "d"})

    @asan
    @quick
    def test_files(self):
        """What is exported can be imported, here and with the command line's forms."""
        api = Api(self.start_cluster(1, shards=2)[1])
        values = {f"k{number}": MARKUP.encode() * number for number in range(300)}
        values[b"\xff"] = b"\0\xff"
        lines = [
            {"invoke_kv_lines": 1},
            *(
                {
                    "key_base64": base64.b64encode(
                        key if isinstance(key, bytes) else key.encode()
                    ).decode(),
                    "value_base64": base64.b64encode(value).decode(),
                }
                for key, value in values.items()
            ),
            {"key": "soon", "value": "gone", "ttl_ms": 100000},
            {"invoke_kv_end": len(values) + 1},
        ]
        file = "".join(json.dumps(line) + "\n" for line in lines).encode()

        def send(text, **query):
            status, _, answer = api.raw("POST", f"/api/v1/import?{urlencode(query)}", text)
            return status, json.loads(answer)

        self.assertEqual(send(file, project="a", dry_run=1)[1]["keys"], 302)
        self.assertEqual(api.get("keys", project="a")["entries"], [])
        self.assertEqual(send(file, project="a")[1]["keys"], 302)
        status, headers, exported = api.raw("GET", "/api/v1/export?project=a&format=lines")
        self.assertEqual(status, 200)
        self.assertIn("attachment", headers["Content-Disposition"])
        self.assertEqual(len(exported.splitlines()), 304)
        api("PUT", "key", {"value": "1"}, project="b", key="other")
        self.assertEqual(send(exported, project="b", strategy="replace")[1]["keys"], 302)
        self.assertEqual(api("GET", "key", project="b", key="other")[0], 404)
        self.assertGreater(api.get("key", project="b", key="soon")["ttl_ms"], 0)

        self.assertEqual(send(b"key,value\nx,1\ny,2\n", project="c", format="csv")[1]["keys"], 2)
        self.assertEqual(
            api.raw("GET", "/api/v1/export?project=c&format=object")[2],
            b'{\n  "x": 1,\n  "y": 2\n}\n',
        )
        for text in (b"", b"{", b"\xfe", b'{"x": ', exported[:-30]):
            status, answer = send(text, project="b", strategy="replace")
            self.assertEqual(status, 400, answer)
        self.assertEqual(len(api.get("keys", project="b", limit=1000)["entries"]), 302)
        status, _, answer = api.raw("GET", "/api/v1/export?project=b&format=object")
        self.assertEqual(status, 400, answer)
        api("POST", "projects", {"name": "small", "quota_bytes": 100})
        self.assertEqual(send(exported, project="small", strategy="replace")[0], 507)

    @quick
    def test_an_export_contains_each_key_once(self):
        self.check_large_export()

    @big
    def test_an_export_is_as_fast_as_the_command_lines(self):
        api_s, command_s = (
            min(timeit.repeat(run, number=1, repeat=3)) for run in self.check_large_export()
        )
        self.assertLess(api_s, 5 * command_s)

    def check_large_export(self):
        """Returns two functions that repeat the export, through the API and the command line."""
        cluster = self.start_cluster(1, shards=1)
        node = cluster[1]
        keys = {f"k{number:05}".encode(): b"v" * (number % 50) for number in range(10000)}
        keys |= {b"long" + bytes([65 + n]) * 65000: b"v" for n in range(20)}
        keys |= {f"large{n}".encode(): b"v" * 700000 for n in range(5)}
        with node.client("many") as client:
            for key, value in keys.items():
                client.send("SET", key, value)
            for _ in keys:
                client.read()

        def export():
            return Api(node).raw("GET", "/api/v1/export?project=many&format=lines")[2]

        def export_by_command():
            return invoke_kv([node], "--project", "many", "export", "--format", "lines")[1]

        lines = [json.loads(line) for line in export().splitlines()]
        found = [(line["key"].encode(), line["value"].encode()) for line in lines[1:-1]]
        self.assertEqual(found, sorted(keys.items()))
        return export, export_by_command

    @quick
    def test_tables(self):
        api = Api(self.start_cluster(1, shards=1)[1])

        def send(query, text):
            status, _, answer = api.raw("POST", f"/api/v1/import?project=p&{query}", text)
            self.assertEqual(status, 200, answer)
            return json.loads(answer)

        dump = "INSERT INTO `kv` (`key`, `value`, `note`) VALUES ('a', 'J\\'\u00fc', 'x');\n"
        answer = send("table=kv&encoding=latin1&dry_run=1", dump.encode("latin1"))
        self.assertEqual((answer["stored"], answer["left_out_columns"]), (False, ["note"]))
        self.assertTrue(send("table=kv&encoding=latin1&dry_run=0", dump.encode("latin1"))["stored"])
        status, headers, table = api.raw("GET", "/api/v1/export?project=p&format=csv")
        self.assertEqual((status, headers["Content-Type"]), (200, "text/csv; charset=utf-8"))
        self.assertEqual(table.decode(), 'key,value,ttl_ms\n"a","J\'\u00fc",\n')

    @quick
    def test_imports_hold_little(self):
        """Whoever may write could else have a node gather hundreds of megabytes for one value."""
        node = self.start_cluster(1, shards=1, max_value=2**20)[1]
        value = b'{"k": "' + b"v" * (6 * 2**20)
        head = b"POST /api/v1/import?project=p HTTP/1.1\r\nHost: localhost\r\nX-Invoke-KV: 1\r\n"
        head += b"Content-Length: 999999999\r\n\r\n"

        def send(size):
            client = socket.create_connection(("127.0.0.1", node.http_port), 30)
            self.addCleanup(client.close)
            client.sendall(head + value + b"v" * size)
            return client

        self.assertIn(b"longer than", send(2**21).recv(1000))
        waiting = [send(0) for _ in range(4)]
        answered = select.select(waiting, [], [], 5)[0]
        self.assertEqual([client.recv(1000).split()[1] for client in answered], [b"429"])

    @asan
    @quick
    def test_bad_input(self):
        node = self.start_cluster(1, shards=1)[1]
        api = Api(node)
        cases = [
            ("GET", "keys", None, {}, 400),
            ("GET", "keys", None, {"project": "x" * 600}, 413),
            ("GET", "keys", None, {"project": "p", "limit": "1e3"}, 400),
            ("GET", "keys", None, {"project": "p", "limit": "99999999999999999999"}, 400),
            ("GET", "keys", None, {"project": "p", "after": "xyz"}, 400),
            ("GET", "keys", None, {"project": "p", "match": "*" * 2000}, 413),
            ("GET", "key", None, {"project": "p"}, 400),
            ("GET", "key", None, {"project": "p", "key": "k" * 65537}, 413),
            ("GET", "changes", None, {"project": "p", "from": "-1"}, 400),
            ("PUT", "key", {}, {"project": "p", "key": "k"}, 400),
            ("PUT", "key", [], {"project": "p", "key": "k"}, 400),
            ("PUT", "key", {"value": 7}, {"project": "p", "key": "k"}, 400),
            ("PUT", "key", {"value_base64": "A"}, {"project": "p", "key": "k"}, 400),
            ("PUT", "key", {"value": "v", "ttl_ms": 0}, {"project": "p", "key": "k"}, 400),
            ("PUT", "key", {"value": "v", "ttl_ms": 1.5}, {"project": "p", "key": "k"}, 400),
            ("PUT", "key", {"value": "v", "ttl_ms": 2**63}, {"project": "p", "key": "k"}, 400),
            ("PUT", "key", {"value": "v", "if_version": "1"}, {"project": "p", "key": "k"}, 400),
            ("POST", "projects", {"name": ""}, {}, 400),
            ("POST", "projects", {"name": "\n"}, {}, 400),
            ("POST", "projects", {"name": "n", "token": 1}, {}, 400),
            ("POST", "projects", {"name": "n", "token": {"access": "all"}}, {}, 400),
            ("PATCH", "project", {"quota_bytes": -1}, {"name": "n"}, 400),
            ("PUT", "cluster", {}, {}, 405),
            ("GET", "nothing", None, {}, 404),
            ("GET", "projects", None, {"limit": "-1"}, 400),
            ("GET", "projects", None, {"limit": 2**62}, 400),
        ]
        for method, path, body, query, status in cases:
            with self.subTest(method=method, path=path, body=body, query=str(query)[:60]):
                found, answer = api(method, path, body, **query)
                self.assertEqual(found, status, answer)
                self.assertTrue(answer["error"]["message"])
        for text in (b"", b"{", b'{"value": "\xff"}', b"[" * 5000, b'{"value": "\\ud800"}'):
            self.assertEqual(api.raw("PUT", "/api/v1/key?project=p&key=k", text)[0], 400, text[:20])
        self.assertEqual(api.raw("GET", "/api/v1/keys?project=p%zz")[0], 400)
        self.assertEqual(api.raw("PUT", "/api/v1/tokens")[1]["Allow"], "GET, POST, DELETE")
        twice = b'{"value": "1", "value": "2"}'  # everybody else takes the last one
        self.assertEqual(api.raw("PUT", "/api/v1/key?project=p&key=twice", twice)[0], 200)
        self.assertEqual(api.get("key", project="p", key="twice")["value"], "2")
        head = b"PUT /api/v1/key?project=p&key=k HTTP/1.1\r\nHost: localhost\r\nX-Invoke-KV: 1\r\n"
        for rest in (b"Content-Length: 50\r\n\r\n{", b"Content-Length: 9999999999999\r\n\r\n{}"):
            with socket.create_connection(("127.0.0.1", node.http_port), 30) as client:
                client.sendall(head + rest)
                client.shutdown(socket.SHUT_WR)
                self.assertRegex(client.recv(100), rb"^HTTP/1.1 4\d\d ")
        self.assertEqual(node.call("EXISTS", "k", project="p"), 0)

    @quick
    def test_names_that_are_not_known_are_refused(self):
        """Whoever names something counts on it: a lock is not taken twice, and ends."""
        node = self.start_cluster(1, shards=1)[1]
        api = Api(node)
        key = {"project": "p", "key": "k"}
        node.call("SET", "k", "old", project="p")
        for method, path, body, query, hint in (
            ("PUT", "key", {"value": "v", "ttl": 60000}, key, "did you mean 'ttl_ms'?"),
            ("PUT", "key", {"value": "v", "nx": True}, key, "one of: value "),
            ("PUT", "key", {"value": "v"}, {**key, "if_version": 0}, "belongs in the body"),
            ("PUT", "key", {"value": "v", "project": "q"}, key, "belongs in the query"),
            ("PUT", "value", {"value": "v"}, {**key, "ttl": 60000}, "did you mean 'ttl_ms'?"),
            ("PATCH", "key", {"ttl_ms": 5, "ifVersion": 1}, key, "did you mean 'if_version'?"),
            ("DELETE", "key", None, {**key, "version": 1}, "did you mean 'if_version'?"),
            ("DELETE", "key", {"if_version": 1}, key, "belongs in the query"),
            ("GET", "keys", None, {"project": "p", "prefx": "a"}, "did you mean 'prefix'?"),
            ("GET", "session", None, {"nodes": 1}, "accepts none"),
            ("POST", "import", {"a": 1}, {"project": "p", "dryrun": 1}, "did you mean 'dry_run'?"),
            (
                "POST",
                "projects",
                {"name": "n", "token": {"access": "readonly", "expires": 5}},
                {},
                "did you mean 'expires_ms'?",
            ),
        ):
            with self.subTest(method=method, path=path, body=body, query=query):
                status, answer = api(method, path, body, **query)
                self.assertEqual(status, 400, answer)
                self.assertIn(hint, answer["error"]["message"])
        form = {"Content-Type": "multipart/form-data; boundary=x"}
        for method, path in (("PUT", "value?project=p&key=k"), ("POST", "import?project=p")):
            status, _, answer = api.raw(method, f"/api/v1/{path}", "--x", form)
            self.assertEqual(status, 400)
            self.assertIn(b"--data-binary", answer)
        status, answer = api("DELETE", "project", None, {"If-Match": "*"}, name="p")
        self.assertEqual(status, 400)
        self.assertIn("If-Match", answer["error"]["message"])
        self.assertEqual(node.call("GET", "k", project="p"), b"old")
        self.assertEqual(api("GET", "key", **key, _=17)[0], 200)
        self.assertEqual(api("DELETE", "key", {}, **key)[0], 204)

    @quick
    def test_other_sites_get_nothing(self):
        node = self.start_cluster(1, shards=1)[1]
        api = Api(node)
        own = f"http://127.0.0.1:{node.http_port}"
        for headers, expected in (
            ({"Host": "evil.example"}, (421, "HOST")),
            ({"Origin": "http://evil.example"}, (403, "ORIGIN")),
            ({"Origin": "null"}, (403, "ORIGIN")),
            ({"Origin": "http://127.0.0.1:1"}, (403, "ORIGIN")),
        ):
            self.assertEqual(code(api("GET", "cluster", headers=headers)), expected)
        self.assertEqual(api("GET", "cluster", headers={"Origin": own})[0], 200)
        del api.headers["X-Invoke-KV"]
        self.assertEqual(code(api("DELETE", "project", name="p")), (403, "NOHEADER"))
        self.assertEqual(api("GET", "session")[0], 200)


class RolesTest(Protected):
    @asan
    @quick
    def test_each_role_sees_what_its_commands_allow(self):
        cluster = self.start_protected(3)
        cluster.start()
        node, other = cluster[1], cluster[2]
        admin = self.sign_in(node, "admin", cluster.admin_secret)
        self.assertEqual((admin["role"], admin["project"]), ("admin", None))
        api = Api(other, session=admin["session"])  # every node accepts it
        for name in ("shop", "bank"):
            self.assertEqual(api("POST", "projects", {"name": name})[0], 201)
            self.assertEqual(api("PUT", "key", {"value": "v"}, project=name, key="k")[0], 200)
        writer = api("POST", "tokens", {"access": "readwrite"}, project="shop")[1]
        reader = api(
            "POST", "tokens", {"access": "readonly", "expires_ms": 3600000}, project="shop"
        )[1]
        users = {
            "admin": ("admin", cluster.admin_secret),
            "service": ("service", cluster.service_secret),
            "writer": ("shop", writer["token"]),
            "reader": ("shop", reader["token"]),
        }
        asks = {
            "cluster": ("GET", "cluster", None, {}),
            "create": ("POST", "projects", {"name": "new"}, {}),
            "quota": ("PATCH", "project", {"quota_bytes": 1000}, {"name": "shop"}),
            "tokens": ("GET", "tokens", None, {"project": "shop"}),
            "delete": ("DELETE", "project", None, {"name": "new"}),
            "write": ("PUT", "key", {"value": "w"}, {"project": "shop", "key": "k"}),
            "read": ("GET", "key", None, {"project": "shop", "key": "k"}),
            "elsewhere": ("GET", "key", None, {"project": "bank", "key": "k"}),
        }
        allowed = {
            "admin": set(asks),
            "service": {"cluster", "create", "write", "read", "elsewhere"},
            "writer": {"write", "read"},
            "reader": {"read"},
        }
        for role, login in users.items():
            session = self.sign_in(node, *login)
            self.assertEqual(session["role"], role)
            self.assertEqual(session["project"], "shop" if login[0] == "shop" else None)
            for asker in (Api(node, session=session["session"]), Api(node, login=login)):
                self.assertEqual(asker.get("session")["role"], role)
                seen = [project["name"] for project in asker.get("projects")["projects"]]
                self.assertEqual("bank" in seen, role in ("admin", "service"))
                for name, (method, path, body, query) in asks.items():
                    with self.subTest(role=role, name=name):
                        status, answer = asker(method, path, body, **query)
                        if name in allowed[role]:
                            self.assertIn(status, (200, 201, 204, 409), answer)
                        else:
                            self.assertEqual((status, answer["error"]["code"]), (403, "NOPERM"))
                        if name in session["may"]:
                            self.assertEqual(session["may"][name], name in allowed[role])
        held = Api(node, session=self.sign_in(node, "shop", writer["token"])["session"])
        self.assertEqual(held("GET", "keys")[0], 200)
        self.assertEqual(api("DELETE", "tokens", project="shop", id=writer["id"])[0], 204)
        wait_for(lambda: code(held("GET", "keys")) == (401, "NOAUTH"), "the token to end")
        self.assertEqual(held.get("session")["role"], "none")

    @asan
    @quick
    def test_sessions_end(self):
        cluster = self.start_protected()
        cluster.start()
        node = cluster[1]
        self.assertEqual(Api(node).get("session")["role"], "none")
        self.assertEqual(code(Api(node)("GET", "cluster")), (401, "NOAUTH"))
        _, headers, _ = Api(node).raw("GET", "/api/v1/cluster")
        self.assertEqual(headers["WWW-Authenticate"], "Bearer")
        for user, secret in (
            ("admin", "wrong"),
            ("nobody", "x" * 70),
            ("service", cluster.admin_secret),
        ):
            answer = Api(node)("POST", "session", {"user": user, "secret": secret})
            self.assertEqual(code(answer), (401, "WRONGPASS"))
            self.assertNotIn(secret, json.dumps(answer))
        session = self.sign_in(node, "admin", cluster.admin_secret)["session"]
        api = Api(node, session=session)
        renewed = Api(node, session=api("POST", "session/renew")[1]["session"])
        self.assertEqual(renewed("GET", "cluster")[0], 200)
        self.assertEqual(renewed("DELETE", "session")[0], 204)
        for ended in (api, renewed):
            self.assertEqual(code(ended("GET", "cluster")), (401, "NOAUTH"))
        forged = Api(node, session=session[:-6] + "AAAAA=")
        self.assertEqual(code(forged("GET", "cluster")), (401, "NOAUTH"))
        self.assertNotIn(cluster.admin_secret, node.log())

    @quick
    def test_a_sign_out_counts_on_every_node(self):
        """Also on one that was down, when the node that was asked is gone."""
        cluster = self.start_protected(3)
        cluster.start()
        first, second, third = cluster.nodes
        ended, lasting = (
            self.sign_in(first, "admin", cluster.admin_secret)["session"] for _ in range(2)
        )
        self.assertEqual(Api(third, session=ended)("GET", "projects")[0], 200)
        third.kill()
        self.assertEqual(Api(first, session=ended)("DELETE", "session")[0], 204)
        wait_for(
            lambda: code(Api(second, session=ended)("GET", "projects")) == (401, "NOAUTH"),
            "the second node to hear of it",
        )
        first.kill()
        third.start()

        def ask(session):
            try:
                return Api(third, session=session)("GET", "session")
            except OSError:
                return None, {}

        def first_answer():
            status, answer = ask(ended)
            return status not in (None, 503) and (status, answer.get("role"))

        self.assertEqual(wait_for(first_answer, "the third node to hear of it"), (200, "none"))
        self.assertEqual(ask(lasting)[1]["role"], "admin")

    @asan
    @quick
    def test_streams_end_with_their_session(self):
        cluster = self.start_protected()
        cluster.start()
        node = cluster[1]
        api = Api(node, session=self.sign_in(node, "admin", cluster.admin_secret)["session"])
        api("POST", "projects", {"name": "p"})
        connection = http.client.HTTPConnection("127.0.0.1", node.http_port, timeout=30)
        connection.request("GET", "/api/v1/changes?project=p", headers=api.headers)
        answer = connection.getresponse()
        self.assertIn(b"id: ", answer.readline())
        other = Api(node, login=("admin", cluster.admin_secret))
        self.assertEqual(api("DELETE", "session")[0], 204)
        self.assertEqual(other("PUT", "key", {"value": "v"}, project="p", key="secret")[0], 200)
        for line in answer:  # until its end
            self.assertNotIn(b"secret", line)
        connection.close()

    @quick
    def test_too_many_wrong_secrets(self):
        cluster = self.start_protected(login_failures=3)
        cluster.start()
        wrong = {"user": "admin", "secret": "wrong"}
        answers = [code(Api(cluster[1])("POST", "session", wrong)) for _ in range(4)]
        self.assertEqual(answers, 3 * [(401, "WRONGPASS")] + [(429, "BUSY")])

    @quick
    def test_other_hosts(self):
        """From an address that is not loopback: TLS, a secret for figures, no plaintext."""
        addresses = subprocess.run(
            ["hostname", "-I"], capture_output=True, text=True, check=False
        ).stdout.split()
        address = next(
            (text for text in addresses if "." in text and not text.startswith("127.")), None
        )
        if address is None:
            self.skipTest("this machine has no address but loopback")
        cluster = self.start_protected()
        cluster.use_tls(clients="required")
        node = cluster[1]
        node.write_config(http_listen=f"0.0.0.0:{node.http_port}")
        cluster.start()
        context = ssl.create_default_context(cafile=cluster.certificate("ca.pem"))
        context.check_hostname = False
        plain, tls = Api(node, address), Api(node, address, context)
        for path in ("/", "/livez", "/metrics", "/api/v1/session"):
            self.assertEqual(plain.raw("GET", path)[0], 403, path)
        self.assertEqual(tls.raw("GET", "/livez")[0], 200)
        self.assertEqual(tls.raw("GET", "/metrics")[0], 401)
        login = ("service", cluster.service_secret)
        self.assertEqual(Api(node, address, context, login=login).raw("GET", "/metrics")[0], 200)
        self.assertEqual(tls.get("session")["role"], "none")
        self.assertEqual(Api(node).raw("GET", "/metrics")[0], 200)  # loopback is as it always was


class ClusterViewTest(ClusterTest):
    @asan
    def test_a_node_dies(self):
        cluster = self.start_cluster(3, shards=2)
        api = Api(cluster[1])
        wait_for(lambda: api.get("cluster")["state"] == "good", "all to be well")
        view = api.get("cluster")
        self.assertEqual([node["id"] for node in view["nodes"]], [1, 2, 3])
        urls = [f"http://127.0.0.1:{node.http_port}" for node in cluster.nodes]
        wait_for(lambda: [node["url"] for node in api.get("cluster")["nodes"]] == urls, "addresses")
        self.assertEqual(api.get("session")["nodes"], urls)
        status, headers, _ = api.raw("GET", "/api/v1/cluster", headers={"Origin": urls[1]})
        self.assertEqual((status, headers["Access-Control-Allow-Origin"]), (200, urls[1]))
        for node in view["nodes"]:
            self.assertTrue(node["up"] and node["ready"])
            self.assertGreater(node["memory_bytes"], 0)
            self.assertGreater(node["disk_total_bytes"], node["disk_free_bytes"])
        self.assertTrue(any(event["event"] == "leads" for event in view["events"]))
        cluster[3].kill()
        wait_for(lambda: api.get("cluster")["state"] == "degraded", "the death to be seen")

        def cure():
            problems = api.get("cluster")["problems"]
            return next(
                (found["cure"] for found in problems if found["text"].startswith("node 3 is down")),
                None,
            )

        self.assertIn("systemctl start", wait_for(cure, "the death to be told"))
        self.assertFalse(api.get("cluster")["nodes"][2]["up"])

    @quick
    def test_event_streams_leave_the_rest_alone(self):
        """Behind a proxy all clients have one address."""
        node = self.start_cluster(
            1, shards=1, max_connections_per_project=64, http_max_connections=16
        )[1]

        def follow(project, **headers):
            connection = http.client.HTTPConnection("127.0.0.1", node.http_port, timeout=30)
            self.addCleanup(connection.close)
            connection.request("GET", f"/api/v1/changes?project={project}", headers=headers)
            answer = connection.getresponse()
            return answer.status, answer, connection

        streams = [follow("p") for _ in range(64)]
        self.assertEqual({status for status, _, _ in streams}, {200})
        wait_for(lambda: Api(node).raw("GET", "/readyz")[0] == 200, "the node to be ready")
        for path in ("/metrics", "/api/v1/session"):
            self.assertEqual(Api(node).raw("GET", path)[0], 200, path)
        status, answer, _ = follow("p")
        self.assertEqual((status, answer.headers["Retry-After"]), (429, "1"))
        self.assertIn("max_connections_per_project", json.load(answer)["error"]["message"])
        self.assertEqual(follow("another")[0], 200)
        # Who was listening already is told to come back, not to go away.
        _, answer, _ = follow("p", **{"Last-Event-ID": "5"})
        self.assertEqual((answer.status, answer.readline()), (200, b"retry: 1000\n"))
        for _, answer, connection in streams:
            answer.close()
            connection.close()
        wait_for(lambda: follow("p")[0] == 200, "the streams that were closed to end")

    @quick
    def test_idle_connections_make_room(self):
        node = self.start_cluster(1, shards=1, http_max_connections=256)[1]
        address = ("127.0.0.1", node.http_port)
        idle = [socket.create_connection(address, 30) for _ in range(300)]
        for path in ("/livez", "/api/v1/session"):
            self.assertEqual(Api(node).raw("GET", path)[0], 200, path)
        self.assertEqual(idle[0].recv(1), b"")
        for connection in idle:
            connection.close()
