"""The data that requests run on. Each dataset has its own project, and its value is the key `k`."""

from dataclasses import dataclass

from generator.arguments import LIMITS, MAX_ARGUMENTS

MIB = 1 << 20
# Each element contains this character once, so counting it in a reply counts the elements.
MARKER = "~"

# For each group of commands: the command that adds elements, and the arguments of one element.
TYPES = {
    "string": ("SET k", "{text}"),
    "hyperloglog": ("PFADD k", "{text}"),
    "list": ("RPUSH k", "{text}"),
    "hash": ("HSET k", "{text} 1"),
    "set": ("SADD k", "{text}"),
    "sorted-set": ("ZADD k", "{n} {text}"),
    "stream": ("XRESTORE k", "4 entry {n} f {text}"),
    "queue": ("QRESTORE k", "{n} {text} due 0 0 5 0 0 e"),
}


@dataclass(frozen=True)
class Dataset:
    type: str
    length: int
    element_size: int = 0
    layout: tuple = ()  # replaces the row of TYPES

    @property
    def is_copied(self):
        """Copying a value from a spare database is much faster than adding its elements again."""
        return not self.layout and self.length > 1000

    def commands(self):
        if self.type == "string" and not self.element_size:
            yield ["SET", "k", "1"]
            return
        command, element = (part.split() for part in self.layout or TYPES[self.type])
        batch = LIMITS["QUEUE_BATCH_MAX"] if self.type == "queue" else MAX_ARGUMENTS // 8
        batch = max(1, min(batch, 4 * MIB // (self.element_size + 1)))
        for first in range(1, self.length + 1, batch):
            words = list(command)
            for n in range(first, min(first + batch, self.length + 1)):
                # A long common prefix makes comparisons as slow as possible.
                text = f"{MARKER}{n}".rjust(self.element_size, "x")
                words += [word.format(n=n, text=text) for word in element]
            yield words
        if self.type == "stream":
            yield ["XGROUP", "CREATE", "k", "x" * LIMITS["LIMIT_STREAM_NAME"], 0]
            yield ["XGROUP", "CREATE", "k", "g", 0]
            yield ["XREADGROUP", "GROUP", "g", "g", "COUNT", self.length // 2, "STREAMS", "k", ">"]


def make_datasets(max_value, scale):
    """`scale` multiplies the number of elements in the large datasets."""

    def scaled(length):
        return max(2, int(length * scale))

    datasets = {name: Dataset(name, 8) for name in TYPES}
    for name in list(TYPES)[2:]:
        limit = "LIMIT_STREAM_BATCH" if name in ("stream", "queue") else "LIMIT_ELEMENTS_CHANGED"
        datasets[f"{name}-long"] = Dataset(name, scaled(LIMITS[limit]))
        datasets[f"{name}-wide"] = Dataset(name, scaled(56), MIB)
    entry_size = min(max_value, LIMITS["LIMIT_STREAM_ENTRY"]) - 64
    return datasets | {
        "string-huge": Dataset("string", 1, max_value),
        "hyperloglog-dense": Dataset("hyperloglog", 20000),
        "list-huge": Dataset("list", scaled(3), max_value),
        "hash-huge": Dataset("hash", scaled(3), max_value, ("HSET k", MARKER + "{n} {text}")),
        "stream-huge": Dataset("stream", scaled(3), entry_size),
        "list-backlog": Dataset("list", scaled(200), MIB),
        "set-backlog": Dataset("set", scaled(127), MIB),
        "keys-long": Dataset("keys", scaled(LIMITS["LIMIT_KEYS_RETURNED"]), 0, ("MSET", "d{n} 1")),
        "keys-wide": Dataset("keys", scaled(900), LIMITS["LIMIT_KEY_SIZE"], ("MSET", "{text} 1")),
    }
