"""Runs short slices of work, one contestant at a time, and says what each took."""

import contextlib
import json
import os
import subprocess
import sys
import time
from typing import Sequence

from common import ROOT, give_up, say, sync_latency_ms
from compare.contestants import TICK_S, Contestant
from compare.figures import Sample, Samples, median
from compare.works import CALM, DISK, KEYS, OTHERS, Work

LOAD = os.path.join(ROOT, "build/bench/load/bench-load")

# A server that has answered may still be busy with what it was told. That is part of its work, and
# is not to slow the next one down. What was written is often put in order a second later.
REST_CPU = 0.1
SHORT_REST_S = 0.05
LONG_REST_S = 1.2
LONGEST_REST_S = 6

SETTLED_S = 20

# Of writes, after which a server has the memory that it works with: until then it asks the kernel
# for each page.
WARM_MS = 3000

FILL_ATTEMPTS = 3

# A disk is calm when no sync has taken longer for so many seconds. One that never is gets measured.
CALM_SYNC_MS = 10
CALM_DISK_S = 20
BUSY_DISK_S = 180


class Failed(Exception):
    """A server refused, or had no leader for a moment."""


def load(contestant: Contestant, *options: str, through_follower: bool = False) -> Sample:
    command = [LOAD, *contestant.arguments(through_follower), *options]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    if result.returncode != 0:
        raise Failed(f"{contestant.name}: {result.stderr.strip()}")
    figures: Sample = json.loads(result.stdout)
    return figures


def fill(contestant: Contestant, options: str = f"--pipeline 16 --keys {KEYS}") -> None:
    """Each key has a value, so that each GET finds one."""
    for _ in range(FILL_ATTEMPTS):
        try:
            load(contestant, "--fill", *options.split())
            return
        except Failed as error:
            say(f"loading the keys failed: {error}")
    give_up(f"cannot load the keys into {contestant.name}")


def warm_up(contestant: Contestant) -> None:
    with contextlib.suppress(Failed):
        load(contestant, "--pipeline", "16", "--milliseconds", str(WARM_MS))


def rest(
    contestants: Sequence[Contestant],
    calm_s: float = LONG_REST_S,
    limit_s: float = LONGEST_REST_S,
) -> None:
    """Until they have done next to nothing for so long."""
    deadline = time.monotonic() + limit_s
    before = sum(contestant.cpu_s() for contestant in contestants)
    while time.monotonic() < deadline:
        time.sleep(calm_s)
        now = sum(contestant.cpu_s() for contestant in contestants)
        if now - before < REST_CPU * calm_s:
            return
        before = now


def await_calm_disk(directory: str) -> None:
    """Where much was deleted, a disk may be busy with that for a minute."""
    calm_since = started = time.monotonic()
    while time.monotonic() < min(calm_since + CALM_DISK_S, started + BUSY_DISK_S):
        if sync_latency_ms(directory)[1] > CALM_SYNC_MS:
            calm_since = time.monotonic()
        time.sleep(0.5)


def measure(
    contestant: Contestant,
    work: Work,
    seconds: float,
    rate: float,
    is_quick: bool,
    disk: str | None = None,
) -> Sample:
    """`disk`: a directory where syncs are to be watched meanwhile."""
    options = [*work.options.split(), "--milliseconds", str(round(seconds * 1000))]
    if work.at_half_rate:
        options += ["--rate", str(max(1, round(rate / 2)))]
    if disk is not None:
        options += ["--disk", disk]
    cpu, switches = contestant.cpu_s(), contestant.switches()
    figures = load(contestant, *options, through_follower=work.through_follower)
    switches = contestant.switches() - switches
    if is_quick or work.is_read:
        rest([contestant], SHORT_REST_S, limit_s=0.4)
    else:
        rest([contestant])
    cpu = contestant.cpu_s() - cpu
    stops = {}
    if "stopped_ms" in figures:
        stops["stopped_percent"] = figures["stopped_ms"] / 10 / figures["seconds"]
        stops["longest_stop_ms"] = figures["longest_stop_ms"]
    if "longest_sync_ms" in figures:
        stops["longest_sync_ms"] = figures["longest_sync_ms"]
    return stops | {
        "requests": figures["requests"],
        "rate": figures["rate"],
        "p50_ms": figures["p50_ms"],
        "p99_ms": figures["p99_ms"],
        "max_ms": figures["max_ms"],
        "cpu_us": cpu * 1e6 / figures["requests"],
        "switches": switches / figures["requests"],
    }


def measure_idle(everybody: Sequence[Contestant], seconds: int) -> Samples:
    """All at once, second by second: nobody does anything, nor has much to do from its start."""
    time.sleep(SETTLED_S)
    samples: dict[str, list[Sample]] = {each.name: [] for each in everybody}
    for _ in range(seconds):
        before = [contestant.cpu_s() for contestant in everybody]
        started = time.monotonic()
        time.sleep(1)
        passed = time.monotonic() - started
        for each, cpu in zip(everybody, before):
            percent = (each.cpu_s() - cpu) * 100 / passed / len(each.pids)
            samples[each.name].append({"cpu_percent": percent})
    return {"idle": samples}


def _machine_cpu_s() -> float:
    """Time that processors have worked so far, for whom ever."""
    with open("/proc/stat", encoding="ascii") as file:
        user, nice, system, _, _, irq, softirq, steal = map(int, file.readline().split()[1:9])
    return (user + nice + system + irq + softirq + steal) * TICK_S


class Turns:
    """Collects the samples of all rounds."""

    def __init__(self, directory: str, seconds: float, is_quick: bool) -> None:
        self.directory = directory
        self.seconds = seconds
        self.is_quick = is_quick
        self.samples: Samples = {}

    def run(
        self,
        everybody: Sequence[Contestant],
        works: Sequence[Work],
        rounds: int,
        deadline: float,
    ) -> None:
        """All rounds, or as many as begin until the deadline of time.monotonic(); one at least."""
        started, machine_cpu, load_cpu = time.monotonic(), _machine_cpu_s(), sum(os.times()[:4])
        before = [contestant.cpu_s() for contestant in everybody]
        for number in range(rounds):
            if number > 0 and time.monotonic() > deadline:
                print("the time is over", file=sys.stderr)
                break
            print(f"round {number + 1} of {rounds} ...", file=sys.stderr, flush=True)
            self._round(everybody, works, number)
            rest(everybody)

        percent = 100 / (time.monotonic() - started)
        used = [contestant.cpu_s() - cpu for contestant, cpu in zip(everybody, before)]
        for contestant, cpu in zip(everybody, used):
            between = cpu - self._cpu_in_turns(contestant)
            self._note("between", contestant.name, {"cpu_percent": between * percent})
        others = _machine_cpu_s() - machine_cpu - sum(used) - (sum(os.times()[:4]) - load_cpu)
        self._note("between", OTHERS, {"cpu_percent": others * percent})

    def take(self, contestant: Contestant, work: Work, seconds: float = 0) -> None:
        """One slice."""
        reached = median(self.samples, "set-50", contestant.name, "rate") or 0
        try:
            sample = measure(
                contestant,
                work,
                seconds or self.seconds,
                reached,
                self.is_quick,
                self.directory if work is CALM else None,
            )
        except Failed as error:
            say(f"{work.title}, left out of this round: {error}")
            sample = {}
        self._note(work.key, contestant.name, sample)

    def check_complete(self) -> bool:
        """A failed turn has no sample, so the goals alone would not reveal it."""
        failed = sum(each.count({}) for work in self.samples.values() for each in work.values())
        if failed:
            say(f"The results are incomplete. Failed turns: {failed}")
        return failed == 0

    def _round(self, everybody: Sequence[Contestant], works: Sequence[Work], number: int) -> None:
        """Each work by all who do it, one right after the other; every other round backwards."""
        for work in works:
            turn = [each for each in everybody if each.is_own or each.name in work.peers]
            for contestant in reversed(turn) if number % 2 else turn:
                self.take(contestant, work)
            if work.key == "set-1":
                self._note("sync", DISK, {"p50_ms": sync_latency_ms(self.directory)[0]})

    def _cpu_in_turns(self, contestant: Contestant) -> float:
        return sum(
            sample["cpu_us"] * sample["requests"] / 1e6
            for contestants in self.samples.values()
            for sample in contestants.get(contestant.name, [])
            if "requests" in sample
        )

    def _note(self, work: str, who: str, sample: Sample) -> None:
        self.samples.setdefault(work, {}).setdefault(who, []).append(sample)
