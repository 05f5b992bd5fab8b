"""The largest values: what they cost leaders, and how fast they are.

Four clients write values of 16 MiB through three nodes with default election timeouts, each client
to a project of its own. Beside the rate stand the elections and errors meanwhile, and what the disk
does when a file of as many bytes is written and synced, right before and after. The nodes share the
disk, and each writes a value more than once: the copies are what the kernel counted for them per
byte acknowledged.

The goal: no election, no error, and a median rate of at least half of the disk's divided by the
copies.
"""

import argparse
import os
import statistics
import threading
import time
from dataclasses import dataclass, field

from common import (
    SHARDS,
    Cluster,
    give_up,
    processor_seconds,
    project_in,
    resp,
    say,
    serving,
    wait_until,
    written_bytes,
)

MIB = 1 << 20
KEYS = 4  # of each client, written in turns


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--size", type=float, default=16, help="of a value, in MiB")
    parser.add_argument("--clients", type=int, default=4)
    parser.add_argument("--seconds", type=int, default=20)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--one-project", action="store_true", help="all clients write to one shard")


def disk_rate(directory: str, size: int, count: int = 16) -> float:
    """MiB/s of writes of this size into an existing file, each synced."""
    path = os.path.join(directory, "disk-probe")
    block = os.urandom(size)
    file = os.open(path, os.O_WRONLY | os.O_CREAT, 0o600)
    try:
        os.posix_fallocate(file, 0, 4 * size)
        for number in range(4):
            os.pwrite(file, block, number * size)
        os.fsync(file)
        started = time.monotonic()
        for number in range(count):
            os.pwrite(file, block, number % 4 * size)
            os.fdatasync(file)
        return count * size / MIB / (time.monotonic() - started)
    finally:
        os.close(file)
        os.unlink(path)


@dataclass
class Written:
    times: list[float] = field(default_factory=list)
    errors: list[str] = field(default_factory=list)


def write(port: int, project: str, size: int, name: str, until: float, written: Written) -> None:
    """One value after the other. No two are alike: equal pages would not be written."""
    stock = os.urandom(size + MIB)
    number = 0
    with resp.Client(port, project, timeout_s=60) as client:
        while time.monotonic() < until:
            number += 1
            value = stock[number * 4099 % MIB :][:size]
            started = time.monotonic()
            try:
                client.call("SET", f"{name}-{number % KEYS}", value)
                written.times.append(time.monotonic() - started)
            except resp.ReplyError as error:
                written.errors.append(str(error))
            except OSError as error:
                written.errors.append(f"{type(error).__name__} {error}")
                return


def terms(cluster: Cluster) -> int:
    return sum(fields["term"] for fields in cluster[1].shards().values())


def wait_balanced(cluster: Cluster) -> None:
    """Handing leaderships to their preferred nodes begins new terms, too."""

    def is_balanced() -> bool:
        shards = cluster[1].shards().items()
        return all(fields["leader"] == shard % 3 + 1 for shard, fields in shards)

    wait_until(is_balanced, "the leaders to be spread", 60)


def measure_round(
    cluster: Cluster, options: argparse.Namespace, projects: list[str]
) -> tuple[float, float, int, int]:
    """(MiB/s, copies, elections, errors)."""
    size, written = int(options.size * MIB), Written()
    pids = [node.process.pid for node in cluster.nodes]
    term, disk, busy = terms(cluster), sum(written_bytes(cluster)), processor_seconds(pids)
    started = time.monotonic()
    clients = [
        threading.Thread(
            target=write,
            args=(cluster[n % 3 + 1].port, project, size, f"client-{n}", started + options.seconds)
            + (written,),
        )
        for n, project in enumerate(projects)
    ]
    for client in clients:
        client.start()
    for client in clients:
        client.join()
    rate = len(written.times) * options.size / (time.monotonic() - started)
    cluster.wait_caught_up()
    if not written.times:
        give_up(f"no write was acknowledged: {written.errors[:3]}")
    acknowledged = len(written.times) * size
    copies = (sum(written_bytes(cluster)) - disk) / acknowledged
    busy = (processor_seconds(pids) - busy) * 1024 * MIB / acknowledged
    elections = terms(cluster) - term
    say(
        f"  {rate:6.1f} MiB/s, {copies:4.1f} copies, {busy:5.1f} processor seconds per GiB, "
        f"longest call {max(written.times):.1f} s, terms +{elections}, "
        f"errors {len(written.errors)} {sorted({error.split()[0] for error in written.errors})}"
    )
    return rate, copies, elections, len(written.errors)


def measure(directory: str, options: argparse.Namespace) -> bool:
    shards = [0 if options.one_project else n % SHARDS for n in range(options.clients)]
    projects = [project_in(shard) for shard in shards]
    size = int(options.size * MIB)
    with serving(directory) as cluster:
        wait_balanced(cluster)
        disk, results = [disk_rate(directory, size)], []
        for _ in range(options.rounds):
            results.append(measure_round(cluster, options, projects))
            disk.append(disk_rate(directory, size))
    rates, copies, elections, errors = zip(*results)
    rate, copy, disk_rates = (float(statistics.median(each)) for each in (rates, copies, disk))
    goal = disk_rates / copy / 2
    say(
        f"{rate:.1f} MiB/s, the goal is {goal:.1f}: half of the disk's {disk_rates:.0f} MiB/s "
        f"by {copy:.1f} copies; {sum(elections)} elections, {sum(errors)} errors"
    )
    return rate >= goal and sum(elections) == 0 and sum(errors) == 0
