"""A platform's load: many projects, each with one write in flight through an arbitrary node."""

import concurrent.futures
import random
import threading

from harness.case import ClusterTest, big, sanitizer
from harness.cluster import Options
from harness.resp import ReplyError
from harness.wait import wait_for
from test_splits import ask_for_split


class Counter:
    """Increments one key. A write without a definite outcome may be applied once, at any time."""

    def __init__(self, project):
        self.project = project
        self.acknowledged = self.uncertain = self.value = 0

    def observe(self, value, at_least):
        assert at_least <= value <= self.acknowledged + self.uncertain, (value, vars(self))
        self.value = value

    def increment(self, client):
        try:
            value = client.call("INCR", "counter")
        except (OSError, ReplyError) as error:
            self.uncertain += isinstance(error, OSError) or error.code == "UNCERTAIN"
            raise
        self.acknowledged += 1
        self.observe(value, self.value + 1)

    def read(self, client):
        self.observe(int(client.call("GET", "counter") or 0), self.value)

    def run(self, nodes, stopping):
        while not stopping.is_set():
            try:
                with random.choice(nodes).client(self.project) as client:
                    self.read(client)
                    for _ in range(20):
                        self.increment(client)
            except ReplyError as error:
                assert error.code in ("UNCERTAIN", "NOLEADER", "BUSY"), error
            except OSError:
                stopping.wait(0.01)


class ManyProjectsTest(ClusterTest):
    def _run(self, n_kills):
        cluster = self.start_cluster(shards=8)
        cluster.wait_newest_level()
        counters = [Counter(f"project-{i}") for i in range(50)]
        stopping = threading.Event()
        pool = self.enterContext(concurrent.futures.ThreadPoolExecutor(len(counters)))
        self.addCleanup(stopping.set)
        running = [pool.submit(counter.run, cluster.nodes, stopping) for counter in counters]

        def wait_for_progress():
            goals = [counter.acknowledged + 40 for counter in counters]
            wait_for(
                lambda: all(
                    run.done() or counter.acknowledged >= goal
                    for run, counter, goal in zip(running, counters, goals)
                ),
                "writes to every project",
                60 * Options.slowdown(),
            )

        for number in range(n_kills):
            if number % 4 == 0:
                ask_for_split(cluster[1], "SPLIT", number // 4)
            wait_for_progress()
            node = random.choice(cluster.nodes)
            node.kill()
            wait_for_progress()
            node.start()
            cluster.wait_ready()
        stopping.set()
        for run, counter in zip(running, counters):
            run.result()
            with random.choice(cluster.nodes).client(counter.project) as client:
                counter.read(client)
        self.report(f"{sum(counter.acknowledged for counter in counters):,} acknowledged writes")

    @sanitizer
    def test_no_write_is_lost_or_repeated_in_a_failover(self):
        self._run(1)

    @big
    def test_no_write_is_lost_or_repeated_in_many_failovers_and_splits(self):
        self._run(24)
