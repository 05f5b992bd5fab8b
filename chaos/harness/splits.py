"""Which shard has a slot once shards have split, and whether the nodes keep to that
(docs/splits.md)."""

from __future__ import annotations

import contextlib
import itertools
import re
import sqlite3
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from harness.resp import Client, ReplyError, slot_of
from harness.server import Server

SLOTS = 16384
# The prefixes of the hidden projects that hold a project's scripts, settings, databases and pages.
HIDDEN_PREFIX = re.compile(r"^([\x01\x03]|[\x04\x05].)", re.DOTALL)
OF_CREDENTIALS = b"\x02"  # These projects stay in shard 0, whatever their names are.
OF_USAGE = b"\x06"  # followed by the slot whose usage records the project holds


@dataclass(frozen=True)
class Split:
    """As CLUSTER SPLITS tells it."""

    shard: int
    parent: int
    first_slot: int
    last_slot: int
    index: int  # 0: it is only planned
    state: str


def _fields(pairs: Sequence[Any]) -> dict[str, Any]:
    values = (value.decode() if isinstance(value, bytes) else value for value in pairs[1::2])
    return dict(zip((name.decode() for name in pairs[::2]), values))


def splits_of(client: Client) -> list[Split]:
    return [Split(**_fields(pairs)) for pairs in client.call("CLUSTER", "SPLITS")]


def splits_at(node: Server) -> list[Split]:
    with node.client() as client:
        return splits_of(client)


def why_open(node: Server) -> str | None:
    """None when the node knows of no split that is under way."""
    try:
        return next((str(split) for split in splits_at(node) if split.state != "done"), None)
    except (OSError, ReplyError) as error:
        return f"it does not tell of splits: {error}"


def projects_of(client: Client) -> list[str]:
    """Some of those that exist."""
    return [name.decode() for name in client.call("PROJECT", "LIST", "COUNT", 200)[1]]


def shard_of(client: Client, project: str) -> int:
    return int(_fields(client.call("PROJECT", "INFO", project))["shard"])


def owners_of(n_founded: int, splits: Sequence[Split]) -> list[int]:
    """The shard of each slot, after these splits."""
    owners = [slot * n_founded // SLOTS for slot in range(SLOTS)]
    for split in splits:
        for slot in range(split.first_slot, split.last_slot + 1):
            owners[slot] = split.shard if owners[slot] == split.parent else owners[slot]
    return owners


def project_in(owners: Sequence[int], shard: int, prefix: str) -> str:
    names = (f"{prefix}-{number}" for number in itertools.count())
    return next(name for name in names if owners[slot_of(name)] == shard)


def disagreements(told: Mapping[str, list[Split]]) -> list[str]:
    """`told` is what each node of a cluster at rest says."""
    first, *others = told
    return [
        f"{first} and {name} differ in splits: {set(told[first]) ^ set(told[name])}"
        for name in others
        if told[name] != told[first]
    ]


def _home_of(name: bytes, owners: Sequence[int]) -> int:
    if name.startswith(OF_CREDENTIALS):
        return 0
    if name.startswith(OF_USAGE):
        return owners[int.from_bytes(name[1:], "little")]
    return owners[int(slot_of(HIDDEN_PREFIX.sub("", name.decode())))]


def strangers(what: str, exported: str, shard: int, owners: Sequence[int]) -> list[str]:
    """Projects in a replica whose slot is another shard's: so none is in two. That none is lost
    the final reads of the workloads tell."""
    with contextlib.closing(sqlite3.connect(exported)) as database:
        rows = database.execute("SELECT CAST(name AS BLOB) FROM projects").fetchall()
    homes = {name: _home_of(name, owners) for (name,) in rows}
    wrong = {name: home for name, home in homes.items() if home != shard}
    return [f"{what} has projects of other shards: {wrong}"] if wrong else []
