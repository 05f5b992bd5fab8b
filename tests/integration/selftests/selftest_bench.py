"""What bench/run makes of its samples: medians, ratios, verdicts and the picture."""

import ast
import os
import subprocess
import sys
import unittest
import xml.etree.ElementTree

from harness.cluster import ROOT

sys.path.insert(0, os.path.join(ROOT, "bench"))

from compare.figures import GOALS, judge, judge_all, median, middle_half, ratios  # noqa: E402
from compare.picture import BAR_MAX, draw  # noqa: E402
from compare.works import CALM, ETCD, OWN, REDIS, WORKS  # noqa: E402


def rates(*values):
    return [{"rate": value} if value is not None else {} for value in values]


class FiguresTest(unittest.TestCase):
    # The second round was left out for one, the third was slow for both.
    samples = {"set-50": {OWN: rates(100, 100, 30, 90), REDIS: rates(200, None, 50, 100)}}

    def test_ratios_are_those_of_the_same_round(self):
        found = ratios(self.samples, ("set-50", OWN, "rate"), ("set-50", REDIS, "rate"))
        self.assertEqual(found, [0.5, 0.6, 0.9])

    def test_a_sample_that_was_not_taken_does_not_count(self):
        self.assertEqual(median(self.samples, "set-50", REDIS, "rate"), 100)
        self.assertIsNone(median(self.samples, "set-50", ETCD, "rate"))
        self.assertEqual(ratios(self.samples, ("set-50", OWN, "rate"), ("get-50", OWN, "rate")), [])

    def test_middle_half(self):
        self.assertEqual(middle_half([9, 1, 2, 3, 100]), (2, 9))
        self.assertEqual(middle_half([7]), (7, 7))

    def test_goals_are_met_from_either_side(self):
        least = next(goal for goal in GOALS if goal.least == 0.8)
        most = next(goal for goal in GOALS if goal.most == 60)
        self.assertTrue(judge(least, [0.1, 0.8, 0.9]).met)
        self.assertFalse(judge(least, [0.1, 0.79, 0.9]).met)
        self.assertTrue(judge(most, [60]).met)
        self.assertFalse(judge(most, [61]).met)

    def test_goals_of_what_was_not_measured_are_left_out(self):
        rows = judge_all(self.samples)
        self.assertEqual([row.value for row in rows], [0.6])
        self.assertIn("Redis", rows[0].text)

    def test_each_goal_finds_its_works(self):
        full = {"rate": 2.0, "p50_ms": 2.0, "p99_ms": 2.0, "max_ms": 2.0, "cpu_us": 2.0}
        everybody = {who: [full] for who in (OWN, *{peer for work in WORKS for peer in work.peers})}
        names = [work.key for work in (*WORKS, CALM)]
        samples = {name: everybody for name in names}
        samples.update(idle={OWN: [{"cpu_percent": 2.0}]}, sync={"disk": [{"p50_ms": 2.0}]})
        self.assertEqual(len(judge_all(samples)), len(GOALS))


class PictureTest(unittest.TestCase):
    def test_the_longest_bar_has_all_the_room(self):
        samples = {"set-50": {OWN: rates(50, 70), REDIS: rates(120)}, "get-50": {OWN: rates(1)}}
        picture = xml.etree.ElementTree.fromstring(draw(samples))
        bars = picture.findall("{*}rect[@x]")
        self.assertEqual([int(bar.get("width")) for bar in bars], [BAR_MAX // 2, BAR_MAX, BAR_MAX])
        texts = [text.text for text in picture.findall("{*}text")]
        self.assertIn("60/s", texts)
        self.assertNotIn("etcd, three members", texts)


class AvailabilityTest(unittest.TestCase):
    def evaluate(self, expression):
        """The chaos harness replaces modules of this one, so it needs another process."""
        program = f"""
from availability.goals import FAULTS, Result
from harness.defects import Span
from harness.progress import Call, Calls
def verdicts(fault, own, etcd=()): return [met for _, met in FAULTS[fault].goals(own, etcd)]
print({expression})"""
        output = subprocess.check_output([sys.executable, "-c", program], cwd=f"{ROOT}/bench")
        return ast.literal_eval(output.decode())

    def test_reads_do_not_hide_a_gap_of_writes_that_lasts_until_the_end(self):
        reads = "[Call('get', at, at, 'ok') for at in range(10)]"
        calls = f"Calls({reads} + [Call('set', 1, 2, 'ok'), Call('set', 6, 6, 'x')])"
        span = "Span(0, 10, [])"
        figures = f"{calls}.longest_gap({span}), {calls}.slow_share({span}, 6)"
        self.assertEqual(self.evaluate(f"({figures})"), (8, 0.2))

    def test_a_clean_fault_is_judged_by_the_medians(self):
        etcd = "[Result(1), Result(1), Result(9)]"
        met = f"verdicts('kill', [Result(2), Result(2), Result(50)], {etcd})"
        missed = f"verdicts('kill', [Result(0), Result(3), Result(3)], {etcd})"
        self.assertEqual(self.evaluate(f"{met} + {missed}"), [True, False])

    def test_every_fault_can_miss_its_goal(self):
        bad = "Result(9, late_slow_share=0.01, probe_gap_s=11)"
        names = f"[name for name in FAULTS if all(verdicts(name, [{bad}], [Result(1)]))]"
        self.assertEqual(self.evaluate(names), [])
