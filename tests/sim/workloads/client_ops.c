#include "tests/sim/workloads/client_internal.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/assert.h"

/* Returns the history's ID for a value that was never written before. */
static uint32_t unique_value(struct client *client) {
    char text[SHORT_TEXT_SIZE];
    snprintf(text, sizeof text, "%u%07" PRIu64, client->number + 1, ++client->counter);
    return texts_add(&client->bound->history.texts, slice_of(text));
}

static enum op_kind draw_kind(const struct client *client) {
    static const enum op_kind single[] = {OP_GET,    OP_GET,      OP_GET,    OP_SET,    OP_SET,
                                          OP_DELETE, OP_EXISTS,   OP_ADD,    OP_APPEND, OP_STRLEN,
                                          OP_GETDEL, OP_PERSIST,  OP_EXPIRE, OP_TTL,    OP_GETRANGE,
                                          OP_DELEX,  OP_SETRANGE, OP_GETEX};
    static const enum op_kind multi[] = {OP_GET,   OP_SET,   OP_DELETE, OP_MSET,   OP_MSETNX,
                                         OP_MGET,  OP_MGET,  OP_RENAME, OP_COPY,   OP_COUNT,
                                         OP_COUNT, OP_CLEAR, OP_ADD,    OP_EXISTS, OP_RENAMENX};
    for (unsigned tries = 0; tries < 100; tries++) {
        enum op_kind kind = client->project->multi_key
                                ? multi[kernel_random(sizeof multi / sizeof multi[0])]
                                : single[kernel_random(sizeof single / sizeof single[0])];
        bool wanted = (clients_options()->kinds & ((uint64_t)1 << kind)) != 0;
        if (wanted && (!client->only_reads || op_kind_is_read(kind))) {
            return kind;
        }
    }
    return OP_GET;
}

static int64_t draw_ttl_ms(void) {
    return (int64_t)(50 + kernel_random(kernel_random(2) == 0 ? 500 : 2000));
}

static uint32_t key_name(struct history *history, unsigned key) {
    const char name[] = {'k', (char)('0' + key % PROJECT_KEYS), '\0'};
    return texts_add(&history->texts, slice_of(name));
}

struct keys {
    unsigned first;
    unsigned step;
};

static struct keys draw_keys(void) {
    struct keys keys = {.first = (unsigned)kernel_random(PROJECT_KEYS)};
    keys.step = kernel_random(2) == 0 ? 1 : PROJECT_KEYS - 1;
    return keys;
}

/* Picks one key or a list of keys. For MSET and MSETNX, the list includes values. */
static void draw_list(struct client *client, struct op *op, unsigned n) {
    struct history *history = &client->bound->history;
    const struct keys keys = draw_keys();
    bool has_values = op->kind == OP_MSET || op->kind == OP_MSETNX;
    op->key = n == 1 && !has_values ? key_name(history, keys.first) : 0;
    if (op->key != 0) {
        return;
    }
    op->in = (struct value){.type = VALUE_TEXTS};
    for (unsigned i = 0; i < n; i++) {
        history_add_item(history, &op->in, key_name(history, keys.first + i * keys.step));
        if (has_values) {
            history_add_item(history, &op->in, unique_value(client));
        }
    }
}

static void draw_set(struct client *client, struct op *op) {
    static const enum op_kind kinds[] = {OP_SETNX, OP_SETXX, OP_GETSET, OP_CAS, OP_SETKEEP};
    uint64_t choice = kernel_random(8);
    op->kind = choice < sizeof kinds / sizeof kinds[0] ? (uint8_t)kinds[choice] : OP_SET;
    if (op->kind == OP_CAS) {
        op->other = unique_value(client);
    }
    if (op->kind != OP_SETKEEP && kernel_chance(clients_options()->expiry)) {
        op->arg = draw_ttl_ms();
    }
}

/* Finds the newest value that a client wrote or read, so that conditions sometimes hold. */
static void likely_value(const struct history *history, const struct op *wanted, uint32_t *value) {
    for (size_t i = history->n; i-- > 0 && history->n - i < 12;) {
        const struct op *op = &history->ops[i];
        bool is_set = op->kind == OP_SET || (op->kind >= OP_SETNX && op->kind <= OP_CAS);
        const struct value *seen = is_set ? &op->in : &op->out;
        if (op->key == wanted->key && (is_set || op->kind == OP_GET) && seen->type == VALUE_TEXT &&
            texts_get(&history->texts, seen->text).size <= SHORT_TEXT_SIZE) {
            *value = seen->text;
            return;
        }
    }
}

static struct value text_value(uint32_t text) {
    return (struct value){.type = VALUE_TEXT, .text = text};
}

static void draw_op_arguments(struct client *client, struct op *op) {
    struct history *history = &client->bound->history;
    struct keys keys;
    switch (op->kind) {
    case OP_SET:
        op->in = text_value(unique_value(client));
        draw_set(client, op);
        if (op->kind == OP_CAS && op->arg == 0) {
            likely_value(history, op, &op->other);
        }
        return;
    case OP_DELEX:
        op->other = unique_value(client);
        likely_value(history, op, &op->other);
        return;
    case OP_ADD:
        op->in = (struct value){.type = VALUE_INTEGER, .integer = (int64_t)kernel_random(5) - 1};
        return;
    case OP_APPEND:
    case OP_SETRANGE: {
        const char digit[] = {(char)('0' + kernel_random(10)), '\0'};
        op->in = text_value(texts_add(&history->texts, slice_of(digit)));
        return;
    }
    case OP_EXPIRE:
    case OP_GETEX:
        op->arg = draw_ttl_ms();
        return;
    case OP_GETRANGE:
        op->arg = (int64_t)kernel_random(12);
        return;
    case OP_DELETE:
    case OP_EXISTS:
        draw_list(client, op, client->project->multi_key ? 1 + (unsigned)kernel_random(3) : 1);
        return;
    case OP_MSET:
    case OP_MSETNX:
        draw_list(client, op, 1 + (unsigned)kernel_random(3));
        return;
    case OP_MGET:
        draw_list(client, op, PROJECT_KEYS);
        return;
    case OP_RENAME:
    case OP_RENAMENX:
    case OP_COPY:
        keys = draw_keys();
        op->key = key_name(history, keys.first);
        op->other = key_name(history, keys.first + keys.step);
        return;
    case OP_COUNT:
    case OP_CLEAR:
        op->key = 0;
        return;
    default:
        return;
    }
}

static void draw_on_collection(struct client *client, struct pending *pending) {
    struct prng prng;
    prng_seed(&prng, kernel_random(UINT64_MAX));
    do {
        pending->command = collection_draw(&prng, client->bound->type);
    } while (client->only_reads && !op_kind_is_read(pending->command.kind));
    pending->op = (struct op){.client = client->number, .start = kernel_now()};
    collection_invoke(&client->bound->history, &pending->command, &pending->op);
}

void op_draw(struct client *client, struct pending *pending) {
    if (client->bound->workload == WORKLOAD_COLLECTIONS) {
        draw_on_collection(client, pending);
        return;
    }
    pending->op = (struct op){.kind = (uint8_t)draw_kind(client),
                              .workload = (uint8_t)client->bound->workload,
                              .client = client->number,
                              .start = kernel_now()};
    pending->uses_alias = kernel_random(4) == 0;
    pending->op.key = key_name(&client->bound->history, draw_keys().first);
    draw_op_arguments(client, &pending->op);
}

/* ---- commands ---- */

static void add(char text[OP_TEXT_SIZE], const char *format, ...) {
    size_t used = strlen(text);
    va_list arguments;
    va_start(arguments, format);
    int size = vsnprintf(text + used, OP_TEXT_SIZE - used, format, arguments);
    va_end(arguments);
    ASSERT(size > 0 && (size_t)size < OP_TEXT_SIZE - used);
}

/* Appends a key or a value, neither of which contains spaces. */
static void add_word(char text[OP_TEXT_SIZE], const struct pending *pending, uint32_t number) {
    struct slice word = texts_get(&pending->generation->history.texts, number);
    add(text, " %.*s", (int)word.size, word.data);
}

static void add_set(char text[OP_TEXT_SIZE], const struct pending *pending) {
    static const char *const options[OP_KINDS] = {[OP_SETNX] = " NX",
                                                  [OP_SETXX] = " XX",
                                                  [OP_GETSET] = " GET",
                                                  [OP_SETKEEP] = " KEEPTTL",
                                                  [OP_CAS] = " IFEQ"};
    const struct op *op = &pending->op;
    bool is_getset = pending->uses_alias && op->kind == OP_GETSET && op->arg == 0;
    bool is_psetex = pending->uses_alias && op->kind == OP_SET && op->arg > 0;
    /* SETNX is not used as an alias, because its reply differs. */
    add(text, is_getset ? "GETSET" : is_psetex ? "PSETEX" : "SET");
    add_word(text, pending, op->key);
    if (is_psetex) {
        add(text, " %" PRId64, op->arg);
    }
    add_word(text, pending, op->in.text);
    if (is_getset || is_psetex) {
        return;
    }
    if (options[op->kind] != NULL) {
        add(text, "%s", options[op->kind]);
    }
    if (op->kind == OP_CAS) {
        add_word(text, pending, op->other);
    }
    if (op->arg > 0) {
        add(text, " PX %" PRId64, op->arg);
    }
}

static void add_increment(char text[OP_TEXT_SIZE], const struct pending *pending) {
    int64_t number = pending->op.in.integer;
    bool is_by_one = pending->uses_alias && (number == 1 || number == -1);
    if (pending->by_script) {
        add(text, "EVAL add 1");
    } else if (is_by_one) {
        add(text, number == 1 ? "INCR" : "DECR");
    } else {
        add(text, pending->uses_alias ? "DECRBY" : "INCRBY");
    }
    add_word(text, pending, pending->op.key);
    if (pending->by_script || !is_by_one) {
        add(text, " %" PRId64, pending->uses_alias && !pending->by_script ? -number : number);
    }
}

/* Appends the arguments that follow the keys. */
static void add_trailing_arguments(char text[OP_TEXT_SIZE], const struct pending *pending) {
    const struct op *op = &pending->op;
    switch (op->kind) {
    case OP_GETEX:
        add(text, " PX %" PRId64, op->arg);
        return;
    case OP_EXPIRE:
        add(text, " %" PRId64, op->arg);
        return;
    case OP_GETRANGE:
        add(text, " 0 %" PRId64, op->arg);
        return;
    case OP_SETRANGE:
        add(text, " 0");
        add_word(text, pending, op->in.text);
        return;
    case OP_APPEND:
        add_word(text, pending, op->in.text);
        return;
    default:
        return;
    }
}

void op_text(const struct pending *pending, char text[OP_TEXT_SIZE]) {
    static const char *const names[OP_KINDS][2] = {[OP_GET] = {"GET"},
                                                   [OP_GETEX] = {"GETEX"},
                                                   [OP_EXPIRE] = {"PEXPIRE"},
                                                   [OP_GETRANGE] = {"GETRANGE", "SUBSTR"},
                                                   [OP_APPEND] = {"APPEND"},
                                                   [OP_SETRANGE] = {"SETRANGE"},
                                                   [OP_DELEX] = {"DELEX"},
                                                   [OP_DELETE] = {"DEL", "UNLINK"},
                                                   [OP_EXISTS] = {"EXISTS", "TOUCH"},
                                                   [OP_STRLEN] = {"STRLEN"},
                                                   [OP_GETDEL] = {"GETDEL"},
                                                   [OP_PERSIST] = {"PERSIST"},
                                                   [OP_TTL] = {"PTTL"},
                                                   [OP_MSET] = {"MSET"},
                                                   [OP_MSETNX] = {"MSETNX"},
                                                   [OP_MGET] = {"MGET"},
                                                   [OP_RENAME] = {"RENAME"},
                                                   [OP_COPY] = {"COPY"},
                                                   [OP_COUNT] = {"DBSIZE"},
                                                   [OP_CLEAR] = {"FLUSHDB", "FLUSHALL"},
                                                   [OP_RENAMENX] = {"RENAMENX"}};
    const struct op *op = &pending->op;
    const char *const *name = names[op->kind];
    text[0] = '\0';
    if (op->workload == WORKLOAD_COLLECTIONS) {
        add(text, "%s", pending->command.text);
        return;
    }
    if (op->kind == OP_ADD) {
        add_increment(text, pending);
        return;
    }
    if (name[0] == NULL) {
        add_set(text, pending);
        return;
    }
    add(text, "%s",
        pending->by_script                       ? "EVAL_RO tell 1"
        : pending->uses_alias && name[1] != NULL ? name[1]
                                                 : name[0]);
    if (op->key != 0) {
        add_word(text, pending, op->key);
    }
    if (op->other != 0) {
        if (op->kind == OP_DELEX) {
            add(text, " IFEQ");
        }
        add_word(text, pending, op->other);
    }
    for (unsigned i = 0; op->in.type == VALUE_TEXTS && i < op->in.n; i++) {
        add_word(text, pending, (uint32_t)value_list_at(&pending->generation->history, &op->in, i));
    }
    add_trailing_arguments(text, pending);
}
