"""A request in a notation that is short enough to print and to replay, and its encoding.

In a command, `<3*ab>` is `ababab`, and `{2:f# v}` is `f1 v f2 v`. Outside braces, `#` is the number
of the repetition of the request's commands."""

import functools
import json
import re
from dataclasses import dataclass, fields

from harness.resp import encode

PIPELINES = ("pipeline", "once", "http")
# In these modes, the whole request is one operation, so the server must limit its cost.
OPERATIONS = ("multi", "once-multi", "http-multi", "script", "script-ro", "multi-script", "atomic")

SCRIPT = """
local replies, at = {}, 1
while at <= #ARGV do
    replies[#replies + 1] = redis.pcall(unpack(ARGV, at + 1, at + ARGV[at]))
    at = at + ARGV[at] + 1
end
return replies"""
RUN = re.compile(r"<(\d+)\*([^>]*)>")
PART = re.compile(r"\{(\d+):([^}]*)\}|(\S+)")


def expand(command, number=1):
    words = []
    for count, group, word in PART.findall(command):
        part = [RUN.sub(lambda run: run[2] * int(run[1]), each) for each in (group + word).split()]
        numbers = map(str, range(1, int(count) + 1) if count else [number])
        words += [each.replace("#", n) for n in numbers for each in part]
    return words


def measure(commands):
    """Returns the number of arguments and their approximate size, without expanding them."""
    n_words = size = 0
    for count, group, word in PART.findall(" ".join(commands)):
        text = group + word
        n_words += int(count or 1) * len(text.split())
        size += int(count or 1) * (len(text) + sum(int(n) * len(s) for n, s in RUN.findall(text)))
    return n_words, size


@dataclass(frozen=True)
class Request:
    data: str  # the name of the dataset
    commands: tuple
    times: int = 1
    mode: str = "pipeline"
    via: str = "leader"  # the gateway's role in the shard; "none" means that it has no replica
    setup: tuple = ()  # commands that prepare a RESP connection
    warm_up: int = 0  # the number of cheap writes that are sent first, to mislead predictions
    only_pops: bool = False  # whether each element that leaves the dataset must be in the reply

    def __str__(self):
        defaults = {field.name: field.default for field in fields(self)}
        return json.dumps({k: v for k, v in vars(self).items() if v != defaults[k]})

    @classmethod
    def parse(cls, text):
        items = json.loads(text).items()
        return cls(**{k: tuple(v) if isinstance(v, list) else v for k, v in items})

    @property
    def is_http(self):
        return self.mode.startswith("http")

    @property
    def is_one_operation(self):
        return self.mode in OPERATIONS or self.times * len(self.commands) == 1

    def wrapped(self, session):
        commands = [expand(each, n + 1) for n in range(self.times) for each in self.commands]
        if "script" in self.mode:
            words = [word for command in commands for word in (len(command), *command)]
            commands = [["EVAL_RO" if self.mode == "script-ro" else "EVAL", SCRIPT, 0, *words]]
        if self.mode == "atomic":
            return [["ATOMIC", *(word for command in commands for word in command[1:])]]
        if self.mode == "once":
            return [["ONCE", session, n, "DONE", n, *each] for n, each in enumerate(commands, 1)]
        if self.mode == "once-multi":
            return [["MULTI"], *commands, ["ONCE", session, 1, "EXEC"]]
        return [["MULTI"], *commands, ["EXEC"]] if self.mode.startswith("multi") else commands

    def encode(self, project, token, session):
        """The server closes the connection after the last reply, so replies need no parsing."""
        body = encode_body(self, session)
        if self.is_http:
            head = (
                f"POST /{'pipeline' if self.mode == 'http' else 'multi-exec'} HTTP/1.1\r\n"
                f"Host: 127.0.0.1\r\nAuthorization: Bearer {project}:{token}\r\n"
                f"Connection: close\r\nContent-Length: {len(body)}\r\n\r\n"
            )
            return head.encode() + body
        before = [["AUTH", project, token], *map(expand, self.setup)]
        before += [["LPOP", "missing"]] * self.warm_up
        return b"".join(encode(*command) for command in before) + body


@functools.lru_cache(maxsize=1)  # A surge sends the same request to many projects.
def encode_body(request, session):
    commands = request.wrapped(session)
    if request.is_http:
        return json.dumps(commands).encode()
    return b"".join(encode(*command) for command in (*commands, ["QUIT"]))
