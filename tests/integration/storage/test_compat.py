"""The data directories, backups and archives in tests/compat open without loss."""

import json
import shutil
import subprocess
import tempfile
from pathlib import Path

from harness.cli import CommandLineTest
from harness.cluster import ROOT, run_server

RELEASES = Path(ROOT, "tests/compat")


def entries(export):
    """The remaining TTL depends on the time of the export, so only its presence is compared."""
    rows = [json.loads(line) for line in export.split("\n") if line]
    return sorted(json.dumps({**row, "ttl_ms": "ttl_ms" in row}, sort_keys=True) for row in rows)


class CompatibilityTest(CommandLineTest):
    def check_releases(self, archive, prepare):
        releases = sorted(path.parent for path in RELEASES.glob(f"*/{archive}"))
        self.assertGreaterEqual(len(releases), 2)
        for release in releases:
            with self.subTest(release=release.name), tempfile.TemporaryDirectory() as folder:
                for name in {"nodes.tar.xz", "exports.tar.xz", archive}:
                    subprocess.run(["tar", "-xJf", release / name, "-C", folder], check=True)
                self.check(Path(folder), prepare)

    def check(self, folder, prepare):
        old = dict(
            line.split(" = ") for line in (folder / "1/conf").read_text().splitlines() if line
        )
        cluster = self.make_cluster(
            name=old["cluster"], shards=old["shards"], segment_size=old["segment_size"]
        )
        for node in cluster.nodes:
            prepare(folder, node)
        cluster.start()
        exports = sorted(folder.glob("export-*.jsonl"))
        self.assertTrue(exports)
        for export in exports:
            # The file name abbreviates the project with the longest possible name.
            project = export.stem.removeprefix("export-").replace("x" * 8, "x" * 64)
            found = self.succeeds(cluster, "--project", project, "export", "--format", "lines")
            self.assertEqual(entries(found), entries(export.read_text(encoding="utf-8")), project)
        for node in cluster.nodes:
            node.kill()
            self.offline("verify", node.data)

    def offline(self, *arguments):
        status, out, err = run_server(*arguments, timeout_s=120)
        self.assertEqual(status, 0, out + err)

    def test_data_directories(self):
        self.check_releases(
            "nodes.tar.xz", lambda folder, node: shutil.move(folder / f"{node.id}/data", node.data)
        )

    def test_backups(self):
        def restore(folder, node):
            self.offline("restore", folder / "backup", "--config", node.config_path)

        self.check_releases("backup.tar.xz", restore)

    def test_archives(self):
        def restore(folder, node):
            self.offline(
                "restore",
                f"file://{folder}/place",
                "--until",
                "latest",
                "--config",
                node.config_path,
            )

        self.check_releases("place.tar.xz", restore)
