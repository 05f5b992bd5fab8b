"""Test modules are grouped by subject, and share code only through the harness."""

import re
import unittest
from pathlib import Path

from harness.cluster import ROOT

FOLDER = Path(ROOT, "tests/integration")


def imported_tests(source):
    statements = re.findall(r"^ *(?:from \S+ )?import (?:\([^)]*|[^#\n]*)", source, re.M)
    return re.findall(r"\b(?:self)?test_\w+", " ".join(statements))


class LayoutTest(unittest.TestCase):
    def test_no_module_imports_a_test_module(self):
        for path in FOLDER.rglob("*.py"):
            self.assertEqual(imported_tests(path.read_text()), [], f"{path}: use harness/fixtures")

    def test_each_form_of_import_is_detected(self):
        source = "import os, test_a\n  from test_b import c\nfrom d import (\n test_e)\ntest_f()"
        self.assertEqual(imported_tests(source), ["test_a", "test_b", "test_e"])

    def test_each_test_module_has_a_subject_and_a_unique_name(self):
        paths = list(FOLDER.rglob("test_*.py"))
        self.assertEqual([path for path in paths if path.parent.parent != FOLDER], [])
        self.assertCountEqual([path.name for path in paths], {path.name for path in paths})
