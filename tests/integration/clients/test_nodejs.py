"""The Node.js package client/nodejs: its tests in JavaScript against clusters, with a plain addon and
with one under AddressSanitizer."""

import glob
import os
import re
import shutil
import subprocess
import tempfile

from harness.case import ClusterTest, big, long, quick
from harness.checkout import skip_without_commit
from harness.cli import invoke_kv
from harness.cluster import ROOT, Cluster, Options
from harness.fixtures.addon import DIRECTORY, HEADERS, OFFLINE, PACKAGE, TESTS, build
from harness.fixtures.releases import build_release
from harness.hosts import use_private_loopback
from harness.names import NameServers
from harness.nodejs import NodeTest, Package, check_skips

# kv-suite starts early because it builds the addon that the other quick tests wait for.
LONG = {"bad-input", "core", "fetch-suite", "kv-suite", "sandbox", "soak", "worker"}
QUICK = {"keyv", "kv-suite"}
SANITIZED_IN_GATE = "kv-suite"  # The soak runs the other sanitized variants.
# What the addon does there, others do with AddressSanitizer.
PLAIN = {
    "auth-fetch", "fetch-suite", "bundlers", "contract", "examples", "sandbox", "timers", "trace", "kv-local",
    "tls-fetch", "auth-eviction", "auth-secrets", "signatures", "composite-calls",
}
CLIENTS = Package(os.path.join(ROOT, "tests/clients"), node_minimum=18)
BUN = os.path.join(CLIENTS.directory, "node_modules/@oven/bun-linux-x64/bin/bun")


def sanitizer_environment():
    """For a node that loads an addon with AddressSanitizer. Leaks are not looked for: Node.js frees
    little at its end. The tests count what is open instead."""
    library = PACKAGE.run_tool("cc", "-print-file-name=libasan.so").stdout.strip()
    return {
        "LD_PRELOAD": library,
        "ASAN_OPTIONS": "detect_leaks=0",
        "IKV_ADDON": os.path.join(DIRECTORY, "build-asan/invoke_kv.node"),
        "IKV_SLOW": "1",
    }


class NodePackage(ClusterTest):
    def test_the_lock_file_names_no_place_to_download_from(self):
        PACKAGE.check_lock(self)

    def test_units(self):
        """What is JavaScript alone: without packages, addon and cluster."""
        folder = os.path.join(TESTS, "unit")
        names = [os.path.join(folder, name) for name in sorted(os.listdir(folder)) if name.endswith(".test.mjs")]
        self.assertTrue(names)
        result = PACKAGE.run_tool(
            "node", "--test", "--test-reporter=tap", *names, timeout_s=200,
            environment={"IKV_ADDON": os.path.join(folder, "addon.cjs"), **OFFLINE},
        )
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)
        self.assertRegex(result.stdout, r"(?m)^# pass [1-9]")
        check_skips(self, result.stdout)

    def earlier_lib(self, commit="74194130"):
        """By default, that of the last release without session tags and collections."""
        skip_without_commit(commit)
        folder = tempfile.mkdtemp(prefix="ikv-lib-")
        self.addCleanup(shutil.rmtree, folder)
        sources = subprocess.check_output(["git", "-C", ROOT, "archive", f"{commit}:client/nodejs/lib"])
        subprocess.run(["tar", "-x", "-C", folder], input=sources, check=True)
        return folder

    def test_an_earlier_release_beside_collections(self):
        cluster = self.start_cluster(1, shards=1)
        cluster.wait_newest_level()
        url = f"http://{cluster[1].host}:{cluster[1].http_port}"
        result = PACKAGE.run_tool("node", "test/beside-collections.cjs", self.earlier_lib(), url)
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)

    def test_an_earlier_release_beside_eviction(self):
        cluster = self.start_cluster(1, shards=1)
        cluster.wait_newest_level()
        cluster[1].call("PROJECT", "CREATE", "cache", "QUOTA", 20000)
        cluster[1].call("CONFIG", "SET", "maxmemory-policy", "allkeys-lru", project="cache")
        url = f"http://{cluster[1].host}:{cluster[1].http_port}"
        result = PACKAGE.run_tool("node", "test/beside-eviction.cjs", self.earlier_lib(), url)
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)

    def test_newer_calls_with_a_cluster_and_a_host_of_release_7(self):
        build()
        cluster = self.make_cluster(1, shards=1)
        node = cluster[1]
        node.binary = build_release("2cf15cd1")
        cluster.start().wait_newest_level()
        addresses = f"{node.host}:{node.port}", f"http://{node.host}:{node.http_port}"
        folder = self.earlier_lib("2cf15cd1")
        result = PACKAGE.run_tool("node", "test/earlier-cluster.mjs", folder, *addresses, timeout_s=240)
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)

    def test_an_open_store_notices_feature_level_8(self):
        build()
        cluster = self.make_cluster(1, shards=1)
        node = cluster[1]
        node.binary = build_release("2cf15cd1")
        cluster.start().wait_newest_level()
        node.stop()
        node.binary = None
        cluster.start()
        addresses = f"{node.host}:{node.port}", f"http://{node.host}:{node.http_port}"
        result = PACKAGE.run_tool("node", "test/raised-level.cjs", *addresses)
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)

    def test_the_file_of_a_memory_kv_is_an_export(self):
        cluster = self.start_cluster(1, shards=1)
        cluster.wait_newest_level()
        folder = tempfile.mkdtemp(prefix="ikv-file-")
        self.addCleanup(shutil.rmtree, folder)
        # Import has to recognize the format despite this extension.
        saved, exported = os.path.join(folder, "saved.json"), os.path.join(folder, "exported.jsonl")
        result = PACKAGE.run_tool("node", "test/memory-file-exchange.cjs", "write", saved)
        self.assertEqual(result.returncode, 0, result.stderr)
        for arguments in (("import", saved), ("export", exported)):
            code, _, errors = invoke_kv(cluster.nodes, *arguments)
            self.assertEqual(code, 0, errors)
        result = PACKAGE.run_tool("node", "test/memory-file-exchange.cjs", "check", exported)
        self.assertEqual(result.returncode, 0, result.stderr)

    def test_limits_round_trip_at_level_5(self):
        """Release 5 does not know the newer settings, and release 6 refuses them until the level rises."""
        build()
        cluster = self.make_cluster(2, shards=1)
        cluster[1].binary = cluster[2].binary = build_release("ef068b1d")
        cluster.start().wait_newest_level()
        cluster[2].stop()
        cluster[2].binary = build_release("80b680d4")
        cluster[2].start()
        cluster.wait_settled()
        for node in cluster.nodes:
            for address in (f"{node.host}:{node.port}", f"http://{node.host}:{node.http_port}"):
                result = PACKAGE.run_tool("node", "test/limits-round-trip.cjs", address)
                self.assertEqual(result.returncode, 0, result.stdout + result.stderr)

    def test_a_burst_beyond_the_memory_of_a_node_keeps_its_order(self):
        build()
        node = self.start_cluster(1, max_memory_inflight="8MiB")[1]
        result = PACKAGE.run_tool("node", "test/burst-order.cjs", f"{node.host}:{node.port}")
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)

    @long
    def test_connect_while_name_servers_are_down(self):
        if os.geteuid() != 0:
            self.skipTest("needs root, for a network and a resolv.conf of its own")
        build()
        use_private_loopback()
        cluster = self.make_cluster(shards=1)
        hosts = {f"kv{node.id}.cluster.test": node.host for node in cluster.nodes}
        names = NameServers(cluster.directory, ("127.0.0.2", "127.0.0.3"), hosts)
        cluster.start()
        names.is_first_down = True
        seeds = [f"{name}:{node.port}" for name, node in zip(hosts, cluster.nodes)]
        result = subprocess.run(
            ["node", "--test-reporter=tap", "test/slow-dns.cjs", *seeds], cwd=DIRECTORY, env={**os.environ, **OFFLINE},
            preexec_fn=names.use, capture_output=True, text=True, timeout=120, check=False,
        )
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)
        self.assertRegex(result.stdout, r"(?m)^# pass [1-9]")

    def test_a_lagging_replica_does_not_deny_a_new_project(self):
        build()
        cluster = self.make_cluster(shards=1)
        cluster.require_authentication()
        cluster.start().wait_caught_up()
        cluster[3].stop()
        cluster.leader_of().call("PROJECT", "CREATE", "new")
        cluster[1].kill()
        cluster[2].kill()
        cluster[3].start()
        cluster[3].wait_for_log("event=started .*boot=2")
        address = f"{cluster[3].host}:{cluster[3].port}"
        result = PACKAGE.run_tool("node", "test/lagging-replica.cjs", address, cluster.service_secret)
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)

    def test_sandbox_sessions_with_an_earlier_release(self):
        folder = self.earlier_lib()
        result = PACKAGE.run_tool("node", "test/unit/channel-reuse.test.mjs", environment={"IKV_UNTAGGED_LIB": folder})
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)
        self.assertIn("an old host", result.stdout)

    def test_guests_and_hosts_of_release_7(self):
        folder = self.earlier_lib("2cf15cd1")
        cluster = self.start_cluster(1, shards=1)
        cluster.wait_newest_level()
        url = f"http://{cluster[1].host}:{cluster[1].http_port}"
        result = PACKAGE.run_tool("node", "--test-reporter=tap", "test/mixed-sandboxes.cjs", folder, url)
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)
        self.assertRegex(result.stdout, r"(?m)^# pass [1-9]")

    def test_types(self):
        """As programs see them that have the package in node_modules: ES modules, function files with one line
        that names the global, and TypeScript's older way to find files."""
        PACKAGE.install()
        folder = tempfile.mkdtemp(prefix="ikv-types-")
        self.addCleanup(shutil.rmtree, folder, ignore_errors=True)
        shutil.copytree(os.path.join(TESTS, "types"), folder, dirs_exist_ok=True)
        modules = os.path.join(folder, "node_modules")
        os.mkdir(modules)
        os.symlink(DIRECTORY, os.path.join(modules, "invoke-kv"))
        for name in ("@types", "undici-types", "keyv", "typescript"):
            os.symlink(os.path.join(DIRECTORY, "node_modules", name), os.path.join(modules, name))
        # These runs are too short to repay V8's optimizing compiler.
        node = ["node", "--no-opt", "--min-semi-space-size=64"]
        tsc = [*node, os.path.join(DIRECTORY, "node_modules/.bin/tsc"), "--noEmit", "--strict", "--preserveSymlinks"]
        tsc.append("--skipDefaultLibCheck")  # This skips only the compiler's own declarations.
        for options in (
            "--module nodenext --target es2022 --lib es2022,esnext.disposable --types node "
            "module.mts function.cts earlier.mts doubtful.mts",
            "--module commonjs --moduleResolution node10 --target es2022 --types node,invoke-kv/global global.ts",
            "--module nodenext --target es2022 --lib es2022,webworker --typeRoots none edge.mts",
        ):
            result = subprocess.run(
                [*tsc, *options.split()], cwd=folder, capture_output=True, text=True, timeout=240, check=False
            )
            self.assertEqual(result.returncode, 0, result.stdout + result.stderr)
        doubtful = os.path.join(folder, "doubtful.mts")
        with open(doubtful, encoding="utf-8") as file:
            marked = [number for number, line in enumerate(file, 1) if line.endswith("// deprecated\n")]
        shown = PACKAGE.run_tool(*node, os.path.join(folder, "editor.cjs"), doubtful, timeout_s=240)
        self.assertEqual([int(line) for line in shown.stdout.split()], marked, shown.stderr)

    def test_sources_compile_with_another_c_library(self):
        """Those of the addon and of the C library, against musl."""
        names = []
        for folder in ("client/src", "base", "protocol", "client/nodejs/src"):
            names += glob.glob(os.path.join(ROOT, folder, "*.c"))
        with tempfile.TemporaryDirectory(prefix="ikv-musl-") as headers:
            for folder in ("openssl", "hiredis"):
                os.mkdir(os.path.join(headers, folder))
                triplet = PACKAGE.run_tool("cc", "-print-multiarch").stdout.strip()
                for source in (f"/usr/include/{folder}", f"/usr/include/{triplet}/{folder}"):
                    for path in glob.glob(f"{source}/*.h"):
                        os.symlink(path, os.path.join(headers, folder, os.path.basename(path)))
            PACKAGE.install()
            result = PACKAGE.run_tool(
                "musl-gcc", "-std=c11", "-D_GNU_SOURCE", '-DIKV_VERSION="test"', "-Wall", "-Wextra", "-Werror",
                "-fsyntax-only", f"-I{ROOT}", f"-I{ROOT}/client/include", f"-I{headers}", f"-I{HEADERS}", *names,
                timeout_s=240,
            )
        self.assertEqual(result.returncode, 0, result.stderr)

    def test_bun_loads_it(self):
        build()
        CLIENTS.install()
        if not os.path.exists(BUN):
            self.skipTest("npm has no Bun for this machine")
        cluster = self.start_cluster(shards=1)
        nodes = ",".join(f"127.0.0.1:{node.port}" for node in cluster.nodes)
        result = PACKAGE.run_tool(BUN, "test/bun.cjs", nodes, timeout_s=120)
        self.assertEqual((result.returncode, result.stdout), (0, "fine\n"), result.stdout + result.stderr)


def require_tls(cluster):
    cluster.use_tls(clients="required")


class NodeClient(NodeTest):
    """One method for each file in client/nodejs/test, added below."""

    package = PACKAGE

    def run_test_file(self, name, sanitize=False, **environment):
        build(*(("--sanitize",) if sanitize else ()))
        command = ("node", "--expose-gc", "--test-reporter=tap", f"test/{name}")
        prepare = None
        if name.endswith(".vitest.mjs"):
            command = (
                "node_modules/.bin/vitest", "run", "--reporter=tap-flat", "--config", "test/vitest.config.mjs", name,
            )
        if name.startswith("auth"):
            prepare = Cluster.require_authentication
        if name.startswith("tls"):
            prepare = require_tls
        if name.startswith("sandbox"):
            self.timeout_s = 600  # it runs two suites and starts about 30 processes
        if Options.big:
            environment["IKV_CHECK_SPEED"] = "1"
        if sanitize:
            environment.update(sanitizer_environment())
        self.run_file(name, *command, prepare=prepare, environment={**OFFLINE, **environment})

    @big
    def test_large_values_over_fetch(self):
        self.timeout_s = 600
        self.run_test_file("fetch-suite.test.mjs", IKV_LARGE_VALUES="1")

    @big
    def test_soak_for_5_minutes(self):
        self.timeout_s = 600
        self.run_test_file("soak.test.mjs", IKV_SOAK_S="300")


def add_tests():
    for name in sorted(os.listdir(TESTS)):
        match = re.fullmatch(r"(.*)\.(?:test|vitest)\.mjs", name)
        if not match:
            continue
        title = match[1].replace("-", "_")
        variants = {title: False}
        if name.endswith(".test.mjs") and match[1] not in PLAIN:
            variants[f"{title}_sanitized"] = True
        for variant, sanitize in variants.items():

            def run(self, name=name, sanitize=sanitize):
                self.run_test_file(name, sanitize)

            run = long(run) if match[1] in LONG else run
            run = quick(run) if match[1] in QUICK and not sanitize else run
            run = big(run) if sanitize and match[1] != SANITIZED_IN_GATE else run
            setattr(NodeClient, f"test_{variant}", run)


add_tests()
