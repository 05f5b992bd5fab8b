"""A restore drill reads production's target, and cannot change it."""

import os
import re
import time
from pathlib import Path

from harness.cli import LOCAL, USAGE
from harness.cluster import run_server
from harness.fixtures.archive import Archiver, Archives
from harness.fixtures.backup_targets import Places


class DrillTest(Places, Archives):
    def files(self):
        paths = self.target.rglob("*")
        return {
            path: (path.stat().st_mtime_ns, path.is_file() and path.read_bytes()) for path in paths
        }

    def test_a_drill_leaves_the_target_as_it_is(self):
        production = self.start_cluster(1, shards=2, name="prod")
        production.wait_newest_level()
        self.fill(production)
        self.target = Path(self.folder, "all")
        self.target.mkdir()
        conf = self.configure(target=self.target)
        self.timer(conf)
        archiver = Archiver(self, production, conf)
        production[1].call("SET", "order", "archived", project="shop")
        moment_ms = int(time.time() * 1000) + 100
        self.wait_archived(production)
        self.wait_archived(production)
        archiver.process.kill()
        archiver.process.wait()
        abandoned = self.target / "backups/.unfinished-1"  # A listing would delete this.
        abandoned.touch()
        os.utime(abandoned, (0, 0))
        before = self.files()

        conf = self.configure(target=self.target, read_only="yes")
        self.assertIn("is read-only", self.run_cli("backup", "--check", conf).text)
        drill = self.make_cluster(1, shards=2, name="drill")
        words = ("restore", conf, "--cluster", "prod", "--until", str(moment_ms))
        status, out, err = run_server(*words, "--config", drill[1].config_path)
        self.assertEqual(status, 0, out + err)
        history = production[1].info("cluster")["cluster_history"]
        reached = time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime(moment_ms // 1000))
        reached += f".{moment_ms % 1000:03} UTC"
        summary = f"source: cluster {history} as of {reached}, with 51 keys"
        self.assertEqual(re.findall("(?m)^source: .*", out), [summary])
        self.use(drill.start())
        self.assertEqual(drill[1].call("GET", "order", project="shop"), b"archived")

        Archiver(self, drill, conf).wait_says("does not set a writable target")
        self.assertIn("backups are disabled", self.timer(conf).err)
        self.timer(conf, "--now", expect=USAGE)
        self.assertIn("read_only = yes", self.run_cli("backup", conf, expect=LOCAL).err)
        self.run_cli("backup", "--verify", conf)
        self.run_cli("cluster", "status")
        self.assertEqual(self.files(), before)

        conf = self.configure(target=self.target, read_only="maybe")
        self.assertIn("expected yes or no", self.run_cli("backup", conf, expect=USAGE).err)
