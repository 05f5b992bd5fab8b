/* COMMAND and the HELP subcommands, which describe the command table. */
#include <stdio.h>

#include "base/assert.h"
#include "base/glob.h"
#include "node/commands/data/atomic.h"
#include "node/commands/handlers.h"
#include "protocol/resp.h"

static const struct {
    unsigned flag;
    const char *name;
    const char *category;
} flag_names[] = {
    {VERB_WRITE, "write", "@write"},        {VERB_READONLY, "readonly", "@read"},
    {VERB_FAST, "fast", "@fast"},           {VERB_ADMIN, "admin", "@admin"},
    {VERB_SERVICE, "service", "@service"},  {VERB_NO_AUTH, "no_auth", "@connection"},
    {VERB_BLOCKS, "blocking", "@blocking"},
};

static unsigned shown_flags(unsigned flags) {
    if ((flags & VERB_CONTROL) != 0) {
        flags &= ~(unsigned)VERB_READONLY; /* Clients must not send WATCH to a replica. */
    }
    /* As in Redis, only the subcommands of a container read or write. */
    if ((flags & (VERB_NO_KEYSPACE | VERB_CONTAINER)) != 0) {
        flags &= ~(unsigned)(VERB_WRITE | VERB_READONLY);
    }
    if ((flags & VERB_SCRIPT) != 0) {
        flags &= ~(unsigned)VERB_WRITE; /* As in Redis, only a script's run determines this. */
    }
    return flags;
}

static void write_flags(struct buffer *out, const struct verb *verb, bool categories) {
    bool is_movable = !categories && (verb->keys.numkeys > 0 || verb->keys.streams > 0);
    size_t count = is_movable;
    unsigned flags = shown_flags(verb->flags);
    for (unsigned i = 0; i < COUNT(flag_names); i++) {
        count += (flags & flag_names[i].flag) != 0;
    }
    resp_write_array(out, count);
    for (unsigned i = 0; i < COUNT(flag_names); i++) {
        if ((flags & flag_names[i].flag) != 0) {
            resp_write_simple(out, categories ? flag_names[i].category : flag_names[i].name);
        }
    }
    if (is_movable) {
        resp_write_simple(out, "movablekeys");
    }
}

static unsigned count_top_level(void) {
    unsigned count = 0;
    for (unsigned i = 0; i < VERB_COUNT; i += 1 + verb_table()[i].n_subcommands) {
        count++;
    }
    return count;
}

/* The ten fields of COMMAND INFO in Redis 7; tips and key specifications stay empty. */
static void write_verb_info(struct buffer *out, const struct verb *verb) {
    resp_write_array(out, 10);
    resp_write_bulk(out, slice_of(verb->name));
    resp_write_integer(out, verb->arity);
    write_flags(out, verb, false);
    resp_write_integer(out, verb->keys.first);
    resp_write_integer(out, verb->keys.last);
    resp_write_integer(out, verb->keys.step);
    write_flags(out, verb, true);
    resp_write_array(out, 0);
    resp_write_array(out, 0);
    resp_write_array(out, verb->n_subcommands);
    for (unsigned i = 0; i < verb->n_subcommands; i++) {
        write_verb_info(out, &verb[1 + i]);
    }
}

static void write_verb_docs(struct buffer *out, const struct verb *verb, int version) {
    resp_write_bulk(out, slice_of(verb->name));
    resp_write_map(out, verb->n_subcommands > 0 ? 5 : 4, version);
    resp_write_text_field(out, "summary", verb->summary);
    resp_write_text_field(out, "since", "0.1.0");
    resp_write_text_field(out, "group", verb->group);
    resp_write_text_field(out, "syntax", verb->syntax);
    if (verb->n_subcommands > 0) {
        resp_write_bulk(out, slice_of("subcommands"));
        resp_write_map(out, verb->n_subcommands, version);
        for (unsigned i = 0; i < verb->n_subcommands; i++) {
            write_verb_docs(out, &verb[1 + i], version);
        }
    }
}

static void write_all_infos(struct buffer *out) {
    resp_write_array(out, count_top_level());
    for (unsigned i = 0; i < VERB_COUNT; i += 1 + verb_table()[i].n_subcommands) {
        write_verb_info(out, &verb_table()[i]);
    }
}

/* Accepts "name" and "container|name". */
static const struct verb *find_named(struct slice name) {
    struct slice first = name;
    bool is_subcommand = slice_try_cut(&name, '|', &first);
    const struct verb *verb = verb_find(first);
    return verb != NULL && is_subcommand ? verb_find_subcommand(verb, name) : verb;
}

/* The number of names is limited because each can add kilobytes to the reply. */
static bool check_name_count(struct call *call) {
    enum { MAX_NAMES = 1024 };
    if (call->argc - 2 > MAX_NAMES) {
        call_error(call, ERROR_TOOBIG, "%u command names exceed the limit of %d", call->argc - 2,
                   MAX_NAMES);
        return false;
    }
    return true;
}

void verb_command(struct call *call) {
    write_all_infos(call_reply(call));
}

void verb_command_count(struct call *call) {
    resp_write_integer(call_reply(call), count_top_level());
}

void verb_command_info(struct call *call) {
    if (!check_name_count(call)) {
        return;
    }
    struct buffer *out = call_reply(call);
    if (call->argc == 2) {
        write_all_infos(out);
        return;
    }
    resp_write_array(out, call->argc - 2);
    for (unsigned i = 2; i < call->argc; i++) {
        const struct verb *verb = find_named(call->argv[i]);
        if (verb != NULL) {
            write_verb_info(out, verb);
        } else {
            resp_write_null_array(out, call_resp_version(call));
        }
    }
}

void verb_command_docs(struct call *call) {
    if (!check_name_count(call)) {
        return;
    }
    struct buffer *out = call_reply(call);
    if (call->argc == 2) {
        resp_write_map(out, count_top_level(), call_resp_version(call));
        for (unsigned i = 0; i < VERB_COUNT; i += 1 + verb_table()[i].n_subcommands) {
            write_verb_docs(out, &verb_table()[i], call_resp_version(call));
        }
        return;
    }
    /* Unknown names are left out, as in Redis. */
    struct buffer docs = {0};
    size_t found = 0;
    for (unsigned i = 2; i < call->argc; i++) {
        const struct verb *verb = find_named(call->argv[i]);
        if (verb != NULL) {
            write_verb_docs(&docs, verb, call_resp_version(call));
            found++;
        }
    }
    resp_write_map(out, found, call_resp_version(call));
    buffer_append_slice(out, buffer_slice(&docs));
    buffer_free(&docs);
}

/* Writes the command's keys and returns their number, which is 0 for invalid arguments. */
static size_t write_keys(struct buffer *out, const struct verb *verb, unsigned argc,
                         const struct slice *argv) {
    struct verb_keys keys;
    size_t count = 0;
    if (verb->operation == COMMAND_ATOMIC) { /* The table can describe only its first key. */
        for (unsigned at = 1; at < argc; count++) {
            unsigned size = atomic_part_size(argv + at, argc - at);
            if (size == 0) {
                out->size = 0;
                return 0;
            }
            resp_write_bulk(out, argv[at + 1]);
            at += size;
        }
    } else if (verb_keys_begin(&keys, verb, argc, argv)) {
        for (unsigned at; (at = verb_keys_next(&keys)) != 0; count++) {
            resp_write_bulk(out, argv[at]);
        }
    }
    return count;
}

void verb_command_getkeys(struct call *call) {
    unsigned argc = call->argc - 2;
    const struct slice *argv = call->argv + 2;
    const struct verb *verb = verb_resolve_subcommand(verb_find(argv[0]), argc, argv);
    if (verb == NULL || (verb->n_subcommands > 0 && argc > 1)) {
        call_error(call, ERROR_GENERIC, "Invalid command specified");
        return;
    }
    struct buffer keys = {0};
    size_t count = write_keys(&keys, verb, argc, argv);
    if (!verb_has_keys(verb) && verb->keys.numkeys == 0) {
        call_error(call, ERROR_GENERIC, "The command has no key arguments");
    } else if (!verb_accepts_argc(verb, argc)) {
        call_error(call, ERROR_GENERIC, "Invalid number of arguments specified for command");
    } else if (count == 0 && (verb->flags & VERB_SCRIPT) == 0) {
        call_error(call, ERROR_GENERIC, "Invalid arguments specified for command");
    } else {
        resp_write_array(call_reply(call), count);
        buffer_append_slice(call_reply(call), buffer_slice(&keys));
    }
    buffer_free(&keys);
}

enum list_filter { LIST_ALL, LIST_PATTERN, LIST_CATEGORY, LIST_MODULE };

static bool parse_filter(struct call *call, enum list_filter *filter) {
    bool has_filter = call->argc == 5 && slice_equal_nocase(call->argv[2], "FILTERBY");
    int found = has_filter ? ARGS_KEYWORD(call->argv[3], "PATTERN", "ACLCAT", "MODULE") : -1;
    *filter = (enum list_filter)(LIST_PATTERN + found);
    return args_require(call, call->argc == 2 || found >= 0);
}

/* Categories are named without their '@'. */
static bool has_category(const struct verb *verb, struct slice category) {
    unsigned flags = shown_flags(verb->flags);
    for (unsigned i = 0; i < COUNT(flag_names); i++) {
        if ((flags & flag_names[i].flag) != 0 &&
            slice_equal_nocase(category, flag_names[i].category + 1)) {
            return true;
        }
    }
    return false;
}

static bool is_listed(const struct verb *verb, enum list_filter filter, struct slice wanted) {
    switch (filter) {
    case LIST_ALL:
        return true;
    case LIST_PATTERN:
        return glob_match(wanted, slice_of(verb->name), true);
    case LIST_CATEGORY:
        return has_category(verb, wanted);
    case LIST_MODULE: /* The server has no modules. */
        break;
    }
    return false;
}

void verb_command_list(struct call *call) {
    enum list_filter filter;
    if (!parse_filter(call, &filter) ||
        (filter == LIST_PATTERN && !args_pattern(call, call->argv[4]))) {
        return;
    }
    size_t listed = 0;
    const struct verb *verbs = verb_table();
    struct buffer names = {0};
    struct slice wanted = filter != LIST_ALL ? call->argv[4] : (struct slice){0};
    for (unsigned i = 0; i < VERB_COUNT; i++) {
        if (is_listed(&verbs[i], filter, wanted)) {
            resp_write_bulk(&names, slice_of(verbs[i].name));
            listed++;
        }
    }
    resp_write_array(call_reply(call), listed);
    buffer_append_slice(call_reply(call), buffer_slice(&names));
    buffer_free(&names);
}

/* Lists the subcommands of the container that was called. */
void verb_help(struct call *call) {
    const struct verb *container = verb_find(call->argv[0]);
    ASSERT(container != NULL);
    struct buffer *out = call_reply(call);
    resp_write_array(out, container->n_subcommands + 1);
    char line[256];
    snprintf(line, sizeof line, "%s <subcommand> [<arg> ...]. Subcommands are:", container->name);
    resp_write_simple(out, line);
    for (unsigned i = 0; i < container->n_subcommands; i++) {
        const struct verb *verb = &container[1 + i];
        snprintf(line, sizeof line, "%s%s%s: %s", verb->name + strlen(container->name) + 1,
                 *verb->syntax != '\0' ? " " : "", verb->syntax, verb->summary);
        resp_write_simple(out, line);
    }
}
