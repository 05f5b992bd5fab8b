#include "node/commands/commands.h"

#include <stdio.h>
#include <string.h>

#include "node/commands/data/other_types.h"
#include "node/sessions/call.h"
#include "node/sessions/limits.h"
#include "node/sessions/pubsub/subscriptions.h"

#define AT(first, last, step) .first_key = (first), .last_key = (last), .key_step = (step)
#define GROUP(name, release) .group = (name), .since = (release)
#define RUNS(function) .handler = function
#define SUBMITS(kind, flags_)                                                                      \
    .handler = verb_submit, .operation = COMMAND_##kind, .operation_flags = (flags_)
#define NEEDS_SUBCOMMAND .handler = NULL

static const struct verb verbs[] = {
#define COMMAND(name_, arity_, flags_, keys, group, syntax_, summary_, binding)                    \
    {.name = (name_),                                                                              \
     .arity = (arity_),                                                                            \
     .flags = (flags_),                                                                            \
     .syntax = (syntax_),                                                                          \
     .summary = (summary_),                                                                        \
     keys,                                                                                         \
     group,                                                                                        \
     binding},
#include "protocol/commands.h"
};

enum { VERBS = sizeof verbs / sizeof verbs[0] };

const struct verb *verb_table(unsigned *count) {
    *count = VERBS;
    return verbs;
}

/* Built on first use, which must precede the start of the HTTP thread. */
static const struct verb *first_words[VERBS];
static unsigned n_first_words;

static void gather_first_words(void) {
    for (unsigned i = 0; i < VERBS; i++) {
        if (strchr(verbs[i].name, '|') == NULL) {
            first_words[n_first_words++] = &verbs[i];
        }
    }
}

const struct verb *const *verb_first_words(unsigned *count) {
    if (n_first_words == 0) {
        gather_first_words();
    }
    *count = n_first_words;
    return first_words;
}

static int compare_nocase(struct slice name, const char *other) {
    for (size_t i = 0; i < name.size; i++) {
        int difference = ascii_lower(name.data[i]) - (unsigned char)other[i];
        /* A name may hold a NUL: never look behind the one that ends `other`. */
        if (difference != 0 || other[i] == '\0') {
            return difference != 0 ? difference : 1;
        }
    }
    return other[name.size] == '\0' ? 0 : -1;
}

const struct verb *verb_find(struct slice name) {
    unsigned low = 0, high;
    (void)verb_first_words(&high);
    while (low < high) {
        unsigned middle = low + (high - low) / 2;
        int order = compare_nocase(name, first_words[middle]->name);
        if (order == 0) {
            return first_words[middle];
        }
        if (order < 0) {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    return NULL;
}

const struct verb *verb_subcommand(const struct verb *container, unsigned number) {
    const struct verb *verb = container + 1 + number;
    size_t size = strlen(container->name);
    bool is_one = (container->flags & VERB_CONTAINER) != 0 && verb < verbs + VERBS &&
                  strncmp(verb->name, container->name, size) == 0 && verb->name[size] == '|';
    return is_one ? verb : NULL;
}

const char *verb_last_word(const struct verb *verb) {
    const char *bar = strchr(verb->name, '|');
    return bar != NULL ? bar + 1 : verb->name;
}

const struct verb *verb_find_subcommand(const struct verb *container, struct slice name) {
    const struct verb *verb;
    for (unsigned i = 0; (verb = verb_subcommand(container, i)) != NULL; i++) {
        if (slice_equal_nocase(name, verb_last_word(verb))) {
            return verb;
        }
    }
    return NULL;
}

bool verb_accepts(const struct verb *verb, unsigned argc) {
    return verb->arity >= 0 ? argc == (unsigned)verb->arity : argc >= (unsigned)-verb->arity;
}

const struct verb *verb_leaf(const struct verb *verb, unsigned argc, const struct slice *argv) {
    if (verb == NULL || (verb->flags & VERB_CONTAINER) == 0 || argc < 2) {
        return verb;
    }
    const struct verb *subcommand = verb_find_subcommand(verb, argv[1]);
    return subcommand != NULL ? subcommand : verb;
}

static void refuse_unknown(struct call *call) {
    enum { SHOWN = 128 };
    struct error error;
    if (other_types_refuse(call->argv[0], &error)) {
        call_error(call, "ERR", "%s", error.message);
        return;
    }
    /* Like Redis: the arguments until 128 bytes are shown, the last of them cut. */
    char args[2 * SHOWN];
    size_t size = 0;
    args[0] = '\0';
    for (unsigned i = 1; i < call->argc && size < SHOWN; i++) {
        struct slice arg = call->argv[i];
        size_t shown = arg.size < SHOWN - size ? arg.size : SHOWN - size;
        size += (size_t)snprintf(args + size, sizeof args - size, "'%.*s' ", (int)shown,
                                 shown > 0 ? (const char *)arg.data : "");
    }
    struct slice name = call->argv[0];
    call_error(call, "ERR", "unknown command '%.*s', with args beginning with: %s",
               (int)(name.size < SHOWN ? name.size : SHOWN),
               name.size > 0 ? (const char *)name.data : "", args);
}

static void refuse_subcommand(struct call *call, const struct verb *container) {
    struct slice name = call->argv[1];
    char upper[32];
    size_t i = 0;
    for (; i < sizeof upper - 1 && container->name[i] != '\0'; i++) {
        upper[i] = (char)(container->name[i] - ('a' - 'A'));
    }
    upper[i] = '\0';
    call_error(call, "ERR", "unknown subcommand '%.*s'. Try %s HELP.",
               (int)(name.size < 128 ? name.size : 128),
               name.size > 0 ? (const char *)name.data : "", upper);
}

static bool check_permission(struct call *call, const struct verb *verb) {
    switch (permission_of(call->session->access.role, verb->flags)) {
    case PERMISSION_GIVEN:
        return true;
    case PERMISSION_NOAUTH:
        call_error(call, "NOAUTH", "authentication required: AUTH project token");
        return false;
    case PERMISSION_NOPERM:
        break;
    }
    call_error(call, "NOPERM", "this connection is not permitted to run the command '%s'",
               verb->name);
    return false;
}

/* A RESP2 client with subscriptions could not tell a reply from a push. */
static bool refuse_while_subscribed(struct call *call, const struct verb *verb) {
    if (call_version(call) >= 3 || (verb->flags & VERB_SUBSCRIBED) != 0 ||
        !subscriptions_exist(call->session)) {
        return false;
    }
    call_error(call, "ERR",
               "Can't execute '%s': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET "
               "are allowed in this context",
               verb->name);
    return true;
}

static bool check_arity(struct call *call, const struct verb *verb) {
    if (!verb_accepts(verb, call->argc)) {
        call_error(call, "ERR", "wrong number of arguments for '%s' command", verb->name);
        return false;
    }
    return true;
}

const struct verb *verb_resolve(struct call *call, const struct verb *verb) {
    call->verb = verb;
    if (verb == NULL) {
        refuse_unknown(call);
        return NULL;
    }
    if (!check_arity(call, verb)) {
        return NULL;
    }
    if (refuse_while_subscribed(call, verb)) {
        return NULL;
    }
    if ((verb->flags & VERB_CONTAINER) == 0 || call->argc == 1) {
        return check_permission(call, verb) ? verb : NULL;
    }
    const struct verb *subcommand = verb_find_subcommand(verb, call->argv[1]);
    if (subcommand == NULL) {
        refuse_subcommand(call, verb);
        return NULL;
    }
    if (!check_arity(call, subcommand)) {
        return NULL;
    }
    call->verb = subcommand;
    return check_permission(call, subcommand) ? subcommand : NULL;
}

void verb_run(struct call *call, const struct verb *verb) {
    const struct verb *leaf = verb_resolve(call, verb);
    if (leaf != NULL && session_limits_admit(call, leaf)) {
        leaf->handler(call);
    }
}
