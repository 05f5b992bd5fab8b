/* Reads that walk the keys of a project: SCAN and RANDOMKEY. KEYS is in listings.c. */
#include <inttypes.h>
#include <stdio.h>

#include "base/assert.h"
#include "base/glob.h"
#include "base/limits.h"
#include "base/prng.h"
#include "node/lsm/row/digest.h"
#include "node/lsm/row/key_prefix.h"
#include "node/machine/keyspace/charges.h"
#include "node/machine/keyspace/key_walk.h"
#include "node/machine/scan/listings.h"

/* ---- SCAN ----
 *
 * Keys are returned in sorted order. A cursor is 53 bits of the hash of the last key examined, so
 * it fits in clients that store numbers as doubles. The position after that key is cached. If a
 * failover or restart has lost it, the scan searches for the first key with that hash, which can
 * take several calls. If the key has been deleted, the scan restarts. A key that exists throughout
 * the scan is never missed. */

#define CURSOR_BITS 53
#define CURSOR_SALT UINT64_C(0x5CA4C0DE5CA4C0DE)

static uint64_t cursor_of(const struct project *project, struct slice key) {
    uint64_t cursor = digest_bytes(project->seed ^ CURSOR_SALT, key) >> (64 - CURSOR_BITS);
    return cursor != 0 ? cursor : 1; /* 0 is where scans begin and end */
}

static struct scan_owner owner_of(const struct project *project) {
    return (struct scan_owner){.project = project->rows_id, .epoch = project->epoch};
}

struct page {
    struct buffer position; /* the scan resumes at or after this position */
    uint64_t cursor;        /* for the next call; 0 at the end */
    struct result elements; /* array of the keys that match */
    uint32_t count;
    uint64_t type; /* of the keys to return, or KEY_ANY */
};

/* Searches from the page's position for the cursor's key, and moves the position after it, or to
 * the start if there is no such key. After LIMIT_CURSOR_SEARCH_KEYS keys, the next call must
 * continue. */
static void search_cursor(struct operation *op, uint64_t cursor, struct page *page) {
    struct buffer from = page->position;
    page->position = (struct buffer){0};
    struct key_walk walk = key_walk_begin(op, buffer_slice(&from), (struct slice){0});
    uint64_t keys = 0;
    uint64_t bytes = 0;
    while (key_walk_next(&walk) && charge_scanned_key(op, walk.key)) {
        struct slice key = walk.key;
        bool is_match = cursor_of(op->project, key) == cursor;
        bytes += key.size;
        if (is_match || ++keys == LIMIT_CURSOR_SEARCH_KEYS || bytes >= LIMIT_CURSOR_SEARCH_BYTES ||
            key_walk_should_stop(op)) {
            buffer_append_slice(&page->position, key);
            buffer_put_u8(&page->position, 0); /* no key lies between the two */
            page->cursor = is_match ? 0 : cursor;
            break;
        }
    }
    key_walk_end(&walk);
    buffer_free(&from);
}

/* Finds the position at which the scan resumes. Sets page->cursor if the search is unfinished. */
static void find_position(struct operation *op, uint64_t cursor, struct page *page) {
    bool is_found = false;
    if (cursor == 0 || (scan_cursors_find(&op->context->scans->cursors, owner_of(op->project),
                                          cursor, &page->position, &is_found) &&
                        is_found)) {
        return;
    }
    search_cursor(op, cursor, page);
    if (page->cursor != 0) {
        scan_cursors_put(&op->context->scans->cursors, owner_of(op->project), cursor,
                         buffer_slice(&page->position), false);
    }
}

/* Ends the page, and caches the shortest position between `last` and `next`. */
static void end_page(struct operation *op, struct slice last, struct slice next,
                     struct page *page) {
    page->cursor = cursor_of(op->project, last);
    struct slice position = slice_make(next.data, key_common_prefix_size(last, next) + 1);
    scan_cursors_put(&op->context->scans->cursors, owner_of(op->project), page->cursor, position,
                     true);
}

static void fill_page(struct operation *op, uint64_t max_keys, struct slice pattern,
                      struct page *page) {
    struct buffer last = {0};
    struct key_walk walk = key_walk_begin(op, buffer_slice(&page->position), (struct slice){0});
    uint64_t examined = 0;
    uint64_t live = 0;
    uint64_t match_steps = 0;
    uint64_t bytes = 0;
    while (key_walk_next(&walk) && charge_scanned_key(op, walk.key)) {
        struct slice key = walk.key;
        if (live == max_keys || examined == LIMIT_SCAN_KEYS || bytes >= LIMIT_SCAN_BYTES ||
            match_steps >= READ_MATCH_STEPS || (examined > 0 && key_walk_should_stop(op))) {
            end_page(op, buffer_slice(&last), key, page);
            break;
        }
        bool is_live = !expiry_has_passed(op->context->catalog, walk.expires_at_ms);
        live += is_live;
        examined++;
        bytes += key.size;
        buffer_assign(&last, key);
        if (is_live && (page->type == KEY_ANY || page->type == walk.type) &&
            glob_match_bounded(pattern, key, &match_steps)) {
            result_add_bulk(&page->elements, key);
            page->count++;
        }
    }
    key_walk_end(&walk);
    buffer_free(&last);
    (void)charge_match_steps(op, match_steps);
}

static void reply_page(const struct page *page, struct result *result) {
    char text[24];
    snprintf(text, sizeof text, "%" PRIu64, page->cursor);
    result_begin_array(result, 2);
    result_add_bulk(result, slice_of(text));
    result_add_array(result, page->count);
    buffer_append_slice(&result->data, buffer_slice(&page->elements.data));
}

void read_scan(struct operation *op) {
    uint64_t cursor = next_number(op);
    uint64_t count = next_number(op);
    struct slice pattern = next_arg(op);
    uint64_t limit = count < 1 ? 1 : count < LIMIT_SCAN_KEYS ? count : LIMIT_SCAN_KEYS;
    struct page page = {.type = op->command->kind == COMMAND_SCAN_TYPE ? next_number(op) : KEY_ANY};
    if (op->project != NULL) {
        find_position(op, cursor, &page);
    }
    if (op->project != NULL && page.cursor == 0 && operation_may_continue(op)) {
        fill_page(op, limit, pattern, &page);
    }
    reply_page(&page, op->result);
    buffer_free(&page.position);
    result_free(&page.elements);
}

/* ---- RANDOMKEY ----
 *
 * The nth key cannot be found in constant time. This code instead descends the tree of common
 * prefixes and picks a random branch at each fork. Every key can be chosen, but not with equal
 * probability. */

enum { FORKS_MAX = 64 }; /* at this depth, any key of the branch is accepted */

/* The first key that is not before `from`. */
static void fetch_first(struct operation *op, struct slice from, struct buffer *out) {
    struct key_walk walk = key_walk_begin(op, from, (struct slice){0});
    buffer_assign(out, key_walk_next(&walk) ? walk.key : (struct slice){0});
    key_walk_end(&walk);
}

/* The last key that starts with `prefix`, when some key does. */
static void fetch_last(struct operation *op, struct slice prefix, struct buffer *out) {
    struct buffer end = {0};
    key_prefix_end(prefix, &end);
    (void)key_walk_last(op, (struct slice){0}, buffer_slice(&end), out);
    buffer_free(&end);
}

/* Sets *first to the prefix of a random branch between the two keys. Returns false if *first itself
 * is chosen. */
static bool choose_branch(struct buffer *first, struct slice last, struct prng *prng) {
    enum { STOP_ONE_IN = 8 }; /* a key that is a prefix of others is chosen 1 in STOP times */
    size_t fork = key_common_prefix_size(buffer_slice(first), last);
    bool is_prefix = first->size == fork;
    ASSERT(fork < last.size && (is_prefix || first->data != NULL));
    if (is_prefix && prng_below(prng, STOP_ONE_IN) == 0) {
        return false;
    }
    unsigned low = is_prefix ? 0 : first->data[fork];
    unsigned span = last.data[fork] - low + 1;
    first->size = fork;
    buffer_put_u8(first, (uint8_t)(low + prng_below(prng, span)));
    return true;
}

/* Answers with the first key from `from` on that has not expired, unless that is too far away. */
static void reply_live_key(struct operation *op, struct slice from) {
    struct key_walk walk = key_walk_begin(op, from, (struct slice){0});
    for (unsigned i = 0;
         i < LIMIT_SCAN_KEYS && key_walk_next(&walk) && charge_scanned_key(op, walk.key); i++) {
        if (!expiry_has_passed(op->context->catalog, walk.expires_at_ms)) {
            op->result->kind = RESULT_BULK;
            buffer_append_slice(&op->result->data, walk.key);
            break;
        }
    }
    key_walk_end(&walk);
}

void read_random_key(struct operation *op) {
    struct prng prng;
    prng_seed(&prng, next_number(op));
    op->result->kind = RESULT_NIL;
    if (op->project == NULL || op->project->keys == 0) {
        return;
    }
    struct buffer key = {0};
    struct buffer last = {0};
    size_t prefix_size = 0;
    fetch_first(op, (struct slice){0}, &key);
    for (unsigned i = 0; i < FORKS_MAX && operation_may_continue(op); i++) {
        fetch_last(op, slice_make(key.data, prefix_size), &last);
        if (!operation_may_continue(op) || slice_equal(buffer_slice(&key), buffer_slice(&last)) ||
            !choose_branch(&key, buffer_slice(&last), &prng)) {
            break;
        }
        prefix_size = key.size;
        struct buffer prefix = key;
        key = (struct buffer){0};
        fetch_first(op, buffer_slice(&prefix), &key);
        buffer_free(&prefix);
    }
    reply_live_key(op, buffer_slice(&key));
    if (op->result->kind == RESULT_NIL) {
        reply_live_key(op, (struct slice){0});
    }
    buffer_free(&key);
    buffer_free(&last);
}
