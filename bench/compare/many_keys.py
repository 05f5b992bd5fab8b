"""The same work among few keys and among many: `bench/run scale --only rates`."""

import argparse
import contextlib
import functools
import glob
import mmap
import os
import random
import statistics
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

from common import Cluster, give_up, lift_quota, say, serving, verdict, written_bytes
from compare.contestants import InvokeKv
from compare.figures import Sample
from compare.turns import Failed, await_calm_disk, load, warm_up
from compare.works import CALM_S, KEYS, OWN, PIPELINED

ROW_BYTES = 120  # a key of bench-load, its value, and their lengths
LONGEST_REST_S = 300
REST_BYTES = 1 << 16  # a second of them on all nodes is rest
READ_ROUNDS = 3  # for each of --rounds: they are short, and differ much
MADV_POPULATE_READ = 22  # Linux 5.14
HUGE_KEYS = 100000000  # from here on the second of two goals counts

Goals = tuple[float, float]
WRITTEN_GOALS = (1000, 1200)
LONGEST_GOALS_MS = (100, 150)
START_GOALS_S = (4, 6)
ROOM_GOAL, RESTING_ROOM_GOAL = 2, 1.3


@dataclass(frozen=True)
class Work:
    title: str
    options: str  # of bench-load
    length: float  # times --requests
    goals: Goals | None  # the rate among many keys to that among few


SET_50 = Work("SET, 50 connections", "", 0.5, None)
# A round is long enough to meet a merge of all runs of 10,000,000 keys.
SET_PIPELINED = Work("SET, pipelines of 16", PIPELINED, 48, (0.6, 0.4))
SET_NEW = Work("SET of new keys, pipelined", f"{PIPELINED} --new", 4, (0.6, 0.4))
GETS = (
    Work("GET, 1 connection", "--get --connections 1", 0.125, (0.8, 0.6)),
    Work("GET, 50 connections", "--get", 0.5, (0.8, 0.6)),
    Work("GET, pipelines of 16", f"--get {PIPELINED}", 4, (0.5, 0.3)),
)
WORKS = (*GETS, SET_50, SET_PIPELINED, SET_NEW)


@dataclass
class Found:
    """Of one cluster; bytes are those of the node that had most."""

    rates: dict[Work, float] = field(default_factory=dict)
    fill_rate: float = 0
    fill_written: float = 0  # for a key
    set_written: list[float] = field(default_factory=list)  # for a SET, in each pipelined round
    most_room: int = 0
    resting_room: int = 0
    resident_mib: float = 0
    start_s: float = 0
    calm: Sample | None = None


def room(cluster: Cluster) -> int:
    """What the shards take on the disk, without the log."""

    def of_node(data: str) -> int:
        total = 0
        for file in glob.glob(f"{data}/shard-*"):
            with contextlib.suppress(FileNotFoundError):  # merged meanwhile
                total += os.path.getsize(file)
        return total

    return max(of_node(node.data) for node in cluster.nodes)


def read_file(path: str) -> None:
    """What the kernel's cache has lost comes back in huge pages, as the node had written it."""
    with open(path, "rb", buffering=0) as file:
        with contextlib.suppress(OSError, ValueError):  # no huge pages, or an empty file
            with mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as mapped:
                mapped.madvise(mmap.MADV_HUGEPAGE)
                mapped.madvise(MADV_POPULATE_READ)
        while file.read(1 << 20):
            pass


class Trial:
    """All works on one cluster, while the other rests: its merges would slow this one."""

    def __init__(self, cluster: Cluster, keys: int, options: argparse.Namespace) -> None:
        self.cluster = cluster
        self.keys = keys
        self.options = options
        self.found = Found()

    def fill(self) -> None:
        found = self.found
        lift_quota(self.cluster)
        before = written_bytes(self.cluster)
        found.fill_rate = rate_of(self._load(f"--fill {PIPELINED}"))
        found.fill_written = self._written_at_rest(before) / self.keys
        if self.keys == KEYS:
            warm_up(InvokeKv(OWN, self.cluster))
            self._rest()

    def overwrite(self) -> float:
        """One round of SET_PIPELINED and the rest behind it. Returns its rate."""
        found = self.found
        self.read_files()
        if self.keys == KEYS:  # its log may have left the kernel's cache in the other's turn
            self._load(PIPELINED, "--requests", str(self._requests(SET_PIPELINED) // 3))
        before = written_bytes(self.cluster)
        with self._watching_room():
            rate = self.rate_in_round(SET_PIPELINED)
            found.resident_mib = max(node.rss_mib() for node in self.cluster.nodes)
            found.set_written.append(self._written_at_rest(before) / self._requests(SET_PIPELINED))
        found.resting_room = max(found.resting_room, room(self.cluster))
        return rate

    def write(self) -> None:
        """New keys come last: they change what the others would find."""
        self._measure(SET_50)
        self._rest()
        if self.options.long and self.keys > KEYS:
            self._go_calmly()
        self._measure(SET_NEW)
        self._kill_and_start()
        self._rest()
        self._uncache_logs()

    def _load(self, options: str, *more: str) -> Sample:
        words = [*options.split(), "--keys", str(self.keys), *more]
        return load(InvokeKv(OWN, self.cluster), *words)

    def _measure(self, work: Work) -> None:
        """Rounds follow each other without a rest: a rate is what can be kept up beside merges."""
        rates = []
        self.read_files()
        for _ in range(self.options.rounds):
            rates.append(self.rate_in_round(work))
            if work is SET_NEW and self.keys == KEYS:
                self.cluster[1].call("FLUSHDB")  # few keys stay few
                self._load(f"--fill {PIPELINED}")
        self.note(work, rates)

    def _requests(self, work: Work) -> int:
        return max(1, round(float(self.options.requests) * work.length))

    def rate_in_round(self, work: Work) -> float:
        return rate_of(self._load(work.options, "--requests", str(self._requests(work))))

    def note(self, work: Work, rates: list[float]) -> None:
        self.found.rates[work] = statistics.median(rates)
        say(f"  {self.keys:>11,} keys  {work.title:<28}" + "".join(f"{r:>10,.0f}/s" for r in rates))

    def read_files(self) -> None:
        """Into the kernel's cache, of which some hosts take what was not used for a minute."""
        for node in self.cluster.nodes:
            for path in glob.glob(f"{node.data}/shard-*"):
                with contextlib.suppress(FileNotFoundError):  # merged meanwhile
                    read_file(path)

    def _uncache_logs(self) -> None:
        """Such a host would take a gigabyte of them amid a later work, and hold up the disk."""
        for node in self.cluster.nodes:
            for path in glob.glob(f"{node.data}/log/*"):
                with contextlib.suppress(FileNotFoundError), open(path, "rb") as file:
                    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    def _rest(self) -> None:
        """Until commits and merges of what was written are done."""
        started = calm_since = time.monotonic()
        before = sum(written_bytes(self.cluster))
        calm_s = self.options.settle_s + 1
        while time.monotonic() < min(calm_since + calm_s, started + LONGEST_REST_S):
            time.sleep(1)
            written = sum(written_bytes(self.cluster))
            if written - before > REST_BYTES:
                calm_since = time.monotonic()
            before = written

    def _written_at_rest(self, before: list[int]) -> int:
        self._rest()
        return max(now - then for then, now in zip(before, written_bytes(self.cluster)))

    @contextlib.contextmanager
    def _watching_room(self) -> Iterator[None]:
        is_over = threading.Event()

        def watch() -> None:
            while not is_over.wait(0.5):
                self.found.most_room = max(self.found.most_room, room(self.cluster))

        watcher = threading.Thread(target=watch)
        watcher.start()
        try:
            yield
        finally:
            is_over.set()
            watcher.join()

    def _go_calmly(self) -> None:
        self._uncache_logs()
        await_calm_disk(self.cluster.directory)
        self.read_files()
        rate = max(1, round(self.found.rates[SET_50] / 2))
        options = f"--rate {rate} --milliseconds {CALM_S * 1000}"
        self.found.calm = self._load(options, "--disk", self.cluster.directory)

    def _kill_and_start(self) -> None:
        """The leader, right behind writes: until it answers, and has applied all of them again."""
        node = self.cluster.leader_of()
        node.kill()
        started = time.monotonic()
        node.start()
        self.cluster.wait_ready()
        self.cluster.wait_caught_up()
        self.found.start_s = time.monotonic() - started


def rate_of(figures: Sample) -> float:
    return figures["rate"]


def tell(what: str, value: float, unit: str, least: float = 0, most: float = 0) -> bool:
    """False when a goal is missed."""
    is_met = value >= least and (most == 0 or value <= most)
    goal = f"at least {least:,g}" if least else f"at most {most:,g}"
    judged = f"(goal: {goal}) {verdict(is_met)}" if least or most else ""
    say(f"  {what:<52}{value:>10,.{2 if value < 100 else 0}f} {unit:<6}{judged}".rstrip())
    return is_met


def report(keys: int, few: Found, many: Found) -> bool:
    column = int(keys >= HUGE_KEYS)
    rows = keys * ROW_BYTES
    set_written = statistics.mean(many.set_written)
    say(f"\n{keys:,} keys; rates to those with {KEYS:,}")
    met = []
    for work in WORKS:
        least = work.goals[column] if work.goals else 0
        met.append(tell(work.title, many.rates[work] / few.rates[work], "", least))
    met += [
        tell("all keys written for the first time", many.fill_rate, "/s"),
        tell("... to disk for each", many.fill_written, "bytes", most=WRITTEN_GOALS[column]),
        tell("to disk for a pipelined SET", set_written, "bytes", most=WRITTEN_GOALS[column]),
        tell("room to that of the rows, meanwhile", many.most_room / rows, "", most=ROOM_GOAL),
        tell("... at rest", many.resting_room / rows, "", most=RESTING_ROOM_GOAL),
        tell("resident memory", many.resident_mib, "MiB"),
        tell("start after kill -9", many.start_s, "s", most=START_GOALS_S[column]),
    ]
    if many.calm is not None:
        what = "longest SET in ten minutes at half the rate"
        met.append(tell(what, many.calm["max_ms"], "ms", most=LONGEST_GOALS_MS[column]))
        tell("... which was due after", many.calm["max_at_s"], "s")
        tell("... the disk's longest sync meanwhile", many.calm["longest_sync_ms"], "ms")
        tell("... which began after", many.calm["longest_sync_at_s"], "s")
        if "longest_stop_ms" in many.calm:
            tell("... the machine's longest stop", many.calm["longest_stop_ms"], "ms")
    return all(met)


def take_turns(trials: list[Trial], work: Work, rounds: int, run: Callable[[Trial], float]) -> None:
    """A machine's speed drifts by more than the two differ: so both meet it in the same minutes."""
    rates: dict[Trial, list[float]] = {trial: [] for trial in trials}
    for _ in range(rounds):
        for trial in random.sample(trials, len(trials)):
            rates[trial].append(run(trial))
    for trial in trials:
        trial.note(work, rates[trial])


def read_in_turns(trials: list[Trial], rounds: int) -> None:
    for work in GETS:
        for trial in trials:
            trial.read_files()
        take_turns(trials, work, rounds, functools.partial(Trial.rate_in_round, work=work))


def measure_rates(directory: str, options: argparse.Namespace) -> bool:
    with contextlib.ExitStack() as clusters:

        def begin(keys: int) -> Trial:
            cluster = clusters.enter_context(serving(directory, options.nodes, options.setting))
            return Trial(cluster, keys, options)

        few, many = trials = [begin(KEYS), begin(options.keys)]
        try:
            for trial in trials:
                trial.fill()
            read_in_turns(trials, READ_ROUNDS * options.rounds)
            take_turns(trials, SET_PIPELINED, options.rounds, Trial.overwrite)
            for trial in trials:
                trial.write()
        except Failed as error:
            give_up("\n".join([str(error), *(trial.cluster.log_tails() for trial in trials)]))
    return report(options.keys, few.found, many.found)
