/* The table of commands, and what is made of it: the tables of docs/commands.md.
 *
 *     UPDATE_DOCS=1 build/tests/unit/test_command_table
 *
 * writes them anew. */
#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/mem.h"
#include "node/machine/codec/command.h"
#include "node/sessions/auth/access.h"
#include "protocol/commands/table.h"
#include "tests/unit/docs_table.h"
#include "tests/unit/test.h"

#define RUNS(handler) false
#define PARSES(kind, handler) false
#define PARSES_WITH(kind, flags, handler) false
#define SUBMITS(kind, flags) true
#define NEEDS_SUBCOMMAND false
static const bool submits[] = {
#define COMMAND(name, arity, flags, keys, syntax, summary, binding) binding,
#include "protocol/commands/all.def"
};

static bool needs_subcommand(const struct verb *verb) {
    return verb->n_subcommands > 0 && !verb_accepts_argc(verb, 1);
}

/* Whether its words are those that its operation takes; they are taken without a look at argc. */
static bool fits_operation(const struct verb *verb) {
    const struct command_rule *rule = command_rule_of((unsigned)verb->operation);
    const char *args = rule->args;
    bool repeats = rule->repeats;
    int words = 1;
    for (const char *letter = args; *letter != '\0'; letter++) {
        assert_non_null(strchr(repeats ? "kvp" : "kviofdpl", *letter));
        words += *letter != 'l';
    }
    return verb->arity == (repeats ? -words : words);
}

TEST(table_is_sorted_and_complete) {
    const struct verb *container = NULL;
    const struct verb *verbs = verb_table();
    for (unsigned i = 0; i < VERB_COUNT; i++) {
        const struct verb *verb = &verbs[i];
        bool is_sub = strchr(verb->name, '|') != NULL;
        const struct verb *before = is_sub ? verb - 1 : container;
        if (before != NULL && strcmp(before->name, verb->name) >= 0) {
            fail_msg("the table has %s before %s", before->name, verb->name);
        }
        container = is_sub ? container : verb;
        assert_ptr_equal(
            is_sub ? verb_find_subcommand(container, slice_of(strchr(verb->name, '|') + 1))
                   : verb_find(slice_of(verb->name)),
            verb);
        assert_true(strlen(verb->summary) > 0 && strlen(verb->group) > 0);
        assert_true(
            (verb->flags & VERB_GUEST) == 0 ||
            (verb->flags & (VERB_ADMIN | VERB_SERVICE | VERB_CONNECTION | VERB_CONTAINER)) == 0);
        assert_true(!submits[verb->row] || fits_operation(verb));
        /* What takes keys reads or writes, never both. */
        bool reads = (verb->flags & VERB_READONLY) != 0, writes = (verb->flags & VERB_WRITE) != 0;
        assert_false(reads && writes);
        assert_true(!verb_has_keys(verb) || reads || writes);
        assert_int_equal((verb->flags & VERB_CONTAINER) != 0, verb->n_subcommands > 0);
    }
}

TEST(lookup) {
    assert_string_equal(verb_find(slice_of("GeT"))->name, "get");
    assert_null(verb_find(slice_of("ge")));
    assert_null(verb_find(slice_of("gets")));
    assert_null(verb_find(slice_of("")));
    assert_null(verb_find(slice_make("get\0", 4)));
    assert_null(verb_find(slice_of("zzz")));
    assert_null(verb_find_subcommand(verb_find(slice_of("client")), slice_of("pause")));
    assert_true(verb_accepts_argc(verb_find(slice_of("get")), 2));
    assert_false(verb_accepts_argc(verb_find(slice_of("get")), 3));
    assert_true(verb_accepts_argc(verb_find(slice_of("del")), 9));
    assert_false(verb_accepts_argc(verb_find(slice_of("del")), 1));
}

/* Returns the keys in a command line, joined, and "!" at the end if the line is malformed. */
static const char *keys_of(struct key_positions spec, const char *line) {
    static char text[64];
    struct slice argv[16];
    unsigned argc = 0;
    for (struct slice rest = slice_of(line); rest.size > 0;) {
        argv[argc++] = slice_cut(&rest, ' ');
    }
    struct verb_keys keys;
    bool is_valid = verb_keys_begin(&keys, &(struct verb){.keys = spec}, argc, argv);
    size_t size = 0;
    for (unsigned at; (at = verb_keys_next(&keys)) != 0;) {
        text[size++] = (char)argv[at].data[0];
    }
    snprintf(text + size, sizeof text - size, "%s", is_valid ? "" : "!");
    return text;
}

TEST(key_specs_find_the_keys) {
    const struct key_positions pop = {.first = 1, .last = -2, .step = 1};
    const struct key_positions store = {.first = 1, .last = 1, .step = 1, .numkeys = 2};
    const struct key_positions group = {.streams = 4};
    assert_string_equal(keys_of(verb_find(slice_of("mset"))->keys, "MSET a 1 b 2"), "ab");
    assert_string_equal(keys_of(verb_find(slice_of("eval"))->keys, "EVAL s 2 a b c"), "ab");
    assert_string_equal(keys_of(verb_find(slice_of("spublish"))->keys, "SPUBLISH a b"), "");
    assert_string_equal(keys_of(pop, "BLPOP a b 0"), "ab");
    assert_string_equal(keys_of(pop, "BLPOP"), "");
    assert_string_equal(keys_of(store, "ZUNIONSTORE a 2 b c WEIGHTS 1 2"), "abc");
    assert_string_equal(keys_of(store, "ZUNIONSTORE a 3 b c"), "a!");
    assert_string_equal(keys_of(store, "ZUNIONSTORE a -1 b"), "a!");
    assert_string_equal(keys_of(store, "ZUNIONSTORE"), "!");
    assert_string_equal(keys_of(group, "XREADGROUP GROUP streams c NOACK streams a b 0 0"), "ab");
    assert_string_equal(keys_of(group, "XREADGROUP GROUP g c STREAMS a b 0"), "!");
    assert_string_equal(keys_of(group, "XREADGROUP GROUP g c a 0"), "!");
}

TEST(arguments_repeat_after_a_fixed_prefix) {
    const struct command_rule rule = {.args = "klfv", .n_letters = 4, .repeats = 2};
    for (uint32_t i = 0; i < 8; i++) {
        assert_int_equal(command_arg_letter(&rule, i), "klfvfvfv"[i]);
    }
    assert_int_equal(command_arg_letter(&command_rules[COMMAND_SET], 5), 0);
}

/* Each role may do what the one before it may, but for the first: without authentication everything
 * is allowed. A token for reading is one whose writes the state machine refuses. */
static const struct {
    enum session_role role;
    bool only_reads;
    const char *name; /* in the page */
} roles[] = {{ROLE_OPEN, false, ""},           {ROLE_NONE, false, "anybody"},
             {ROLE_TOKEN, true, "reader"},     {ROLE_TOKEN, false, "writer"},
             {ROLE_SERVICE, false, "service"}, {ROLE_PLATFORM, false, "platform"},
             {ROLE_ADMIN, false, "admin"}};
enum { ROLES = sizeof roles / sizeof roles[0] };

static bool may(unsigned role, const struct verb *verb) {
    enum permission permission = permission_of(roles[role].role, verb->flags);
    assert_int_not_equal(permission, role == 1 ? PERMISSION_NOPERM : PERMISSION_NOAUTH);
    return permission == PERMISSION_GRANTED &&
           !(roles[role].only_reads && (verb->flags & VERB_WRITE) != 0);
}

static const char *least_role(const struct verb *verb) {
    unsigned least = 1;
    assert_true(may(0, verb) && may(ROLES - 1, verb));
    while (!may(least, verb)) {
        least++;
    }
    for (unsigned role = least; role < ROLES; role++) {
        assert_true(may(role, verb));
    }
    return roles[least].name;
}

/* --- the page --------------------------------------------------------------------------------- */

static void put_name(struct buffer *out, const struct verb *verb) {
    for (const char *c = verb->name; *c != '\0'; c++) {
        buffer_put_u8(out, *c == '|' ? ' ' : (uint8_t)toupper((unsigned char)*c));
    }
}

/* A row for each role with the names of Redis's commands; what needs a subcommand is not listed. */
static void put_names(struct buffer *out) {
    const struct verb *verbs = verb_table();
    for (unsigned role = 1; role < ROLES; role++) {
        bool is_first = true;
        for (unsigned i = 0; i < VERB_COUNT; i++) {
            if (!needs_subcommand(&verbs[i]) && (verbs[i].flags & VERB_OWN) == 0 &&
                strcmp(least_role(&verbs[i]), roles[role].name) == 0) {
                buffer_printf(out, is_first ? "| %s | `" : ", `", roles[role].name);
                put_name(out, &verbs[i]);
                buffer_put_u8(out, '`');
                is_first = false;
            }
        }
        buffer_printf(out, "%s", is_first ? "" : " |\n");
    }
}

/* What the page says in a row's last cell stays; the table does not have it. */
static void put_remark(struct buffer *out, const char *page, struct slice start) {
    char row[64];
    snprintf(row, sizeof row, "%.*s", (int)start.size, (const char *)start.data);
    const char *found = strstr(strstr(page, "\n| Command |"), row);
    while (found != NULL && found[start.size] != ' ' && found[start.size] != '`') {
        found = strstr(found + 1, row);
    }
    const char *end = found != NULL ? strstr(found, " |\n") : NULL;
    const char *cell = end;
    while (cell != NULL && cell[-1] != '|') {
        cell--;
    }
    buffer_append(out, cell, (size_t)(end - cell));
}

/* A row for each command that Redis does not have. */
static void put_rows(struct buffer *out, const char *page) {
    const struct verb *verbs = verb_table();
    for (unsigned i = 0; i < VERB_COUNT; i++) {
        if (needs_subcommand(&verbs[i]) || (verbs[i].flags & VERB_OWN) == 0) {
            continue;
        }
        struct buffer start = {0};
        buffer_append_slice(&start, slice_of("| `"));
        put_name(&start, &verbs[i]);
        buffer_append_slice(out, buffer_slice(&start));
        buffer_printf(out, "%s", verbs[i].syntax[0] != '\0' ? " " : "");
        for (const char *c = verbs[i].syntax; *c != '\0'; c++) {
            buffer_append(out, "\\", *c == '|'); /* a bar would end the cell */
            buffer_put_u8(out, (uint8_t)*c);
        }
        buffer_printf(out, "` | %s | %s |", verbs[i].summary, least_role(&verbs[i]));
        put_remark(out, page, buffer_slice(&start));
        buffer_append_slice(out, slice_of(" |\n"));
        buffer_free(&start);
    }
}

/* Lists the commands that `role` can run and `lesser` cannot. None of them may reach a shard. */
static void put_allowed(struct buffer *out, enum session_role role, enum session_role lesser) {
    const struct verb *verbs = verb_table();
    const char *separator = " ";
    buffer_printf(out, "| `%s` |", session_role_name(role, false));
    for (unsigned i = 0; i < VERB_COUNT; i++) {
        if (permission_of(role, verbs[i].flags) == PERMISSION_GRANTED &&
            permission_of(lesser, verbs[i].flags) != PERMISSION_GRANTED) {
            assert_int_equal(verbs[i].flags & (VERB_READONLY | VERB_WRITE), 0);
            buffer_printf(out, "%s`", separator);
            put_name(out, &verbs[i]);
            buffer_put_u8(out, '`');
            separator = ", ";
        }
    }
    buffer_printf(out, " |\n");
}

TEST(the_page_lists_the_commands_of_monitor_and_backup) {
    struct buffer rows = {0};
    put_allowed(&rows, ROLE_MONITOR, ROLE_NONE);
    put_allowed(&rows, ROLE_BACKUP, ROLE_MONITOR);
    docs_check_table("commands.md", "\n| Role | Commands |\n|---|---|\n", buffer_slice(&rows));
    buffer_free(&rows);
}

TEST(the_page_has_every_command) {
    struct buffer page = docs_read("commands.md");
    struct buffer names = {0};
    struct buffer rows = {0};
    put_names(&names);
    put_rows(&rows, (const char *)page.data);
    docs_check_table("commands.md", "\n| Required role | Commands |\n|---|---|\n",
                     buffer_slice(&names));
    docs_check_table("commands.md",
                     "\n| Command | Description | Required role | Notes |\n|---|---|---|---|\n",
                     buffer_slice(&rows));
    buffer_free(&page);
    buffer_free(&names);
    buffer_free(&rows);
}
