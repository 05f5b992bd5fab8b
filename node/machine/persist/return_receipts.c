/* An export has only keys, so the jobs that receipts hold must return to their queues first. */
#include <stdlib.h>

#include "base/mem.h"
#include "node/machine/codec/receipt.h"
#include "node/machine/persist/instance.h"

struct listed_receipt {
    uint8_t id[RECEIPT_ID_SIZE];
    uint64_t version;
    uint64_t attempt;
    uint32_t n_parts;
};

struct receipt_list {
    struct listed_receipt *items;
    size_t count;
    size_t capacity;
};

static enum error_code add_receipt(struct receipt_list *list, struct lsm_iterator *walk,
                                   struct slice key, uint64_t version, struct error *error) {
    struct buffer value = {0};
    struct receipt receipt = {0};
    enum error_code code = lsm_iterator_value(walk, &value, error);
    if (code == ERROR_NONE && !receipt_decode(buffer_slice(&value), &receipt)) {
        code = error_set(error, ERROR_CORRUPT, "the receipt of a blocking pop is corrupt");
    }
    if (code == ERROR_NONE) {
        ARRAY_GROW(list->items, list->count, list->capacity, 16);
        struct listed_receipt *item = &list->items[list->count++];
        *item = (struct listed_receipt){
            .version = version, .attempt = receipt.attempt, .n_parts = receipt.n_parts};
        memcpy(item->id, receipt_id_of_row(key).data, RECEIPT_ID_SIZE);
    }
    buffer_free(&value);
    return code;
}

static enum error_code list_receipts(struct machine *machine, const struct project *companion,
                                     struct receipt_list *list, struct error *error) {
    const uint8_t prefix = RECEIPT_PREFIX;
    struct lsm_iterator *walk = lsm_iterator_begin(
        machine->keyspace.lsm, internal_key_of(companion, slice_make(&prefix, 1)));
    enum error_code code = ERROR_NONE;
    while (code == ERROR_NONE) {
        struct internal_key key;
        struct row row;
        bool found;
        code = lsm_iterator_next(walk, &found, &key, &row, error);
        if (code != ERROR_NONE || !found || key.project != companion->rows_id) {
            break;
        }
        if (key.key.size == RECEIPT_ROW_HEAD) {
            code = add_receipt(list, walk, key.key, row.version, error);
        }
    }
    lsm_iterator_end(walk);
    return code;
}

static int newest_first(const void *a, const void *b) {
    uint64_t first = ((const struct listed_receipt *)a)->version;
    uint64_t second = ((const struct listed_receipt *)b)->version;
    return (first < second) - (first > second);
}

/* Each entry returns at least one part, and has no effect once the receipt is gone. */
static enum error_code settle(struct machine *machine, const struct project *database,
                              const struct listed_receipt *receipt, struct error *error) {
    const struct machine_state *state = &machine->catalog.state;
    const struct apply_options options = {.rows_limit = UINT64_MAX, .unflushed_limit = UINT64_MAX};
    const struct command command = {.kind = COMMAND_SETTLE_RECEIPTS,
                                    .token = COMMAND_TOKEN_SERVICE,
                                    .project = project_name(database)};
    const struct slice args[] = {slice_make(receipt->id, RECEIPT_ID_SIZE),
                                 SLICE_U64(receipt->attempt), SLICE_U64(DELIVERY_UNKNOWN)};
    struct buffer encoded = {0}, batch = {0};
    command_encode(&encoded, &command, args, 3);
    command_batch_begin(&batch, state->clock_ms, LIMIT_QUOTA_DEFAULT);
    command_batch_set_budget(batch.data, 256 * MIB);
    command_batch_add(&batch, (struct gateway_request_id){0}, buffer_slice(&encoded));
    enum error_code code = ERROR_NONE;
    for (uint32_t i = 0; i <= receipt->n_parts && code == ERROR_NONE; i++) {
        const struct machine_entry entry = {state->applied_index + 1, state->applied_term,
                                            MACHINE_COMMANDS, buffer_slice(&batch)};
        code = executor_apply(&machine->executor, &entry, 1, &options, error);
    }
    buffer_free(&encoded);
    buffer_free(&batch);
    return code;
}

enum error_code machine_return_receipts(struct machine *machine, struct slice project,
                                        struct error *error) {
    ASSERT(machine->only_reads);
    enum error_code code = ERROR_NONE;
    const struct project *database = projects_find(&machine->catalog.projects, project);
    for (; database != NULL && code == ERROR_NONE; database = project_next_live(database)) {
        struct receipt_list list = {0};
        if (database->pages != NULL) {
            code = list_receipts(machine, database->pages, &list, error);
        }
        if (list.count > 0) {
            qsort(list.items, list.count, sizeof list.items[0], newest_first);
        }
        for (size_t i = 0; i < list.count && code == ERROR_NONE; i++) {
            code = settle(machine, database, &list.items[i], error);
        }
        mem_free(list.items);
    }
    return code;
}
