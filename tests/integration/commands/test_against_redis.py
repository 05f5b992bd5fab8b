"""Random data commands from the command table must have the same replies and effects as in Redis.

Each round starts with fresh keys. It runs on Redis, and then on our server as one pipeline."""

import os
import random
import re
import tempfile
from typing import Any

from generator import redis_differences as differences
from generator.alphabets import DATABASES, KEY_SLOTS, KEYS, Command, Speller
from generator.syntax import Form, forms_of_table
from harness.case import ClusterTest
from harness.redis_server import Redis
from harness.resp import Client, ReplyError, encode

SEED = int(os.environ.get("IKV_TEST_SEED", "1"))
ROUNDS = int(os.environ.get("REDIS_ROUNDS", "1000"))
STEPS = 16
PROJECTS = 25  # Rounds run in parallel projects, so that their writes share disk syncs.
TYPES = ("string", "bitmap", "list", "hash", "set", "sorted-set", "stream")
GROUPS = (*TYPES, "hyperloglog", "generic")
READS = {
    "string": "get {}", "list": "lrange {} 0 -1", "hash": "hgetall {}", "set": "smembers {}",
    "zset": "zrange {} 0 -1 WITHSCORES", "stream": "xinfo stream {} FULL COUNT 0",
}  # fmt: skip


def send(client: Client, commands: list[Command]) -> None:
    """Encodes with Latin-1, so that a value can contain any byte."""
    client.send_raw(b"".join(encode(*(w.encode("latin-1") for w in each)) for each in commands))


def receive(client: Client, commands: list[Command]) -> list[Any]:
    return [client.read(raise_errors=False) for _ in commands]


def exchange(client: Client, commands: list[Command]) -> list[Any]:
    send(client, commands)
    return receive(client, commands)


def is_valid(form: Form, speller: Speller, redis: Client) -> bool:
    """Syntax lines are ambiguous, so Redis decides which readings are valid."""
    if not KEY_SLOTS & set(form.tokens) and not re.match("keys|scan|dbsize|flush", form.name):
        return False
    if "STREAMS" in form.tokens and form.tokens.count("key") != form.tokens.count("id"):
        return False
    tries = [speller.command(form) for _ in range(8)]
    replies = exchange(redis, [["multi"], ["flushall"], *tries, ["exec"]])[-1]
    return isinstance(replies, list) and any(
        not isinstance(reply, ReplyError) or re.search("(?i)no such key|to exist", reply.text)
        for reply in replies[1:]
    )


class Round:
    """Runs random commands on Redis, and records them with their replies."""

    def __init__(
        self, redis: Client, version: str, speller: Speller, forms: dict[str, list[Form]]
    ) -> None:
        self.version = version
        self.redis, self.speller, self.dice, self.forms = redis, speller, speller.dice, forms
        self.commands: list[Command] = []
        self.replies: list[Any] = []
        self.questions = 0
        self.succeeded: set[str] = set()
        self.group = self.dice.choice(list(forms.values()))[0].group
        self.names = [name for name in forms if forms[name][0].group == self.group]
        # String commands would expose the cached count of a HyperLogLog.
        hidden = ("string", "bitmap") if self.group == "hyperloglog" else ("hyperloglog",)
        self.others = [name for name in forms if forms[name][0].group not in hidden]

    def run(self, *commands: Command) -> list[Any]:
        replies = exchange(self.redis, list(commands))
        self.commands += commands
        self.replies += replies
        return replies

    def ask(self, *words: Any) -> Any:
        self.questions += 1
        return self.redis.pipeline([words])[0]

    def pick(self, is_state_known: bool = True) -> tuple[Form, Command]:
        while True:
            name = self.dice.choice(self.names if self.dice.randrange(8) else self.others)
            form = self.dice.choice(self.forms[name])
            command = self.speller.command(form)
            asked = self.questions
            is_exempt = differences.is_exempt(command, self.version, self.ask)
            # Within a transaction, earlier commands could invalidate the answer to a question.
            if not is_exempt and (is_state_known or self.questions == asked):
                return form, command

    def read_back(self, keys: list[str]) -> None:
        kinds = self.redis.pipeline([("type", key) for key in keys])
        reads = [READS[kind].format(key).split() for key, kind in zip(keys, kinds) if kind in READS]
        self.run(*reads, *(["pexpiretime", key] for key in keys))

    def step(self) -> None:
        form, command = self.pick()
        picks = [(form, command)]
        # A blocking command does not wait in a transaction.
        if "timeout" in form.tokens or "BLOCK" in command or not self.dice.randrange(8):
            picks += [self.pick(is_state_known=False) for _ in range(self.dice.randrange(4))]
            # Our transactions cannot combine these two commands with writes.
            picks = [(f, c) for f, c in picks if f.name not in ("keys", "scan")]
            replies = self.run(["multi"], *(each for _, each in picks), ["exec"])[-1]
        elif form.writes and not self.dice.randrange(3):
            key = self.speller.word("key", "")
            before_ms = self.ask("pexpiretime", key)
            replies = self.run(["watch", key], command)[1:]
            is_repeat = command[1:2] == [key] and differences.repeats_expiry(
                command, replies[0], before_ms, self.ask("pexpiretime", key))
            is_alike = differences.affects_watch_alike(command) and not is_repeat
            self.run(["multi"], ["incr", "commits"], ["exec" if is_alike else "discard"])
        else:
            replies = self.run(command)
        for (form, _), reply in zip(picks, replies):
            if reply is not None and not isinstance(reply, ReplyError):
                self.succeeded.add(form.name)
        self.read_back([key for key in KEYS if any(f.writes and key in c for f, c in picks)])

    def play(self) -> None:
        self.run(["flushall"])
        for database in self.dice.sample(DATABASES, 2):
            fills = []
            for key in self.dice.sample(KEYS, self.dice.randint(2, 3)):
                is_mixed = self.group == "generic" or not self.dice.randrange(10)
                fills += self.speller.fill(self.dice.choice(TYPES) if is_mixed else self.group, key)
            self.run(["select", database], *fills)
            for _ in range(STEPS // 2):
                self.step()
        for database in DATABASES:
            keys = self.run(["select", database], ["dbsize"], ["keys", "k*"])[-1]
            self.read_back(sorted(key.decode() for key in keys))

    def first_difference(self, replies: list[Any]) -> str | None:
        queued: list[Command] = []
        for at, ours in enumerate(replies):
            command, theirs = self.commands[at], self.replies[at]
            results = [(command, ours, theirs)]
            if command == ["exec"] and isinstance(ours, list) and isinstance(theirs, list):
                results = list(zip(queued, ours, theirs, strict=True))
            queued = [*queued, command] if theirs == "QUEUED" else []
            for command, got, expected in results:
                if not differences.is_same(command[0], got, expected):
                    history = "; ".join(" ".join(word or "''" for word in each)
                                        for each in self.commands[: at + 1])
                    return f"{command} returned {got!r}, but {expected!r} in Redis: {history!r}"
        return None


class AgainstRedisTest(ClusterTest):
    def test_generated_commands_have_the_same_replies_and_effects(self) -> None:
        self.folder = self.enterContext(tempfile.TemporaryDirectory(prefix="ikv-redis-"))
        redis = self.enterContext(Client(Redis(self).port, protocol=3, timeout_s=120))
        node = self.start_cluster(1, shards=1, request_timeout_ms=60000)[1]
        clients = [self.enterContext(node.client(project=f"p{i}", protocol=3, timeout_s=120))
                   for i in range(PROJECTS)]
        version = redis.call("HELLO", 3)[b"version"].decode()
        known = {name.decode().replace("|", " ") for name in redis.call("COMMAND", "LIST")}
        known -= differences.NOT_COMPARED.keys()
        table = [form for form in forms_of_table(self.enterContext(node.client()), max_options=8)
                 if form.name in known and (form.group in GROUPS or form.name.startswith("flush"))]
        forms: dict[str, list[Form]] = {}
        speller = Speller(random.Random(0))  # Every seed uses the same forms.
        for form in table:
            if differences.is_comparable(form) and is_valid(form, speller, redis):
                forms.setdefault(form.name, []).append(form)

        speller.dice.seed(SEED)
        missing = {form.name for form in table}
        for _ in range(ROUNDS // PROJECTS):
            rounds = [Round(redis, version, speller, forms) for _ in clients]
            for each in rounds:
                each.play()
            for each, client in zip(rounds, clients):
                send(client, each.commands)
            for each, client in zip(rounds, clients):
                if difference := each.first_difference(receive(client, each.commands)):
                    self.fail(f"IKV_TEST_SEED={SEED}: {difference}")
                missing -= each.succeeded
        self.assertFalse(missing, "These commands never succeeded. See ALPHABETS and NOT_COMPARED.")
