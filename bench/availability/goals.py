"""The faults of the benchmark, with their durations and goals."""

import statistics
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from availability.trial import DETECTION_S, Freeze, Kill, Result, RollingRestart
from harness import defects

Rounds = list[Result]
Goals = Iterator[tuple[str, bool]]  # each goal with its measurement, and whether it is met


def median_gap_s(rounds: Rounds) -> float:
    return statistics.median(result.gap_s for result in rounds)


def at_most(what: str, value: float, limit: float, unit: str = "") -> tuple[str, bool]:
    return f"{what}: {round(value, 2):g}{unit}, at most {limit:g}{unit}", value <= limit


def probe_gap(what: str, own: Rounds, limit_s: float) -> tuple[str, bool]:
    return at_most(what, max(result.probe_gap_s for result in own), limit_s, " s")


def clean(own: Rounds, etcd: Rounds) -> Goals:
    yield at_most("median gap relative to etcd's", median_gap_s(own) / median_gap_s(etcd), 2)


def hung_sync(own: Rounds, _: Rounds) -> Goals:
    yield at_most("time until the node leads no shard", max(r.yield_s for r in own), 5, " s")
    yield at_most("longest gap", max(result.gap_s for result in own), 5, " s")
    yield "status names the disk", all(result.names_disk for result in own)


def client_cut(own: Rounds, _: Rounds) -> Goals:
    share = max(result.late_slow_share for result in own)
    yield f"slow calls after the first {DETECTION_S} s: {share:.1%}, under 1%", share < 0.01


def unstable(own: Rounds, _: Rounds) -> Goals:
    yield "the node loses its shards", all(result.yield_s < float("inf") for result in own)
    n_returns = max(result.n_returns for result in own)
    yield at_most("times that it gets shards back", n_returns, defects.Unstable.RETURNS_MAX)


def cut_link(own: Rounds, _: Rounds) -> Goals:
    yield probe_gap("longest gap of any shard through any node", own, 10)


def dead_dns(own: Rounds, _: Rounds) -> Goals:
    yield probe_gap("time until the restarted node serves all shards", own, 10)
    yield at_most("connect() and a first write", max(r.connect_s for r in own), 10, " s")


def unaffected(own: Rounds, _: Rounds) -> Goals:
    yield at_most("failed calls", sum(len(result.errors) for result in own), 0)
    yield probe_gap("longest gap of any shard through any node", own, 5)


@dataclass
class Fault:
    defect: type[defects.Defect]
    seconds: float
    goals: Callable[[Rounds, Rounds], Goals]
    why_not_etcd: str = ""


FAULTS = {
    fault.defect.kind: fault
    for fault in (
        Fault(Kill, 7, clean),
        Fault(Freeze, 7, clean),
        Fault(RollingRestart, 24, clean),
        Fault(defects.HungSync, 15, hung_sync),
        Fault(defects.ClientCut, 30, client_cut),
        Fault(defects.Stalls, 60, unstable),
        Fault(defects.LossyNode, 60, unstable),
        Fault(defects.CutLink, 20, cut_link),
        Fault(defects.DeadDns, 25, dead_dns),
        Fault(defects.UnreadStderr, 15, unaffected),
        Fault(defects.ExpandingWrite, 15, unaffected, "no write stores more than it sends"),
    )
}
