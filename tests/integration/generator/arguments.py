"""Chooses arguments for the placeholders of a form, in the notation of request.py."""

import math
import re
from dataclasses import dataclass, replace
from pathlib import Path

from generator.syntax import Form
from harness.cluster import ROOT

UNITS = {"KIB": 1 << 10, "MIB": 1 << 20, "GIB": 1 << 30}


def read_limits():
    """Returns the constants of the limit headers that are products or shifts of numbers."""
    headers = [Path(ROOT, "base/limits.h"), *sorted(Path(ROOT, "protocol/commands").glob("*.h"))]
    text = "".join(header.read_text() for header in headers)
    definition = r"\b(LIMIT_\w+|\w+_M(?:AX|IN)\w*) =? ?\(?(\d+(?: \* (?:\d+|[KMG]IB))*)( << \d+)?"
    return {
        name: math.prod(UNITS.get(factor) or int(factor) for factor in product.split(" * "))
        << int(shift[4:] or 0)
        for name, product, shift in re.findall(definition, text)
    }


LIMITS = read_limits()
MAX_ARGUMENTS = LIMITS["LIMIT_RESP_ARGS"]

KEYS = ("key", "source", "destination", "newkey")
# Ordinary arguments, of which the first that the server accepts is used. Every other placeholder
# gets a number. A name may be qualified with the command's group.
WORDS = {
    **dict.fromkeys(("key", "source"), ("k", "d", "d#")),
    **dict.fromkeys(("destination", "newkey"), ("d", "k", "d#")),
    **dict.fromkeys(("member", "element", "field", "pivot"), ("~1", "~#")),
    **dict.fromkeys(("value", "message", "payload", "text", "arg", "error"), ("x", "1", "#")),
    **dict.fromkeys(("channel", "prefix", "name", "section"), ("k", "k#")),
    **dict.fromkeys(("group", "consumer"), ("g", "g#", f"<{LIMITS['LIMIT_STREAM_NAME']}*x>")),
    **dict.fromkeys(("cursor", "version"), ("0",)),
    **dict.fromkeys(("stop", "end"), ("-1", "+")),
    "start": ("0", "-"),
    "min": ("-inf", "-"),
    "max": ("+inf", "+"),
    "pattern": ("*", "*#", "*<1000*?>y", "*[<1000*y>]"),
    "id": ("1", "#"),
    "stream id": ("1", "9999999", "0", "#", ">", "$"),
    "bitmap type": ("u8", "i64"),
    "type": ("string", "normal"),
    "state": ("due", "active", "dead"),
    "timeout": ("0.001",),
    "milliseconds": ("100000", "1"),
    "protover": ("3",),
    "command": ("DEL",),
    "script": ("return(ARGV)", "return(redis.call('ELEMENTS','k','COUNT',50000))"),
}
ODD_WORDS = ("<0*x>", "0", "-1", "-0", "nan", "inf", "1e308", "1e4932", "5e-324", "(", "[", "-")


def around(limits):
    return sorted({limit + step for limit in limits for step in (-1, 0, 1) if limit + step > 0})


class Boundaries:
    """Ascending lists of the values at and around every limit."""

    def __init__(self, max_value):
        limits = {*LIMITS.values(), max_value}
        self.sizes = around(limit for limit in limits if limit <= max_value)
        bit_offsets = {8 * max_value, 8 * (max_value - 1)}
        self.numbers = around(limits | bit_offsets | {1 << bits for bits in (31, 32, 53, 63, 64)})
        self.counts = around(limit for limit in limits if limit < MAX_ARGUMENTS)


@dataclass(frozen=True)
class Example:
    """A form with one word per token. Its repeating parts occur `count` times."""

    form: Form
    words: tuple
    count: int = 1

    @classmethod
    def of(cls, form, attempt=0):
        """Later attempts use other ordinary arguments, but the same keys."""
        example = cls(form, form.tokens)
        for at in form.slots:
            words = example.ordinary(at)
            choice = 0 if form.tokens[at] in KEYS else attempt % len(words)
            example = example.with_word(at, words[choice])
        return example

    def ordinary(self, at):
        token = self.form.tokens[at]
        if token == "numkeys":
            return (token,)  # __str__() counts the keys.
        return WORDS.get(f"{self.form.group} {token}") or WORDS.get(token, ("1",))

    def is_number(self, at):
        return self.ordinary(at)[0].lstrip("-").isdigit()

    def with_word(self, at, word):
        return replace(self, words=(*self.words[:at], str(word), *self.words[at + 1 :]))

    def with_size(self, at, size):
        # An unclosed character class makes a match read the whole pattern for each byte of text.
        prefix = "*["[:size] if self.form.tokens[at] == "pattern" else ""
        return self.with_word(at, f"{prefix}<{size - len(prefix)}*x>")

    def with_count(self, count):
        return replace(self, count=count)

    @property
    def stride(self):
        """The number of arguments that one more repetition adds."""
        return self.with_count(1).occurrences() - self.with_count(0).occurrences()

    def filled(self, n_arguments):
        """Returns the longest command that has at most this many arguments, including its name."""
        fixed = self.with_count(0).occurrences() + len(self.form.name.split())
        return self.with_count((n_arguments - fixed) // self.stride)

    def occurrences(self, placeholder=None):
        total, weight = 0, 1
        for token in self.form.tokens:
            if token in "{}":
                weight = self.count if token == "{" else 1
            elif placeholder in (None, token):
                total += weight
        return total

    def __str__(self):
        text = " ".join((self.form.name.upper(), *self.words))
        text = text.replace("numkeys", str(self.occurrences("key")))
        return text.replace("{ ", f"{{{self.count}:").replace(" }", "}")
