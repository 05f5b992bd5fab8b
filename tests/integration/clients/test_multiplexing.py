"""The lanes of a multiplexed connection are independent, and each has its own limits."""

import contextlib
import signal

from harness.case import ClusterTest, asan, quick
from harness.lanes import CLOSE, CREDIT, DATA, DATA_MAX, OPEN, REFUSE, SET_WINDOW, WINDOW
from harness.lanes import STOPPING, Multiplexed, frame
from harness.resp import Client, ReplyError, encode
from harness.wait import wait_for

LARGE = bytes(range(256)) * 4096


class MultiplexingTest(ClusterTest):
    def start(self, n=1, **settings):
        self.cluster = self.make_cluster(n, shards=1, **settings)
        self.cluster.require_authentication()
        self.node = self.cluster.start()[1]
        self.tokens = {
            name: self.node.call("PROJECT", "CREATE", name, "TOKEN", "READWRITE") for name in "ab"
        }
        self.shared = self.connect()

    def connect(self, **options):
        return self.enterContext(Multiplexed(self.node.port, **options))

    def lane(self, name, *options, over=None):
        return (over or self.shared).lane(name, "TOKEN", self.tokens[name], *options)

    def assert_error(self, pattern, lane, *command):
        with self.assertRaisesRegex(ReplyError, pattern):
            lane.call(*command)

    def revoke(self, name):
        self.node.call("PROJECT", "TOKEN", "REVOKE", name, self.tokens[name][4:20])

    @quick
    @asan
    def test_unread_replies_and_partial_commands_hold_up_only_their_lane(self):
        self.start(max_output="64KiB")
        unread, partial, quiet = self.lane("a"), self.lane("a"), self.lane("b")
        unread.call("SET", "large", LARGE)
        unread.send_raw(encode("GET", "large") * 3 + encode("INCR", "n") * 1000)
        command = encode("SET", "partial", LARGE)
        partial.send_raw(command[:-10])
        self.assertEqual(quiet.pipeline([("INCR", "n"), ("GET", "large")]), [1, None])
        self.assertEqual([unread.read() for _ in range(1003)], [LARGE] * 3 + list(range(1, 1001)))
        partial.send_raw(command[-10:])
        self.assertEqual(partial.read(), "OK")

    @quick
    @asan
    def test_nothing_runs_after_a_failed_context(self):
        self.start()
        lane = self.lane("a")
        lane.call("SET", "owner", "a")
        good = "a", "TOKEN", self.tokens["a"]
        forged = self.tokens["a"][:-9] + b"x" * 9
        for code, *context in (
            ("WRONGPASS", "b", "TOKEN", self.tokens["a"]),
            ("WRONGPASS", "a", "TOKEN", forged),
            ("WRONGPASS", "a", "TOKEN", b"ikc" + forged[3:]),
            ("WRONGPASS", "admin", "TOKEN", "x"),
            ("NOAUTH", "a"),
            ("ERR", *good, "DB", 16),
            ("ERR", *good, "SESSION", "EVENTUAL", 0),
        ):
            lane.send("CLIENT", "CONTEXT", *context)
            transaction = ("MULTI",), ("WATCHVER", "k", 0), ("DEL", "owner"), ("EXEC",)
            replies = lane.pipeline([("FLUSHDB",), *transaction])
            self.assertEqual({reply.code for reply in replies}, {code}, context)
            lane.send("CLIENT", "CONTEXT", *good)
            self.assertEqual(lane.pipeline([("MULTI",), ("GET", "owner"), ("EXEC",)])[-1], [b"a"])
        login = "AUTH", "b", self.tokens["b"]
        for command in login, ("SELECT", 1), ("RESET",), ("READONLY",), ("BLPOP", "l", 0):
            self.assert_error("multiplexed connection", self.lane("a"), *command)
        self.assertIsNone(self.lane("a", "DB", 1).call("GET", "owner"))

    @quick
    @asan
    def test_a_revocation_ends_only_the_lanes_of_its_token(self):
        self.start(login_failures=2)
        watches = {name: self.lane(name) for name in "ab"}
        for watch in watches.values():
            watch.call("WATCHKEYS", "")
        self.revoke("a")
        self.assertIn(b"-NOAUTH", watches["a"].read_rest())
        self.assert_error("^NOAUTH", self.lane("a"), "GET", "k")
        for _ in range(30):
            self.assert_error("^WRONGPASS", self.lane("a"), "GET", "k")
        self.lane("b", over=self.connect()).call("SET", "k", 1)
        wait_for(lambda: watches["b"].read()[2:] == [b"set", b"k"], "the other project's event")

    @quick
    def test_lanes_have_the_role_of_their_connection_until_it_is_revoked(self):
        self.start()
        roles = "platform", "monitor"
        secrets = {role: self.node.call("CREDENTIAL", "CREATE", role, role) for role in roles}
        platform, monitor = (self.connect(credentials=pair) for pair in secrets.items())
        self.assert_error("^NOPERM", monitor.lane("a"), "GET", "k")
        self.assert_error("^NOAUTH", self.shared.lane(), "PING")
        self.assert_error("cannot use project tokens", self.lane("a", over=platform), "GET", "k")
        self.assertEqual(platform.lane("a").call("SET", "k", 1), "OK")
        self.node.call("CREDENTIAL", "REVOKE", "platform")
        self.assertIn(frame(CLOSE, 2), platform.read_rest())

    @quick
    def test_lanes_are_not_connections_of_their_project(self):
        self.start(max_connections_per_project=1)
        lanes = [self.lane(name) for name in "aaab"]
        self.assertEqual([lane.call("INCR", "n") for lane in lanes], [1, 2, 3, 1])
        with Client(self.node.port, credentials=("a", self.tokens["a"])) as tenant:
            self.assertEqual(self.lane("a", over=self.connect()).call("INCR", "n"), 4)
            self.assertEqual(tenant.call("CLIENT", "KILL", "TYPE", "normal"), 4)
        self.assertEqual(lanes[0].read_rest(), b"")
        self.assertEqual(lanes[3].call("INCR", "n"), 2)

    @quick
    def test_one_project_cannot_fill_the_node_with_multiplexed_connections(self):
        self.start(max_connections=64)
        # The refusal closes the connection, so the request must arrive together with its context.
        request = encode("CLIENT", "CONTEXT", "a", "TOKEN", self.tokens["a"]) + encode("GET", "k")
        with self.assertRaisesRegex(ReplyError, "fair share of max_connections"):
            for _ in range(64):
                lane = self.connect().lane()
                lane.send_raw(request)
                lane.read()
        self.assertIsNone(self.lane("b", over=self.connect()).call("GET", "k"))

    def test_one_connection_cannot_take_all_lanes(self):
        self.start()
        lanes = [self.shared.lane() for _ in range(32768)]
        lanes[-1].read_rest()
        self.assertEqual(lanes[-1].ended_by, REFUSE)
        other = self.connect()
        for count in range(1, 100):
            self.assertEqual(self.lane("b", over=other).call("INCR", "n"), count)
        self.assert_error("the rest for requests", self.lane("b", over=other), "WATCHKEYS", "")

    def test_small_buffers_of_many_lanes_respect_max_memory(self):
        self.start(max_memory="256MiB", max_memory_inflight="32MiB", receive_timeout_ms=600000)
        lanes = [self.lane("a") for _ in range(10000)]
        idle = lanes.pop()
        idle.call("PING")
        start = encode("SET", "k", LARGE[:32000])[:31000]
        for lane in lanes:
            lane.send_raw(start)

        def is_any_refused():
            for lane in lanes:
                if lane.pending.startswith(b"-BUSY"):
                    return True
            lanes[0].send_raw(b"x")
            with contextlib.suppress(ReplyError):
                idle.call("PING")
            return False

        wait_for(is_any_refused, "a refusal")

    def test_a_stalled_lane_times_out_alone(self):
        self.start(receive_timeout_ms=4000, send_timeout_ms=4000, idle_timeout_ms=4000)
        unread, partial, watch = self.lane("a"), self.lane("a"), self.lane("b")
        watch.call("WATCHKEYS", "")
        unread.call("SET", "large", LARGE)
        unread.send("GET", "large")
        partial.send_raw(b"*2\r\n")
        wait_for(lambda: watch.read() and unread.ended_by and partial.ended_by, "both timeouts")
        self.assertEqual(self.lane("b").call("INCR", "n"), 1)

    @quick
    @asan
    def test_a_violation_closes_the_connection(self):
        self.start()
        hold = encode("CLIENT", "CONTEXT", "a", "TOKEN", self.tokens["a"])
        hold += encode("EVAL", "while true do end", 0) + encode("GET", "k")
        flood = frame(OPEN, 1, hold) + frame(DATA, 1, b"\n" * DATA_MAX) * (WINDOW // DATA_MAX)
        for bad in (
            encode("PING"),
            frame(OPEN, 1) * 2,
            frame(OPEN, 1, size=DATA_MAX + 1),
            frame(OPEN, 1) + frame(CREDIT, 1, size=1),
            frame(REFUSE, 1),
            frame(STOPPING, 1),
            frame(SET_WINDOW, 0, size=WINDOW + 1),
            frame(OPEN, 1) + frame(SET_WINDOW, 0, size=WINDOW),
            flood,
        ):
            connection = self.connect()
            connection.send_raw(bad)
            self.assertIn(connection.read_rest(), (b"", frame(CLOSE, 1)))
        with Client(self.node.port) as eager:
            refusal, _ = eager.pipeline([("CLIENT", "MULTIPLEX", WINDOW), ("PING",)])
            self.assertIn("last command", refusal.text)

    @quick
    @asan
    def test_a_shutdown_completes_a_reply_that_needs_credit(self):
        self.start()
        lane, idle = self.lane("a"), self.lane("b")
        lane.call("SET", "large", LARGE[:100000])
        lane.send("GET", "large")
        wait_for(lambda: idle.call("PING") and lane.pending, "the start of the reply")
        self.node.process.send_signal(signal.SIGTERM)
        self.assertEqual(idle.read_rest(), b"")
        late = self.lane("b")
        self.assertEqual((late.read_rest(), late.ended_by), (b"", STOPPING))
        self.assertEqual(lane.read(), LARGE[:100000])
        self.assertEqual(lane.read_rest(), b"")
        self.node.process.wait(60)
        self.node.stop()

    def test_follower_reads_continue_without_a_quorum_but_new_logins_do_not(self):
        self.start(3, request_timeout_ms=3000)
        self.lane("a", "SESSION").call("SET", "k", 1)
        self.assertEqual(self.lane("a", "SESSION").call("GET", "k"), b"1")
        self.assertIsNone(self.lane("b").call("GET", "k"))
        resumed = self.connect(credentials=("admin", self.cluster.admin_secret))
        self.cluster[2].kill()
        self.cluster[3].kill()
        self.assertEqual(self.lane("a", "EVENTUAL", 0).call("GET", "k"), b"1")
        self.assert_error("^NOLEADER", resumed.lane("a", "RESUMED"), "GET", "k")
        new = self.connect()
        self.assert_error("^NOLEADER", self.lane("a", "EVENTUAL", 0, over=new), "GET", "k")
        self.assert_error("^NOLEADER", self.lane("a", over=new), "SLOWLOG", "GET")
