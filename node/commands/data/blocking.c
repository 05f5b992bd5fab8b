/* The blocking pops and moves of lists and sorted sets. */
#include "base/number.h"
#include "node/commands/data/pops.h"
#include "node/commands/handlers.h"

/* A pop can return more than one write may contain, so it is put back in parts. */
enum { PUT_BACK_ELEMENTS = 256, PUT_BACK_BYTES = 256 * 1024 };

struct popped {
    struct slice member;
    struct slice score; /* only for sorted sets */
};

/* Returns the next string or score of a reply, regardless of how it is nested. */
static struct slice next_scalar(struct reader *reply) {
    uint8_t tag = reader_u8(reply);
    for (; tag == RESULT_TAG_ARRAY; tag = reader_u8(reply)) {
        (void)reader_u32(reply);
    }
    return tag == RESULT_TAG_DOUBLE ? reader_take(reply, sizeof(uint64_t)) : reader_bytes(reply);
}

/* Encodes the last elements in reverse, which restores their order. Returns how many remain. */
static uint32_t encode_part(struct buffer *out, const struct command *undo, struct slice key,
                            const struct popped *elements, uint32_t count) {
    struct slice args[1 + 2 * PUT_BACK_ELEMENTS] = {key};
    uint32_t n_args = 1;
    size_t bytes = 0;
    for (unsigned n = 0; count > 0 && n < PUT_BACK_ELEMENTS && bytes < PUT_BACK_BYTES; n++) {
        const struct popped *element = &elements[--count];
        if (undo->kind == COMMAND_ZSET_PUT_BACK) {
            args[n_args++] = element->score;
        }
        args[n_args++] = element->member;
        bytes += element->member.size;
    }
    struct buffer encoded = {0};
    command_encode(&encoded, undo, args, n_args);
    buffer_put_bytes(out, buffer_slice(&encoded));
    buffer_free(&encoded);
    return count;
}

static void encode_put_back(struct buffer *out, struct command undo, const struct command *pop,
                            const struct result *result) {
    bool is_zset = pop->kind == COMMAND_ZMPOP;
    struct reader reply = reader_make(buffer_slice(&result->data));
    (void)reader_u32(&reply);
    struct slice key = next_scalar(&reply);
    bool has_count = (pop->flags & POP_FLAT) == 0 && reader_u8(&reply) == RESULT_TAG_ARRAY;
    uint32_t count = has_count ? reader_u32(&reply) : 1;
    struct popped *elements = mem_zalloc(count, sizeof *elements);
    for (uint32_t i = 0; i < count; i++) {
        elements[i].member = next_scalar(&reply);
        elements[i].score = is_zset ? next_scalar(&reply) : (struct slice){0};
    }
    /* A member that has been added again keeps its newer score. */
    undo.kind = is_zset ? COMMAND_ZSET_PUT_BACK : COMMAND_LIST_PUT_BACK;
    undo.flags = is_zset ? COMMAND_FLAG_NX : (pop->flags & POP_LAST) != 0 ? PUSH_LAST : 0;
    while (count > 0 && reader_done(&reply)) {
        count = encode_part(out, &undo, key, elements, count);
    }
    mem_free(elements);
}

static bool parse_timeout(struct call *call, struct slice text, uint64_t *timeout_ms) {
    double seconds;
    if (!number_parse_double(text, &seconds)) {
        return REJECT(call, "timeout is not a float or out of range");
    }
    if (seconds < 0 || seconds * 1000 >= (double)INT64_MAX) {
        return REJECT(call, "timeout is %s", seconds < 0 ? "negative" : "out of range");
    }
    /* Rounding up prevents a tiny timeout from becoming an endless one. */
    *timeout_ms = (uint64_t)(seconds * 1000);
    *timeout_ms += (double)*timeout_ms < seconds * 1000;
    return true;
}

static void submit_pop(struct call *call, const struct pop *pop, struct slice timeout) {
    struct blocking blocking = {.n_keys = pop->n_keys,
                                .keys = {1, 1},
                                .probe = pop->command.kind == COMMAND_ZMPOP ? COMMAND_ZCARD
                                                                            : COMMAND_LLEN,
                                .encode_undo = encode_put_back};
    if (parse_timeout(call, timeout, &blocking.timeout_ms)) {
        struct slice *args = args_prepend(SLICE_U64(pop->count), pop->keys, pop->n_keys);
        call_submit_blocking(call, &pop->command, args, 1 + pop->n_keys, &blocking);
        mem_free(args);
    }
}

void verb_blocking_pop(struct call *call) {
    const struct pop pop = {call_operation(call, POP_FLAT), 1, call->argv + 1, call->argc - 2};
    if (args_keys(call, 1, call->argc - 1)) {
        submit_pop(call, &pop, call->argv[call->argc - 1]);
    }
}

void verb_blocking_pop_many(struct call *call) {
    struct pop pop;
    if (pops_parse_many(call, 2, call->verb->operation, &pop)) {
        submit_pop(call, &pop, call->argv[1]);
    }
}

/* A move needs no undo, because the element stays in the destination. */
static void submit_move(struct call *call, const struct command *command) {
    struct blocking blocking = {.n_keys = 1, .probe = COMMAND_LLEN};
    if (parse_timeout(call, call->argv[call->argc - 1], &blocking.timeout_ms)) {
        call_submit_blocking(call, command, call->argv + 1, 2, &blocking);
    }
}

void verb_blmove(struct call *call) {
    struct command command;
    if (pops_parse_move(call, &command)) {
        submit_move(call, &command);
    }
}

void verb_brpoplpush(struct call *call) {
    if (args_keys(call, 1, 3)) {
        submit_move(call, &(struct command){.kind = COMMAND_LMOVE, .flags = POP_LAST});
    }
}
