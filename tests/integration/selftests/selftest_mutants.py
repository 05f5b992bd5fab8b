"""How tests/sim/bugs.py decides whether a test caught a mutant."""

import os
import sys
import tempfile
import unittest
from unittest import mock

from harness.cluster import ROOT

sys.path.insert(0, os.path.join(ROOT, "tests/sim"))

from bugs import CAUGHT, INCONCLUSIVE, SURVIVED, run_test  # noqa: E402


class VerdictTest(unittest.TestCase):
    def test_a_timeout_does_not_catch_a_mutant(self):
        self.assertEqual(run_test(["sleep", "600"], 0.01).outcome, INCONCLUSIVE)

    def test_the_results_of_a_mutant_are_not_counted_for_the_stage(self):
        command = [os.path.join(ROOT, "build/tests/sim/sim"), "--list", os.devnull]
        with tempfile.TemporaryDirectory() as directory:
            with mock.patch.dict(os.environ, COUNTS=os.path.join(directory, "counts")):
                self.assertEqual(run_test(command).outcome, SURVIVED)
            self.assertEqual(os.listdir(directory), [])

    def test_only_a_failed_check_catches_a_mutant(self):
        for output, status, outcome in (
            ("FAILED at 1.000 s: LOST a write\nseed 7 failed: LOST", 1, CAUGHT),
            ("seed 7 failed: signal11", 1, CAUGHT),
            ("*** buffer overflow detected ***: terminated", 1, CAUGHT),
            ("Failed:\n    test_a\n        AssertionError: 1 != 2", 1, CAUGHT),
            ("1 scenarios, 0 failed", 0, SURVIVED),
            ("0 scenarios, 0 failed", 64, INCONCLUSIVE),
            ("seed 7 failed: signal9", 1, INCONCLUSIVE),
            ("    SKIPPED test_a: needs root", 0, INCONCLUSIVE),
            ("Failed:\n    test_a\n        still ran after 900 s and was ended", 1, INCONCLUSIVE),
            ("Failed:\n    test_a\n        AssertionError: waited 30 s for it", 1, INCONCLUSIVE),
        ):
            with self.subTest(output):
                command = ["sh", "-c", f'echo "$0"; exit {status}', output]
                self.assertEqual(run_test(command).outcome, outcome)
