/* ATOMIC: all-or-nothing reads, checks and writes of several keys. */
#include "node/commands/data/atomic.h"
#include "base/mem.h"
#include "node/commands/data/queue.h"
#include "node/commands/handlers.h"

/* The encoded parts, concatenated. */
struct atomic_parts {
    struct buffer bytes;
    size_t ends[LIMIT_ATOMIC_PARTS];
    unsigned count;
};

/* The syntax of each kind of part. Every part has one key. */
static const struct part_rule {
    const char *name;
    const char *syntax;
    unsigned n_words; /* the minimum, including the name */
    enum command_kind kind;
    uint8_t flags;
} rules[] = {
    {"CHECK", "key version", 3, COMMAND_CHECK, COMMAND_FLAG_IFVER},
    {"EQUAL", "key value", 3, COMMAND_CHECK, COMMAND_FLAG_IFEQ},
    {"GET", "key", 2, COMMAND_GET_VERSION, 0},
    {"SET", "key value [EX | PX | EXAT | PXAT time | KEEPTTL]", 3, COMMAND_SET, 0},
    {"SUM", "key number", 3, COMMAND_INCREMENT, 0},
    {"DEL", "key", 2, COMMAND_DELETE, 0},
    {"EXPIRE", "key EX | PX | EXAT | PXAT time", 4, COMMAND_EXPIRE, 0},
    {"PERSIST", "key", 2, COMMAND_PERSIST, 0},
    {"QADD", "key payload [option value ...]", 3, COMMAND_QADD, 0},
    {"QACK", "key id receipt", 4, COMMAND_QACK, 0},
    {"QFAIL", "key id receipt [option value ...]", 4, COMMAND_QFAIL, 0},
    {"QEXTEND", "key id receipt milliseconds", 5, COMMAND_QEXTEND, 0},
};

static int find_expiry_option(struct slice word) {
    return ARGS_KEYWORD(word, "EX", "PX", "EXAT", "PXAT");
}

unsigned atomic_part_size(const struct slice *words, unsigned n_words) {
    for (const struct part_rule *rule = rules; rule < rules + COUNT(rules); rule++) {
        unsigned size = rule->n_words;
        if (!slice_equal_nocase(words[0], rule->name)) {
            continue;
        }
        if (size < n_words && command_has_trait(rule->kind, TRAIT_EXPIRES) &&
            !command_has_trait(rule->kind, TRAIT_NEEDS_EXPIRY)) {
            size += find_expiry_option(words[size]) >= 0
                        ? 2
                        : slice_equal_nocase(words[size], "KEEPTTL");
        }
        while (size < n_words && queue_is_option(rule->kind, words[size])) {
            size += 2;
        }
        return size <= n_words ? size : 0;
    }
    return 0;
}

/* Returns the rule for the part that starts at argv[at], or NULL after an error reply. */
static const struct part_rule *find_rule(struct call *call, unsigned at) {
    struct slice word = call->argv[at];
    for (unsigned i = 0; i < COUNT(rules); i++) {
        const struct part_rule *rule = &rules[i];
        if (!slice_equal_nocase(word, rule->name)) {
            continue;
        }
        if (call->argc - at < rule->n_words) {
            call_error(call, ERROR_GENERIC, "%s takes %s", rule->name, rule->syntax);
            return NULL;
        }
        return rule;
    }
    call_error(call, ERROR_GENERIC,
               "'%.*s' is not an ATOMIC operation; expected CHECK, EQUAL, GET, SET, SUM, DEL, "
               "EXPIRE, PERSIST, QADD, QACK, QFAIL or QEXTEND",
               EXCERPT(word, 64));
    return NULL;
}

/* Parses the expiry option that may start at argv[*at]. */
static bool parse_expiry(struct call *call, const struct part_rule *rule, unsigned *at,
                         struct command *command) {
    struct slice word = *at < call->argc ? call->argv[*at] : (struct slice){0};
    int option = find_expiry_option(word);
    if (option < 0 && !command_has_trait(rule->kind, TRAIT_NEEDS_EXPIRY)) {
        if (slice_equal_nocase(word, "KEEPTTL")) {
            command->flags = COMMAND_FLAG_KEEPTTL;
            ++*at;
        }
        return true;
    }
    if (option < 0 || *at + 1 == call->argc) {
        return REJECT(call, "%s takes %s", rule->name, rule->syntax);
    }
    *at += 2;
    return args_expiry(call, (unsigned)OPTION_EX << option, call->argv[*at - 1], 1, command);
}

static bool add_queue_part(struct call *call, enum command_kind kind, unsigned *at,
                           struct buffer *out) {
    struct call whole = *call, part = *call;
    whole.part = 0; /* Clients recognize the error for the feature level by its beginning. */
    part.argv += *at;
    part.argc = atomic_part_size(part.argv, call->argc - *at);
    *at += part.argc;
    return call_check_level(&whole, command_rules[kind].level) &&
           args_require(call, part.argc > 0) && queue_encode(&part, kind, out);
}

/* Encodes the part that starts at argv[*at]. Returns false after an error reply. */
static bool add_part(struct call *call, unsigned *at, struct atomic_parts *parts) {
    const struct part_rule *rule = find_rule(call, *at);
    if (rule == NULL) {
        return false;
    }
    if (command_rules[rule->kind].type == KEY_QUEUE) {
        return add_queue_part(call, rule->kind, at, &parts->bytes);
    }
    struct command command = {.kind = rule->kind, .flags = rule->flags};
    const struct slice *words = call->argv + *at + 1;
    unsigned n_words = rule->n_words == 3 ? 2 : 1; /* without the name and the expiry */
    struct slice args[3];
    uint64_t numbers[3];
    unsigned n_args;
    *at += 1 + n_words;
    if (!args_convert(call, &command, words, n_words, args, numbers, &n_args) ||
        (command_has_trait(rule->kind, TRAIT_EXPIRES) && !parse_expiry(call, rule, at, &command))) {
        return false;
    }
    command = call_with_project_and_token(call->session, &command);
    command_encode(&parts->bytes, &command, args, n_args);
    return true;
}

static bool add_parts(struct call *call, struct atomic_parts *parts) {
    uint64_t limit = call_max_value(call) + SESSION_REQUEST_SLACK;
    for (unsigned at = 1; at < call->argc;) {
        if (parts->count == LIMIT_ATOMIC_PARTS) {
            call_error(call, ERROR_TOOBIG, "ATOMIC accepts at most %d parts", LIMIT_ATOMIC_PARTS);
            return false;
        }
        call->part = parts->count + 1;
        if (!add_part(call, &at, parts)) {
            return false;
        }
        parts->ends[parts->count++] = parts->bytes.size;
        if (parts->bytes.size + parts->count * sizeof(uint32_t) > limit) {
            call_error(call, ERROR_TOOBIG,
                       "the total size of the ATOMIC parts exceeds the limit of %llu bytes",
                       (unsigned long long)limit);
            return false;
        }
        call->part = 0;
    }
    return true;
}

void verb_atomic(struct call *call) {
    struct atomic_parts *parts = mem_zalloc(1, sizeof *parts);
    if (add_parts(call, parts)) {
        struct slice *args = mem_zalloc(parts->count, sizeof *args);
        size_t begin = 0;
        for (unsigned i = 0; i < parts->count; i++) {
            args[i] = slice_make(parts->bytes.data + begin, parts->ends[i] - begin);
            begin = parts->ends[i];
        }
        struct command command = {.kind = COMMAND_ATOMIC};
        call_submit(call, &command, args, parts->count);
        mem_free(args);
    }
    buffer_free(&parts->bytes);
    mem_free(parts);
}
