"""kv.get, kv.set and whole invocations from the sandboxed functions of 500 projects. Their host
serves them from invoke-kv, from an earlier build of it, from Keyv on Redis or from Keyv on
PostgreSQL, always with TLS and synced writes. The earlier build is compiled on first use.
"""

import argparse
import contextlib
import json
import os
import statistics
import subprocess
from collections.abc import Iterator
from typing import Any

from common import ROOT, Credentials, give_up, say, verdict
from compare.contestants import Contestant, own_cpu_s, redis
from compare.works import OWN
from deployment import deployed
from entries.nodejs import build_tree, prepare
from entries.platform import format_ratios
from postgres import Postgres

BASELINE = "2cf15cd1"
PROJECTS = [f"project-{number}" for number in range(500)]
INVOCATION = "invocation"
READ_SHARES = {"get": 1, "80% get, 20% set": 0.8, "set": 0, INVOCATION: None}
MINIMAL, EARLIER = "invoke-kv, minimal guest", "invoke-kv, other build"
PEERS = {"redis": "Keyv on Redis", "postgres": "Keyv on PostgreSQL"}
CPU_COLUMNS = ("guest", "host", "threads", "servers", "all")
WARM_UP_COUNT = 6000  # The JIT compiler needs a number of calls, however long they take.
LEAD_IN_S = 0.1  # lets a system recover from its pause before it is measured

# The workload, the CPU time that is compared, the other system, and the highest ratio.
GOALS = [
    ("get", "guest", MINIMAL, 1.5),
    ("get", "all", EARLIER, 0.75),
    ("set", "all", EARLIER, 0.85),
    (INVOCATION, "all", EARLIER, 0.85),
]

Sample = dict[str, float]
Samples = dict[str, list[Sample]]  # by system, with one sample for each round


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--rounds", type=int, default=11, help="number of rounds (default: 11)")
    parser.add_argument("--seconds", type=float, default=1, help="of each turn (default: 1)")
    parser.add_argument("--calls", type=int, default=64, help="in flight (default: 64)")
    parser.add_argument(
        "--peers", nargs="*", choices=PEERS, default=list(PEERS), help="the stores behind Keyv"
    )
    parser.add_argument(
        "--against",
        metavar="BUILD",
        default=BASELINE,
        help=f"a built checkout or a commit (default: {BASELINE}, which the goals refer to)",
    )


class System:
    """A running host and guest, and the servers that they use."""

    def __init__(self, host: subprocess.Popen[str], servers: Contestant) -> None:
        self.host = host
        self.servers = servers
        self.guest_pid = self._read()

    def run(self, work: str, seconds: float) -> Sample:
        """CPU times are in microseconds per call or invocation."""
        before = self._cpu_s()
        request = {"ms": seconds * 1000, "readShare": READ_SHARES[work]}
        print(json.dumps(request), file=self.host.stdin, flush=True)
        sample: Sample = self._read()
        for column, after in self._cpu_s().items():
            sample[column] = (after - before[column]) * 1e6 / sample["count"]
        return sample

    def _read(self) -> Any:
        assert self.host.stdout is not None
        return json.loads(self.host.stdout.readline() or give_up("a host or its guest has failed"))

    def _cpu_s(self) -> Sample:
        with open(f"/proc/{self.host.pid}/schedstat", encoding="ascii") as file:
            main_thread = int(file.read().split()[0]) / 1e9
        times = {
            "guest": own_cpu_s(self.guest_pid),
            "host": main_thread,
            "threads": own_cpu_s(self.host.pid) - main_thread,
            "servers": self.servers.cpu_s(),
        }
        return {**times, "all": sum(times.values())}


@contextlib.contextmanager
def hosted(path: str, settings: dict[str, Any]) -> Iterator[System]:
    with open(path, "w", encoding="ascii") as file:
        json.dump(settings, file)
    command = ["node", f"{ROOT}/bench/nodejs/functions-host.cjs", path]
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as host:
        try:
            yield System(host, Contestant("servers", settings["pids"]))
        finally:
            host.terminate()  # The guest exits when its input is closed.


@contextlib.contextmanager
def invoke_kv(directory: str, tree: str) -> Iterator[dict[str, Any]]:
    with deployed(directory, tree=tree) as deployment:
        secret = deployment.cluster[1].call("CREDENTIAL", "CREATE", "platform", "PLATFORM")
        yield {**deployment.settings(PROJECTS), "store": "invoke-kv", "secret": secret.decode()}


@contextlib.contextmanager
def peer(directory: str, store: str) -> Iterator[dict[str, Any]]:
    credentials = Credentials(f"{directory}-certs")
    with contextlib.ExitStack() as stack:
        if store == "redis":
            server = stack.enter_context(redis(directory, credentials))
            url = f"rediss://:{credentials.password}@127.0.0.1:{server.arguments(False)[-1]}"
            pids = server.pids
        else:
            postgres = Postgres(directory)
            stack.callback(postgres.processes.stop)
            postgres.start(credentials)
            url = f"postgresql://postgres@127.0.0.1:{postgres.port}"
            pids = [process.pid for process in postgres.processes.running]
        yield {
            "store": store,
            "url": url,
            "pids": pids,
            "ca": credentials.ca,
            "projects": [{"name": name} for name in PROJECTS],
            "isMinimal": True,
        }


@contextlib.contextmanager
def systems(directory: str, options: argparse.Namespace) -> Iterator[dict[str, System]]:
    os.chmod(directory, 0o755)  # PostgreSQL runs as another user
    earlier = build_tree(options.against)
    with contextlib.ExitStack() as stack:
        settings = {EARLIER: stack.enter_context(invoke_kv(f"{directory}/other", earlier))}
        settings[OWN] = stack.enter_context(invoke_kv(f"{directory}/own", ROOT))
        settings[MINIMAL] = {**settings[OWN], "isMinimal": True}
        for store in dict.fromkeys(options.peers):
            settings[PEERS[store]] = stack.enter_context(peer(f"{directory}/{store}", store))
        yield {
            name: stack.enter_context(
                hosted(f"{directory}/{name}.json", {**each, "calls": options.calls})
            )
            for name, each in settings.items()
        }


def take_turns(started: dict[str, System], work: str, options: argparse.Namespace) -> Samples:
    # The minimal guest has no sessions, so it cannot run an invocation with serveKv().
    names = [name for name in started if (name, work) != (MINIMAL, INVOCATION)]
    samples: Samples = {name: [] for name in names}
    for name in names:
        count = 0.0
        while count < WARM_UP_COUNT:
            count += started[name].run(work, 1)["count"]
    for number in range(options.rounds):
        for name in reversed(names) if number % 2 else names:
            started[name].run(work, LEAD_IN_S)
            samples[name].append(started[name].run(work, options.seconds))
    return samples


def ratios(samples: Samples, other: str, field: str) -> list[float]:
    return [own[field] / theirs[field] for own, theirs in zip(samples[OWN], samples[other])]


def report(work: str, samples: Samples) -> None:
    columns = "".join(f"{column:>9}" for column in CPU_COLUMNS)
    say(f"\n{work:28}{'per second':>10}{'p50 ms':>8}{'p99 ms':>8}  CPU us:{columns}")
    for name, rounds in samples.items():
        rate, p50, p99, *cpu = (
            statistics.median(sample[field] for sample in rounds)
            for field in ("rate", "p50_ms", "p99_ms", *CPU_COLUMNS)
        )
        times = "".join(f"{us:9.1f}" for us in cpu)
        say(f"  {name:26}{rate:10,.0f}{p50:8.2f}{p99:8.2f}{'':9}{times}")
    for other in samples:
        if other != OWN:
            rate_text, p50_text, cpu_text = (
                format_ratios(ratios(samples, other, field)) for field in ("rate", "p50_ms", "all")
            )
            say(f"  {OWN} / {other}: throughput {rate_text}, p50 {p50_text}, CPU {cpu_text}")


def judge(samples: Samples, work: str, column: str, other: str, goal: float) -> bool:
    found = ratios(samples, other, column)
    is_met = statistics.median(found) <= goal
    text = f"CPU per {work} ({column}), relative to {other}"
    say(f"{text:64}{format_ratios(found)}, goal {goal:.2f}: {verdict(is_met)}")
    return is_met


def measure(directory: str, options: argparse.Namespace) -> bool:
    if options.rounds < 1 or options.calls < 1 or not 0.1 <= options.seconds <= 20:
        give_up("--rounds and --calls must be at least 1, and --seconds from 0.1 to 20")
    prepare("client/nodejs", "bench/nodejs")
    samples = {}
    with systems(directory, options) as started:
        for work in READ_SHARES:
            samples[work] = take_turns(started, work, options)
            report(work, samples[work])
    say("")
    goals = [goal for goal in GOALS if goal[2] != EARLIER or options.against == BASELINE]
    return all([judge(samples[goal[0]], *goal) for goal in goals])
