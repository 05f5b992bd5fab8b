"""The offline tools are killed, hit an I/O error or run out of space at one of their disk calls.

A tool that reports success must have produced the right data. After a failure, a second attempt
must do so, even if another attempt was killed in between.
The merge gate tries a few calls of each tool, and TOOL_FAULTS sets how many.
"""

import contextlib
import os
import random
import re
import shutil
import signal
import sqlite3
import subprocess
from pathlib import Path

from harness.case import ClusterTest
from harness.cluster import ROOT, Options, run_server
from harness.disk import DiskFaults

N_FAULTS = int(os.environ.get("TOOL_FAULTS", 3))
LEVEL_2, LEVEL_3, LEVEL_5 = "4cc8fe9", "31ed8035", "ef068b1d"


class ToolFaultsTest(ClusterTest):
    def unpack(self, release, archive, shards=4):
        cluster = self.make_cluster(1, name="c29000", shards=shards, segment_size="1MiB")
        self.folder = Path(cluster.directory).resolve()
        self.data = Path(cluster[1].data).resolve()
        self.config = ("--config", cluster[1].config_path)
        self.faults = DiskFaults(cluster.directory)
        self.original = self.folder / "1/data"
        source = Path(ROOT, "tests/compat", release, f"{archive}.tar.xz")
        members = ["--occurrence", "1"] if archive == "nodes" else []
        subprocess.run(["tar", "-xJf", source, "-C", self.folder, *members], check=True)
        (self.original / "reserve").unlink(missing_ok=True)
        self.original.mkdir(parents=True, exist_ok=True)

    def run_tool(self, words, fault=None):
        environment = {"TMPDIR": str(self.data), **(fault or {})}
        return run_server(*words, timeout_s=120, environment=environment)

    def succeeds(self, *words):
        status, out, err = self.run_tool(words)
        self.assertEqual(status, 0, out + err)
        return out

    def reset(self):
        shutil.rmtree(self.data, ignore_errors=True)
        shutil.copytree(self.original, self.data)

    def contents(self, _output=None):
        """Returns each shard's members and digest, which `verify` has compared with its rows."""
        self.succeeds("verify", self.data)
        found = {}
        for path in self.data.glob("shard-*.db"):
            with contextlib.closing(sqlite3.connect(path)) as database:
                query = "SELECT keys, digest, config FROM meta"
                found[path.name] = database.execute(query).fetchone()
        self.assertTrue(any(keys for keys, *_ in found.values()), found)
        return found

    def choose_faults(self, trace):
        """Calls are grouped by function and kind of file, so that page writes do not dominate."""
        groups = {}
        for number, call in enumerate(re.findall(r"disk call: (.*)", trace), 1):
            call = re.sub(r"invoke-kv-\w+|\d+", "N", call.replace(str(self.data), "."))
            for kind in ("kill", "error", "full") if "write" in call else ("kill", "error"):
                # Each directory sync ends a different step.
                step = number if call == "fsync ." and kind == "error" else 0
                groups.setdefault((kind, call, step), []).append(number)
        self.assertTrue(groups, trace)
        chosen = random.sample(sorted(groups), min(N_FAULTS, len(groups)))
        self.report(f"{len(chosen)} of {len(groups)} faults")
        return [(group[0], group[1], random.choice(groups[group])) for group in chosen]

    def check_faults(self, words, result, after_failure=lambda: None, choose=None):
        self.reset()
        status, out, trace = self.run_tool(words, self.faults.at_call("count", 0, self.data))
        self.assertEqual(status, 0, trace[-1000:])
        expected = result(out)
        for kind, call, number in (choose or self.choose_faults)(trace):
            with self.subTest(f"{kind} at call {number}: {call}"):
                self.reset()
                fault = self.faults.at_call(kind, number, self.data)
                status, out, err = self.run_tool(words, fault)
                if status != 0:
                    self.check_failure(kind, status, err)
                    after_failure()
                    fault = self.faults.at_call("kill", random.randint(1, number), self.data)
                    status, out, err = self.run_tool(words, fault)
                if status != 0:
                    self.check_failure("kill", status, err)
                    after_failure()
                    out = self.succeeds(*words)
                self.assertEqual(result(out), expected)

    def check_failure(self, kind, status, err):
        if kind == "kill":
            self.assertEqual(status, -signal.SIGKILL, err)
        else:
            # As in a running node, a failed sync is fatal.
            self.assertEqual(status, -signal.SIGABRT if "fatal: " in err else 1, err)
            self.assertRegex(err, "(?i)Input/output error|I/O error|space|full")

    def check_restore(self, *source, choose=None):
        def after_failure():
            if (self.data / "identity").exists():
                if not (self.data / "restore-incomplete").exists():
                    self.contents()  # A node would start on this directory.
                shutil.rmtree(self.data)

        words = ("restore", *source, "--tell-damage", *self.config)
        self.check_faults(words, self.contents, after_failure, choose)

    def test_restore_of_a_backup(self):
        self.unpack(LEVEL_5, "backup")
        self.check_restore(self.folder / "backup")

    def test_restore_reports_a_failed_checkpoint(self):
        """SQLite ignores the errors of the checkpoint that it runs when a database is closed."""

        def page_writes(trace):
            faults = [
                ("error", call, number)
                for number, call in enumerate(re.findall(r"disk call: (.*)", trace), 1)
                if re.fullmatch(r"pwrite64 .*/shard-1\.db\.restored", call)
            ]
            self.assertTrue(faults, trace)
            return faults

        self.unpack(LEVEL_5, "backup")
        self.check_restore(self.folder / "backup", choose=page_writes)

    def test_point_in_time_recovery_into_fewer_shards(self):
        self.unpack(LEVEL_3, "place", shards=2)
        self.check_restore(self.folder / "place", "--until", "latest")

    def test_restore_of_one_project(self):
        def lines(out):
            self.assertRegex(out, r'"invoke_kv_end":[1-9]')
            return out.splitlines()

        self.unpack(LEVEL_2, "place")
        source = (self.folder / "place", "--until", "latest", "--project", "default")
        self.check_faults(("restore", *source, *self.config), lines)

    def test_a_lack_of_memory_is_not_reported_as_corruption(self):
        """A restore would take an older backup instead."""
        self.unpack(LEVEL_5, "nodes")
        self.reset()
        reports = ""
        for limit in range(1 << 20, 256 << 20, 128 << 10):
            # A run that aborts would lose its buffered output.
            limited = ["stdbuf", "-oL", "prlimit", "--core=0", f"--data={limit}", Options.binary]
            result = subprocess.run(
                [*limited, "verify", self.data], capture_output=True, text=True, timeout=120
            )
            self.assertNotIn("CORRUPT", result.stdout, f"with {limit} bytes")
            reports += result.stdout
            if result.returncode == 0:
                break
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)
        self.assertRegex(reports, "NOT CHECKED: .*: out of memory")

    def test_forced_recovery_that_converts_legacy_files(self):
        self.unpack(LEVEL_2, "nodes")
        self.check_faults(("recover", "--i-accept-data-loss", *self.config), self.contents)

    def test_downgrade_to_the_legacy_format(self):
        def legacy_contents(_output):
            names = [path.name for path in self.data.glob("shard-0.db*")]
            self.assertEqual(names, ["shard-0.db"])
            return self.contents()

        self.unpack(LEVEL_2, "nodes")
        # An export converts the shard to the current format without raising its feature level.
        self.succeeds("export", self.original, "0", self.folder / "export")
        self.assertTrue(list(self.original.glob("shard-0.db-rows-*")))
        self.check_faults(("downgrade", *self.config), legacy_contents)

        # A crash after the replacement leaves the converted files beside the legacy one.
        expected = self.contents()
        self.reset()
        self.succeeds("downgrade", *self.config)
        for path in self.original.glob("shard-0.db-rows-*"):
            shutil.copy(path, self.data)
        (self.data / "shard-0.db.converted").touch()
        self.assertEqual(legacy_contents(self.succeeds("downgrade", *self.config)), expected)

        # A crash during the replacement leaves only the staged file. The next attempt must rename
        # it and write nothing to it, because another crash would leave a journal.
        self.succeeds("downgrade", *self.config)  # `verify` has converted the shard again.
        (self.data / "shard-0.db").rename(self.data / "shard-0.db.received")
        fault = self.faults.at_call("count", 0, self.data)
        status, out, trace = self.run_tool(("downgrade", *self.config), fault)
        self.assertEqual(status, 0, trace[-1000:])
        self.assertEqual(re.findall(r"disk call: (\w+) .*/shard-0\.db", trace), ["rename"])
        self.assertEqual(legacy_contents(out), expected)
