"""The ways of generating requests. Each strategy is an endless generator that runs one experiment
per step. It has its own random numbers, so that the scheduling does not change its choices."""

import itertools
from dataclasses import replace

from generator.arguments import KEYS, LIMITS, MAX_ARGUMENTS, ODD_WORDS, Example
from generator.datasets import TYPES
from generator.request import OPERATIONS, PIPELINES, Request, measure
from generator.survey import small_dataset

SETUPS = (
    (), (), ("HELLO 3",), ("CONSISTENCY EVENTUAL",), ("CONSISTENCY SESSION",), ("WATCH k",),
    ("HELLO 3", "PSUBSCRIBE * *<1000*?>y"), ("HELLO 3", "WATCHKEYS <0*x>"),
    ("HELLO 3", "CLIENT TRACKING ON", "TYPE k"), ("HELLO 3", "CLIENT TRACKING ON BCAST NOLOOP"),
    ("HELLO 3", "CLIENT TRACKING ON OPTIN", "CLIENT CACHING YES"),
)
# Only its length limits the cost of a pipeline, so the generator keeps it to about this CPU time.
PIPELINE_CPU_S = 2


class Strategies:
    # Those that need no large dataset come first.
    NAMES = ("full_transactions", "churn", "edges", "odd_arguments", "extremes", "repeats", "pops")

    def __init__(self, survey, target, rng):
        self.survey = survey
        self.boundaries = survey.boundaries
        self.target = target
        self.rng = rng

    # --- choices ---

    def shuffled(self, items):
        return self.rng.sample(items, len(items))

    def varied(self, examples):
        """Cycles through the groups, their commands and their forms, so rare kinds come early."""
        groups = {}
        for example in self.shuffled(examples):
            names = groups.setdefault(example.form.group, {})
            names.setdefault(example.form.name, []).append(example)

        def alternate(iterators):
            return map(next, itertools.cycle(iterators))

        return alternate(alternate(map(itertools.cycle, each.values())) for each in groups.values())

    def routes(self):
        return ["leader", "follower"] + ["none"] * (self.target.setup.n_nodes > 3)

    def mode_for(self, examples):
        if all(example.form.name == "atomic" for example in examples):
            return self.rng.choice(("atomic", "atomic", *PIPELINES))
        writes = any(example.form.writes for example in examples)
        excluded = ("atomic", "script-ro") if writes else ("atomic", "once", "once-multi")
        modes = [mode for mode in PIPELINES + OPERATIONS if mode not in excluded]
        return self.rng.choice(["pipeline", "multi"] * 2 + modes)

    def large_datasets(self):
        return [name for name in self.target.datasets if name not in TYPES]

    def examples_for(self, data):
        """Returns the commands of the dataset's type, or sometimes those for any type."""
        kind = self.target.datasets[data].type
        groups = ("string", "bitmap", "hyperloglog") if kind == "string" else (kind,)
        if kind == "keys" or self.rng.random() < 0.25:
            groups = ("generic", "transactions", "scripting")
        return [example for example in self.survey.examples if example.form.group in groups]

    def stretched(self, example):
        """Changes several arguments in ways that usually keep a command valid and short."""
        counts = [LIMITS[f"LIMIT_{name}"] for name in ("ATOMIC_PARTS", "COMBINED_KEYS")]
        for at in example.form.slots:
            words = list(example.ordinary(at))
            if example.form.tokens[at] in KEYS:
                words += words[:1] * 4
            elif len(words) == 1 and example.is_number(at):
                most = LIMITS["LIMIT_ELEMENTS_CHANGED"]
                words += [0, counts[0], most, -most, self.rng.choice(self.boundaries.numbers)]
            example = example.with_word(at, self.rng.choice(words))
        if example.form.repeats:
            counts += [2, 64, example.filled(MAX_ARGUMENTS - 8).count]
            example = example.with_count(self.rng.choice(counts) - 1)
        return example

    def request(self, data, examples, **options):
        chosen = {
            "mode": self.mode_for(examples),
            "via": self.rng.choice(self.routes()),
            "setup": self.rng.choice(SETUPS),
        }
        return Request(data, tuple(map(str, examples)), **chosen | options)

    def run(self, data, examples, **options):
        return self.survey.run(self.request(data, examples, **options))

    # --- strategies ---

    def full_transactions(self):
        """Fills a transaction to its limit, and adds a command that may escape the count."""
        fillers = [each for each in self.survey.examples if each.stride == 1 and each.form.writes]
        # Options may not count as arguments, so the simplest commands come closest to the limit.
        fillers = sorted(self.shuffled(fillers), key=lambda each: len(each.words))
        for filler in itertools.cycle(fillers):
            data = small_dataset(filler)
            for n_arguments in range(MAX_ARGUMENTS, MAX_ARGUMENTS - 4, -1):
                full = filler.filled(n_arguments)
                if not self.survey.try_alone(full, mode="multi").error:
                    break
            else:
                continue  # This command has a lower limit of its own.
            for extra in (*self.survey.immediate, self.rng.choice(self.survey.examples)):
                for via in self.routes():
                    mode = self.rng.choice(("multi", "once-multi"))
                    self.run(data, (full, extra), mode=mode, via=via, setup=())
                self.run(data, (extra, full))
            yield

    def churn(self):
        """Alternately stores and releases more than fits in memory, without reaching a quota."""
        times = self.target.setup.limit * 4 // 3 // self.target.setup.max_value
        releasers = [each for each in self.survey.releasers if small_dataset(each) == "string"]
        n_groups = len({each.form.group for each in releasers})
        pairs = zip(self.varied(self.survey.amplifiers), self.varied(releasers))
        for step, pair in enumerate(pairs):
            mode = "multi" if step < n_groups else self.mode_for(pair)
            self.run("string", pair, times=times, mode=mode)
            if step + 1 >= n_groups:  # The first step tries one command of every group.
                yield

    def edges(self):
        """Finds the limit of each argument's value, size and count, and uses it in other modes."""
        survey = self.survey
        for example in self.varied(survey.examples + list(survey.rejected.values())):
            found = []
            for at in example.form.slots:
                if example.is_number(at):
                    found += [survey.largest_number(example, at, sign) for sign in (1, -1)]
                elif example.form.tokens[at] not in KEYS or self.rng.random() < 0.2:
                    sizes = self.boundaries.sizes
                    found.append(survey.largest(sizes, lambda n: example.with_size(at, n)))
            if example.form.repeats:
                most = example.filled(MAX_ARGUMENTS).count
                counts = [n for n in self.boundaries.counts if n < most] + [most, most + 1]
                found.append(survey.largest(counts, example.with_count))
            for edge in found:
                self.run(small_dataset(edge), (edge,))
            yield

    def odd_arguments(self):
        """Sends boundary values in any form, valid or not, to small values of any type."""
        for example in self.varied([Example.of(form) for form in self.target.forms]):
            variants = [example]
            for at in example.form.slots:
                numbers = [self.rng.choice(self.boundaries.numbers[-n:]) for n in (0, 6, 15)]
                words = [*numbers, *(-n for n in numbers), *self.rng.sample(ODD_WORDS, 3)]
                base = self.rng.choice((example, self.rng.choice(variants)))
                variants += [base.with_word(at, word) for word in words]
            data = self.rng.choice([small_dataset(example)] * 20 + list(TYPES))
            self.run(data, self.shuffled(variants))
            if example.form.slots:
                at = self.rng.choice(example.form.slots)
                size = self.rng.choice(self.boundaries.sizes + self.boundaries.sizes[-2:] * 5)
                self.run(data, (example.with_size(at, size),), mode="pipeline")
            yield

    def extremes(self):
        """Runs single commands on the largest values. Reads go first: they need no reload."""
        for data in itertools.cycle(self.shuffled(self.large_datasets())):
            chosen = [self.rng.choice(self.examples_for(data)) for _ in range(8)]
            for example in sorted(chosen, key=lambda each: each.form.writes):
                self.run(data, (self.stretched(example),))
                yield

    def repeats(self):
        """Repeats a command or a pair on the largest values, as often as one request allows."""
        for data in itertools.cycle(self.shuffled(self.large_datasets() + ["string-huge"] * 3)):
            for n_commands in (1, 1, 2, 2):
                chosen = [self.rng.choice(self.examples_for(data)) for _ in range(n_commands)]
                chosen = [self.stretched(example).with_count(1) for example in chosen]
                request = self.request(data, chosen, warm_up=self.rng.choice((0, 2000)))
                self.survey.run(replace(request, times=self.most_repeats(request)))
                yield

    def most_repeats(self, request):
        n_words, size = measure(request.commands)
        if request.mode == "atomic":
            return LIMITS["LIMIT_ATOMIC_PARTS"] // (2 * len(request.commands))
        # An operation can have a few more arguments than its command.
        most = MAX_ARGUMENTS // (n_words + 4 * len(request.commands))
        most = min(most, self.target.setup.max_value // size)
        if request.mode in PIPELINES:
            cpu_s = self.survey.run(replace(request, times=4, warm_up=0)).cpu_s / 4
            most = min(most, max(16, int(PIPELINE_CPU_S / (cpu_s + 0.002))))
        return most

    def pops(self):
        """Drains collections, the largest first, and counts the elements that arrive."""
        datasets = self.target.datasets
        names = sorted(datasets, key=lambda n: -datasets[n].length * datasets[n].element_size)
        for step, data in enumerate(itertools.cycle(names)):
            pops = [each for each in self.survey.pops if each.form.group == datasets[data].type]
            if step == 0:  # A connection runs blocking commands one at a time.
                pops = [each for each in pops if "blocking" not in each.form.flags]
            if not pops:
                continue
            pop = self.rng.choice(pops)
            count = self.rng.choice((1, 3, datasets[data].length)) if step > 0 else 1
            if "count" in pop.form.tokens:
                pop = pop.with_word(pop.form.tokens.index("count"), count)
            # A script that fails keeps its earlier writes, so it may discard what it has popped.
            modes = [mode for mode in PIPELINES + OPERATIONS if "script" not in mode]
            modes.remove("atomic")
            self.run(
                data,
                (pop,),
                times=min(datasets[data].length, 256),
                mode=self.rng.choice(modes) if step > 0 else "pipeline",
                setup=(),
                warm_up=5000,
                only_pops=True,
            )
            yield
