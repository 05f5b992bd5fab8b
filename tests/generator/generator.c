#include "tests/generator/generator.h"

#include <inttypes.h>
#include <stdio.h>

#include "tests/generator/syntax.h"

enum { REQUESTS_MAX = 4, NESTED_MAX = 6 };

/* A sparse session keeps many results with distant numbers, so that it uses much memory. */
enum { SPARSE_STRIDE = 128, SPARSE_UNACKNOWLEDGED = 256 };

/* ---- the choice of commands ---- */

/* A row names a command, or a container with all of its subcommands. */
static const struct substitution exclusions[] = {
    {"client|caching", "It needs CLIENT TRACKING, which changes the connection's mode."},
    {"client|info", "It describes a connection, and no request can contain it."},
    {"client|kill", "It acts on the connections of other workloads."},
    {"client|list", "It describes connections, and no request can contain it."},
    {"client|unblock", "It acts on the connections of other workloads."},
    {"cluster", "No request can contain it, and the simulator's operator must know every change."},
    {"config|resetstat", "It changes only a node's statistics."},
    {"project|hotkeys", "It reads the statistics of nodes."},
    {"project|slowlog", "It reads the statistics of nodes."},
    {"project|stats", "It reads the statistics of nodes."},
    {"pubsub", "It reads only the subscriptions of nodes."},
    {"script|kill", "It signals a process, which these tests do not have."},
    {"slowlog", "It reads the statistics of nodes."},
    {"command", "It only describes the command table."},
    {0}};

/* These would keep the data small if they were as frequent as the others. */
static const char *const destructive[] = {"flushall", "flushdb", "project|delete", "stage|abort"};

const char *generator_exclusion(const struct verb *verb) {
    struct slice rest = slice_of(verb->name);
    struct slice container = slice_cut(&rest, '|');
    if ((verb->flags & VERB_CONTAINER) != 0 || slice_equal(rest, slice_of("help"))) {
        return "It only introduces or lists subcommands.";
    }
    if ((verb->flags & VERB_CONNECTION) != 0 && (verb->flags & (VERB_QUEUED | VERB_WRITE)) == 0 &&
        strcmp(verb->group, "transactions") != 0) {
        return "It changes the connection's identity or mode, and no request can contain it.";
    }
    return substitution_find(exclusions, slice_of(verb->name),
                             substitution_find(exclusions, container, NULL));
}

bool generator_admits(const struct verb *verb, enum request_form form) {
    if (form == FORM_ALONE || (verb->flags & VERB_CONTROL) != 0) {
        return form == FORM_ALONE ||
               (form == FORM_IN_ONCE && verb->operation == COMMAND_TRANSACTION);
    }
    if (form == FORM_IN_ONCE) {
        return verb_may_be_queued(verb) &&
               ((verb->flags & VERB_WRITE) != 0 || verb_is_keyed_read(verb));
    }
    return verb->operation != COMMAND_ATOMIC &&
           (form == FORM_IN_MULTI ? verb_may_be_queued(verb)
                                  : verb_has_keys(verb) || (verb->flags & VERB_IN_SCRIPT) != 0);
}

static uint64_t draw(struct generator *generator, uint64_t bound) {
    return prng_below(&generator->arguments.prng, bound);
}

/* Returns the chance in percent that a drawn command is used. */
static unsigned weight_of(const struct verb *verb) {
    for (size_t i = 0; i < sizeof destructive / sizeof destructive[0]; i++) {
        if (strcmp(verb->name, destructive[i]) == 0) {
            return 10;
        }
    }
    return (verb->flags & (VERB_WRITE | VERB_ONE_TIME)) != 0 ? 100 : 40;
}

static const struct verb *verb_named(const char *name) {
    struct slice rest = slice_of(name);
    const struct verb *verb = verb_find(slice_cut(&rest, '|'));
    return rest.size > 0 ? verb_find_subcommand(verb, rest) : verb;
}

/* The second command is rarely useful unless the first has just succeeded. */
static const struct substitution sequels[] = {{"project|delete", "project|create"},
                                              {"project|set-quota", "config|set"},
                                              {"qadd", "qtake"},
                                              {"qtake", "qfail"},
                                              {"qtake", "qextend"},
                                              {"qtake", "qack"},
                                              {"stage|use", "stage|commit"},
                                              {"xadd", "xgroup|create"},
                                              {"xgroup|create", "xreadgroup"},
                                              {"xreadgroup", "xclaim"},
                                              {"xreadgroup", "xpending"},
                                              {"xreadgroup", "xadd"},
                                              {0}};

/* A few commands appear where they are not allowed, in case the server accepts them. */
static const struct verb *draw_verb(struct generator *generator, enum request_form form) {
    enum { FOCUS_TRIES = 40 };
    const struct verb *sequel = generator->sequel;
    if (sequel != NULL && generator_admits(sequel, form) && draw(generator, 2) == 0) {
        generator->sequel = NULL;
        return sequel;
    }
    for (unsigned tries = generator->focus != NULL && draw(generator, 3) != 0 ? 0 : FOCUS_TRIES;;
         tries++) {
        const struct verb *verb = &verb_table()[draw(generator, VERB_COUNT)];
        if ((tries >= FOCUS_TRIES || strcmp(verb->group, generator->focus->group) == 0) &&
            (verb->flags & VERB_CONTROL) == 0 && draw(generator, 100) < weight_of(verb) &&
            (generator_admits(verb, form) || draw(generator, 32) == 0) &&
            generator_exclusion(verb) == NULL) {
            return verb;
        }
    }
}

/* ---- requests ---- */

static void end_command(struct generator *generator, const struct verb *verb,
                        enum request_form form) {
    ASSERT(generator->n_commands < PIPELINE_COMMANDS_MAX);
    generator->commands[generator->n_commands++] = (struct generated_command){verb, form};
    buffer_put_u8(&generator->text, '\n');
}

/* ONCE admits a read only with AFTER. The predecessor may have been refused without a result. */
static void put_once_prefix(struct generator *generator, const struct verb *verb) {
    uint64_t previous = generator->sequence;
    uint64_t sequence = generator->sequence += generator->is_sparse ? SPARSE_STRIDE : 1;
    uint64_t lag = generator->is_sparse ? SPARSE_STRIDE * SPARSE_UNACKNOWLEDGED : REQUESTS_MAX;
    buffer_printf(&generator->text, "once %s %" PRIu64 " DONE %" PRIu64 " ", generator->session,
                  sequence, sequence > lag ? sequence - lag : 1);
    bool is_read = (verb->flags & (VERB_WRITE | VERB_CONTROL)) == 0;
    if (generator->has_order && (is_read || draw(generator, 3) == 0)) {
        buffer_printf(&generator->text, "AFTER %" PRIu64 " ",
                      draw(generator, 4) == 0 ? previous : 0);
    }
}

/* See call_script.h for the arguments of a script. */
static void add_command(struct generator *generator, const struct verb *verb,
                        enum request_form form) {
    if (form == FORM_IN_ONCE) {
        put_once_prefix(generator, verb);
    }
    arguments_put_command(&generator->arguments, verb, &generator->text);
    unsigned most = (verb->flags & VERB_WRITE) != 0 ? NESTED_MAX : 1;
    bool runs_script = (verb->flags & VERB_SCRIPT) != 0 && verb->keys.numkeys != 0;
    for (uint64_t n = runs_script ? 1 + draw(generator, most) : 0; n > 0; n--) {
        buffer_put_u8(&generator->text, ' ');
        arguments_put_command(&generator->arguments, draw_verb(generator, FORM_IN_SCRIPT),
                              &generator->text);
        buffer_put_text(&generator->text, n > 1 ? " ;" : "");
    }
    end_command(generator, verb, form);
}

static void add_transaction(struct generator *generator, enum request_form form) {
    if (draw(generator, 8) == 0) {
        add_command(generator, verb_named(draw(generator, 4) == 0 ? "watchver" : "watch"),
                    FORM_ALONE);
    }
    add_command(generator, verb_named("multi"), FORM_ALONE);
    if (draw(generator, 6) == 0) { /* This runs the other commands on staged keys. */
        add_command(generator, verb_named("stage|use"), FORM_IN_MULTI);
    }
    for (uint64_t n = 1 + draw(generator, NESTED_MAX); n > 0; n--) {
        add_command(generator, draw_verb(generator, FORM_IN_MULTI), FORM_IN_MULTI);
    }
    add_command(generator,
                verb_named(form == FORM_ALONE && draw(generator, 50) == 0 ? "discard" : "exec"),
                form);
}

/* Large collections have their own algorithms and encodings. */
static void add_bulk_load(struct generator *generator) {
    static const char *const loaders[] = {"hset", "pfadd", "rpush", "sadd", "zadd"};
    generator->focus = verb_named(loaders[draw(generator, sizeof loaders / sizeof loaders[0])]);
    arguments_put_bulk_load(&generator->arguments, generator->focus, &generator->text);
    end_command(generator, generator->focus, FORM_ALONE);
}

static void add_request(struct generator *generator) {
    enum request_form form =
        generator->session[0] != '\0' && draw(generator, 4) == 0 ? FORM_IN_ONCE : FORM_ALONE;
    uint64_t percent = draw(generator, 100);
    if (percent < 30) {
        add_transaction(generator, form);
    } else if (percent < 45) {
        add_command(generator, verb_named(percent < 40 ? "eval" : "atomic"), form);
    } else if (percent < 46) {
        add_bulk_load(generator);
    } else {
        add_command(generator, draw_verb(generator, form), form);
    }
}

static void open_or_close_session(struct generator *generator) {
    if (generator->session[0] == '\0') {
        buffer_printf(&generator->text, "once OPEN TTL %u", 1000U << draw(generator, 10));
    } else {
        buffer_printf(&generator->text, "once CLOSE %s", generator->session);
    }
    end_command(generator, verb_named("once"), FORM_ALONE);
}

void generator_next_pipeline(struct generator *generator, uint64_t now_ms) {
    generator->arguments.now_ms = now_ms;
    generator->text.size = 0;
    generator->n_commands = 0;
    if (draw(generator, 16) == 0) {
        generator->focus = NULL;
        generator->focus = draw_verb(generator, FORM_ALONE);
    }
    add_command(generator, verb_named("project|use"), FORM_ALONE);
    if (draw(generator, 8) == 0) {
        add_command(generator, verb_named("select"), FORM_ALONE);
    }
    if (generator->remedy != NULL && draw(generator, 3) == 0) {
        add_command(generator, verb_named(generator->remedy), FORM_ALONE);
    }
    generator->remedy = NULL;
    generator->order_query = 0;
    if (!generator->has_order && draw(generator, 8) == 0) {
        generator->order_query = generator->n_commands;
        buffer_put_text(&generator->text, "once ORDERED");
        end_command(generator, verb_named("once"), FORM_ALONE);
    }
    if (generator->session[0] == '\0' || draw(generator, 200) == 0) {
        open_or_close_session(generator);
    }
    for (uint64_t n = 1 + draw(generator, REQUESTS_MAX); n > 0; n--) {
        add_request(generator);
    }
}

/* ---- replies ---- */

/* Without these reactions to errors, a project would stay in a state in which little can succeed.
 */
static const struct substitution remedies[] = {
    {"ERR the replacement is not in progress", "stage|begin"},
    {"ERR The XGROUP", "xadd"},
    {"NOGROUP", "xgroup|create"},
    {"NOPERM", "project|set-limits"},
    {"NOPROJECT", "project|create"},
    {"QUOTA", "project|set-quota"},
    {"WRONGTYPE", "del"},
    {0}};

void generator_note_reply(struct generator *generator, unsigned at, bool is_error,
                          struct slice text) {
    enum command_kind operation = generator->commands[at].verb->operation;
    for (const struct substitution *row = sequels; row->from != NULL && !is_error; row++) {
        if (strcmp(row->from, generator->commands[at].verb->name) == 0 && draw(generator, 2) == 0) {
            generator->sequel = verb_named(row->to);
        }
    }
    if (is_error && slice_has_prefix(text, "NOSESSION")) {
        generator->session[0] = '\0';
    } else if (is_error) {
        for (const struct substitution *row = remedies; row->from != NULL; row++) {
            generator->remedy = slice_has_prefix(text, row->from) ? row->to : generator->remedy;
        }
    } else if (at > 0 && at == generator->order_query) {
        generator->has_order = true;
    } else if (text.size > 0 && operation == COMMAND_ONCE) {
        slice_to_text(text, generator->session, sizeof generator->session);
        generator->sequence = 0;
        generator->is_sparse = draw(generator, 2) == 0;
    } else if (text.size > 0 && operation == COMMAND_QTAKE) {
        slice_to_text(text, generator->arguments.lease_token, ARGUMENT_TEXT_SIZE);
    }
}

void generator_init(struct generator *generator, uint64_t seed, unsigned project) {
    *generator = (struct generator){.arguments.lease_token = "1",
                                    .arguments.bulk_max = BULK_ORDINARY,
                                    .remedy = "project|create"};
    prng_seed(&generator->arguments.prng, seed);
    snprintf(generator->arguments.project, ARGUMENT_TEXT_SIZE, GENERATED_PROJECT_PREFIX "%u",
             project);
}

void generator_free(struct generator *generator) {
    buffer_free(&generator->text);
}
