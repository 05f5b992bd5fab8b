#include "node/machine/keyspace/receipt_rows.h"

#include "node/machine/keyspace/companion.h"

/* Charges are rounded up, so that a busy worker's pops rarely change the total. */
enum { CHARGE_UNIT = 512 };

static struct key find_row(const struct receipt_rows *rows, struct slice name,
                           struct buffer *value) {
    return companion_find_row(rows->context, rows->database->pages, name, value);
}

static void put_row(const struct receipt_rows *rows, const struct key *old, struct slice value,
                    uint64_t expires_at_ms) {
    struct operation_context *context = rows->context;
    const struct key key = {
        .size = value.size, .expires_at_ms = expires_at_ms, .version = context->index};
    if (context->code == ERROR_NONE) {
        row_put(context->keyspace, keyspace_companion(context->keyspace, rows->database), old, &key,
                value, 0);
    }
}

static void remove_row(const struct receipt_rows *rows, const struct key *old) {
    if (companion_check(rows->context, rows->database, old->exists)) {
        row_remove(rows->context->keyspace, rows->database->pages, old, 0);
    }
}

void receipt_rows_open(struct receipt_rows *rows, const struct operation *op, struct slice id) {
    *rows = (struct receipt_rows){.context = op->context, .database = op->project, .id = id};
    rows->head = find_row(rows, receipt_row_key(RECEIPT_ROW_HEAD, id, 0, rows->name), &rows->value);
    if (rows->head.exists &&
        !companion_check(rows->context, rows->database,
                         receipt_decode(buffer_slice(&rows->value), &rows->receipt))) {
        rows->receipt = (struct receipt){0};
    }
    rows->stored_charge = rows->receipt.charge;
    rows->stored_allowance_charge = receipt_allowance_charge(&rows->receipt);
}

void receipt_rows_close(struct receipt_rows *rows) {
    buffer_free(&rows->value);
}

/* ---- totals ---- */

static const uint8_t database_total[RECEIPT_ROW_DATABASE] = {RECEIPT_PREFIX};

/* Looks up row->name, and returns its total without `own`. */
static uint64_t find_total(struct operation_context *context, const struct project *database,
                           struct key *row, uint32_t own) {
    struct buffer value = {0};
    *row = companion_find_row(context, database->pages, row->name, &value);
    uint64_t total = value.size == sizeof total ? bytes_get_u64(value.data) : 0;
    buffer_free(&value);
    return companion_check(context, database, total >= own) ? total - own : 0;
}

uint64_t receipt_rows_other_charges(const struct receipt_rows *rows) {
    struct key row = {.name = slice_make(rows->name, RECEIPT_ROW_TOTAL)};
    return find_total(rows->context, rows->database, &row, rows->stored_charge);
}

uint64_t receipt_rows_project_charges(struct operation_context *context,
                                      const struct project *owner) {
    uint64_t total = 0;
    for (const struct project *each = owner; each != NULL; each = project_next_live(each)) {
        struct key row = {.name = slice_make(database_total, sizeof database_total)};
        total += find_total(context, each, &row, 0);
    }
    return total;
}

bool receipt_rows_charges_are_cached(const struct keyspace *keyspace, const struct project *owner) {
    struct slice name = slice_make(database_total, sizeof database_total);
    struct memtable_row *cached;
    for (const struct project *each = owner; each != NULL; each = project_next_live(each)) {
        if (each->pages != NULL &&
            !lsm_try_get(keyspace->lsm, internal_key_of(each->pages, name), &cached)) {
            return false;
        }
    }
    return true;
}

static void change_total(const struct receipt_rows *rows, enum receipt_row kind, uint32_t before,
                         uint32_t after) {
    if (after == before) {
        return;
    }
    struct key row = {.name = slice_make(rows->name, kind)};
    uint64_t total = find_total(rows->context, rows->database, &row, before) + after;
    if (total > 0) {
        put_row(rows, &row, SLICE_U64(total), 0);
    } else {
        remove_row(rows, &row);
    }
}

static void set_charge(const struct receipt_rows *rows, const struct receipt *receipt) {
    change_total(rows, RECEIPT_ROW_TOTAL, rows->stored_charge, receipt->charge);
    change_total(rows, RECEIPT_ROW_DATABASE, rows->stored_allowance_charge,
                 receipt_allowance_charge(receipt));
}

/* ---- parts ---- */

void receipt_rows_take_part(struct receipt_rows *rows, struct buffer *elements) {
    uint8_t bytes[RECEIPT_ROW_PART];
    struct slice name = receipt_row_key(RECEIPT_ROW_PART, rows->id, --rows->receipt.n_parts, bytes);
    const struct key part = find_row(rows, name, elements);
    remove_row(rows, &part);
}

static void remove_parts(struct receipt_rows *rows) {
    while (rows->receipt.n_parts > 0) {
        receipt_rows_take_part(rows, NULL);
    }
}

static void move_elements_to_parts(struct receipt_rows *rows) {
    struct receipt *receipt = &rows->receipt;
    struct reader reader = reader_make(receipt->elements);
    struct popped_element element;
    while (popped_next(&reader, (receipt->flags & RECEIPT_OF_ZSET) != 0, &element)) {
        size_t size = receipt->elements.size - reader.rest.size;
        if (size >= RECEIPT_PART_BYTES || reader.rest.size == 0) {
            uint8_t bytes[RECEIPT_ROW_PART];
            const struct key part = {
                .name = receipt_row_key(RECEIPT_ROW_PART, rows->id, receipt->n_parts++, bytes)};
            put_row(rows, &part, slice_make(receipt->elements.data, size), 0);
            receipt->elements = reader.rest;
        }
    }
}

/* ---- whole receipts ---- */

void receipt_rows_update(struct receipt_rows *rows, uint64_t expires_at_ms) {
    struct buffer value = {0};
    receipt_encode(&value, &rows->receipt);
    put_row(rows, &rows->head, buffer_slice(&value), expires_at_ms);
    buffer_free(&value);
    set_charge(rows, &rows->receipt);
}

void receipt_rows_replace(struct receipt_rows *rows, struct receipt receipt,
                          uint64_t expires_at_ms) {
    remove_parts(rows);
    rows->receipt = receipt;
    if (rows->context->catalog->state.level >= MACHINE_LEVEL_7) {
        rows->receipt.flags |= RECEIPT_IN_ALLOWANCE;
    }
    rows->receipt.charge =
        (uint32_t)((receipt.key.size + receipt.elements.size) / CHARGE_UNIT + 1) * CHARGE_UNIT;
    if (receipt.elements.size > RECEIPT_PART_BYTES) {
        move_elements_to_parts(rows);
    }
    receipt_rows_update(rows, expires_at_ms);
}

void receipt_rows_remove(struct receipt_rows *rows) {
    if (rows->head.exists) {
        remove_parts(rows);
        remove_row(rows, &rows->head);
        set_charge(rows, &(struct receipt){0});
    }
}

bool receipt_rows_are_cached(const struct keyspace *keyspace, const struct project *database,
                             struct slice id) {
    uint8_t bytes[RECEIPT_ROW_PART];
    struct slice head = receipt_row_key(RECEIPT_ROW_HEAD, id, 0, bytes);
    struct slice total = slice_make(bytes, RECEIPT_ROW_TOTAL);
    struct memtable_row *cached;
    struct receipt receipt;
    return database->pages != NULL && receipt_rows_charges_are_cached(keyspace, database->owner) &&
           lsm_try_get(keyspace->lsm, internal_key_of(database->pages, total), &cached) &&
           lsm_try_get(keyspace->lsm, internal_key_of(database->pages, head), &cached) &&
           (!cached->row.exists ||
            (receipt_decode(memtable_row_value(cached), &receipt) && receipt.n_parts == 0));
}
