/* Encodes a submitted operation for the shard's leader. */
#include <string.h>

#include "base/assert.h"
#include "base/payload.h"
#include "node/sessions/call.h"
#include "protocol/resp.h"

static void encode_in_once(struct buffer *out, const struct once_prefix *prefix,
                           const struct command *command, const struct slice *args, unsigned n_args,
                           size_t to_follow) {
    const struct slice outer_args[] = {slice_make(prefix->id, sizeof prefix->id),
                                       SLICE_U64(prefix->sequence),
                                       prefix->order.size > 0 ? prefix->order
                                                              : SLICE_U64(prefix->low),
                                       {0}};
    struct command outer = *command;
    outer.kind = COMMAND_ONCE;
    outer.flags = 0;
    outer.expiry_mode = COMMAND_EXPIRY_NONE;
    outer.expiry_ms = 0;
    command_encode(out, &outer, outer_args, 4);
    /* The nested operation may be large, so it is encoded in place. */
    size_t start = out->size;
    command_encode(out, command, args, n_args);
    bytes_put_u32(out->data + start - sizeof(uint32_t), (uint32_t)(out->size - start + to_follow));
}

/* `to_follow` bytes of the last argument are added by the caller. */
static void encode(const struct call *call, struct buffer *out, const struct command *command,
                   const struct slice *args, unsigned n_args, size_t to_follow) {
    if (call->once != NULL) {
        encode_in_once(out, call->once, command, args, n_args, to_follow);
    } else {
        command_encode(out, command, args, n_args);
    }
}

/* Prepends the rest of the operation to a large final value in the input buffer. On a busy
 * machine, copying 16 MiB can take longer than an election timeout. Returns false if there is
 * no such value or no space before it. */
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
    op->holder = resp_parser_take_payload(call->session->input.parser, value, head.size);
    if (op->holder != NULL) {
        bool fits = payload_extend_front(op->holder, head.size);
        ASSERT(fits);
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
    if (call->once != NULL) { /* ONCE adds its own header and arguments. */
        size = 3 * size + call->once->order.size;
    }
    for (unsigned i = 0; i < submission->n_args; i++) {
        size += sizeof(uint32_t) + submission->args[i].size;
    }
    /* Reserving the exact size prevents a large value from doubling the buffer. */
    if (op->is_write && size >= PAYLOAD_LARGE) {
        buffer_free(&op->command);
        op->holder = payload_new(size);
        op->command = (struct buffer){.data = op->holder->data, .capacity = size};
    } else {
        buffer_reserve(&op->command, size);
    }
    encode(call, &op->command, command, submission->args, submission->n_args, 0);
    if (op->holder != NULL) {
        ASSERT(op->command.data == op->holder->data);
        op->holder->size = op->command.size;
    }
}
