"""Import of what Cloudflare's and Deno's stores export, as people save it."""

import json
import subprocess
import time

from harness.case import quick
from harness.cli import LOCAL, CliTest
from harness.fixtures.api import Api

# Each value as Deno keeps it, made by the same serializer, and what it is here.
VALUES = """
import v8 from 'node:v8';
const shared = { s: 1 };
const buffer = new Uint8Array([1, 2, 3, 4]).buffer;
const self = {};
self.me = self;
const values = {
  text: ['Jü"', 'Jü"'], wide: ['日😀', '日😀'], long: ['x'.repeat(300), 'x'.repeat(300)],
  integer: [-5, -5], large: [2 ** 40, 2 ** 40], real: [0.1, 0.1], tiny: [-1.5e-300, -1.5e-300],
  yes: [true, true], nothing: [null, null], undef: [undefined, null], nan: [NaN, null],
  object: [{ a: 1, 2: 'x', u: undefined, n: { d: [1, {}] } }, { a: 1, 2: 'x', n: { d: [1, {}] } }],
  holes: [Object.assign([1, , { a: 1 }, , ], { more: { b: 1 } }), [1, null, { a: 1 }, null]],
  extra: [Object.assign([1], { more: { a: 1 } }), [1]],
  date: [new Date(1700000000123), '2023-11-14T22:13:20.123Z'],
  ancient: [new Date(-62198755200000), '-000001-01-01T00:00:00.000Z'], bad: [new Date(NaN), null],
  map: [new Map([['a', 1], [{ k: 1 }, [2]]]), [['a', 1], [{ k: 1 }, [2]]]],
  set: [new Set([1, 'b']), [1, 'b']], pattern: [/a"b/gi, '/a"b/gi'],
  shared: [{ x: shared, y: shared, z: [shared] }, { x: shared, y: shared, z: [shared] }],
  inner: [{ b: new Uint8Array([1, 2, 255]), c: buffer }, { b: 'AQL/', c: 'AQIDBA==' }],
  views: [[new Uint8Array(buffer, 0, 2), new Uint8Array(buffer, 2, 1)], ['AQI=', 'Aw==']],
  boxed: [[Object(1), Object('s'), Object(true)], [1, 's', true]],
};
const serialize = (value) => {
  const serializer = new v8.Serializer();
  serializer.writeHeader();
  serializer.writeValue(value);
  return serializer.releaseBuffer().toString('hex');
};
const large = -(2n ** 100n);
console.log(JSON.stringify({
  values: Object.entries(values).map(([name, [value, wanted]]) => [name, serialize(value), wanted]),
  large: [serialize(large), String(large)],
  bytes: serialize(new Uint8Array([0, 255])),
  self: serialize(self),
}));
"""

# As `sqlite3 FILE .dump` tells a file that Deno.openKv() has made.
DUMP = """PRAGMA foreign_keys=OFF;
BEGIN TRANSACTION;
CREATE TABLE migration_state(
  k integer not null primary key,
  version integer not null
);
INSERT INTO migration_state VALUES(0,3);
CREATE TABLE kv (
  k blob primary key,
  v blob not null,
  v_encoding integer not null,
  version integer not null
, seq integer not null default 0, expiration_ms integer not null default -1) without rowid;
%s
CREATE INDEX kv_expiration_ms_idx on kv (expiration_ms);
COMMIT;
"""


def packed(text):
    """A text as a part of a key."""
    return "02" + text.encode().hex() + "00"


def row(key, value, encoding=1, expires_ms=-1):
    return f"INSERT INTO kv VALUES(X'{key}',X'{value}',{encoding},7,0,{expires_ms});\n"


class CloudflareTest(CliTest):
    @quick
    def test_bulk_files(self):
        cluster = self.start_cluster(1)
        self.use(cluster)
        now = int(time.time())
        entries = [
            {"key": "a", "value": "plain", "metadata": {"by": "me"}},
            {"key": "b", "value": "AP8=", "base64": True, "expiration_ttl": 3600},
            {"base64": False, "value": "AP8=", "key": "c", "expiration": now + 7200},
            {"key": "over", "value": "x", "expiration": now - 10},
            {"key": "ü", "value": '{"a": 1}', "metadata": None, "expiration": None},
        ]
        text = json.dumps(entries, indent=2, ensure_ascii=False)
        saved = {
            "plain": text.encode(),
            "bom": b"\xef\xbb\xbf" + text.replace("\n", "\r\n").encode(),
            "utf16": text.encode("utf-16"),
            "big": text.encode("utf-16-be"),
        }
        api = Api(cluster[1])
        for name, data in saved.items():
            path = self.path(f"{name}.json")
            with open(path, "wb") as file:
                file.write(data)
            result = self.json("import", path, "-p", name)
            self.assertEqual((result["imported"], result["left_out_columns"]), (4, ["metadata"]))
            node = cluster[1]
            values = node.call("MGET", "a", "b", "c", "ü", "over", project=name)
            self.assertEqual(values, [b"plain", b"\0\xff", b"AP8=", b'{"a": 1}', None])
            self.assertTrue(3500000 < node.call("PTTL", "b", project=name) <= 3600000)
            self.assertTrue(7100000 < node.call("PTTL", "c", project=name) <= 7200000)
            status, _, answer = api.raw("POST", f"/api/v1/import?project={name}-http", data)
            self.assertEqual(status, 200, answer)
            self.assertEqual(json.loads(answer)["left_out_columns"], ["metadata"])
        err = self.run_cli("import", self.path("plain.json")).err
        self.assertIn('fields that were skipped: "metadata"', err)
        self.assertIn("1 key had expired and was skipped", err)

    @quick
    def test_what_has_no_values_is_refused(self):
        self.use(self.start_cluster(1))
        names = self.path("keys.json", json.dumps([{"name": "a", "expiration": 1}, {"name": "b"}]))
        self.assertIn("wrangler kv bulk get", self.run_cli("import", names, expect=LOCAL).err)
        for member, words in (
            ({"expiration": "soon"}, "positive numbers of seconds"),
            ({"expiration_ttl": -2}, "positive numbers of seconds"),
            ({"base64": "true"}, "true or false"),
            ({"value": {}}, "key and value must be strings"),
            ({"value": "A", "base64": True}, "malformed base64"),
            ({"expires": 1}, "unknown field"),
        ):
            file = self.path("bad.json", json.dumps([{"key": "k", "value": "v", **member}]))
            self.assertIn(words, self.run_cli("import", file, expect=LOCAL).err)

    @quick
    def test_what_wrangler_prints(self):
        cluster = self.start_cluster(1)
        self.use(cluster)
        found = {
            "a": {"value": "1", "metadata": {"by": "me"}},
            "none": {"value": None},
            "gone": None,
            "values": "text",
        }
        banner = "\n ⛅️ wrangler 4.20.0\n─────────\n"
        for number, text in enumerate(
            (
                json.dumps(found, indent=2) + "\n\nSuccess!\n",
                banner + json.dumps(found, indent=2) + "\n\nSuccess!\n",
                json.dumps({"values": found}, indent=2) + "\n\nSuccess!\n",
            )
        ):
            path = self.path("got.json", text)
            options = ["--format", "wrangler"] if number != 1 else []
            result = self.json("import", path, "-p", f"p{number}", *options)
            self.assertEqual((result["imported"], result["left_out_columns"]), (2, ["metadata"]))
            values = cluster[1].call("MGET", "a", "values", "none", project=f"p{number}")
            self.assertEqual(values, [b"1", b"text", None])
        binary = '{\n"b": {"value": "\ufffd"}\n}\n\nSuccess!\n'.encode()
        self.assertIn("1 value contains U+FFFD", self.run_cli("import", stdin=binary).err)
        other = self.path("other.json", '{"a": {"b": 1}}')
        result = self.run_cli("import", other, "--format", "wrangler", expect=LOCAL)
        self.assertIn("--format object", result.err)


class DenoTest(CliTest):
    @quick
    def test_exports_as_lines(self):
        cluster = self.start_cluster(1)
        self.use(cluster)

        def typed(kind, value):
            return {"type": kind, "value": value}

        key = [typed("string", "user"), typed("number", 7), typed("bigint", "12")]
        value = typed(
            "json_object",
            {
                "name": typed("string", "Jü\n"),
                "born": typed("Date", "2000-01-01T00:00:00.000Z"),
                "tags": typed("json_set", [typed("string", "x")]),
                "more": typed("json_map", [[typed("string", "k"), typed("null", None)]]),
                "none": {"type": "undefined"},
                "n": typed("json_array", [typed("bigint", "9" * 20), typed("number", "NaN")]),
                "old": typed("object", {"a": [1]}),
            },
        )
        lines = [
            {"key": key, "value": value, "versionstamp": "0001"},
            {"key": [typed("string", "n")], "value": typed("KvU64", "5"), "versionstamp": "0002"},
            {"key": [typed("Uint8Array", "_w")], "value": typed("Uint8Array", "AP8")},
        ]
        text = "".join(json.dumps(line) + "\r\n" for line in lines)
        for name in ("kv.ndjson", "kv.txt"):
            result = self.json("import", self.path(name, text), "-p", name)
            self.assertEqual((result["imported"], result["converted"]), (3, 1))
            node = cluster[1]
            wanted = {
                "name": "Jü\n",
                "born": "2000-01-01T00:00:00.000Z",
                "tags": ["x"],
                "more": [["k", None]],
                "n": [int("9" * 20), None],
                "old": {"a": [1]},
            }
            self.assertEqual(json.loads(node.call("GET", "user:7:12", project=name)), wanted)
            values = node.call("MGET", "n", b"\xff", project=name)
            self.assertEqual(values, [b"5", b"\0\xff"])
        # JSON.stringify(entry), one in a line or all in an array
        plain = {"key": ["user", 7, True], "value": {"name": "Jü"}, "versionstamp": "0001"}
        for text in (json.dumps(plain), json.dumps([plain], indent=1)):
            options = ["-p", "plain", "--strategy", "replace", "--yes"]
            self.json("import", self.path("plain.json", text), *options)
            value = cluster[1].call("GET", "user:7:true", project="plain")
            self.assertEqual(json.loads(value), plain["value"])

    @quick
    def test_its_database(self):
        cluster = self.start_cluster(1)
        self.use(cluster)
        made = json.loads(
            subprocess.run(
                ["node", "--input-type=module", "-e", VALUES], capture_output=True, check=True
            ).stdout
        )
        soon = int(time.time() * 1000) + 3600000
        minus_half = "21401fffffffffffff"  # -0.5, as its parts are packed
        rows = "".join(row(packed("v") + packed(name), value) for name, value, _ in made["values"])
        parts = "026100ff6200" + "27" + "1507" + "13f8"  # "a\0b", true, 7n, -7n
        rows += row(parts, "05" + "00" * 7, 2, soon)
        rows += row(packed("large") + minus_half, made["large"][0])
        newer = made["values"][0][1].replace("ff0f", "ff10")  # Deno 2 writes it
        rows += row(packed("newer"), newer)
        rows += row("01ff00", made["bytes"]) + row(packed("raw"), "00ff", 3)
        result = self.json("import", "--table", "kv", self.path("kv.sql", DUMP % rows))
        self.assertEqual(result["imported"], len(made["values"]) + 5)
        self.assertNotIn("left_out_columns", result)
        self.assertGreater(result["converted"], 10)
        node = cluster[1]
        for name, _, wanted in made["values"]:
            with self.subTest(name=name):
                self.assertEqual(json.loads(node.call("GET", f"v:{name}")), wanted)
        self.assertEqual(node.call("GET", b"a\0b:true:7:-7"), b"5")
        self.assertGreater(node.call("PTTL", b"a\0b:true:7:-7"), 3500000)
        self.assertEqual(node.call("GET", "large:-0.5"), made["large"][1].encode())
        self.assertEqual(node.call("MGET", b"\xff", "raw"), [b"\0\xff", b"\0\xff"])
        self.assertEqual(node.call("GET", "newer"), node.call("GET", "v:text"))
        err = self.run_cli("import", self.path("kv.sql"), expect=LOCAL).err
        self.assertIn("kv; select a table with --table", err)
        for bad, words in (
            (row(packed("k"), made["self"]), "refers to itself"),
            (row(packed("k"), made["values"][0][1][:-2]), "is truncated"),
            (row(packed("k"), "ff6322"), "not in a supported"),
            (row("7f", made["bytes"]), "not a valid Deno KV key"),
        ):
            file = self.path("bad.sql", DUMP % bad)
            self.assertIn(words, self.run_cli("import", "--table", "kv", file, expect=LOCAL).err)
