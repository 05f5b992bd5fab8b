/* Parses the bit commands. */
#include "base/number.h"
#include "node/commands/handlers.h"

/* With a nonzero `width`, "#n" stands for the nth field of that width. */
static bool parse_offset(struct call *call, struct slice text, uint64_t width, uint64_t *offset) {
    bool is_index = width > 0 && slice_has_prefix(text, "#");
    uint64_t unit = is_index ? width : 1;
    struct slice digits = is_index ? slice_make(text.data + 1, text.size - 1) : text;
    if (!number_parse_range(digits, 0, UINT32_MAX / unit, offset)) {
        return REJECT(call, "bit offset is not an integer or out of range");
    }
    *offset *= unit;
    return true;
}

void verb_getbit(struct call *call) {
    uint64_t offset;
    if (parse_offset(call, call->argv[2], 0, &offset)) {
        call_submit_words(call, &(struct command){.kind = COMMAND_GETBIT}, call->argv + 1, 2);
    }
}

void verb_setbit(struct call *call) {
    uint64_t offset;
    if (!parse_offset(call, call->argv[2], 0, &offset)) {
        return;
    }
    if (ARGS_KEYWORD(call->argv[3], "0", "1") < 0) {
        call_error(call, ERROR_GENERIC, "bit is not an integer or out of range");
        return;
    }
    call_submit_words(call, &(struct command){.kind = COMMAND_SETBIT}, call->argv + 1, 3);
}

/* Submits a command that ends with [start [end [BYTE | BIT]]] from argv[at] on. */
static void submit_range(struct call *call, struct command command, unsigned at) {
    unsigned n = call->argc - at;
    int unit = n == 3 ? ARGS_KEYWORD(call->argv[at + 2], "BYTE", "BIT") : 0;
    struct slice words[4] = {call->argv[1], call->argv[at - 1]};
    words[at - 1] = n > 0 ? call->argv[at] : slice_of("0");
    words[at] = n > 1 ? call->argv[at + 1] : slice_of("-1");
    if (args_require(call, n <= 3 && unit >= 0)) {
        command.flags |= unit == 1 ? BIT_RANGE_IN_BITS : 0;
        call_submit_words(call, &command, words, at + 1);
    }
}

void verb_bitcount(struct call *call) {
    if (args_require(call, call->argc != 3)) {
        submit_range(call, (struct command){.kind = COMMAND_BITCOUNT}, 2);
    }
}

void verb_bitpos(struct call *call) {
    int64_t bit;
    if (!args_integer(call, call->argv[2], INT64_MIN, &bit)) {
        return;
    }
    if (bit != 0 && bit != 1) {
        call_error(call, ERROR_GENERIC, "The bit argument must be 1 or 0.");
        return;
    }
    uint8_t flags = call->argc < 5 ? BIT_RANGE_OPEN : 0;
    submit_range(call, (struct command){.kind = COMMAND_BITPOS, .flags = flags}, 3);
}

void verb_bitop(struct call *call) {
    static const uint8_t operators[] = {BITOP_AND, BITOP_OR, BITOP_XOR, BITOP_NOT};
    int found = ARGS_KEYWORD(call->argv[1], "AND", "OR", "XOR", "NOT");
    if (found < 0) {
        call_syntax_error(call);
    } else if (operators[found] == BITOP_NOT && call->argc != 4) {
        call_error(call, ERROR_GENERIC, "BITOP NOT must be called with a single source key.");
    } else {
        const struct command command = {.kind = COMMAND_BITOP, .flags = operators[found]};
        call_submit_words(call, &command, call->argv + 2, call->argc - 2);
    }
}

/* ---- BITFIELD ---- */

/* Parses "type offset [operand]", and appends the field's three numbers. */
static bool parse_field(struct call *call, const struct slice *words, unsigned mode,
                        struct buffer *numbers) {
    struct slice type = words[0];
    bool is_signed = slice_has_prefix(type, "i");
    uint64_t width, offset;
    int64_t operand = 0;
    if ((!is_signed && !slice_has_prefix(type, "u")) ||
        !number_parse_range(slice_make(type.data + 1, type.size - 1), 1, is_signed ? 64 : 63,
                            &width)) {
        return REJECT(call, "Invalid bitfield type. Use something like i16 u8. Note that u64 is "
                            "not supported but i64 is.");
    }
    if (!parse_offset(call, words[1], width, &offset) ||
        ((mode & BITFIELD_WRITES) != 0 && !args_integer(call, words[2], INT64_MIN, &operand))) {
        return false;
    }
    buffer_put_u64(numbers, mode | (is_signed ? BITFIELD_SIGNED : 0) | (width - 1));
    buffer_put_u64(numbers, offset);
    buffer_put_u64(numbers, (uint64_t)operand);
    return true;
}

static bool parse_overflow(struct call *call, struct slice word, unsigned *overflow) {
    int found = ARGS_KEYWORD(word, "WRAP", "SAT", "FAIL");
    *overflow = found == 1 ? BITFIELD_SATURATE : found == 2 ? BITFIELD_FAIL : 0;
    return found >= 0 || REJECT(call, "Invalid OVERFLOW type specified");
}

static bool parse_fields(struct call *call, struct buffer *numbers) {
    static const struct {
        unsigned action;
        unsigned n_words;
    } clauses[] = {{0, 2}, {BITFIELD_GET, 3}, {BITFIELD_SET, 4}, {BITFIELD_INCRBY, 4}};
    unsigned overflow = 0, actions = 0;
    for (unsigned at = 2; at < call->argc;) {
        const struct slice *words = call->argv + at;
        int found = ARGS_KEYWORD(words[0], "OVERFLOW", "GET", "SET", "INCRBY");
        if (found < 0 || clauses[found].n_words > call->argc - at) {
            call_syntax_error(call);
            return false;
        }
        unsigned action = clauses[found].action;
        if (action == 0 ? !parse_overflow(call, words[1], &overflow)
                        : !parse_field(call, words + 1, action | overflow, numbers)) {
            return false;
        }
        actions |= action;
        at += clauses[found].n_words;
    }
    if (actions == 0) {
        const uint64_t no_field[3] = {0};
        buffer_append(numbers, no_field, sizeof no_field);
    }
    return (actions & BITFIELD_WRITES) == 0 || command_is_write(call->verb->operation) ||
           REJECT(call, "BITFIELD_RO only supports the GET subcommand");
}

/* BITFIELD is a write even if it only has GET fields, because clients wrap it in ONCE. */
void verb_bitfield(struct call *call) {
    struct buffer numbers = {0};
    buffer_put_u64(&numbers, call_max_value(call));
    if (parse_fields(call, &numbers) && args_key(call, call->argv[1])) {
        struct reader reader = reader_make(buffer_slice(&numbers));
        unsigned n_args = 1 + (unsigned)(numbers.size / sizeof(uint64_t));
        struct slice *args = mem_zalloc(n_args, sizeof *args);
        args[0] = call->argv[1];
        for (unsigned i = 1; i < n_args; i++) {
            args[i] = reader_take(&reader, sizeof(uint64_t));
        }
        call_submit(call, &(struct command){.kind = call->verb->operation}, args, n_args);
        mem_free(args);
    }
    buffer_free(&numbers);
}
