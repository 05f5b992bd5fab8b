"""Sample keys of every Redis type, and a way to compare copies that works on Redis too."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from harness.resp import Client

BINARY = b"\xff\x00\n"


def fill(client: Client) -> None:
    """Each large collection needs several chunks."""
    numbers = range(1, 1300)
    commands = [
        ("SET", "string", BINARY),
        ("HSET", "hash", BINARY, "", "", 'Zo\u00eb "x"'),
        ("RPUSH", BINARY, "b", "a", "b", BINARY),
        ("ZADD", "zset", "-inf", "low", "0.1", BINARY, "1e300", "high"),
        ("RPUSH", "large list", *(i % 7 for i in numbers), "x" * 200_000, ""),
        ("SADD", "large set", *(f"m{i}" for i in numbers)),
        ("HSET", "large hash", *(cell for i in numbers for cell in (f"f{i}", i))),
        ("ZADD", "large zset", *(cell for i in numbers for cell in (i / 3, f"m{i}"))),
        ("PEXPIRE", "large list", 9_000_000),
        ("PEXPIRE", "zset", 9_000_000),
        *(("XADD", "stream", f"{i}-1", "n", i, "n", BINARY) for i in range(1, 601)),
        ("XGROUP", "CREATE", "stream", "workers", 0),
        ("XGROUP", "CREATECONSUMER", "stream", "workers", "idle"),
        ("XREADGROUP", "GROUP", "workers", BINARY, "COUNT", 500, "STREAMS", "stream", ">"),
        ("XCLAIM", "stream", "workers", "other", 0, "3-1", "RETRYCOUNT", 7),
        ("XDEL", "stream", "2-1", "600-1"),
        ("XGROUP", "CREATE", "empty stream", "g", "$", "MKSTREAM"),
        ("SELECT", 15),
        ("SET", "hash", "a string in another database", "EX", 9000),
        ("RPUSH", "large list", *numbers),
        ("SELECT", 0),
    ]
    errors = [reply for reply in client.pipeline(commands) if isinstance(reply, Exception)]
    assert not errors, errors


def _pairs(reply: list[Any]) -> dict[bytes, Any]:
    return dict(zip(reply[::2], reply[1::2]))


def _scores(reply: list[bytes]) -> list[bytes]:
    """Redis 7.0 and Valkey format the same score differently."""
    return [b"%.17g" % float(cell) if i % 2 else cell for i, cell in enumerate(reply)]


def _stream(client: Client, key: bytes) -> list[Any]:
    """Leaves out the idle times, which depend on the clock."""
    info = _pairs(client.call("XINFO", "STREAM", key))
    parts = [info[b"last-generated-id"], info[b"entries-added"], info[b"max-deleted-entry-id"]]
    for group in map(_pairs, client.call("XINFO", "GROUPS", key)):
        consumers = client.call("XINFO", "CONSUMERS", key, group[b"name"])
        pending = client.call("XPENDING", key, group[b"name"], "-", "+", 10000)
        parts += [group, [row[:4] for row in consumers], [row[:2] + row[3:] for row in pending]]
    return [*parts, client.call("XRANGE", key, "-", "+")]


def contents_of(client: Client) -> dict[tuple[int, bytes], Any]:
    """Maps (database, key) to (type, has a TTL, value). Leaves the client in database 0."""
    readers: dict[str, Any] = {
        "string": lambda key: client.call("GET", key),
        "list": lambda key: client.call("LRANGE", key, 0, -1),
        "set": lambda key: sorted(client.call("SMEMBERS", key)),
        "hash": lambda key: _pairs(client.call("HGETALL", key)),
        "zset": lambda key: _scores(client.call("ZRANGE", key, 0, -1, "WITHSCORES")),
        "stream": lambda key: _stream(client, key),
        "queue": lambda key: client.call("QLIST", key, "COUNT", 1000)[1],
    }
    contents = {}
    for database in reversed(range(16)):
        client.call("SELECT", database)
        for key in client.call("KEYS", "*"):
            kind = client.call("TYPE", key)
            contents[database, key] = (kind, client.call("PTTL", key) > 0, readers[kind](key))
    return contents
