"""An import of a PostgreSQL table with parents, children or partitions either stores exactly the
table's rows, or says why it cannot."""

import json

from harness.case import asan
from harness.cli import LOCAL, OK
from harness.fixtures import pg_hierarchies as pg
from harness.fixtures.api import Api
from harness.fixtures.migration import ImportTest

KEYV = "CREATE TABLE keyv (key text, value text);\n"
ROW = "INSERT INTO keyv VALUES ('k', '1');\n"
SWAPPED = "INSERT INTO keyv VALUES ('1', 'k');\n"
LISTED = "INSERT INTO keyv (key, value) VALUES ('k', '%s');\n"
UNKNOWN_ORDER = "the order of the columns is unknown"


def by_pg_dump(text):
    return f"-- PostgreSQL database dump\n{text}-- PostgreSQL database dump complete\n"


def inheriting(own, base=None):
    parent = "" if base is None else f"CREATE TABLE base ({base});\n"
    return f"{parent}CREATE TABLE keyv ({own}) INHERITS (base);\n"


def repeated(template, count):
    return "".join(template.format(i=i, next=i + 1) for i in range(count))


def must_be_imported(database, style, scope):
    """Whether the dump leaves no doubt about the rows."""
    family = [table for table in database.dumped(scope) if database.keyv in table.ancestors()]
    if scope != pg.VIA_ROOT and any(table.has_row for table in family if table != database.keyv):
        return False
    if style != pg.INSERTS:
        return scope != pg.ONLY_KEYV or {"key", "value"}.isdisjoint(database.binary)
    if database.keyv.is_partitioned:
        return all(table.columns == database.keyv.columns for table in family)
    columns = database.keyv.columns
    return len(columns) == len(database.keyv.own) or (len(columns) == 2 and scope == pg.ALL)


class HierarchyTest(ImportTest):
    def setUp(self):
        super().setUp()
        self.copy = self.cluster[1].client("default")

    def load(self, dump, expect=None):
        """Returns the result of the import, and the project's keys after it."""
        self.copy.call("FLUSHALL")
        result = self.run_cli("import", "--format", "sql", stdin=dump.encode(), expect=expect)
        keys = self.copy.call("KEYS", "*")
        return result, {key.decode(): self.copy.call("GET", key) for key in keys}

    def check(self, cases):
        """The outcome of a case is the value of the key k, or a part of the error message."""
        for dump, outcome in cases:
            with self.subTest(dump[-300:]):
                if isinstance(outcome, bytes):
                    self.assertEqual(self.load(dump, OK)[1], {"k": outcome})
                else:
                    self.assertIn(outcome, self.load(dump, LOCAL)[0].err)

    @asan
    def test_generated_hierarchies(self):
        for seed in range(90):
            database = pg.Database(seed)
            for style, scope in database.options():
                dump, rows = database.dump(style, scope), database.rows(scope)
                with self.subTest(seed=seed, dump=dump):
                    result, stored = self.load(dump)
                    if result.code != OK:
                        self.assertEqual(result.code, LOCAL, result)
                        self.assertFalse(must_be_imported(database, style, scope), result)
                        self.assertLessEqual(stored.items(), rows.items())
                    elif scope == pg.DATA_ONLY:
                        self.assertIn("rows of other tables were skipped", result.err)
                    else:
                        self.assertEqual(stored, rows)

    def test_an_empty_table_beside_skipped_rows_is_reported(self):
        api = Api(self.cluster[1])
        for own, other, tables in (("", "k\t1\n", ["leaf"]), ("", "", None),
                                   ("k\t1\n", "j\t2\n", None)):  # fmt: skip
            dump = (f"COPY keyv (key, value) FROM stdin;\n{own}\\.\n"
                    f"COPY leaf (key, value) FROM stdin;\n{other}\\.\n").encode()  # fmt: skip
            with self.subTest(dump):
                result = self.run_cli("import", "--json", stdin=dump)
                self.assertEqual('"leaf"' in result.err, tables is not None, result)
                answer = api.raw("POST", "/api/v1/import?project=default", dump)[2]
                for report in (result.out, answer):
                    self.assertEqual(json.loads(report).get("left_out_tables"), tables)

    def test_inherited_columns(self):
        keyv = '{"value":1}'
        self.check((
            (inheriting("", "value text, key text") + SWAPPED, b"1"),
            (inheriting("value text", "value text, key text") + SWAPPED, b"1"),
            (inheriting("key text NOT NULL", "key text, value text") + ROW, b"1"),
            (inheriting("NOT NULL key", "key text, value text") + ROW, b"1"),
            (inheriting("key text", "value text") + SWAPPED, b"1"),
            (inheriting("", "key text, value bytea") + LISTED % "\\x31", b"1"),
            (inheriting("note text", "key text, value text") + ROW.replace(")", ", 'n')"), b"1"),
            (inheriting("", "key text, value text, note bytea") + ROW.replace(")", ", '\\001')"),
             b"1"),
            ("CREATE TABLE Base (value text, key text);\n"
             "CREATE TABLE keyv PARTITION OF base (key NOT NULL) DEFAULT;\n" + SWAPPED, b"1"),
            # ALTER TABLE may have led to another order.
            (inheriting("key text, value text", "value text, key text") + ROW, UNKNOWN_ORDER),
            (by_pg_dump(inheriting("key text, value text", "value text, key text") + ROW), b"1"),
            (inheriting("value text", "key text, note text") + ROW.replace(")", ", 'n')"),
             UNKNOWN_ORDER),
            # The parent is not defined.
            *((inheriting(own) + ROW, "lacks the columns of a parent")
              for own in ("", "key text", "value text", "key text, value text")),
            (by_pg_dump(inheriting("key text, value text") + ROW), b"1"),
            (inheriting("") + ROW.replace("1", keyv), keyv.encode()),
            (inheriting("") + LISTED % "1", b"1"),
            (inheriting("") + LISTED % "\\x31", "may be text or a bytea"),
            (inheriting("") + LISTED % "\\xyz", b"\\xyz"),
            (inheriting("value text") + LISTED % "\\x31", b"\\x31"),
        ))  # fmt: skip

    def test_other_dialects_keep_their_own_rules(self):
        self.check((
            (KEYV + 'DROP TABLE keyv;\nCREATE TABLE "Keyv" (value, key);\n' +
             SWAPPED.replace("keyv", "Keyv"), "differ only in case"),
            ('CREATE TABLE "Keyv" (value, key);\nDROP TABLE "Keyv";\n' +
             (KEYV + ROW).replace("keyv", "Keyv"), "differ only in case"),
            ('CREATE TABLE "Keyv" (value, key);\n' + SWAPPED.replace("keyv", "Keyv"), b"1"),
            ("CREATE TABLE keyv (key text, value text, p int REFERENCES inherits(id));\n" +
             ROW.replace(")", ", 7)"), b"1"),
        ))  # fmt: skip

    def test_the_advice_fits_the_kind_of_descendant(self):
        row = ROW.replace("keyv", "sub")
        self.check((
            (KEYV + "CREATE TABLE sub () INHERITS (keyv);\n" + row, "pg_dump --table"),
            (KEYV + "ALTER TABLE ONLY sub INHERIT keyv;\n" + row, "pg_dump --table"),
            (KEYV + "CREATE TABLE sub PARTITION OF keyv DEFAULT;\n" + row, pg.VIA_ROOT),
        ))  # fmt: skip

    @asan
    def test_cycles_depth_and_size(self):
        others = repeated("CREATE TABLE t{i} (key text, value text);\n", 30_000)
        links = repeated("ALTER TABLE t{next} ATTACH PARTITION t{i} DEFAULT;\n", 30_000)
        chain = repeated("ALTER TABLE t{next} ATTACH PARTITION t{i} DEFAULT;\n", 5000)
        chain += "ALTER TABLE t0 ATTACH PARTITION t5000 DEFAULT;\n"
        attach = "ALTER TABLE keyv ATTACH PARTITION t5000 DEFAULT;\n"
        heirs = repeated("CREATE TABLE t{next} () INHERITS (t{i});\n", 1000)
        twins = repeated("CREATE TABLE s{i}.keyv (key text, value text);\n", 30_000)
        reversed_keyv = "CREATE TABLE keyv (value text, key text);\n"
        other_row = ROW.replace("keyv", "t0")
        self.check((
            ("CREATE TABLE keyv () INHERITS (keyv);\n" + ROW, UNKNOWN_ORDER),
            (KEYV + chain + ROW + other_row, b"1"),
            (KEYV + chain + attach + other_row, "a partition of the table"),
            (reversed_keyv.replace("keyv", "t0") + heirs +
             "CREATE TABLE keyv () INHERITS (t1000);\n" + SWAPPED, b"1"),
            (others + links + reversed_keyv + other_row + SWAPPED, b"1"),
            (KEYV + links + attach + other_row, "too many partitions"),
            (others + inheriting("", "value text, key text") + SWAPPED, "too many tables"),
            (twins + reversed_keyv + SWAPPED, "too many tables"),
            (twins + reversed_keyv + LISTED % "1", b"1"),
            (f"CREATE TABLE base (value text, key text);\n"
             f"CREATE TABLE keyv () INHERITS ({'base, ' * 100_000}base);\n" + SWAPPED, b"1"),
            (KEYV + f"CREATE TABLE t0 () INHERITS ({'base, ' * 100}keyv);\n" + other_row,
             "too many partitions"),
            # Either of these would take hours if each parent cost as much as its child's name.
            (KEYV + f"CREATE TABLE {'t' * 2_000_000} () INHERITS ({'b,' * 500_000}b);\n" + ROW,
             b"1"),
            (KEYV + f"CREATE TABLE {'s.' * 1_000_000}t () INHERITS ({'b,' * 500_000}b);\n" + ROW,
             b"1"),
            (KEYV + ROW.replace("keyv", "t" * 3000), "the name of a table is too long"),
        ))  # fmt: skip
