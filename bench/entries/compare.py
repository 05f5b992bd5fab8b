"""The same work for invoke-kv, Redis, Valkey and etcd in short turns on this machine, and ratios.

    bench/run --quick               the main rows in two minutes
    bench/run --against DIRECTORY   also the server of another build directory, in the same turns
    bench/run --long                also ten minutes without a stall
"""

import argparse
import contextlib
import dataclasses
import json
import math
import sys
import time
from typing import Callable, Iterator

from common import find_server, give_up
from compare.contestants import Contestant, bare, etcd, invoke_kv, redis, valkey
from compare.figures import Samples, judge_all
from compare.picture import draw
from compare.precedence import before_others
from compare.report import print_against, print_goals, print_samples, print_surroundings
from compare.turns import Turns, await_calm_disk, fill, measure_idle, rest, warm_up
from compare.works import (
    AGAINST,
    BARE,
    CALM,
    CALM_S,
    ETCD,
    OWN,
    REDIS,
    SET_50,
    VALKEY,
    WORKS,
    Work,
)


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--quick", action="store_true", help="the main rows, in shorter turns")
    parser.add_argument("--long", action="store_true", help="also ten minutes at half the rate")
    parser.add_argument("--only", metavar="WORD", help="works with this word, such as GET")
    parser.add_argument("--alone", action="store_true", help="only invoke-kv")
    parser.add_argument("--first", action="store_true", help="other programs wait (as root)")
    parser.add_argument("--against", metavar="BUILD", help="another build directory, or a commit")
    parser.add_argument("--rounds", type=int, help="turns of everybody (default: 5, --quick: 6)")
    parser.add_argument("--json", metavar="FILE", help="writes all samples and results there")
    parser.add_argument("--svg", metavar="FILE", help="draws the rates there")


Start = Callable[[str], contextlib.AbstractContextManager[Contestant]]
STARTS: dict[str, Start] = {REDIS: redis, VALKEY: valkey, ETCD: etcd, BARE: bare}


@dataclasses.dataclass(frozen=True)
class Length:
    turn_s: float
    rounds: int
    limit_s: float  # after which no round begins: all take longer on a busy machine
    idle_s: int


QUICK = Length(0.5, 6, 80, 5)
FULL = Length(2, 5, math.inf, 10)


def choose_works(options: argparse.Namespace) -> list[Work]:
    """What goes at half the rate needs the whole one."""
    chosen = [work for work in WORKS if work.quick or not options.quick]
    if options.only is not None:
        chosen = [work for work in chosen if options.only.lower() in work.title.lower()]
        needs_rate = options.long or any(work.at_half_rate for work in chosen)
        if needs_rate and SET_50 not in chosen:
            chosen.insert(0, SET_50)
    if options.alone:
        chosen = [dataclasses.replace(work, peers=()) for work in chosen]
    if not chosen:
        give_up(f"no work has '{options.only}' in its name: {', '.join(w.title for w in WORKS)}")
    return chosen


@contextlib.contextmanager
def everybody(directory: str, against: str | None, works: list[Work]) -> Iterator[list[Contestant]]:
    """All whom the works need, with their keys."""
    with contextlib.ExitStack() as stack:
        started: list[Contestant] = [stack.enter_context(invoke_kv(OWN, f"{directory}/own"))]
        if against is not None:
            started.append(stack.enter_context(invoke_kv(AGAINST, f"{directory}/other", against)))
        for peer, start in STARTS.items():
            if any(peer in work.peers for work in works):
                started.append(stack.enter_context(start(f"{directory}/{peer}")))
        yield started


def measure_turns(turns: Turns, options: argparse.Namespace, against: str | None) -> None:
    works = choose_works(options)
    length = QUICK if options.quick else FULL
    deadline = time.monotonic() + (length.limit_s if options.rounds is None else math.inf)
    with everybody(turns.directory, against, works) as started:
        turns.samples.update(measure_idle(started, length.idle_s))
        for contestant in started:
            fill(contestant)
            warm_up(contestant)
        rest(started)
        turns.run(started, works, options.rounds or length.rounds, deadline)


def measure_long(turns: Turns) -> None:
    with invoke_kv(OWN, f"{turns.directory}/few") as few:
        fill(few)
        await_calm_disk(turns.directory)
        note(f"{CALM_S} seconds at half the rate ...")
        turns.take(few, CALM, CALM_S)


def note(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


def report(samples: Samples, options: argparse.Namespace) -> bool:
    rows = judge_all(samples)
    print_samples(samples)
    print_surroundings(samples)
    if options.against is not None:
        print_against(samples)
    print_goals(rows)
    if options.json is not None:
        with open(options.json, "w", encoding="utf-8") as file:
            results = [dataclasses.asdict(row) for row in rows]
            json.dump({"samples": samples, "results": results}, file, indent=1)
    if options.svg is not None:
        with open(options.svg, "w", encoding="utf-8") as file:
            file.write(draw(samples))
    return all(row.met for row in rows)


def measure(directory: str, options: argparse.Namespace) -> bool:
    against = find_server(options.against) if options.against is not None else None
    choose_works(options)
    with before_others() if options.first else contextlib.nullcontext():
        turns = Turns(directory, (QUICK if options.quick else FULL).turn_s, options.quick)
        measure_turns(turns, options, against)
        if options.long:
            measure_long(turns)
    return all([report(turns.samples, options), turns.check_complete()])
