"""Programs of other people's projects with the C library: built outside of the checkout, in each
way that docs/client-library.md names, where hiredis and OpenSSL are the only libraries there."""

import os
import shutil
import subprocess
import tempfile
import unittest

from harness.case import long
from harness.cluster import ROOT, Options

NEEDS = ("hiredis", "openssl", "libssl", "libcrypto")

PROGRAM = """
#include <invoke_kv.h>
#include <stdio.h>
int main(void) {
    ikv_client *client = NULL;
    int error = ikv_open("127.0.0.1", NULL, &client, NULL, 0);
    printf("%s %d\\n", ikv_version(), error);
    return ikv_close(client);
}
"""

PROJECT = """
cmake_minimum_required(VERSION 3.20)
project(somebody-elses LANGUAGES C)
{library}
add_executable(program program.c)
target_link_libraries(program PRIVATE invokekv::invokekv)
add_executable(static program.c)
target_link_libraries(static PRIVATE invokekv::static)
"""


@unittest.skipIf(Options.sanitizer(), "says nothing about the sanitizer builds")
class BuildTest(unittest.TestCase):
    def setUp(self):
        self.directory = tempfile.mkdtemp(prefix="ikv-build-")
        self.addCleanup(shutil.rmtree, self.directory)
        self.environment = {**os.environ, "PKG_CONFIG_LIBDIR": self._few_modules()}
        self.environment.pop("PKG_CONFIG_PATH", None)

    def _path(self, *parts):
        return os.path.join(self.directory, *parts)

    def _run(self, *command, **options):
        result = subprocess.run(
            command,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            env=self.environment,
            **options,
        )
        self.assertEqual(result.returncode, 0, f"{command}\n{result.stdout[-6000:]}")
        return result.stdout

    def _few_modules(self):
        """A folder of pkg-config that knows what the library needs, and nothing else."""
        folder = self._path("modules")
        os.mkdir(folder)
        for name in NEEDS:
            command = ["pkg-config", "--variable=pcfiledir", name]
            found = subprocess.check_output(command, text=True).strip()
            shutil.copy(os.path.join(found, f"{name}.pc"), folder)
        return folder

    def _write(self, name, text):
        os.makedirs(os.path.dirname(self._path(name)), exist_ok=True)
        with open(self._path(name), "w", encoding="utf-8") as file:
            file.write(text)

    def _build(self, source, name, *options):
        options = ("-DCMAKE_BUILD_TYPE=Debug", *options)
        self._run("cmake", "-S", source, "-B", self._path(name), *options)
        self._run("cmake", "--build", self._path(name), "--parallel", "2")

    def _build_project(self, library, *options):
        """Somebody else's project; its programs run."""
        self._write("project/program.c", PROGRAM)
        self._write("project/CMakeLists.txt", PROJECT.format(library=library))
        self._build(self._path("project"), "built", *options)
        for program in ("program", "static"):
            self.assertRegex(self._run(self._path("built", program)), r"^\d+\.\d+\.\d+ 0\n$")

    @long
    def test_find_package_and_pkg_config(self):
        self._build(os.path.join(ROOT, "client"), "library")
        prefix = self._path("prefix")
        self._run("cmake", "--install", self._path("library"), "--prefix", prefix)
        package = "find_package(invokekv 0.1 REQUIRED COMPONENTS static)"
        self._build_project(package, f"-DCMAKE_PREFIX_PATH={prefix}")
        found = next(folder for folder, _, names in os.walk(prefix) if "invokekv.pc" in names)
        self.environment["PKG_CONFIG_PATH"] = found
        self.assertEqual(self._run("pkg-config", "--variable=prefix", "invokekv").strip(), prefix)
        flags = self._run("pkg-config", "--cflags", "--libs", "invokekv").split()
        self._run("cc", self._path("project/program.c"), "-o", self._path("by-hand"), *flags)
        self.environment["LD_LIBRARY_PATH"] = os.path.dirname(found)
        self.assertRegex(self._run(self._path("by-hand")), r" 0\n$")
        manual = sum((names for _, _, names in os.walk(os.path.join(prefix, "share/man"))), [])
        self.assertEqual(manual, ["libinvokekv.3.gz"])

    @long
    def test_add_subdirectory(self):
        self._build_project(f"add_subdirectory({ROOT}/client invokekv)")

    @long
    def test_fetch_content(self):
        """From the URL of a Git repository, of which the library alone is built."""
        repository = self._path("repository")
        for folder in ("client", "base", "protocol"):
            ignored = shutil.ignore_patterns("node_modules", "build*", "native")
            copy = os.path.join(repository, folder)
            shutil.copytree(os.path.join(ROOT, folder), copy, ignore=ignored)
        shutil.copy(os.path.join(ROOT, "CMakeLists.txt"), repository)
        git = ("git", "-C", repository, "-c", "user.name=test", "-c", "user.email=test@invalid")
        self._run("git", "init", "--quiet", "--initial-branch=main", repository)
        self._run(*git, "add", "--all")
        self._run(*git, "commit", "--quiet", "--message=All")
        self._build_project(
            "include(FetchContent)\n"
            f"FetchContent_Declare(invokekv GIT_REPOSITORY file://{repository} GIT_TAG main)\n"
            "FetchContent_MakeAvailable(invokekv)"
        )
