"""Full caches meet failovers, splits, moves, full disks, mass expiry and many neighbors."""

import itertools
import os
from concurrent.futures import ThreadPoolExecutor

from harness.case import big
from harness.disk import SmallDisk
from harness.fixtures.collection_storage import shard_bytes
from harness.fixtures.eviction import Caches, sets, used_bytes
from harness.fixtures.placement import Placed, shards_of
from harness.fixtures.splits import ask_for_split, shard_of
from harness.wait import wait_for

MIB = 1 << 20


class EvictionSoakTest(Caches, Placed):
    def flood(self, node, times_quota, faults):
        """Spreads the faults over the writes, and returns the peak size of the node's files."""
        cache, durable = self.connect(node, 1), self.connect(node, 0)
        n_rounds, peak, running = times_quota * self.quota // MIB, 0, []
        due = {(1 + n) * n_rounds // (1 + len(faults)): fault for n, fault in enumerate(faults)}
        with ThreadPoolExecutor(1) as pool:
            for turn in range(n_rounds):
                running += [pool.submit(due[turn])] if turn in due else []
                commands = [("SET", os.urandom(24), os.urandom(1000)) for _ in range(768)]
                commands += [("SET", os.urandom(24), os.urandom(32 << 10)) for _ in range(4)]
                commands += [("RPUSH", os.urandom(24), *[os.urandom(1 << 10)] * 128)]
                self.write(cache, commands)
                self.assertEqual(durable.call("RPUSH", "jobs", turn), turn + 1)
                self.assertLess(used_bytes(cache), self.quota * 1.26)
                peak = max(peak, wait_for(lambda: 1 + shard_bytes(node), "the sizes of files"))
        for fault in running:
            fault.result()
        self.wait_within_quota(cache)
        return peak

    @big
    def test_ten_times_the_quota_through_a_failover_and_a_split(self):
        self.begin(nodes=3, quota=128 * MIB)
        leader = self.cluster.leader_of("shop")
        gateway = self.cluster.others(leader)[0]
        faults = [leader.kill, leader.start, lambda: ask_for_split(gateway, "ISOLATE", "shop")]
        peak = self.flood(gateway, 10, faults)
        self.cluster.wait_caught_up(300)
        self.assertEqual(shard_of(gateway, "shop"), 1)
        self.report(f"the files peaked at {peak / self.quota:.1f} times the quota")
        self.assertLess(peak, 6 * self.quota)

    @big
    def test_a_full_cache_moves_off_its_gateway(self):
        self.cluster = self.make_placed("abcd").start()
        self.create_cache("allkeys-lru", 8 * MIB)
        self.settle(self.cluster)
        drained = self.cluster.leader_of("shop")
        other = self.cluster.others(drained)[0]
        self.flood(drained, 20, [lambda: other.call("CLUSTER", "DRAIN", drained.id)])
        self.assertEqual(shards_of(self.settle(self.cluster), drained), set())
        self.write(self.connect(drained, 1), sets("k", range(20000)))

    @big
    def test_a_lower_quota_shrinks_a_cache_on_a_nearly_full_disk(self):
        if reason := SmallDisk.why_not():
            self.skipTest(reason)
        self.cluster = self.make_cluster(1, shards=1, segment_size="2MiB", min_free_disk="128MiB")
        self.cluster.disks.append(SmallDisk(self.cluster[1].data, 320))
        self.cluster.start()
        cache, _ = self.create_cache("allkeys-lru", 16 * MIB)
        self.write(cache, sets("k", range(20000)))
        self.cluster.disks[0].fill(leave_bytes=100 << 20)
        wait_for(lambda: "NOSPACE" in str(cache.pipeline([("SET", "k", 1)])), "a nearly full disk")
        self.quota = MIB
        cache.call("PROJECT", "SET-QUOTA", "shop", self.quota)
        self.wait_within_quota(cache)

    @big
    def test_a_few_volatile_keys_among_many_others_during_a_mass_expiry(self):
        cache, _ = self.begin("volatile-lru", quota=12 * MIB)
        neighbor = self.enterContext(self.cluster[1].client("neighbor", timeout_s=120))
        for start in range(0, 500000, 10000):
            self.write(cache, sets("kept", range(start, start + 10000), value="x" * 10))
        for start in range(0, 100000, 5000):
            self.write(neighbor, sets("k", range(20000), "PX", 100, value="x"))
            self.write(cache, sets("cached", range(start, start + 5000), "EX", 3600))
        self.wait_within_quota(cache)
        self.assertEqual(cache.call("DBSIZE") - len(cache.call("KEYS", "cached*")), 500000)

    @big
    def test_the_largest_values_replace_many_small_keys(self):
        cache, durable = self.begin(nodes=3, quota=40 * MIB)
        for start in range(0, 1000000, 10000):
            self.write(cache, sets("k", range(start, start + 10000), value="x" * 35))
        large = sets("large", range(6), value=os.urandom(16 * MIB))
        with ThreadPoolExecutor(1) as pool:
            running, counter = pool.submit(self.write, cache, large), itertools.count(1)
            while not running.done():
                self.assertEqual(durable.call("INCR", "n"), next(counter))
        running.result()
        self.wait_within_quota(cache)

    @big
    def test_a_thousand_full_caches_share_a_shard(self):
        cache, _ = self.begin(nodes=3, quota=20000)
        names = [f"p{n}" for n in range(1000)]
        for name in names:
            cache.call("PROJECT", "CREATE", name, "QUOTA", self.quota)
            cache.call("PROJECT", "SET-LIMITS", name, "MAXMEMORY-POLICY", "allkeys-lru")
        for turn in range(8):
            writes = ([("PROJECT", "USE", name), *sets(turn, range(10))] for name in names)
            self.write(cache, list(itertools.chain(*writes)))
        for name in names:
            cache.call("PROJECT", "USE", name)
            self.wait_within_quota(cache)
