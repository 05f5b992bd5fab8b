"""Collections during faults and at large sizes. COLLECTIONS_SCALE=0.01 is a quick run."""

import itertools
import os
import random
import threading
from concurrent.futures import ThreadPoolExecutor

from harness.case import big
from harness.cluster import SEED
from harness.collection_data import DATABASES, add, run
from harness.fixtures.collection_storage import MIB, Collections, shard_bytes
from harness.once import AGAIN, open_session
from harness.redis_server import Redis
from harness.resp import ConnectionLost, ReplyError, project_in_shard
from harness.wait import require, wait_for

SCALE = float(os.environ.get("COLLECTIONS_SCALE", 1))
KINDS = ("list", "hash", "set", "zset")
BATCH = 1000


def scaled(number):
    return max(1, int(number * SCALE))


def member(i):
    """Consecutive members sort far apart, so that writes are spread over all pages."""
    return f"member:{i * 2654435761 % 2**32:08x}"


def contents(client):
    """Reads the keys of a Writer, in an order that does not depend on the server."""
    reads = [("HGETALL", "hash"), ("SMEMBERS", "set"), ("ZRANGE", "zset", 0, -1, "WITHSCORES")]
    reads += [("LRANGE", "list", 0, -1), ("LRANGE", "other", 0, -1), ("XRANGE", "stream", "-", "+")]
    fields, members, *ordered = run(client, reads)
    return zip(reads, [sorted(zip(fields[::2], fields[1::2])), sorted(members), *ordered])


class Writer:
    """Applies random commands exactly once, and compares each reply with that of Redis."""

    def __init__(self, nodes, project, database, redis):
        self.nodes, self.project, self.database, self.redis = nodes, project, database, redis
        self.random = random.Random(f"{SEED} {project}")
        self.session = open_session(nodes, project, ttl_ms=600000)
        self.count = 0
        redis.call("SELECT", database)

    def command(self):
        pick = self.random
        numbers = pick.sample(range(20000), pick.choice([1, 10, 300]))
        members = [member(i).ljust(5000 if i % 200 == 0 else i % 100, ".") for i in numbers]
        if pick.random() < 0.002:
            return ("DEL", pick.choice(KINDS))
        rank = pick.randrange(300)
        value = "".join(members[:20])
        return pick.choice(
            [
                *(add(kind, kind, members, rank) for kind in KINDS),
                ("HDEL", "hash", *members),
                ("SREM", "set", *members),
                ("ZREMRANGEBYRANK", "zset", rank * 10, rank * 11),
                ("ZPOPMIN", "zset", 3),
                ("LMOVE", "list", "other", "LEFT", "RIGHT"),
                ("LTRIM", "list", -5000 - rank * 10, -2),
                ("COPY", "list", "other", "REPLACE"),
                ("XADD", "stream", "MAXLEN", 200 + rank, self.count + 1, "f", value),
            ]
        )

    def attempt(self, command):
        number = self.count + 1
        try:
            with random.choice(self.nodes).client(self.project) as client:
                client.call("SELECT", self.database)
                return [client.call("ONCE", self.session, number, "DONE", number, *command)]
        except ReplyError as error:
            assert error.code in AGAIN, (command[:2], error)
        except ConnectionLost:
            pass
        return None

    def step(self):
        command = self.command()
        (reply,) = wait_for(lambda: self.attempt(command), "a reply", 120)
        assert reply == self.redis.call(*command), (self.project, self.count, command[:2])
        self.count += 1

    def run(self, stopping):
        while not stopping.is_set():
            self.step()

    def check(self, node):
        with node.client(self.project) as client:
            run(client, [("SELECT", self.database), ("CONSISTENCY", "EVENTUAL")])
            for (read, ours), (_, theirs) in zip(contents(client), contents(self.redis)):
                for i, (our, their) in enumerate(itertools.zip_longest(ours, theirs)):
                    where = f"{node}, {self.project}, element {i} of {read}"
                    assert our == their, f"{where}: {our!r:.80} instead of {their!r:.80}"


class CollectionSoakTest(Collections):
    def start_large(self, n, **settings):
        settings.update(default_quota="8GiB", request_timeout_ms=60000)
        return self.start_cluster(n, shards=1, **settings)

    def fill(self, node, kind, count):
        with node.client(timeout_s=120) as client:
            for first in range(0, count, BATCH):
                members = [member(i) for i in range(first, min(count, first + BATCH))]
                client.call(*add(kind, kind, members, first))

    def wait_replayed(self, cluster):
        """After a restart, the commit index is known only once a linearizable read succeeds."""
        cluster.wait_ready(120)
        for shard in range(64):
            cluster[1].call("DBSIZE", project=project_in_shard(shard, 64), timeout_s=120)
        views = [node.shards() for node in cluster.nodes]
        commits = {shard: max(view[shard]["commit"] for view in views) for shard in views[0]}

        def has_replayed(node):
            return all(view["applied"] >= commits[shard] for shard, view in node.shards().items())

        wait_for(lambda: all(map(has_replayed, cluster.nodes)), "every replica to catch up", 600)

    def check_members(self, node, kinds, count):
        self.wait_replayed(node.cluster)
        with node.client(timeout_s=120) as client:
            client.call("CONSISTENCY", "EVENTUAL")
            for i in [0, count - 1, *random.choices(range(count), k=500)]:
                checks = {
                    "list": ("LLEN", "LINDEX", i, member(i).encode()),
                    "hash": ("HLEN", "HGET", member(i), b"%d" % i),
                    "set": ("SCARD", "SISMEMBER", member(i), 1),
                    "zset": ("ZCARD", "ZRANK", member(i), i),
                }
                for kind in kinds:
                    length, read, argument, reply = checks[kind]
                    replies = run(client, [(length, kind), (read, kind, argument)])
                    self.assertEqual(replies, [count, reply])

    def peak_mib(self, node, work):
        samples = []
        with ThreadPoolExecutor(1) as pool:
            job = pool.submit(work)
            wait_for(lambda: samples.append(node.rss_mib()) or job.done(), "the work", 3000)
            job.result()
        self.report(f"{node} used at most {max(samples):.0f} MiB of memory")
        return max(samples)

    def resharded(self, cluster):
        backup = os.path.join(cluster.directory, "backup")
        self.succeeds(cluster, "backup", backup)
        target = self.make_cluster(1, shards=5)
        self.tool("restore", backup, "--config", target[1].config_path)
        return target.start(120)

    def finish_empty(self, cluster):
        """Waits until the pages of the deleted collections have left the disks."""

        def has_shrunk():
            sizes = [shard_bytes(node) for node in cluster.nodes]
            require(max(sizes) < 4 * MIB, sizes)
            return all(shard["keys"] == 0 for shard in cluster[1].shards().values())

        wait_for(has_shrunk, "the purge and compaction", 900, 1)
        self.stop_and_verify(cluster)
        self.assert_no_corruption(cluster.nodes)

    @big
    def test_random_commands_during_kills_splits_and_scrubs(self):
        cluster = self.start_cluster(
            shards=1, trailing_entries=0, snapshot_log_bytes="256KiB", scrub_interval="2s"
        )
        self.folder = cluster.directory
        redis = Redis(self)
        writers = [
            Writer(cluster.nodes, project_in_shard(i, 3, "writer"), database, redis.client())
            for i, database in enumerate(DATABASES)
        ]
        unchanged = self.write(cluster[1], "unchanged")
        stopping = threading.Event()

        def progress():
            goals = [writer.count + 20 + scaled(80) for writer in writers]
            wait_for(
                lambda: any(job.done() for job in jobs)
                or all(w.count > n for w, n in zip(writers, goals)),
                "writes",
                300,
            )

        with ThreadPoolExecutor(len(writers)) as pool:
            jobs = [pool.submit(writer.run, stopping) for writer in writers]
            try:
                for turn in range(3 + scaled(30)):
                    progress()
                    if turn in (1, 15):
                        self.split(cluster)
                    random.choice(cluster.nodes).kill()
                    progress()
                    for node in cluster.running() if turn % 3 == 2 else []:
                        node.kill()
                    cluster.start(120)
            finally:
                stopping.set()
            for job in jobs:
                job.result()
        self.report(f"{sum(writer.count for writer in writers)} replies matched Redis")
        for each in (cluster, self.resharded(cluster)):
            self.wait_replayed(each)
            for node in each.nodes:
                self.assertEqual(self.read(node, level="EVENTUAL"), unchanged)
                for writer in writers:
                    writer.check(node)
            self.stop_and_verify(each)
            self.assert_no_corruption(each.nodes)

    @big
    def test_mass_expiry_during_a_kill_and_a_backup(self):
        cluster = self.start_large(3)
        keys = [f"key:{i}" for i in range(scaled(50000))]
        members = [member(i) * 10 for i in range(20)]
        batches = [keys[first : first + 100] for first in range(0, len(keys), 100)]
        with cluster[1].client(timeout_s=120) as client:
            client.call("SELECT", 3)
            for batch in batches:
                run(client, [add(random.choice(KINDS), key, members) for key in batch])
            deadline = int(client.call("TIME")[0]) + 2 + scaled(15)
            for batch in batches:
                run(client, [("EXPIREAT", key, deadline) for key in batch])
            wait_for(lambda: client.call("EXISTS", keys[0]) == 0, "the expiry", 60)
            self.assertEqual(client.call("EXISTS", *keys[::50]), 0)
        cluster.leader_of().kill()
        self.finish_empty(self.resharded(cluster.start(120)))
        self.finish_empty(cluster)

    @big
    def test_a_million_members_of_each_type(self):
        count = scaled(1000000)
        cluster = self.start_large(3, trailing_entries=0)
        cluster[3].stop()
        for kind in KINDS:
            self.fill(cluster[1], kind, count)
        cluster[1].kill()
        restored = self.resharded(cluster.start(120))
        for node in cluster.nodes + restored.nodes:
            self.check_members(node, KINDS, count)
        self.stop_and_verify(restored)
        with cluster[2].client(timeout_s=120) as client:
            members = [member(i).encode() for i in range(count)]
            for words in (("LRANGE", "list"), ("ZRANGE", "zset")):
                self.assertTrue(client.call(*words, 0, -1) == members, words)
            self.assertEqual(client.call("ZREMRANGEBYRANK", "zset", 1, -1), count - 1)
            client.call("LTRIM", "list", 0, 0)
            run(client, [("RENAME", "set", "hash"), ("PEXPIRE", "hash", 1)])
            self.assertEqual(client.call("DEL", "list", "zset"), 2)
        for node in cluster.nodes:
            node.kill()
        self.finish_empty(cluster.start(120))

    @big
    def test_a_follower_applies_scattered_writes_in_bounded_memory(self):
        """Five megabytes of log change 300 MB of pages."""
        cluster = self.start_large(3, max_memory="256MiB", shard_cache="8MiB")
        follower = cluster[3]
        with cluster[1].client(timeout_s=120) as client:
            for first in range(0, 600000, BATCH):
                pairs = [(f"{i:06}", "v" * 480) for i in range(first, first + BATCH)]
                client.call("HSET", "hash", *(word for pair in pairs for word in pair))
            cluster.wait_caught_up()
            follower.stop()
            for first in range(0, 600000, BATCH):
                fields = [f"{i:06}+" for i in range(first, first + BATCH, 2)]
                client.call(*add("hash", "hash", fields))
        follower.start()
        peak = self.peak_mib(follower, lambda: self.wait_replayed(cluster))
        self.assertNotIn("snapshot installed", follower.log())
        self.assertLess(peak, 256)

    @big
    def test_ten_million_members_in_512_mib(self):
        count = scaled(10000000)
        cluster = self.start_large(1, max_memory="512MiB", scrub_interval="60s")
        node = cluster[1]
        self.assertLess(self.peak_mib(node, lambda: self.fill(node, "zset", count)), 512)
        node.kill()
        self.tool("verify", node.data)
        self.check_members(cluster.start(120)[1], ["zset"], count)
        self.assertEqual(node.call("DEL", "zset"), 1)
        self.finish_empty(cluster)
