"""Holds the conversations of tests/conversations with whoever answers commands; docs/testing.md
tells how they are written.

    PYTHONPATH=tests/integration python3 -m harness.conversations SERVER [FILE ...]

SERVER is build/tests/unit/conversation_server: all that answers in one process.
"""

from __future__ import annotations

import contextlib
import glob
import itertools
import os
import re
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from typing import Any, NamedTuple

from harness.resp import Client, encode
from harness.wait import wait_for

TEXTS = os.path.join(os.path.dirname(__file__), "../../conversations/*.txt")
SECRETS = {"admin": "admin-secret-0123456789", "service": "service-secret-0123456789"}
SHOWN = 300
LATE = 0.2  # of a time to live may have passed, where the clock goes by itself


def words_of(command: str) -> list[str]:
    """Quoted words have the escapes of redis-cli. A character stands for a byte."""
    found = re.findall(r'"((?:[^"\\]|\\.)*)"|(\S+)', command)
    return [plain or quoted.encode().decode("unicode_escape") for quoted, plain in found]


def shown(reply: Any) -> str:
    if isinstance(reply, bytes):
        text = re.sub(r'(["\\])', r"\\\1", reply.decode("latin1"))
        text = text.replace("\n", "\\n").replace("\r", "\\r")
        return '"' + re.sub("[^ -~]", lambda match: f"\\x{ord(match[0]):02x}", text) + '"'
    if isinstance(reply, list):
        return f"[{', '.join(map(shown, reply))}]"
    if isinstance(reply, dict):
        return "{" + ", ".join(f"{shown(key)}: {shown(reply[key])}" for key in reply) + "}"
    return "nil" if reply is None else str(reply)


def invalidation_of(value: Any) -> str | None:
    """Returns the same text for an invalidation in either protocol, and None for other values."""
    forms = ([b"invalidate"], [b"message", b"__redis__:invalidate"])
    is_invalidation = isinstance(value, list) and value[:-1] in forms
    return f"invalidate {shown(value[-1])}" if is_invalidation else None


class Placement(NamedTuple):
    """The ports that connections 1, 2, ... use in turn, and the names that a project may have."""

    ports: Sequence[int]
    accepts: Callable[[str], bool] = bool


class Conversation:
    """Connections and names of one conversation; `name` is how texts call who answers."""

    numbers = itertools.count()

    def __init__(self, name: str, port: int | Placement, protocol: int) -> None:
        self.name, self.protocol = name, protocol
        self.ports, accepts = Placement([port]) if isinstance(port, int) else port
        projects = (f"p{os.getpid()}n{number}" for number in self.numbers)
        self.names = {"project": next(filter(accepts, projects)), **SECRETS}
        self.invalidations: dict[str, list[str]] = {}
        self.clients: dict[str, Client] = {}

    def client(self, number: str) -> Client:
        if number not in self.clients:
            port = self.ports[(int(number) - 1) % len(self.ports)]
            client = self.clients[number] = Client(port, timeout_s=60)
            self.invalidations[number] = []
            if self.name != "secured":
                client.pipeline([("HELLO", self.protocol), ("AUTH", self.names["project"], "x")])
            if self.name == "redis" and len(self.clients) == 1:
                client.call("FLUSHALL")  # it has no projects
        return self.clients[number]

    def close(self) -> None:
        for client in self.clients.values():
            client.close()

    def expand(self, text: str) -> str:
        text = re.sub(r"\$(\w+)", lambda match: self.names.get(match[1], match[0]), text)
        return re.sub(r"<(\d+)\*([^>]*)>", lambda match: match[2] * int(match[1]), text)

    def matches(self, wanted: str, came: str) -> bool:
        if wanted == came:
            return True
        times: list[int] = []
        pattern = ""
        for part in re.split(r"(\*|~\d+|\$\w+|[{}:])", wanted):
            if part.startswith("~"):
                times.append(int(part[1:]))
                pattern += rf"(?P<_{len(times)}>\d+)"
            elif part.startswith("$"):
                pattern += rf"(?P<{part[1:]}>[\w-]+)"
            elif part in ("{", "}", ":") and self.protocol == 2:  # there a map is a list
                pattern += {"{": r"[{\[]", "}": r"[}\]]", ":": "[:,]"}[part]
            else:
                pattern += ".*?" if part == "*" else re.escape(part)
        match = re.fullmatch(pattern, came)
        if match is None:
            return False
        self.names.update(match.groupdict())
        late = LATE if self.name == "cluster" else 0
        left = [int(match[f"_{at}"]) for at in range(1, len(times) + 1)]
        return all(most * (1 - late) <= ms <= most for most, ms in zip(times, left))

    def read(self, number: str) -> str:
        """Sets invalidations aside, because a server may send them early."""
        while text := invalidation_of(value := self.client(number).read(raise_errors=False)):
            self.invalidations[number].append(text)
        return shown(value)

    def read_invalidation(self, number: str, wanted: str) -> str:
        while True:
            if self.invalidations[number]:
                text = self.invalidations[number].pop(0)
            else:
                value = self.client(number).read(raise_errors=False)
                text = invalidation_of(value) or shown(value)
            # A node that was paused also invalidates everything. The simulator's tests are exact.
            if text == wanted or (self.name, text) != ("cluster", "invalidate nil"):
                return text

    def send(self, number: str, asked: str) -> int:
        """Returns the number of commands."""
        commands = [
            encode(*(self.expand(word).encode("latin1") for word in words_of(text)))
            for text in asked.split("; ")
        ]
        self.client(number).send_raw(b"".join(commands))
        return len(commands)

    def ask(self, number: str, asked: str) -> str:
        return " ".join(self.read(number) for _ in range(self.send(number, asked)))

    def hold(self, line: str) -> str:
        """Runs a line. Returns what is wrong with its replies, or an empty string."""
        number, rest = (line[0], line[3:]) if re.match(r"\d: ", line) else ("1", line)
        parts = re.split("(?:^| )(->|=>|~>|<-) ", rest, maxsplit=1)
        asked, arrow, wanted = (parts + ["=>", "OK"])[:3]
        repeats = len(asked.split("; ")) if arrow == "=>" else 1
        wanted = self.expand(" ".join([wanted] * repeats))
        if rest.endswith(" &"):
            self.send(number, rest[:-2])
            return ""
        if arrow == "~>":
            wait_for(lambda: self.matches(wanted, self.ask(number, asked)), line)
            return ""
        if arrow != "<-":
            came = self.ask(number, asked)
        elif wanted.startswith("invalidate "):
            came = self.read_invalidation(number, wanted)
        else:
            came = self.read(number)
        if self.matches(wanted, came):
            return ""
        return f"{asked}\n    expected  {wanted[:SHOWN]}\n    came      {came[:SHOWN]}"


def check_file(
    path: str, name: str, port: int | Placement, protocol: int, clock: subprocess.Popen[str] | None
) -> Iterator[str]:
    with open(path, encoding="ascii") as file:
        lines = file.read().split("\n")
    if (lines[0] == "auth required") != (name == "secured"):
        return
    talk = None
    skips = skips_all = False
    for at, line in enumerate(lines, 1):
        if line.startswith("#"):
            if talk is not None:
                talk.close()
            talk, skips = Conversation(name, port, protocol), skips_all
        elif line.startswith("not: "):
            named = re.findall(r"\w+", line.split("(")[0])
            skips = skips or name in named or f"RESP{protocol}" in named
            skips_all = skips_all or (skips and talk is None)
        elif talk is None or line == "" or skips:
            continue
        elif line.startswith("wait "):
            assert clock is not None and clock.stdin is not None and clock.stdout is not None
            print(line[5:], file=clock.stdin, flush=True)
            clock.stdout.readline()
        else:
            problem = talk.hold(line)
            skips = problem != ""  # what follows builds on it
            if skips:
                place = f"tests/conversations/{os.path.relpath(path, os.path.dirname(TEXTS))}:{at}"
                yield f"{place} ({name}, RESP{protocol}): {problem}"
    if talk is not None:
        talk.close()


def check(
    name: str,
    port: int | Placement,
    protocol: int,
    clock: subprocess.Popen[str] | None = None,
    paths: Sequence[str] = (),
) -> list[str]:
    """Runs the given files, or all of them, and returns a message for each failure."""
    paths = paths or sorted(glob.glob(TEXTS))
    assert paths
    return [text for path in paths for text in check_file(path, name, port, protocol, clock)]


@contextlib.contextmanager
def started(*command: str) -> Iterator[tuple[int, subprocess.Popen[str]]]:
    """A program that prints its port, lets as many milliseconds pass as its input says, and ends
    with that."""
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True) as process:
        assert process.stdin is not None and process.stdout is not None
        try:
            yield int(process.stdout.readline()), process
        finally:
            process.stdin.close()
    assert process.returncode == 0, f"{command} ended with {process.returncode}"


def main(program: str, *paths: str) -> int:
    with started(program) as (port, clock):
        wrong = check("process", port, 2, clock, paths) + check("process", port, 3, clock, paths)
    with started(program, "secured") as (port, clock):
        wrong += check("secured", port, 2, clock, paths)
    print("\n".join(wrong) or "all answers are as they should be")
    return 1 if wrong else 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
