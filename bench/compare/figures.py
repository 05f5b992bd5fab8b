"""What bench/run makes of its samples: medians, ratios of neighbours in time, and the goals.

    samples[work][contestant] = [{"rate": ..., "p50_ms": ..., "cpu_us": ...}, ...]

There is one for each round.

A sample that could not be taken is {}. Pure.
"""

import statistics
from dataclasses import dataclass
from typing import Callable

from compare.works import DISK, ETCD, OWN, REDIS, VALKEY

Sample = dict[str, float]
Samples = dict[str, dict[str, list[Sample]]]
Values = Callable[[Samples], list[float]]


def taken(samples: Samples, work: str, who: str, field: str) -> list[float]:
    """One value for each round that has it."""
    return [sample[field] for sample in samples.get(work, {}).get(who, []) if field in sample]


def median(samples: Samples, work: str, who: str, field: str) -> float | None:
    values = taken(samples, work, who, field)
    return statistics.median(values) if values else None


def ratios(
    samples: Samples, one: tuple[str, str, str], other: tuple[str, str, str]
) -> list[float]:
    """Of two (work, contestant, field), round by round: what slowed one down, slowed the other."""
    pairs = zip(
        samples.get(one[0], {}).get(one[1], []),
        samples.get(other[0], {}).get(other[1], []),
    )
    return [
        mine[one[2]] / yours[other[2]]
        for mine, yours in pairs
        if one[2] in mine and yours.get(other[2], 0) > 0
    ]


def middle_half(values: list[float]) -> tuple[float, float]:
    """One round in which another program was busy does not widen it."""
    if len(values) < 2:
        return values[0], values[0]
    low, _, high = statistics.quantiles(values, n=4, method="inclusive")
    return low, high


@dataclass(frozen=True)
class Goal:
    text: str
    values: Values
    least: float | None = None
    most: float | None = None


@dataclass(frozen=True)
class Row:
    """A goal and what came of it: the median, and between what the middle half of all rounds is."""

    text: str
    goal: str
    value: float
    low: float
    high: float
    met: bool


def _rate(work: str, peer: str) -> Values:
    return lambda samples: ratios(samples, (work, OWN, "rate"), (work, peer, "rate"))


def _own(work: str, field: str) -> Values:
    return lambda samples: taken(samples, work, OWN, field)


def _among_own(one: tuple[str, str], other: tuple[str, str]) -> Values:
    return lambda samples: ratios(samples, (one[0], OWN, one[1]), (other[0], OWN, other[1]))


def _to_sync(samples: Samples) -> list[float]:
    return ratios(samples, ("set-1", OWN, "p50_ms"), ("sync", DISK, "p50_ms"))


GOALS = (
    Goal("SET to Valkey, 2 replicas, WAITAOF: 50 connections", _rate("set-50", VALKEY), 2.5),
    Goal("SET to Valkey, 2 replicas, WAITAOF: 500 connections", _rate("set-500", VALKEY), 1.8),
    Goal("SET to one Redis, fsync always: 50 connections", _rate("set-50", REDIS), 0.8),
    Goal("SET to one Redis, fsync always: 500 connections", _rate("set-500", REDIS), 0.9),
    Goal("SET to one Redis, fsync always: pipelines of 16", _rate("set-pipelined", REDIS), 0.7),
    Goal("GET to Redis: 50 connections", _rate("get-50", REDIS), 1.0),
    Goal("GET to Redis: pipelines of 16", _rate("get-pipelined", REDIS), 0.8),
    Goal("SET to etcd, 50 connections", _rate("set-50", ETCD), 10),
    Goal("CPU of all nodes for a SET, us: 50 connections", _own("set-50", "cpu_us"), most=60),
    Goal("CPU of all nodes for a SET, us: 500 connections", _own("set-500", "cpu_us"), most=35),
    Goal("CPU of all nodes for a SET, us: pipelined", _own("set-pipelined", "cpu_us"), most=12),
    Goal(
        "SET of new keys with a TTL to SET over old ones, pipelined",
        _among_own(("set-new", "rate"), ("set-pipelined", "rate")),
        0.7,
    ),
    Goal("SET, 1 connection, to one fdatasync", _to_sync, most=2.5),
    Goal("CPU of an idle node, %", _own("idle", "cpu_percent"), most=0.5),
    Goal(
        "p99 to p50 of SET at half the maximum rate",
        _among_own(("set-half", "p99_ms"), ("set-half", "p50_ms")),
        most=3,
    ),
    Goal("longest SET in ten minutes at that rate, ms", _own("set-calm", "max_ms"), most=50),
)


def judge(goal: Goal, values: list[float]) -> Row:
    value = statistics.median(values)
    if goal.least is not None:
        text, met = f">= {goal.least:g}", value >= goal.least
    else:
        assert goal.most is not None
        text, met = f"<= {goal.most:g}", value <= goal.most
    return Row(goal.text, text, value, *middle_half(values), met)


def judge_all(samples: Samples) -> list[Row]:
    """Of the goals whose works were measured."""
    measured = [(goal, goal.values(samples)) for goal in GOALS]
    return [judge(goal, values) for goal, values in measured if values]
