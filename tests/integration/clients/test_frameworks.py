"""invoke-kv/fetch in production builds of Next.js, which caches fetch(), and in the runtime of
Cloudflare Workers, which restricts its options, and the guest in isolated-vm. Only the soak
installs these large packages."""

import os
import re
import shutil
import socket
import subprocess
import tempfile
import urllib.request
from pathlib import Path

from harness.case import ClusterTest, big
from harness.cluster import ROOT, free_port
from harness.nodejs import Package
from harness.wait import wait_for

FRAMEWORKS = Path(ROOT, "tests/frameworks")
ENVIRONMENT = {"NEXT_TELEMETRY_DISABLED": "1"}

LAYOUT = """import { createElement as h, Suspense } from 'react';
export default ({ children }) => h('html', null, h('body', null, h(Suspense, null, children)));"""
PAGE = "export default async function Page() { return run(); }"
# Reading the query makes a page dynamic, but Next.js 14 still caches the requests before that.
DYNAMIC_PAGE = """export default async function Page({ searchParams }) {
  return (await run()) + ((await searchParams).suffix ?? '');
}"""
HANDLER = "export async function GET() { return new Response(await run()); }"
FORCED_CACHE = """import { headers } from 'next/headers';
export const fetchCache = 'force-cache';
export default async function Page() { await headers(); return run(); }"""
ROUTES = {
    "plain/page.js": PAGE,
    "dynamic/page.js": DYNAMIC_PAGE,
    "shared/page.js": PAGE.replace("run()", "run({ isShared: true })"),
    "sessionless/page.js": PAGE.replace("run()", "run({ exactlyOnce: false })"),
    "handler/route.js": HANDLER,
}
CONFIGURED_ROUTES = {
    "forced/page.js": FORCED_CACHE,
    "edge/route.js": f"export const runtime = 'edge';\n{HANDLER}",
}

WORKER = "export default { fetch: async () => new Response(await run()) };"
WORKER_CONFIG = """using Workerd = import "/workerd/workerd.capnp";
const config :Workerd.Config = (
  services = [
    (name = "node", external = (address = "{node}", http = ())),
    (name = "main", worker = (
      modules = [(name = "main", esModule = embed "bundle.js")],
      compatibilityDate = "{date}",
      globalOutbound = "node")),
  ],
  sockets = [(name = "http", address = "127.0.0.1:{port}", http = (), service = "main")]);
"""


class FrameworksTest(ClusterTest):
    def prepare(self, name):
        """Creates an application inside the framework's folder, where it finds the packages."""
        package = Package(str(FRAMEWORKS / name), node_minimum=20)
        package.install()
        self.modules = FRAMEWORKS / name / "node_modules"
        self.folder = Path(tempfile.mkdtemp(prefix="app-", dir=package.directory))
        self.addCleanup(shutil.rmtree, self.folder)
        installed = self.folder / "node_modules/invoke-kv"
        shutil.copytree(Path(ROOT, "client/nodejs/lib"), installed / "lib")
        shutil.copy(Path(ROOT, "client/nodejs/package.json"), installed)
        shutil.copy(FRAMEWORKS / "visit.mjs", self.folder)
        self.node = self.start_cluster(1, shards=1)[1]
        self.address = f"{self.node.host}:{self.node.http_port}"

    def write_route(self, name, project, source):
        path = self.folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(
            f"import {{ visit }} from './{os.path.relpath(self.folder, path.parent)}/visit.mjs';\n"
            f"const run = (options) => visit('http://{self.address}', '{project}', options);\n"
            f"{source}\n"
        )

    def start(self, tool, *words):
        command = [self.modules / tool, *words]
        with open(self.folder / "log", "a", encoding="utf-8") as log:
            process = subprocess.Popen(
                command, cwd=self.folder, env={**os.environ, **ENVIRONMENT}, stdout=log, stderr=log
            )
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process

    def build(self, *command):
        self.assertEqual(self.start(*command).wait(800), 0, (self.folder / "log").read_text())

    def check_visits(self, port, project):
        wait_for(lambda: socket.create_connection(("127.0.0.1", port)), "the server", 120).close()
        with self.subTest(project), self.node.client(project) as client:
            self.assertIsNone(client.call("GET", "n"), "the build has written")
            for n in range(0, 8, 2):
                with urllib.request.urlopen(f"http://127.0.0.1:{port}/{project}", None, 90) as page:
                    found = set(re.findall(r"counts:(.*?);", page.read().decode()))
                log = (self.folder / "log").read_text()
                self.assertEqual(found, {f"{n},{n + 1},{n + 2},{n + 2}"}, log)
            self.assertEqual(client.call("GET", "n"), b"8")

    def check_next(self, name, routes, config=""):
        self.prepare(name)
        for path, source in routes.items():
            self.write_route(f"app/{path}", os.path.dirname(path), source)
        (self.folder / "app/layout.js").write_text(LAYOUT)
        (self.folder / "next.config.js").write_text(f"module.exports = {{ {config} }};")
        self.build(".bin/next", "build")
        port = free_port()
        self.start(".bin/next", "start", "--hostname", "127.0.0.1", "--port", str(port))
        for path in routes:
            self.check_visits(port, os.path.dirname(path))

    @big
    def test_next_14(self):
        self.check_next("next-14", ROUTES | CONFIGURED_ROUTES)

    @big
    def test_current_next(self):
        self.check_next("next-current", ROUTES | CONFIGURED_ROUTES)

    @big
    def test_cache_components_of_next(self):
        self.check_next("next-current", ROUTES, "cacheComponents: true")

    @big
    def test_workers_without_and_with_the_cache_option(self):
        self.prepare("workerd")
        (workerd,) = self.modules.glob("@cloudflare/workerd-*/bin/workerd")
        for date in ("2023-01-01", "2026-01-01"):
            port = free_port()
            self.write_route("main.js", date, WORKER)
            self.build(".bin/esbuild", "main.js", "--bundle", "--format=esm", "--outfile=bundle.js")
            config = WORKER_CONFIG.format(node=self.address, date=date, port=port)
            (self.folder / "config.capnp").write_text(config)
            self.start(workerd, "serve", "config.capnp")
            self.check_visits(port, date)

    def node_24(self):
        """Returns a Node.js for which isolated-vm includes a binary."""
        if subprocess.check_output(["node", "--version"]).startswith(b"v24."):
            return shutil.which("node")
        prefix = Path(os.environ.get("XDG_CACHE_HOME", Path.home() / ".cache"), "invoke-kv/node-24")
        if not (prefix / "bin/node").exists():
            if not shutil.which("micromamba"):
                self.skipTest("needs Node.js 24, or micromamba to install it")
            create = ["micromamba", "create", "-qy", "-p", str(prefix), "-c", "conda-forge"]
            subprocess.run([*create, "nodejs=24"], check=True)
        return prefix / "bin/node"

    @big
    def test_the_guest_in_isolated_vm(self):
        node = self.node_24()
        self.prepare("isolated-vm")
        self.node.cluster.wait_newest_level()
        bundle = ("invoke-kv/guest", "--bundle", "--global-name=guest", "--outfile=guest.js")
        self.build(".bin/esbuild", *bundle)
        host = FRAMEWORKS / "isolated-vm/host.mjs"
        self.build(node, "--no-node-snapshot", host, f"http://{self.address}")

    def test_the_lock_files_name_no_registry(self):
        for name in ("next-14", "next-current", "workerd", "isolated-vm"):
            Package(str(FRAMEWORKS / name), node_minimum=20).check_lock(self)
