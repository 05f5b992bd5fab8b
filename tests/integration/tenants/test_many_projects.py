"""A platform's load: many projects, each with one write in flight through an arbitrary node."""

import concurrent.futures
import random
import tempfile
import threading

from harness.case import ClusterTest, big, sanitizer
from harness.cluster import Options, run_server
from harness.disk import SmallDisk
from harness.fixtures.releases import release_before
from harness.fixtures.splits import ask_for_split
from harness.resp import ReplyError
from harness.wait import wait_for
from lifecycle import operations

PROJECTS = [f"project-{i}" for i in range(50)]


class Counter:
    """Increments one key. A write without a definite outcome may be applied once, at any time."""

    def __init__(self, project, refusals):
        self.project = project
        self.allowed_errors = {"UNCERTAIN", "NOLEADER", "BUSY", *refusals}
        self.errors = set()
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
                assert error.code in self.allowed_errors, error
                self.errors.add(error.code)
            except OSError:
                self.errors.add("disconnected")
                stopping.wait(0.01)


class ManyProjectsTest(ClusterTest):
    def start_load(self, cluster, refusals=()):
        self.cluster = cluster
        self.counters = [Counter(project, refusals) for project in PROJECTS]
        self.stopping = threading.Event()
        pool = self.enterContext(concurrent.futures.ThreadPoolExecutor(len(self.counters)))
        self.addCleanup(self.stopping.set)
        nodes = list(cluster.nodes)
        self.running = [pool.submit(each.run, nodes, self.stopping) for each in self.counters]

    def wait_for_all(self, condition, what):
        wait_for(
            lambda: any(run.done() for run in self.running) or all(map(condition, self.counters)),
            what,
            60 * Options.slowdown(),
        )
        for run in self.running:
            if run.done():
                run.result()

    def wait_for_progress(self):
        goals = {counter: counter.acknowledged + 40 for counter in self.counters}
        self.wait_for_all(lambda each: each.acknowledged >= goals[each], "writes to every project")

    def finish_load(self):
        self.wait_for_progress()
        self.stopping.set()
        for run, counter in zip(self.running, self.counters):
            run.result()
            with random.choice(self.cluster.nodes).client(counter.project) as client:
                counter.read(client)
        self.report(f"{sum(each.acknowledged for each in self.counters):,} acknowledged writes")

    def run_failovers(self, n_kills):
        cluster = self.start_cluster(shards=8)
        cluster.wait_newest_level()
        self.start_load(cluster)
        node = cluster[1]
        for number in range(n_kills):
            if number % 4 == 0:
                # A restarted node refuses splits until it has replayed the feature level.
                ask_for_split(cluster.others(node)[0], "SPLIT", number // 4)
            self.wait_for_progress()
            node = random.choice(cluster.nodes)
            node.kill()
            self.wait_for_progress()
            node.start()
            cluster.wait_ready()
        self.finish_load()

    @sanitizer
    def test_no_write_is_lost_or_repeated_in_a_failover(self):
        self.run_failovers(1)

    @big
    def test_no_write_is_lost_or_repeated_in_many_failovers_and_splits(self):
        self.run_failovers(24)

    @big
    def test_a_rolling_upgrade(self):
        cluster = self.make_cluster(shards=8)
        for node in cluster.nodes:
            node.binary = release_before()
        cluster.start().wait_newest_level()
        self.start_load(cluster)
        for node in random.sample(cluster.nodes, 3):
            self.wait_for_progress()
            node.stop()
            node.binary = None
            node.start()
            operations.manage(cluster, "status", "--wait-healthy")
        operations.finalize_upgrade(cluster)
        self.finish_load()

    @big
    def test_shard_moves(self):
        cluster = self.start_cluster(4, shards=8, replicas=3)
        operations.settle(cluster)
        self.start_load(cluster)
        self.wait_for_progress()
        operations.drain(cluster, random.choice(cluster.nodes))
        self.finish_load()
        self.assertEqual(set().union(*(each.errors for each in self.counters)), set())

    @big
    def test_full_disks(self):
        if reason := SmallDisk.why_not():
            self.skipTest(reason)
        cluster = self.make_cluster(shards=8, segment_size="2MiB", min_free_disk="16MiB")
        cluster.disks.extend(SmallDisk(node.data, 128) for node in cluster.nodes)
        self.start_load(cluster.start(), refusals=["NOSPACE"])
        self.wait_for_progress()
        for disk in cluster.disks:
            disk.fill()
        self.wait_for_all(lambda each: "NOSPACE" in each.errors, "a refusal in every project")
        for disk in cluster.disks:
            disk.release()
        self.finish_load()

    @big
    def test_mass_expiry(self):
        cluster = self.start_cluster(shards=8)
        ttl_s = int(20 * Options.slowdown())
        sets = [("SET", f"session:{i}", "x" * 300, "EX", ttl_s) for i in range(4000)]
        for project in PROJECTS:
            with cluster[1].client(project) as client:
                self.assertEqual(set(client.pipeline(sets)), {"OK"})
        self.start_load(cluster)

        def count_keys():
            return sum(int(shard["keys"]) for shard in cluster[1].shards().values())

        self.wait_for_progress()
        self.assertGreater(count_keys(), 10 * len(sets), "the keys expired before the load began")
        wait_for(lambda: count_keys() == len(self.counters), "the purge", 60 * Options.slowdown())
        self.finish_load()
        self.assertEqual(set().union(*(each.errors for each in self.counters)), set())

    @big
    def test_a_backup_has_every_write_that_preceded_it(self):
        cluster = self.start_cluster(shards=8)
        self.start_load(cluster)
        self.wait_for_progress()
        before = {counter: counter.value for counter in self.counters}
        backup = f"file://{tempfile.mkdtemp(dir=cluster.directory)}"
        operations.run_cli(cluster.nodes, "backup", backup)
        self.finish_load()

        target = self.make_cluster(1, shards=4)
        status, out, err = run_server("restore", backup, "--config", target[1].config_path)
        self.assertEqual(status, 0, out + err)
        target.start()
        for counter, at_least in before.items():
            with target[1].client(counter.project) as client:
                counter.observe(int(client.call("GET", "counter")), at_least)
