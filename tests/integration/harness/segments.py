"""Records of the log's segment files, and bits that flip. See raft/log/log_format.h."""

import os
import struct

BLOCK = 4096
RECORD_HEADER = struct.Struct("<IIIBBHQQQ")
ENTRY = 1
PAD = 7
KNOWN_TYPES = range(1, 9)


class Record:
    def __init__(self, offset: int, fields: tuple[int, ...]) -> None:
        self.offset = offset
        _, _, self.size, kind, _, self.group, self.sequence, self.term, self.index = fields
        self.type = kind & 0x7F

    @property
    def payload_offset(self) -> int:
        return self.offset + RECORD_HEADER.size

    @property
    def end(self) -> int:
        return self.offset + (RECORD_HEADER.size + self.size + 7) // 8 * 8


def records(path: str) -> list[Record]:
    """The records of a segment, in order, up to the first place that is not one."""
    with open(path, "rb") as file:
        data = file.read()
    found: list[Record] = []
    offset = BLOCK
    while offset + RECORD_HEADER.size <= len(data):
        fields = RECORD_HEADER.unpack_from(data, offset)
        record = Record(offset, fields)
        previous = found[-1].sequence if found else record.sequence
        if fields[0] == 0 or record.type not in KNOWN_TYPES or record.end > len(data):
            break
        if record.sequence not in (previous, previous + 1):
            break
        found.append(record)
        offset = record.end
    return found


def flip_bit(path: str, offset: int, bit: int = 4) -> None:
    with open(path, "r+b") as file:
        file.seek(offset)
        byte = file.read(1)[0]
        file.seek(offset)
        file.write(bytes([byte ^ 1 << bit]))
        file.flush()
        os.fsync(file.fileno())
