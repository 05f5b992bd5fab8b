"""Lists, hashes, sets and sorted sets, with 50 connections.

    small      collections of 10 elements, compared with SET and GET and with other servers
    pipelined  pipelines of 16 on one key, compared with other servers and with --against
    large      one collection of --members, compared with one of 100
    queues     a list and a sorted set, before and after --passed elements
    stalls     DEL, expiry, RENAME and LTRIM of --members, beside a quiet project
    memory     one sorted set of --huge members on one node with max_memory = 512MiB

Kvrocks takes part if `kvrocks` is on the PATH. Rates are medians over the rounds. Bytes per
operation are what the disk wrote per node for a fixed number of requests, including their flush.
"""

import argparse
import contextlib
import json
import os
import shutil
import statistics
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from common import ROOT, Cluster, give_up, lift_quota, resp, run_parts, say, serving, verdict
from compare import contestants
from compare.contestants import Contestant
from compare.works import VALKEY
from entries.stalls import MEMORY, P99_GOAL, new_trial
from stalls import latency
from stalls.trial import PROJECT, Trial, numbers_in_batches

# The commands that each connection cycles through; bench-load --help explains the placeholders.
# Every write changes its collection, and every cycle leaves the size as it was.
WRITES = {
    "HSET": ["HSET {}h@ m# !"],
    "LPUSH, RPOP": ["LPUSH {}l@ !", "RPOP {}l@"],
    "SADD, SREM": ["SADD {}s@ m#.?", "SREM {}s@ m#.?"],
    "ZADD": ["ZADD {}z@ #.? m#"],
}
READS = {"HGET": ["HGET {}h@ m#"], "SISMEMBER": ["SISMEMBER {}s@ m#"], "ZSCORE": ["ZSCORE {}z@ m#"]}
SMALL_ROWS = {"SET": ["SET {}k@ !"], **WRITES, "GET": ["GET {}k@"], **READS}
SMALL_ROWS["HGETALL"] = ["HGETALL {}h@"]
LARGE_ROWS = {**WRITES, **READS, "ZRANK": ["ZRANK {}z@ m#"], "LINDEX": ["LINDEX {}l@ #"]}
LARGE_ROWS["ZRANGE of 10"] = ["ZRANGE {}z@ # ^"]
# These turns have a fixed number of requests, so RPOP removes exactly what LPUSH has added.
PIPELINED_ROWS = {
    "LPUSH": "LPUSH l0 !",
    "RPOP": "RPOP l0",
    "HSET": "HSET h0 m# !",
    "ZADD": "ZADD z0 #.? m#",
    "XADD": "XADD x0 * a !",
    "HGET": "HGET h0 m#",
}
PIPELINED_GOAL = 1.5
# The command that adds to a queue, the arguments for one element, and the pop.
QUEUES = {"l": ("LPUSH l0", " !", "RPOP l0"), "z": ("ZADD z0", " ! !", "ZPOPMIN z0")}
FILLS = {"h": "HSET", "l": "RPUSH", "s": "SADD", "z": "ZADD"}
PEERS: dict[str, Callable[[str], contextlib.AbstractContextManager[Contestant]]] = {
    "redis": contestants.redis,
    "valkey": contestants.valkey,
    "kvrocks": contestants.kvrocks,
}
SMALL_KEYS = 1000
BACKLOG = 10_000
MIB = 1 << 20


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--only", nargs="+", choices=PARTS, default=list(PARTS))
    parser.add_argument("--peers", nargs="*", choices=PEERS, default=list(PEERS))
    parser.add_argument("--rounds", type=int, default=11)
    parser.add_argument("--milliseconds", type=int, default=400, help="of one turn")
    parser.add_argument("--requests", type=int, default=50_000, help="for the bytes; 0 skips them")
    parser.add_argument("--pipelined", type=int, default=40_000, help="requests per pipelined turn")
    parser.add_argument("--against", metavar="DIRECTORY", help="a build directory of ef068b1d")
    parser.add_argument("--members", type=int, default=1_000_000)
    parser.add_argument("--passed", type=int, default=10_000_000)
    parser.add_argument("--huge", type=int, default=10_000_000)


def fill(port: int, kind: str, keys: Sequence[str], size: int, project: str | None = None) -> None:
    def words(i: int) -> tuple[bytes, ...]:
        member = b"m%d" % i
        if kind == "h":
            return member, b"v" * 16
        return (b"%d" % i, member) if kind == "z" else (member,)

    with resp.Client(port, project, timeout_s=120) as client:
        for some in numbers_in_batches(size, 10_000):
            elements = [word for i in some for word in words(i)]
            for reply in client.pipeline([(FILLS[kind], key, *elements) for key in keys]):
                if isinstance(reply, Exception):
                    give_up(f"{FILLS[kind]} failed: {reply}")


def port_of(server: Contestant) -> int:
    return int(server.arguments(False)[1])


def rate_of(server: Contestant, work: Sequence[str], *length: str) -> float:
    command = [f"{ROOT}/build/bench/load/bench-load", *server.arguments(False), *work, *length]
    figures = json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout)
    return float(figures["rate"])


def work_of(name: str, prefix: str, keys: int, members: int) -> list[str]:
    """Returns the options of bench-load for a row."""
    commands = [f"--command={text.format(prefix)}" for text in (SMALL_ROWS | LARGE_ROWS)[name]]
    members = members - 9 if name == "ZRANGE of 10" else members
    reads = [] if name in ("SET", *WRITES) else ["--get"]
    return [*commands, *reads, f"--keys={keys}", f"--members={members}"]


def medians(turns: list[tuple[Contestant, list[str]]], options: argparse.Namespace) -> list[float]:
    length = f"--milliseconds={options.milliseconds}"
    rounds = [[rate_of(*turn, length) for turn in turns] for _ in range(options.rounds)]
    return [statistics.median(rates) for rates in zip(*rounds)]


def written_after_flush(cluster: Cluster, statistics_path: str) -> int:
    """A shutdown flushes. The counters of a process would be too high, because Linux charges a
    whole folio of the page cache for each small write."""
    for node in cluster.nodes:
        node.stop()
    cluster.start()
    os.sync()
    with open(statistics_path, encoding="ascii") as file:
        return 512 * int(file.read().split()[6])


def report_bytes(server: contestants.InvokeKv, works: dict[str, list[str]], requests: int) -> None:
    device = os.stat(server.cluster[1].data).st_dev
    path = f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat"
    if requests == 0 or not os.path.exists(path):
        say("Bytes written are not measured: that needs --requests and data on a block device")
        return
    total = written_after_flush(server.cluster, path)
    for name, work in works.items():
        rate_of(server, work, f"--requests={requests}")
        before, total = total, written_after_flush(server.cluster, path)
        written = (total - before) / len(server.cluster.nodes)
        say(f"{name:<13}{written / requests:>10,.0f} bytes written per operation")


def start_peers(stack: contextlib.ExitStack, directory: str, names: list[str]) -> list[Contestant]:
    available = [name for name in names if name != "kvrocks" or shutil.which(name)]
    return [stack.enter_context(PEERS[name](f"{directory}/{name}")) for name in available]


def measure_small(directory: str, options: argparse.Namespace) -> Iterator[bool]:
    works = {name: work_of(name, "", SMALL_KEYS, 10) for name in SMALL_ROWS}
    with contextlib.ExitStack() as stack:
        ours = stack.enter_context(contestants.invoke_kv("invoke-kv", f"{directory}/ours"))
        servers = [ours, *start_peers(stack, directory, options.peers)]
        for server in servers:
            with resp.Client(port_of(server)) as client:
                client.pipeline([("SET", f"k{i}", "v" * 16) for i in range(SMALL_KEYS)])
            for kind in FILLS:
                fill(port_of(server), kind, [f"{kind}{i}" for i in range(SMALL_KEYS)], 10)
        rates = iter(medians([(each, works[name]) for name in works for each in servers], options))
        rows = {name: {each.name: next(rates) for each in servers} for name in works}
        say("Requests per second of: " + "; ".join(each.name for each in servers))
        for name, row in rows.items():
            base = "GET" if "--get" in works[name] else "SET"
            goals = [(base, rows[base][ours.name], 0.8)] if name != base else []
            goals += [("Valkey", row[VALKEY], 1.5)] if name in WRITES and VALKEY in row else []
            line = f"{name:<13}" + "".join(f"{rate:>10,.0f}" for rate in row.values())
            for what, other, goal in goals:
                ratio = row[ours.name] / other
                line += f"   {ratio:.2f} of {what} (goal {goal}): {verdict(ratio >= goal)}"
                yield ratio >= goal
            say(line)
        report_bytes(ours, {name: works[name] for name in ("SET", *WRITES)}, options.requests)


def pipelined_rate(server: Contestant, name: str, requests: int) -> float:
    work = [f"--command={PIPELINED_ROWS[name]}", f"--members={BACKLOG}", "--pipeline=16"]
    return rate_of(server, work + (["--get"] if name in READS else []), f"--requests={requests}")


def measure_pipelined(directory: str, options: argparse.Namespace) -> Iterator[bool]:
    with contextlib.ExitStack() as stack:
        ours = stack.enter_context(contestants.invoke_kv("invoke-kv", f"{directory}/ours"))
        servers = [ours, *start_peers(stack, directory, options.peers)]
        if options.against:
            binary = os.path.abspath(f"{options.against}/node/invoke-kvd")
            other = contestants.invoke_kv("the other build", f"{directory}/other", binary)
            servers.append(stack.enter_context(other))
        for server in servers:
            for kind in "hlz":
                fill(port_of(server), kind, [f"{kind}0"], BACKLOG)
        samples: dict[str, list[list[float]]] = {name: [] for name in PIPELINED_ROWS}
        for _ in range(options.rounds):
            for name, rounds in samples.items():
                rounds.append([pipelined_rate(each, name, options.pipelined) for each in servers])
    names = "; ".join(each.name for each in servers)
    say(f"Requests per second, and invoke-kv's ratio to them, of: {names}")
    for name, rounds in samples.items():
        rate, *others = (statistics.median(rates) for rates in zip(*rounds))
        line = f"{name:<13}{rate:>10,.0f}"
        line += "".join(f"{each:>12,.0f} ({rate / each:.2f})" for each in others)
        if options.against:
            is_met = rate >= PIPELINED_GOAL * others[-1]
            line += f"   goal {PIPELINED_GOAL}: {verdict(is_met)}"
            yield is_met
        say(line)


def measure_large(directory: str, options: argparse.Namespace) -> Iterator[bool]:
    sizes = {"few:": 100, "many:": options.members}
    with contestants.invoke_kv("invoke-kv", directory) as ours:
        for prefix, size in sizes.items():
            for kind in FILLS:
                fill(port_of(ours), kind, [f"{prefix}{kind}0"], size)
        say(f"Requests per second with 100 and {options.members:,} members")
        for name in LARGE_ROWS:
            few, many = medians([(ours, work_of(name, p, 1, n)) for p, n in sizes.items()], options)
            goal = 0.35 if name in WRITES else 0.6
            outcome = f"{many / few:.2f} (goal {goal}): {verdict(many / few >= goal)}"
            say(f"{name:<13}{few:>10,.0f}{many:>10,.0f}   {outcome}")
            yield many / few >= goal
        works = {name: work_of(name, "many:", 1, options.members) for name in WRITES}
        report_bytes(ours, works, options.requests)


def pass_through(server: Contestant, kind: str, elements: int) -> None:
    push, element, pop = QUEUES[kind]
    work = [f"--command={push}{element * 100}", f"--command={pop} 100", "--pipeline=2"]
    rate_of(server, work, f"--requests={2 * max(1, elements // 100)}")


def measure_queues(directory: str, options: argparse.Namespace) -> Iterator[bool]:
    works = [[f"--command={push}{one}", f"--command={pop}"] for push, one, pop in QUEUES.values()]
    with contestants.invoke_kv("invoke-kv", directory) as ours:
        trial = Trial(ours.cluster, 0, directory)
        for kind in QUEUES:
            fill(port_of(ours), kind, [f"{kind}0"], BACKLOG)
        rates, sizes = [], []
        for elements in (BACKLOG, options.passed):
            for kind in QUEUES:
                pass_through(ours, kind, elements)
            rates.append(medians([(ours, work) for work in works], options))
            trial.settle()
            sizes.append(sum(trial.files().values()) / MIB)
    say(f"Before and after {options.passed:,} elements, with a backlog of {BACKLOG:,}")
    for name, before, after in zip(("list", "sorted set"), *rates):
        outcome = f"{after / before:.2f} (goal 0.9): {verdict(after >= 0.9 * before)}"
        say(f"{name:<13}{before:>10,.0f}{after:>10,.0f}   {outcome}")
        yield after >= 0.9 * before
    is_met = sizes[1] <= sizes[0] + 1
    say(f"{'MiB on disk':<13}{sizes[0]:>10.1f}{sizes[1]:>10.1f}   within 1 MiB: {verdict(is_met)}")
    yield is_met


def measure_stalls(_directory: str, options: argparse.Namespace) -> Iterator[bool]:
    commands = (("RENAME", "z", "y"), ("DEL", "y"), ("PEXPIRE", "h", "1"), ("LTRIM", "l", "0", "0"))
    with new_trial("collections", MEMORY, max(1000, options.members // 5), 3, None) as trial:
        goal_ms = P99_GOAL * latency.plain_sets(trial).latency.p99_ms
        for kind in "zhl":
            fill(trial.cluster[1].port, kind, [kind], options.members, PROJECT)
        trial.flush()
        say(f"A quiet project's latency; the goal is a p99 of {goal_ms:.2f} ms")
        for command in commands:
            seen = latency.observe(trial, 1, partial(trial.call, *command)).latency
            is_met = seen.errors == 0 and seen.p99_ms <= goal_ms
            figures = f"p99 {seen.p99_ms:.2f} ms, max {seen.max_ms:.1f} ms, {seen.errors} errors"
            say(f"{command[0]:<13}{figures}: {verdict(is_met)}")
            yield is_met


def measure_memory(directory: str, options: argparse.Namespace) -> Iterator[bool]:
    def use(ours: Contestant) -> list[float]:
        fill(port_of(ours), "z", ["z0"], options.huge)
        works = [work_of(name, "", 1, options.huge) for name in ("ZADD", "ZRANK")]
        return medians([(ours, work) for work in works], options)

    settings = ["shards = 1", "max_memory = 512MiB"]
    with serving(directory, 1, settings) as cluster, ThreadPoolExecutor() as pool:
        lift_quota(cluster)
        running = pool.submit(use, contestants.InvokeKv("invoke-kv", cluster))
        peak_mib = 0.0
        while not running.done():
            peak_mib = max(peak_mib, cluster[1].rss_mib())
            time.sleep(0.1)
        writes, reads = running.result()
        is_met = peak_mib <= 512 and cluster[1].call("ZCARD", "z0") == options.huge
    say(f"{options.huge:,} members: ZADD {writes:,.0f}/s, ZRANK {reads:,.0f}/s")
    say(f"Peak anonymous memory of {peak_mib:.0f} MiB: {verdict(is_met)}")
    yield is_met


PARTS = {
    "small": measure_small,
    "pipelined": measure_pipelined,
    "large": measure_large,
    "queues": measure_queues,
    "stalls": measure_stalls,
    "memory": measure_memory,
}


def measure(directory: str, options: argparse.Namespace) -> bool:
    return run_parts(PARTS, directory, options)
