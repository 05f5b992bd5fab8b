#!/usr/bin/env python3
"""Checks that random workloads reach every function of the replicated core.

    function_coverage.py            builds build-coverage/ with gcc, runs the workloads, and reports
    function_coverage.py --report   reports on everything that has run from that build since then

Only random workloads count, not scenarios or tests of examples. A function that none of them
reaches fails the check, unless unreached.txt gives the reason. So does an entry of that file that
matches no function.
"""

from __future__ import annotations

import sys
from collections import Counter
from fnmatch import fnmatchcase

from gcov_build import BUILD, ROOT, build, read_counters, run

DIRECTORIES = ("raft/", "node/router/", "node/replica/", "node/machine/")
UNIT_TESTS = ("generated", "group_rules", "machine_model")
SWARMS = ("--seeds 8 --rot", "--seeds 4 --resets",
          "--seeds 8 --pressure --placed --nodes 4 --rot --seconds 20 --clients 2")


def run_workloads() -> None:
    build("sim", *(f"test_{name}" for name in UNIT_TESTS))
    for name in UNIT_TESTS:
        run(BUILD / f"tests/unit/test_{name}")
    sim = BUILD / "tests/sim/sim"
    run(sim, "--list", "tests/sim/seeds.txt")
    for options in SWARMS:
        run(sim, "--swarm", "--first", "1000", "--minutes", "60", "--no-shrink", *options.split())


def count_calls() -> Counter[str]:
    """Returns the calls of each function, under the name FILE:FUNCTION."""
    calls: Counter[str] = Counter()
    for path, file in read_counters():
        if path.startswith(DIRECTORIES):
            for function in file["functions"]:
                calls[f"{path}:{function['name']}"] += function["execution_count"]
    return calls


def read_exemptions() -> list[str]:
    patterns = []
    for line in (ROOT / "tests/sim/unreached.txt").read_text(encoding="utf-8").splitlines():
        words = line.partition("#")[0].split()
        patterns += [f"{words[0]}:{function}" for function in words[1:]]
    return patterns


def report() -> int:
    calls = count_calls()
    patterns = read_exemptions()
    unreached = sorted(name for name, count in calls.items() if count == 0)
    problems = [f"no random workload reaches {name}" for name in unreached
                if not any(fnmatchcase(name, pattern) for pattern in patterns)]
    problems += [f"unreached.txt lists {pattern}, which does not exist" for pattern in patterns
                 if not any(fnmatchcase(name, pattern) for name in calls)]
    for problem in problems:
        print(problem)
    print(f"Random workloads reach {len(calls) - len(unreached)} of {len(calls)} functions.")
    return 1 if problems else 0


def main(arguments: list[str]) -> int:
    if arguments not in ([], ["--report"]):
        print(__doc__)
        return 64
    if not arguments:
        run_workloads()
    return report()


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
