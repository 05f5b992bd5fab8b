#include "tests/unit/node/machine/generated/coverage.h"

#include "tests/generator/syntax.h"

/* A row names an operation, a command, or a command in one form. */
static const struct substitution exemptions[] = {
    {"CHANNEL_QUERY", "Nodes answer it themselves."},
    {"CHECK", "It runs only as a part of ATOMIC."},
    {"EVAL", "The log has the script's effects instead."},
    {"EVAL_RO", "Nodes run it themselves."},
    {"NOTE_SPLIT", "It needs several shards, which the simulator has."},
    {"PLAN_SPLIT", "It needs several shards, which the simulator has."},
    {"SPLIT", "It needs several shards, which the simulator has."},
    {"move in a script", "A script cannot use another database."},
    {"script|load in ONCE", "ONCE rejects SCRIPT, because that command does not write keys."},
    {"script|show", "The leader's scheduler stores the sources, and only the simulator has it."},
    {0}};

static const enum refusal_id required_refusals[] = {
    REFUSAL_WORK,     REFUSAL_MEMORY,    REFUSAL_QUOTA,     REFUSAL_POSTPONED,   REFUSAL_LARGE,
    REFUSAL_EVICTING, REFUSAL_READ_ONLY, REFUSAL_SUSPENDED, REFUSAL_OUT_OF_ORDER};

static bool has_command[VERB_COUNT][REQUEST_FORMS];
static bool has_operation[UINT8_MAX + 1];
static bool has_situation[SITUATIONS];
static bool has_refusal[UINT8_MAX + 1];

const char *operation_name(enum command_kind kind) {
    static const char *const names[UINT8_MAX + 1] = {
#define WRITE(name, number, ...) [number] = #name,
#define READ(name, number, ...) [number] = #name,
#include "protocol/commands/all.def"
    };
    return names[kind];
}

void coverage_note_success(const struct verb *verb, enum request_form form) {
    has_command[verb->index][form] = true;
}

void coverage_note_operation(const struct command *command, const struct result *result) {
    if (result->kind == RESULT_ERROR) {
        has_refusal[(uint8_t)result->integer] = true;
    } else {
        has_operation[command->kind] = true;
    }
}

void coverage_note_situation(enum situation situation) {
    has_situation[situation] = true;
}

static void add_gap(struct buffer *text, const char *name, const char *form) {
    struct buffer gap = {0};
    buffer_printf(&gap, "%s%s", name, form);
    if (substitution_find(exemptions, buffer_slice(&gap),
                          substitution_find(exemptions, slice_of(name), NULL)) == NULL) {
        buffer_printf(text, "%s%s has never succeeded\n", name, form);
    }
    buffer_free(&gap);
}

void coverage_list_gaps(struct buffer *text) {
    static const char *const forms[REQUEST_FORMS] = {" alone", " in MULTI", " in a script",
                                                     " in ONCE"};
    text->size = 0;
    for (const struct verb *verb = verb_table(); verb < verb_table() + VERB_COUNT; verb++) {
        for (enum request_form form = 0; form < REQUEST_FORMS; form++) {
            if (!has_command[verb->index][form] && generator_admits(verb, form) &&
                generator_exclusion(verb) == NULL) {
                add_gap(text, verb->name, forms[form]);
            }
        }
    }
    for (unsigned kind = 0; kind <= UINT8_MAX; kind++) {
        if (command_rule_of(kind) != NULL && !has_operation[kind]) {
            add_gap(text, operation_name(kind), "");
        }
    }
    for (unsigned i = 0; i < SITUATIONS; i++) {
        if (!has_situation[i]) {
            buffer_printf(text, "situation %u has never occurred\n", i);
        }
    }
    for (size_t i = 0; i < sizeof required_refusals / sizeof required_refusals[0]; i++) {
        if (!has_refusal[required_refusals[i]]) {
            buffer_printf(text, "refusal %u has never occurred\n", (unsigned)required_refusals[i]);
        }
    }
}
