"""docs/commands.md against a real node: every command in every role."""

from harness.case import ClusterTest, asan, gate_asan, quick
from harness.fixtures.permissions import EXAMPLES, PROJECT, RESTRICTED, ROLES, documented, registered
from harness.resp import Client, ReplyError

# `x` is a stream with the group `g`.
EXAMPLES.update({name: tuple(words.split()) for name, words in {
    "xack": "x g 1", "xadd": "x * a 1", "xautoclaim": "x g c 0 0", "xclaim": "x g c 0 1", "xdel": "x 1",
    "xgroup create": "x h 0", "xgroup createconsumer": "x g c", "xgroup delconsumer": "x g c",
    "xgroup destroy": "x g", "xgroup setid": "x g 0", "xinfo consumers": "x g", "xinfo groups": "x",
    "xinfo stream": "x", "xlen": "x", "xpending": "x g", "xrange": "x - +", "xread": "STREAMS x 0",
    "xreadgroup": "GROUP g c STREAMS x >", "xrestore": "x 4 entry 1 a 1", "xrevrange": "x + -",
    "xsetid": "x 1", "xtrim": "x MAXLEN 0",
}.items()})  # fmt: skip
EXAMPLES |= {"linsert": ("c", "AFTER", "x", "y"), "lmove": ("c", "t", "LEFT", "LEFT")}
EXAMPLES |= {"bqtake": ("c", "1"), "qextend": ("c", "a", "1", "100"), "qrestore": tuple("c a x due 0 0 1 0 0 e".split())}

# Commands that may be given and then answer with an error of their own.
OWN_ERRORS = {
    "cluster replace": "no node", "cluster add": "no node", "cluster backup": "not in progress", "cluster archive": "no replica of shard 64", "cluster remove": "no node",
    "cluster drain": "no node", "cluster transfer": "no shard", "config set": "settings cannot be changed", "discard": "without MULTI",
    "exec": "without MULTI", "evalsha": "NOSCRIPT", "evalsha_ro": "NOSCRIPT", "object freq": "LFU", "script kill": "NOTBUSY",
    "script show": "NOSCRIPT", "unwatchkeys": "",
    "cluster split": "not a number from", "cluster isolate": "project", "cluster recover": "nothing to recover",
    "client tracking": "RESP3", "client caching": "OPTIN", "client context": "MULTIPLEX", "client multiplex": "window",
    "lset": "no such key", "stage commit": "not in progress", "stage use": "not in progress",
}  # fmt: skip


class AclTest(ClusterTest):
    def start_with_auth(self):
        cluster = self.make_cluster(1, shards=1)
        cluster.require_authentication()
        cluster.start()
        self.closed = cluster[1]
        self.admin = Client(self.closed.port, credentials=("admin", cluster.admin_secret))
        self.addCleanup(self.admin.close)
        self.users = {"admin": ("admin", cluster.admin_secret), "service": ("service", cluster.service_secret)}
        self.users["writer"] = (PROJECT, self.admin.call("PROJECT", "CREATE", PROJECT, "TOKEN", "READWRITE"))
        self.users["reader"] = (PROJECT, self.admin.call("PROJECT", "TOKEN", "ADD", PROJECT, "READONLY"))
        for role in ("platform", *RESTRICTED):
            self.users[role] = (role, self.admin.call("CREDENTIAL", "CREATE", role, role))
        self.users["none"] = self.users["writer"]
        self.admin.call("PROJECT", "USE", PROJECT)

    def start_open(self):
        cluster = self.start_cluster(1, shards=1)
        self.opened = cluster[1]
        self.users["open"] = (PROJECT, "anything")
        self.anybody = Client(self.opened.port, PROJECT)
        self.addCleanup(self.anybody.close)

    def connect(self, role):
        client = Client(self.opened.port if role == "open" else self.closed.port)
        if role != "none":
            client.call("AUTH", *self.users[role])
        if role in ("service", "platform", "admin"):
            client.call("PROJECT", "USE", PROJECT)
        return client

    def prepare(self, role, number, has_stream=False):
        """The keys that the examples need, and a project to spare."""
        helper = self.anybody if role == "open" else self.admin
        helper.pipeline([("PROJECT", "CREATE", "spare"), ("FLUSHDB",), ("SET", "s", "5")])
        if has_stream:
            helper.call("XGROUP", "CREATE", "x", "g", "0", "MKSTREAM")
        self.words = {"@user": self.users[role][0], "@secret": self.users[role][1], "@new": f"new-{role}-{number}"}

    def outcome(self, role, name, example):
        """yes, NOAUTH or NOPERM, as the node answers."""
        arguments = [self.words.get(word, word) for word in example]
        with self.connect(role) as client:
            try:
                client.call(*name.split(" "), *arguments)
            except ReplyError as error:
                if error.code in ("NOAUTH", "NOPERM"):
                    return error.code
                self.assertIn(name, OWN_ERRORS, f"{name} as {role}: {error.text}")
                self.assertIn(OWN_ERRORS[name], error.text)
            return "yes"

    @gate_asan
    @asan
    def test_every_command_in_every_role(self):
        self.start_with_auth()
        self.start_open()
        known = registered(self.admin)
        matrix = documented(known)
        self.assertEqual(set(known), set(matrix), "docs/commands.md against the node's table")
        different = []
        for role in ROLES + RESTRICTED:
            for number, name in enumerate(sorted(matrix)):
                self.prepare(role, number, has_stream=name.startswith("x"))
                found = self.outcome(role, name, known[name])
                if found != matrix[name][role]:
                    different.append(f"{name} as {role}: {found}, documented is {matrix[name][role]}")
        self.assertEqual(different, [])
        self.report(f"{len(matrix)} commands in {len(ROLES + RESTRICTED)} roles")

    @quick
    @asan
    def test_a_reader_cannot_write_in_disguise(self):
        """Every write within MULTI and behind ONCE."""
        self.start_with_auth()
        known = registered(self.admin)
        matrix = documented(known)
        writes = [name for name, row in matrix.items() if row["reader"] == "NOPERM" and row["writer"] == "yes"]
        self.assertGreater(len(writes), 20)
        session = self.admin.call("ONCE", "OPEN")
        for number, name in enumerate(sorted(writes)):
            self.prepare("reader", number)
            command = (*name.split(" "), *known[name])
            with self.connect("reader") as client:
                replies = client.pipeline([("MULTI",), command, ("EXEC",)])
                self.assertIsInstance(replies[-1], ReplyError, name)
                self.assertIn(replies[-1].code, ("NOPERM", "EXECABORT"), name)
                replies = client.pipeline([("ONCE", session, number + 1, *command)])
                self.assertIsInstance(replies[0], ReplyError, name)
            self.assertEqual(self.admin.call("GET", "s"), b"5", name)
            self.assertEqual(self.admin.call("DBSIZE"), 1, name)
