"""Every byte has an owner, and only that owner is refused.

HOLDINGS is a regular expression that selects the generated scenarios by name. MEMORY_MINUTES sets
the length of the soak with ordinary sessions."""

import itertools
import json
import os
import re
import resource
import threading
import time
from pathlib import Path

from generator.holdings import HOLDINGS, MIB, SIZES, STORED_KEY, Flood, scenarios
from harness.case import ClusterTest, big, long
from harness.cli import invoke_kv
from harness.cluster import Options
from harness.fixtures.metrics import page
from harness.fixtures.rest import OK, Rest
from harness.fixtures.splits import ask_for_split, shard_of
from harness.lanes import Multiplexed
from harness.resp import ReplyError
from harness.server import end_with_parent
from harness.wait import require, wait_for

LIMIT = 1024 * MIB
MAX_MEMORY = LIMIT // 2
CLIENT_KINDS = "connections input large_input requests replies reply_backlog subscriptions".split()
CLIENT_KINDS += ["tracking", "scripts", "forwarded", "http"]


class Sample:
    """The node's metrics, and the heap memory that its ledger does not explain."""

    def __init__(self, node):
        self.text = page(node, "/metrics")
        self.kinds = self.series("invokekv_memory_bytes", "kind")
        self.holders = self.series("invokekv_memory_holder_bytes", "project")
        self.ledger = sum(self.kinds.values())
        self.clients = sum(self.kinds.get(kind, 0) for kind in CLIENT_KINDS)
        self.unexplained = self.value("invokekv_heap_bytes") - self.ledger

    def series(self, name, label):
        found = re.findall(rf'^{name}{{{label}="(.*)"}} (\d+)$', self.text, re.M)
        return {key: int(value) for key, value in found}

    def value(self, name):
        return int(re.search(rf"^{name} (\d+)$", self.text, re.M)[1])


def settled_samples(nodes):
    """The ledger is published twice a second, but the heap is measured on request."""
    samples = [Sample(node) for node in nodes]

    def is_steady():
        time.sleep(0.6)
        earlier = samples.copy()
        samples[:] = map(Sample, nodes)
        return all(
            max(abs(new.ledger - old.ledger), abs(new.unexplained - old.unexplained)) < 2 * MIB
            for old, new in zip(earlier, samples, strict=True)
        )

    wait_for(is_steady, "the memory to settle", 120)
    return samples


class QuietProject(threading.Thread):
    """Writes and reads through every node, also on new connections and over HTTP."""

    def __init__(self, test, nodes, login):
        super().__init__(daemon=True)
        self.test, self.nodes, self.login = test, nodes, login
        self.errors = []
        self.rounds = 0
        self.slowest_s = 0.0
        self.done = threading.Event()

    def visit(self, node):
        with node.client(credentials=self.login, timeout_s=60) as client:
            session = client.call("ONCE", "OPEN")
            client.call("ONCE", session, 1, "SET", "k", bytes(1000))
            client.call("ONCE", "CLOSE", session)
            client.call("GET", "k")
        rest = Rest(self.test, node, ":".join(self.login))
        reply = rest("/set/k", b"v")
        rest.connection.close()
        if reply != (200, OK):
            self.errors.append(f"node {node.id}: HTTP {reply}")

    def run(self):
        for node in itertools.cycle(self.nodes):
            began = time.monotonic()
            try:
                self.visit(node)
            except Exception as error:
                self.errors.append(f"node {node.id}: {error!r}")
            self.slowest_s = max(self.slowest_s, time.monotonic() - began)
            self.rounds += 1
            if self.done.wait(0.03):
                return

    def stop(self):
        rounds = self.rounds
        wait_for(lambda: self.rounds > rounds + len(self.nodes), "the quiet project", 120)
        self.done.set()
        self.join()
        return self.errors


class Ledgers(ClusterTest):
    def start(self, n, has_rlimit=True):
        """RLIMIT_DATA stands in for a cgroup. It also counts the unused stacks of HTTP requests, so
        their tests give the node the settings that it would derive from the limit."""

        def limit_process():
            end_with_parent()
            resource.setrlimit(resource.RLIMIT_DATA, (LIMIT, LIMIT))

        if Options.sanitizer():
            self.skipTest("sanitizers do not run under a memory limit")
        files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        resource.setrlimit(resource.RLIMIT_NOFILE, (files, files))
        settings = {} if has_rlimit else {"max_memory": MAX_MEMORY, "script_memory": LIMIT // 6}
        self.cluster = self.make_cluster(n, shards=8, **settings)
        self.cluster.require_authentication()
        for node in self.cluster.nodes:
            node.run(Options.binary, {}, limit_process if has_rlimit else end_with_parent)
        self.cluster.wait_settled()
        self.cluster.wait_newest_level()
        self.node = self.cluster[1]
        (self.quiet,) = self.create("quiet", 1)

    def create(self, prefix, count):
        names = [f"{prefix}-{number}" for number in range(count)]
        with self.node.client() as admin:
            tokens = admin.pipeline(
                [("PROJECT", "CREATE", name, "QUOTA", MIB, "TOKEN", "READWRITE") for name in names]
            )
        return [(name, token.decode()) for name, token in zip(names, tokens, strict=True)]

    def delete(self, logins):
        with self.node.client() as admin:
            admin.pipeline([("PROJECT", "DELETE", name) for name, _ in logins])

    def peak_bytes(self, node):
        status = Path(f"/proc/{node.process.pid}/status").read_text()
        peak, files = (int(re.search(rf"{n}:\s*(\d+)", status)[1]) for n in ("VmHWM", "RssFile"))
        return (peak - files) << 10

    def run_scenario(self, scenario, logins, slack=32 * MIB, ledger_parts=4):
        """Returns what went wrong. The heap may outgrow the ledger by `slack`, plus a part of the
        ledger's growth for the overhead of the allocator."""
        nodes = self.cluster.nodes
        before = settled_samples(nodes)
        for node in nodes:
            Path(f"/proc/{node.process.pid}/clear_refs").write_text("5")  # resets VmHWM
        quiet = QuietProject(self, nodes, self.quiet)
        quiet.start()
        flood = Flood(self.node, logins)
        try:
            scenario.run(flood)
            during = settled_samples(nodes)
            flood.close()
            began = time.monotonic()
            self.await_freed_clients()
            freed_s = time.monotonic() - began
        finally:
            flood.close()
            errors = quiet.stop()
        problems = [f"the quiet project got {len(errors)} errors: {errors[0]}"] if errors else []
        growths = []
        for node, old, new in zip(nodes, before, during, strict=True):
            growths.append(new.unexplained - old.unexplained)
            if growths[-1] > slack + max(new.ledger - old.ledger, 0) // ledger_parts:
                problems.append(f"node {node.id}: {growths[-1] // MIB} MiB more have no owner")
            if self.peak_bytes(node) > MAX_MEMORY * 1.1:
                problems.append(f"node {node.id} used {self.peak_bytes(node) // MIB} MiB")
        self.report(
            f"{scenario.name}: {flood.sessions} sessions, "
            f"peak {max(map(self.peak_bytes, nodes)) // MIB} MiB, "
            f"ledger {during[0].ledger // MIB} MiB, "
            f"unexplained {[each.unexplained // MIB for each in before]} "
            f"{max(growths) / MIB:+.0f} MiB, slowest visit {quiet.slowest_s:.1f} s, "
            f"freed in {freed_s:.0f} s {problems or ''}"
        )
        return problems

    def await_freed_clients(self):
        def is_freed():
            sample = Sample(self.node)
            require(sample.clients < 2 * MIB, sample.kinds)
            require(sample.kinds.get("requests", 0) < 10_000, sample.kinds)
            return True

        wait_for(is_freed, "the clients' memory to be freed", 60, 0.2)

    def await_released_sessions(self):
        for node in self.cluster.nodes:
            wait_for(lambda n=node: Sample(n).kinds.get("once", 0) < 10_000, "the release", 60)


class GeneratedHoldingsTest(Ledgers):
    def run_all(self, is_http):
        pattern = os.environ.get("HOLDINGS", "")
        chosen = [s for s in scenarios() if s.is_http == is_http and re.search(pattern, s.name)]
        if not chosen:
            self.skipTest("HOLDINGS selects no scenario of this test")
        self.start(3, has_rlimit=not is_http)
        logins = self.create("loud", 200)
        for login in logins:
            self.node.call("SET", STORED_KEY, bytes(SIZES["large"][1]), credentials=login)
        for number, scenario in enumerate(chosen):
            is_own = scenario.is_replicated
            used = self.create(f"own{number}", scenario.projects) if is_own else logins
            with self.subTest(scenario.name):
                self.assertEqual(self.run_scenario(scenario, used[: scenario.projects]), [])
            if is_own:
                self.delete(used)
                self.await_released_sessions()

    @big
    def test_resp_and_lanes(self):
        self.run_all(is_http=False)

    @big
    def test_http(self):
        self.run_all(is_http=True)


class OwnerTest(Ledgers):
    def status(self):
        login = "--user", "admin", "--secret-file", self.cluster.settings["admin_token_file"]
        return json.loads(invoke_kv(self.cluster.nodes, *login, "cluster", "status", "--json")[1])

    @long
    def test_the_largest_holder_is_reported_and_disconnected(self):
        self.start(1)
        (scenario,) = (s for s in scenarios() if s.name == "transactions/lanes/small/1")
        logins = self.create("loud", 1)
        self.assertEqual(self.run_scenario(scenario, logins), [])
        self.assertGreater(int(self.node.info()["limit_reached_memory"]), 0)

        flood = Flood(self.node, logins)
        self.addCleanup(flood.close)
        (holding,) = (each for each in HOLDINGS if each.name == "transactions")
        flood.open(holding, "lanes", SIZES["small"][0])
        wait_for(lambda: Sample(self.node).holders.get("loud-0", 0) > 64 * MIB, "the holder")
        wait_for(lambda: self.status()["health"] == "good", "the shortage to end")
        (node,) = self.status()["nodes"]
        self.assertEqual(node["memory_holders"][0]["project"], "loud-0")
        self.assertEqual(max(node["memory_kinds"], key=lambda each: each["bytes"])["kind"], "input")
        with self.node.client(credentials=self.quiet) as client:
            self.assertNotIn(b"loud", client.call("INFO", "everything"))

    @long
    def test_the_ledger_explains_the_heap_of_sessions(self):
        """Nothing is replicated here, so the bound is closer than that of the generated test."""
        self.start(1)
        logins = self.create("loud", 1)
        (scenario,) = (s for s in scenarios() if s.name == "connections/lanes/small/1")
        self.assertEqual(self.run_scenario(scenario, logins, 8 * MIB, ledger_parts=8), [])

    @big
    def test_the_ledger_explains_the_heap_of_unread_replies(self):
        """Most lanes hold either reads that wait for memory, or the errors that have ended them."""
        self.start(1)
        logins = self.create("loud", 1)
        self.node.call("SET", STORED_KEY, bytes(SIZES["large"][1]), credentials=logins[0])
        for scenario in scenarios():
            if re.fullmatch("unread-replies/lanes/.*/1", scenario.name):
                self.assertEqual(self.run_scenario(scenario, logins, 16 * MIB, ledger_parts=16), [])

    @long
    def test_a_deletion_closes_the_sessions_that_hold_memory(self):
        """The name is reused at once, and the sessions of the new project must survive."""
        self.start(1)
        unfinished = ("MULTI",), ("SET", "k", bytes(200_000))
        (old,) = self.create("reused", 1)
        host = self.enterContext(Multiplexed(self.node.port))
        idle, connection = (self.enterContext(self.node.client(credentials=old)) for _ in "12")
        closed = [connection, host.lane(old[0], "TOKEN", old[1])]
        kept = [host.lane(self.quiet[0], "TOKEN", self.quiet[1])]
        for client in closed + kept:
            self.assertEqual(client.pipeline(unfinished), ["OK", "QUEUED"])
        self.delete([old])
        (new,) = self.create("reused", 1)
        kept += [self.enterContext(self.node.client(credentials=new))]
        kept += [host.lane(new[0], "TOKEN", new[1])]
        for client in kept[1:]:
            self.assertEqual(client.pipeline(unfinished), ["OK", "QUEUED"])
        for client in closed:
            error = client.read(raise_errors=False)
            self.assertEqual(str(error), "NOAUTH closed: the project was deleted")
        wait_for(lambda: Sample(self.node).holders[new[0]] < 3 * 200_000, "the release")
        for client in kept:
            self.assertEqual(client.call("EXEC"), ["OK"])
        self.assertEqual(idle.call("AUTH", *new), "OK")

    @long
    def test_queued_scripts_are_charged_and_spare_a_small_project(self):
        """Each loud project is admitted while it holds nothing, so together they fill the queue."""
        self.start(1)
        for login in self.create("loud", 6):
            client = self.enterContext(self.node.client(credentials=login))
            client.send("EVAL", "while true do end", 0, bytes(15 * MIB))
        wait_for(lambda: Sample(self.node).kinds["scripts"] > 64 * MIB, "the queue to fill")
        self.assertGreater(max(Sample(self.node).holders.values()), 29 * MIB)
        with self.node.client(credentials=self.quiet, timeout_s=60) as client:
            (reply,) = client.pipeline([("EVAL", "return 1", 0)])
        self.assertNotIn("too many scripts", str(reply))

    def test_a_transaction_cannot_build_far_beyond_its_quota(self):
        self.start(1)
        (login,) = self.create("small", 1)
        grow = [("SETRANGE", number, 8 * MIB, "x") for number in range(100)]
        with self.node.client(credentials=login) as client:
            reply = client.pipeline([("MULTI",), *grow, ("DEL", *range(100)), ("EXEC",)])[-1]
            self.assertEqual((reply.code, client.call("DBSIZE")), ("QUOTA", 0))
            self.assertLess(self.peak_bytes(self.node), 128 * MIB)
            reply = client.pipeline([("MULTI",), *grow[:3], ("DEL", 0, 1, 2), ("EXEC",)])[-1]
            self.assertEqual(reply[-1], 3)

    @long
    def test_a_deleted_session_is_not_adopted_again_after_a_split(self):
        cluster = self.start_cluster(1, shards=1)
        cluster.wait_newest_level()
        node = cluster[1]
        node.call("SET", "k", "v", project="split")
        ask_for_split(node, "ISOLATE", "split")
        wait_for(lambda: shard_of(node, "split") == 1, "the split")
        session = node.call("ONCE", "OPEN", "TTL", 3600 * 1000, project="split")
        write = "ONCE", session, 1, "INCR", "counter"
        self.assertEqual(node.call(*write, project="split"), 1)
        node.call("PROJECT", "DELETE", "split")
        wait_for(lambda: node.shards()[1]["session_bytes"] == 0, "the results to be freed")
        with self.assertRaisesRegex(ReplyError, "^NOSESSION"):
            node.call(*write, project="split")

    @long
    def test_a_retention_report_fits_the_default_work_limit(self):
        self.start(1)
        report = []
        login = "shop", self.node.call("PROJECT", "CREATE", "shop", "TOKEN", "READWRITE").decode()
        with self.node.client(credentials=login, timeout_s=120) as client:
            for day in range(30):
                client.call("SETBIT", day, 10_000_000, 1)
                for first in range(day + 1):
                    report += [("BITOP", "AND", "both", day, first), ("BITCOUNT", "both")]
            replies = client.pipeline([("MULTI",), *report, ("EXEC",)])[-1]
        self.assertEqual(replies, [1_250_001, 1] * 465)

    @long
    def test_an_operator_can_raise_the_work_limit(self):
        self.start(1)
        login = "shop", self.node.call("PROJECT", "CREATE", "shop", "TOKEN", "READWRITE").decode()
        report = [("MULTI",), *[("BITCOUNT", "days")] * 700, ("EXEC",)]
        with self.node.client(credentials=login, timeout_s=120) as client:
            client.call("SETBIT", "days", 8 * 15 * MIB, 1)
            self.assertIn("max_work", str(client.pipeline(report)[-1]))
            self.node.call("PROJECT", "SET-LIMITS", "shop", "WORK", 2**28)
            self.assertEqual(client.pipeline(report)[-1], [1] * 700)


class OrdinaryLoadTest(Ledgers):
    @big
    def test_five_thousand_projects_are_refused_nothing(self):
        """Each has an open transaction, tracked keys and three abandoned idempotency sessions."""
        self.start(1)
        clients = [
            self.enterContext(self.node.client(credentials=login))
            for login in self.create("tenant", 5000)
        ]
        for client in clients:
            client.pipeline([("HELLO", 3), ("CLIENT", "TRACKING", "ON")])
            sessions = client.pipeline([("ONCE", "OPEN")] * 3)
            writes = [("ONCE", each, n, "SET", n, bytes(1000)) for each in sessions for n in (1, 2)]
            unfinished = ("MULTI",), ("SET", "b", bytes(4000))
            replies = client.pipeline([*writes, ("GET", "a"), *unfinished])
            self.assertEqual(replies, [*["OK"] * 6, None, "OK", "QUEUED"])
        (sample,) = settled_samples([self.node])
        self.report(f"{self.peak_bytes(self.node) // MIB} MiB, ledger {sample.ledger // MIB} MiB")
        for client in clients:
            self.assertEqual(client.call("EXEC"), ["OK"])

    @big
    def test_memory_levels_off(self):
        """Each invocation opens an idempotency session and abandons it, so memory must rise until
        the first ones expire. That takes ten minutes by default, or two fifths of this test."""
        seconds = float(os.environ.get("MEMORY_MINUTES", 25)) * 60
        self.start(3)
        logins = self.create("tenant", 200)
        clients = []
        for (name, token), node in zip(logins, itertools.cycle(self.cluster.nodes)):
            self.node.call("PROJECT", "SET-LIMITS", name, "RATE", 100)
            clients.append(self.enterContext(node.client(credentials=(name, token))))
        began, peaks = time.monotonic(), []
        for number, client in enumerate(itertools.cycle(clients)):
            time.sleep(max(began + number / 50 - time.monotonic(), 0))
            session = client.call("ONCE", "OPEN", "TTL", int(seconds * 400))
            key = f"visit:{number % 2000}"
            replies = client.pipeline([("ONCE", session, 1, "SET", key, bytes(200)), ("GET", key)])
            self.assertFalse([each for each in replies if isinstance(each, ReplyError)])
            if time.monotonic() - began < (len(peaks) + 1) * seconds / 10:
                continue
            sample = Sample(self.node)
            peaks.append(sample.value("process_resident_memory_bytes"))
            kinds = {kind: round(size / MIB, 1) for kind, size in sample.kinds.items()}
            shown = {kind: size for kind, size in kinds.items() if size >= 0.5}
            self.report(f"{len(peaks) * seconds / 600:.1f} min: {peaks[-1] // MIB} MiB, {shown}")
            if len(peaks) == 10:
                break
        self.assertLess(max(peaks[-2:]), max(peaks[:-2]) * 1.05 + 2 * MIB)
