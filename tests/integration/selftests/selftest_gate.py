"""The hosted jobs, .ci/run and the two parts of scripts/test all run the same stages."""

import os
import subprocess
import unittest

from harness.cluster import ROOT

SCRIPT = os.path.join(ROOT, "scripts/test")
# Each run repeats the preparations that it needs.
PREPARATIONS = {"install", "configure", "build-release"}


def listed(*arguments, **environment):
    command = [SCRIPT, "--list", *arguments]
    names = subprocess.check_output(command, text=True, env=os.environ | environment).split()
    return [name for name in names if name not in PREPARATIONS]


class GateTest(unittest.TestCase):
    def setUp(self):
        self.gate = listed() + listed("--full")
        self.gate.remove("check-changed")  # The checks of all files include it.

    def test_each_stage_is_in_exactly_one_job(self):
        stages = [name for job in listed("--list-jobs") for name in listed("--job", job)]
        self.assertCountEqual(stages, self.gate)

    def test_a_single_host_runs_each_stage_once(self):
        tests = listed(IKV_LINTED="yes") + listed("--full", IKV_LINTED="yes")
        self.assertCountEqual(listed("--job", "lint") + tests, self.gate)

    def test_no_stage_is_lost_to_a_misspelled_part_or_job(self):
        with open(SCRIPT, encoding="utf-8") as file:
            defined = {line.split()[3] for line in file if line.lstrip().startswith("step ")}
        self.assertCountEqual(defined - PREPARATIONS, [*self.gate, "check-changed", "soak"])

    def test_an_unknown_job_is_refused(self):
        for words in ([], [""], ["absent"], ["lint", "release"], ["lint release"]):
            command = [SCRIPT, "--list", "--job", *words]
            result = subprocess.run(command, capture_output=True, text=True, check=False)
            self.assertEqual(result.returncode, 1)
            self.assertIn("--job takes one of", result.stderr)
