"""The version of the sources: each commit has one of its own, which packages sort by."""

import ctypes
import os
import shutil
import subprocess
import tempfile
import unittest

from harness.case import quick
from harness.cli import program
from harness.cluster import ROOT, Options

NOON = 1_800_000_000  # 2027-01-15 08:00:00 UTC
RELEASED = "0.1.0"


def sorts_before(one, other):
    return (
        subprocess.run(["dpkg", "--compare-versions", one, "lt", other], check=False).returncode
        == 0
    )


@unittest.skipIf(Options.sanitizer(), "says nothing about the sanitizer builds")
@unittest.skipUnless(shutil.which("git") and shutil.which("dpkg"), "needs git and dpkg")
class VersionTest(unittest.TestCase):
    def setUp(self):
        self.directory = tempfile.mkdtemp(prefix="ikv-version-")
        self.addCleanup(shutil.rmtree, self.directory)
        self.tree = os.path.join(self.directory, "tree")
        for name in ("CMakeLists.txt", "scripts/lib/version", "scripts/lib/common.sh"):
            os.makedirs(os.path.dirname(os.path.join(self.tree, name)), exist_ok=True)
            shutil.copy(os.path.join(ROOT, name), os.path.join(self.tree, name))
        self._git("init", "--quiet")
        self._git("add", ".")

    def _run(self, *command, **environment):
        environment = {**os.environ, "GIT_CONFIG_GLOBAL": "/dev/null", **environment}
        done = subprocess.run(
            command, cwd=self.tree, env=environment, capture_output=True, text=True, check=False
        )
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout.strip()

    def _git(self, *arguments, **environment):
        return self._run(
            "git", "-c", "user.name=n", "-c", "user.email=n@n", *arguments, **environment
        )

    def _commit(self, time):
        self._git(
            "commit", "--quiet", "--allow-empty", "--message=m", GIT_COMMITTER_DATE=f"@{time} +0500"
        )

    def _version(self, *arguments, tree=None):
        return self._run(os.path.join(tree or self.tree, "scripts/lib/version"), *arguments)

    @quick
    def test_each_commit_sorts_behind_all_before(self):
        """Also commits of one second, and those of somebody whose clock is late."""
        versions = [RELEASED]
        for time in (NOON, NOON, NOON, NOON - 3600, NOON + 1, NOON + 60):
            self._commit(time)
            versions.append(self._version())
        self.assertEqual(versions[1], "0.1.20270115080000")
        self.assertEqual(versions[-1], "0.1.20270115080100")
        for one, other in zip(versions, versions[1:]):
            self.assertTrue(sorts_before(one, other), versions)

    @quick
    def test_the_programs_and_the_library_have_one_version(self):
        library = ctypes.CDLL(program("client/libinvokekv.so"))
        library.ikv_version.restype = ctypes.c_char_p
        version = library.ikv_version().decode()
        self.assertRegex(version, r"^\d+\.\d+\.\d{14}$")
        self.assertEqual(self._run(Options.binary, "--version"), f"invoke-kvd {version}")
        self.assertEqual(self._run(program(), "--version"), f"invoke-kv {version}")

    def test_a_copy_without_history_can_be_given_its_version(self):
        given = "0.1.20270115080000"
        self.assertEqual(self._run("scripts/lib/version", IKV_SOURCE_VERSION=given), given)
        with self.assertRaisesRegex(AssertionError, "is not a version"):
            self._run("scripts/lib/version", IKV_SOURCE_VERSION="latest")

    def test_clones_and_archives_have_the_version_of_the_commit(self):
        self._commit(NOON)
        self._commit(NOON + 100)
        expected = self._version()
        shallow = os.path.join(self.directory, "shallow")
        self._git("clone", "--quiet", "--depth=1", f"file://{self.tree}", shallow)
        archive = os.path.join(self.directory, "archive")
        os.mkdir(archive)
        self._run("sh", "-c", f"git archive HEAD | tar --extract --directory {archive}")
        self._git("worktree", "add", "--quiet", os.path.join(self.directory, "worktree"))
        for name in ("shallow", "archive", "worktree"):
            tree = os.path.join(self.directory, name)
            self.assertEqual(
                (self._version(tree=tree), self._version("--changed", tree=tree)),
                (expected, ""),
                name,
            )

    def test_what_is_not_committed_is_told(self):
        self._commit(NOON)
        self.assertEqual(self._version("--changed"), "")
        path = os.path.join(self.tree, "README.md")  # is in no package
        with open(path, "w", encoding="ascii") as file:
            file.write("read me\n")
        self.assertEqual(self._version("--changed"), "")
        path = os.path.join(self.tree, "new.c")
        with open(path, "w", encoding="ascii") as file:
            file.write("int i;\n")
        os.utime(path, (NOON + 5, NOON + 5))
        self.assertEqual(self._version("--changed"), "20270115080005")
        os.unlink(path)
        os.chmod(os.path.join(self.tree, "CMakeLists.txt"), 0o755)
        os.utime(os.path.join(self.tree, "CMakeLists.txt"), (NOON - 5, NOON - 5))
        self.assertEqual(self._version("--changed"), "20270115080001")
        # A hook that builds has the variables of the repository that it belongs to.
        self.assertEqual(self._run("scripts/lib/version", GIT_DIR="/nowhere"), self._version())
