#include "protocol/commands/table.h"

#include <stdlib.h>
#include <string.h>

#include "base/number.h"

/* The values of the keys column. */
#define KEYS(first_, last_, step_) .first = (first_), .last = (last_), .step = (step_)
#define NO_KEYS KEYS(0, 0, 0)
#define ONE_KEY KEYS(1, 1, 1)
#define TWO_KEYS KEYS(1, 2, 1)
#define MANY_KEYS KEYS(1, -1, 1)
#define KEY_VALUES KEYS(1, -1, 2)
#define NUMKEYS_AT(position) .numkeys = (position)
#define KEY_AND_NUMKEYS ONE_KEY, NUMKEYS_AT(2)
#define STREAMS_FROM(position) .streams = (position)
#define CHANNELS(last) KEYS(1, last, 1), .are_channels = true

#define SUBMITS(kind, flags) .operation = COMMAND_##kind, .operation_flags = (flags)
#define PARSES(kind, handler) .operation = COMMAND_##kind
#define PARSES_WITH(kind, flags, handler) SUBMITS(kind, flags)
#define RUNS(handler) .operation = 0
#define NEEDS_SUBCOMMAND .operation = 0

static struct verb verbs[VERB_COUNT] = {
#define COMMAND(name, arity, flags, keys, syntax, summary, binding)                                \
    {name, arity, flags, {keys}, GROUP, syntax, summary, binding},
#include "protocol/commands/all.def"
};

/* An open-addressed index of the top-level commands. It is at most half full. */
enum { SLOTS = 2 * VERB_COUNT + 1 };
static const struct verb *slots[SLOTS];

/* Returns the slot that holds the name, or the empty slot where it belongs. */
static const struct verb **slot_for(struct slice name) {
    enum { HASHED_MAX = 16 };
    uint64_t hash = 0;
    for (size_t i = 0; i < name.size && i < HASHED_MAX; i++) {
        hash = hash * 11 + (name.data[i] & 31U);
    }
    while (slots[hash % SLOTS] != NULL && !slice_equal_nocase(name, slots[hash % SLOTS]->name)) {
        hash++;
    }
    return &slots[hash % SLOTS];
}

static int compare_names(const void *a, const void *b) {
    struct slice left = slice_of(((const struct verb *)a)->name);
    struct slice right = slice_of(((const struct verb *)b)->name);
    int order = slice_compare(slice_cut(&left, '|'), slice_cut(&right, '|'));
    return order != 0 ? order : slice_compare(left, right);
}

/* Runs before any thread starts, and before the constructors of a program that uses the C library.
 */
__attribute__((constructor(101))) static void build_index(void) {
    for (unsigned i = 0; i < VERB_COUNT; i++) {
        verbs[i].row = i;
    }
    qsort(verbs, VERB_COUNT, sizeof verbs[0], compare_names);
    struct verb *container = verbs;
    for (unsigned i = 0; i < VERB_COUNT; i++) {
        verbs[i].index = i;
        if (strchr(verbs[i].name, '|') != NULL) {
            container->n_subcommands++;
        } else {
            container = &verbs[i];
            *slot_for(slice_of(container->name)) = container;
        }
    }
}

const struct verb *verb_table(void) {
    return verbs;
}

const struct verb *verb_find(struct slice name) {
    return *slot_for(name);
}

const struct verb *verb_find_subcommand(const struct verb *container, struct slice name) {
    for (unsigned i = 1; i <= container->n_subcommands; i++) {
        if (slice_equal_nocase(name, container[i].name + strlen(container->name) + 1)) {
            return &container[i];
        }
    }
    return NULL;
}

const struct verb *verb_resolve_subcommand(const struct verb *verb, unsigned argc,
                                           const struct slice *argv) {
    if (verb == NULL || verb->n_subcommands == 0 || argc < 2) {
        return verb;
    }
    const struct verb *subcommand = verb_find_subcommand(verb, argv[1]);
    return subcommand != NULL ? subcommand : verb;
}

bool verb_accepts_argc(const struct verb *verb, unsigned argc) {
    return verb->arity >= 0 ? argc == (unsigned)verb->arity : argc >= (unsigned)-verb->arity;
}

bool verb_has_keys(const struct verb *verb) {
    const struct key_positions *spec = &verb->keys;
    return (spec->first > 0 || spec->numkeys > 0 || spec->streams > 0) && !spec->are_channels &&
           (verb->flags & VERB_SCRIPT) == 0;
}

bool verb_may_be_queued(const struct verb *verb) {
    return verb_has_keys(verb) || (verb->flags & (VERB_QUEUED | VERB_SCRIPT)) != 0;
}

/* ELEMENTS returns a version, but does not end its log entry. */
bool verb_is_keyed_read(const struct verb *verb) {
    const unsigned kinds = VERB_READONLY | VERB_WRITE | VERB_CONTROL | VERB_BLOCKS;
    return (verb->flags & kinds) == VERB_READONLY && verb_has_keys(verb) &&
           verb->operation != COMMAND_ELEMENTS && strchr(verb->name, '|') == NULL;
}

bool verb_keys_begin(struct verb_keys *keys, const struct verb *verb, unsigned argc,
                     const struct slice *argv) {
    const struct key_positions *spec = &verb->keys;
    int end = 1 + (spec->last < 0 ? (int)argc + spec->last : spec->last);
    *keys = (struct verb_keys){.next = (unsigned)spec->first, .step = spec->step};
    if (spec->first > 0 && !spec->are_channels && end > 0) {
        keys->end = (unsigned)end < argc ? (unsigned)end : argc;
    }
    unsigned at = spec->streams > 0 ? spec->streams : spec->numkeys;
    uint64_t count = 0;
    if (spec->streams > 0) {
        while (at < argc && !slice_equal_nocase(argv[at], "STREAMS")) {
            at++;
        }
        if (at + 1 >= argc || (argc - at - 1) % 2 != 0) {
            return false;
        }
        count = (argc - at - 1) / 2;
    } else if (at > 0 && (at >= argc || !number_parse_range(argv[at], 0, argc - at - 1, &count))) {
        return false;
    }
    keys->counted_next = at + 1;
    keys->counted_end = at + 1 + (unsigned)count;
    return true;
}

unsigned verb_keys_next(struct verb_keys *keys) {
    if (keys->next < keys->end) {
        keys->next += keys->step;
        return keys->next - keys->step;
    }
    return keys->counted_next < keys->counted_end ? keys->counted_next++ : 0;
}
