#include "client/src/footprint.h"

#include <stdlib.h>
#include <string.h>

#include "protocol/commands/table.h"

/* The library has encoded the body itself, so it needs no validation. */
static size_t take_header(const char **at) {
    size_t number = 0;
    for (++*at; **at != '\r'; ++*at) {
        number = 10 * number + (size_t)(**at - '0');
    }
    *at += 2;
    return number;
}

static bool add_key(struct order_entry *entry, struct slice key) {
    uint32_t n = entry->n_claims;
    if (n > 0 && (n & (n - 1)) == 0) { /* The capacity doubles at each power of two. */
        bool is_inline = entry->claims == &entry->first_claim;
        struct claim *claims = realloc(is_inline ? NULL : entry->claims, 2 * sizeof *claims * n);
        if (claims == NULL) {
            return false;
        }
        if (is_inline) {
            claims[0] = entry->first_claim;
        }
        entry->claims = claims;
    }
    entry->claims[entry->n_claims++] = (struct claim){.key = key};
    return true;
}

/* Returns the number of words that a part of ATOMIC requires, or that one of its options has. */
static unsigned atomic_step(struct slice word, bool *is_part) {
    static const struct {
        const char *name;
        unsigned n_words;
    } parts[] = {{"SET", 3},  {"CHECK", 3},   {"SUM", 3},    {"GET", 2},
                 {"DEL", 2},  {"EQUAL", 3},   {"EXPIRE", 4}, {"PERSIST", 2},
                 {"QADD", 3}, {"QEXTEND", 5}, {"QACK", 4},   {"QFAIL", 4}};
    for (size_t i = 0; i < sizeof parts / sizeof parts[0]; i++) {
        if (slice_equal_nocase(word, parts[i].name)) {
            *is_part = true;
            return parts[i].n_words;
        }
    }
    *is_part = false;
    return slice_equal_nocase(word, "KEEPTTL") ? 1 : 2;
}

static bool add_atomic_keys(struct order_entry *entry, unsigned argc, const struct slice *argv) {
    for (unsigned at = 1, step; at + 1 < argc; at += step) {
        bool is_part;
        step = atomic_step(argv[at], &is_part);
        if (is_part && !add_key(entry, argv[at + 1])) {
            return false;
        }
    }
    return true;
}

/* Returns a prefix of every key that the pattern matches. */
static struct slice literal_prefix(struct slice pattern) {
    size_t size = 0;
    while (size < pattern.size && strchr("*?[\\", pattern.data[size]) == NULL) {
        size++;
    }
    return slice_make(pattern.data, size);
}

static struct slice scanned_prefix(const struct verb *verb, unsigned argc,
                                   const struct slice *argv) {
    if (strcmp(verb->name, "scan") != 0) {
        return strcmp(verb->name, "keys") == 0 ? literal_prefix(argv[1]) : argv[1];
    }
    struct slice prefix = {0};
    for (unsigned at = 2; at + 1 < argc; at += 2) {
        prefix = slice_equal_nocase(argv[at], "MATCH") ? literal_prefix(argv[at + 1]) : prefix;
    }
    return prefix;
}

static bool is_scan(const struct verb *verb) {
    return strcmp(verb->name, "browse") == 0 || strcmp(verb->name, "scan") == 0 ||
           strcmp(verb->name, "keys") == 0;
}

static bool replaces_all_keys(const struct verb *verb) {
    return strcmp(verb->name, "flushdb") == 0 || strcmp(verb->name, "flushall") == 0 ||
           strcmp(verb->name, "swapdb") == 0;
}

/* The renewal of a lock or of a job's lease is conditional on its holder, so it is safe in any
 * order. If it waited for the holder's other requests, the lease could expire. */
static bool is_renewal(const struct verb *verb, unsigned argc, const struct slice *argv) {
    return verb->operation == COMMAND_QEXTEND ||
           (verb->operation == COMMAND_ATOMIC && argc == 8 &&
            slice_equal_nocase(argv[1], "EQUAL") && slice_equal_nocase(argv[4], "EXPIRE") &&
            slice_equal(argv[2], argv[5]));
}

static bool add_command(struct request *request, unsigned argc, const struct slice *argv) {
    struct order_entry *entry = &request->order;
    const struct verb *verb = verb_resolve_subcommand(verb_find(argv[0]), argc, argv);
    if (verb == NULL || !verb_accepts_argc(verb, argc) || verb->keys.are_channels ||
        (request->commands == 0 && is_renewal(verb, argc, argv))) {
        return true;
    }
    if (verb->operation == COMMAND_ATOMIC) {
        return add_atomic_keys(entry, argc, argv);
    }
    if (request->commands == 0) {
        entry->may_be_numbered =
            verb_is_keyed_read(verb) || ((verb->flags & VERB_SCRIPT) != 0 && request->is_write);
        entry->delays_no_write = request->retry_safe && !entry->may_be_numbered;
    }
    struct verb_keys keys;
    (void)verb_keys_begin(&keys, verb, argc, argv);
    unsigned at = verb_keys_next(&keys);
    if (at == 0 && replaces_all_keys(verb)) {
        entry->scope = ORDER_ALL_KEYS;
    } else if (at == 0 && request->commands == 0 && is_scan(verb)) {
        entry->scope = ORDER_PREFIX;
        entry->first_claim.key = scanned_prefix(verb, argc, argv);
    }
    for (; at != 0; at = verb_keys_next(&keys)) {
        if (!add_key(entry, argv[at])) {
            return false;
        }
    }
    return true;
}

static bool take_command(struct request *request, size_t argc, const char **at) {
    enum { FEW_WORDS = 16 };
    struct slice few[FEW_WORDS] = {{0}};
    struct slice *argv = argc <= FEW_WORDS ? few : malloc(argc * sizeof *argv);
    if (argv == NULL) {
        return false;
    }
    for (size_t i = 0; i < argc; i++) {
        size_t size = take_header(at);
        argv[i] = slice_make(*at, size);
        *at += size + 2;
    }
    bool done = add_command(request, (unsigned)argc, argv);
    if (argv != few) {
        free(argv);
    }
    return done;
}

bool footprint_read(struct request *request) {
    struct order_entry *entry = &request->order;
    const char *at = request->body;
    entry->claims = &entry->first_claim;
    bool done = request->commands > 0 || take_command(request, request->argc, &at);
    for (uint32_t i = 0; i < request->commands && done; i++) {
        size_t argc = take_header(&at);
        done = take_command(request, argc, &at);
    }
    if (!done) {
        footprint_free(request);
    } else if (entry->scope == ORDER_NONE && entry->n_claims > 0) {
        entry->scope = ORDER_KEYS;
    }
    return done;
}

void footprint_free(struct request *request) {
    struct order_entry *entry = &request->order;
    if (entry->claims != &entry->first_claim) {
        free(entry->claims);
    }
    entry->claims = NULL;
    entry->n_claims = 0;
    entry->scope = ORDER_NONE;
}
