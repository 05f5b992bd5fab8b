"""Each project's usage by day, and the limits that a platform sets."""

import csv
import os
import subprocess
import time

from harness.audit import audit_records
from harness.case import big
from harness.cli import NO, REFUSED, CliTest
from harness.cluster import Options, run_server
from harness.disk import SmallDisk
from harness.fixtures.addon import TESTS, build
from harness.fixtures.api import Api
from harness.fixtures.placement import PROJECTS, SHARDS, Placed, shards_of
from harness.fixtures.splits import shard_of
from harness.fixtures.usage import MOVING, days, errors, fields, set_limits, total
from harness.resp import ReplyError, projects_of_shards
from harness.wait import require, wait_for
from harness.walls import Walls

DAY_S = 86400


def wait_totals(caller, project, **expected):
    def are_equal():
        found = {figure: total(caller, project, figure) for figure in expected}
        require(found == expected, found)
        return True

    wait_for(are_equal, f"the totals {expected}")


def wait_saved(node):
    """Waits until the node's file has all its counts. The first write may have begun earlier."""
    path = os.path.join(node.data, "usage")

    def written_ns():
        require(os.path.exists(path), path)
        return os.stat(path).st_mtime_ns

    for _ in range(3):
        last_ns = wait_for(written_ns, "the saved counts")
        wait_for(lambda last_ns=last_ns: written_ns() != last_ns, "another save")
    return path


class UsageTest(CliTest):
    def start(self, n):
        cluster = self.make_cluster(n, shards=1, usage_interval_ms=50)
        cluster.require_authentication()
        cluster.start().wait_newest_level()
        return cluster

    def connect(self, node, *credentials):
        client = node.client(credentials=credentials)
        self.addCleanup(client.close)
        return client

    def create(self, node, project):
        return project, node.call("PROJECT", "CREATE", project, "TOKEN", "READWRITE").decode()

    def test_what_counts_and_who_sees_it(self):
        cluster = self.start(3)
        node, other = cluster.others(cluster.leader_of())
        login = self.create(node, "shop")
        client, second = self.connect(node, *login), self.connect(other, *login)
        once = ("ONCE", client.call("ONCE", "OPEN"), 1, "SET", "k", "value")
        client.pipeline([once, once, ("PING",), ("PROJECT", "INFO"), ("GET",), ("GET", "k")])
        second.pipeline([once, ("MULTI",), ("GET", "k"), ("DEL", "x"), ("EXEC",)])
        sent = len("+OK\r\n" + "$5\r\nvalue\r\n" * 2 + "*2\r\n:0\r\n")
        wait_totals(client, "shop", reads=1, writes=2, bytes_received=21, bytes_sent=sent)
        second.call("SUBSCRIBE", "news")
        client.call("PUBLISH", "news", "hello")
        wait_totals(client, "shop", reads=1, writes=3, bytes_sent=sent + len(":1\r\nnewshello"))

        node.call("PROJECT", "SET-QUOTA", "shop", 6)
        script = "for i = 1, 1e6 do end redis.call('GET', 'a') redis.call('GET', 'b')"
        client.pipeline([("EVAL", script, 0), ("BLPOP", "l", 0.05), ("SET", "a", "b")])
        wait_totals(client, "shop", reads=1, writes=5, refused=1)
        wait_for(lambda: total(client, "shop", "script_cpu_us") > 100, "the script's time")
        self.assertEqual(days(client, "")[-1]["stored_bytes"], 6)

        stranger = Api(node, login=self.create(node, "other"))
        self.assertEqual(stranger("GET", "project/usage", name="shop")[0], 403)
        self.assertEqual(stranger.get("project/usage")["name"], "other")
        node.call("PROJECT", "DELETE", "shop")
        self.assertIn("NOAUTH", errors(client, ("GET", "k"))[0])
        wait_totals(node, "shop", reads=1, writes=5)
        successor = self.connect(node, *self.create(node, "shop"))
        successor.call("GET", "k")
        wait_totals(successor, "shop", reads=1, writes=0, refused=0, stored_bytes=0)
        wait_totals(node, "shop", reads=2, writes=5)

    def test_states_cover_every_way_to_the_data(self):
        cluster = self.start(3)
        node = cluster.others(cluster.leader_of())[0]
        login = self.create(node, "shop")
        client, waiter, subscriber = (self.connect(node, *login) for _ in range(3))
        service, watcher = (self.connect(node, "service", cluster.service_secret) for _ in range(2))
        for each in (service, watcher):
            each.call("PROJECT", "USE", "shop")
        service.call("SELECT", 3)
        service.call("CONSISTENCY", "EVENTUAL")
        once = ("ONCE", client.call("ONCE", "OPEN"), 1, "RPUSH", "list", "a")
        client.call(*once)
        client.call("CONFIG", "SET", "notify-keyspace-events", "Kg")
        get = "return redis.call('GET', 'k')"
        reads = [("GET", "k"), ("SCAN", 0), ("EVAL", get, 0), ("EVAL_RO", "return 1", 0)]
        writes = [("SET", "k", 1), ("FLUSHALL",), ("PUBLISH", "c", 1), ("LPOP", "list")]
        writes += [("EVAL", f"redis.call('{name}', 'k', 1)", 0) for name in ("SET", "SADD")]

        def check(commands, state):
            cluster.wait_caught_up()
            for each in (client, service):
                for command in commands:
                    self.assertRegex(str(errors(each, command)), f"NOPERM .* {state}", command)

        set_limits(node, "shop", "STATE", "READONLY")
        check(writes, "read-only")
        self.assertEqual(errors(client, *reads, once) + errors(service, *reads), [])
        self.assertIn("read-only", errors(client, ("BLPOP", "list", 0))[0])

        set_limits(node, "shop", "STATE", "ACTIVE")
        cluster.wait_caught_up()
        subscriber.call("SUBSCRIBE", "c")
        index = watcher.call("WATCHKEYS", "")[2]
        waiter.send("BLPOP", "empty", 0)
        wait_for(lambda: node.info("clients")["blocked_clients"] == "1", "the waiter")
        set_limits(node, "shop", "STATE", "SUSPENDED")
        for each in (waiter, subscriber, watcher):
            with self.assertRaisesRegex(ReplyError, "NOPERM .* suspended"):
                while each.read()[2] == b"progress":
                    pass
        check([*reads, *writes, ("SUBSCRIBE", "c"), ("WATCHKEYS", "")], "suspended")
        api = Api(node, login=login)
        self.assertEqual(api("GET", "key", key="k")[0], 403)
        self.assertEqual(api.get("project/limits")["state"], "suspended")

        set_limits(node, "shop", "STATE", "ACTIVE")
        cluster.wait_caught_up()
        waiter.call("WATCHKEYS", "", "FROM", index)
        self.assertEqual(client.call("LPOP", "list"), b"a")
        wait_for(lambda: waiter.read()[3] == b"list", "an event after the suspension")
        self.assertEqual(client.call("CONFIG", "GET", "notify-keyspace-events")[1], b"gK")
        self.assertEqual(len(audit_records(node.log(), action="project.set-limits")), 4)

    def test_a_project_at_its_connection_limit_can_see_why(self):
        node = self.start(1)[1]
        login = self.create(node, "shop")
        set_limits(node, "shop", "CONNECTIONS", 1)
        client, api = self.connect(node, *login), Api(node, login=login)
        wait_for(lambda: api("GET", "key", key="k")[0] == 429, "the limit")
        self.assertEqual(api.get("project/limits")["max_connections"], 1)
        for path in ("project", "project/usage", "session"):
            self.assertEqual(api("GET", path)[0], 200, path)
        self.assertEqual(api("POST", "session", {"user": "shop", "secret": login[1]})[0], 200)
        time.sleep(0.3)  # An idle connection must keep the limit in force for several intervals.
        self.assertEqual(api("GET", "key", key="k")[0], 429)
        self.assertEqual(errors(client, ("GET", "k")), [])
        set_limits(node, "shop", "RATE", 1)
        wait_for(lambda: api("GET", "project/usage")[0] == 429, "the rate limit")

    def test_an_idle_project_writes_nothing(self):
        node = self.start(1)[1]
        client = self.connect(node, *self.create(node, "shop"))
        client.call("SET", "k", "v")
        wait_totals(node, "shop", writes=1)
        last = node.shards()[0]["last"]
        time.sleep(2.5)  # The node visits each project once a second.
        self.assertEqual(node.shards()[0]["last"], last)

    def test_command_line(self):
        cluster = self.start_cluster(1, shards=1, usage_interval_ms=50, requests_per_second=900)
        cluster.wait_newest_level()
        self.use(cluster)
        name = '=1+"2",é'
        self.run_cli("set", "k", "v", "--project", name)
        wait_totals(cluster[1], name, writes=1)
        (date,) = (day["date"].decode() for day in days(cluster[1], name) if day["writes"])
        usage = ("usage", "--project", name, "--from", date, "--to", date)
        (row,) = csv.DictReader(self.run_cli(*usage, "--csv").text.splitlines())
        self.assertEqual((row["project"], row["date"], row["writes"]), (f"'{name}", date, "1"))
        self.assertRegex(self.run_cli(*usage).text, rf"\n{date} +0 +1 .*\ntotal +0 +1 ")
        api = Api(cluster[1])
        query = {"name": name, "from": date, "to": date}
        self.assertEqual(self.json(*usage), api.get("project/usage", **query))
        for wrong in ("2026-02-30", "2026-1-1", "today", "9999-01-01"):
            self.assertEqual(api("GET", "project/usage", **(query | {"from": wrong}))[0], 400)
        self.run_cli("usage", "--csv", expect=NO)  # The project `default` does not exist.

        limits = ("project", "limits", name)
        text = self.run_cli(*limits, "--connections", "9", "--state", "readonly").text
        self.assertRegex(text, r"readonly\n.* 900 per node \(default\)\n.* 9 per node\n")
        change = {"requests_per_second": 0, "max_connections": None}
        changed = api("PATCH", "project/limits", change, name=name)[1]
        self.assertEqual(self.json(*limits), changed | change | {"state": "readonly"})
        for wrong in ("--rate=-1", "--rate=1000001", "--state=off"):
            self.run_cli(*limits, wrong, expect=REFUSED)

    def test_counts_keep_their_day_through_a_shutdown_and_a_duplicate(self):
        if Options.sanitizer():
            self.skipTest("libfaketime does not work with the sanitizers")
        cluster = self.make_cluster(1, shards=1, usage_interval_ms=50000)
        node, walls = cluster[1], Walls(cluster)
        walls.set(node, DAY_S // 2 - int(time.time()) % DAY_S)
        cluster.start().wait_newest_level()
        node.call("SET", "k", "v")
        walls.step(node, 2 * DAY_S)
        uptime = int(node.info("server")["uptime_in_seconds"])
        wait_for(lambda: int(node.info("server")["uptime_in_seconds"]) > uptime + 1, "a tick")
        node.call("GET", "k")
        node.stop()
        path = os.path.join(node.data, "usage")
        os.link(path, os.path.join(node.directory, "saved"))
        node.write_config(usage_interval_ms=50)
        for _ in range(2):
            node.start()
            wait_for(lambda: not os.path.exists(path), "the saved counts to be stored")
            found = [(d["reads"], d["writes"], d["stored_bytes"]) for d in days(node, "default")]
            self.assertEqual(found, [(0, 0, 0)] * 59 + [(0, 1, 2), (0, 0, 2), (1, 0, 2)])
            node.stop()
            os.link(os.path.join(node.directory, "saved"), path)

    def test_a_clean_stop_keeps_the_counts_of_many_projects(self):
        cluster = self.start_cluster(1, shards=1, usage_interval_ms=50000)
        cluster.wait_newest_level()
        node, projects = cluster[1], [f"project-{i}" for i in range(1000)]
        with node.client() as client:
            commands = [c for p in projects for c in (("PROJECT", "USE", p), ("SET", "k", "v"))]
            self.assertEqual(errors(client, *commands), [])
        node.stop()
        node.start()
        wait_for(lambda: not os.path.exists(f"{node.data}/usage"), "the counts to be stored")
        with node.client() as client:
            self.assertEqual({total(client, project, "writes") for project in projects[::10]}, {1})

    def test_crashes_without_a_quorum_keep_the_counts(self):
        cluster = self.start_cluster(shards=1, usage_interval_ms=50)
        cluster.wait_newest_level()
        node = cluster.others(cluster.leader_of())[0]
        node.call("SET", "k", "v")
        wait_totals(node, "default", writes=1)
        cluster.wait_caught_up()

        def read(times):
            with node.client() as client:
                client.call("CONSISTENCY", "EVENTUAL")
                self.assertEqual(errors(client, *[("GET", "k")] * times), [])
            return wait_saved(node)

        for other in cluster.others(node):
            other.kill()
        for _ in range(2):
            read(10)
            read(20)
            node.kill()
            node.start()
            wait_for(lambda: node.call("PING"), "the node to listen")
        read(10)
        path, copy = read(20), os.path.join(node.directory, "saved")
        os.link(path, copy)
        read(10)
        cluster.start()
        wait_totals(node, "default", reads=100, writes=1)
        wait_for(lambda: not os.path.exists(path), "the file to be removed")

        # A crash can leave an older copy of counts that have been stored since.
        node.kill()
        os.rename(copy, path)
        cluster.start()
        wait_for(lambda: not os.path.exists(path), "the older copy to be sent")
        self.assertEqual(total(node, "default", "reads"), 100)

    def test_a_full_disk_only_delays_the_counts(self):
        if reason := SmallDisk.why_not():
            self.skipTest(reason)
        settings = {"segment_size": "2MiB", "min_free_disk": "16MiB", "usage_interval_ms": 50}
        cluster = self.make_cluster(1, shards=1, **settings)
        node, disk = cluster[1], SmallDisk(cluster[1].data, 96)
        cluster.disks.append(disk)
        cluster.start().wait_newest_level()
        node.call("SET", "k", "v")

        def read():
            with node.client() as client:
                self.assertEqual(errors(client, *[("GET", "k")] * 10), [])

        def refuses(*command):
            with node.client("probe") as probe:
                return "NOSPACE" in str(errors(probe, command))

        disk.fill(leave_bytes=4 << 20)
        wait_for(lambda: refuses("SET", "k", "v"), "a nearly full disk")
        read()
        wait_totals(node, "default", reads=10, writes=1)

        def is_full():
            disk.fill()  # The node frees its reserve, and deletions use up its log.
            return refuses("DEL", *["k" * 60000] * 8) and "cannot save usage counts" in node.log()

        wait_for(is_full, "a full disk")
        read()
        disk.release()
        wait_totals(node, "default", reads=20, writes=1)


class UsageClusterTest(Placed):
    def test_totals_are_exact_while_replicas_move(self):
        cluster = self.make_placed("abcd", usage_interval_ms=50, trailing_entries=16).start()
        cluster.wait_newest_level()
        voters, rounds = self.settle(cluster), 0
        drained = max(cluster.nodes, key=lambda node: len(shards_of(voters, node)))

        def load():
            nonlocal rounds
            rounds += 1
            for node in cluster.nodes:
                for project in PROJECTS:
                    with node.client(project) as client:
                        self.assertEqual(errors(client, ("INCR", "n"), ("GET", "n")), [])
            return {shard["role"] for shard in drained.shards().values()} <= {"standby", "none"}

        load()
        cluster.others(drained)[0].call("CLUSTER", "DRAIN", drained.id)
        wait_for(load, "the replicas to move", 60 * Options.slowdown())
        self.assertEqual(shards_of(self.settle(cluster), drained), set())
        load()
        for project in PROJECTS:
            wait_totals(drained, project, reads=4 * rounds, writes=4 * rounds, refused=0)

    def test_limits_reach_open_connections_with_and_without_a_replica(self):
        cluster = self.make_placed("abcd", usage_interval_ms=50).start()
        cluster.wait_newest_level()
        self.settle(cluster)
        project = projects_of_shards(SHARDS)[1]
        cluster[1].call("PROJECT", "CREATE", project)
        for node in cluster.nodes:
            with node.client(project) as one, node.client(project) as two:

                def refusals(one=one, two=two):
                    return str(errors(one, *[("GET", "k")] * 20) + errors(two, ("GET", "k")))

                for limit, text in (("RATE", "of 1 requests"), ("CONNECTIONS", "per_project")):
                    set_limits(cluster[1], project, limit, 1)
                    wait_for(lambda text=text: text in refusals(), limit)
                    set_limits(cluster[1], project, limit, "DEFAULT")
                    wait_for(lambda: refusals() == "[]", "the default")

    def check_known_load(self, rounds, size):
        build()
        cluster = self.start_cluster(shards=1, usage_interval_ms=500)
        cluster.wait_newest_level()
        cluster[1].call("PROJECT", "CREATE", MOVING)
        addresses = [f"{node.host}:{node.port}" for node in cluster.nodes]
        command = ["node", f"{TESTS}/usage-load.cjs", MOVING, *addresses]
        load = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.addCleanup(load.wait)
        self.addCleanup(load.kill)
        self.assertEqual(load.stdout.readline(), b"started\n")
        for node in cluster.nodes * rounds:
            with node.client(MOVING) as client:
                self.assertEqual(errors(client, *[("SET", "k", "v"), ("GET", "k")] * size), [])
            for _ in range(size):
                Api(node)("PUT", "key", {"value": "v"}, project=MOVING, key="k")
                Api(node).get("key", project=MOVING, key="k")
            if node.id == 2:
                self.succeeds(cluster, "cluster", "split", shard_of(node, MOVING))
            node.stop()
            node.start()
            cluster.wait_ready(60)
        calls, each = int(load.communicate(timeout=90)[0]), 3 * rounds * size
        # PUT also reads the new version.
        totals = {"reads": 3 * each + 1, "writes": 2 * each + calls, "refused": 0}
        wait_totals(cluster[1], MOVING, **totals)
        self.assertEqual(shard_of(cluster[1], MOVING), rounds)
        return cluster, totals

    def test_totals_are_exact_across_a_rolling_restart_a_split_and_a_restore(self):
        cluster, totals = self.check_known_load(1, 20)
        set_limits(cluster[1], MOVING, "RATE", 77, "STATE", "SUSPENDED")
        backup = os.path.join(cluster.directory, "backup")
        self.succeeds(cluster, "backup", backup)
        restored = self.make_cluster(1, shards=3)
        export = ("restore", backup, "--project", MOVING, "--config", cluster[1].config_path)
        self.assertIn('"calls"', str(run_server(*export)))
        self.restore_into(restored, backup)
        restored.start().wait_newest_level()
        wait_totals(restored[1], MOVING, **totals)
        with restored[1].client(MOVING) as client:
            self.assertEqual(fields(client.call("PROJECT", "LIMITS"))["requests_per_second"], 77)
            self.assertIn("suspended", errors(client, ("GET", "k"))[0])

    @big
    def test_totals_stay_exact_over_many_rounds(self):
        self.check_known_load(int(os.environ.get("USAGE_ROUNDS", 6)), 500)

    @big
    def test_100_000_projects_are_counted_within_the_memory_goal(self):
        cluster = self.start_cluster()
        cluster.wait_newest_level()
        node, projects = cluster[1], [f"project-{i}" for i in range(100000)]
        with node.client(timeout_s=60) as client:
            for at in range(0, len(projects), 1000):
                uses = [(("PROJECT", "USE", p), ("SET", "k", "v")) for p in projects[at:][:1000]]
                self.assertEqual(errors(client, *(c for use in uses for c in use)), [])
            wait_for(lambda: total(client, projects[-1], "writes"), "the last report", 120)
            for project in projects[::1000]:
                wait_totals(client, project, writes=1)
            # The statistics are full, but a busy project still gets counters.
            probe = [("PROJECT", "USE", projects[-1]), ("STRLEN", "k"), ("PROJECT", "STATS")]
            wait_for(lambda: "strlen" in str(client.pipeline(probe)), "the project's statistics")
        cluster.wait_caught_up()
        resident_mib = [round(each.rss_mib()) for each in cluster.nodes]
        self.report(f"resident MiB: {resident_mib}")
        if not Options.sanitizer():
            self.assertLess(max(resident_mib), 200)
