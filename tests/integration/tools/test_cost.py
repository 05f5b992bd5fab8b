"""One request costs no more system calls and instructions than cost.json allows. The nodes' clocks
are stopped meanwhile, so no periodic work is counted, however long the requests take."""

import json
import os
import subprocess

from harness.case import ClusterTest, big, quick
from harness.cli import program
from harness.cluster import Options
from harness.cost import Instructions, StoppedClock, SystemCalls, wait_until_asleep
from harness.fixtures.client_programs import BENCH_LOAD
from harness.resp import ReplyError

BOUNDS = os.path.join(os.path.dirname(os.path.abspath(__file__)), "cost.json")

# Compilers and libraries differ, and the replies of two followers may or may not arrive together.
MARGIN = 1.15

KEYS = 16
SETS = [("SET", f"key:{number}", "x" * 100) for number in range(KEYS)]
GETS = [("GET", f"key:{number}") for number in range(KEYS)]

# The commands that are sent at once, and the number of requests that they count as.
WORKS = {
    "SET": (SETS[:1], 1),
    "SET, 16 at once": (SETS, KEYS),
    "GET": (GETS[:1], 1),
    "GET, 16 at once": (GETS, KEYS),
    "transaction": ([("MULTI",), SETS[0], ("INCR", "counter"), GETS[0], ("EXEC",)], 1),
}
REPETITIONS = 100

CALM = {"shards": 1, "heartbeat_ms": 500, "election_ms": 4000, "core_dumps": "yes"}
CALM["segment_size"] = "64MiB"  # the default: to begin a segment has a cost of its own


class CostTest(ClusterTest):
    def _start(self, cluster):
        """Node 1 is the preferred leader of the only shard, or the only node."""
        clock = StoppedClock(cluster)
        cluster.start(120).wait_newest_level()
        cluster[1].call("SET", "first", 1)
        cluster.wait_caught_up()
        clock.stop()
        self.assertIs(cluster.leader_of(), cluster[1])
        return cluster

    def _measure(self, cluster, counter, names=tuple(WORKS)):
        """Returns the cost of one request of each kind."""
        client = self.enterContext(cluster[1].client(timeout_s=120))
        client.pipeline(SETS)

        def send(commands, times):
            for _ in range(times):
                replies = client.pipeline(commands)
                self.assertFalse([each for each in replies if isinstance(each, ReplyError)])
                wait_until_asleep(cluster)

        def cost_of(commands, requests):
            send(commands, 20)  # The first requests allocate buffers.
            return counter.during(lambda: send(commands, REPETITIONS)) / REPETITIONS / requests

        return {name: cost_of(*WORKS[name]) for name in names}

    def _count_instructions(self, nodes, shards=1):
        cluster = self.make_cluster(nodes, **{**CALM, "shards": shards})
        counter = Instructions(cluster[1], Options.binary)
        return self._start(cluster), counter

    def _judge(self, what, cluster, counter):
        with open(BOUNDS, encoding="ascii") as file:
            bounds = json.load(file)[what]
        costs = self._measure(cluster, counter)
        for name, cost in costs.items():
            self.report(f"{what} for a {name}: {cost:,.1f}, {cost / bounds[name]:.2f} of the bound")
        over = [name for name, cost in costs.items() if cost > bounds[name] * MARGIN]
        found = json.dumps({name: float(f"{cost:.3g}") for name, cost in costs.items()})
        if over:
            self.fail(
                f"more {what} than before for a {' and a '.join(over)}. "
                f'If that is worth it, tests/integration/tools/cost.json gets "{what}": {found}'
            )

    @quick
    def test_system_calls(self):
        """Of all three nodes together."""
        cluster = self._start(self.make_cluster(**CALM))
        self._judge("system calls", cluster, SystemCalls(cluster))

    @big
    def test_system_calls_with_many_projects(self):
        """Counts all three nodes under the load of `bench/run platform`. The count depends on the
        size of the batches, and therefore on how the nodes and the clients are scheduled.
        The scenarios of group_commit.c check the batches on simulated time."""
        requests = 10000
        cluster = self.start_cluster(**{**CALM, "shards": 8})
        cluster.wait_settled()
        logins = os.path.join(cluster.directory, "logins")
        with open(logins, "w", encoding="ascii") as file:
            file.writelines(f"project-{number} -\n" for number in range(50))
        command = [program(BENCH_LOAD), "--logins", logins]
        command += [f"--port={n.port}" for n in cluster.nodes]
        command += "--own-keys --keys 20 --value 300 --ttl 3600".split()

        def load(*options):
            subprocess.run([*command, *options], check=True, stdout=subprocess.DEVNULL, timeout=120)

        def cost_of(options):
            count = SystemCalls(cluster).during(lambda: load(f"--requests={requests}", *options))
            return count / requests

        with open(BOUNDS, encoding="ascii") as file:
            bounds = json.load(file)["system calls with 50 projects"]
        load("--fill")
        for name, options in {"GET": ["--get"], "80% GET": ["--reads=80"], "SET": []}.items():
            cost = cost_of(options)
            self.report(f"system calls per request, {name}: {cost:.2f}")
            self.assertLessEqual(cost, bounds[name] * MARGIN, name)

    @quick
    def test_instructions(self):
        """Of the leader alone: to start inside valgrind takes a node long."""
        self._judge("instructions", *self._count_instructions(3))

    def test_a_single_node(self):
        """These counts vary the least, so use them to compare two servers."""
        self._judge("instructions of a single node", *self._count_instructions(1))

    def test_idle_shards_add_nothing_to_a_request(self):
        """With the defaults of memory, too."""
        few, many = (
            self._measure(*self._count_instructions(1, n), ["GET"])["GET"] for n in (1, 64)
        )
        self.report(f"instructions for a GET: {few:,.0f} with 1 shard, {many:,.0f} with 64")
        self.assertLess(many, few * 1.5)
