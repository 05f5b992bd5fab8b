"""Two rules hold for every source of an import: two keys that would get one name are a reported
conflict, and a source that may be incomplete or outdated never counts as all keys."""

import itertools
import json
import re
import signal
import tempfile
from pathlib import Path
from typing import NamedTuple

from harness.case import asan, big
from harness.cli import LOCAL, NO, OK, REFUSED, UNREACHABLE, USAGE
from harness.cluster import ROOT
from harness.fixtures.api import Api
from harness.fixtures.collection_tools import REPLACE
from harness.fixtures.migration import NO_TRACKING, WITH_AOF, RulesTest
from harness.redis_server import Redis, RedisCluster
from harness.wait import wait_for

ONCE = "--until-caught-up"
PREFIXES = ("--keyv", "prefixes")


class File(NamedTuple):
    """A kind of file. `row` is a template for a key and a value, which is a number."""

    covers: tuple  # values of --format, and the manual's sections "From ..."
    row: str
    head: str = ""
    tail: str = ""  # an end marker, if the format has one
    between: str = ""
    keys: tuple = ("user:7", "user::7", "user::user:7")  # these get different names
    rivals: tuple = ()  # these get the name of the first key, user:7
    table: str = "keyv"

    def text(self, keys):
        rows = (self.row % (key, value) for value, key in enumerate(keys))
        return self.head + self.between.join(rows) + self.tail.replace("COUNT", str(len(keys)))

    def options(self):
        return ("--format", self.covers[0], "--table", self.table)


def typed(kind, value):
    return json.dumps([{"type": "string", "value": "user"}, {"type": kind, "value": value}])


ENTRY = '{"key":"%s","value":"%d"}\n'
INSERT = "INSERT INTO keyv VALUES('%s','%d');\n"
SQLITE = "PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\n"
USER = "027573657200"  # the string "user" as a part of a packed Deno KV key
FILES = {
    "object": File(("object",), '"%s": %d\n', "{\n", "}\n", ","),
    "export": File(("lines",), ENTRY, '{"invoke_kv_lines":1}\n', '{"invoke_kv_end":COUNT}\n'),
    "lines": File(("lines",), ENTRY),
    "array": File(("auto", "Cloudflare KV"), ENTRY, "[\n", "]\n", ","),
    "wrangler": File(("wrangler", "Cloudflare KV"), '"%s": "%d"\n', "{\n", "}\n", ","),
    "csv": File(("csv",), "%s,%d\n", "key,value\n"),
    "copy": File(("copy",), "%s\t%d\n"),
    "statements": File(("sql",), INSERT),
    "sqlite3": File(("sql",), INSERT, SQLITE, "COMMIT;\n"),
    "pg_dump": File(("sql",), INSERT, "--\n-- PostgreSQL database dump\n--\n",
                    "--\n-- PostgreSQL database dump complete\n--\n"),
    "pg_dumpall": File(("sql",), INSERT, "-- PostgreSQL database cluster dump\n",
                       "-- PostgreSQL database cluster dump complete"),
    "mysqldump": File(("mysql",), INSERT, "-- MySQL dump 10.13  Distrib 8.0.36\n",
                      "-- Dump completed on 2026-01-01 10:00:00\n"),
    "mariadb-dump": File(("sql",), INSERT, "-- MariaDB dump 10.19\n", "-- Dump completed\r\n"),
    "mysqldump without comments": File(("mysql",), INSERT, "LOCK TABLES `keyv` WRITE;\n",
                                       "UNLOCK TABLES;\n"),
    "phpMyAdmin": File(("sql",), INSERT, "START TRANSACTION;\n", "COMMIT;\n"),
    "Keyv table": File(("csv", "Keyv"), "%s,%d,\n", "namespace,key,value,expires\n",
                       keys=("user,7", "user:7,a", ",7"), rivals=(",user:7",)),
    "table with namespaces": File(("csv",), "%s,%d\n", "namespace,key,value\n",
                                  keys=("a,user:7", "a,b", "b,c"), rivals=("b,user:7",)),
    "Deno JSON": File(("auto", "Deno KV"), '{"key":%s,"value":%d}\n',
                      keys=('["user",7]', '["user","8"]', '["user",7,""]'),
                      rivals=('["user","7"]', '["user:7"]')),
    "Deno typed JSON": File(("auto", "Deno KV"),
                            '{"key":%s,"value":{"type":"number","value":%d}}\n',
                            keys=(typed("number", 7), typed("bigint", "8"), typed("string", "9")),
                            rivals=(typed("bigint", "7"), typed("string", "7"),
                                    typed("Uint8Array", "Nw"))),
    "Deno SQLite": File(("sql", "Deno KV"), "INSERT INTO kv VALUES(X'%s',X'3%d',3,1,0,-1);\n",
                        SQLITE + "CREATE TABLE kv(k,v,v_encoding,version,seq,expiration_ms);\n",
                        "COMMIT;\n", keys=(USER + "023700", USER + "1508", USER), table="kv",
                        rivals=(USER + "1507", USER + "21c01c000000000000", USER + "013700",
                                "02757365723a3700")),
}  # fmt: skip

# How dump tools say where a table is. Each has a template for a table with one row, two places,
# and a template for the option that selects a place.
COPY = "COPY {schema}.keyv (key, value) FROM stdin;\n{key}\t1\n\\.\n"
QUALIFIED = "INSERT INTO {schema}.keyv VALUES ('{key}', '1');\n"
PLAIN = "INSERT INTO keyv VALUES ('{key}', '1');\n"
DATABASES = (("prod", "public"), ("staging", "public"))
SCHEMAS = (("prod", "public"), ("prod", "prod"))
PLACES = {
    "mysqldump --databases": ("USE `{database}`;\n" + PLAIN, DATABASES, "{database}"),
    "qualified names": ("USE prod;\n" + QUALIFIED, SCHEMAS, "{schema}"),
    "three-part names": (QUALIFIED.replace("{schema}", "{database}.{schema}"), DATABASES,
                         "{database}.{schema}"),
    "pg_dump": (COPY, SCHEMAS, "{schema}"),
    "pg_dump --create": ("\\connect {database}\n" + COPY, SCHEMAS, "{schema}"),
    "pg_dumpall": ("\\connect {database}\n\n" + COPY, DATABASES, "{database}.{schema}"),
    "pg_dumpall --inserts": ('\\connect "{database}"\r\n' + QUALIFIED, DATABASES,
                             "{database}.{schema}"),
    "pg_dumpall with special names": (
        "\\connect -reuse-previous=on \"dbname='{database}'\"\n" + COPY,
        (("my app", "public"), ("my-app", "public")), "{database}.{schema}"),
    "pg_dumpall before 10.3": ("\\connect {database}\n" + PLAIN, DATABASES, "{database}"),
    "pg_dump before 10.3": ("SET search_path = {schema}, pg_catalog;\n" + PLAIN, SCHEMAS,
                            "{schema}"),
    "a script with search_path": ("SET SESSION search_path TO '{schema}';\n" + PLAIN, SCHEMAS,
                                  "{schema}"),
    "pg_dumpall with search_path": (
        "\\connect {database}\nSET search_path = {schema}, pg_catalog;\n" + PLAIN, DATABASES,
        "{database}"),
}  # fmt: skip

# How dumps declare that COLUMNS are unique: within CREATE TABLE, or in a statement of its own.
UNIQUE_KEYS = (
    (", PRIMARY KEY (COLUMNS)", ""),
    (", UNIQUE KEY `u` (COLUMNS(10)) USING BTREE", ""),
    (", CONSTRAINT u UNIQUE (COLUMNS DESC)", ""),
    ("", "ALTER TABLE ONLY keyv\n    ADD CONSTRAINT keyv_pkey PRIMARY KEY (COLUMNS);\n"),
    ("", "ALTER TABLE `keyv`\n  ADD KEY `t` (tenant, `key`),\n  ADD UNIQUE KEY `u` (COLUMNS);\n"),
    ("", "CREATE UNIQUE INDEX u ON keyv USING btree (COLUMNS);\n"),
)

# For each kind of Redis source: what it covers, and whether it can be known to be complete.
SERVERS = {
    "server": ("Redis", True),
    "replica": ("a replica", True),
    "server without a change feed": ("Redis", False),
    "cluster": ("a Redis Cluster", True),
    "RDB file": ("a dump", True),
    "compressed RDB file": ("a dump", True),
    "append-only directory": ("a dump", False),
}

# The keys under which releases of @keyv/redis store the entry app:k.
KEYV_KEYS = ("app:k", "app::k", "app::app:k", "sets:namespace:app:k", "sets:namespace:app:app:k")


class SourceTest(RulesTest):
    def start_replica(self, *settings):
        self.start_source("--repl-diskless-sync-delay", "0", "--repl-ping-replica-period", "1")
        self.primary = self.redis
        self.redis = Redis(self, "--replicaof", "127.0.0.1", str(self.primary.port),
                           "--dbfilename", "replica.rdb", *settings)  # fmt: skip
        self.wait_for_link("up")

    def wait_for_link(self, state):
        client, line = self.redis.client(), f"master_link_status:{state}".encode()
        wait_for(lambda: line in client.call("INFO", "replication"), f"the link to be {state}")

    def write_to_primary(self, *command):
        self.source.call(*command)
        self.assertEqual(self.source.call("WAIT", 1, 0), 1)

    def values(self):
        return {name: self.copy.call("GET", name) for _, name in self.keys()}


class FileTest(SourceTest):
    def test_no_source_is_missing_from_the_tables(self):
        engine = Path(ROOT, "formats/transfer/import.c").read_text()
        formats = set(re.findall(r'\{"(\w+)", [^,]+, ENTRIES_', engine))
        manual = "".join(Path(ROOT, f"docs/{page}.md").read_text() for page in ("cli", "migration"))
        sections = set(re.findall(r"^#+ (?:Moving from|From) (.+)$", manual, re.MULTILINE))
        covered = {name for file in FILES.values() for name in file.covers}
        self.assertEqual(covered | {name for name, _ in SERVERS.values()}, formats | sections)

    @asan
    def test_conflicts(self):
        api = Api(self.cluster[1])
        for name, file in FILES.items():
            with self.subTest(name):
                words = ("import", *file.options())
                repeated = file.text((*file.keys, file.keys[0])).encode()
                self.run_cli(*words, *REPLACE, stdin=repeated)
                before = self.values()
                self.assertEqual((len(before), before["user:7"]), (3, b"3"))
                for rival in file.rivals:
                    data = file.text((*file.keys, rival)).encode()
                    for mode in (REPLACE, ("--dry-run",), ()):
                        err = self.run_cli(*words, *mode, stdin=data, expect=LOCAL).err
                        self.assertRegex(err, r"line \d+: conflict: .*user:7")
                    route = f"/api/v1/import?project=default&format={words[2]}&table={file.table}"
                    for mode in ("strategy=replace", "dry_run=1"):
                        status, _, answer = api.raw("POST", f"{route}&{mode}", data)
                        self.assertEqual((status, b"conflict" in answer), (400, True), answer)
                    self.assertEqual(self.values(), before)
                if file.rivals:
                    result = self.json(*words, "--skip-refused", stdin=data, expect=NO)
                    self.assertEqual((result["imported"], result["refused"]), (3, 1))

    def test_truncation(self):
        for name, file in FILES.items():
            with self.subTest(name):
                words = ("import", *file.options(), *REPLACE)
                whole = file.text(file.keys)
                err = self.run_cli(*words, stdin=whole.encode()).err
                self.assertEqual("no end marker" in err, not file.tail, err)
                cut = whole[: whole.rindex(file.row % (file.keys[2], 2))].removesuffix(",")
                result = self.run_cli(*words, stdin=cut.encode(), expect=LOCAL if file.tail else OK)
                self.assertRegex(result.err, "truncated|ends within")
                self.assertEqual(len(self.keys()), 3 if file.tail else 2)

    def test_tables_of_the_same_name_are_never_merged(self):
        for name, (table, places, option) in PLACES.items():
            with self.subTest(name):
                fields = [{"database": database, "schema": schema, "key": f"k{i}"}
                          for i, (database, schema) in enumerate(places)]  # fmt: skip
                first, second = (table.format(**place).encode() for place in fields)
                words = ("import", "--format", "sql", *REPLACE)
                self.run_cli(*words, stdin=first + first)
                err = self.run_cli(*words, stdin=first + second, expect=LOCAL).err
                self.assertIn("have a table of this name", err)
                self.assertEqual(self.values(), {"k0": b"1"})
                for place in reversed(fields):
                    selected = option.format(**place) + ".keyv"
                    self.run_cli(*words, "--table", selected, stdin=first + second)
                    self.assertEqual(self.values(), {place["key"]: b"1"})

    def test_an_empty_table_of_the_same_name_has_no_effect(self):
        own = ("CREATE TABLE {name} (key text, value bytea);\n",
               "INSERT INTO {name} VALUES ('k', '\\x31');\n",
               "COPY {name} (key, value) FROM stdin;\nk\t\\\\x31\n\\.\n")  # fmt: skip
        empty = ("CREATE TABLE {name} (value text, key text);\n", "",
                 "COPY {name} (value, key) FROM stdin;\n\\.\n")  # fmt: skip
        for name, (table, places, _) in PLACES.items():
            head, table_name = re.match(r"(?s)(.*)(?:COPY|INSERT INTO) (\S+)", table).groups()
            for rows, step in itertools.product((1, 2), (1, -1)):
                dump = ""
                for part in (0, rows):  # pg_dump defines all tables before their rows.
                    for texts, (database, schema) in list(zip((own, empty), places))[::step]:
                        text = head + texts[part].replace("{name}", table_name)
                        dump += text.format(database=database, schema=schema)
                with self.subTest(name, dump=dump):
                    self.run_cli("import", "--format", "sql", *REPLACE, stdin=dump.encode())
                    self.assertEqual(self.values(), {"k": b"1"})

    def test_a_long_place_is_refused(self):
        """The parser copies the place for each table name, which would take quadratic time."""
        for name, (table, _, _) in PLACES.items():
            if "{" in table.split("keyv")[0].rpartition("\n")[0]:
                with self.subTest(name):
                    dump = table.format(database="d" * 2000, schema="s" * 2000, key="k").encode()
                    result = self.run_cli("import", "--format", "sql", stdin=dump, expect=LOCAL)
                    self.assertIn("too long", result.err)

    def test_a_skipped_column_may_hide_a_conflict(self):
        api = Api(self.cluster[1])
        for kind, head, row in (
            ("csv", "tenant,key,value\n", "%s,%s,%d\n"),
            ("csv", "namespace,tenant,key,value\n", "n,%s,%s,%d\n"),
            ("sql", "CREATE TABLE keyv(tenant, key, value);\n",
             "INSERT INTO keyv VALUES('%s','%s',%d);\n"),
            ("sql", "", "COPY keyv (tenant, key, value) FROM stdin;\n%s\t%s\t%d\n\\.\n"),
        ):  # fmt: skip
            for tenant, key, warns in (("a", "k", False), ("b", "j", False), ("b", "k", True)):
                with self.subTest(row=row, tenant=tenant, key=key):
                    data = (head + row % ("a", "k", 1) + row % (tenant, key, 2)).encode()
                    for mode in (("--dry-run",), REPLACE, ()):
                        result = self.run_cli("import", "--format", kind, *mode, stdin=data)
                        self.assertEqual("conflict" in result.err, warns, result.err)
                    self.assertEqual(self.values()[key], b"2")
                    route = f"/api/v1/import?project=default&format={kind}"
                    status, _, answer = api.raw("POST", route, data)
                    self.assertEqual((status, b"may_have_conflicts" in answer), (200, warns))
        statements = ["INSERT INTO keyv (note, key, value) VALUES ('a', 'k', 3);\n",
                      "INSERT INTO keyv (key, value) VALUES ('k', 4);\n"]  # fmt: skip
        for ordered, last in ((statements, b"4"), (statements[::-1], b"3")):
            self.run_cli("import", stdin="".join(ordered).encode())
            self.assertEqual(self.values()["k"], last)

    def test_a_declared_key_decides_a_conflict(self):
        api = Api(self.cluster[1])
        for (inner, after), extra in itertools.product(UNIQUE_KEYS, ("note", "namespace")):
            for columns, second, is_conflict in (
                ('tenant, "key"', "'b', 'k'", True),
                ('tenant, "key"', "'b', 'j'", False),
                ('"key"', "'b', 'k'", False),
                *([('tenant, "key"', "'a', 'k'", False)] if inner else []),
            ):
                dump = (f'CREATE TABLE keyv (tenant, "key" text, value, at int, {extra}{inner});\n'
                        "INSERT INTO keyv VALUES ('a', 'k', '1', 1, 'n');\n"
                        f"REPLACE INTO keyv VALUES ({second}, '2', 2, 'n');\n{after}"
                        "CREATE TABLE other (tenant, `key`, PRIMARY KEY (tenant, `key`));\n")
                data = dump.replace("COLUMNS", columns).encode()
                with self.subTest(data):
                    before = self.values()
                    for mode in (("--dry-run",), REPLACE):
                        self.run_cli("import", *mode, stdin=data,
                                     expect=LOCAL if is_conflict else OK)  # fmt: skip
                    if is_conflict:
                        self.assertEqual(self.values(), before)
                        self.run_cli("import", "--skip-refused", stdin=data, expect=LOCAL)
                    status = api.raw("POST", "/api/v1/import?project=default&format=sql", data)[0]
                    self.assertEqual(status, 400 if is_conflict else 200)

    def test_a_table_is_imported_whole_and_alone(self):
        """Each dump is accepted until another table with a claim to the name has a row."""
        tables = ("CREATE TABLE public.keyv (key text, value text);\n"
                  "CREATE TABLE public.child (inherits int)\nINHERITS (public.x, public.keyv);\n"
                  "CREATE TABLE public.grandchild (\n)\nINHERITS (public.child);\n"
                  "CREATE TABLE public.stranger (\n)\nINHERITS (public.x);\n"
                  "CREATE TABLE public.part PARTITION OF public.keyv DEFAULT;\n"
                  "ALTER TABLE ONLY public.part ATTACH PARTITION public.attached DEFAULT;\n"
                  "ALTER TABLE ONLY public.x ATTACH PARTITION public.stranger DEFAULT;\n"
                  "COPY public.child (key, value) FROM stdin;\n\\.\n")  # fmt: skip
        for template in (COPY, QUALIFIED):
            own = template.format(schema="public", key="k")
            for table, problem in (("stranger", None), ("child", "INHERITS"),
                                   ("part", "partition"), ("attached", "partition"),
                                   ("grandchild", "INHERITS"), ('"Keyv"', "case")):  # fmt: skip
                other = template.format(schema="public", key="j").replace("keyv", table)
                for rows in (own + other, other + own):
                    with self.subTest(rows):
                        result = self.run_cli("import", *REPLACE, stdin=(tables + rows).encode(),
                                              expect=LOCAL if problem else OK)  # fmt: skip
                        self.assertIn(problem or "", result.err)
                        self.assertEqual(self.values(), {"k": b"1"})
        self.run_cli("import", stdin=(PLAIN + PLAIN.replace("keyv", "KEYV")).encode())

    def test_a_conflict_needs_the_same_project(self):
        words = ("import", "--format", "csv", "--keyv", "projects", "--all-projects")
        rows = b"namespace,key,value,expires\na,b:c,1,\na:b,c,2,\nd,b:c,3,\n"
        self.assertEqual(self.json(*words, stdin=rows)["imported"], 3)
        result = self.run_cli(*words, stdin=rows + b",a:b:c,4,\n", expect=LOCAL)
        self.assertIn("conflict", result.err)

    def test_a_table_extracted_from_a_dump(self):
        api, rows = Api(self.cluster[1]), INSERT % ("a", 1) + INSERT % ("b", 2)
        postgres, mysql = FILES["pg_dump"].head, FILES["mysqldump"].head
        for text, merges, replaces in (
            (postgres + "COPY keyv (key, value) FROM stdin;\na\t1\nb\t2\n\\.\n", OK, OK),
            (postgres + rows + "--\n-- Data for Name: other; Type: TABLE DATA\n", OK, OK),
            (mysql + "LOCK TABLES keyv WRITE;\n" + rows + "UNLOCK TABLES;\n", OK, OK),
            (SQLITE + rows + "CREATE TABLE other(a);\n", OK, OK),
            (postgres + rows, OK, LOCAL),
            (SQLITE + rows, LOCAL, LOCAL),
        ):
            for strategy, code in (("merge", merges), ("replace", replaces)):
                with self.subTest(text=text, strategy=strategy):
                    self.copy.call("FLUSHALL")
                    result = self.run_cli("import", "--strategy", strategy, "--yes", "--json",
                                          stdin=text.encode(), expect=code)  # fmt: skip
                    self.assertIn("truncated", result.err)
                    self.assertEqual(self.values(), {} if code else {"a": b"1", "b": b"2"})
                    route = f"/api/v1/import?project=default&strategy={strategy}"
                    status, _, answer = api.raw("POST", route, text.encode())
                    self.assertEqual(status, 400 if code else 200, answer)
                    for report in () if code else (result.out, answer):
                        self.assertTrue(json.loads(report)["may_be_truncated"])

    def test_keys_beyond_the_checked_ones_are_imported(self):
        deno = FILES["Deno JSON"].text(FILES["Deno JSON"].keys)
        plain = FILES["lines"].text(range(20_001))
        for text, words, count, advice in (
            (deno, ("--max-keys", 1), 3, "raise --max-keys"),
            (plain + deno, ("--dry-run",), 20_004, "first line"),
            (deno + plain, ("--dry-run",), 20_004, None),
        ):
            result = self.run_cli("import", "--json", "--format=lines", *words, stdin=text.encode())
            report = json.loads(result.out)
            self.assertEqual(report.get("imported", report.get("checked")), count)
            self.assertEqual("may_have_conflicts" in report, advice is not None)
            self.assertIn(advice or "", result.err)

    @big
    def test_the_api_accepts_keys_beyond_the_checked_ones(self):
        keys = [f'["u",{i}]' for i in range(800_001)]
        api, route = Api(self.cluster[1]), "/api/v1/import?project=default&dry_run=1"
        data = FILES["Deno JSON"].text([*keys, '["u"]']).encode()
        status, _, answer = api.raw("POST", route, data)
        self.assertEqual(status, 200, answer)
        report = json.loads(answer)
        self.assertEqual((report["keys"], report["may_have_conflicts"]), (800_002, True))

    @big
    def test_the_api_imports_without_memory_for_the_check(self):
        api, replies = Api(self.start_cluster(1, max_value=1 << 20)[1]), []
        route = "/api/v1/import?project=default&dry_run=1"
        data = FILES["Deno JSON"].text(['["u"]', *(f'["u",{i}]' for i in range(500_000))]).encode()

        def interleave():  # The project's budget has room for only one table of this size.
            yield data
            replies.append(api.raw("POST", route, data))

        replies.append(api.raw("POST", route, interleave()))
        self.assertEqual([status for status, _, _ in replies], [200, 200], replies)
        self.assertTrue(any(b"may_have_conflicts" in answer for _, _, answer in replies))


class ServerTest(SourceTest):
    def start(self, kind):
        """Returns a function that writes to the source, and one that returns its address."""
        if kind == "cluster":
            self.redis = RedisCluster(self, 3)
            return lambda *command: self.redis.write(command), lambda: self.redis.url
        if kind == "replica":
            self.start_replica()
            return self.write_to_primary, lambda: self.redis.url
        self.start_source(*WITH_AOF, *(NO_TRACKING if "feed" in kind else ()))
        dumps = {"RDB file": 1, "compressed RDB file": 2, "append-only directory": 3}
        return self.source.call, lambda: self.sources()[dumps.get(kind, 0)]

    def check_source(self, kind, is_complete):
        write, address = self.start(kind)
        self.copy.pipeline([("FLUSHALL",), ("SET", "app:k", "own")])
        for key in (*KEYV_KEYS, "app::app:other"):
            write("SET", key, key)
        source = address()
        _, err = self.run_import(source, ONCE, *PREFIXES, *REPLACE, expect=REFUSED)
        self.assertEqual(self.values(), {"app:k": b"own"})
        out, err = self.run_import(source, ONCE, *PREFIXES, "--json", expect=NO)
        self.assertRegex(err, "conflict: .* both become .app:k.")
        self.assertNotIn("all keys", err)
        self.assertEqual(json.loads(out)["left_out"]["conflict"]["count"], len(KEYV_KEYS))
        self.assertEqual(self.values(), {"app:k": b"own", "app:other": b"app::app:other"})
        _, err = self.run_import(source, ONCE, *PREFIXES, "--match", "app::app:*")
        self.assertEqual(self.copy.call("GET", "app:k"), b"app::app:k")
        self.assertEqual("all keys" in err, is_complete, err)

    def test_both_rules(self):
        parent = self.folder
        for kind, (_, is_complete) in SERVERS.items():
            with self.subTest(kind):
                self.folder = tempfile.mkdtemp(dir=parent)  # A server must not load older dumps.
                self.check_source(kind, is_complete)

    @asan
    def test_changes_start_and_end_conflicts(self):
        self.redis = RedisCluster(self, 3)
        names = [f"app:{i}" for i in range(10)]
        self.redis.write(*(("SET", name, "stale") for name in names), ("SET", "app:moved", 1))
        self.redis.write(*(("SET", f"app::{name}", "current") for name in names))
        process = self.follow(*PREFIXES)
        self.assertEqual(self.values(), {"app:moved": b"1"})
        self.redis.write(("SET", "app:moved", 2))
        wait_for(lambda: self.copy.call("GET", "app:moved") == b"2", "the rewritten key")
        self.redis.write(("SET", "app::app:moved", "current"))
        wait_for(lambda: not self.keys(), "the conflict to delete the outdated copy")
        self.redis.write(*(("DEL", name) for name in (*names, "app:moved")))
        err = self.cut_over(process)[1]
        self.assertIn("all keys", err)
        self.assertIn("21 keys: 11 copied, 10 expired", err)
        self.assertEqual(self.values(), dict.fromkeys((*names, "app:moved"), b"current"))
        self.assertEqual(self.differences(self.redis, *PREFIXES), {})

    def test_a_repeated_scan_is_no_conflict(self):
        self.start_source()
        self.source.call("MSET", "app::app:a", 1, "app:b", 2)
        process = self.follow(*PREFIXES)
        self.source.pipeline([("CLIENT", "KILL", "TYPE", "pubsub"), ("RENAME", "app:b", "app::b")])
        self.wait_until_caught_up(process)
        self.assertIn("all keys", self.cut_over(process)[1])
        self.assertEqual(self.values(), {"app:a": b"1", "app:b": b"2"})

    def test_a_flush_prevents_a_replacement(self):
        self.start_source()
        self.put(self.copy, {(0, "own")})
        node = self.cluster[1].process
        node.send_signal(signal.SIGSTOP)  # This holds the import before its scan.
        self.addCleanup(node.send_signal, signal.SIGCONT)
        process = self.start_import(self.redis.url, ONCE, *REPLACE, "--timeout", "1m")
        wait_for(lambda: b"tracking_clients:1" in self.source.call("INFO"), "the change feed")
        self.source.pipeline([("FLUSHALL",), ("SET", "rest", 1)])
        node.send_signal(signal.SIGCONT)
        self.assertIn("FLUSHALL", self.finish(process, UNREACHABLE)[1])
        self.assertEqual(self.keys(), {(0, "own")})

    def test_conflicts_are_found_with_a_narrow_acl(self):
        self.start_source()
        self.source.call("MSET", "app:k", '{"value":1}', "app::app:k", '{"value":2}')
        self.source.call("ACL", "SETUSER", "default", "resetkeys", "~app:*", "-type")
        self.assertEqual(self.tally(self.redis.url, ONCE, *PREFIXES, expect=NO), [0, 0, 0, 2])
        self.source.call("DEL", "app:k")
        self.assertEqual(self.tally(self.redis.url, ONCE, *PREFIXES), [1, 0, 0, 0])

    @asan
    def test_compare_converts_like_the_import(self):
        self.start_source()
        for kind, prefix in (("prefixes", "default:"), ("projects", ""), ("kv", "")):
            words = ("--keyv", kind)
            self.source.pipeline([
                ("FLUSHALL",), ("SADD", "namespace:default", "a"), ("SET", "other::a", "{}"),
                ("RPUSH", "default::list", *range(2000)),
                *(("SET", f"default::default:{key}", '{"value":1}', "EX", 1000) for key in "abcd"),
            ])  # fmt: skip
            self.run_import(self.redis.url, ONCE, *words, *REPLACE)
            self.assertEqual(self.differences(self.redis, *words), {})
            self.source.call("SET", "default:a", '{"value":0}')
            self.source.call("DEL", "default::default:b")
            self.copy.pipeline([("APPEND", f"{prefix}c", 1), ("DEL", f"{prefix}d")])
            expected = {"default:a": "conflict", "default::default:a": "conflict",
                        f"{prefix}b": "extra", "default::default:c": "value",
                        "default::default:d": "missing"}  # fmt: skip
            found = self.differences(self.redis, *words)
            self.assertEqual({key: difference for (_, key), difference in found.items()}, expected)
            self.assertEqual(self.differences(self.redis, *words, "--match", "default::*:a"), {})
        self.run_cli("compare", self.redis.url, *PREFIXES, "--single-node", expect=USAGE)


class ReplicaTest(SourceTest):
    def cut_link(self):
        self.source.call("CONFIG", "SET", "requirepass", "rotated")
        self.source.call("CLIENT", "KILL", "TYPE", "replica")
        self.wait_for_link("down")

    @asan
    def test_a_replica_without_its_link(self):
        self.start_replica()
        self.write_to_primary("SET", "early", 1)
        process, patient = self.follow(), self.follow("--within", "1m", "-p", "patient")
        self.cut_link()
        self.source.call("SET", "late", 1)
        self.assertIn("cut off", self.cut_over(process, NO)[1])
        self.put(self.copy, {(0, "own")})
        for mode in ((), ("--dry-run",)):
            self.run_import(self.redis.url, ONCE, *mode, expect=NO)
            self.run_import(self.redis.url, ONCE, *mode, *REPLACE, expect=REFUSED)
        self.assertEqual(self.keys(), {(0, "own"), (0, "early")})
        out, err = self.run_import(self.redis.url, ONCE, *REPLACE, "--allow-stale", "--json")
        self.assertEqual((json.loads(out)["stale"], self.keys()), (True, {(0, "early")}))
        self.assertNotIn("all keys", err)
        self.assertIn("cut off", self.run_cli("compare", self.redis.url, expect=NO).err)
        self.run_cli("compare", self.redis.url, "--allow-stale")
        patient.send_signal(signal.SIGINT)
        next(line for line in patient.stderr if b"its link is down" in line)
        self.redis.client().call("CONFIG", "SET", "masterauth", "rotated")
        self.assertIn("all keys", self.finish(patient, OK)[1])
        self.assertEqual(self.cluster[1].call("DBSIZE", project="patient"), 2)

    def test_a_link_that_is_up_but_silent(self):
        self.start_replica()
        process = self.follow()
        self.primary.process.send_signal(signal.SIGSTOP)
        process.send_signal(signal.SIGINT)
        next(line for line in process.stderr if line.startswith(b"waiting for the replica"))
        self.redis.client().call("CONFIG", "SET", "repl-timeout", 1)
        self.assertIn("cut off", self.finish(process, NO)[1])

    @big
    def test_a_primary_that_rarely_pings(self):
        self.start_replica("--repl-timeout", "7200")
        self.source.call("CONFIG", "SET", "repl-ping-replica-period", 3600)
        self.write_to_primary("SET", "k", 1)
        result = self.run_cli("import", self.redis.url, ONCE, timeout_s=120)
        self.assertIn("has not heard from its primary", result.err)
        self.assertNotIn("all keys", result.err)
        self.assertEqual(self.values(), {"k": b"1"})

    def test_a_server_that_hides_its_link(self):
        self.start_replica()
        for redis in (self.primary, self.redis):
            redis.client().call("ACL", "SETUSER", "default", "-info")
            err = self.run_import(redis.url, ONCE)[1]
            self.assertEqual("all keys" in err, redis is self.primary, err)
            err = self.run_cli("compare", redis.url).err
            self.assertEqual("may be a replica" in err, redis is self.redis, err)
            self.assertNotIn("other databases", err)
            redis.client().call("ACL", "SETUSER", "default", "-select")
            self.assertIn("other databases", self.run_cli("compare", redis.url).err)
