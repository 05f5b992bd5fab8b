"""Seeded bit flips in every file of a data directory: the node answers correctly or reports
corruption, and `verify` agrees. FLIPS sets the number of flips in each file."""

import contextlib
import os
import random
import re
import shutil
import sqlite3
from pathlib import Path

from harness.case import ClusterTest, long
from harness.cluster import run_server
from harness.resp import ConnectionLost
from harness.segments import ENTRY, flip_bit, records
from harness.wait import wait_for

KEYS = [f"key:{i:04}" for i in range(400)]


def write(node, model, stride):
    commands = []
    for i, key in list(enumerate(KEYS))[::stride]:
        model[key] = (
            None if (i + stride) % 5 == 0 else b"%d," % stride * (3000 if i % 50 == 1 else 20)
        )
        commands.append(
            ("DEL", key) if model[key] is None else ("SET", key, model[key], "EX", 100000 + i)
        )
    with node.client() as client:
        assert not any(isinstance(reply, Exception) for reply in client.pipeline(commands))


def read_all(node):
    """Returns the replies to GET for all keys, or None if the node exits."""
    node.start()
    wait_for(lambda: not node.is_running() or node.led_shards(), "the node to lead or to exit")
    try:
        with node.client() as client:
            return client.pipeline([("GET", key) for key in KEYS])
    except (ConnectionLost, OSError):
        assert node.wait_exit() != 0
        return None


class BitFlipTest(ClusterTest):
    def prepare(self):
        """Leaves a killed node with data in SSTables, blob files, SQLite's WAL and the Raft log."""
        cluster = self.start_cluster(1, shards=1, segment_size="1MiB")
        node, model = cluster[1], {}
        write(node, model, 1)
        node.stop()
        cluster.start()
        write(node, model, 17)
        node.call("CLUSTER", "BACKUP", "BEGIN", 0)  # A snapshot forces a flush.
        write(node, model, 3)
        # Corruption of the last batch cannot be told from a torn write until the log is sealed.
        wait_for(lambda: records(node.segments()[-1])[-1].type != ENTRY, "the log to be sealed")
        node.kill()
        node.may_report = True
        return node, model

    @long
    def test_every_file(self):
        node, model = self.prepare()
        intact = Path(node.data + ".intact")
        shutil.copytree(
            node.data, intact, ignore=shutil.ignore_patterns("reserve", "spare-*", "*.snapshot*")
        )
        reported = set()
        for path in sorted(path for path in intact.rglob("*") if path.is_file()):
            name = str(path.relative_to(intact))
            used = [match.start() for match in re.finditer(rb"[^\0]", path.read_bytes())]
            for _ in range(int(os.environ.get("FLIPS", 3)) if used else 0):
                flip = name, random.choice(used), random.randrange(8)
                with self.subTest(flip=flip):
                    if self.is_reported(node, model, intact, flip):
                        reported.add(name)
        self.assertLessEqual({"identity", "boot"}, reported)
        self.report("corruption was reported in " + ", ".join(sorted(reported)))

    def is_reported(self, node, model, intact, flip):
        def corrupt():
            shutil.rmtree(node.data)
            shutil.copytree(intact, node.data)
            flip_bit(os.path.join(node.data, flip[0]), *flip[1:])

        corrupt()
        replies = read_all(node)
        node.kill()
        if replies == [model[key] for key in KEYS]:
            return False
        for key, reply in zip(KEYS, replies or []):
            if isinstance(reply, Exception):
                self.assertRegex(str(reply), "corrupt|checksum", node.log_tail(8))
            else:
                self.assertEqual(reply, model[key], key)
        corrupt()
        status, out, err = run_server("verify", node.data)
        self.assertEqual(status, 2, out + err + node.log_tail(5))
        return True


class CorruptLeaderTest(ClusterTest):
    def test_a_snapshot_does_not_spread_corruption(self):
        cluster = self.start_cluster(
            shards=1,
            election_ms=3000,
            snapshot_log_bytes="64KiB",
            trailing_entries=1,
        )
        cluster.wait_newest_level()
        leader, model = cluster.leader_of(), {}
        lagging, intact = cluster.others(leader)
        lagging.stop()
        for _ in range(80):
            write(leader, model, 1)
        with contextlib.closing(
            sqlite3.connect(os.path.join(leader.data, "shard-0.db"), timeout=60)
        ) as database:
            database.executescript("INSERT INTO row_dead VALUES (1 << 40, 1)")
        lagging.start()
        leader.wait_for_log("quarantined.*do not match their checksum")
        leader.wait_for_log("corrupt replica rebuilt")
        cluster.wait_caught_up()
        for node in (lagging, intact):
            self.assertEqual(node.call("MGET", *KEYS), [model[key] for key in KEYS])
        for node in (lagging, leader):
            node.stop()
            self.assertEqual(run_server("verify", node.data)[0], 0)
