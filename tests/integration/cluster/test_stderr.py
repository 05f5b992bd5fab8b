"""A node whose standard error blocks or fails."""

import contextlib
import os
import pty
import re
import signal
import socket
import termios
import time

from harness.audit import audit_records
from harness.case import ClusterTest, quick
from harness.cluster import Options
from harness.disk import DiskFaults
from harness.wait import wait_for


class Output:
    """Both ends of a node's standard error. Nothing is read unless the test asks."""

    def __init__(self, reader, writer):
        self.reader, self.writer, self.text = reader, writer, ""
        os.set_blocking(reader, False)

    def read(self):
        with contextlib.suppress(BlockingIOError):
            while data := os.read(self.reader, 1 << 20):
                self.text += data.decode()
        return self.text

    def block(self):
        """Leaves no room for another line."""
        if os.isatty(self.writer):
            termios.tcflow(self.writer, termios.TCOOFF)
            return
        os.set_blocking(self.writer, False)
        with contextlib.suppress(BlockingIOError):
            while True:
                os.write(self.writer, b"\n" * 64)
        os.set_blocking(self.writer, True)

    def unblock(self):
        if os.isatty(self.writer):
            termios.tcflow(self.writer, termios.TCOON)


def socket_pair():
    return tuple(end.detach() for end in socket.socketpair())


class BlockedStderrTest(ClusterTest):
    def start(self, make_ends=os.pipe):
        self.cluster = self.make_cluster(1, shards=1)
        self.node = self.cluster[1]
        self.output = Output(*make_ends())
        self.addCleanup(os.close, self.output.writer)
        self.addCleanup(os.close, self.output.reader)
        self.node.run(Options.binary, {}, stderr=self.output.writer)
        self.cluster.wait_settled()
        self.assertEqual(self.node.call("SET", "key", "value"), "OK")

    def figure(self, name):
        return int(self.node.info("figures")[name])

    def set_quotas(self, first, count):
        """Each command has one audit record, which includes its number."""
        with self.node.client() as client:
            quotas = range(10**9 + first, 10**9 + first + count)
            commands = [("PROJECT", "SET-QUOTA", "default", quota) for quota in quotas]
            self.assertEqual(set(client.pipeline(commands)), {"OK"})

    def recorded(self):
        found = re.findall(r"project.set-quota target=default detail=(\d+)", self.output.read())
        return [int(quota) - 10**9 for quota in found]

    def gaps(self, log):
        found = re.findall(r'event="log lines lost" lines=\d+ audit_records=(\d+)', log)
        return [int(count) for count in found]

    @quick
    def test_requests_continue_and_the_records_follow_later(self):
        for make_ends in (os.pipe, socket_pair, pty.openpty):
            with self.subTest(make_ends.__name__):
                self.start(make_ends)
                self.set_quotas(0, 1)
                if make_ends is not pty.openpty:  # A terminal passes its input on asynchronously.
                    self.assertEqual(self.recorded(), [0], "the record precedes the reply")
                self.output.block()
                self.set_quotas(1, 99)
                self.assertEqual(self.node.call("EVAL", "return redis.call('INCR', 'n')", 0), 1)
                self.assertGreater(self.figure("stderr_queued_bytes"), 0)
                self.output.unblock()
                wait_for(lambda: self.recorded() == list(range(100)), "all records in order")
                self.assertEqual(self.figure("stderr_lost_lines_total"), 0)

    @quick
    def test_lost_records_are_counted_and_reported_in_their_place(self):
        self.start()
        self.output.block()
        sent = 0
        while self.figure("audit_records_lost_total") == 0:
            self.set_quotas(sent, 1000)
            sent += 1000
            self.assertLessEqual(self.figure("stderr_queued_bytes"), 3 << 20)
        self.assertEqual(self.node.call("GET", "key"), b"value")
        lost = self.figure("audit_records_lost_total")
        wait_for(lambda: sum(self.gaps(self.output.read())) == lost, "the report of the gap")
        self.set_quotas(sent, 1)
        wait_for(lambda: self.recorded() == [*range(sent - lost), sent], "the other records")
        after_gap = self.output.text.rpartition('event="log lines lost"')[2]
        self.assertEqual(len(audit_records(after_gap)), 1)

    @quick
    def test_the_next_start_reports_records_that_were_waiting(self):
        def kill():
            wait_for(lambda: os.path.exists(backlog), "the count to be saved")
            self.node.kill()

        def close_and_stop():
            with open(os.devnull, "rb") as null:
                os.dup2(null.fileno(), self.output.reader)
            wait_for(lambda: self.figure("audit_records_lost_total") == 1, "the write to fail")
            self.node.stop()

        for end in (kill, lambda: self.node.stop(), close_and_stop):
            with self.subTest(end.__name__):
                self.start()
                backlog = os.path.join(self.node.data, "audit-backlog")
                self.output.block()
                self.set_quotas(0, 1)
                end()
                self.cluster.start()
                self.assertEqual(self.gaps(self.node.log()), [1])
                wait_for(lambda: not os.path.exists(backlog), "the count to be removed")

    def test_the_last_lines_reach_a_reader_that_returns(self):
        self.start()
        self.output.block()
        self.set_quotas(0, 100)
        self.node.send_signal(signal.SIGTERM)
        wait_for(lambda: self.output.read() and not self.node.is_running(), "the node to stop")
        self.assertEqual(self.recorded(), list(range(100)))
        self.assertIn("event=stopped", self.output.text)

    def test_a_slow_reader_gets_the_crash_report_and_does_not_prevent_a_stop(self):
        def read_a_little():
            with contextlib.suppress(BlockingIOError):
                self.output.text += os.read(self.output.reader, 4096).decode()
            time.sleep(0.2)
            return not self.node.is_running()

        crashes = [] if Options.sanitizer() else [signal.SIGSEGV]
        for number in (signal.SIGTERM, *crashes):
            with self.subTest(number.name):
                self.start()
                self.node.may_report = number == signal.SIGSEGV
                self.output.block()
                self.set_quotas(0, 5000)
                self.node.send_signal(number)
                wait_for(read_a_little, "the node to end")
                self.assertLess(len(self.recorded()), 5000)
                self.assertEqual("event=crash" in self.output.text, number == signal.SIGSEGV)

    def test_a_lost_count_of_suppressed_records_is_reported(self):
        self.start()
        self.output.block()
        with self.node.client("shop") as client:
            self.assertEqual(set(client.pipeline([("FLUSHDB",)] * 200)), {"OK"})
        self.node.stop()
        self.cluster.start()
        self.assertEqual(self.gaps(self.node.log()), [60 + 1])

    def test_a_crash_ends_the_process_with_or_without_a_reader(self):
        if Options.sanitizer():
            self.skipTest("the sanitizer reports crashes itself")
        for is_read in (True, False):
            with self.subTest(is_read=is_read):
                self.start()
                self.node.may_report = True
                self.output.block()
                self.set_quotas(0, 100)
                self.node.send_signal(signal.SIGSEGV)
                if is_read:
                    wait_for(lambda: "backtrace:" in self.output.read(), "the report")
                    self.assertIn("detail=1000000099", self.output.text.partition("event=crash")[0])
                self.assertEqual(self.node.wait_exit(), -signal.SIGSEGV)

    def test_a_fatal_error_ends_the_process_without_a_reader(self):
        self.cluster = self.make_cluster(1, shards=1)
        node, faults = self.cluster[1], DiskFaults(self.cluster.directory)
        output = Output(*os.pipe())
        self.addCleanup(os.close, output.reader)
        self.addCleanup(os.close, output.writer)
        node.may_report = True
        node.run(Options.binary, faults.environment(), stderr=output.writer)
        self.cluster.wait_settled()
        output.block()
        faults.fail()
        with node.client() as client:
            client.send("SET", "key", "value")
            self.assertEqual(node.wait_exit(), -signal.SIGABRT)
