"""Costly requests in all shards at once must fit the memory of a node: see docs/testing.md."""

import functools
import itertools
import os
import random
import time

from generator.campaign import Campaign
from generator.datasets import make_datasets
from generator.request import Request
from generator.surge import Surge, copying_requests, crowded_requests, known_requests
from generator.target import Setup, Target
from harness.case import ClusterTest, big, long
from harness.cluster import SEED, Options

SECONDS = 60 * float(os.environ.get("REQUESTS_MINUTES", 30))
MAX_WAIT_S = float(os.environ.get("REQUESTS_MAX_WAIT_S", 60))


def replayed_requests():
    return list(map(Request.parse, os.environ.get("REQUEST", "").splitlines()))


class RequestSurgeTest(ClusterTest):
    def start_target(self, setup):
        if Options.sanitizer():
            self.skipTest("sanitizers do not run under a memory limit")
        target = Target(setup, make_datasets(setup.max_value, 1))
        self.addCleanup(target.close)
        target.start()
        return target

    def start_surge(self, target, **options):
        surge = Surge(target, SEED, self.report, **options)
        self.addCleanup(surge.close)
        return surge

    def find_costliest(self, target):
        campaign = Campaign(target, SEED, self.report)
        campaign.take_survey()
        campaign.run_for(SECONDS / 20, ("churn", "extremes", "repeats", "pops"))
        self.assertEqual(campaign.faults, [])
        target.start()
        ranked = campaign.costliest("peak_mib") + campaign.costliest("cpu_s")
        return list(dict.fromkeys(request for request, _ in ranked))

    def soak(self, setup):
        target = self.start_target(setup)
        requests = replayed_requests()
        disk_hangs = itertools.repeat("REQUEST_DISK_HANGS" in os.environ)
        if not requests:
            # The lists alternate, because a slow machine may not reach the end of either.
            pairs = itertools.zip_longest(known_requests(setup), self.find_costliest(target))
            requests = itertools.cycle([each for pair in pairs for each in pair if each])
            disk_hangs = iter(functools.partial(random.Random(SEED).choice, (False, True)), None)
        surge = self.start_surge(target, max_wait_s=MAX_WAIT_S)
        deadline = time.monotonic() + SECONDS
        for request in itertools.takewhile(lambda _: time.monotonic() < deadline, requests):
            surge.run(request, next(disk_hangs))
        self.report(surge.bystanders)

    def crowd(self, setup, **options):
        surge = self.start_surge(self.start_target(setup), max_wait_s=MAX_WAIT_S, **options)
        for request in replayed_requests() or crowded_requests(setup):
            surge.run(request)
        self.report(surge.bystanders)

    @long
    def test_transactions_that_use_their_whole_budget(self):
        setup = Setup(n_shards=4, max_value=4 << 20, max_memory=256 << 20, limit=384 << 20)
        results = self.start_surge(self.start_target(setup)).run(known_requests(setup)[0])
        self.assertIn("OK", results)

    @long
    def test_large_entries_reach_a_node_whose_disk_hangs(self):
        setup = Setup(n_shards=32, max_value=4 << 20, max_memory=256 << 20, limit=512 << 20)
        request = Request("string", (f"SETBIT b# {8 * setup.max_value - 1} 1",), 5, "script")
        results = self.start_surge(self.start_target(setup)).run(request, disk_hangs=True)
        self.assertIn("OK", results)

    @long
    def test_many_workers_copy_large_values(self):
        setup = Setup(
            n_shards=16, n_workers=16, max_memory=256 << 20, limit=512 << 20
        )
        surge = self.start_surge(self.start_target(setup))
        for request in copying_requests(setup):
            self.assertIn("OK", surge.run(request))

    @big
    def test_soak_crowded_shards(self):
        self.crowd(Setup(n_shards=8), projects_per_shard=5)

    @big
    def test_soak_crowded_node(self):
        self.crowd(Setup(n_shards=32, n_workers=8), projects_per_shard=1)

    @big
    def test_soak_explicit(self):
        self.soak(Setup(n_shards=8))

    @big
    def test_soak_defaults(self):
        self.soak(Setup(n_shards=8, max_memory=None, limit=1 << 30))
