"""A node starts only with the libraft that it was tested with."""

import os
import subprocess

from harness.case import ClusterTest, quick
from harness.cluster import ROOT


class LibraftTest(ClusterTest):
    @quick
    def test_an_untested_library_is_refused(self):
        cluster = self.make_cluster(1, shards=1)
        node, library = cluster[1], os.path.join(cluster.directory, "other_libraft.so")
        source = os.path.join(ROOT, "tests/integration/harness/other_libraft.c")
        subprocess.run(["cc", "-shared", "-fPIC", "-o", library, source, "-ldl"], check=True)
        options = os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0"
        node.environment.update(LD_PRELOAD=library, ASAN_OPTIONS=options)
        for difference, finding in (
            ("version", "another version"),
            ("configuration", "freeing memory"),
            ("entries", "freeing memory"),
        ):
            node.environment["OTHER_LIBRAFT"] = difference
            node.start()
            self.assertEqual(node.wait_exit(), 1)
            self.assertRegex(node.log_tail(1), f"libraft is not tested.*{finding}; install libraft")
            self.assertFalse(os.path.exists(os.path.join(node.data, "identity")))
        del node.environment["OTHER_LIBRAFT"]
        cluster.start()
        self.assertEqual(node.call("INCR", "counter"), 1)
