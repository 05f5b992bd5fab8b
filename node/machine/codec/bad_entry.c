#include "node/machine/codec/bad_entry.h"

#include <string.h>

static bool is_listed(const struct discard_list *list, struct discard discard) {
    for (unsigned i = 0; list != NULL && i < list->n; i++) {
        const struct discard *item = &list->items[i];
        if (item->index == discard.index && item->shard == discard.shard &&
            item->operation == discard.operation) {
            return true;
        }
    }
    return false;
}

bool discard_list_add(struct discard_list *list, struct discard discard) {
    if (list->n < DISCARDS_MAX && !is_listed(list, discard)) {
        list->items[list->n++] = discard;
    }
    return is_listed(list, discard);
}

const char *bad_entry_cause_name(enum bad_entry_cause cause) {
    static const char *const names[] = {
        [BAD_ENTRY_NONE] = "none", [BAD_ENTRY_INVALID] = "invalid", [BAD_ENTRY_FATAL] = "fatal"};
    return names[cause];
}

/* Consumes the next operation. */
static bool next_is_valid(struct command_batch *batch) {
    struct gateway_request_id request_id;
    struct command command;
    return command_batch_next(batch, &request_id, &command, NULL) == ERROR_NONE &&
           command_is_write(command.kind);
}

bool bad_entry_find_invalid(struct slice batch, uint32_t *operation) {
    struct command_batch decoded;
    *operation = 0;
    if (command_batch_decode(batch, &decoded, NULL) != ERROR_NONE) {
        return true;
    }
    for (uint32_t i = 1; i <= decoded.count; i++) {
        if (!next_is_valid(&decoded)) {
            *operation = i;
            return true;
        }
    }
    return false;
}

struct bad_entry_project bad_entry_project(struct slice batch, uint32_t operation) {
    struct bad_entry_project project = {""};
    struct command_batch decoded;
    struct slice name = {0};
    if (command_batch_decode(batch, &decoded, NULL) == ERROR_NONE && operation <= decoded.count) {
        for (uint32_t i = 0; i < operation; i++) {
            name = command_project(command_batch_next_bytes(&decoded));
        }
    }
    /* The name of an invalid operation can contain anything, and ends up on terminals. */
    for (size_t i = 0; i < name.size && i < LIMIT_PROJECT_NAME; i++) {
        project.name[i] = name.data[i] < ' ' ? '?' : (char)name.data[i];
    }
    return project;
}

/* A placeholder keeps the numbers of the later operations. No gateway has its request ID. */
static void put_no_op(struct buffer *out) {
    struct buffer command = {0};
    struct buffer batch = {0};
    command_encode(&command, &(struct command){.kind = COMMAND_FENCE}, NULL, 0);
    command_batch_begin(&batch, 0, 0);
    command_batch_add(&batch, (struct gateway_request_id){0}, buffer_slice(&command));
    buffer_append(out, batch.data + COMMAND_BATCH_HEADER_SIZE,
                  batch.size - COMMAND_BATCH_HEADER_SIZE);
    buffer_free(&command);
    buffer_free(&batch);
}

struct payload *bad_entry_discard(unsigned shard, uint64_t index, struct slice batch,
                                  const struct discard_list *list,
                                  bad_entry_discard_fn on_discard) {
    struct command_batch decoded;
    struct buffer out = {0};
    size_t copied = 0;
    if (command_batch_decode(batch, &decoded, NULL) != ERROR_NONE) {
        return NULL;
    }
    size_t end = command_batch_size_without_wall(batch);
    for (uint32_t i = 1; i <= decoded.count; i++) {
        size_t start = end - decoded.rest.rest.size;
        bool is_valid = next_is_valid(&decoded);
        if (is_valid && !is_listed(list, (struct discard){index, shard, i})) {
            continue;
        }
        buffer_append(&out, batch.data + copied, start - copied);
        put_no_op(&out);
        copied = end - decoded.rest.rest.size;
        on_discard(shard,
                   (struct bad_entry){index, i, is_valid ? BAD_ENTRY_FATAL : BAD_ENTRY_INVALID},
                   bad_entry_project(batch, i).name);
    }
    if (copied == 0) {
        return NULL;
    }
    buffer_append(&out, batch.data + copied, batch.size - copied);
    struct payload *payload = payload_copy(buffer_slice(&out));
    buffer_free(&out);
    return payload;
}
