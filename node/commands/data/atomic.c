/* ATOMIC: reads, checks and writes of several keys, all of them or none. */
#include "base/mem.h"
#include "node/commands/handlers.h"
#include "node/sessions/call.h"

/* The parts as they are encoded, one behind the other. */
struct atomic_parts {
    struct buffer bytes;
    size_t ends[LIMIT_ATOMIC_PARTS];
    unsigned count;
};

/* The word that a part begins with, and what follows; all have a key. */
static const struct part_rule {
    const char *name;
    const char *syntax;
    unsigned n_words; /* at least, with its name */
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
};

/* The rule of the part that begins at argv[at]; NULL after an error reply. */
static const struct part_rule *find_rule(struct call *call, unsigned at) {
    struct slice word = call->argv[at];
    for (unsigned i = 0; i < COUNT(rules); i++) {
        const struct part_rule *rule = &rules[i];
        if (!slice_equal_nocase(word, rule->name)) {
            continue;
        }
        if (call->argc - at < rule->n_words) {
            call_error(call, "ERR", "%s takes %s", rule->name, rule->syntax);
            return NULL;
        }
        return rule;
    }
    call_error(call, "ERR",
               "'%.*s' is not an ATOMIC operation; expected CHECK, EQUAL, GET, SET, SUM, DEL, "
               "EXPIRE or PERSIST",
               (int)(word.size < 64 ? word.size : 64),
               word.size > 0 ? (const char *)word.data : "");
    return NULL;
}

/* Takes the time to live that may begin at argv[*at]. */
static bool parse_expiry(struct call *call, const struct part_rule *rule, unsigned *at,
                         struct command *command) {
    const struct expiry_option *option =
        *at < call->argc ? expiry_option_find(call->argv[*at]) : NULL;
    if (rule->kind == COMMAND_SET && option == NULL) {
        if (*at < call->argc && slice_equal_nocase(call->argv[*at], "KEEPTTL")) {
            command->flags = COMMAND_FLAG_KEEPTTL;
            ++*at;
        }
        return true;
    }
    if (option == NULL || *at + 1 == call->argc) {
        call_error(call, "ERR", "%s takes %s", rule->name, rule->syntax);
        return false;
    }
    *at += 2;
    return call_parse_expiry(call, option, call->argv[*at - 1], command);
}

/* Makes the arguments behind the key of the word that follows it. */
static bool parse_word(struct call *call, const struct part_rule *rule, struct slice word,
                       struct slice args[2], struct number_arg numbers[2]) {
    int64_t number;
    if (rule->kind == COMMAND_SET || rule->flags == COMMAND_FLAG_IFEQ) {
        args[0] = word;
        return call_check_value(call, word);
    }
    int64_t least = rule->kind == COMMAND_CHECK ? 0 : INT64_MIN;
    args[0] = number_arg(&numbers[0], 0);
    args[1] = number_arg(&numbers[1], call_max_value(call));
    if (!call_parse_integer(call, word, least, &number)) {
        return false;
    }
    args[0] = number_arg(&numbers[0], (uint64_t)number);
    return true;
}

/* Encodes the part that begins at argv[*at]; false after an error reply. */
static bool add_part(struct call *call, unsigned *at, struct atomic_parts *parts) {
    const struct part_rule *rule = find_rule(call, *at);
    if (rule == NULL || !call_check_keys(call, *at + 1, *at + 2)) {
        return false;
    }
    struct command command = {.kind = rule->kind, .flags = rule->flags};
    struct number_arg numbers[2];
    struct slice args[3] = {call->argv[*at + 1]};
    unsigned n_args = 1;
    *at += 2;
    if (rule->n_words == 3) {
        if (!parse_word(call, rule, call->argv[*at], &args[1], numbers)) {
            return false;
        }
        n_args = rule->kind == COMMAND_INCREMENT ? 3 : 2;
        ++*at;
    }
    if ((rule->kind == COMMAND_SET || rule->kind == COMMAND_EXPIRE) &&
        !parse_expiry(call, rule, at, &command)) {
        return false;
    }
    command = call_complete(call->session, &command);
    command_encode(&parts->bytes, &command, args, n_args);
    parts->ends[parts->count++] = parts->bytes.size;
    return true;
}

static bool add_parts(struct call *call, struct atomic_parts *parts) {
    uint64_t most = call_max_value(call) + SESSION_REQUEST_SLACK;
    for (unsigned at = 1; at < call->argc;) {
        if (parts->count == LIMIT_ATOMIC_PARTS) {
            call_error(call, "TOOBIG", "ATOMIC accepts at most %d parts", LIMIT_ATOMIC_PARTS);
            return false;
        }
        call->part = parts->count + 1;
        if (!add_part(call, &at, parts)) {
            return false;
        }
        if (parts->bytes.size + parts->count * sizeof(uint32_t) > most) {
            call_error(call, "TOOBIG",
                       "the total size of the ATOMIC parts exceeds the limit of %llu bytes",
                       (unsigned long long)most);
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
