"""A shard as one file for plain SQLite: `invoke-kvd export`."""

import contextlib
import os
import sqlite3

from harness.case import ClusterTest, quick
from harness.cluster import Options, run_server
from harness.exports import copy_shards, export_shard

ROWS = """SELECT p.name, k.key, coalesce(k.value, l.value)
          FROM kv k JOIN projects p ON p.id = k.project
    LEFT JOIN large l ON l.id = k.large ORDER BY p.name, k.key"""


def rows_of(path):
    with contextlib.closing(sqlite3.connect(path)) as database:
        return database.execute(ROWS).fetchall()


class ExportTest(ClusterTest):
    @quick
    def test_rows_of_a_stopped_node(self):
        cluster = self.start_cluster(n=1, shards=2)
        node = cluster[1]
        expected = {
            (b"default", b"a", b"1"),
            (b"default", b"long", b"x" * 100000),
            (b"other", b"b\0", b""),
        }
        for project, key, value in expected:
            with node.client(project.decode()) as client:
                client.call("SET", key, value)
        target = os.path.join(cluster.directory, "exported")
        status, _, err = run_server("export", node.data, "0", target)
        self.assertEqual((status, "in use by the process" in err), (1, True), err)
        node.stop()
        found = []
        for shard in range(2):
            found += rows_of(export_shard(Options.binary, node.data, shard, f"{target}-{shard}"))
        self.assertEqual(set(found), expected)
        for words, reason in (
            ((node.data, "2", target), "there is no shard 2: the node has shards 0 to 1"),
            ((node.data, "x", target), "there is no shard x"),
            ((node.data, "0", f"{target}-0"), "already exists"),
            ((node.data, "0", os.path.join(target, "in", "nothing")), "in/nothing"),
            ((cluster.directory, "0", target), "is not a data directory"),
        ):
            with self.subTest(reason=reason):
                status, _, err = run_server("export", *words)
                self.assertEqual((status, reason in err), (1, True), err)
        self.assertEqual(run_server("export", node.data)[0], 64)
        node.start()
        cluster.wait_ready()
        self.assertEqual(node.call("GET", "a"), b"1")

    @quick
    def test_rows_of_a_copy(self):
        """Of a node that is paused for as long as the copy takes."""
        cluster = self.start_cluster(n=1, shards=1)
        node = cluster[1]
        node.call("SET", "a", "1")
        copy = os.path.join(cluster.directory, "copy")
        node.pause()
        copy_shards(node.data, copy)
        node.resume()
        rows_of(export_shard(Options.binary, copy, 0, f"{copy}.db"))
        node.call("SET", "b", "1")
