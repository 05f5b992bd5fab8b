"""Learns how each command behaves from cheap requests on small values.

The strategies use the results to try the most promising requests first. They name no commands."""

from generator.arguments import Example
from generator.datasets import TYPES
from generator.request import Request

# A command that stores this much from a few bytes of input is an amplifier.
AMPLIFIED_BYTES = 1 << 16
REQUIRED_SETUPS = {
    "client tracking": ("HELLO 3",),
    "client caching": ("HELLO 3", "CLIENT TRACKING ON OPTIN"),
}


def small_dataset(example):
    return example.form.group if example.form.group in TYPES else "string"


def find_edge(values, is_accepted):
    """Bisects for the last accepted value, which also tries the values around the limit."""
    low, high = -1, len(values)
    while high - low > 1:
        middle = (low + high) // 2
        low, high = (middle, high) if is_accepted(values[middle]) else (low, middle)
    return values[max(low, 0)]


class Survey:
    def __init__(self, run, forms, boundaries):
        self.run = run
        self.boundaries = boundaries
        self.examples = []  # accepted commands, which together use every valid option
        self.rejected = {}  # an example of each command that was never accepted
        self.releasers = []  # commands that reduce a project's size
        self.pops = []  # commands that remove elements and return them
        self.amplifiers = []
        self.immediate = []  # commands that MULTI runs instead of queueing them
        self.find_examples(forms)
        self.find_immediate()
        self.find_amplifiers()

    def try_alone(self, example, **options):
        setup = REQUIRED_SETUPS.get(example.form.name, ())
        return self.run(Request(small_dataset(example), (str(example),), setup=setup, **options))

    def find_examples(self, forms):
        covered = set()
        for form in forms:
            keywords = (token for token in form.tokens if not token[0].islower())
            features = {(form.name, form.repeats, token) for token in ("", *keywords)}
            features |= {(form.name, form.tokens[at]) for at in form.slots}
            if features <= covered:
                continue
            for example in dict.fromkeys(Example.of(form, attempt) for attempt in range(2)):
                outcome = self.try_alone(example)
                if not outcome.error:
                    covered |= features
                    self.classify(example, outcome)
                    break
                self.rejected.setdefault(form.name, example)
        for example in self.examples:
            self.rejected.pop(example.form.name, None)

    def classify(self, example, outcome):
        self.examples.append(example)
        if outcome.growth < 0:
            self.releasers.append(example)
            if outcome.removed == outcome.delivered > 0:
                self.pops.append(example)

    def find_immediate(self):
        for example in {each.form.name: each for each in reversed(self.examples)}.values():
            if not example.form.flags & {"write", "readonly"}:
                outcome = self.try_alone(example, mode="multi")
                if not outcome.error and b"+QUEUED" not in outcome.reply:
                    self.immediate.append(example)

    def find_amplifiers(self):
        for example in self.examples:
            if not example.form.writes or example.form.repeats:
                continue
            for at in filter(example.is_number, example.form.slots):
                outcome = self.try_alone(example.with_word(at, 16 * AMPLIFIED_BYTES))
                if outcome.growth >= AMPLIFIED_BYTES:
                    self.amplifiers.append(self.largest_number(example, at))
        most = self.boundaries.sizes[-1]
        self.amplifiers = [x for x in self.amplifiers if self.try_alone(x).growth > 0.9 * most]

    def largest(self, values, make):
        return make(find_edge(values, lambda value: not self.try_alone(make(value)).error))

    def largest_number(self, example, at, sign=1):
        return self.largest(self.boundaries.numbers, lambda n: example.with_word(at, sign * n))
