"""The receipts of blocking pops on real sockets, and on every path that copies a shard."""

import http.client
import json
import os
import re
import shutil
import socket
import struct
import time
from pathlib import Path

from harness.case import asan, long, quick
from harness.cluster import run_server
from harness.disk import SmallDisk
from harness.fixtures.blocking import PopLoad, blocked, has_replica, project_info
from harness.fixtures.collection_storage import Collections
from harness.fixtures.releases import LEVEL, RELEASES, build_release, start_unfinalized
from harness.fixtures.replies import as_map
from harness.fixtures.splits import ask_for_split
from harness.wait import wait_for

LARGE = b"x" * (8 << 20)  # more than the socket buffers hold
JOB = b"j" * (2 << 20)  # more than the reserve on a nearly full disk


def reset(connection):
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    connection.close()


def returned(node):
    connection = http.client.HTTPConnection(node.host, node.http_port, 15)
    connection.request("GET", "/metrics")
    page = connection.getresponse().read()
    connection.close()
    return sum(map(int, re.findall(rb"(?m)^invokekv_returned_elements_total\S* (\d+)", page)))


class ReceiptsTest(PopLoad, Collections):
    def stall_pop(self, node, key):
        """Returns the socket of a client that does not read its reply."""
        client = self.connect(node)
        client.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65536)
        client.send("BLPOP", key, 0)
        client.socket.recv(1)
        return client.socket

    def wait_for_list(self, node, key, elements):
        wait_for(lambda: node.call("LLEN", key) >= len(elements), "the returned elements", 90)
        self.assertTrue(node.call("LRANGE", key, 0, -1) == elements)

    @quick
    @asan
    def test_a_partly_sent_element_returns_with_its_ttl_to_a_full_read_only_project(self):
        node = self.start_cluster(1, shards=1)[1]
        node.call("RPUSH", "k", "sent", LARGE)
        node.call("EXPIRE", "k", 600)
        expiry = node.call("PEXPIRETIME", "k")
        node.call("PROJECT", "SET-QUOTA", "default", 1)
        connections = [self.stall_pop(node, "k") for _ in range(2)]
        self.assertEqual(node.call("DBSIZE"), 0)
        node.call("PROJECT", "SET-LIMITS", "default", "STATE", "readonly", "WORK", 1000000)
        for connection in connections:
            reset(connection)
        self.wait_for_list(node, "k", [LARGE])
        self.assertEqual(node.call("PEXPIRETIME", "k"), expiry)
        wait_for(lambda: returned(node) == 1, "the metric")

    @quick
    @asan
    def test_redeliver_returns_only_unconfirmed_elements(self):
        node = self.start_cluster(1, shards=1)[1]
        node.call("RPUSH", "first", "closed")
        node.call("CONFIG", "SET", "redeliver", "yes")
        began = time.monotonic()
        node.call("BLPOP", "first", 0)
        node.call("PING")
        is_prompt = time.monotonic() - began < 0.9  # Only such a close is sure to confirm.
        node.call("RPUSH", "k", "quit", "next", "http", "reset")
        quitter = self.connect(node)
        quitter.pipeline([("BLPOP", "k", 0), ("QUIT",)])
        self.assertEqual(quitter.read_rest(), b"")
        client = self.connect(node)
        client.call("BLPOP", "k", 0)
        client.call("PING")
        reset(client.socket)
        rest = http.client.HTTPConnection(node.host, node.http_port, 15)
        headers = {"Authorization": "Bearer default:x"}
        rest.request("POST", "/", '["BLPOP","k",0]', headers)
        self.assertEqual(json.load(rest.getresponse()), {"result": ["k", "http"]})
        reset(self.stall_pop(node, "k"))
        self.wait_for_list(node, "k", [b"reset"])
        self.assertFalse(is_prompt and node.call("EXISTS", "first"))
        rest.close()

    @quick
    @asan
    def test_a_partly_sent_or_unsent_http_response_returns_its_elements(self):
        node = self.start_cluster(1, shards=1)[1]
        elements = [LARGE + LARGE[: 4 << 20], b"small"]
        node.call("RPUSH", "k", *elements)
        rest = http.client.HTTPConnection(node.host, node.http_port, 15)
        headers = {"Authorization": "Bearer default:x"}
        rest.request("POST", "/pipeline", '[["BRPOP","k",0],["BLPOP","never",0]]', headers)
        wait_for(lambda: blocked(node) == 1 and node.call("LLEN", "k") == 1, "the second pop")
        rest.close()
        self.wait_for_list(node, "k", elements)
        rest.request("POST", "/", '["BLPOP","k",0]', headers)
        rest.sock.recv(1)
        rest.close()
        self.wait_for_list(node, "k", elements)

    def test_a_pop_waits_for_room_for_its_receipt(self):
        node = self.start_cluster(1, shards=1)[1]
        for key in "ab":
            node.call("RPUSH", key, LARGE)
        node.call("RPUSH", "k", "x")
        node.call("PROJECT", "SET-QUOTA", "default", 1)
        connections = [self.stall_pop(node, key) for key in "ab"]
        client = self.block(node, "BLPOP", "k", 0)
        reset(connections[0])
        self.assertEqual(client.read(), [b"k", b"x"])

    def test_a_late_close_without_a_command_confirms_nothing(self):
        """This is what a node sees when a client behind a proxy gives up on a lost reply."""
        node = self.start_cluster(1, shards=1)[1]
        node.call("RPUSH", "k", "long", "lost")
        node.call("CONFIG", "SET", "redeliver", "yes")
        clients = [self.connect(node) for _ in range(2)]
        for client in clients:
            client.call("BLPOP", "k", 0)
        self.assertIsNone(node.call("BLPOP", "k", 1.5))
        clients[0].call("PING")
        for client in clients:
            client.socket.close()
        self.wait_for_list(node, "k", [b"lost"])

    def check_only_workers_write(self, node, code, reserve):
        """Follows the commands of Celery. The list `k` must hold JOB twice."""
        worker, recorder = self.connect(node), self.connect(node)
        for write in ("SET", "s", 1), ("LPUSH", "k", "new"), ("SADD", "s", "x" * 2000):
            self.assertEqual(recorder.pipeline([write])[0].code, code)
        self.assertEqual(recorder.call("SADD", "bindings", "worker"), 1)
        self.assertEqual(recorder.call("SET", "mutex", 1, "NX", "PX", 300000), "OK")
        release = recorder.call("SCRIPT", "LOAD", "return redis.call('del', KEYS[1])")
        self.assertEqual(recorder.call("EVALSHA", release, 1, "mutex"), 1)

        def record(*values):
            writes = [("HSET", "unacked", n, value) for n, value in enumerate(values)]
            return recorder.pipeline([("MULTI",), ("ZADD", "index", 1, 0), *writes, ("EXEC",)])[-1]

        worker.call("BRPOP", "k", 0)
        self.assertEqual(record(JOB + b"envelope"), [1, 1])
        worker.call("BRPOP", "k", 0)
        other = ("ZADD", "index", 1, "other"), ("HSET", "unacked", "other", b"x" * (reserve // 2))
        self.assertEqual(recorder.pipeline(other[1:])[0].code, code)  # This alone is no record.
        self.assertEqual(recorder.pipeline([("MULTI",), *other, ("EXEC",)])[-1], [1, 1])
        self.assertEqual(record(JOB, JOB, JOB, b"x" * (reserve // 2)).code, code)
        worker.socket.close()
        self.wait_for_list(node, "k", [JOB])

    @asan
    def test_a_worker_records_its_job_at_the_quota(self):
        node = self.start_cluster(1, shards=1)[1]
        client = self.connect(node)
        client.call("RPUSH", "k", JOB, JOB)
        client.call("PROJECT", "SET-QUOTA", "default", project_info(node)["used_bytes"])
        self.assertEqual(client.pipeline([("SADD", "bindings", "worker")])[0].code, "QUOTA")
        client.call("CONFIG", "SET", "redeliver", "yes")
        self.assertEqual(client.pipeline([("HSET", "without", "a", "job")])[0].code, "QUOTA")
        self.check_only_workers_write(node, "QUOTA", 16 << 20)

    def test_a_worker_at_a_follower_records_its_job_on_nearly_full_disks(self):
        cluster = self.start_cluster(shards=1)
        cluster[1].call("RPUSH", "k", JOB, JOB)
        cluster[1].call("CONFIG", "SET", "redeliver", "yes")
        for node in cluster.nodes:
            node.stop()
            node.settings["min_free_disk"] = shutil.disk_usage(cluster.directory).free * 7 // 5
        cluster.write_configs()
        cluster.start()
        node = cluster.others(cluster.leader_of())[0]
        wait_for(lambda: node.call("SADD", "settings", "cached") >= 0, "the project's settings")
        self.check_only_workers_write(node, "NOSPACE", 1 << 20)
        replies = self.connect(node).pipeline([("SCRIPT", "LOAD", "-" * 40000)])
        self.assertEqual(replies[0].code, "NOSPACE")

    def test_an_element_returns_on_a_nearly_full_disk(self):
        if reason := SmallDisk.why_not():
            self.skipTest(reason)
        cluster = self.make_cluster(1, shards=1, segment_size="2MiB", min_free_disk="16MiB")
        cluster.disks.append(SmallDisk(cluster[1].data, 96))
        client = self.connect(cluster.start()[1])
        client.pipeline([("RPUSH", "k", "job"), ("CONFIG", "SET", "redeliver", "yes")])
        cluster.disks[0].fill(4 << 20)
        wait_for(lambda: client.pipeline([("SET", "s", 1)])[0].code == "NOSPACE", "a refusal")
        reset(self.stall_pop(cluster[1], "k"))
        self.wait_for_list(cluster[1], "k", [b"job"])

    @long
    def test_a_receipt_follows_a_split_and_a_move(self):
        cluster = self.start_placed()
        gateway = cluster[1]
        gateway.call("RPUSH", "k", LARGE)
        connection = self.stall_pop(gateway, "k")
        ask_for_split(gateway, "ISOLATE", "default")
        wait_for(lambda: project_info(gateway)["shard"] == 3, "the split", 60)
        node = wait_for(lambda: [n for n in cluster.nodes[1:] if has_replica(n, 3)], "a replica")[0]
        wait_for(lambda: gateway.call("CLUSTER", "DRAIN", node.id), "the drain")
        wait_for(lambda: not has_replica(node, 3), "the move", 90)
        reset(connection)
        for each in cluster.others(node):
            client = self.connect(each)
            client.call("CONSISTENCY", "EVENTUAL")
            wait_for(lambda: client.call("LRANGE", "k", 0, -1) == [LARGE], "each replica")
        self.stop_and_verify(cluster)
        self.assert_no_corruption(cluster.nodes)

    @asan
    def test_a_restored_project_gets_its_unconfirmed_jobs_back(self):
        cluster = self.start_cluster(1, shards=1)
        node, backup = cluster[1], os.path.join(cluster.directory, "backup")
        jobs = [b"%d" % n * 50000 for n in range(80)]  # They return in several steps.
        node.call("RPUSH", "k", "without redeliver", *jobs, "rest")
        self.connect(node).call("BLPOP", "k", 0)
        node.call("CONFIG", "SET", "redeliver", "yes")
        self.connect(node).call("BLMPOP", 0, 1, "k", "LEFT", "COUNT", len(jobs))
        self.connect(node).pipeline([("SELECT", 3), ("ZADD", "z", 5, "m"), ("BZPOPMIN", "z", 0)])
        self.succeeds(cluster, "backup", backup)
        status, lines, err = run_server(
            "restore", backup, "--config", node.config_path, "--project", "default"
        )
        self.assertEqual(status, 0, err)
        Path(backup + ".lines").write_text(lines)
        node.call("FLUSHALL")
        self.succeeds(cluster, "import", backup + ".lines")
        self.assertTrue(node.call("LRANGE", "k", 0, -1) == [*jobs, b"rest"])
        replies = self.connect(node).pipeline([("SELECT", 3), ("ZSCORE", "z", "m")])
        self.assertEqual(replies[1], b"5")

    @long
    def test_backups_keep_receipts_and_exports_show_only_keys(self):
        cluster = self.start_cluster(1, shards=1)
        node, backup = cluster[1], os.path.join(cluster.directory, "backup")
        node.call("RPUSH", "k", LARGE, "rest")
        node.call("CONFIG", "SET", "redeliver", "yes")
        self.stall_pop(node, "k")
        self.succeeds(cluster, "backup", backup)
        export = self.succeeds(cluster, "export", "--format", "lines")
        self.assertEqual(("rest" in export, "xxxx" in export), (True, False))
        node.kill()
        self.tool("verify", node.data)
        copies = [self.make_cluster(1, shards=shards) for shards in (1, 3)]
        for copy in copies:
            self.restore_into(copy, backup)
        for each in [each.start() for each in (cluster, *copies)]:
            self.wait_for_list(each[1], "k", [LARGE, b"rest"])
            self.stop_and_verify(each)

    @long
    def test_pops_continue_through_an_upgrade_from_level_6(self):
        cluster = start_unfinalized(self.make_cluster(shards=1))

        def wait_for_level(level):
            for node in cluster.nodes:
                wait_for(lambda: as_map(node.call("CLUSTER", "MEMBERS"))["level"] == level, "level")

        def finalize():
            wait_for(lambda: node.call("CLUSTER", "LEVEL", "RAISE", LEVEL), "the finalization")
            wait_for_level(LEVEL)

        for node in cluster.nodes:
            node.stop()
            node.binary = build_release(RELEASES[7])
        cluster.start()
        wait_for_level(6)
        for node in cluster.nodes:
            self.check_exactly_once(cluster.others(node) + [node], node.stop)
            node.binary = None
            node.start()
            cluster.wait_ready(60)
            wait_for_level(7)
        sleeper = self.block(node, "BLPOP", "later", 0)
        self.check_exactly_once(cluster.nodes, finalize)
        node.call("CONFIG", "SET", "redeliver", "yes")
        node.call("RPUSH", "later", "job")
        sleeper.socket.recv(1)
        reset(sleeper.socket)
        self.wait_for_list(node, "later", [b"job"])
        self.stop_and_verify(cluster)
