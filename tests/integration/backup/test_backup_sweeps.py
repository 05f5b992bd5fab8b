"""Restores and retention with each page of their input damaged in turn.

A restore must produce the right data or fail. Retention must delete nothing that the damaged file
was to replace. The merge gate tries a sample of the pages, and the soak all of them."""

import contextlib
import hashlib
import json
import random
import re
import shutil
import sqlite3
from pathlib import Path

from harness.case import big
from harness.cli import OK
from harness.cluster import run_server
from harness.disk import DiskFaults
from harness.fixtures.archive import Archiver, Archives
from harness.fixtures.backup_targets import Places

PAGE = 4096
SAMPLE = 12


def offsets_in(path):
    """For a manifest, returns a byte of each name and value. For each page of another file, returns
    a byte of its header, the low byte of its cell count, and a random byte that is in use."""
    data = path.read_bytes()
    if path.suffix in (".json", ".parts"):
        return [match.end() - 1 for match in re.finditer(rb"[\w.:-]*\w", data)]
    offsets = []
    for start in range(0, len(data), PAGE):
        used = [at for at in range(start, min(start + PAGE, len(data))) if data[at]]
        offsets += [start, min(start + 4, len(data) - 1), random.choice(used or [start])]
    return offsets


def flip(path, offset, is_resealed=False):
    """With `is_resealed`, the hashes match, as if the file had been damaged before the backup."""
    data = bytearray(path.read_bytes())
    data[offset] ^= 1
    holders = [*path.parent.glob("*.parts"), path.parent / "backup.json"] if is_resealed else []
    replace(path, data, holders)


def replace(path, data, holders):
    old, new = (hashlib.sha256(each).hexdigest().encode() for each in (path.read_bytes(), data))
    path.write_bytes(data)
    for holder in holders:
        if old in holder.read_bytes():
            replace(holder, holder.read_bytes().replace(old, new), holders)


class Sweeps(Places, Archives):
    def setUp(self):
        """Creates a target with one backup, and an archive that continues it."""
        super().setUp()
        self.cluster = self.start_cluster(1, shards=1)
        self.use(self.cluster)
        self.target = Path(self.folder, "all")
        self.target.mkdir()
        self.pristine = Path(self.folder, "pristine")
        self.conf = self.configure(target=self.target, keep_archive_days=7)
        self.write("before")
        self.timer(self.conf, "--now")
        (self.backup,) = self.backups()
        self.archiver = Archiver(self, self.cluster, self.conf)
        self.wait_archived(self.cluster)
        self.write("after")

    def write(self, prefix):
        words = [word for i in range(120) for word in (f"{prefix}-{i}", f"{i:0100}")]
        self.cluster[1].call("MSET", *words, prefix, "blob" * 2500, f"{prefix}!", "BLOB" * 1500)

    def backups(self):
        return sorted(self.target.glob("backups/*/*"))

    def freeze(self):
        self.wait_archived(self.cluster)
        self.archiver.process.kill()
        self.archiver.process.wait()
        shutil.copytree(self.target, self.pristine)

    def reset(self):
        shutil.rmtree(self.target)
        shutil.copytree(self.pristine, self.target)

    def backup_damages(self, is_resealed=False):
        paths = [*sorted(self.backup.glob("shard-*")), self.backup / "backup.json"]
        paths = [path for path in paths if not is_resealed or path.suffix.startswith(".db")]
        return [(path, at, is_resealed) for path in paths for at in offsets_in(path)]

    def archive_files(self):
        return sorted(self.target.glob("archive/*/0*"))

    def sweep(self, damages, check):
        self.assertTrue(damages)
        for path, offset, is_resealed in damages:
            with self.subTest(file=path.name, offset=offset, is_resealed=is_resealed):
                flip(path, offset, is_resealed)
                check()
            self.reset()

    def restored(self, node, *words, environment=None):
        """Returns the restored data, or None if the restore reported an error."""
        shutil.rmtree(node.data, ignore_errors=True)
        words = ("restore", *words, "--config", node.config_path)
        status, out, err = run_server(*words, timeout_s=120, environment=environment)
        if status != 0:
            self.assertEqual((status, "invoke-kvd: " in err), (1, True), err)
            self.assertNotIn("invoke_kv_end", out)
            return None
        if "--project" in words:
            return sorted(out.splitlines())
        status, out, err = run_server("verify", node.data, timeout_s=120)
        self.assertEqual(status, 0, out + err)
        totals = []
        for path in sorted(Path(node.data).glob("shard-*.db")):
            with contextlib.closing(sqlite3.connect(path)) as database:
                totals.append(database.execute("SELECT keys, digest FROM meta").fetchone())
        return totals


class RestoreSweepTest(Sweeps):
    def sweep_restores(self, choose):
        self.freeze()
        same, more = (self.make_cluster(1, shards=n, segment_size="1MiB")[1] for n in (1, 2))
        latest = (self.target, "--until", "latest")
        project = ("--project", "default")
        for words in (
            (same, self.backup),
            (more, self.backup),
            (same, self.target, *project),
            (same, *latest),
            (same, *latest, *project),
        ):
            damages = self.backup_damages() + self.backup_damages(is_resealed=True)
            for path in self.archive_files() if "latest" in words else ():
                damages += [(path, at, False) for at in offsets_in(path)]
            expected = self.restored(*words)
            self.assertTrue(expected)
            with self.subTest(words[1:]):
                self.sweep(
                    choose(damages),
                    lambda: self.assertTrue(self.restored(*words) in (expected, None)),
                )

    def test_a_sample_of_pages(self):
        def choose(damages):
            manifest = self.backup / "backup.json"
            text = manifest.read_text()
            # Without a check, these make a restore miss the archive or the data files.
            known = [
                (manifest, text.index(json.loads(text)["cluster_id"]), False),
                (manifest, text.index("parts_size"), False),
            ]
            return known + random.sample(damages, SAMPLE)

        self.sweep_restores(choose)

    @big
    def test_every_page(self):
        self.sweep_restores(list)

    def test_writes_that_the_disk_loses(self):
        self.freeze()
        faults = DiskFaults(self.folder)
        for shards in (1, 2):
            node = self.make_cluster(1, shards=shards, segment_size="1MiB")[1]
            expected = self.restored(node, self.backup)
            results = [
                self.restored(node, self.backup, environment=faults.at_call("lose", n, "-rows-"))
                for n in range(1, 6)
            ]
            self.assertIn(None, results)
            self.assertTrue(all(result in (expected, None) for result in results), results)


class RetentionSweepTest(Sweeps):
    def setUp(self):
        """Adds a second backup, which the next run replaces by the first one and the archive."""
        super().setUp()
        self.timer(self.conf, "--now")
        _, self.second = self.backups()
        self.freeze()
        self.timer(self.conf, "--now")
        self.assertFalse(self.second.exists())
        self.reset()
        self.node = self.make_cluster(1, shards=1)[1]
        self.expected = self.replay()
        self.assertTrue(self.expected)
        self.reset()
        (self.between,) = [path for path in self.archive_files() if b"after!" in path.read_bytes()]

    def replay(self):
        for backup in self.backups()[1:]:
            shutil.rmtree(backup)
        return self.restored(self.node, self.target, "--until", "latest", "--project", "default")

    def check_retention(self):
        result = self.timer(self.conf, "--now", expect=None)
        if not self.second.exists():
            self.assertTrue(self.replay() == self.expected, result)

    def test_a_sample_of_pages(self):
        self.sweep(random.sample(self.backup_damages(), 4), self.check_retention)

    @big
    def test_every_page(self):
        archive = [(self.between, at, False) for at in offsets_in(self.between)]
        self.sweep(self.backup_damages() + archive, self.check_retention)

    def test_a_corrupt_archive_is_reported_once_and_keeps_the_next_backup(self):
        flip(self.between, self.between.read_bytes().index(b"after!"))
        result = self.timer(self.conf, "--now", expect=None)
        self.assertNotEqual(result.code, OK)
        self.assertIn("the archive before it is corrupt", result.err)
        self.timer(self.conf, "--now")
        self.assertEqual(self.backups()[:2], [self.backup, self.second])
