"""Turns the syntax lines of COMMAND DOCS into the forms in which a command can be written.

Syntax lines are written for people, and are ambiguous: `A | B c` may or may not allow `A c`. This
module produces every reading, and the server's replies show which ones are valid."""

import re
from dataclasses import dataclass

MAX_OPTIONS = 2  # in one form

# The syntax lines of these commands do not describe their parts.
DETAILED = {
    "atomic": [
        f"{part} [{part} ...]"
        for part in (
            "CHECK key version", "EQUAL key value", "GET key", "SET key value", "SUM key increment",
            "DEL key", "EXPIRE key PX milliseconds", "PERSIST key", "QADD key payload",
            "QACK key id receipt", "QFAIL key id receipt", "QEXTEND key id receipt milliseconds",
        )
    ],
    "xrestore": [
        f"key {element} [{element} ...]"
        for element in (
            "4 ENTRY id field value", "4 STREAM id count id", "4 GROUP group id count",
            "4 CONSUMER group consumer time", "6 PENDING group id consumer time count",
        )
    ],
}


@dataclass(frozen=True)
class Form:
    """`tokens` are keywords, lowercase placeholders, and braces around a part that may repeat."""

    name: str
    group: str
    flags: frozenset
    tokens: tuple

    @property
    def slots(self):
        return [at for at, token in enumerate(self.tokens) if token[0].islower()]

    @property
    def repeats(self):
        return "{" in self.tokens

    @property
    def writes(self):
        return "write" in self.flags


def parse(tokens):
    """Returns a list of words, with a nested list for each pair of brackets."""
    items = []
    for token in tokens:
        if token == "]":
            break
        items.append(parse(tokens) if token == "[" else token)
    return items


def repeated(readings):
    return [(n, ("{", *tokens, "}")) for n, tokens in readings if tokens and "{" not in tokens]


def read_item(item, max_options):
    """A reading is a pair of the number of options that it uses and its tokens."""
    if isinstance(item, str):
        return [(0, (item,))]
    if item[-1] != "...":
        present = read(item, max_options)
    else:
        present = repeated(read(item[:-1], max_options))
        if item[0].isupper():  # In `WEIGHTS weight ...`, the keyword does not repeat.
            present.append((0, (*item[:-1], "{", *item[1:-1], "}")))
    return [(0, ())] + [(n + 1, tokens) for n, tokens in present]


def read_sequence(items, max_options):
    """Treats a bar as a choice between its two neighbors."""
    choices = []
    for previous, item in zip([None, *items], items):
        if item == "...":
            choices[-1] += repeated(choices[-1])
        elif previous == "|":
            choices[-1] += read_item(item, max_options)
        elif item != "|":
            choices.append(read_item(item, max_options))
    readings = [(0, ())]
    for choice in choices:
        readings = [(n + m, a + b) for n, a in readings for m, b in choice if n + m <= max_options]
    return readings


def read(items, max_options):
    """Also treats a bar as a choice between everything to its left and to its right."""
    bars = [-1, *(at for at, item in enumerate(items) if item == "|"), len(items)]
    parts = [items[start + 1 : end] for start, end in zip(bars, bars[1:])]
    readings = (each for part in [*parts, items] for each in read_sequence(part, max_options))
    return list(dict.fromkeys(readings))


def readings_of(syntax, max_options):
    """Returns tuples of tokens, starting with those that have the fewest options."""
    items = parse(iter(re.findall(r"[][|]|[^][|\s]+", syntax)))
    return [tokens for _, tokens in sorted(read(items, max_options), key=lambda each: each[0])]


def forms_of_table(client, max_options=MAX_OPTIONS):
    """Returns the forms of every command that a project's token may run."""

    def visit(infos, docs):
        for info, fields in zip(infos, docs[1::2]):
            name, flags = info[0].decode().replace("|", " "), frozenset(info[2])
            about = dict(zip(fields[::2], fields[1::2]))
            yield from visit(info[9], about.get(b"subcommands", []))
            if about[b"syntax"] != b"subcommand" and not flags & {"admin", "service"}:
                for syntax in DETAILED.get(name, [about[b"syntax"].decode()]):
                    for tokens in readings_of(syntax, max_options):
                        yield Form(name, about[b"group"].decode(), flags, tokens)

    return list(visit(client.call("COMMAND"), client.call("COMMAND", "DOCS")))
