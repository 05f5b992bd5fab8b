"""What one operation costs in system calls and instructions: no more than cost.json says. Both hang
little on how busy the machine is, as time does: on an idle one the followers' answers to a GET
often arrive together, which saves a third of its system calls."""

import json
import os
import subprocess
import time

from harness.case import ClusterTest, alone, quick
from harness.cli import program
from harness.cluster import Options
from harness.cost import Instructions, SystemCalls
from harness.wait import wait_for
from test_bench_load import PROGRAM as BENCH_LOAD

BOUNDS = os.path.join(os.path.dirname(os.path.abspath(__file__)), "cost.json")

# Threads meet in different ways: two runs of the same build differ by up to a twentieth.
MARGIN = 1.15

KEYS = 16
SETS = [("SET", f"key:{number}", "x" * 100) for number in range(KEYS)]
GETS = [("GET", f"key:{number}") for number in range(KEYS)]

# Name: (commands that are sent at once, how often)
WORKS = {
    "SET": (SETS[:1], 150),
    "SET, 16 at once": (SETS, 40),
    "GET": (GETS[:1], 150),
    "GET, 16 at once": (GETS, 40),
}

# What goes on beside the operations is subtracted, and had better be little.
CALM = {"shards": 1, "heartbeat_ms": 500, "election_ms": 4000, "core_dumps": "yes"}
CALM["segment_size"] = "64MiB"  # the default: to begin a segment has a cost of its own


class CostTest(ClusterTest):
    def _measure(self, cluster, counter, bounds):
        """What one operation takes, by name of the work. A busy machine only adds to it, so what is
        above its bound is measured again."""
        with cluster.leader_of().client() as client:
            client.pipeline(SETS)
            costs = {}
            for name, work in WORKS.items():
                costs[name] = self._of_one(client, counter, *work)
                for _ in range(6):
                    if costs[name] > bounds[name] * MARGIN:
                        costs[name] = min(costs[name], self._of_one(client, counter, *work))
            return costs

    @staticmethod
    def _of_one(client, counter, commands, times):
        """A node that works also looks after itself, every few milliseconds, and a busy machine
        makes the work last longer. The same work with pauses tells how much that is."""

        def work(pause_s):
            for _ in range(times):
                client.pipeline(commands)
                time.sleep(pause_s)

        count, seconds = counter.during(lambda: work(0))
        with_pauses, longer = counter.during(lambda: work(0.5 / times + seconds / times))
        beside = max(0, with_pauses - count) / (longer - seconds)
        return (count - beside * seconds) / times / len(commands)

    def _judge(self, what, cluster, counter):
        with open(BOUNDS, encoding="ascii") as file:
            bounds = json.load(file)[what]
        costs = self._measure(cluster, counter, bounds)
        for name, cost in costs.items():
            self.report(f"{what} for a {name}: {cost:,.1f}, {cost / bounds[name]:.2f} of the bound")
        over = [name for name, cost in costs.items() if cost > bounds[name] * MARGIN]
        found = json.dumps({name: float(f"{cost:.3g}") for name, cost in costs.items()})
        if over:
            self.fail(
                f"more {what} than before for a {' and a '.join(over)}. "
                f'If that is worth it, tests/integration/cost.json gets "{what}": {found}'
            )

    @quick
    def test_system_calls(self):
        """Of all three nodes together."""
        cluster = self.start_cluster(**CALM)
        self._judge("system calls", cluster, SystemCalls(cluster))

    @alone
    def test_system_calls_with_many_projects(self):
        """Counts all three nodes under the load of `bench/run platform`. The count depends on the
        size of the batches, and therefore on how the nodes and the clients are scheduled."""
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
            count, _ = SystemCalls(cluster).during(lambda: load(f"--requests={requests}", *options))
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
        cluster = self.make_cluster(**CALM)
        counter = Instructions(cluster[1], Options.binary)
        cluster.start(120)

        def leads():
            leader = cluster.leader_of()
            if leader is not cluster[1]:  # refused while node 1 is behind
                leader.call("CLUSTER", "TRANSFER", "0", "1")
            return leader is cluster[1]

        wait_for(leads, "node 1 to lead")
        self._judge("instructions", cluster, counter)

    def test_idle_shards_add_nothing_to_a_request(self):
        """With the defaults of memory, too."""
        clusters = {n: self.make_cluster(1, **{**CALM, "shards": n}) for n in (1, 64)}
        counters = {n: Instructions(clusters[n][1], Options.binary) for n in clusters}

        def cost_of_get(shards):
            with clusters[shards].leader_of().client() as client:
                client.pipeline(SETS)
                return self._of_one(client, counters[shards], *WORKS["GET"])

        for cluster in clusters.values():
            cluster.start(120)
        few = sorted(cost_of_get(1) for _ in range(3))[1]
        many = cost_of_get(64)
        for _ in range(6):
            if many > few * 1.5:
                many = min(many, cost_of_get(64))
        self.report(f"instructions for a GET: {few:,.0f} with 1 shard, {many:,.0f} with 64")
        self.assertLess(many, few * 1.5)
