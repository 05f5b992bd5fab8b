"""Recounts the collections of an exported shard from their pages, without the server's code.
node/machine/keyspace/pages.h and node/tree/page.h describe the formats."""

from __future__ import annotations

import io
import sqlite3
import struct

OF_DATABASE, OF_PAGES = b"\x04", b"\x05"
SORTED_SET = 4
ELEMENT_OVERHEAD_BYTES = 8
ROWS = """SELECT k.key, k.type, coalesce(k.value, l.value) FROM projects p
          JOIN kv k ON k.project = p.id AND k.epoch = p.epoch
          LEFT JOIN large l ON l.id = k.large WHERE p.name = ? AND k.type >= ?"""


def _varint(stream: io.BytesIO) -> int:
    (byte,) = stream.read(1)
    return byte if byte < 128 else byte - 128 + (_varint(stream) << 7)


def _subtree_bytes(page: bytes, collection: int, pages: dict[bytes, bytes]) -> int:
    """Removes the pages that it visits."""
    stream, total = io.BytesIO(page), 0
    _, height = stream.read(2)
    while stream.tell() < len(page):
        size = _varint(stream)
        if height == 0:
            size += _varint(stream)
            total += size + ELEMENT_OVERHEAD_BYTES
        else:
            number, _, _ = (_varint(stream) for _ in range(3))
            child = pages.pop(struct.pack(">QQ", collection, number), None)
            if child is None:
                raise ValueError(f"page {number} of collection {collection} is missing")
            total += _subtree_bytes(child, collection, pages)
        stream.read(size)
    return total


def _collection_bytes(kind: int, head: bytes, pages: dict[bytes, bytes]) -> int:
    stream, total = io.BytesIO(head), 0
    has_id = stream.read(1) != b"\0"
    collection = int.from_bytes(stream.read(8), "little") if has_id else 0
    stream.read(1)  # the format
    _varint(stream)  # the next page number
    while stream.tell() < len(head):
        *_, root_size = (_varint(stream) for _ in range(4))
        root = stream.read(root_size)
        size = _subtree_bytes(root, collection, pages)
        total += size if kind != SORTED_SET or root[0] == 0 else 0
    return total


def bytes_beyond_heads(database: sqlite3.Connection, project: bytes) -> int:
    """Returns what the quota counts for a project's collections, minus the size of their heads.
    The shard must be at rest, so that all unused pages have been freed."""
    if "type" not in (column[1] for column in database.execute("PRAGMA table_info(kv)")):
        return 0
    companion = OF_PAGES + (project[1:] if project.startswith(OF_DATABASE) else b"\0" + project)
    pages = {key: page for key, _, page in database.execute(ROWS, (companion, 0))}
    heads = database.execute(ROWS, (project, 1))
    total = sum(_collection_bytes(kind, head, pages) - len(head) for _, kind, head in heads)
    if pages:
        raise ValueError(f"project {project!r} has {len(pages)} pages that no collection uses")
    return total
