/* About the commands themselves: COMMAND. */
#include <stdio.h>

#include "base/assert.h"
#include "base/glob.h"
#include "node/commands/commands.h"
#include "node/sessions/call.h"
#include "protocol/resp.h"

/* ---- COMMAND ---- */

static const struct {
    unsigned flag;
    const char *name;
    const char *category;
} flag_names[] = {
    {VERB_WRITE, "write", "@write"},       {VERB_READONLY, "readonly", "@read"},
    {VERB_FAST, "fast", "@fast"},          {VERB_ADMIN, "admin", "@admin"},
    {VERB_SERVICE, "service", "@service"}, {VERB_NO_AUTH, "no_auth", "@connection"},
};

static unsigned shown_flags(unsigned flags) {
    if ((flags & VERB_CONTROL) != 0) {
        flags &=
            ~(unsigned)VERB_READONLY; /* clients may send such commands to a replica: not WATCH */
    }
    if ((flags & VERB_NO_KEYSPACE) != 0) {
        flags &= ~(unsigned)(VERB_WRITE | VERB_READONLY);
    }
    if ((flags & VERB_SCRIPT) != 0) {
        flags &= ~(unsigned)VERB_WRITE; /* whether it writes is known when it runs, as in Redis */
    }
    return flags;
}

static void write_flags(struct buffer *out, unsigned flags, bool categories) {
    size_t count = 0;
    flags = shown_flags(flags);
    for (unsigned i = 0; i < COUNT(flag_names); i++) {
        count += (flags & flag_names[i].flag) != 0;
    }
    resp_write_array(out, count);
    for (unsigned i = 0; i < COUNT(flag_names); i++) {
        if ((flags & flag_names[i].flag) != 0) {
            resp_write_simple(out, categories ? flag_names[i].category : flag_names[i].name);
        }
    }
}

static unsigned count_subcommands(const struct verb *verb) {
    unsigned count = 0;
    while (verb_subcommand(verb, count) != NULL) {
        count++;
    }
    return count;
}

/* Redis reports sharded channels as keys, because cluster clients route by them. The command table
 * does not, because they name no stored key. */
static void write_key_positions(struct buffer *out, const struct verb *verb) {
    bool has_channels = strcmp(verb->name, "spublish") == 0 ||
                        strcmp(verb->name, "ssubscribe") == 0 ||
                        strcmp(verb->name, "sunsubscribe") == 0;
    int last_channel = verb->arity > 0 ? 1 : -1;
    resp_write_integer(out, has_channels ? 1 : verb->first_key);
    resp_write_integer(out, has_channels ? last_channel : verb->last_key);
    resp_write_integer(out, has_channels ? 1 : verb->key_step);
}

/* The ten fields of COMMAND INFO in Redis 7; tips and key specifications stay empty. */
static void write_verb_info(struct buffer *out, const struct verb *verb) {
    resp_write_array(out, 10);
    resp_write_bulk(out, slice_of(verb->name));
    resp_write_integer(out, verb->arity);
    write_flags(out, verb->flags, false);
    write_key_positions(out, verb);
    write_flags(out, verb->flags, true);
    resp_write_array(out, 0);
    resp_write_array(out, 0);
    unsigned n_subcommands = count_subcommands(verb);
    resp_write_array(out, n_subcommands);
    for (unsigned i = 0; i < n_subcommands; i++) {
        write_verb_info(out, verb_subcommand(verb, i));
    }
}

static void write_verb_docs(struct buffer *out, const struct verb *verb, int version) {
    unsigned n_subcommands = count_subcommands(verb);
    resp_write_bulk(out, slice_of(verb->name));
    resp_write_map(out, n_subcommands > 0 ? 5 : 4, version);
    resp_write_text_field(out, "summary", verb->summary);
    resp_write_text_field(out, "since", verb->since);
    resp_write_text_field(out, "group", verb->group);
    resp_write_text_field(out, "syntax", verb->syntax);
    if (n_subcommands > 0) {
        resp_write_bulk(out, slice_of("subcommands"));
        resp_write_map(out, n_subcommands, version);
        for (unsigned i = 0; i < n_subcommands; i++) {
            write_verb_docs(out, verb_subcommand(verb, i), version);
        }
    }
}

static void write_all_infos(struct buffer *out) {
    unsigned count;
    const struct verb *const *verbs = verb_first_words(&count);
    resp_write_array(out, count);
    for (unsigned i = 0; i < count; i++) {
        write_verb_info(out, verbs[i]);
    }
}

/* "name" or "container|name". */
static const struct verb *find_named(struct slice name) {
    unsigned count;
    const struct verb *verbs = verb_table(&count);
    for (unsigned i = 0; i < count; i++) {
        if (slice_equal_nocase(name, verbs[i].name)) {
            return &verbs[i];
        }
    }
    return NULL;
}

/* Each name makes up to some kilobytes of reply, so their number is bounded. */
static bool check_name_count(struct call *call) {
    enum { MAX_NAMES = 1024 };
    if (call->argc - 2 > MAX_NAMES) {
        call_error(call, "TOOBIG", "%u command names exceed the limit of %d", call->argc - 2,
                   MAX_NAMES);
        return false;
    }
    return true;
}

void verb_command(struct call *call) {
    write_all_infos(call_reply(call));
}

void verb_command_count(struct call *call) {
    unsigned count;
    (void)verb_first_words(&count);
    resp_write_integer(call_reply(call), count);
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
        } else if (call_version(call) == 3) {
            resp_write_null(out, 3);
        } else {
            buffer_append(out, "*-1\r\n", 5); /* RESP2 has a null of its own for arrays */
        }
    }
}

void verb_command_docs(struct call *call) {
    if (!check_name_count(call)) {
        return;
    }
    struct buffer *out = call_reply(call);
    if (call->argc == 2) {
        unsigned count;
        const struct verb *const *verbs = verb_first_words(&count);
        resp_write_map(out, count, call_version(call));
        for (unsigned i = 0; i < count; i++) {
            write_verb_docs(out, verbs[i], call_version(call));
        }
        return;
    }
    /* Unknown names are left out, as in Redis. */
    struct buffer docs = {0};
    size_t found = 0;
    for (unsigned i = 2; i < call->argc; i++) {
        const struct verb *verb = find_named(call->argv[i]);
        if (verb != NULL) {
            write_verb_docs(&docs, verb, call_version(call));
            found++;
        }
    }
    resp_write_map(out, found, call_version(call));
    buffer_append_slice(out, buffer_slice(&docs));
    buffer_free(&docs);
}

/* What COMMAND LIST is narrowed to. */
enum list_filter { LIST_ALL, LIST_PATTERN, LIST_CATEGORY, LIST_MODULE };

static bool parse_filter(struct call *call, enum list_filter *filter) {
    static const char *const names[] = {
        [LIST_PATTERN] = "PATTERN", [LIST_CATEGORY] = "ACLCAT", [LIST_MODULE] = "MODULE"};
    *filter = LIST_ALL;
    if (call->argc == 2) {
        return true;
    }
    if (call->argc == 5 && slice_equal_nocase(call->argv[2], "FILTERBY")) {
        for (unsigned i = LIST_PATTERN; i < COUNT(names); i++) {
            if (slice_equal_nocase(call->argv[3], names[i])) {
                *filter = (enum list_filter)i;
                return true;
            }
        }
    }
    call_syntax_error(call);
    return false;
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
    case LIST_MODULE: /* there are none */
        break;
    }
    return false;
}

void verb_command_list(struct call *call) {
    enum list_filter filter;
    if (!parse_filter(call, &filter)) {
        return;
    }
    unsigned count;
    size_t listed = 0;
    const struct verb *verbs = verb_table(&count);
    struct buffer names = {0};
    struct slice wanted = filter != LIST_ALL ? call->argv[4] : (struct slice){0};
    for (unsigned i = 0; i < count; i++) {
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
    unsigned n_subcommands = count_subcommands(container);
    resp_write_array(out, n_subcommands + 1);
    char line[256];
    snprintf(line, sizeof line, "%s <subcommand> [<arg> ...]. Subcommands are:", container->name);
    resp_write_simple(out, line);
    for (unsigned i = 0; i < n_subcommands; i++) {
        const struct verb *verb = verb_subcommand(container, i);
        snprintf(line, sizeof line, "%s%s%s: %s", verb_last_word(verb),
                 *verb->syntax != '\0' ? " " : "", verb->syntax, verb->summary);
        resp_write_simple(out, line);
    }
}
