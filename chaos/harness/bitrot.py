"""Bits that flip in the files of a stopped node."""

import os
import re

from harness.segments import PAD, RECORD_HEADER, flip_bit, records

PAGE = 4096


def flip_in_log(folder, random):
    """In a record that others follow: the last batch of a log cannot be told from a torn write."""
    candidates = []
    for name in sorted(os.listdir(folder)):
        if not name.endswith(".seg"):
            continue
        path = os.path.join(folder, name)
        found = records(path)
        candidates += [(path, one) for one in found if one.sequence < found[-1].sequence and one.type != PAD]
    if not candidates:
        return "nothing to damage"
    path, record = random.choice(candidates)
    place = record.offset + random.randrange(RECORD_HEADER.size + record.size)
    flip_bit(path, place, random.randrange(8))
    return f"{os.path.basename(path)} at {place}"


def flip_in_database(data, shards, random):
    """In the small tables, rows or values of one of these shards, or in the structure of a page."""
    pattern = rf"shard-({'|'.join(map(str, shards))})\.db(-(rows|values)-\d+)?"
    names = [name for name in sorted(os.listdir(data)) if re.fullmatch(pattern, name)]
    name = random.choice(names)
    path = os.path.join(data, name)
    place = random.randrange(os.path.getsize(path))
    if random.random() < 0.5:
        # The head of a page of a tree: what kind it is, where its cells begin.
        place = place // PAGE * PAGE + random.randrange(8)
    flip_bit(path, place, random.randrange(8))
    return f"{name} at {place}"
