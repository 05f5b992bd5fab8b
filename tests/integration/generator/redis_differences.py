"""Defines what the comparison with Redis leaves out, and why."""

from collections.abc import Callable
from typing import Any

from generator.alphabets import DAY_S, FAR_FUTURE_S, KEYS, Command
from generator.syntax import Form
from harness.resp import ReplyError

NOT_COMPARED = {
    "randomkey": "Its reply is random.",
    "delex": "Redis has it only from 8.4, with other options.",
    "object encoding": "The encodings depend on the version of Redis.",
    "object freq": "We reject it.",
    "object idletime": "We always report 0.",
    "object refcount": "We always report 1.",
    **dict.fromkeys(("object help", "xgroup help", "xinfo help"), "We have our own text."),
}
SAMPLES = {"spop", "srandmember", "hrandfield", "zrandmember"}
UNORDERED = SAMPLES | {"keys", "hkeys", "hvals", "smembers", "sdiff", "sinter", "sunion"}
# These fields of XINFO depend on the clock or are differences in docs/streams.md.
IGNORED_FIELDS = {b"idle", b"inactive", b"seen-time", b"active-time", b"lag", b"entries-read",
                  b"radix-tree-keys", b"radix-tree-nodes"}
# Redis 8 adds these fields.
IGNORED_FIELDS |= {b"idmp-duration", b"idmp-maxsize", b"pids-tracked", b"iids-tracked",
                   b"iids-added", b"iids-duplicates", b"nacked-count"}


def is_comparable(form: Form) -> bool:
    """Leaves out our own options, IDs from the clock, approximate trimming and random choices."""
    if form.name in SAMPLES:
        return "count" in form.tokens
    return not {"IFEQ", "IFVER", "*", "~"} & set(form.tokens)


def stream_id(text: str) -> tuple[int, int]:
    time, _, sequence = text.partition("-")
    return int(time), int(sequence or 0)


def is_exempt(command: Command, version: str, ask: Callable[..., Any]) -> bool:
    """`ask` sends a read to Redis, which is in the state before the command."""
    name = command[0]
    if "lex" in name or "BYLEX" in command:  # The result is unspecified if the scores differ.
        pairs = ask("zrange", command[2 if name == "zrangestore" else 1], 0, -1, "WITHSCORES")
        return isinstance(pairs, list) and len({score for _, score in pairs}) > 1
    if name.endswith("incrbyfloat"):  # The precision of Redis depends on the processor.
        value = ask("hget" if name[0] == "h" else "get", *command[1:-1])
        return isinstance(value, bytes) and len(value) > 3
    if name == "getex" and command[-1].startswith(("0", "-")):  # We validate the options first.
        return bool(ask("type", command[1]) != "string")
    if name in ("xclaim", "xautoclaim", "xreadgroup") and not version.startswith("7.0."):
        # Later versions create a consumer even if it receives nothing.
        keys = sorted(set(command) & set(KEYS))
        answers = [ask("xinfo", "consumers", key, command[2]) for key in keys]
        return any(command[3].encode() not in [each[b"name"] for each in consumers]
                   for consumers in answers if isinstance(consumers, list))
    if name == "xsetid" and not version.startswith("7.0."):
        # Later versions reject an ID below the greatest deleted one.
        info = ask("xinfo", "stream", command[1])
        return isinstance(info, dict) and (
            stream_id(command[2]) < stream_id(info[b"max-deleted-entry-id"].decode()))
    return False


def affects_watch_alike(command: Command) -> bool:
    """docs/commands.md and docs/streams.md list these differences."""
    if command[0] == "set" and command[-2:] in (["EXAT", "1"], ["PXAT", "1"]):
        return False  # A missing key that is created and expires at once counts as unchanged.
    return command[0] not in ("bitfield", "pfcount", "pfmerge", "xack", "xautoclaim", "xclaim",
                              "xgroup", "xreadgroup", "xsetid")


def repeats_expiry(command: Command, reply: Any, before_ms: int, after_ms: int) -> bool:
    """Whether the command set the expiry time that its key already had. In Redis, that affects
    WATCH; docs/commands.md lists the difference."""
    if command[0] == "getex":
        has_set = isinstance(reply, bytes) and command[-2] in ("EXAT", "PXAT")
    else:
        has_set = command[0] in ("expireat", "pexpireat") and reply == 1
    return has_set and before_ms == after_ms > 0


def stream_info(reply: Any) -> Any:
    if isinstance(reply, list):
        return [stream_info(each) for each in reply]
    if not isinstance(reply, dict):
        return reply
    info = {name: stream_info(each) for name, each in reply.items() if name not in IGNORED_FIELDS}
    if isinstance(info.get(b"pending"), list):  # The delivery time precedes the delivery count.
        info[b"pending"] = [[*row[:-2], row[-1]] for row in info[b"pending"]]
    return info


def normalized(name: str, reply: Any) -> Any:
    if isinstance(reply, ReplyError):  # The texts depend on the version of Redis.
        return ("error", reply.code)
    if name == "xinfo":
        return stream_info(reply)
    if isinstance(reply, bytes) and reply.startswith(b"HYLL"):  # The cached count differs.
        return reply[:8] + reply[16:]
    if not isinstance(reply, list):
        return reply
    if name == "xpending" and reply and isinstance(reply[0], list):
        return [[*row[:2], row[2] > DAY_S * 1000, row[3]] for row in reply]
    if name.endswith("scan"):
        cursor, page = reply
        if name in ("hscan", "zscan"):
            page = zip(page[::2], map(float if name == "zscan" else bytes, page[1::2]))
        return cursor, sorted(page)
    return sorted(reply) if name in UNORDERED else reply


def is_same(name: str, ours: Any, theirs: Any) -> bool:
    if name.endswith(("ttl", "expiretime")) and isinstance(ours, int) and isinstance(theirs, int):
        second = 1000 if name[0] == "p" else 1
        if 0 < theirs < FAR_FUTURE_S * second:  # The servers ran the command at different times.
            return abs(ours - theirs) < 3600 * second
    return bool(normalized(name, ours) == normalized(name, theirs))
