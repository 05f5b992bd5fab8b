"""The check for truncated shard files, which upgrade.yml runs before it changes a node."""

import os
import subprocess
from pathlib import Path

from harness.case import ClusterTest, quick
from harness.cluster import ROOT

CHECK = Path(ROOT, "ansible/roles/invoke_kv/files/find-truncated-files")


class TruncatedFilesTest(ClusterTest):
    @quick
    def test_files_of_every_page_size(self):
        node = self.start_cluster(1, shards=1)[1]
        with node.client() as client:
            client.pipeline([("SET", i, os.urandom(6200)) for i in range(200)])
        node.stop()

        def check():
            done = subprocess.run(["python3", CHECK, node.data], capture_output=True, text=True)
            return done.returncode, done.stdout

        files = list(Path(node.data).glob("shard-0.db-*-*[0-9]"))
        page_sizes = {path.read_bytes()[16:18] for path in files}
        self.assertGreater(len(page_sizes), 1)
        self.assertEqual(check(), (0, "No file is truncated.\n"))
        for path in files:
            os.truncate(path, path.stat().st_size - 100)
        status, text = check()
        self.assertEqual((status, text.count(", 100 bytes are missing")), (2, len(files)), text)
