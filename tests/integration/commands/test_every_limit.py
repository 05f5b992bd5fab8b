"""A limit has the same error on every path, and a request that meets it has no effect.

The limits are found in the server's sources by their code or kind, so a new one fails this test
until it has a case. test_script_outcomes.py has the limits of the Lua interpreter."""

import json
import re
from pathlib import Path
from typing import Any, Callable, Iterable, NamedTuple

from harness.case import ClusterTest, big, quick
from harness.cluster import ROOT
from harness.fixtures.api import Api
from harness.resp import ReplyError
from harness.sandboxes import limit_script_time

MIB = 1 << 20
MAX_VALUE = 2 * MIB
LONG = "k" * 70000
Command = tuple[Any, ...]


class Case(NamedTuple):
    command: Command
    setup: tuple[Command, ...] = ()
    # The commands that lead up to the limit. Such a case exists only as a transaction.
    earlier: tuple[Command, ...] = ()
    # The paths on which another limit, or none, applies.
    skips: tuple[str, ...] = ()


LARGE = (("SETRANGE", "large", MAX_VALUE - 1, "x"),)
SMALL_QUOTA = (("PROJECT", "SET-QUOTA", "$project", 1000),)
LITTLE_WORK = ("PROJECT", "SET-LIMITS", "$project", "WORK", 10**6)
ADD_TOKEN = ("PROJECT", "TOKEN", "ADD", "$project", "READONLY")
STAGING = (*SMALL_QUOTA, ("STAGE", "BEGIN", 1))
NESTED = ("multi", "script", "multi-exec")
CASES = (
    Case(("SET", LONG, "v")),
    Case(("SET", "", "v")),
    Case(("SET", "k", "v" * (MAX_VALUE + 1)), skips=("script",)),
    Case(("SET", "k", "v" * 2000), SMALL_QUOTA),
    Case(("SET", "k", "", "PX", 2**53)),
    Case(("APPEND", "large", "x"), LARGE),
    Case(("MGET", *["large"] * 33), LARGE),
    Case(("BITOP", "OR", "k", *["large"] * 65), LARGE),
    Case(("GET", "large"), LARGE, earlier=(("GET", "large"),) * 30),
    Case(("SET", "k", "v" * MIB), earlier=(("SET", "k", "v" * MAX_VALUE),)),
    Case(("SUNIONSTORE", "k", *["s"] * 100), (("SADD", "s", *range(5000)), LITTLE_WORK)),
    Case(("DEL", "k"), earlier=tuple(("SETRANGE", i, MAX_VALUE - 1, "x") for i in range(100))),
    Case(("PING", *range(65536)), skips=("script",)),
    Case(("HSCAN", "k", 0, "MATCH", LONG)),
    Case(("SADD", "k", "m" * MAX_VALUE)),
    Case(("SRANDMEMBER", "k", -(2**30)), (("SADD", "k", "m"),)),
    Case(("HMGET", "k", *["f"] * 65), (("HSET", "k", "f", "v" * MIB),)),
    Case(("PFCOUNT", *range(10001)), skips=("script",)),
    Case(("BLPOP", *range(1025), 1), skips=(*NESTED, "pipeline")),
    Case(("XADD", "k", "*", "a", "v" * MIB, "b", "v" * MIB)),
    Case(("XGROUP", "CREATE", "k", "g" * 1025, 0, "MKSTREAM")),
    Case(("XREAD", "STREAMS", *["k"] * 65, *[0] * 65), (("XADD", "k", "*", "f", "v" * MIB),)),
    Case(("QADD", "k", "v", "ID", "i" * 257)),
    Case(("QADD", "k", "v" * (MIB + 1))),
    Case(("QCANCEL", "k", *range(1001))),
    Case(("PUBLISH", LONG, "m")),
    Case(("PUBLISH", "c", "m" * (MIB + 1))),
    Case(("ATOMIC", *["GET", "k"] * 1001)),
    Case(("ATOMIC", *["GET", "large"] * 31), LARGE),
    Case(("ATOMIC", *["SET", "k", "v" * 2600] * 1000)),
    Case(("KEYS", "*" + "a" * 1000 + "b*"), tuple(("SET", f"{i:a>2000}", "") for i in range(30))),
    Case(("BROWSE", LONG)),
    Case(("EVAL", "redis.call('SET', 'k', ('v'):rep(2^21 + 1))", 0)),
    Case(("EVAL", " " * MIB, 0)),
    Case(("EVAL", "for i = 0, 1000 do redis.call('PUBLISH', 'c', i) end", 0)),
    Case(("SET", "k", "v" * MIB), STAGING, earlier=(("STAGE", "USE", 1),)),
    Case(("SET", "k", "v" * MIB), STAGING, earlier=(("STAGE", "COMMIT", 1),)),
    Case(("CONFIG", "GET", *["p" * 1000] * 100)),
    Case(("COMMAND", "INFO", *range(1025))),
    Case(("CLIENT", "SETNAME", "n" * 129)),
    Case(("CLIENT", "LIST", "ID", *range(1, 1026))),
    Case(("CLIENT", "TRACKING", "ON", "BCAST", "PREFIX", LONG)),
    Case(("PUBSUB", "NUMSUB", *range(1025))),
    Case(("SUBSCRIBE", LONG)),
    Case(("WATCH", *[f"{i:060000}" for i in range(40)])),
    Case(("WATCHKEYS", LONG)),
    Case(("PROJECT", "CREATE", "p" * 300)),
    Case(ADD_TOKEN, (ADD_TOKEN,) * 64),
)


def many_keys(count: int) -> tuple[Command, ...]:
    batches = (range(first, min(first + 10000, count)) for first in range(0, count, 10000))
    return tuple(("MSET", *(word for i in batch for word in (f"k{i}", ""))) for batch in batches)


HTTP = ("pipeline", "multi-exec")
MANY_WORDS = ("EXISTS", *["k"] * 60000)
LARGE_EFFECTS = """redis.call('INCR', 'writes')
    for i = 1, 40 do redis.call('SET', i, ('v'):rep(2^20)) end
    return ('r'):rep(24 * 2^20)"""
# These cases need much data, so they are built on demand. Each key begins the expected message.
BIG_CASES: dict[str, Callable[[], Case]] = {
    "the writes and the reply of this script": lambda: Case(("EVAL", LARGE_EFFECTS, 0)),
    "transaction of # commands": lambda: Case(MANY_WORDS, earlier=(MANY_WORDS,) * 17, skips=HTTP),
    "the request has more than # arguments": lambda: Case(
        ("DEL", *["k"] * 10**6), skips=("alone", "multi", "script")
    ),
    "a script call of # bytes": lambda: Case(("EVAL", "return 1", 0, *["v" * MIB] * 64)),
    "entry of # bytes exceeds": lambda: Case(("XADD", "k", "*", "f", "v" * (30 * MIB))),
    "XCLAIM accepts": lambda: Case(
        ("XCLAIM", "k", "g", "c", 0, *[1] * (2**20 - 5)), skips=("script", *HTTP)
    ),
    "the elements have more than": lambda: Case(
        ("SUNIONSTORE", "k", *["s"] * 2300), (("SADD", "s", "m" * 60000),)
    ),
    "KEYS * at most": lambda: Case(("KEYS", "*"), many_keys(100001)),
    "the KEYS reply would exceed": lambda: Case(("KEYS", "k*"), many_keys(100001)),
    "KEYS would have to examine": lambda: Case(("KEYS", "k*x"), many_keys(1000001), skips=NESTED),
    # This case fills the shard, which leaves no project for another path.
    "a shard holds at most # projects": lambda: Case(
        ("PROJECT", "CREATE", "last"),
        tuple(("PROJECT", "CREATE", i) for i in range(99998)),
        skips=(*NESTED, "pipeline"),
    ),
}

# The beginnings of the messages that have no case, by reason.
WITHOUT_CASE: dict[str, tuple[str, ...]] = {
    "a check of the gateway comes first": (
        "key of # bytes exceeds",
        "value of # bytes exceeds",
        "pattern of # bytes exceeds",
        "request of # bytes",
    ),
    "it needs several nodes or an earlier feature level": (
        "the reply of # bytes is too large",
        "'*' could exceed the quota together with the transaction's STAGE COMMIT",
        "the request exceeds the limit of # words",
    ),
    "no transaction or script can contain the command": (
        "a cluster can have # credentials",
        "a cluster has at most # shards",
        "a connection may have at most # subscriptions",
        "at most # operations can be discarded",
        "the list of this project's connections",
        "the project has too many subscriptions",
        "this connection has authenticated for",
    ),
}

# These folders report their errors to operators, and not as replies to commands.
NOT_COMMANDS = ("cluster", "config", "offline")
STRING = r'"(?:[^"\\]|\\.)*"'
LIMIT = re.compile(
    r"ERROR_(?:TOOBIG|QUOTA|KIND_\w*LIMIT)(?:\s*:\s*\w+)?,\s*"
    rf'(?:"[A-Z]+",\s*|FROZEN\()?((?:{STRING}\s*|PRI\w+\s*)+)'
)
NOT_ADMITTED = "not allowed|in a transaction that writes|not available in this HTTP request"
SCRIPT = "redis.call('INCR', 'writes') return redis.call(unpack(ARGV))"
WRITE = ("INCR", "writes")


def limits_in(source: str) -> set[str]:
    """Returns the messages of the limits, with # for each number and * for each name."""
    literals = (re.sub(r"\bPRI\w+", '"u"', found) for found in LIMIT.findall(source))
    texts = ("".join(part[1:-1] for part in re.findall(STRING, each)) for each in literals)
    return {re.sub(r"%[lz]*[du]|\$[12]", "#", re.sub(r"%[.*]*s|\$s", "*", text)) for text in texts}


def limits_of_server() -> set[str]:
    node = Path(ROOT, "node")
    paths = [p for p in node.rglob("*.[ch]") if p.relative_to(node).parts[0] not in NOT_COMMANDS]
    paths.append(Path(ROOT, "protocol/refusals.def"))
    return limits_in("".join(path.read_text(encoding="utf-8") for path in paths))


def unmet(limits: Iterable[str], errors: Iterable[str]) -> list[str]:
    text = "\n".join(errors)

    def is_met(limit: str) -> bool:
        message = re.escape(limit).replace(r"\#", r"\d+").replace(r"\*", ".*")
        return bool(re.search(rf"(?m)^[A-Z]+ (part \d+: )?{message}($| script: )", text))

    return sorted(limit for limit in limits if not is_met(limit))


def first_error(replies: list[Any]) -> str:
    return next((reply.text for reply in replies if isinstance(reply, ReplyError)), "")


class EveryLimitTest(ClusterTest):
    def post(self, project: str, path: str, commands: list[Command]) -> str:
        headers = {"Authorization": f"Bearer {project}:open", "Content-Type": "application/json"}
        body = json.loads(Api(self.node).raw("POST", f"/{path}", json.dumps(commands), headers)[2])
        return str((body[-1] if isinstance(body, list) else body).get("error", ""))

    def send(self, project: str, path: str, commands: list[Command]) -> str:
        """Returns the error. A transaction or script writes a key before it meets the limit."""
        if path in ("pipeline", "multi-exec"):
            return self.post(project, path, commands if path == "pipeline" else [WRITE, *commands])
        if path == "multi":
            commands = [("MULTI",), WRITE, *commands, ("EXEC",)]
        elif path == "script":
            commands = [("EVAL", SCRIPT, 0, *commands[0])]
        with self.node.client(project, timeout_s=120) as client:
            return first_error(client.pipeline(commands))

    def check(self, case: Case, project: str, path: str, errors: list[str]) -> None:
        def resolve(*commands: Command) -> list[Command]:
            return [tuple(project if w == "$project" else w for w in each) for each in commands]

        self.assertEqual(self.send(project, "alone", resolve(WRITE, *case.setup)), "")
        error = self.send(project, path, resolve(*case.earlier, case.command))
        if errors and re.search(NOT_ADMITTED, error):
            return
        errors.append(error)
        self.assertEqual(self.node.call("GET", "writes", project=project), b"1", error)
        self.assertTrue(error, "the request has met no limit")
        self.assertIn(re.sub(r"\d+", "#", errors[0]), re.sub(r"\d+", "#", error))

    def start(self, **settings: Any) -> None:
        cluster = self.start_cluster(1, shards=1, request_timeout_ms=60000, **settings)
        cluster.wait_newest_level()
        limit_script_time(cluster, ms=60000)
        self.node = cluster[1]

    def check_paths(self, case: Case, name: str) -> list[str]:
        errors: list[str] = []
        paths = ("multi", "multi-exec") if case.earlier else ("alone", "pipeline", *NESTED)
        for i, path in enumerate(path for path in paths if path not in case.skips):
            with self.subTest(command=f"{case.command!s:.40}", path=path):
                self.check(case, f"{name}-{i}", path, errors)
        return errors

    @big
    def test_limits_that_need_much_data(self) -> None:
        limits = limits_of_server()
        for start, make_case in BIG_CASES.items():
            self.start(max_value="64MiB", max_memory="4GiB")
            errors = self.check_paths(make_case(), "p")
            self.node.kill()
            with self.subTest(limit=start):
                met = limits.difference(unmet(limits, errors))
                self.assertTrue(any(limit.startswith(start) for limit in met), errors)

    def test_every_limit_on_every_path(self) -> None:
        self.start(max_value=MAX_VALUE, max_memory="512MiB")
        met = [error for i, case in enumerate(CASES) for error in self.check_paths(case, f"p{i}")]
        missing = unmet(limits_of_server(), met)
        excused = sum(WITHOUT_CASE.values(), tuple(BIG_CASES))
        self.assertFalse([m for m in missing if not m.startswith(excused)], "limits without a case")
        for start in excused:
            self.assertEqual(sum(m.startswith(start) for m in missing), 1, f"outdated: {start}")

    @quick
    def test_a_limit_fails_only_its_key_in_a_batch_of_the_key_api(self) -> None:
        cluster = self.start_cluster(1, shards=1, max_value=MAX_VALUE)
        cluster.wait_newest_level()
        cluster[1].call("PROJECT", "CREATE", "p", "QUOTA", 1000)
        for case in (case for case in CASES if case.command[0] == "SET" and not case.earlier):
            _, key, value, *expiry = case.command
            entry = {"key": key, "value": value, **({"ttl_ms": expiry[1]} if expiry else {})}
            body = {"entries": [{"key": "other", "value": "v"}, entry]}
            with self.subTest(command=f"{case.command!s:.40}"):
                status, reply = Api(cluster[1])("POST", "keys/write", body, project="p")
                self.assertEqual(status, 200, reply)
                self.assertEqual((reply["stored"], [e["key"] for e in reply["failed"]]), (1, [key]))

    @quick
    def test_a_limit_without_a_case_is_reported(self) -> None:
        source = """
            call_error(call, ERROR_TOOBIG, "at most %" PRIu64 " keys", n);
            REJECT_AS(call, ERROR_KIND_LIMIT, "at most %d fields", n);
            REFUSAL(NEW, 1, ERROR_QUOTA, "at most $1 " "queues", NULL)
            call_error(call, ERROR_GENERIC, "syntax error");"""
        missing = unmet(limits_in(source), ["TOOBIG at most 5 keys"])
        self.assertEqual(missing, ["at most # fields", "at most # queues"])
