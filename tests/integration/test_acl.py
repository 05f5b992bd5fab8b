"""docs/commands.md against a real node: every command in every role."""

import os
import re

from harness.case import ClusterTest, asan, quick
from harness.cluster import ROOT
from harness.resp import Client, ReplyError

ROLES = ("open", "none", "reader", "writer", "service", "platform", "admin")
RESTRICTED = ("monitor", "backup")
PROJECT = "matrix"

# What stands for the words of a command's syntax: `s` holds 5, `spare` is another project.
WORDS = {
    "key": "s", "source": "s", "destination": "t", "newkey": "t", "value": "x", "message": "x",
    "pattern": "x*", "prefix": "x", "channel": "x", "script": "return 1", "numkeys": "0",
    "sha1": "e0e1f9fabfc9d4800c877a703b823ac0578ff8db", "seconds": "100", "milliseconds": "100000",
    "unix-seconds": "9999999999", "unix-milliseconds": "9999999999999", "increment": "2", "decrement": "2",
    "offset": "1", "start": "0", "end": "1", "index": "0", "cursor": "0", "version": "1", "name": "spare",
    "bytes": "1000", "shard": "63", "node-id": "99", "bit": "1",
}  # fmt: skip

# The commands that take more than their syntax shows, or whose first choice has consequences.
EXAMPLES = {
    "auth": ("@user", "@secret"), "hello": ("3", "AUTH", "@user", "@secret"), "cluster redirect": ("OFF",),
    "cluster backup": ("STATE", "1"), "cluster archive": ("READ", "64", "1"), "config set": ("save", ""),
    "getex": ("s", "PERSIST"), "project create": ("@new",), "project token": ("LIST", "spare"),
    "move": ("missing", "1"), "project use": (PROJECT,), "atomic": ("SUM", "s", "1"), "cluster isolate": ("",),
    "bitfield": ("s", "SET", "u8", "0", "1"), "bitop": ("NOT", "t", "s"),
    "client unblock": ("999999",), "blmove": ("l", "l", "LEFT", "LEFT", "0.001"), "brpoplpush": ("l", "l", "0.001"),
    "blmpop": ("0.001", "1", "l", "LEFT"), "bzmpop": ("0.001", "1", "z", "MIN"),
    **dict.fromkeys(("blpop", "brpop", "bzpopmin", "bzpopmax"), ("missing", "0.001")),
    **{f"stage {action}": (str(n),) for n, action in enumerate(("abort", "begin", "commit", "overdraw", "use"), 1)},
    "command getkeys": ("GET", "s"), "client kill": ("ID", "999999"), "client multiplex": ("1",),
}  # fmt: skip
# `x` is a stream with the group `g`.
EXAMPLES.update({name: tuple(words.split()) for name, words in {
    "xack": "x g 1", "xadd": "x * a 1", "xautoclaim": "x g c 0 0", "xclaim": "x g c 0 1", "xdel": "x 1",
    "xgroup create": "x h 0", "xgroup createconsumer": "x g c", "xgroup delconsumer": "x g c",
    "xgroup destroy": "x g", "xgroup setid": "x g 0", "xinfo consumers": "x g", "xinfo groups": "x",
    "xinfo stream": "x", "xlen": "x", "xpending": "x g", "xrange": "x - +", "xread": "STREAMS x 0",
    "xreadgroup": "GROUP g c STREAMS x >", "xrestore": "x 4 entry 1 a 1", "xrevrange": "x + -",
    "xsetid": "x 1", "xtrim": "x MAXLEN 0",
}.items()})  # fmt: skip

# Commands on collections get a missing key, because `s` is a string.
COLLECTIONS = (b"list", b"hash", b"set", b"sorted-set", b"queue", b"hyperloglog")
COLLECTION_WORDS = WORDS | {
    "key": "c", "source": "c", "numkeys": "1", "count": "1", "stop": "1", "score": "1", "min": "(0", "max": "(1",
}  # fmt: skip
EXAMPLES |= {"linsert": ("c", "AFTER", "x", "y"), "lmove": ("c", "t", "LEFT", "LEFT")}
EXAMPLES |= {"bqtake": ("c", "1"), "qextend": ("c", "a", "1", "100"), "qrestore": tuple("c a x due 0 0 1 0 0 e".split())}


def example(name, syntax, words):
    """The command's arguments: the first choice of its syntax, without what is optional."""
    if name in EXAMPLES:
        return EXAMPLES[name]
    while "[" in syntax:
        syntax = re.sub(r"\[[^][]*\]", "", syntax)
    return tuple(words.get(word, word) for word in syntax.split(" | ")[0].split())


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


def answer(role, least):
    """What a role is answered when `least` is the least one that may give the command."""
    if role == "open" or ROLES.index(role) >= ROLES.index(least):
        return "yes"
    return "NOAUTH" if role == "none" else "NOPERM"


def documented(known):
    """{command: {role: yes, NOAUTH or NOPERM}} of docs/commands.md: names in a row of their least role, or a
    row of their own with it. `known` are the node's commands, with subcommands."""
    with open(os.path.join(ROOT, "docs/commands.md"), encoding="utf-8") as file:
        page = file.read()
    least = {}
    for who, names in re.findall(r"^\| (\w+) \| (`.*`) \|$", page, re.M):
        least.update({name.lower(): who for name in re.findall(r"`([^`]+)`", names)})
    for syntax, who in re.findall(r"^\| `([^`]+)` \| .*? \| (anybody|reader|writer|service|platform|admin) \|", page, re.M):
        words = syntax.lower().split(" ")
        name = " ".join(words[:2])
        least[name if name in known else words[0]] = who
    matrix = {
        name: {role: answer(role, "none" if who == "anybody" else who) for role in ROLES} for name, who in least.items()
    }
    allowed = {name for name, who in least.items() if who == "anybody"}
    for role in RESTRICTED:
        allowed.update(re.findall(r"`([^`]+)`", re.search(rf"^\| `{role}` \|(.*)", page, re.M)[1].lower()))
        for name, row in matrix.items():
            row[role] = "yes" if name in allowed else "NOPERM"
    return matrix


def registered(client):
    """The commands that the node knows, with an example of each; containers that need a subcommand left out."""
    known = {}

    def add(docs):
        for name, fields in zip(docs[::2], docs[1::2]):
            name, about = name.decode().replace("|", " "), dict(zip(fields[::2], fields[1::2]))
            syntax = about[b"syntax"].decode()
            if syntax != "subcommand":
                known[name] = example(name, syntax, COLLECTION_WORDS if about[b"group"] in COLLECTIONS else WORDS)
            add(about.get(b"subcommands", []))

    add(client.call("COMMAND", "DOCS"))
    return known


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

    @quick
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
