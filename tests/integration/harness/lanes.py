"""A client of multiplexed connections, written from docs/multiplexing.md."""

import struct
from typing import Any

from harness.resp import Client, ConnectionLost

OPEN, DATA, CREDIT, CLOSE, REFUSE, SET_WINDOW, STOPPING = range(1, 8)
WINDOW = 32768
DATA_MAX = 16384


def frame(kind: int, lane: int, data: bytes = b"", size: int = 0) -> bytes:
    return struct.pack("<II", (size or len(data)) << 8 | kind, lane) + data


class Multiplexed(Client):
    def __init__(self, port: int, **options: Any) -> None:
        super().__init__(port, **options)
        self.lanes: dict[int, Lane] = {}
        assert self.call("CLIENT", "MULTIPLEX", 2 * WINDOW) == 2 * WINDOW
        self.send_raw(frame(SET_WINDOW, 0, size=WINDOW))

    def lane(self, *context: Any) -> "Lane":
        lane = Lane(self, len(self.lanes) + 1)
        self.lanes[lane.id] = lane
        self.send_raw(frame(OPEN, lane.id))
        if context:
            lane.send("CLIENT", "CONTEXT", *context)
        return lane

    def _take(self, size: int) -> bytes:
        while len(self.pending) < size:
            self._need()
        data = bytes(self.pending[:size])
        del self.pending[:size]
        return data

    def read_frame(self) -> None:
        word, number = struct.unpack("<II", self._take(8))
        kind, size, lane = word & 255, word >> 8, self.lanes[number]
        if kind == DATA:
            lane.pending += self._take(size)
            lane.received += size
            assert size <= DATA_MAX and lane.received <= WINDOW
        elif kind == CREDIT:
            lane.credit += size
        else:
            lane.ended_by = kind


class Lane(Client):
    """A lane returns credit only while the test reads from it."""

    def __init__(self, connection: Multiplexed, number: int) -> None:
        self.connection = connection
        self.id = number
        self.pending = bytearray()
        self.credit = WINDOW
        self.received = 0
        self.ended_by = 0

    def close(self) -> None:
        self.connection.send_raw(frame(CLOSE, self.id))

    def send_raw(self, data: bytes) -> None:
        while data:
            if self.ended_by:
                raise ConnectionLost("the lane has ended")
            size = min(len(data), self.credit, DATA_MAX)
            if size == 0:
                self.connection.read_frame()
                continue
            self.connection.send_raw(frame(DATA, self.id, data[:size]))
            self.credit -= size
            data = data[size:]

    def _fill(self) -> bool:
        if self.received >= WINDOW // 4:
            self.connection.send_raw(frame(CREDIT, self.id, size=self.received))
            self.received = 0
        before = self.received
        while self.received == before and not self.ended_by:
            self.connection.read_frame()
        return self.received > before
