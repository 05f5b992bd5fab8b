"""Schedules the strategies, and reports faults and the most expensive requests."""

import collections
import random
import shlex
import time
from dataclasses import replace

from generator.arguments import Boundaries
from generator.strategies import Strategies
from generator.survey import Survey
from generator.target import Outcome
from generator.watchdog import Fault

REPORTED = 5
# The strategies that have few combinations to try get less time than the others.
SHARES = {"full_transactions": 0.3, "churn": 0.5, "pops": 0.5, "extremes": 2, "repeats": 2}


class Campaign:
    def __init__(self, target, seed, report):
        self.target = target
        self.seed = seed
        self.report = report
        self.history = []  # pairs of a request and its outcome
        self.faults = []
        self.began = time.monotonic()

    def run(self, request):
        """Continues with a new cluster after a fault, so that one fault does not hide others."""
        try:
            outcome = self.target.run(request)
        except Fault as fault:
            outcome = Outcome(error="FAULT")
            self.faults.append(f"{fault}\n      REQUEST={shlex.quote(str(request))}")
            seconds = time.monotonic() - self.began
            self.report(f"FAULT at request {len(self.history)}, {seconds:.0f} s, {self.faults[-1]}")
            for earlier, _ in self.history[:-3:-1]:
                self.report(f"  preceded by {earlier}")
            self.target.start()
        self.history.append((request, replace(outcome, reply=b"")))
        return outcome

    def take_survey(self):
        self.survey = Survey(self.run, self.target.forms, Boundaries(self.target.setup.max_value))
        self.report(
            f"seed {self.seed}: {len(self.survey.examples)} valid forms after {len(self.history)} "
            f"requests; never accepted: {', '.join(self.survey.rejected)}"
        )
        return self.survey

    def strategy(self, name):
        rng = random.Random(f"{self.seed} {name}")
        return getattr(Strategies(self.survey, self.target, rng), name)()

    def run_steps(self, **steps):
        for name, count in steps.items():
            strategy = self.strategy(name)
            for _ in range(count):
                next(strategy)

    def run_for(self, seconds, names):
        """Always continues the strategy that has used the least of its share of the time."""
        strategies = {name: self.strategy(name) for name in names}
        spent = dict.fromkeys(names, 0)
        deadline = time.monotonic() + seconds
        while (now := time.monotonic()) < deadline:
            name = min(spent, key=spent.get)
            next(strategies[name])
            spent[name] += (time.monotonic() - now) / SHARES.get(name, 1)

    def costliest(self, cost):
        # Memory stays resident for a while, so only a request that raised it is to blame.
        peaks = [0, *(outcome.peak_mib for _, outcome in self.history)]
        raised = [pair for pair, peak in zip(self.history, peaks) if pair[1].peak_mib > peak + 1]
        pairs = raised if cost == "peak_mib" else self.history
        return sorted(pairs, key=lambda pair: -getattr(pair[1], cost))[:REPORTED]

    def summarize(self):
        self.report(f"{len(self.history)} requests, {len(self.faults)} faults")
        for title, values in (
            ("modes", (request.mode for request, _ in self.history)),
            ("gateways", (request.via for request, _ in self.history)),
            ("results", (outcome.error.split(" ")[0] or "OK" for _, outcome in self.history)),
        ):
            counts = collections.Counter(values).most_common()
            self.report(f"{title}: {', '.join(f'{name} {n}' for name, n in counts)}")
        for title, cost in (("CPU time", "cpu_s"), ("resident memory", "peak_mib")):
            self.report(f"The most expensive requests, by the {title} of one node:")
            for request, outcome in self.costliest(cost):
                figures = f"{outcome.cpu_s:6.2f} s {outcome.peak_mib:4.0f} MiB"
                self.report(f"{figures} {request} {outcome.error[:60]}")
