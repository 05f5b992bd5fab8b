"""libinvokekv against real clusters: the programs of tests/client/ and the examples, built in C."""

import json
import os
import re
import subprocess
import tempfile
import time
import urllib.request

from harness.case import ClusterTest, asan, big, gate_asan, long, quick, sanitizer
from harness.cluster import ROOT, Options
from harness.fixtures.client_programs import Running, build_directory, program, seeds
from harness.wait import wait_for

ENTRIES_BETWEEN_FAULTS = 1000


def is_ready(node):
    with urllib.request.urlopen(f"http://127.0.0.1:{node.http_port}/readyz", timeout=5) as answer:
        return answer.status == 200


def functions_of(header):
    return set(re.findall(r"^IKV_API [^;(]*?\b(ikv_\w+)\(", header, re.MULTILINE))


def declarations_of(header):
    """What a program can depend on, each without comments and with single blanks: functions, structures
    with all their fields, types, and the numbers of enumerations and macros."""
    text = re.sub(r"/\*.*?\*/", " ", header, flags=re.DOTALL)
    numbers = {" ".join(found.split()) for found in re.findall(r"\bIKV_\w+\s*=\s*\w+", text)}
    text = re.sub(r"^enum \w+ \{.*?\};|^static inline .*?^\}", "", text, flags=re.DOTALL | re.MULTILINE)
    text = re.sub(r"^\s*#.*$", "", text, flags=re.MULTILINE)
    whole = re.findall(r"(?:[^;{}]|\{[^{}]*\})+", text)
    return numbers | {" ".join(found.split()).removeprefix("IKV_API ") for found in whole} - {""}


def released():
    """The declarations of the first release, and the names of its functions."""
    with open(os.path.join(ROOT, "tests/client/released.txt"), encoding="utf-8") as file:
        lines = [line.strip() for line in file if not line.startswith("#")]
    found = {part for line in lines for part in (line.split(", ") if line.startswith("IKV_") else [line])}
    return found, {match[1] for part in found if (match := re.match(r"(?!typedef)[^(]*\b(ikv_\w+)\(", part))}


class ClientLibraryTest(ClusterTest):
    def run_program(self, name, *arguments, **options):
        return Running(self, program(name), *arguments, **options).wait()

    @gate_asan
    @sanitizer
    def test_every_operation_at_every_level(self):
        cluster = self.start_cluster()
        for level in range(3):
            with self.subTest(level=level):
                self.run_program("operations", seeds(cluster), f"operations-{level}", level)

    @gate_asan
    @asan
    def test_one_seed_is_enough(self):
        cluster = self.start_cluster()
        self.run_program("operations", f"redis://127.0.0.1:{cluster[2].port}/0", "one-seed", 0)
        dead = "127.0.0.1:1"
        self.run_program("operations", f"{dead},127.0.0.1:{cluster[3].port}", "one-seed", 1)

    @sanitizer
    def test_many_projects_and_threads(self):
        cluster = self.start_cluster()
        projects = 40 if Options.sanitizer() else 300
        self.check_load(self.run_program("load", seeds(cluster), "load", projects, 8, 4))

    def check_load(self, output):
        """Nothing failed, and every counter is exact."""
        result = json.loads(output.strip().splitlines()[-1])
        self.report(str(result))
        self.assertGreater(result["done"], 0)
        wrong = (result["failed"], result["unknown"], result["wrong"])
        self.assertEqual(wrong, (0, 0, 0), output[-4000:])

    @quick
    @sanitizer
    def test_transactions_and_watched_versions(self):
        cluster = self.start_cluster()
        output = self.run_program("transactions", seeds(cluster), 4)
        self.report(output.strip())
        self.assertRegex(output, r"[1-9]\d* conflicts")

    @asan
    def test_atomic_writes_happen_once_when_leaders_are_killed(self):
        kills = 2
        cluster = self.start_cluster()
        moving = Running(self, program("atomic"), seeds(cluster), 4, 4 * kills)

        def moves():
            return int(cluster[1].call("GET", "moves", project="atomic") or 0)

        for _ in range(kills):
            goal = moves() + 50
            wait_for(lambda: not moving.is_running() or moves() >= goal, "more moves", 60)
            leader = cluster.leader_of("atomic")
            leader.kill()
            cluster.wait_ready()
            leader.start()
            cluster.wait_ready()
        output = moving.wait()
        self.report(output.strip())
        self.assertRegex(output, r"[1-9]\d* moves, [1-9]\d* conflicts")

    @quick
    @asan
    def test_authentication(self):
        cluster = self.make_cluster(auth="required")
        for node in cluster.nodes:
            files = {}
            for name in ("admin", "service"):
                files[f"{name}_token_file"] = path = os.path.join(node.directory, name)
                with open(path, "w", encoding="ascii", opener=lambda p, f: os.open(p, f, 0o600)) as file:
                    file.write(f"{name}-secret-of-this-test\n")
            node.write_config(**files)
            node.start()
        wait_for(lambda: all(is_ready(node) for node in cluster.nodes), "all nodes to be ready", 60)
        self.run_program(
            "access", seeds(cluster), "admin-secret-of-this-test", "service-secret-of-this-test"
        )

    @sanitizer
    def test_a_watch_goes_on_through_the_loss_of_nodes(self):
        cluster = self.start_cluster()
        rounds = 1 if Options.sanitizer() else 2
        watching = Running(self, program("watching"), seeds(cluster))

        def writes():
            return int(cluster[1].call("GET", "watch:me", project="watching") or 0)

        wait_for(writes, "the first write, which follows the watch's beginning")
        for _ in range(rounds):
            for node in cluster.nodes:
                cluster.wait_commits(50)
                node.kill()
                node.start()
                cluster.wait_ready()
        wait_for(lambda: writes() > 20, "enough writes, also on a slow disk", 60)
        output = watching.wait()
        self.report(output.strip())
        counts = re.search(r"(\d+) writes, (\d+) changes, (\d+) times ready, (\d+) gaps", output)
        self.assertGreater(int(counts[1]), 20)
        self.assertGreater(int(counts[3]), 1)

    def _ask(self, program, what):
        """(error of a read, error of a write, both texts) of tests/client/asking.c."""
        program.process.stdin.write(what + "\n")
        program.process.stdin.flush()
        lines = [program.process.stdout.readline() for _ in range(3)]
        self.assertEqual(lines[2], "done\n", lines)
        errors = [int(line.split()[1]) for line in lines[:2]]
        return *errors, "".join(lines)

    @big
    def test_one_call_in_flight_costs_what_it_costs_with_hiredis(self):
        if Options.sanitizer():
            self.skipTest("says nothing about the speed of the sanitizer builds")
        cluster = self.start_cluster(1)
        output = self.run_program("beside_hiredis", "127.0.0.1", cluster[1].port, 3)
        self.report(output.strip())
        # By the client's thread it would be 0.6.
        self.assertGreater(float(re.search(r"GET: ([\d.]+)", output)[1]), 0.8, output)

    def test_without_a_majority_the_missing_leader_is_told(self):
        done, no_leader = (0, 0), (14, 14)
        cluster = self.start_cluster()
        asking = Running(self, program("asking"), seeds(cluster), 1000)
        # A slow sync takes longer than the second that a request has here.
        wait_for(lambda: self._ask(asking, "old")[:2] == done, "a read and a write")
        for node in cluster.nodes[1:]:
            node.kill()
        # At first it may be an election, through which nodes keep what they are asked.
        wait_for(lambda: self._ask(asking, "old")[:2] == no_leader, "the client to miss the leader")
        self.assertIn("quorum is lost", self._ask(asking, "old")[2])
        wait_for(lambda: self._ask(asking, "new")[:2] == no_leader, "a new client to miss the leader")
        cluster[2].start()
        wait_for(lambda: self._ask(asking, "old")[:2] == done, "a leader")
        asking.wait()

    def _load_with(self, disturb, projects=24):
        """Runs the counters while disturb(cluster, load) does its work; they must end exact."""
        cluster = self.start_cluster()
        load = Running(
            self, program("load"), seeds(cluster), "load", projects, 4, 0, timeout_s=200
        )
        disturb(cluster, load)
        cluster.wait_commits(ENTRIES_BETWEEN_FAULTS)
        load.process.terminate()
        self.check_load(load.wait())

    @long
    @sanitizer
    def test_counters_are_exact_when_leaders_are_killed(self):
        kills = 2 if Options.sanitizer() else 6

        def kill(cluster, load):
            for _ in range(kills):
                cluster.wait_commits(ENTRIES_BETWEEN_FAULTS)
                victim = max(cluster.nodes, key=lambda node: len(node.led_shards()))
                victim.kill()
                cluster.wait_ready()
                victim.start()
                cluster.wait_ready()

        self._load_with(kill)

    @long
    def test_counters_are_exact_when_leaders_are_paused(self):
        def pause(cluster, load):
            for _ in range(3):
                cluster.wait_commits(ENTRIES_BETWEEN_FAULTS)
                victim = max(cluster.nodes, key=lambda node: len(node.led_shards()))
                victim.pause()
                time.sleep(4)  # The length of the pause is the fault.
                victim.resume()
                cluster.wait_ready()

        self._load_with(pause)

    @long
    def test_counters_are_exact_through_a_rolling_restart(self):
        def restart(cluster, load):
            for node in cluster.nodes:
                cluster.wait_commits(ENTRIES_BETWEEN_FAULTS)
                node.stop()
                node.start()
                cluster.wait_ready()

        self._load_with(restart)


class ClientPackageTest(ClusterTest):
    @quick
    def test_only_ikv_symbols_are_exported(self):
        for library, options in (("libinvokekv.so", ["-D"]), ("libinvokekv.a", ["-g"])):
            path = os.path.join(build_directory(), "client", library)
            command = ["nm", *options, "--defined-only", "--format=posix", path]
            output = subprocess.run(command, check=True, capture_output=True, text=True).stdout
            names = [line.split()[0] for line in output.splitlines() if len(line.split()) > 1]
            self.assertIn("ikv_open", [name.split("@")[0] for name in names])
            foreign = [name for name in names if not re.match(r"ikv_|INVOKEKV_", name)]
            self.assertEqual(foreign, [], library)
            if options == ["-D"]:
                unversioned = [name for name in names if re.fullmatch(r"ikv_\w+", name)]
                self.assertEqual(unversioned, [])

    def _read(self, path):
        with open(os.path.join(ROOT, path), encoding="utf-8") as file:
            return file.read()

    @quick
    def test_header_declares_what_the_library_exports(self):
        declared = functions_of(self._read("client/include/invoke_kv.h"))
        path = os.path.join(build_directory(), "client/libinvokekv.so")
        output = subprocess.run(["nm", "-D", "--defined-only", path], check=True, capture_output=True, text=True)
        exported = set(re.findall(r"\b(ikv_\w+)@@", output.stdout))
        self.assertEqual(declared, exported)
        page = self._read("client/man/libinvokekv.3.in")
        self.assertEqual([name for name in declared if name.removesuffix("_async") not in page], [])

    @quick
    def test_the_interface_only_grows(self):
        """What the first release declares stands in today's header as it was, so that programs compile;
        structures have the same size, numbers the same meaning and functions the same version, so that
        those which were compiled before run."""
        declarations, functions = released()
        self.assertEqual(declarations - declarations_of(self._read("client/include/invoke_kv.h")), set())
        path = os.path.join(build_directory(), "client/libinvokekv.so")
        symbols = subprocess.run(["nm", "-D", "--defined-only", path], check=True, capture_output=True, text=True)
        first = set(re.findall(r"\b(ikv_\w+)@@INVOKEKV_0\.1$", symbols.stdout, re.MULTILINE))
        self.assertEqual(first, functions)

    @quick
    def test_a_changed_interface_is_seen(self):
        """The check above, on what it is there to find."""
        header = "typedef struct s { int a; long b; } s;\nenum e { IKV_A = 1, IKV_B = 2 };\nIKV_API int ikv_f(s *x);\n"
        for old, new in (("long b;", "int b;"), ("IKV_B = 2", "IKV_B = 3"), ("ikv_f(s *x)", "ikv_f(s x)")):
            self.assertNotEqual(declarations_of(header) - declarations_of(header.replace(old, new)), set())
        grown = header.replace("IKV_B = 2", "IKV_B = 2, IKV_C = 3") + "IKV_API int ikv_g(void);\n"
        self.assertEqual(declarations_of(header) - declarations_of(grown), set())

    def test_installed_library_and_examples(self):
        """Installs, compiles an example with nothing but pkg-config, and runs it: shared and static."""
        if Options.sanitizer():
            self.skipTest("the installed libraries are those of the Release build")
        cluster = self.start_cluster()
        with tempfile.TemporaryDirectory() as prefix:
            for component in ("library", "client"):
                command = ["cmake", "--install", build_directory(), "--component", component, "--prefix", prefix]
                subprocess.run(command, check=True, capture_output=True)
            library = next(
                folder for folder, _, names in os.walk(prefix) if "libinvokekv.a" in names
            )
            environment = {**os.environ, "LD_LIBRARY_PATH": library}
            environment["PKG_CONFIG_PATH"] = os.path.join(library, "pkgconfig")
            for kind in ("shared", "static"):
                flags = self._pkg_config(environment, kind, library)
                binary = os.path.join(prefix, f"hello-{kind}")
                source = os.path.join(ROOT, "client/examples/hello.c")
                subprocess.run(["cc", "-std=c11", "-Wall", "-Werror", source, "-o", binary, *flags], check=True)
                output = subprocess.run(
                    [binary, seeds(cluster)], check=True, capture_output=True, text=True, env=environment
                ).stdout
                self.assertIn("greeting: hello\n", output)
            self.assertIn("visits: 2\n", output)
            self._check_cpp(prefix)

    def _pkg_config(self, environment, kind, library):
        command = ["pkg-config", "--cflags", "--libs", *(["--static"] if kind == "static" else []), "invokekv"]
        flags = subprocess.run(command, check=True, capture_output=True, text=True, env=environment).stdout.split()
        if kind == "static":
            flags = [flag if flag != "-linvokekv" else os.path.join(library, "libinvokekv.a") for flag in flags]
        return flags

    def _check_cpp(self, prefix):
        """The header is C++ as well."""
        command = ["c++", "-x", "c++", "-fsyntax-only", "-Wall", "-Wextra", "-Werror", f"-I{prefix}/include", "-"]
        text = "#include <invoke_kv.h>\nint main() { return ikv_text(\"a\").size == 1 ? 0 : 1; }\n"
        subprocess.run(command, input=text, check=True, text=True)

    @quick
    @asan
    def test_examples(self):
        cluster = self.start_cluster()
        examples = os.path.join(build_directory(), "client")
        hello = os.path.join(examples, "example_hello")
        self.assertIn("visits: 1\n", Running(self, hello, seeds(cluster)).wait())
        self.assertIn("visits: 2\n", Running(self, hello, seeds(cluster)).wait())
        cluster.wait_newest_level()
        atomic = os.path.join(examples, "example_atomic")
        sold = [Running(self, atomic, seeds(cluster), "shop", "ann").wait() for _ in range(4)]
        self.assertEqual(sold, [f"sold to ann, {left} left\n" for left in (2, 1, 0)] + ["none left\n"])
        pipeline = os.path.join(examples, "example_pipeline")
        self.assertIn("5000 written, 0 failed", Running(self, pipeline, seeds(cluster), 5000).wait())
        watch = Running(self, os.path.join(examples, "example_watch"), seeds(cluster), "watched", "a", 3)
        self.assertIn("watching after index", watch.process.stdout.readline())
        with cluster[1].client("watched") as client:
            for command in (("SET", "a1", "x"), ("SET", "b", "x"), ("SET", "a2", "x"), ("DEL", "a1")):
                client.call(*command)
        output = watch.wait()
        self.assertEqual(re.findall(r"\d+ (\w+ \w+)", output), ["set a1", "set a2", "del a1"])
