"""The source paths, C functions and commands that the manual names exist."""

import fnmatch
import re
import subprocess
import unittest
from pathlib import PurePath

import run
from harness.case import quick
from harness.cli import program
from harness.cluster import Options
from harness.fixtures.sources import files, read

# A documented command line ends at a comment, a pipe, or the end of its line or code span.
ARGUMENTS = r"((?: [^\s`#|]+)+)"
# Functions of dependencies that the manual explains and the source never calls.
LIBRARY_FUNCTIONS = {"raft_random"}


def missing_paths(text, tree):
    """A path may omit leading directories, and may contain `*` or a placeholder in capitals."""
    known = {f"/{path}" for name in tree for path in (name, *PurePath(name).parents)}
    roots = "|".join({re.escape(name.split("/")[0]) for name in tree if "/" in name})
    paths = re.findall(rf"(?:`|^ {{4,}}(?:\$ )?)((?:{roots})/[\w./*-]*)", text, re.M)
    paths += re.findall(r"`(\w[\w./*-]*\.(?:c|h|def|py))`", text)
    return [
        path
        for path in paths
        if not fnmatch.filter(known, "*/" + re.sub(r"[A-Z]{2,}", "*", path.rstrip("/")))
    ]


def missing_functions(text, source):
    code = re.sub(r"(?<!\S)/\*.*?\*/", "", source, flags=re.S)
    known = set(re.findall(r"\b(\w+)\)?\(", code)) | LIBRARY_FUNCTIONS
    return [name for name in re.findall(r"`([a-z]+(?:_[a-z0-9]+)+)\(", text) if name not in known]


def missing_subcommands(text, name, known):
    start = rf"(?:`|/|\$ |-- |^ {{4,}}){name}(?: --(?:json|quiet)| --[\w-]+ [^\s`]+)*"
    lines = re.findall(start + r" ([a-z][a-z-]*(?: [a-z][a-z-]*)*)(?=[\s`])", text, re.M)
    return [
        line
        for line in lines
        if not any(all(a == b for a, b in zip(line.split(), words.split())) for words in known)
    ]


def missing_tests(text, tests):
    missing = []
    for line in re.findall(r"\brun\.py" + ARGUMENTS, text):
        options = run.parse_arguments(line.split())
        for word in [word for word in options.words if word not in ("WORD", "...")]:
            options.words = [word]
            if not options.self_test and not list(run.choose(tests, options)):
                missing.append(word)
    return missing


def help_text(path):
    return subprocess.run([path, "--help"], check=True, capture_output=True, text=True).stdout


class DocumentedNamesTest(unittest.TestCase):
    """Each test appends wrong names to the manual, and expects exactly those to be reported."""

    def setUp(self):
        self.manual = "\n".join(map(read, files("README.md", "docs/*.md", "bench/README.md")))

    @quick
    def test_paths(self):
        text = self.manual + "`lsm/absent_*.c`\n    scripts/absent --fix\n"
        self.assertEqual(missing_paths(text, files()), ["scripts/absent", "lsm/absent_*.c"])

    @quick
    def test_functions(self):
        source = "\n".join(map(read, files("*.c", "*.h", "tests/integration/harness/*.py")))
        missing = missing_functions(self.manual + "`was_removed()`", source + "/* was_removed() */")
        self.assertEqual(missing, ["was_removed"])

    @quick
    def test_client_commands(self):
        commands = help_text(program()).split("Global options")[0]
        known = re.findall(r"^  ([a-z-]+(?: [a-z-]+)*)  ", commands, re.M)
        text = self.manual + "`invoke-kv --user admin cluster absent 4`"
        self.assertEqual(missing_subcommands(text, "invoke-kv", known), ["cluster absent"])

    @quick
    def test_server_commands(self):
        known = re.findall(r"invoke-kvd ([a-z][a-z-]*)", help_text(Options.binary))
        text = self.manual + "`invoke-kvd absent`"
        self.assertEqual(missing_subcommands(text, "invoke-kvd", known), ["absent"])

    @quick
    def test_test_commands(self):
        tests = list(run.discover("test_*.py"))
        big = next(test.id() for test in tests if run.is_marked(test, "big"))
        text = self.manual + f"`run.py --jobs 1 no_such_test`, `run.py {big}`, `run.py --big {big}`"
        self.assertEqual(missing_tests(text, tests), ["no_such_test", big])
