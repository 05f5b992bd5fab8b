"""Writes collections of every type in several databases, and reads them back for comparisons."""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING, Any

from harness.contents import contents_of
from harness.resp import ReplyError

if TYPE_CHECKING:
    from collections.abc import Sequence

    from harness.cluster import Node
    from harness.resp import Client

Command = tuple[Any, ...]
DATABASES = (0, 1, 15)
# Lists of this many elements have a level of interior pages below the head.
MEMBERS = 600
# These sizes are inline, in a blob file, and too large for the row cache.
LARGE_SIZES = (3000, 5000, 70000)


def run(client: Client, commands: Sequence[Command]) -> list[Any]:
    """Sends a pipeline, and raises its first error."""
    replies: list[Any] = client.pipeline(commands)
    for command, reply in zip(commands, replies):
        if isinstance(reply, ReplyError):
            raise ReplyError(f"{reply.text} (in {command[:2]})")
    return replies


def add(kind: str, key: str, members: Sequence[str], first: int = 0) -> Command:
    """Returns the command that adds members. Values and scores count up from `first`."""
    numbered = enumerate(members, first)
    if kind == "hash":
        return ("HSET", key, *(word for i, member in numbered for word in (member, i)))
    if kind == "zset":
        return ("ZADD", key, *(word for pair in numbered for word in pair))
    return ({"list": "RPUSH", "set": "SADD"}[kind], key, *members)


def _changes(tag: str, count: int) -> list[Command]:
    members = [f"{i * 7919 % count} {tag} ".ljust(300, "m") for i in range(count)]
    members += [tag.ljust(size, "L") for size in LARGE_SIZES]
    commands: list[Command] = [("SET", "string", tag)]
    for kind in ("list", "hash", "set", "zset"):
        commands += [add(kind, kind, members), add(kind, f"small {kind}", [tag])]
    for member in members[-20:]:
        commands += [("XADD", "stream", "*", "field", member), ("QADD", "queue", member)]
    return [
        *commands,
        ("XGROUP", "CREATE", "stream", tag, 0),
        ("XREADGROUP", "GROUP", tag, "consumer", "COUNT", 10, "STREAMS", "stream", ">"),
        ("QTAKE", "queue", "COUNT", 2, "LEASE", 3600000),
        ("EXPIRE", "hash", 100000),
        ("HDEL", "hash", *members[::5]),
        # The remaining commands leave pages for the purge.
        ("COPY", "list", "copy"),
        ("RENAME", "copy", "renamed"),
        ("LTRIM", "list", count // 3, -1),
        ("ZREMRANGEBYRANK", "zset", 5, count // 3),
    ]


def write(node: Node, project: str, tag: str) -> None:
    """Creates or changes the collections. Each call needs another tag."""
    with node.client(project) as client:
        for database in DATABASES:
            count = MEMBERS if database == 1 else MEMBERS // 20
            run(client, [("SELECT", database), *_changes(f"{project} {database} {tag}", count)])


def read(node: Node, project: str, level: str = "LINEARIZABLE", exact: bool = True) -> Any:
    """Describes every key. `exact` adds versions, expiry times and usage, which imports change."""
    found: dict[Any, Any] = {}
    with node.client(project) as client:
        client.call("CONSISTENCY", level)
        for (database, key), (kind, expires, value) in contents_of(client).items():
            digest = hashlib.sha256(repr(value).encode()).hexdigest()[:16]
            details = [("SELECT", database), ("GETVER", key), ("PEXPIRETIME", key)] if exact else []
            found[database, key] = (kind, expires, digest, *run(client, details)[1:])
        if exact:
            info = client.call("PROJECT", "INFO")
            found["usage"] = [info[info.index(name) + 1] for name in (b"keys", b"used_bytes")]
    return found
