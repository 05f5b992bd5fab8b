"""Runs tests/libraries. Its npm packages are large, so only the soak installs them."""

import os

from harness.case import big
from harness.cluster import ROOT, Cluster
from harness.nodejs import NodeTest, Package


class Libraries(NodeTest):
    package = Package(os.path.join(ROOT, "tests/libraries"), node_minimum=20)

    def test_the_lock_file_names_no_registry(self):
        self.package.check_lock(self)

    @big
    def test_libraries_across_nodes_a_split_and_a_failover(self):
        self.run_file("libraries.test.mjs", prepare=Cluster.require_authentication)

    @big
    def test_generated_openapi_clients(self):
        self.run_file("openapi.test.mjs", prepare=Cluster.require_authentication, n=1)
