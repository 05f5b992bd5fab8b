#include "node/machine/persist/page_check.h"

#include "node/lsm/row/digest.h"
#include "node/machine/codec/receipt.h"
#include "node/machine/keyspace/pages.h"

static void add(struct page_sum *sum, uint64_t id, const struct page_ref *ref) {
    const uint64_t fields[] = {id, ref->number, ref->count, ref->bytes, ref->tree, ref->height};
    sum->count++;
    sum->hash += digest_bytes(0, slice_make(fields, sizeof fields));
}

/* Frees the list. */
static void add_references(struct page_check *check, uint64_t id, struct buffer *list) {
    for (struct page_ref ref; page_list_pop(list, &ref);) {
        add(&check->references, id, &ref);
    }
    buffer_free(list);
}

/* A number above the counter would later be given out a second time. */
static bool is_allocated(const struct project *companion, uint64_t number) {
    return companion != NULL && number <= companion->last_collection_id;
}

bool page_check_add_head(struct page_check *check, const struct project *database,
                         struct slice value) {
    struct head head;
    struct buffer list = {0};
    bool is_valid = head_decode_prefix(value, &head) && page_list_of_head(&list, head.forest);
    add_references(check, head.id, &list);
    return is_valid && (head.id == 0 || is_allocated(database->pages, head.id));
}

static bool add_garbage(struct page_check *check, struct slice value) {
    uint64_t id;
    struct slice subtrees;
    struct buffer list = {0};
    if (!garbage_decode(value, &id, &subtrees)) {
        return false;
    }
    buffer_assign(&list, subtrees);
    add_references(check, id, &list);
    return true;
}

static bool add_page(struct page_check *check, uint64_t id, uint64_t number, struct slice page) {
    struct page_ref ref = {.number = number};
    struct buffer list = {0};
    bool is_valid = page_describe(page, &ref) && page_list_expand(&list, &ref, page);
    add(&check->pages, id, &ref);
    add_references(check, id, &list);
    return is_valid;
}

static bool add_receipt(struct page_check *check, struct slice id, struct slice value) {
    uint8_t bytes[RECEIPT_ROW_PART];
    struct receipt receipt;
    if (!receipt_decode(value, &receipt)) {
        return false;
    }
    check->receipts +=
        receipt.charge * digest_bytes(0, receipt_row_key(RECEIPT_ROW_TOTAL, id, 0, bytes));
    check->receipts += receipt_allowance_charge(&receipt) *
                       digest_bytes(0, receipt_row_key(RECEIPT_ROW_DATABASE, id, 0, bytes));
    for (uint32_t i = 0; i < receipt.n_parts; i++) {
        check->receipts += digest_bytes(0, receipt_row_key(RECEIPT_ROW_PART, id, i, bytes));
    }
    return true;
}

static bool add_receipt_row(struct page_check *check, struct slice key, const struct row *row,
                            struct slice value) {
    if (key.size == RECEIPT_ROW_HEAD) {
        return row->expires_at_ms != 0 && add_receipt(check, receipt_id_of_row(key), value);
    }
    bool is_total = (key.size == RECEIPT_ROW_TOTAL || key.size == RECEIPT_ROW_DATABASE) &&
                    value.size == sizeof(uint64_t);
    check->receipts -= (is_total ? bytes_get_u64(value.data) : 1) * digest_bytes(0, key);
    return row->expires_at_ms == 0 && (is_total || key.size == RECEIPT_ROW_PART);
}

bool page_check_add_companion_row(struct page_check *check, const struct project *companion,
                                  struct slice key, const struct row *row, struct slice value) {
    uint64_t id, number;
    if (receipt_owns_row(key)) {
        return add_receipt_row(check, key, row, value);
    }
    /* Garbage without an expiry would never be freed. */
    if (!page_key_decode(key, &id, &number) || (id == GARBAGE_ID) != (row->expires_at_ms != 0)) {
        return false;
    }
    return id == GARBAGE_ID ? is_allocated(companion, number) && add_garbage(check, value)
                            : is_allocated(companion, id) && add_page(check, id, number, value);
}

const char *page_check_problem(const struct page_check *check) {
    if (check->receipts != 0) {
        return "the receipts of blocking pops do not match their parts or totals";
    }
    if (check->pages.count < check->references.count) {
        return "a page of a collection is missing";
    }
    if (check->pages.count > check->references.count) {
        return "a page belongs to no collection, or its parent is missing";
    }
    return check->pages.hash != check->references.hash
               ? "a page of a collection does not match the totals in its parent"
               : NULL;
}
