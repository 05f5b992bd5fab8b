#include "node/machine/codec/admission.h"

#include "base/limits.h"
#include "node/machine/codec/state.h"

/* The entry may also end with the wall time. */
#define OPERATION_SIZE_MAX                                                                         \
    (LIMIT_ENTRY_SIZE - COMMAND_BATCH_HEADER_SIZE - COMMAND_FRAME_SIZE - sizeof(uint64_t))

enum error_code admission_check_operation(struct slice bytes, bool is_write,
                                          struct command *command, struct error *error) {
    enum error_code code = command_decode(bytes, command, error);
    if (code != ERROR_NONE) {
        return code;
    }
    if (bytes.size > OPERATION_SIZE_MAX) {
        return error_set(error, ERROR_TOOBIG,
                         "request of %zu bytes exceeds the limit of %llu bytes", bytes.size,
                         (unsigned long long)OPERATION_SIZE_MAX);
    }
    if (command_is_write(command->kind) != is_write) {
        return error_set(error, ERROR_INVALID, "malformed command: type %u is not a %s",
                         (unsigned)command->kind, is_write ? "write" : "read");
    }
    return ERROR_NONE;
}

enum error_code admission_check_length(const struct command *command, unsigned level,
                                       struct error *error) {
    if (command->is_long && level < MACHINE_LEVEL_6) {
        return error_set(
            error, ERROR_TOOBIG,
            "the request exceeds the limit of %d words, which applies below feature level 6",
            LIMIT_RESP_ARGS);
    }
    return ERROR_NONE;
}

enum error_code admission_check_batch(struct slice bytes, unsigned level, struct error *error) {
    struct command_batch batch;
    enum error_code code = command_batch_decode(bytes, &batch, error);
    for (unsigned i = 0; code == ERROR_NONE && i < batch.count; i++) {
        struct command command;
        code = admission_check_operation(command_batch_next_bytes(&batch), true, &command, error);
        code = code == ERROR_NONE ? admission_check_length(&command, level, error) : code;
    }
    return code;
}
