/* What an untrusted script process can send to its node. The input is read as a call, as a list of
 * row names, and as write commands that a state machine replays. Each command is a kind, flags, an
 * expiry, a number of arguments, and the arguments with one-byte sizes. */
#include <string.h>

#include "node/machine/machine.h"
#include "node/scripts/messages.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { NOW_MS = 1000, SCRIPT_MS = 900, ARGS_MAX = 16, COMMANDS_MAX = 64, VALUE_MAX = 64 << 10 };

static const struct slice project = {(const uint8_t *)"p", 1};

static void try_call(struct slice bytes) {
    struct script_call call;
    if (script_call_decode(bytes, &call)) {
        struct buffer again = {0};
        script_call_reencode(&again, &call);
        ASSERT(slice_equal(buffer_slice(&again), bytes));
        buffer_free(&again);
    }
}

/* Numbers are sign-extended, and values are kept small so that runs stay fast. */
static void put_argument(struct buffer *args, char letter, struct slice bytes) {
    uint8_t number[sizeof(uint64_t)];
    if (letter == 'l') {
        buffer_put_bytes(args, SLICE_U64(VALUE_MAX));
    } else if (strchr("niodr", letter) != NULL && bytes.size > 0 && bytes.size < sizeof number) {
        memset(number, bytes.data[bytes.size - 1] < 0x80 ? 0 : 0xff, sizeof number);
        memcpy(number, bytes.data, bytes.size);
        buffer_put_bytes(args, slice_make(number, sizeof number));
    } else {
        buffer_put_bytes(args, bytes);
    }
}

/* Adds the next command to the replay if the node would accept it. */
static void add_write(struct reader *input, struct command *replay, struct buffer *out) {
    struct command write = {.kind = reader_u8(input), .project = project};
    const struct command_rule *rule = command_rule_of(write.kind);
    struct buffer args = {0}, encoded = {0};
    if (!command_may_nest(replay->kind, write.kind)) {
        return;
    }
    write.flags = reader_u8(input) & rule->flags;
    write.expiry_ms = reader_u8(input);
    write.expiry_mode = write.expiry_ms != 0 ? COMMAND_EXPIRY_AFTER : COMMAND_EXPIRY_NONE;
    write.n_args = reader_u8(input) % ARGS_MAX;
    for (uint32_t i = 0; i < write.n_args; i++) {
        put_argument(&args, command_arg_letter(rule, i), reader_take(input, reader_u8(input)));
    }
    write.args = buffer_slice(&args);
    command_copy(&encoded, &write);
    if (command_decode_nested(replay, buffer_slice(&encoded), &write, NULL) == ERROR_NONE) {
        buffer_put_bytes(out, buffer_slice(&encoded));
        replay->n_args++;
    }
    buffer_free(&args);
    buffer_free(&encoded);
}

static void apply(struct machine *machine, struct command command, struct buffer *args) {
    struct buffer encoded = {0}, batch = {0};
    struct error error;
    command.args = buffer_slice(args);
    command_copy(&encoded, &command);
    command_batch_begin(&batch, NOW_MS, MIB);
    command_batch_add(&batch, (struct gateway_request_id){0}, buffer_slice(&encoded));
    const struct machine_entry entry = {.index = machine_state(machine).applied_index + 1,
                                        .term = 1,
                                        .kind = MACHINE_COMMANDS,
                                        .payload = buffer_slice(&batch)};
    enum error_code code = machine_apply(machine, &entry, 1, NULL, NULL, &error);
    ASSERT(code == ERROR_NONE);
    buffer_free(&encoded);
    buffer_free(&batch);
    buffer_free(args);
}

static void try_replay(struct machine *machine, struct reader input) {
    struct command replay = {.kind = COMMAND_SCRIPT_REPLAY, .project = project, .n_args = 2};
    struct buffer summary = {0}, args = {0};
    buffer_put_bytes(&args, SLICE_U64(MACHINE_LEVEL_MAX));
    apply(machine, (struct command){.kind = COMMAND_RAISE_LEVEL, .n_args = 1}, &args);
    buffer_put_u64(&summary, SCRIPT_MS);
    buffer_put_u64(&summary, 0);
    result_encode(&summary, &(struct result){.kind = RESULT_NIL});
    buffer_put_bytes(&args, buffer_slice(&summary));
    buffer_put_bytes(&args, SLICE_U64(0));
    while (input.rest.size > 0 && !input.failed && replay.n_args < COMMANDS_MAX) {
        add_write(&input, &replay, &args);
    }
    apply(machine, replay, &args);
    buffer_free(&summary);
}

static void try_names(struct machine *machine, struct slice names) {
    struct command read = {.kind = COMMAND_SCRIPT_ROWS, .project = project, .n_args = 1};
    struct buffer args = {0};
    struct result result;
    unsigned n_done;
    buffer_put_bytes(&args, names);
    read.args = buffer_slice(&args);
    enum error_code code = machine_read(machine, &read, 1, &result, &n_done, NULL);
    ASSERT(code == ERROR_NONE && result.kind == RESULT_BULK);
    result_free(&result);
    buffer_free(&args);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    const struct machine_options options = {
        .path = "/fuzz", .cluster = "fuzz", .is_in_memory = true, .rows_bytes = GIB};
    struct machine *machine;
    struct error error;
    enum error_code code = machine_open(&machine, &options, &error);
    ASSERT(code == ERROR_NONE);
    try_call(slice_make(data, size));
    try_replay(machine, reader_make(slice_make(data, size)));
    try_names(machine, slice_make(data, size));
    machine_abandon(machine);
    return 0;
}
