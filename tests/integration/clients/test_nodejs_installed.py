"""The Node.js package as its users have it: packed, installed outside of this tree by the package
managers of today with their defaults, and run where there is neither compiler nor network."""

import glob
import json
import os
import re
import shutil
import subprocess
import tarfile
import tempfile

from harness.case import ClusterTest, long, quick
from harness.checkout import skip_without_checkout
from harness.cluster import ROOT, Options
from harness.nodejs import Package
from harness.once_per_run import exclusive, once_per_run

DIRECTORY = os.path.join(ROOT, "client/nodejs")
INSTALLED = os.path.join(DIRECTORY, "test/installed")
ALONE = os.path.join(INSTALLED, "alone")
PACKAGE = Package(DIRECTORY, node_minimum=20)
HEADERS = os.path.join(DIRECTORY, "node_modules/node-api-headers/include")
TOOLS = Package(os.path.join(INSTALLED, "tools"), node_minimum=20)
MODULES = os.path.join(TOOLS.directory, "node_modules")
NODE = os.path.join(MODULES, "node22/bin/node")
BUN = os.path.join(MODULES, "@oven/bun-linux-x64/bin/bun")
MUSL_BUN = "@oven/bun-linux-x64-musl@1.5.0"
YARN = f"{NODE} {MODULES}/@yarnpkg/cli-dist/bin/yarn.js"
DENO = f"{MODULES}/@deno/linux-x64-glibc/deno run --allow-all"
MANAGERS = {
    "npm11": f"{NODE} {MODULES}/npm11/bin/npm-cli.js install",
    "npm12": f"{NODE} {MODULES}/npm12/bin/npm-cli.js install",
    "pnpm": f"{MODULES}/@pnpm/exe.linux-x64/pnpm add",
    "yarn": f"{YARN} add",
    "bun": f"{BUN} add",
}
RUNTIMES = ("node", NODE, f"{MODULES}/node24/bin/node", BUN, DENO)
ALL = "linux-x64,linux-arm64,linux-x64-musl"
ENTRIES = ["napi_register_module_v1", "node_api_module_get_api_version_v1"]
README = "client/nodejs/README.md"
PROGRAMS = ("first.mjs", "use.cjs", "use.mjs", "worker.cjs", "local.mjs")
GREETING = r"\{\s*text: ['\"]hello['\"],?\s*\}"


def programs(page):
    """Those that a page shows, letter by letter."""
    with open(os.path.join(ROOT, page), encoding="utf-8") as file:
        blocks = re.findall(r"^    import .*\n(?:^(?:    .*)?\n)*", file.read(), re.M)
    return ["\n".join(line[4:] for line in block.rstrip().split("\n")) + "\n" for block in blocks]


def read_json(*path):
    with open(os.path.join(*path), encoding="utf-8") as file:
        return json.load(file)


def pack(platforms):
    """The tarball, made once in a run for these platforms. Its parts are in the tree meanwhile."""

    def run():
        with exclusive("npm-pack"):
            folder = tempfile.mkdtemp(prefix="packed-", dir=Options.run_directory)
            packed = PACKAGE.run_tool(
                "npm", "pack", "--json", "--pack-destination", folder, timeout_s=800,
                environment={"IKV_PLATFORMS": platforms, "NODE_INCLUDE_DIR": HEADERS},
            )
            if packed.returncode != 0:
                return [None, packed.stdout + packed.stderr]
            return [glob.glob(os.path.join(folder, "*.tgz"))[0], ""]

    PACKAGE.install()
    tarball, error = once_per_run(f"packed-{platforms}-tarball", run)
    assert tarball, f"npm pack failed:\n{error}"
    return tarball


class Installed(ClusterTest):
    def setUp(self):
        self.folder = tempfile.mkdtemp(prefix="ikv-installed-")
        self.addCleanup(shutil.rmtree, self.folder, ignore_errors=True)
        os.mkdir(os.path.join(self.folder, "home"))
        self.project = os.path.join(self.folder, "project")
        os.mkdir(self.project)
        with open(os.path.join(self.project, "package.json"), "w", encoding="ascii") as file:
            json.dump({"name": "user", "private": True, "type": "module"}, file)
        with open(os.path.join(self.project, "first.mjs"), "w", encoding="utf-8") as file:
            file.write(programs(README)[0])
        with open(os.path.join(self.project, "tests.mjs"), "w", encoding="utf-8") as file:
            file.write(programs(README)[1])
        for name in os.listdir(INSTALLED):
            if name.endswith((".cjs", ".mjs")):
                shutil.copy(os.path.join(INSTALLED, name), self.project)

    def run_there(self, *lines, wrap=(), timeout_s=240):
        """Shell lines in the folder of a user who has no settings. Gives what they printed."""
        result = subprocess.run(
            [*wrap, "bash", "-ec", "\n".join(lines)],
            cwd=self.project, capture_output=True, text=True, timeout=timeout_s, check=False,
            env={
                "HOME": os.path.join(self.folder, "home"),
                "PATH": os.environ["PATH"],
                "npm_config_fetch_retries": "0",  # there is no network to wait for
            },
        )
        self.assertEqual(result.returncode, 0, f"{lines}\n{result.stdout}{result.stderr}")
        return result.stdout

    def run_alone(self, *lines, **options):
        """The same where no compiler is to be found, beside a node on port 7101."""
        if os.getuid() != 0:
            self.skipTest("needs root, for namespaces")
        return self.run_there(*lines, wrap=(ALONE, Options.binary), **options)


class NodePackageInstalled(Installed):
    def test_without_compiler(self):
        """By the npm that is here. startLocal's own tests run there, too."""
        tarball = pack("linux-x64")
        with tarfile.open(tarball) as files:
            packed = json.load(files.extractfile("package/package.json"))
        self.assertRegex(packed["version"], r"^0\.1\.20\d{12}$", "that of the commit")
        self.assertEqual(read_json(DIRECTORY, "package.json")["version"], "0.1.0")
        commands = ("node first.mjs", "node tests.mjs", "node local.mjs")
        output = self.run_alone(f"npm install {tarball}", *commands)
        self.assertRegex(output, GREETING + r"\nfalse\n")
        for line in re.findall(r"^(?:ready|gone) .*", output, re.M):
            self.report(line)
        self.assertEqual(output.splitlines()[-1], "fine")

    @quick
    def test_packing_says_what_it_lacks(self):
        """All of it, before anything is compiled."""
        node = shutil.which("node")
        packed = PACKAGE.run_tool(node, "scripts/pack.js", "add", environment={"PATH": self.folder})
        self.assertEqual(packed.returncode, 1)
        tools = "dpkg, dpkg-query, pkg-config, readelf, cmake, ninja"
        compilers = "x86_64-linux-gnu-gcc, aarch64-linux-gnu-gcc"
        self.assertIn(f"npm pack lacks {tools}, {compilers}", packed.stderr)
        self.assertIn(": run scripts/install-deps --npm and npm ci\n", packed.stderr)

    @quick
    def test_the_lock_file_names_no_place_to_download_from(self):
        TOOLS.check_lock(self)

    @quick
    def test_the_repository_leads_to_the_package(self):
        """The package.json at its root names the same files as the package's own."""
        root, own = (read_json(folder, "package.json") for folder in (ROOT, DIRECTORY))
        for key in ("name", "version", "engines", "os"):
            self.assertEqual(root.get(key), own.get(key))
        del own["exports"]["./package.json"]
        for name, target in own["exports"].items():
            text = json.dumps(root["exports"].get(name, root["exports"]["./*"]))
            text = text.replace("*", name.removeprefix("./")).replace("./client/nodejs/", "./")
            self.assertEqual(json.loads(text), target, name)

    def test_runtimes(self):
        """One build runs in all, as CommonJS and ES module, also in a second environment."""
        TOOLS.install()
        tarball = pack(ALL)
        self.run_there(f"npm install {tarball}")
        for runtime in RUNTIMES:
            with self.subTest(runtime=runtime):
                output = self.run_alone(*(f"{runtime} {name} 127.0.0.1:7101" for name in PROGRAMS))
                self.assertRegex(output, GREETING)
                self.assertEqual(output.count("fine\n"), 4, output)

    def test_from_the_repository(self):
        """npm 12 installs its root, and the first program builds the addon."""
        skip_without_checkout()
        TOOLS.install()
        self.run_there(f"{MANAGERS['npm12']} --allow-git=root git+file://{ROOT}")
        wrap = (ALONE, "--with-compiler", Options.binary)
        for _ in range(2):
            output = self.run_there("node first.mjs", wrap=wrap)
            self.assertRegex(output, GREETING)

    def test_authorities_of_another_system(self):
        """What is linked in looks for them where Debian with its package openssl has them. It works
        beside the OpenSSL that each runtime has of its own."""
        TOOLS.install()
        if os.getuid() != 0:
            self.skipTest("needs root, for namespaces")
        cluster = self.make_cluster(1, shards=1)
        cluster.use_tls(clients="required")
        cluster.start()
        tarball = pack(ALL)
        self.run_there(f"npm install {tarball}")
        commands = [f"{runtime} tls.mjs 127.0.0.1:{cluster[1].port}" for runtime in RUNTIMES]
        output = self.run_there(
            commands[0],
            "mount -t tmpfs none /usr/lib/ssl",
            f"mount --bind {cluster.certificate('ca.pem')} /etc/ssl/certs/ca-certificates.crt",
            *commands,
            wrap=("unshare", "--mount"),
        )
        self.assertEqual(output, "TLS\n" + "fine\n" * len(RUNTIMES))

    def install_musl_bun(self):
        """Returns the command that runs Bun for musl. Node.js publishes no such build on npm."""
        # `npm install` refuses a package for another C library.
        fetched = PACKAGE.run_tool(
            "npm", "pack", MUSL_BUN, "--pack-destination", self.folder, timeout_s=300
        )
        self.assertEqual(fetched.returncode, 0, fetched.stderr)
        self.run_there(
            f"cd {self.folder}",
            "tar xzf oven-bun-*.tgz",
            "imports=$(nm -D -u -j --without-symbol-versions package/bin/bun | sed 's/$/;/')",
            'echo "{ global: $imports local: *; };" >exports',
            f"musl-gcc -fPIC -shared -o libstdc++.so.6 {INSTALLED}/musl-libstdcxx.c"
            " -Wl,--gc-sections,--version-script=exports"
            " -Wl,--whole-archive $(gcc -print-file-name=libstdc++.a) -Wl,--no-whole-archive",
        )
        return f"LD_LIBRARY_PATH={self.folder} {self.folder}/package/bin/bun"

    def test_a_runtime_with_musl(self):
        bun = self.install_musl_bun()
        self.run_there(f"npm install {pack(ALL)}")
        output = self.run_alone(*(f"{bun} {name} 127.0.0.1:7101" for name in PROGRAMS))
        self.assertRegex(output, GREETING)
        self.assertEqual(output.count("fine\n"), 4, output)
        cluster = self.make_cluster(1, shards=1)
        cluster.use_tls(clients="required")
        cluster.start()
        connect = f"{bun} tls.mjs localhost:{cluster[1].port}"
        output = self.run_there(connect, f"SSL_CERT_FILE={cluster.certificate('ca.pem')} {connect}")
        self.assertEqual(output, "TLS\nfine\n")

    def test_where_no_built_addon_runs(self):
        """The message says how to build one, from the sources in the package."""
        tarball = pack(ALL)
        self.run_there(f"npm install {tarball}")
        module = os.path.join(self.project, "node_modules/invoke-kv")
        with open(f"{module}/prebuilt/linux-x64/invoke_kv.node", "wb") as file:
            file.write(b"for another system")
        message = self.run_there("! node first.mjs 2>&1")
        self.assertIn("apt-get install gcc ", message)
        command = re.search(r"^  (node .*/scripts/build\.js)$", message, re.M)[1]
        wrap = (ALONE, "--with-compiler", Options.binary)
        output = self.run_there(command, "node first.mjs", wrap=wrap)
        self.assertRegex(output, GREETING)

    @long
    def test_built_files(self):
        """The addon asks for nothing but a C library that all supported systems have, and shows
        nothing of what it has inside. An emulated Node.js loads the one for ARM64, where the server
        starts as well."""
        TOOLS.install()
        tarball = pack(ALL)
        self.report(f"package: {os.path.getsize(tarball) / 1e6:.1f} MB")
        self.run_there(f"tar xzf {tarball}")
        prebuilt = os.path.join(self.project, "package/prebuilt")
        for platform in ("linux-x64", "linux-arm64"):
            addon = f"{prebuilt}/{platform}/invoke_kv.node"
            symbols = self.run_there(f"readelf --wide --dyn-syms --dynamic {addon}")
            versions = re.findall(r"@GLIBC_([0-9.]+)", symbols)
            newest = max([int(number) for number in version.split(".")] for version in versions)
            self.assertLessEqual(newest, [2, 34], platform)
            for library in re.findall(r"\(NEEDED\).*\[(.*)\]", symbols):
                self.assertRegex(library, r"^(libc\.so\.6|ld-linux-.*)$", platform)
            shown = re.findall(r"(?:GLOBAL|WEAK) +DEFAULT +\d+ (\S+)", symbols)
            self.assertEqual(sorted(shown), ENTRIES, platform)
        system = self.run_there(f"{ROOT}/scripts/lib/debian-libraries arm64", timeout_s=800).strip()
        folder = f"{prebuilt}/linux-arm64"
        output = self.run_there(
            f"qemu-aarch64 -L {system} {MODULES}/node22-arm64/bin/node -p"
            f" 'process.arch + require(\"{folder}/invoke_kv.node\").counts()'",
            f"cd {folder}/server",
            "qemu-aarch64 ./loader --library-path . ./invoke-kvd --version",
        )
        self.assertRegex(output, r"^arm640,0,0\ninvoke-kvd \S+\n$")


def add_tests():
    for name, install in MANAGERS.items():

        def run(self, name=name, install=install):
            TOOLS.install()
            tarball = pack(ALL)
            node = f"{YARN} node" if name == "yarn" else "node"
            package = f"invoke-kv@file:{tarball}" if name == "yarn" else tarball
            output = self.run_alone(
                f"{install} {package}", f"{node} first.mjs", f"{node} local.mjs child leave"
            )
            self.assertRegex(output, GREETING + r'\n\["127\.0\.0\.1:\d+"\]\n$')

        setattr(NodePackageInstalled, f"test_{name}", run)


add_tests()
