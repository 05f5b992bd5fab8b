#include "node/machine/keyspace/companion.h"

#include "node/lsm/memtable/memtable.h"

/* The cost of decoding or encoding a page, in the model of rows.h. */
enum { REPLAY_PAGE_US = 4 };

bool companion_check(struct operation_context *context, const struct project *project,
                     bool is_valid) {
    if (!is_valid && context->code == ERROR_NONE) {
        context->code = collection_corruption_error(project, context->error);
    }
    return context->code == ERROR_NONE;
}

struct key companion_find_row(struct operation_context *context, const struct project *companion,
                              struct slice name, struct buffer *value) {
    struct key key = {.name = name};
    keyspace_count_work(context->keyspace, REPLAY_PAGE_US, 0);
    if (context->code == ERROR_NONE && companion != NULL) {
        context->code = row_find_any(context->keyspace, companion, &key, value, context->error);
    }
    return key;
}

static void remove_row(struct operation_context *context, struct project *companion,
                       struct slice name, struct buffer *value) {
    const struct key old = companion_find_row(context, companion, name, value);
    if (companion_check(context, companion, old.exists)) {
        row_remove(context->keyspace, companion, &old, 0);
    }
}

/* ---- the page store ---- */

static enum page_lookup get_page(void *data, uint64_t number, struct buffer *copy,
                                 struct slice *page) {
    const struct page_set *set = data;
    struct operation_context *context = set->context;
    struct keyspace *keyspace = context->keyspace;
    uint8_t bytes[PAGE_KEY_SIZE];
    bool exists = false;
    if (set->id == 0) {
        return PAGE_MISSING;
    }
    const struct project *companion =
        keyspace->is_mirror ? keyspace_companion(keyspace, set->database) : set->database->pages;
    keyspace_count_work(keyspace, REPLAY_PAGE_US, 0);
    operation_reserve_memory(context, 0);
    if (context->code == ERROR_NONE && companion != NULL) {
        context->code = row_view_page(keyspace, companion, page_key(set->id, number, bytes), copy,
                                      page, &exists, context->error);
    }
    return context->code != ERROR_NONE ? PAGE_UNREADABLE : exists ? PAGE_FOUND : PAGE_MISSING;
}

static void put_page(void *data, uint64_t number, bool is_new, struct slice page) {
    struct page_set *set = data;
    struct operation_context *context = set->context;
    struct project *companion = keyspace_companion(context->keyspace, set->database);
    uint8_t bytes[PAGE_KEY_SIZE];
    if (set->id == 0) {
        set->id = keyspace_next_id(context->keyspace, set->database);
    }
    if (context->code != ERROR_NONE) {
        return;
    }
    const struct key key = {
        .name = page_key(set->id, number, bytes), .size = page.size, .version = context->index};
    operation_reserve_memory(context, 0);
    if (is_new) {
        row_put(context->keyspace, companion, &(struct key){.name = key.name}, &key, page, 0);
        context->keyspace->expiry.n_new_pages++;
    } else {
        keyspace_count_work(context->keyspace, REPLAY_PAGE_US, 0);
        context->code = row_replace_page(context->keyspace, companion, &key, page, context->error);
    }
}

static void remove_page(void *data, uint64_t number) {
    const struct page_set *set = data;
    uint8_t bytes[PAGE_KEY_SIZE];
    remove_row(set->context, keyspace_companion(set->context->keyspace, set->database),
               page_key(set->id, number, bytes), NULL);
}

static void note_progress(void *data, uint64_t units) {
    const struct page_set *set = data;
    keyspace_note_progress(set->context->keyspace, units);
    operation_reserve_memory(set->context, 0);
}

const struct page_store companion_store = {
    .get = get_page, .put = put_page, .remove = remove_page, .on_progress = note_progress};

/* ---- whole subtrees ---- */

void companion_copy(struct page_set *from, struct slice forest, struct page_set *to) {
    struct buffer list = {0}, page = {0};
    struct page_ref ref;
    bool is_valid = page_list_of_head(&list, forest);
    while (companion_check(from->context, from->database, is_valid) && page_list_pop(&list, &ref)) {
        page.size = 0;
        struct slice stored = {0};
        is_valid = get_page(from, ref.number, &page, &stored) == PAGE_FOUND &&
                   (ref.height == 0 || page_list_expand(&list, &ref, stored));
        if (is_valid) {
            if (page.size == 0) {
                buffer_assign(&page, stored); /* A write ends the validity of a view. */
            }
            put_page(to, ref.number, true, buffer_slice(&page));
        }
    }
    buffer_free(&list);
    buffer_free(&page);
}

/* One step of freeing pages. */
struct freeing {
    struct operation_context *context;
    struct project *companion;
    uint64_t n_pages; /* that may still be freed */
};

/* Reads the rows of the next pages in parallel, up to the first page that will add children to the
 * list. Returns their number. */
static unsigned read_ahead(const struct freeing *step, uint64_t id, struct buffer list) {
    uint8_t names[MEMTABLE_PREFETCH_MAX][PAGE_KEY_SIZE];
    struct internal_key keys[MEMTABLE_PREFETCH_MAX] = {0};
    uint64_t seeds[MEMTABLE_PREFETCH_MAX] = {0};
    struct page_ref ref = {0};
    unsigned n = 0;
    for (; n < MEMTABLE_PREFETCH_MAX && n < step->n_pages && ref.height == 0 &&
           page_list_pop(&list, &ref);
         n++) {
        keys[n] = internal_key_of(step->companion, page_key(id, ref.number, names[n]));
        seeds[n] = step->companion->seed;
    }
    lsm_prefetch(step->context->keyspace->lsm, keys, seeds, n, true);
    return n;
}

/* The value of a leaf is not needed, which matters if it is in a blob file. */
static void free_subtrees(struct freeing *step, uint64_t id, struct buffer *list) {
    struct buffer page = {0};
    struct page_ref ref;
    for (unsigned n_ahead = 0; step->n_pages > 0 && step->context->code == ERROR_NONE;
         step->n_pages--, n_ahead--) {
        n_ahead = n_ahead > 0 ? n_ahead : read_ahead(step, id, *list);
        if (!page_list_pop(list, &ref)) {
            break;
        }
        uint8_t bytes[PAGE_KEY_SIZE];
        page.size = 0;
        remove_row(step->context, step->companion, page_key(id, ref.number, bytes),
                   ref.height > 0 ? &page : NULL);
        (void)companion_check(step->context, step->companion,
                              ref.height == 0 || page_list_expand(list, &ref, buffer_slice(&page)));
    }
    buffer_free(&page);
}

static void renew_garbage(const struct freeing *step, const struct key *old, struct slice value) {
    struct keyspace *keyspace = step->context->keyspace;
    struct machine_state *state = &keyspace->catalog->state;
    state->garbage_ms = state->clock_ms + 1;
    const struct key key = {
        .size = value.size, .expires_at_ms = state->garbage_ms, .version = step->context->index};
    row_put(keyspace, step->companion, old, &key, value, 0);
    keyspace->expiry.n_written--; /* A step must not make the next one larger. */
}

/* Ignores a row that is missing or is not due at `until_ms`. */
static void free_garbage(struct freeing *step, struct slice name, uint64_t until_ms) {
    struct buffer value = {0}, list = {0};
    struct slice subtrees;
    uint64_t id;
    const struct key old = companion_find_row(step->context, step->companion, name, &value);
    if (expiry_is_due(old.expires_at_ms, until_ms) &&
        companion_check(step->context, step->companion,
                        garbage_decode(buffer_slice(&value), &id, &subtrees))) {
        buffer_assign(&list, subtrees);
        free_subtrees(step, id, &list);
        value.size -= subtrees.size;
        buffer_append_slice(&value, buffer_slice(&list));
        if (list.size > 0) {
            renew_garbage(step, &old, buffer_slice(&value));
        } else {
            row_remove(step->context->keyspace, step->companion, &old, 0);
        }
    }
    buffer_free(&value);
    buffer_free(&list);
}

/* The leader may list a row twice, or one that has been removed since. */
void apply_free_pages(struct operation *op) {
    operation_follow_staged_rows(op, apply_free_pages);
    uint64_t n_pages = next_number(op);
    while (op->project != NULL && op->project->holds_pages && op->args.rest.size > 0) {
        struct freeing step = {op->context, op->project, n_pages};
        free_garbage(&step, next_arg(op), op->context->catalog->state.clock_ms);
    }
}

void companion_reclaim_for_copy(struct operation_context *context, const struct project *database,
                                uint64_t size) {
    enum { SMALL_BYTES = 16 << 10, BYTES_PER_PAGE = 128, PAGES_PER_PROBE = 8 };
    if (size <= SMALL_BYTES || database->pages == NULL || context->keyspace->is_mirror) {
        return;
    }
    struct freeing step = {context, database->pages, size / BYTES_PER_PAGE};
    for (uint64_t number = step.companion->last_collection_id;
         number > 0 && step.n_pages > PAGES_PER_PROBE; number--) {
        uint8_t bytes[PAGE_KEY_SIZE];
        step.n_pages -= PAGES_PER_PROBE;
        free_garbage(&step, page_key(GARBAGE_ID, number, bytes), UINT64_MAX);
    }
}
