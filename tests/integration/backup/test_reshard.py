"""A backup is restored into a cluster with another number of shards."""

import os

from harness.case import asan
from harness.cluster import run_server
from harness.fixtures.archive import Archiver
from harness.fixtures.placement import PROJECTS, Placed, fill
from harness.fixtures.projects import info_of, list_projects
from harness.resp import Client, ReplyError

NAMES = [f"project-{i}" for i in range(24)]
SCRIPT = "return redis.call('GET', KEYS[1])"
LARGE = os.urandom(1 << 20)
N_LARGE = 30  # more than is kept in memory on the way


class ReshardTest(Placed):
    def write(self, node):
        """Each project has another number of entries behind it. Returns their tokens."""
        tokens = {}
        for i, name in enumerate(NAMES):
            words = ("PROJECT", "CREATE", name, "QUOTA", (100 + i) << 20, "TOKEN", "READWRITE")
            tokens[name] = node.call(*words)
            with node.client(name) as client:
                client.call("SET", "cleared", "1")
                client.call("FLUSHDB")
                for k in range(i + 2):
                    client.call("SET", f"key-{k}", f"{name} {k}")
                client.call("DEL", "key-1")
                client.call("SET", "timed", "1", "EX", 10000 + i)
                self.sha = client.call("SCRIPT", "LOAD", SCRIPT)
        with node.client(NAMES[0]) as client:
            client.pipeline([("SET", f"large-{k}", LARGE) for k in range(N_LARGE)])
        return tokens

    def held(self, node):
        found = {}
        for name in NAMES:
            with node.client(name) as client:
                keys = sorted(client.call("KEYS", "*"))
                values = client.pipeline([("GETVER", key) for key in keys])
                info = info_of(client)
                found[name] = (
                    [(key, hash(value), version) for key, (value, version) in zip(keys, values)],
                    client.call("PEXPIRETIME", "timed"),
                    client.call("EVALSHA_RO", self.sha, 1, "key-0"),
                    [info[field] for field in ("quota_bytes", "used_bytes", "keys")],
                )
        return found

    def carry_over(self, source, target):
        backup = os.path.join(source.directory, "backup")
        self.succeeds(source, "backup", backup)
        for node in source.nodes:
            node.kill()
        self.restore_into(target, backup)
        for node in target.nodes:
            self.assertNotIn("resharding", os.listdir(node.data))
            status, out, err = run_server("verify", node.data)
            self.assertEqual(status, 0, out + err)
        return target.start()

    @asan
    def test_more_shards_and_fewer(self):
        cluster = self.start_cluster(1, shards=3)
        tokens = self.write(cluster[1])
        session = cluster[1].call("ONCE", "OPEN")
        numbered = ("ONCE", session, 1, "SET", "large-result", LARGE[:5000], "GET")
        cluster[1].call("SET", "large-result", LARGE[:5000])
        cluster[1].call(*numbered)
        before = self.held(cluster[1])
        for n_nodes, shards in ((1, 16), (3, 5), (1, 1)):
            cluster = self.carry_over(cluster, self.make_cluster(n_nodes, shards=shards))
            node = cluster.nodes[-1]
            self.assertEqual(self.held(node), before, shards)
            with node.client() as client:
                names = [name.encode() for name in [*NAMES, "default"]]
                self.assertCountEqual(list_projects(client), names)
                self.assertRaisesRegex(ReplyError, "NOSESSION", client.call, *numbered)
            for name in NAMES:
                with node.client(name) as client:
                    client.call("SET", "new", "1")
                    newest = max(version for _, _, version in before[name][0])
                    self.assertGreater(client.call("GETVER", "new")[1], newest)
                    client.call("DEL", "new")

        guarded = self.make_cluster(1, shards=2)
        guarded.require_authentication()
        self.carry_over(cluster, guarded)
        for name, other in zip(NAMES, NAMES[1:]):
            with Client(guarded[1].port) as client:
                self.assertRaises(ReplyError, client.call, "AUTH", name, tokens[other])
                self.assertEqual(client.call("AUTH", name, tokens[name]), "OK")

    def test_too_many_projects_for_one_shard(self):
        source = self.start_cluster(1, shards=2)
        with source[1].client() as client:
            for first in range(0, 100001, 1000):
                client.pipeline([("PROJECT", "CREATE", f"p{first + i}") for i in range(1000)])
        backup = os.path.join(source.directory, "backup")
        self.succeeds(source, "backup", backup)
        target = self.make_cluster(1, shards=1)[1]
        status, _, err = run_server("restore", backup, "--config", target.config_path)
        self.assertEqual(status, 1)
        self.assertIn("shard 0 of 1: a shard holds at most 100000 projects", err)
        self.assertEqual(os.listdir(target.data), ["lock"])

    def test_a_moment_of_the_archive_into_a_cluster_with_replicas(self):
        source = self.start_cluster(1, shards=2)
        place = os.path.join(source.directory, "place")
        fill(source[1], "first")
        Archiver(self, source, place)
        self.wait_backups(place, 1)
        fill(source[1], "second")
        self.wait_archived(source)
        source[1].kill()

        target = self.make_placed("abcd")
        self.restore_into(target, place, "--until", "latest")
        self.settle(target.start())
        for node in target.nodes:
            self.assert_filled(node, "second")

        # One project is found by the shards of the backup.
        words = ("restore", place, "--project", PROJECTS[-1], "--config", target[1].config_path)
        status, out, err = run_server(*words)
        self.assertEqual(status, 0, err)
        self.assertIn('{"invoke_kv_end":200}', out)
