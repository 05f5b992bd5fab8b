"""Many keys in one request over HTTP, and changes that depend on a version, said by headers."""

import base64
import json
import subprocess
import threading

from harness.case import ClusterTest, asan, quick
from harness.fixtures.api import Api, code
from harness.wait import wait_for


def curl(node, *arguments, path="key?project=p&key=k"):
    """(status, headers, body) as curl has them."""
    run = subprocess.run(
        ["curl", "-sS", "-i", *arguments, f"http://127.0.0.1:{node.http_port}/api/v1/{path}"],
        capture_output=True,
        timeout=60,
        check=True,
    )
    head, _, body = run.stdout.partition(b"\r\n\r\n")
    status, *lines = head.decode().split("\r\n")
    headers = dict(line.split(": ", 1) for line in lines)
    return int(status.split()[1]), headers, body


class ManyKeysTest(ClusterTest):
    def test_an_export_never_makes_an_expiring_key_permanent(self):
        """A key has a TTL of 0 between its expiry and the log entry that removes it."""
        node = self.start_cluster(1, shards=1)[1]
        script = "for i = 1, #KEYS do redis.call('SET', KEYS[i], 'v', 'PX', 5 * i) end"
        node.call("EVAL", script, 200, *range(200), project="p")

        def is_empty():
            status, _, body = Api(node).raw("GET", "/api/v1/export?project=p")
            self.assertEqual(status, 200)
            rows = [json.loads(line) for line in body.splitlines()[1:-1]]
            permanent.extend(row for row in rows if not row.get("ttl_ms"))
            return not rows

        permanent = []
        wait_for(is_empty, "all keys to expire")
        self.assertEqual(permanent, [])

    @asan
    @quick
    def test_keys_are_read_by_their_names(self):
        cluster = self.start_cluster(3, shards=2)
        cluster[2].call("MSET", "a", "1", "b", "2", "empty", "", project="p")
        cluster[1].call("SET", b"\xff", b"\x00\xff", "PX", "100000", project="p")
        cluster[1].call("SET", "large", "v" * (2**20 + 1), project="p")
        api = Api(cluster[3])

        def read(**names):
            status, answer = api("POST", "keys/read", names, project="p")
            self.assertEqual((status, answer.get("left")), (200, 0), answer)
            return answer["entries"]

        names = ["b", "none", "large", "a", "b", "empty"]
        entries = read(keys=names)
        self.assertEqual([entry["key"] for entry in entries], names)
        self.assertEqual([entry.get("value") for entry in entries], ["2", None, None, "1", "2", ""])
        self.assertEqual([entry.get("size") for entry in entries], [1, None, 2**20 + 1, 1, 1, 0])
        self.assertEqual(entries[1], {"key": "none", "version": 0})
        for entry in entries:
            if entry["version"]:
                found = api.get("key", project="p", key=entry["key"])
                self.assertEqual(entry, found)
        (entry,) = read(keys_base64=["/w=="])
        self.assertEqual((entry["key_base64"], entry["value_base64"]), ("/w==", "AP8="))
        self.assertGreater(entry["ttl_ms"], 0)

    @quick
    def test_an_answer_that_is_full_says_what_is_left(self):
        node = self.start_cluster(1, shards=1)[1]
        names = [f"k{number}" for number in range(20)]
        for name in names:
            node.call("SET", name, name * 300000, project="p")
        api, found, requests = Api(node), {}, 0
        wanted = names
        while wanted:
            status, answer = api("POST", "keys/read", {"keys": wanted}, project="p")
            self.assertEqual(status, 200)
            self.assertEqual(len(answer["entries"]) + answer["left"], len(wanted))
            self.assertTrue(answer["entries"])
            found |= {entry["key"]: entry["value"] for entry in answer["entries"]}
            wanted = wanted[len(answer["entries"]) :]
            requests += 1
        self.assertEqual(found, {name: name * 300000 for name in names})
        self.assertGreater(requests, 2)

    @asan
    @quick
    def test_a_page_comes_with_values(self):
        cluster = self.start_cluster(1, shards=1)
        node = cluster[1]
        values = {f"user:{number:03}": str(number) * 50000 for number in range(100)}
        node.call("MSET", *(word for entry in values.items() for word in entry), project="p")
        node.call("MSET", "other", "1", "user", "v" * (2**20 + 1), project="p")
        api, found, after = Api(node), {}, {}
        while after is not None:
            page = api.get("keys", project="p", prefix="user:", limit=1000, values=1, **after)
            found |= {entry["key"]: entry["value"] for entry in page["entries"]}
            after = {"after": page["next"]} if page["next"] else None
        self.assertEqual(found, values)
        (entry,) = api.get("keys", project="p", prefix="user", limit=1, values=1)["entries"]
        self.assertEqual((entry["size"], "value" in entry), (2**20 + 1, False))
        (entry,) = api.get("keys", project="p", prefix="other")["entries"]
        self.assertNotIn("value", entry)

    @asan
    @quick
    def test_each_key_is_written_for_itself(self):
        cluster = self.start_cluster(3, shards=1, max_value=300000)
        api = Api(cluster[2])
        cluster[1].call("MSET", "old", "1", "mine", "1", project="p")
        cluster[1].call("SET", "keeps", "1", "PX", "100000", project="p")
        version = api.get("key", project="p", key="mine")["version"]
        binary = base64.b64encode(b"\xff\x00").decode()
        entries = [
            {"key": "new", "value": "v", "ttl_ms": 100000, "if_version": 0},
            {"key": "old", "value": "v", "if_version": 0},
            {"key": "mine", "value": "v", "if_version": version},
            {"key": "", "value": "v"},
            {"key": "large", "value": "v" * 300001},
            {"key": "keeps", "value": "v"},
            {"key_base64": binary, "value_base64": binary},
        ]
        status, answer = api("POST", "keys/write", {"entries": entries}, project="p")
        self.assertEqual((status, answer["stored"], answer["left"]), (200, 4, 0), answer)
        failed = [(entry["key"], entry["error"]["code"]) for entry in answer["failed"]]
        self.assertEqual(sorted(failed), [("", "TOOBIG"), ("large", "TOOBIG"), ("old", "CHANGED")])
        names = ["new", "old", "mine", "large", "keeps"]
        found = api("POST", "keys/read", {"keys": names}, project="p")[1]["entries"]
        self.assertEqual([entry.get("value") for entry in found], ["v", "1", "v", None, "v"])
        self.assertEqual([bool(entry.get("ttl_ms")) for entry in found], [True, 0, 0, 0, True])
        self.assertEqual(cluster[3].call("GET", b"\xff\x00", project="p"), b"\xff\x00")

        many = [{"key": f"k{number}", "value": "v" * 5000} for number in range(1000)]
        status, answer = api("POST", "keys/write", {"entries": many}, project="p")
        self.assertEqual((status, answer), (200, {"stored": 1000, "failed": [], "left": 0}))
        self.assertEqual(cluster[1].call("DBSIZE", project="p"), 1005)

    @asan
    @quick
    def test_several_keys_change_as_one(self):
        cluster = self.start_cluster(3, shards=1)
        api = Api(cluster[2])
        api("POST", "projects", {"name": "p", "quota_bytes": 1000})

        def atomic(*writes, checks=()):
            body = {"writes": writes, **({"checks": checks} if checks else {})}
            return api("POST", "atomic", body, project="p")

        binary = base64.b64encode(b"\xff\x00").decode()
        stock = {"key": "stock", "type": "sum", "number": 9}
        order = {"key": "order", "value": "2 apples", "ttl_ms": 100000}
        status, answer = atomic(stock, order, {"key_base64": binary, "value_base64": binary})
        self.assertEqual(status, 200, answer)
        version = answer["versions"][0]
        self.assertEqual(api.get("key", project="p", key="stock")["version"], version)
        self.assertEqual(cluster[1].call("GET", b"\xff\x00", project="p"), b"\xff\x00")

        sold = [
            {**stock, "number": -2},
            {"key": "order", "value": "none"},
            {"key": "stock", "type": "expire", "ttl_ms": 100000},
            {"key": "none", "type": "delete"},
        ]
        checks = [{"key": "order", "value": "2 apples"}, {"key": "stock", "version": version}]
        status, answer = atomic(*sold, checks=checks)
        self.assertEqual((status, [bool(new) for new in answer["versions"]]), (200, [1, 1, 1, 0]))
        for key, value in (("stock", "7"), ("order", "none")):
            found = api.get("key", project="p", key=key)
            self.assertEqual((found["value"], found["ttl_ms"] > 50000), (value, True))
        self.assertEqual(atomic({"key": "stock", "type": "expire", "ttl_ms": None})[0], 200)
        self.assertIsNone(api.get("key", project="p", key="stock")["ttl_ms"])

        gone = {"key": "stock", "type": "delete"}
        missing = [{"key": "none", "version": 0}]
        for writes, checks, expected, words in (
            ([gone], [*missing, *checks], (409, "CHANGED"), "check 2 failed"),
            ([gone, {**stock, "key": "order"}], missing, (400, "ERR"), "write 2: value is not an"),
            ([gone, {"key": "l", "value": "v" * 999}], missing, (507, "QUOTA"), "write 2: project"),
            ([gone, {"key": "", "value": "v"}], missing, (413, "TOOBIG"), "write 2: key of 0"),
            ([gone], [{"key": "", "version": 0}], (413, "TOOBIG"), "check 1: key of 0 bytes"),
            ([gone], [{"key": "k"}], (400, "ERR"), "element 1: a check requires either"),
            ([gone, {"key": "k"}], [], (400, "ERR"), "element 2: value is missing"),
            ([gone, {**gone, "number": 1}], [], (400, "ERR"), "element 2: this type of write"),
            ([gone, {**stock, "number": 2**63}], [], (400, "ERR"), "number is not a 64-bit"),
            ([gone, {**stock, "type": "add"}], [], (400, "ERR"), "type is"),
            ([gone] * 600, missing * 600, (413, "TOOBIG"), "at most 1000 parts"),
        ):
            with self.subTest(words=words):
                answer = atomic(*writes, checks=checks)
                self.assertEqual(code(answer), expected, answer)
                self.assertIn(words, answer[1]["error"]["message"])
        self.assertEqual(cluster[1].call("GET", "stock", project="p"), b"7")

    @quick
    def test_what_finds_no_room_is_named(self):
        api = Api(self.start_cluster(1, shards=1)[1])
        api("POST", "projects", {"name": "small", "quota_bytes": 1000})
        entries = [{"key": f"k{number}", "value": "v" * 300} for number in range(5)]
        status, answer = api("POST", "keys/write", {"entries": entries}, project="small")
        self.assertEqual((status, answer["stored"], answer["left"]), (200, 3, 0))
        failed = [(entry["key"], entry["error"]["code"]) for entry in answer["failed"]]
        self.assertEqual(failed, [("k3", "QUOTA"), ("k4", "QUOTA")])

    @quick
    def test_a_ttl_beyond_the_limit_fails_only_its_key(self):
        api = Api(self.start_cluster(1, shards=1)[1])
        entries = [{"key": "late", "value": "v", "ttl_ms": 1 << 53}, {"key": "k", "value": "v"}]
        status, answer = api("POST", "keys/write", {"entries": entries}, project="p")
        self.assertEqual((status, answer["stored"]), (200, 1))
        self.assertEqual([entry["key"] for entry in answer["failed"]], ["late"])

    @asan
    @quick
    def test_keys_are_deleted_and_expire_together(self):
        node = self.start_cluster(1, shards=1)[1]
        api = Api(node)
        names = [f"k{number}" for number in range(300)]
        node.call("MSET", *(word for name in names for word in (name, "v")), project="p")
        self.assertEqual(
            api("POST", "keys/delete", {"keys": [*names[:100], "none"]}, project="p"),
            (200, {"deleted": 100}),
        )

        def change(ttl_ms):
            changed, after = 0, {}
            while after is not None:
                query = {"project": "p", "match": "k2*", "limit": 70, **after}
                status, step = api("PATCH", "keys", {"ttl_ms": ttl_ms}, **query)
                self.assertEqual(status, 200, step)
                changed += step["changed"]
                after = {"after": step["next"]} if step["next"] else None
            return changed

        self.assertEqual((change(100000), change(None), change(None)), (100, 100, 0))
        self.assertEqual(change(1), 100)
        wait_for(lambda: node.call("DBSIZE", project="p") == 100, "the keys to expire")

    @asan
    @quick
    def test_bad_requests_change_nothing(self):
        node = self.start_cluster(1, shards=1)[1]
        api = Api(node)
        good = {"key": "k", "value": "v"}
        for path, body, words in (
            ("keys/read", {}, "keys is missing"),
            ("keys/read", {"keys": "k"}, "not an array"),
            ("keys/read", {"keys": []}, "1 to 1000"),
            ("keys/read", {"keys": ["k"] * 1001}, "not 1001"),
            ("keys/read", {"keys": ["k", 7]}, "element 2: expected a valid string"),
            ("keys/read", {"keys_base64": ["AA==", "A"]}, "element 2: expected a valid base64"),
            ("keys/read", {"names": ["k"]}, "keys_base64"),
            ("keys/delete", {"keys": ["k", ""]}, "element 2: a key must have 1 to"),
            ("keys/write", {"entries": [good, "k"]}, "element 2: expected a JSON object"),
            ("keys/write", {"entries": [good, {"key": "k"}]}, "element 2: value is missing"),
            ("keys/write", {"entries": [good, {**good, "ttl": 5}]}, "did you mean 'ttl_ms'"),
            ("keys/write", {"entries": [good, {**good, "ttl_ms": 0}]}, "element 2: ttl_ms must be"),
            ("keys/write", {"entries": [good], "project": "q"}, "belongs in the query"),
        ):
            with self.subTest(path=path, body=str(body)[:80]):
                status, answer = api("POST", path, body, project="p")
                self.assertIn(status, (400, 413), answer)
                self.assertIn(words, answer["error"]["message"])
        self.assertEqual(node.call("EXISTS", "k", project="p"), 0)
        large = {"entries": [{"key": "k", "value": "v" * 2**23}]}
        answer = api("POST", "keys/write", large, project="p")
        self.assertEqual(code(answer), (413, "TOOBIG"))

    @quick
    def test_a_leader_dies_meanwhile(self):
        """What is said of each key is true: what is stored is there, and what is left is not."""
        cluster = self.start_cluster(3, shards=1)
        leader = cluster.leader_of("p")
        api = Api(next(node for node in cluster.nodes if node is not leader))
        entries = [{"key": f"k{number}", "value": "v" * 7000} for number in range(1000)]
        killer = threading.Timer(0.1, leader.kill)
        killer.start()
        self.addCleanup(killer.join)
        status, answer = api("POST", "keys/write", {"entries": entries}, project="p")
        if status == 200:
            names = [entry["key"] for entry in entries]
            count = len(names) - answer["left"]
            failed = {entry["key"] for entry in answer["failed"]}
            found = []
            while names:
                read = api("POST", "keys/read", {"keys": names}, project="p")[1]["entries"]
                found += [entry["version"] > 0 for entry in read]
                names = names[len(read) :]
            for number, is_there in enumerate(found):
                if f"k{number}" not in failed:
                    self.assertEqual(is_there, number < count, number)
        else:
            self.assertEqual(status, 503, answer)


class TagsTest(ClusterTest):
    """With curl, which sends what it is told and no more."""

    @asan
    @quick
    def test_a_key_that_is_known_is_not_sent_again(self):
        node = self.start_cluster(1, shards=1)[1]
        node.call("SET", "k", "old", project="p")
        for path in ("key?project=p&key=k", "value?project=p&key=k"):
            node.call("SET", "k", "old", project="p")
            status, headers, body = curl(node, path=path)
            tag = headers["ETag"]
            self.assertEqual(status, 200)
            self.assertRegex(tag, r'^"\d+"$')
            for asked in (tag, f'"x", {tag}', f"W/{tag}", "*"):
                status, headers, body = curl(node, "-H", f"If-None-Match: {asked}", path=path)
                self.assertEqual((status, headers["ETag"], body), (304, tag, b""), asked)
            self.assertEqual(curl(node, "-H", 'If-None-Match: "1"', path=path)[0], 200)
            node.call("SET", "k", "new", project="p")
            status, headers, body = curl(node, "-H", f"If-None-Match: {tag}", path=path)
            self.assertEqual((status, b"new" in body), (200, True))
            node.call("DEL", "k", project="p")
            self.assertEqual(curl(node, "-H", f"If-None-Match: {tag}", path=path)[0], 404)

    @quick
    def test_fetch_as_browsers_have_it(self):
        """It asks for gzip by itself, unpacks it, and hands a 304 on when a page sets the tag."""
        node = self.start_cluster(1, shards=1)[1]
        node.call("SET", "k", "v" * 5000, project="p")
        program = """
          const url = process.argv[1];
          const first = await fetch(url);
          const tag = first.headers.get('ETag');
          const { value, version } = await first.json();
          const second = await fetch(url, { headers: { 'If-None-Match': tag } });
          const put = (match) => fetch(url, {
            method: 'PUT', body: '{"value": "new"}',
            headers: { 'If-Match': match, 'X-Invoke-KV': '1' },
          });
          const changes = [await put(tag), await put(tag)];
          console.log(JSON.stringify([
            first.headers.get('Content-Encoding'), value.length, tag === `"${version}-gzip"`,
            second.status, await second.text(), ...changes.map((answer) => answer.status),
          ]));
        """
        url = f"http://127.0.0.1:{node.http_port}/api/v1/key?project=p&key=k"
        run = subprocess.run(
            ["node", "--input-type=module", "-e", program, url],
            capture_output=True,
            timeout=60,
            check=False,
        )
        self.assertEqual(run.returncode, 0, run.stderr)
        self.assertEqual(json.loads(run.stdout), ["gzip", 5000, True, 304, "", 200, 412])

    @asan
    @quick
    def test_changes_depend_on_a_tag(self):
        node = self.start_cluster(1, shards=1)[1]
        mark = ["-H", "X-Invoke-KV: 1"]

        def put(condition, value="v", path="value"):
            body = value if path == "value" else json.dumps({"value": value})
            words = [*mark, "-X", "PUT", "-H", condition, "-d", body]
            return curl(node, *words, path=f"{path}?project=p&key=k")[0]

        def tag():
            return curl(node)[1]["ETag"]

        for path in ("value", "key"):
            self.assertEqual(put("If-Match: *", path=path), 412)
            self.assertEqual(put('If-Match: "1"', path=path), 412)
            self.assertEqual(put("If-None-Match: *", "first", path), 200)
            self.assertEqual(put("If-None-Match: *", path=path), 412)
            old = tag()
            self.assertEqual(put(f"If-Match: {old}", "second", path), 200)
            for condition in (f"If-Match: {old}", f"If-Match: W/{old}", 'If-Match: "x"'):
                self.assertEqual(put(condition, path=path), 412, condition)
            self.assertEqual(put(f'If-Match: "x", {tag()}', "third", path), 200)
            self.assertEqual(put("If-Match: *", "fourth", path), 200)
            for condition in ("If-Match: 12", 'If-None-Match: "12"', 'If-Match: "1'):
                self.assertEqual(put(condition, path=path), 400, condition)
            self.assertEqual(node.call("GET", "k", project="p"), b"fourth")
            delete = [*mark, "-X", "DELETE", "-H"]
            self.assertEqual(curl(node, *delete, f"If-Match: {old}")[0], 412)
            self.assertEqual(curl(node, *delete, f"If-Match: {tag()}")[0], 204)
            self.assertEqual(curl(node, *delete, "If-Match: *")[0], 412)
        api = Api(node)
        where = {"project": "p", "key": "k"}
        both = api("PUT", "key", {"value": "v", "if_version": 0}, {"If-None-Match": "*"}, **where)
        self.assertEqual(code(both), (400, "ERR"))
        api("PUT", "key", {"value": "v"}, **where)
        for match, status in (('"1"', 412), (tag(), 200), ("*", 200)):
            answer = api("PATCH", "key", {"ttl_ms": 100000}, {"If-Match": match}, **where)
            self.assertEqual(answer[0], status, answer)


class GzipTest(ClusterTest):
    @asan
    @quick
    def test_answers_are_compressed_for_those_who_ask(self):
        cluster = self.start_cluster(1, shards=1)
        node = cluster[1]
        words = [text for n in range(3000) for text in (f"user:{n:05}", f"name {n}")]
        node.call("MSET", *words, project="p")
        for path in ("keys?project=p&limit=1000", "openapi.json", "export?project=p&format=lines"):
            _, headers, plain = curl(node, path=path)
            self.assertNotIn("Content-Encoding", headers)
            self.assertEqual(headers["Vary"], "Accept-Encoding")
            _, headers, packed = curl(node, "-H", "Accept-Encoding: gzip", "--raw", path=path)
            self.assertEqual(headers["Content-Encoding"], "gzip", path)
            self.assertLess(len(packed), len(plain) / 3)
            _, _, unpacked = curl(node, "--compressed", path=path)
            self.assertEqual(unpacked, plain, path)
        _, headers, _ = curl(node, "-H", "Accept-Encoding: gzip;q=0", path="openapi.json")
        self.assertNotIn("Content-Encoding", headers)

    @asan
    @quick
    def test_small_answers_and_events_stay_as_they_are(self):
        node = self.start_cluster(1, shards=1)[1]
        node.call("SET", "k", "small", project="p")
        accepts = ["-H", "Accept-Encoding: gzip"]
        _, headers, body = curl(node, *accepts)
        self.assertEqual(json.loads(body)["value"], "small")
        self.assertNotIn("Content-Encoding", headers)
        run = subprocess.run(
            ["curl", "-sSi", "-m", "2", *accepts]
            + [f"http://127.0.0.1:{node.http_port}/api/v1/changes?project=p&from=0"],
            capture_output=True,
            timeout=60,
            check=False,
        )
        self.assertIn(b'data: {"key":"k"}', run.stdout)
        self.assertNotIn(b"Content-Encoding", run.stdout)

    @quick
    def test_a_compressed_answer_has_a_tag_of_its_own(self):
        node = self.start_cluster(1, shards=1)[1]
        node.call("SET", "k", "v" * 5000, project="p")
        plain = curl(node)[1]["ETag"]
        _, headers, _ = curl(node, "--compressed")
        packed = headers["ETag"]
        self.assertEqual(packed, plain[:-1] + '-gzip"')
        self.assertEqual(curl(node, "--compressed", "-H", f"If-None-Match: {packed}")[0], 304)
        change = ["-X", "PUT", "-H", "X-Invoke-KV: 1", "-d", "new"]
        path = "value?project=p&key=k"
        self.assertEqual(curl(node, *change, "-H", f"If-Match: {packed}", path=path)[0], 200)
        self.assertEqual(curl(node, *change, "-H", f"If-Match: {packed}", path=path)[0], 412)
