"""The longest gap and the share of slow calls that a kv client sees while a leader fails in various
ways. An etcd cluster gets the same fault at the same time. Needs root.
"""

import argparse
import multiprocessing
import os
import statistics
from collections import Counter
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack

from availability import trial
from availability.goals import FAULTS, Fault, Rounds, median_gap_s
from common import ROOT, build, find_server, give_up, say, verdict
from harness import leftovers, tenants


def add_options(parser: argparse.ArgumentParser) -> None:
    names = list(FAULTS)
    parser.add_argument(
        "--only", nargs="+", choices=names, default=names, metavar="FAULT", help=", ".join(names)
    )
    parser.add_argument("--rounds", type=int, default=3, help="of each fault, on new clusters (3)")
    parser.add_argument("--binary", default=ROOT, help="another invoke-kvd, build or commit")


def run_round(directory: str, fault: Fault, binary: str) -> list[trial.Result]:
    """Returns the result of invoke-kv, and that of etcd if the fault applies to it."""
    systems = {"invoke-kv": binary} | ({} if fault.why_not_etcd else {"etcd": None})
    futures = []
    with ExitStack() as stack:
        for name, server in systems.items():
            pool = stack.enter_context(ProcessPoolExecutor(1, multiprocessing.get_context("spawn")))
            arguments = (f"{directory}/{name}", server, fault.defect, fault.seconds)
            futures.append(pool.submit(trial.run, *arguments))
    return [future.result() for future in futures]


def describe(rounds: Rounds) -> str:
    gaps = " ".join(f"{result.gap_s:.2f}" for result in rounds)
    share = statistics.median(result.slow_share for result in rounds)
    failed = sum(len(result.errors) for result in rounds)
    return f"gap {median_gap_s(rounds):5.2f} s  slow {share:6.1%}  failed {failed}  (gaps: {gaps})"


def measure_fault(directory: str, name: str, binary: str, n_rounds: int) -> bool:
    fault = FAULTS[name]
    say(f"\n== {name}, for {fault.seconds} s")
    rounds = [run_round(f"{directory}/{name}-{n}", fault, binary) for n in range(n_rounds)]
    own = [results[0] for results in rounds]
    etcd = [result for results in rounds for result in results[1:]]
    say(f"  invoke-kv  {describe(own)}")
    for error, count in Counter(error for result in own for error in result.errors).most_common(3):
        say(f"    {count} of {error}")
    say(f"  etcd       {describe(etcd) if etcd else f'not applicable: {fault.why_not_etcd}'}")
    goals = list(fault.goals(own, etcd))
    goals += [(text, False) for result in own for text in result.complaints]
    for text, is_met in goals:
        say(f"  {text}: {verdict(is_met)}")
    return all(is_met for _, is_met in goals)


def measure(directory: str, options: argparse.Namespace) -> bool:
    if os.geteuid() != 0:
        give_up("this benchmark needs root, for network namespaces and FUSE")
    if options.rounds < 1:
        give_up("--rounds must be at least 1")
    build("invoke-kv", "chaos-fs")
    tenants.build_addon()
    leftovers.remove_orphans()
    binary = find_server(options.binary)
    say("Gaps and shares are medians of the rounds. Other goals must hold in every round.")
    return all([measure_fault(directory, name, binary, options.rounds) for name in options.only])
