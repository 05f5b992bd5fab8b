"""Everything that a client can open or leave unfinished, over each transport.

A holding describes one session. A flood opens such sessions until the transport's limit is reached
or they have offered more than the node's memory."""

import base64
import contextlib
import json
import random
import socket
import threading
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial

from harness.cluster import Node
from harness.lanes import DATA, DATA_MAX, OPEN, Multiplexed, frame
from harness.resp import Client, ReplyError, encode

MIB = 1 << 20
Login = tuple[str, str]
# The limits on single kinds of memory exempt small sessions, so one size is below their thresholds.
SIZES = {"small": (28_000, 32_000), "large": (200_000, 250_000)}
SESSIONS_MAX = {"resp": 9_500, "lanes": 30_000, "http": 9_000}
OFFERED_MAX = 600 * MIB
IDEMPOTENT_WRITES = 130_000
STORED_KEY = "stored"  # Each project has a value of the large size under this key.
LANE_WINDOW = 262144
STALL_S = 3  # A node that reads nothing for this long has stopped the client.


def names(size: int, number: int) -> list[bytes]:
    return [b"%d:%d:".ljust(1000, b"n") % (number, each) for each in range(size // 1000)]


def request(line: str, login: Login, length: int = 0, body: bytes = b"") -> bytes:
    secret = ":".join(login)
    basic = "Basic " + base64.b64encode(secret.encode()).decode()
    return (
        f"{line} HTTP/1.1\r\nHost: localhost\r\nX-Invoke-KV: 1\r\nContent-Length: {length}\r\n"
        f"Authorization: {basic if '/api/' in line else 'Bearer ' + secret}\r\n\r\n"
    ).encode() + body


@dataclass(frozen=True)
class Holding:
    name: str
    # These return what the session with a number sends, to hold about a given size.
    commands: Callable[[int, int], bytes] | None = None
    http: Callable[[int, int, Login], bytes] | None = None
    works_in_lanes: bool = True
    sizes: Sequence[str] = tuple(SIZES)
    reads_replies: bool = True
    sessions_max: int = max(SESSIONS_MAX.values())
    later_bytes: int = 0  # Each session sends this much more input once all of them are open.

    def transports(self) -> list[str]:
        works = {
            "resp": self.commands is not None,
            "lanes": self.commands is not None and self.works_in_lanes,
            "http": self.http is not None,
        }
        return [transport for transport, is_possible in works.items() if is_possible]


def queue(*commands: Sequence[object]) -> bytes:
    return b"".join(encode(*words) for words in (("MULTI",), *commands))


def pipeline(login: Login, *commands: Sequence[object]) -> bytes:
    body = json.dumps(commands).encode()
    return request("POST /pipeline", login, len(body), body)


HOLDINGS = (
    Holding(
        "connections",
        lambda size, n: encode("EXISTS", "k"),
        lambda size, n, login: request("GET /exists/k", login),
        sizes=["small"],
    ),
    Holding("transactions", lambda size, n: queue(("SET", "k", bytes(size)))),
    Holding("transactions-without-keys", lambda size, n: queue(("ECHO", bytes(size)))),
    Holding(
        "partial-commands",
        lambda size, n: encode("SET", "k", bytes(size))[:-3],
        lambda size, n, login: b"GET /" + b"k" * (size // 2),
    ),
    Holding("announced-values", lambda size, n: encode("SET", "k", bytes(size + 8000))[:40]),
    Holding("watches", lambda size, n: encode("WATCH", *names(size, n))),
    Holding(
        "subscriptions",
        lambda size, n: encode("WATCHKEYS", *names(size // 30 + 1000, n)[:1]),
        lambda size, n, login: request(f"GET /api/v1/changes?prefix={n}", login),
        sizes=["small"],
    ),
    Holding("channels", lambda size, n: encode("SUBSCRIBE", *names(size, n)), sessions_max=3000),
    Holding(
        "tracking",
        lambda size, n: encode("HELLO", 3)
        + encode("CLIENT", "TRACKING", "ON")
        + encode("EXISTS", *names(size, n)),
        works_in_lanes=False,
        sessions_max=3000,
    ),
    Holding(
        "waiters",
        lambda size, n: encode("BLPOP", *names(size, n), 0),
        lambda size, n, login: request(f"GET /blpop/{n}/0", login),
        works_in_lanes=False,
        sizes=["small"],
        sessions_max=3000,
    ),
    Holding(
        "commands-behind-waiters",
        http=lambda size, n, login: pipeline(login, ("BLPOP", n, 0), *[("ECHO", "e" * size)] * 8),
        sizes=["large"],
        sessions_max=300,
    ),
    Holding(
        "replies-before-waiters",
        http=lambda size, n, login: pipeline(
            login, ("GETRANGE", STORED_KEY, 0, size // 3), ("BLPOP", n, 0)
        ),
        sessions_max=1500,
    ),
    Holding(
        "input-behind-streams",
        http=lambda size, n, login: request(f"GET /subscribe/{n}", login),
        sizes=["small"],
        sessions_max=3000,
        later_bytes=80_000,
    ),
    Holding(
        "stages",
        lambda size, n: encode("STAGE", "BEGIN", 1) * (n < 200)
        + queue(("STAGE", "USE", 1), ("SET", n, bytes(size)), ("EXEC",)),
        sessions_max=2000,
    ),
    Holding(
        "uploads",
        http=lambda size, n, login: request("POST /set/k", login, size // 2, bytes(size // 2 - 1)),
    ),
    Holding(
        "imports",
        http=lambda size, n, login: request(
            "POST /api/v1/import", login, 2 * size, b'{"k":"' + b"v" * size
        ),
        sessions_max=2000,
    ),
    Holding(
        "scripts",
        lambda size, n: encode("EVAL", f"return {n} --".ljust(size, "-"), 0),
        lambda size, n, login: request(f"POST /eval/return({n})/0", login, size, bytes(size)),
        sizes=["small"],
        sessions_max=1500,
    ),
    Holding(
        "unread-replies",
        lambda size, n: encode("GETRANGE", STORED_KEY, 0, size // 2) * (1 + size // 5000),
        lambda size, n, login: request(f"GET /get/{STORED_KEY}", login) * (1 + size // 10000),
        reads_replies=False,
        sessions_max=300,  # The kernel buffers megabytes for each connection.
    ),
)


def discard_input(connection: socket.socket) -> None:
    while True:
        try:
            if not connection.recv(MIB):
                return
        except TimeoutError:
            continue
        except OSError:
            return


class Flood:
    """The sessions stay open until close(), unless the node ends them."""

    def __init__(self, node: Node, logins: Sequence[Login]) -> None:
        self.node = node
        self.logins = logins
        self.sockets: list[socket.socket] = []
        self.sessions = 0

    def close(self) -> None:
        for connection in self.sockets:
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)
            connection.close()

    def connect(self, port: int) -> socket.socket:
        connection = socket.socket()
        self.sockets.append(connection)
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65536)
        connection.settimeout(30)
        connection.connect(("127.0.0.1", port))
        connection.settimeout(STALL_S)
        return connection

    def plan(self, count: int, size: int) -> Iterator[tuple[int, Login]]:
        """The projects come one after another, so that the late ones find the node full."""
        count = min(count, OFFERED_MAX // size)
        for number in range(count):
            self.sessions += 1
            yield number, self.logins[number * len(self.logins) // count]

    def open(self, holding: Holding, transport: str, size: int) -> None:
        if transport == "lanes":
            self.open_lanes(holding, size)
            return
        count = min(SESSIONS_MAX[transport], holding.sessions_max)
        for number, login in self.plan(count, size):
            if transport == "http":
                assert holding.http is not None
                port, data = self.node.http_port, holding.http(size, number, login)
            else:
                assert holding.commands is not None
                port, data = self.node.port, encode("AUTH", *login) + holding.commands(size, number)
            connection = self.connect(port)
            with contextlib.suppress(ConnectionError, TimeoutError):
                connection.sendall(data)
        for connection in self.sockets if holding.later_bytes else ():
            with contextlib.suppress(ConnectionError, TimeoutError):
                connection.sendall(b"x" * holding.later_bytes)

    def open_lanes(self, holding: Holding, size: int) -> None:
        assert holding.commands is not None
        connection = self.connect(self.node.port)
        connection.sendall(encode("CLIENT", "MULTIPLEX", LANE_WINDOW))
        assert connection.recv(100) == b":%d\r\n" % LANE_WINDOW
        if holding.reads_replies:
            threading.Thread(target=discard_input, args=(connection,), daemon=True).start()
        count = holding.sessions_max if holding.reads_replies else SESSIONS_MAX["lanes"]
        needed = max(len(holding.commands(size, 0)), 1)
        with contextlib.suppress(ConnectionError, TimeoutError):
            for number, (project, token) in self.plan(count, needed):
                data = encode("CLIENT", "CONTEXT", project, "TOKEN", token)
                data = (data + holding.commands(size, number))[:LANE_WINDOW]
                connection.sendall(
                    b"".join(
                        frame(DATA if at else OPEN, number + 1, data[at : at + DATA_MAX])
                        for at in range(0, len(data), DATA_MAX)
                    )
                )

    def open_idempotency_sessions(self, transport: str, stride: int) -> None:
        """Numbers the writes `stride` apart, and acknowledges none."""
        results = 500  # in each session
        per_project = IDEMPOTENT_WRITES // len(self.logins)
        for login in self.logins:
            with self.client(transport, login) as client:
                for _ in range(max(per_project // results, 1)):
                    (session,) = client.pipeline([("ONCE", "OPEN", "TTL", 24 * 3600 * 1000)])
                    if isinstance(session, ReplyError):
                        break
                    self.sessions += 1
                    numbers = range(1, 1 + results * stride, stride)
                    client.pipeline([("ONCE", session, n, "INCR", "counter") for n in numbers])

    @contextlib.contextmanager
    def client(self, transport: str, login: Login) -> Iterator[Client]:
        if transport == "resp":
            with self.node.client(credentials=login) as client:
                yield client
        else:
            with Multiplexed(self.node.port) as connection:
                yield connection.lane(login[0], "TOKEN", login[1])


@dataclass(frozen=True)
class Scenario:
    name: str
    projects: int
    run: Callable[[Flood], None]
    is_http: bool = False
    is_replicated: bool = False  # The memory outlives the connections.


def scenarios() -> Iterator[Scenario]:
    for projects in (1, 200):
        for holding in HOLDINGS:
            for transport in holding.transports():
                for label in holding.sizes:
                    size = random.randint(*SIZES[label])
                    yield Scenario(
                        f"{holding.name}/{transport}/{label}/{projects}",
                        projects,
                        partial(Flood.open, holding=holding, transport=transport, size=size),
                        is_http=transport == "http",
                    )
        for transport in ("resp", "lanes"):
            for label, stride in (("dense", 1), ("sparse", random.randint(100, 130))):
                yield Scenario(
                    f"idempotency/{transport}/{label}/{projects}",
                    projects,
                    partial(Flood.open_idempotency_sessions, transport=transport, stride=stride),
                    is_replicated=True,
                )
