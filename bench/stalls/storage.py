"""Workloads whose use of disk space, descriptors or backup traffic is measured on one node."""

import os
import random
import shlex
import shutil
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from common import ROOT, Options, give_up, resp
from stalls.trial import Trial, key, numbers_in_batches

CLI = os.path.join(ROOT, "build/client/cli/invoke-kv")
MIB = 1 << 20
MANY_SHARDS = 64
DESCRIPTORS = 2048


@dataclass(frozen=True)
class Usage:
    value: float
    unit: str
    limit: float


def put(trial: Trial, numbers: range | list[int], size: int) -> None:
    value = os.urandom(size)
    trial.send((("SET", f"{key(i)}:large", value) for i in numbers), max(1, MIB // size))


def renew(trial: Trial, count: int, size: int, command: str, *options: str | int) -> Usage:
    numbers = range(0, trial.keys, trial.keys // count)
    trial.load()
    put(trial, numbers, size)
    trial.settle()
    before = trial.files()
    trial.send(((command, f"{key(i)}:large", *options) for i in numbers), 50)
    trial.settle()
    written = sum(length for path, length in trial.files().items() if path not in before)
    return Usage(written / len(numbers), "bytes of new files per command", size / 10)


def overwrite(trial: Trial) -> Usage:
    count, size = trial.keys // 10, 6000
    choose = random.Random(1)
    put(trial, range(count), size)
    trial.flush()
    peak = 0
    for some in numbers_in_batches(5 * count, 500):
        put(trial, choose.choices(range(count), k=len(some)), size)
        peak = max(peak, sum(trial.files().values()))
    # A flush adds its files before compaction can release those that they replace.
    allowance = 64 * MIB / (count * size)
    return Usage(peak / (count * size), "times the data at the peak", 2 + allowance)


def full_disk(trial: Trial) -> Usage:
    def can_write() -> bool:
        return not isinstance(trial.client.pipeline([("SET", "probe", 1)])[0], Exception)

    count, limit_s = max(1700, trial.keys // 100), 60
    put(trial, range(count), 100_000)
    trial.settle()
    for i in range(8):  # The log releases its spare segments as the disk fills up.
        if (excess := shutil.disk_usage(trial.directory).free - 40 * MIB) > 0:
            with open(os.path.join(trial.directory, f"filler-{i}"), "wb") as file:
                os.posix_fallocate(file.fileno(), 0, excess)
        time.sleep(1)
    if can_write():
        give_up("the node accepts writes on a full disk")
    before, began = sum(trial.files().values()), time.monotonic()
    trial.send(("DEL", f"{key(i)}:large") for i in range(0, count, 2))
    while time.monotonic() - began <= limit_s:
        if sum(trial.files().values()) < 0.75 * before and can_write():
            break
        time.sleep(0.5)
    return Usage(time.monotonic() - began, "s until the space is back", limit_s)


def open_files(trial: Trial) -> Usage:
    node = trial.cluster[1]
    words = ["prlimit", f"--nofile={DESCRIPTORS}:{DESCRIPTORS}"]
    words += ["setpriv", "--bounding-set=-sys_resource"] if os.getuid() == 0 else []
    wrapper = Path(trial.directory, "limited")
    command = shlex.join([*words, node.binary or Options.binary])
    wrapper.write_text(f'#!/bin/sh\nexec {command} "$@"\n', encoding="utf-8")
    wrapper.chmod(0o755)
    node.binary = str(wrapper)
    per_shard = trial.keys // MANY_SHARDS
    for turn in range(7):
        for shard in range(MANY_SHARDS):
            trial.client.close()
            trial.client = node.client(resp.project_in_shard(shard, MANY_SHARDS), timeout_s=120)
            trial.send(("SET", key(i), 1) for i in range(per_shard if turn == 0 else 0))
            put(trial, [turn], 5000 if turn > 0 else 2 * MIB)
        trial.flush()
    n_open = len(os.listdir(f"/proc/{node.process.pid}/fd"))
    return Usage(n_open, f"descriptors for {len(trial.files())} files", DESCRIPTORS / 2)


def run(*words: str) -> None:
    result = subprocess.run(words, capture_output=True, text=True, check=False)
    if result.returncode != 0:
        give_up(f"{shlex.join(words)} failed:\n{result.stdout}{result.stderr}")


def back_up(trial: Trial) -> str:
    target = os.path.join(trial.directory, "backup")
    shutil.rmtree(target, ignore_errors=True)
    run(CLI, "--server", f"127.0.0.1:{trial.cluster[1].port}", "backup", target)
    return target


def interleaved_backup(trial: Trial) -> Usage:
    def cpu_s(flushes: int) -> float:
        trial.call("FLUSHDB")
        for turn in range(flushes):
            put(trial, range(turn, trial.keys // 10, flushes), 5000)
            trial.flush()
        trial.settle()
        before_s = trial.cpu_s()
        back_up(trial)
        return trial.cpu_s() - before_s

    sequential_s = cpu_s(1)
    return Usage(cpu_s(2) / sequential_s, "times the CPU of sequential values", 1.5)


def backup_after_restore(trial: Trial) -> Usage:
    node = trial.cluster[1]
    binary = node.binary or Options.binary
    trial.load()
    put(trial, range(trial.keys // 50), 4000)
    backup = back_up(trial)
    node.stop()
    shutil.rmtree(node.data)
    run(binary, "restore", backup, "--config", node.config_path)
    trial.settle()
    target, scratch, client, schedule = (
        Path(trial.directory, name) for name in ("target", "scratch", "client", "schedule")
    )
    target.mkdir()
    scratch.mkdir()
    client.write_text(f"server = 127.0.0.1:{node.port}\n", encoding="utf-8")
    settings = f"target = {target}\nclient = {client}\nscratch = {scratch}\n"
    schedule.write_text(settings, encoding="utf-8")
    sent = []
    for _ in range(2):
        run(CLI, "backup", "--scheduled", "--now", "--program", binary, str(schedule))
        time.sleep(1)
        sent.append(int(node.info()["total_net_output_bytes"]))
    return Usage(100 * (sent[1] - sent[0]) / sent[0], "% of the first backup sent again", 10)


WORKLOADS: dict[str, Callable[[Trial], Usage]] = {
    "expire-large": lambda trial: renew(trial, 60, MIB, "EXPIRE", 9999),
    "getex": lambda trial: renew(trial, trial.keys // 100, 20_000, "GETEX", "EX", 9999),
    "overwrite": overwrite,
    "full-disk": full_disk,
    "open-files": open_files,
    "backup-interleaved": interleaved_backup,
    "backup-restored": backup_after_restore,
}
SETTINGS = {
    "open-files": [f"shards = {MANY_SHARDS}"],
    "full-disk": ["segment_size = 32MiB", "min_free_disk = 64MiB"],
}
