"""The console: what is committed of it is what its source gives, and it works in a browser."""

import filecmp
import os
import shutil
import subprocess
import tempfile
import unittest

from harness.case import long, quick
from harness.cli import program
from harness.cluster import ROOT
from harness.fixtures.addon import build
from harness.hosts import OtherHost
from harness.nginx import start_nginx
from harness.nodejs import NodeTest, Package, check_skips, failures_in

SOURCE = Package(os.path.join(ROOT, "console"), node_minimum=20)
TESTS = Package(os.path.join(ROOT, "tests/console"), node_minimum=20)


class Built(unittest.TestCase):
    def test_the_lock_files_name_no_place_to_download_from(self):
        SOURCE.check_lock(self)
        TESTS.check_lock(self)

    def test_the_built_page_is_that_of_its_source(self):
        SOURCE.install()
        committed = os.path.join(ROOT, "console/dist")
        with tempfile.TemporaryDirectory(prefix="ikv-console-") as built:
            result = SOURCE.run_tool("npx", "vite", "build", "--emptyOutDir", "--outDir", built)
            self.assertEqual(result.returncode, 0, result.stdout + result.stderr)
            names = sorted(os.listdir(built))
            self.assertEqual(names, sorted(os.listdir(committed)))
            _, different, unread = filecmp.cmpfiles(built, committed, names, shallow=False)
            self.assertEqual(different + unread, [], "npm run build, then commit dist/")

    @quick
    def test_the_first_load_is_small(self):
        result = TESTS.run_tool("node", "--test-reporter=tap", "size.test.mjs")
        failed = failures_in(result.stdout)
        self.assertEqual(result.returncode, 0, f"{failed}\n{result.stdout}{result.stderr}")


def prepare():
    assert shutil.which("chromium"), "no Chromium; run scripts/install-deps --console"
    TESTS.install()


class Pages(unittest.TestCase):
    def run_pages(self, *files, **options):
        prepare()
        result = TESTS.run_tool("node", "--test-reporter=tap", *files, timeout_s=600, **options)
        failed = failures_in(result.stdout)
        self.assertEqual(result.returncode, 0, f"{failed}\n{result.stdout}{result.stderr}")
        check_skips(self, result.stdout)

    @long
    def test_made_up_clusters_in_a_browser(self):
        self.run_pages("pages.test.mjs")

    @long
    def test_work_in_a_browser(self):
        self.run_pages("work.test.mjs")

    @long
    def test_events_at_inconvenient_moments(self):
        self.run_pages("timing.test.mjs")

    @long
    def test_what_the_first_screen_answers(self):
        self.run_pages("situations.test.mjs")

    @long
    def test_events_as_sentences(self):
        self.run_pages("events.test.mjs")

    @long
    def test_work_in_firefox(self):
        self.run_pages("work.test.mjs", environment={"BROWSER": "firefox"})

    @long
    def test_what_the_first_screen_answers_in_firefox(self):
        self.run_pages("situations.test.mjs", environment={"BROWSER": "firefox"})


def spread_ports(cluster):
    """The same ports on all nodes, which have an address each."""
    first = cluster.nodes[0]
    for node in cluster.nodes:
        node.port, node.peer_port, node.http_port = first.port, first.peer_port, first.http_port


def spread(cluster):
    for node in cluster.nodes:
        node.host = f"127.0.0.{node.id}"
    spread_ports(cluster)
    cluster.write_configs()


def spread_over_zones(cluster):
    for node, zone in zip(cluster.nodes, "abcab"):
        node.settings["zone"] = f"rack-{zone}"
    spread(cluster)


def trust(authority, home):
    """Browsers whose HOME this is take certificates of the authority."""
    place = f"sql:{home}/.pki/nssdb"
    os.makedirs(f"{home}/.pki/nssdb")
    for command in (["-N", "--empty-password"], ["-A", "-n", "ours", "-t", "C,,", "-i", authority]):
        subprocess.run(["certutil", "-d", place, *command], check=True, capture_output=True)


def spread_with_authentication(cluster):
    spread(cluster)
    secret = os.urandom(16).hex()
    cluster.require_authentication(secret, secret[::-1])
    cluster.write_configs()


class BehindProxy(NodeTest):
    package = TESTS

    @long
    def test_behind_nginx(self):
        prepare()
        environment = {}

        def add_proxy(cluster):
            cluster.require_authentication()
            port = start_nginx(self, cluster, "127.0.0.1")
            authority = cluster.certificate("ca.pem")
            trust(authority, cluster.directory)
            environment.update(
                HOME=cluster.directory,
                NODE_EXTRA_CA_CERTS=authority,
                IKV_PROXY=f"https://127.0.0.1:{port}/kv",
            )

        self.run_file("proxy.test.mjs", prepare=add_proxy, environment=environment, n=1)


class OtherHosts(NodeTest):
    """The browser is on another host than the nodes, each with a certificate and an address."""

    package = TESTS
    timeout_s = 600

    def url_of(self, node):
        return f"https://{self.address_of(node)}:{node.http_port}"

    def open_from_another_host(self):
        prepare()
        ids = (1, 2, 3)
        other = OtherHost(
            [address for i in ids for address in (f"10.77.0.{i}/24", f"fd77::{i}/64")],
            ["10.77.0.9/24", "fd77::9/64"],
        )

        def protect(cluster):
            spread_ports(cluster)
            make = (f"{ROOT}/scripts/make-certs", cluster.certificate(""), cluster.name)
            for node in cluster.nodes:
                node.host = f"10.77.0.{node.id}"
                node.settings["http_listen"] = f"{self.address_of(node)}:{node.http_port}"
                names = (str(node.id), node.host, f"fd77::{node.id}")
                subprocess.run([*make, *names], check=True, capture_output=True)
            cluster.require_authentication()
            cluster.use_tls(clients="required", peers="required")
            trust(cluster.certificate("ca.pem"), cluster.directory)
            environment["HOME"] = cluster.directory
            environment["NODE_EXTRA_CA_CERTS"] = cluster.certificate("ca.pem")

        environment = {}
        command = (*other.command(), "node", "--test-reporter=tap", "hosts.test.mjs")
        self.run_file("hosts.test.mjs", *command, prepare=protect, environment=environment)

    @long
    def test_over_tls(self):
        self.address_of = lambda node: f"10.77.0.{node.id}"
        self.open_from_another_host()

    @long
    def test_over_tls_and_ipv6(self):
        self.address_of = lambda node: f"[fd77::{node.id}]"
        self.open_from_another_host()


class Cluster(NodeTest):
    package = TESTS
    timeout_s = 600

    @long
    def test_a_cluster_in_a_browser(self):
        prepare()
        self.run_file("cluster.test.mjs", prepare=spread)

    @long
    def test_collections_and_queues_in_a_browser(self):
        prepare()
        self.run_file("collections.test.mjs", n=1)

    @long
    def test_the_prompt(self):
        prepare()
        self.run_file("prompt.test.mjs", prepare=spread_with_authentication, n=1)

    @long
    def test_usage_and_limits(self):
        prepare()
        settings = {"n": 1, "usage_interval_ms": 100}
        self.run_file("usage.test.mjs", prepare=spread_with_authentication, **settings)

    @long
    def test_the_load_tab_with_a_project_token(self):
        prepare()
        self.run_file("load.test.mjs", prepare=spread_with_authentication, slowlog_ms=20)

    def run_examples(self, **options):
        prepare()
        build()
        self.run_file("connect.test.mjs", **options)

    @long
    def test_the_connect_tab(self):
        self.run_examples(prepare=spread)

    @long
    def test_the_connect_tab_with_tokens_and_tls(self):
        def protect(cluster):
            cluster.require_authentication()
            cluster.use_tls(clients="required")

        self.run_examples(prepare=protect, n=1)

    @long
    def test_what_each_role_may_do(self):
        prepare()
        self.run_file("roles.test.mjs", prepare=spread_with_authentication)

    @long
    def test_shards_on_some_of_five_nodes(self):
        prepare()
        settings = {"n": 5, "shards": 6, "replicas": 3, "move_rate": "1MiB"}
        tools = {"IKV_CLI": program()}
        self.run_file("placed.test.mjs", prepare=spread_over_zones, environment=tools, **settings)
