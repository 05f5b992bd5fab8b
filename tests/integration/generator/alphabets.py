"""Fills forms from tiny alphabets, so that duplicates, boundaries and equal keys are frequent."""

import random
import re

from generator.syntax import Form

Command = list[str]

KEYS = ("k1", "k2", "k3")
KEY_SLOTS = {"key", "source", "destination", "newkey"}
DATABASES = ("0", "1", "15")
DAY_S = 86400
FAR_FUTURE_S = 10**11  # Absolute deadlines start here, and relative ones stay below.
INT_MAX = 2**63 - 1

INDEXES = "-100 -5 -4 -3 -2 -1 -1 0 0 0 1 2 3 4 100"
NAMES = "a a b b c ab 1 ''"
IDS = "0 1-0 1-1 2 2-1 3-0 3-1 4-0 5-1 6-0"
# Binary fractions have the same text in every version of Redis and on every processor.
FRACTIONS = "-1.5 -1 0 0.25 1 2"
SCORE_BOUNDS = "-inf -inf (-inf -1 0 (0 1 (1 1.5 2 (2 +inf +inf (+inf"
LEX_BOUNDS = "- - + + [ ( [a (a [ab [b (b [c (c"

# The first row whose patterns match the placeholder and the text of the form applies.
ALPHABETS = (
    ("|".join(KEY_SLOTS), "", "k1 " + " ".join(KEYS)),
    ("start|stop|min|max", "lex|BYLEX", LEX_BOUNDS),
    ("start|stop|min|max", "byscore|BYSCORE|zcount", SCORE_BOUNDS),
    ("start", "^x", f"- - - - (1-1 (2 {IDS}"),
    ("end", "^x", f"+ + + + (3-0 (2 {IDS}"),
    ("start|end", " BIT", f"{INDEXES} -9 -8 7 8 9 15 16"),
    ("index", "^(copy|move)", " ".join(DATABASES)),
    ("start|stop|end|index", "", INDEXES),
    ("id", "^xadd", f"{IDS} 3-* 4-* 6-* 7-* 7-* 8"),
    ("id", "^xreadgroup", "> > > > 0 1-1 2-1"),
    ("id", "", IDS),
    ("threshold", "MINID", IDS),
    ("group", "", "g1 g1 g1 g2"),
    ("consumer", "", "c1 c2"),
    ("min-idle-time", "", f"0 0 0 {DAY_S * 1000}"),
    ("milliseconds", "^x", f"0 {DAY_S * 2000}"),
    ("unix-milliseconds", "^x", "1000"),
    ("unix-seconds", "", f"1 {FAR_FUTURE_S} {FAR_FUTURE_S} {FAR_FUTURE_S + 1}"),
    ("unix-milliseconds", "", f"1 {FAR_FUTURE_S}000 {FAR_FUTURE_S}001 {FAR_FUTURE_S}999"),
    ("timeout|cursor", "", "0"),
    # A sample or a page is deterministic if it has all elements or none.
    ("count", "scan", "1000"),
    ("count", "^spop|rand", "0 1000"),
    ("count|rank", "^lrem|RANK", "-2 -1 0 0 1 2 3"),
    ("offset", "bit", "0 1 6 7 8 9 15 16 30"),
    ("count|limit|length|offset|threshold", "", "-1 0 0 1 1 2 2 3 5 20"),
    ("bit", "", "0 1"),
    ("type", "^scan", "string list hash set zset stream"),
    ("type", "", "i1 u1 i4 u4 i8 u8 u9 i64 u63"),
    ("value|increment", "^bitfield", "-129 -128 -8 -1 0 1 7 8 15 16 127 128 255 256"),
    ("increment", "float", FRACTIONS),
    ("score|weight|increment", "^z", f"{FRACTIONS} 1 2 inf -inf"),
    ("increment|decrement", "", f"-2 -1 0 1 10 {INT_MAX} {-INT_MAX} {-INT_MAX - 1}"),
    ("value", "", f"a abc '' 0 1 -1 9 01 1.5 \0 \xff\xff {INT_MAX} {-INT_MAX - 1}"),
    ("element|pivot", "^[lr]", "a a a b b ab ''"),
    ("element|member|field", "", NAMES),
    ("pattern", "", "* a* ? *1 k[12] [^a]*"),
)  # fmt: skip


class Speller:
    def __init__(self, dice: random.Random) -> None:
        self.dice = dice
        self.days = 0
        self.alphabets: dict[tuple[str, str], list[str]] = {}

    def lifetime_s(self) -> int:
        """Lifetimes do not repeat soon, because GT and LT on equal ones depend on the clock."""
        self.days = (self.days + 6181) % 10007
        return (self.days + 1) * DAY_S if self.dice.randrange(10) else self.dice.choice((0, -1))

    def word(self, token: str, text: str) -> str:
        if not token[0].islower() or token == "numkeys":
            return token
        if token in ("seconds", "milliseconds") and not text.startswith("x"):
            return str(self.lifetime_s() * (1 if token == "seconds" else 1000))
        if (token, text) not in self.alphabets:
            rows = [words for slot, where, words in ALPHABETS
                    if re.fullmatch(slot, token) and re.search(where, text)]
            assert rows, f"ALPHABETS needs a row for '{token}' in '{text}'"
            self.alphabets[token, text] = rows[0].split()
        return self.dice.choice(self.alphabets[token, text]).strip("'")

    def spell(self, name: str, syntax: str) -> Command:
        """All parts repeat equally often, so that keys match their weights or IDs."""
        times = self.dice.randint(1, 2)
        tokens = re.sub("{(.*?)}", lambda part: part[1] * times, syntax).split()
        words = [self.word(token, f"{name} {syntax}") for token in tokens]
        keys = str(tokens.count("key"))
        return [*name.split(), *(keys if word == "numkeys" else word for word in words)]

    def command(self, form: Form) -> Command:
        syntax = " ".join(form.tokens)
        if form.name == "bitfield":  # A form has only one kind of operation.
            syntax += f" OVERFLOW {self.dice.choice(('WRAP', 'SAT', 'FAIL'))} "
            syntax += self.dice.choice(("", "SET type offset value", "INCRBY type offset value"))
        return self.spell(form.name, syntax)

    def fill(self, group: str, key: str) -> list[Command]:
        """Returns commands that create a key for the commands of a group."""
        size = self.dice.randint(1, 6)
        lines = {
            "list": [("rpush", "element " * size)],
            "hash": [("hset", "field value " * size)],
            "set": [("sadd", "member " * size)],
            "sorted-set": [("zadd", self.dice.choice(("score member ", "1 member ")) * size)],
            "hyperloglog": [("pfadd", "element " * size)],
            "stream": [("xadd", f"{1 + i // 2}-* field value") for i in range(size)],
        }.get(group, [("set", "value")])
        if self.dice.randrange(2):
            lines.append(("expire", "seconds"))
        commands = [[name, key, *self.spell(name, syntax)[1:]] for name, syntax in lines]
        if group == "stream":
            commands.append(f"xgroup create {key} g1 0".split())
            commands.append(f"xreadgroup GROUP g1 c1 COUNT 3 STREAMS {key} >".split())
        return commands
