#include "node/sessions/observe/lookups.h"

static void add(struct lookups *lookups, bool is_hit) {
    lookups->hits += is_hit;
    lookups->misses += !is_hit;
}

/* A nil element takes one byte, and any other element takes more. */
static bool has_value(const struct result_view *result) {
    struct reader data = reader_make(result->data);
    uint8_t tag = result->kind == RESULT_ELEMENT ? reader_u8(&data) : RESULT_TAG_ARRAY;
    if (tag == RESULT_TAG_DOUBLE || tag == RESULT_TAG_DOUBLE_TEXT) {
        return true;
    }
    uint32_t count = reader_u32(&data);
    return data.rest.size > count;
}

static void add_each_value(struct lookups *lookups, struct slice array) {
    struct reader values = reader_make(array);
    for (uint32_t n = reader_u32(&values); n > 0 && !values.failed; n--) {
        bool exists = reader_u8(&values) == RESULT_TAG_BULK;
        if (exists) {
            (void)reader_bytes(&values);
        }
        add(lookups, exists);
    }
}

/* Scans, which take a pattern, and pops do not look for a particular value. */
static bool is_lookup(const struct command *command) {
    const struct command_rule *rule = &command_rules[command->kind];
    return rule->is_write ? command_returns_string(command)
                          : rule->args[0] == 'k' && strchr(rule->args, 'p') == NULL;
}

static void add_command(struct lookups *lookups, const struct command *command,
                        const struct result_view *result) {
    enum result_kind kind = result->kind;
    if (kind == RESULT_ERROR || !is_lookup(command)) {
        return;
    }
    if (command->kind == COMMAND_GET_MANY) {
        add_each_value(lookups, result->data);
    } else if (command->kind == COMMAND_EXISTS || command->kind == COMMAND_TOUCH) {
        lookups->hits += (uint32_t)result->integer;
        lookups->misses += command->n_args - (uint32_t)result->integer;
    } else if (kind == RESULT_BULK || kind == RESULT_NIL) {
        add(lookups, kind == RESULT_BULK);
    } else if (kind == RESULT_ARRAY || kind == RESULT_ELEMENT) {
        add(lookups, has_value(result));
    } else if (command_has_trait(command->kind, TRAIT_INTEGER_IS_HIT)) {
        add(lookups, true);
    }
}

static void add_transaction(struct lookups *lookups, const struct command *transaction,
                            struct slice encoded_results) {
    struct reader args = reader_make(transaction->args);
    struct reader results = reader_make(encoded_results);
    for (uint64_t n = 2 * bytes_get_u64(command_next_arg(&args).data); n > 0; n--) {
        (void)command_next_arg(&args); /* watched keys and their versions */
    }
    for (uint32_t n = reader_u32(&results); n > 0 && args.rest.size > 0; n--) {
        const struct command command = command_view(command_next_arg(&args));
        const struct result_view result = result_next(&results);
        add_command(lookups, &command, &result);
    }
}

struct lookups lookups_examine(const struct op *op, const struct result *result) {
    struct lookups lookups = {0};
    if (result->kind == RESULT_ERROR || result->kind == RESULT_REPLY || result->is_replay ||
        op->command.size == 0) {
        return lookups;
    }
    struct command command = command_view(buffer_slice(&op->command));
    const struct result_view view = result_view_of(result);
    if (command.kind == COMMAND_ONCE) {
        command = command_view(command_unwrap_once(&command));
    }
    if (view.kind == RESULT_RESULTS && command_has_trait(command.kind, TRAIT_WATCHES)) {
        add_transaction(&lookups, &command, view.data);
    } else {
        add_command(&lookups, &command, &view);
    }
    return lookups;
}
