/* From a client's command to the bytes that the shard's leader gets. */
#include <string.h>

#include "base/assert.h"
#include "base/payload.h"
#include "node/sessions/call.h"
#include "protocol/resp.h"

/* Within a COMMAND_ONCE. */
static void encode_numbered(struct buffer *out, const struct once_prefix *prefix,
                            const struct command *command, const struct slice *args,
                            unsigned n_args, size_t to_follow) {
    const struct slice outer_args[] = {slice_make(prefix->id, sizeof prefix->id),
                                       SLICE_U64(prefix->sequence),
                                       SLICE_U64(prefix->low),
                                       {0}};
    struct command outer = *command;
    outer.kind = COMMAND_ONCE;
    outer.flags = 0;
    outer.expiry_mode = COMMAND_EXPIRY_NONE;
    outer.expiry_ms = 0;
    command_encode(out, &outer, outer_args, 4);
    /* The last argument is written in its place, since it may be large. */
    size_t start = out->size;
    command_encode(out, command, args, n_args);
    bytes_put_u32(out->data + start - sizeof(uint32_t), (uint32_t)(out->size - start + to_follow));
}

/* `to_follow` bytes of the last argument are added by the caller. */
static void encode(const struct call *call, struct buffer *out, const struct command *command,
                   const struct slice *args, unsigned n_args, size_t to_follow) {
    if (call->once != NULL) {
        encode_numbered(out, call->once, command, args, n_args, to_follow);
    } else {
        command_encode(out, command, args, n_args);
    }
}

/* A large value that comes last stays where it was read, and the rest of the command goes in front
 * of it: to copy 16 MiB into new memory can take a busy machine longer than an election timeout.
 * False when there is none, or no room. */
static bool encode_around_value(struct call *call, struct op *op, const struct command *command,
                                const struct submission *submission) {
    enum { ARGS_MAX = 8 };
    unsigned last = submission->n_args - 1;
    if (!op->is_write || submission->n_args == 0 || last >= ARGS_MAX ||
        submission->args[last].size < PAYLOAD_LARGE) {
        return false;
    }
    struct slice value = submission->args[last];
    struct slice args[ARGS_MAX];
    memcpy(args, submission->args, last * sizeof *args);
    args[last] = (struct slice){0};
    struct buffer head = {0};
    encode(call, &head, command, args, submission->n_args, value.size);
    bytes_put_u32(head.data + head.size - sizeof(uint32_t), (uint32_t)value.size);
    op->holder = resp_parser_take(call->session->parser, value, head.size);
    if (op->holder != NULL) {
        bool has_room = payload_widen(op->holder, head.size);
        ASSERT(has_room);
        memcpy(op->holder->data, head.data, head.size);
        size_t size = op->holder->size;
        buffer_free(&op->command);
        op->command = (struct buffer){.data = op->holder->data, .size = size, .capacity = size};
    }
    buffer_free(&head);
    return op->holder != NULL;
}

void call_encode(struct call *call, struct op *op, const struct command *command,
                 const struct submission *submission) {
    if (encode_around_value(call, op, command, submission)) {
        return;
    }
    size_t size = CALL_HEADER_SIZE + command->project.size;
    size *= call->once != NULL ? 3 : 1; /* its own header, its arguments and that of the command */
    for (unsigned i = 0; i < submission->n_args; i++) {
        size += sizeof(uint32_t) + submission->args[i].size;
    }
    /* At once, so that a large value does not make the buffer double. */
    op_reserve_command(op, size);
    encode(call, &op->command, command, submission->args, submission->n_args, 0);
    op_command_is_ready(op);
}
