"""Commands and transactions of more than 65,536 words."""

from harness.case import ClusterTest, big, long
from harness.resp import ReplyError

TRANSACTION_COMMANDS = 290_000  # The result of this many always fits in a peer message.


def keys(count):
    return [b"%d" % i for i in range(count)]


def store(client, names):
    for at in range(0, len(names), 50_000):
        client.call("MSET", *[word for name in names[at : at + 50_000] for word in (name, b"")])


class LongCommandsTest(ClusterTest):
    def connect(self, n, **settings):
        cluster = self.start_cluster(n, shards=1, request_timeout_ms=120_000, **settings)
        node = [*cluster.others(cluster.leader_of()), cluster[1]][0]
        return self.enterContext(node.client(timeout_s=150))

    def test_through_a_follower(self):
        client, names = self.connect(3), keys(70_000)
        store(client, names[:40_000])
        self.assertEqual(client.call("EXISTS", *names), 40_000)
        replies = client.pipeline([("MULTI",), ("DEL", *names[1:]), ("DBSIZE",), ("EXEC",)])
        self.assertEqual(replies[-1], [39_999, 1])
        self.assertEqual(client.call("ONCE", client.call("ONCE", "OPEN"), 1, "DEL", *names), 1)
        for command in "INFO", "WATCH":
            with self.assertRaisesRegex(ReplyError, "^TOOBIG 70001 arguments .* 65536"):
                client.call(command, *names)

    def fill_reply(self, first, n_commands):
        """Sends a transaction whose first results take exactly 60 MiB, followed by empty ones."""
        client = self.connect(3, election_ms=3000)
        header = 18
        client.call("SET", "k", b"x" * ((1 << 20) - header))
        # The number of results takes 4 bytes, and `first` adds a header.
        client.call("SET", "last", b"x" * ((1 << 20) - 2 * header - 4))
        commands = [("MULTI",), first, *[("GET", "k")] * 59, ("GET", "last")]
        commands += [("GET", "x")] * (1 + n_commands - len(commands))
        for at in range(0, len(commands), 10_000):
            client.pipeline(commands[at : at + 10_000])
        return client, client.pipeline([("EXEC",)])[0]

    @long
    def test_the_largest_reply_of_a_transaction_reaches_a_follower(self):
        _, replies = self.fill_reply(("EXISTS", "k"), TRANSACTION_COMMANDS)
        self.assertEqual(len(replies), TRANSACTION_COMMANDS)
        self.assertEqual([type(reply) for reply in replies[1:61]], [bytes] * 60)
        self.assertEqual(set(replies[61:]), {None})

    @long
    def test_a_read_that_exceeds_a_peer_message_is_refused(self):
        client, reply = self.fill_reply(("EXISTS", "k"), 320_000)
        self.assertRegex(str(reply)[:100], "^TOOBIG .* too large to send between nodes")
        self.assertEqual(client.call("EXISTS", "k"), 1)

    @long
    def test_a_write_that_exceeds_a_peer_message_gets_its_reply(self):
        client, replies = self.fill_reply(("INCR", "n"), 320_000)
        self.assertEqual((replies[0], len(replies)), (1, 320_000))
        self.assertEqual(client.call("GET", "n"), b"1")

    @big
    def test_a_million_keys(self):
        client, names = self.connect(1), keys(1_000_000)
        store(client, names)
        self.assertEqual(client.call("DEL", *names), len(names))

    @big
    def test_a_deletion_beyond_the_budget_changes_nothing(self):
        client, names = self.connect(1, max_memory="400MiB"), keys(900_000)
        store(client, names)
        with self.assertRaisesRegex(ReplyError, "^TOOBIG .*memory"):
            client.call("DEL", *names)
        self.assertEqual(client.call("DBSIZE"), len(names))
