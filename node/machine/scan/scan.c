/* Reads that walk the keys of a project: SCAN and RANDOMKEY. KEYS is in listings.c. */
#include <inttypes.h>
#include <stdio.h>

#include "base/assert.h"
#include "base/glob.h"
#include "base/limits.h"
#include "base/prng.h"
#include "node/lsm/row/digest.h"
#include "node/lsm/row/key_prefix.h"
#include "node/machine/exec/apply.h"
#include "node/machine/machine_internal.h"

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
    return (struct scan_owner){.project = project->id, .epoch = project->epoch};
}

struct page {
    struct buffer place;    /* the scan resumes at or after this position */
    uint64_t cursor;        /* for the next call; 0 at the end */
    struct result elements; /* array of the keys that match */
    uint32_t count;
};

/* Searches from the page's position for the cursor's key, and moves the position after it, or to
 * the start if there is no such key. After LIMIT_SEARCH_KEYS keys, the next call must continue. */
static enum error_code search_cursor(struct machine *machine, const struct project *project,
                                     uint64_t cursor, struct page *page, struct error *error) {
    struct buffer from = page->place;
    struct key_walk walk;
    struct slice key;
    page->place = (struct buffer){0};
    key_walk_begin(&walk, machine, project, buffer_slice(&from), (struct slice){0});
    uint64_t keys = 0;
    uint64_t bytes = 0;
    enum error_code code;
    bool found;
    while ((code = key_walk_next(&walk, &key, &found, error)) == ERROR_NONE && found) {
        bool is_it = cursor_of(project, key) == cursor;
        bytes += key.size;
        if (is_it || ++keys == LIMIT_SEARCH_KEYS || bytes >= LIMIT_SEARCH_BYTES ||
            key_walk_should_stop(machine)) {
            buffer_append_slice(&page->place, key);
            buffer_put_u8(&page->place, 0); /* no key lies between the two */
            page->cursor = is_it ? 0 : cursor;
            break;
        }
    }
    key_walk_end(&walk);
    buffer_free(&from);
    return code;
}

/* Finds the position at which the scan resumes. Sets page->cursor if the search is unfinished. */
static enum error_code find_place(struct machine *machine, const struct project *project,
                                  uint64_t cursor, struct page *page, struct error *error) {
    bool is_found = false;
    if (cursor == 0 ||
        (scan_cursors_find(&machine->cursors, owner_of(project), cursor, &page->place, &is_found) &&
         is_found)) {
        return ERROR_NONE;
    }
    enum error_code code = search_cursor(machine, project, cursor, page, error);
    if (code == ERROR_NONE && page->cursor != 0) {
        scan_cursors_put(&machine->cursors, owner_of(project), cursor, buffer_slice(&page->place),
                         false);
    }
    return code;
}

/* Ends the page, and caches the shortest position between `last` and `next`. */
static void end_page(struct machine *machine, const struct project *project, struct slice last,
                     struct slice next, struct page *page) {
    page->cursor = cursor_of(project, last);
    struct slice place = slice_make(next.data, key_common(last, next) + 1);
    scan_cursors_put(&machine->cursors, owner_of(project), page->cursor, place, true);
}

static enum error_code fill_page(struct machine *machine, const struct project *project,
                                 uint64_t most_keys, struct slice pattern, struct page *page,
                                 struct error *error) {
    struct buffer last = {0};
    struct key_walk walk;
    struct slice key;
    key_walk_begin(&walk, machine, project, buffer_slice(&page->place), (struct slice){0});
    uint64_t examined = 0;
    uint64_t live = 0;
    uint64_t match_steps = 0;
    uint64_t bytes = 0;
    enum error_code code;
    bool found;
    while ((code = key_walk_next(&walk, &key, &found, error)) == ERROR_NONE && found) {
        if (live == most_keys || examined == LIMIT_SCAN_KEYS || bytes >= LIMIT_SCAN_BYTES ||
            match_steps >= READ_MATCH_STEPS || (examined > 0 && key_walk_should_stop(machine))) {
            end_page(machine, project, buffer_slice(&last), key, page);
            break;
        }
        bool is_live = !expiry_has_passed(machine, walk.expires_at_ms);
        live += is_live;
        examined++;
        bytes += key.size;
        buffer_assign(&last, key);
        if (is_live && glob_match_counted(pattern, key, &match_steps)) {
            result_add_bulk(&page->elements, key);
            page->count++;
        }
    }
    key_walk_end(&walk);
    buffer_free(&last);
    return code;
}

static void answer_page(const struct page *page, struct result *result) {
    char text[24];
    snprintf(text, sizeof text, "%" PRIu64, page->cursor);
    result_begin_array(result, 2);
    result_add_bulk(result, slice_of(text));
    result_add_array(result, page->count);
    buffer_append_slice(&result->data, buffer_slice(&page->elements.data));
}

enum error_code read_scan(struct machine *machine, const struct project *project,
                          const struct command *command, struct result *result,
                          struct error *error) {
    struct reader args = reader_make(command->args);
    uint64_t cursor = apply_next_number(&args);
    uint64_t count = apply_next_number(&args);
    struct slice pattern = command_next_arg(&args);
    uint64_t most = count < 1 ? 1 : count < LIMIT_SCAN_KEYS ? count : LIMIT_SCAN_KEYS;
    struct page page = {0};
    enum error_code code = ERROR_NONE;
    if (project != NULL) {
        code = find_place(machine, project, cursor, &page, error);
    }
    if (project != NULL && code == ERROR_NONE && page.cursor == 0) {
        code = fill_page(machine, project, most, pattern, &page, error);
    }
    if (code == ERROR_NONE) {
        answer_page(&page, result);
    }
    buffer_free(&page.place);
    result_free(&page.elements);
    return code;
}

/* ---- RANDOMKEY ----
 *
 * The nth key cannot be found in constant time. This code instead descends the tree of common
 * prefixes and picks a random branch at each fork. Every key can be chosen, but not with equal
 * probability. */

enum { FORKS_MAX = 64 }; /* at this depth, any key of the branch is accepted */

/* The first key that is not before `from`. */
static enum error_code fetch_first(struct machine *machine, const struct project *project,
                                   struct slice from, struct buffer *out, struct error *error) {
    struct key_walk walk;
    struct slice key;
    bool found = false;
    key_walk_begin(&walk, machine, project, from, (struct slice){0});
    enum error_code code = key_walk_next(&walk, &key, &found, error);
    out->size = 0;
    if (code == ERROR_NONE && found) {
        buffer_append_slice(out, key);
    }
    key_walk_end(&walk);
    return code;
}

/* The last key that starts with `prefix`, when some key does. */
static enum error_code fetch_last(struct machine *machine, const struct project *project,
                                  struct slice prefix, struct buffer *out, struct error *error) {
    struct buffer end = {0};
    key_prefix_end(prefix, &end);
    uint64_t expires_at_ms;
    enum error_code code = key_walk_last(machine, project, (struct slice){0}, buffer_slice(&end),
                                         out, &expires_at_ms, error);
    buffer_free(&end);
    return code;
}

/* Sets *first to the prefix of a random branch between the two keys. Returns false if *first itself
 * is chosen. */
static bool choose_branch(struct buffer *first, struct slice last, struct prng *prng) {
    enum { STOP = 8 }; /* a key that is a prefix of others is chosen 1 in STOP times */
    size_t fork = key_common(buffer_slice(first), last);
    bool is_prefix = first->size == fork;
    ASSERT(fork < last.size && (is_prefix || first->data != NULL));
    if (is_prefix && prng_below(prng, STOP) == 0) {
        return false;
    }
    unsigned low = is_prefix ? 0 : first->data[fork];
    unsigned span = last.data[fork] - low + 1;
    first->size = fork;
    buffer_put_u8(first, (uint8_t)(low + prng_below(prng, span)));
    return true;
}

/* Answers with the first key from `from` on that has not expired, unless that is too far away. */
static enum error_code answer_live_key(struct machine *machine, const struct project *project,
                                       struct slice from, struct result *result,
                                       struct error *error) {
    struct key_walk walk;
    struct slice key;
    enum error_code code = ERROR_NONE;
    bool found = true;
    key_walk_begin(&walk, machine, project, from, (struct slice){0});
    for (unsigned i = 0; i < LIMIT_SCAN_KEYS && code == ERROR_NONE && found; i++) {
        code = key_walk_next(&walk, &key, &found, error);
        if (code == ERROR_NONE && found && !expiry_has_passed(machine, walk.expires_at_ms)) {
            result->kind = RESULT_BULK;
            buffer_append_slice(&result->data, key);
            break;
        }
    }
    key_walk_end(&walk);
    return code;
}

enum error_code read_random_key(struct machine *machine, const struct project *project,
                                const struct command *command, struct result *result,
                                struct error *error) {
    struct reader args = reader_make(command->args);
    struct prng prng;
    prng_seed(&prng, apply_next_number(&args));
    result->kind = RESULT_NIL;
    if (project == NULL || project->keys == 0) {
        return ERROR_NONE;
    }
    struct buffer key = {0};
    struct buffer last = {0};
    size_t prefix_size = 0;
    enum error_code code = fetch_first(machine, project, (struct slice){0}, &key, error);
    for (unsigned i = 0; i < FORKS_MAX && code == ERROR_NONE; i++) {
        code = fetch_last(machine, project, slice_make(key.data, prefix_size), &last, error);
        if (code != ERROR_NONE || slice_equal(buffer_slice(&key), buffer_slice(&last)) ||
            !choose_branch(&key, buffer_slice(&last), &prng)) {
            break;
        }
        prefix_size = key.size;
        struct buffer prefix = key;
        key = (struct buffer){0};
        code = fetch_first(machine, project, buffer_slice(&prefix), &key, error);
        buffer_free(&prefix);
    }
    if (code == ERROR_NONE) {
        code = answer_live_key(machine, project, buffer_slice(&key), result, error);
    }
    if (code == ERROR_NONE && result->kind == RESULT_NIL) {
        code = answer_live_key(machine, project, (struct slice){0}, result, error);
    }
    buffer_free(&key);
    buffer_free(&last);
    return code;
}
