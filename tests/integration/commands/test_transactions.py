"""MULTI, EXEC and WATCH on three nodes: all or nothing, for every observer, whoever dies."""

import random
import threading

from harness.case import ClusterTest, quick, sanitizer
from harness.cluster import Options
from harness.resp import ConnectionLost, ReplyError
from harness.wait import wait_for

ACCOUNTS = 8
BALANCE = 1000


def run_all(threads):
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()


def transact(client, *commands):
    """The answer of EXEC; everything in one round trip."""
    return client.pipeline([("MULTI",), *commands, ("EXEC",)])[-1]


class Failures(list):
    """What threads found wrong: a thread's exception would go unnoticed."""

    def guard(self, function):
        def guarded(*arguments):
            try:
                function(*arguments)
            except Exception as error:  # noqa: BLE001 - the test asserts that there is none
                self.append(repr(error))

        return guarded


class TransactionTest(ClusterTest):
    @quick
    @sanitizer
    def test_everybody_sees_all_or_nothing(self):
        """Two keys change together; readers of all nodes, at all levels, never see them differ."""
        cluster = self.start_cluster(shards=1)
        cluster[1].call("MSET", "a", "0", "b", "0")
        stop = threading.Event()
        failures = Failures()
        seen = []

        @failures.guard
        def write(node):
            with node.client() as client:
                for number in range(150):
                    value = f"{node.id}-{number}"
                    answer = transact(client, ("SET", "a", value), ("GET", "b"), ("SET", "b", value))
                    if answer[0] != "OK" or answer[2] != "OK":
                        failures.append(answer)

        @failures.guard
        def read(node, level):
            with node.client() as client:
                client.call("CONSISTENCY", level)
                pairs = 0
                while not stop.is_set():
                    for pair in (transact(client, ("GET", "a"), ("GET", "b")), client.call("MGET", "a", "b")):
                        pairs += 1
                        if not isinstance(pair, list) or pair[0] != pair[1]:
                            failures.append((node.id, level, pair))
                seen.append(pairs)

        levels = ("LINEARIZABLE", "SESSION", "EVENTUAL")
        readers = [threading.Thread(target=read, args=(node, level)) for node in cluster.nodes for level in levels]
        for reader in readers:
            reader.start()
        run_all([threading.Thread(target=write, args=(node,)) for node in cluster.nodes])
        stop.set()
        for reader in readers:
            reader.join()
        self.assertEqual(failures, [])
        self.assertEqual(len(seen), len(readers))
        self.report(f"{sum(seen)} pairs read during 450 transactions")

    @quick
    @sanitizer
    def test_watch_counts_exactly(self):
        """Clients of all nodes count by WATCH, GET, SET: an increment is lost when EXEC lets a stale one pass."""
        cluster = self.start_cluster(shards=1)
        cluster[1].call("SET", "n", 0)
        rounds = 10 if Options.sanitizer() else 40
        conflicts = []

        failures = Failures()

        @failures.guard
        def count(node, piped):
            with node.client() as client:
                for _ in range(rounds):
                    while not self._count_once(client, piped):
                        conflicts.append(node.id)

        threads = [
            threading.Thread(target=count, args=(node, piped)) for node in cluster.nodes for piped in (False, True)
        ]
        run_all(threads)
        self.assertEqual(failures, [])
        self.report(f"{len(conflicts)} conflicts in {len(threads) * rounds} increments")
        for node in cluster.nodes:
            self.assertEqual(int(node.call("GET", "n")), len(threads) * rounds)
        self.assertGreater(len(conflicts), 0)

    def _count_once(self, client, piped):
        if piped:
            # GET must not be answered from before the moment when the versions are read.
            watched, value = client.pipeline([("WATCH", "n"), ("GET", "n")])
            self.assertEqual(watched, "OK")
        else:
            client.call("WATCH", "n")
            value = client.call("GET", "n")
        answer = transact(client, ("SET", "n", int(value) + 1), ("GET", "n"))
        if answer is None:
            return False
        self.assertEqual(answer, ["OK", str(int(value) + 1).encode()])
        return True

    @sanitizer
    def test_a_bank_keeps_its_total_while_leaders_die(self):
        """Transfers between accounts through all nodes, with kill -9 of the leader: at no moment, and
        through no node, do the balances add up to anything else."""
        cluster = self.start_cluster(shards=1)
        for account in range(ACCOUNTS):
            cluster[1].call("SET", f"account-{account}", BALANCE)
        stop = threading.Event()
        failures = Failures()
        done, unknown, looks = [], [], []

        @failures.guard
        def look(node):
            while not stop.is_set():
                try:
                    with node.client() as client:
                        while not stop.is_set():
                            balances = transact(client, *[("GET", f"account-{a}") for a in range(ACCOUNTS)])
                            if isinstance(balances, ReplyError):
                                continue  # no leader at the moment
                            looks.append(node.id)
                            if sum(map(int, balances)) != ACCOUNTS * BALANCE:
                                failures.append((node.id, balances))
                except ConnectionLost:
                    stop.wait(0.05)

        @failures.guard
        def transfer(node, seed):
            chance = random.Random(seed)
            while not stop.is_set():
                try:
                    with node.client() as client:
                        while not stop.is_set():
                            self._transfer_once(client, chance, done, unknown, failures)
                except ConnectionLost:
                    unknown.append("connection lost")
                    stop.wait(0.05)

        threads = [threading.Thread(target=look, args=(node,)) for node in cluster.nodes]
        threads += [threading.Thread(target=transfer, args=(node, seed)) for node in cluster.nodes for seed in range(2)]
        self._run_while_leaders_die(cluster, threads, stop, done, kills=4)
        self.assertEqual(failures, [])
        cluster.wait_caught_up()
        self.report(f"{len(done)} transfers, {len(unknown)} of unknown outcome, {len(looks)} totals read")
        for node in cluster.nodes:
            balances = node.call("MGET", *[f"account-{a}" for a in range(ACCOUNTS)])
            self.assertEqual(sum(map(int, balances)), ACCOUNTS * BALANCE)
            # The counter of transfers moves with them: none is lost, none is done twice.
            transfers = int(node.call("GET", "transfers"))
            self.assertGreaterEqual(transfers, len(done))
            self.assertLessEqual(transfers, len(done) + len(unknown))

    def _run_while_leaders_die(self, cluster, threads, stop, done, kills):
        for thread in threads:
            thread.start()
        try:
            for _ in range(1 if Options.sanitizer() else kills):
                self._wait_for_more(done, 50)
                victim = cluster.leader_of()
                victim.kill()
                self._wait_for_more(done, 20)
                victim.start()
                cluster.wait_ready()
        finally:
            stop.set()
            for thread in threads:
                thread.join()

    def _transfer_once(self, client, chance, done, unknown, failures):
        """Without WATCH, or with one on both accounts."""
        source, target = chance.sample(range(ACCOUNTS), 2)
        amount = chance.randint(1, 50)
        source, target = f"account-{source}", f"account-{target}"
        if chance.random() < 0.5:
            commands = [("DECRBY", source, amount), ("INCRBY", target, amount), ("INCR", "transfers")]
        else:
            watched, values = client.pipeline([("WATCH", source, target), ("MGET", source, target)])
            if isinstance(watched, ReplyError) or isinstance(values, ReplyError):
                client.pipeline([("UNWATCH",)])
                return
            balances = list(map(int, values))
            commands = [
                ("SET", source, balances[0] - amount),
                ("SET", target, balances[1] + amount),
                ("INCR", "transfers"),
            ]
        try:
            answer = transact(client, *commands)
        except ConnectionLost:
            unknown.append("connection lost")
            raise
        if isinstance(answer, ReplyError):
            if answer.code == "UNCERTAIN":
                unknown.append(answer.text)
            elif answer.code not in ("NOLEADER", "BUSY"):
                failures.append(answer.text)
        elif answer is not None:
            done.append(answer)

    def _wait_for_more(self, done, count):
        goal = len(done) + count
        wait_for(lambda: len(done) >= goal, f"{count} more transfers", 60 * Options.slowdown())

    @sanitizer
    def test_numbered_transactions_happen_once(self):
        """ONCE before EXEC, sent again through other nodes until it is answered, while nodes die: the
        counters of the transactions are exact."""
        cluster = self.start_cluster(shards=1)
        stop = threading.Event()
        failures = Failures()
        done, repeated = [], []

        def attempt(node, session, number):
            try:
                with node.client(timeout_s=10) as client:
                    commands = [("INCR", "a"), ("PING",), ("INCR", "b")]
                    return client.pipeline([("MULTI",), *commands, ("ONCE", session, number, "EXEC")])[-1]
            except ConnectionLost as error:
                return error

        @failures.guard
        def count(name):
            session = None
            while session is None:
                session = cluster[1 + name % 3].call("ONCE", "OPEN")
            number = 0
            while not stop.is_set():
                number += 1
                for attempts in range(1000):
                    answer = attempt(cluster[1 + (name + attempts) % 3], session, number)
                    if isinstance(answer, list):
                        break
                    repeated.append(str(answer))
                    stop.wait(0.05)
                if answer[0] != answer[2] or answer[1] != "PONG":
                    failures.append(answer)
                done.append(answer[0])

        threads = [threading.Thread(target=count, args=(name,)) for name in range(6)]
        self._run_while_leaders_die(cluster, threads, stop, done, kills=3)
        self.assertEqual(failures, [])
        self.report(f"{len(done)} numbered transactions, {len(repeated)} attempts without an answer")
        self.assertEqual(sorted(done), list(range(1, len(done) + 1)))
        self.assertEqual(cluster[2].call("MGET", "a", "b"), [str(len(done)).encode()] * 2)

    @quick
    def test_large_transactions_through_a_follower(self):
        cluster = self.start_cluster(shards=1, request_timeout_ms=30000)
        follower = cluster.others(cluster.leader_of())[0]
        with follower.client(timeout_s=60) as client:
            commands = [("SET", f"key-{number}", number) for number in range(20000)]
            answer = transact(client, *commands)
            self.assertEqual(len(answer), 20000)
            self.assertEqual(set(answer), {"OK"})
            values = [bytes([letter]) * (2 << 20) for letter in b"abcdefg"]
            answer = transact(client, *[("SET", f"large-{n}", value) for n, value in enumerate(values)], ("DBSIZE",))
            self.assertEqual(answer, ["OK"] * 7 + [20007])
            answer = transact(client, *[("GET", f"large-{n}") for n in range(7)])
            self.assertTrue(answer == values, "the values come back as they were set")
            # What an answer has no room for is an error, and not carried out.
            answer = transact(client, *[("GET", "large-0")] * 31, ("GETDEL", "large-0"), ("EXISTS", "large-0"))
            self.assertEqual((answer.code, client.call("EXISTS", "large-0")), ("TOOBIG", 1))
            with self.assertRaisesRegex(ReplyError, "^TOOBIG .*fewer keys"):
                client.call("MGET", *["large-0"] * 33)
            client.call("MULTI")
            for value in values:
                client.call("SET", "x", value)
            with self.assertRaisesRegex(ReplyError, "^TOOBIG transaction of .* exceeds the limit of 17301504 bytes"):
                for value in values:
                    client.call("SET", "x", value)
            with self.assertRaisesRegex(ReplyError, "^EXECABORT"):
                client.call("EXEC")
            self.assertIsNone(client.call("GET", "x"))
