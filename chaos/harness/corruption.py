"""Corrupts the shard files of a running node, and observes that the node repairs them."""

import os
import random
import re
import time

from harness.resp import info_of
from harness.segments import flip_bit
from harness.server import Server

SETTINGS = {"scrub_interval": "2s", "scrub_rate": "64MiB", "quarantine_size": "16MiB"}
ACTIONS = ["flip", "flip a row ID of", "truncate", "remove"]
TABLE_LEAF = 13
# File 0 is a legacy file, which has a documented gap in its checksums.
SHARD_FILE = re.compile(r"shard-\d+\.db(-(rows|values)-[1-9]\d*)?")


def row_id_offset(path: str, rng: random.Random) -> int:
    """Returns the offset of the first row ID in a random leaf page. No checksum covers the page."""
    with open(path, "rb") as file:
        data = file.read()
    size = int.from_bytes(data[16:18], "big") or 4096
    leaf = rng.choice([at for at in range(size, len(data), size) if data[at] == TABLE_LEAF])
    cell = leaf + int.from_bytes(data[leaf + 8:leaf + 10], "big")
    while data[cell] & 0x80:  # The size of the row comes first, as a varint.
        cell += 1
    return cell + 1


def strike(data: str, rng: random.Random) -> str:
    """Flips a bit in one file, truncates it or removes it. Returns a description."""
    try:
        name = rng.choice(sorted(filter(SHARD_FILE.fullmatch, os.listdir(data))))
        path = os.path.join(data, name)
        offset = rng.randrange(max(os.path.getsize(path), 1))
        action = "flip" if name.endswith(".db") else rng.choice(ACTIONS)
        if action == "flip a row ID of":
            offset = row_id_offset(path, rng)
        if action.startswith("flip"):
            flip_bit(path, offset, rng.randrange(8))
        elif action == "truncate":
            os.truncate(path, offset)
        else:
            os.remove(path)
    except (OSError, IndexError) as error:
        return f"missed, because the files have changed: {error}"
    return f"{action} {name} at {offset}"


def has_scrubbed(node: Server, since: float) -> bool:
    """Whether a pass has ended after this monotonic time, and no replica is quarantined."""
    elapsed = time.monotonic() - since
    with node.client() as client:
        figures = info_of(client, "figures")
    is_recent = float(figures["scrub_age_seconds"]) + 1 < elapsed
    return is_recent and int(figures["replicas_quarantined"]) == 0
