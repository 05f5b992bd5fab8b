#include "node/machine/keyspace/collection.h"

#include <stdlib.h>

#include "node/machine/keyspace/batch.h"
#include "node/machine/keyspace/charges.h"
#include "node/machine/keyspace/key_walk.h"

/* ---- opening ---- */

static struct write_batch *ensure_batch(struct operation *op) {
    if (op->batch == NULL) {
        keyspace_begin(op, BATCH_EXPIRES_AT_ONCE);
        op->batch->is_implicit = true;
    }
    return op->batch;
}

/* Takes ownership of `value`. */
static struct collection *open_head(struct operation *op, struct staged_key *staged,
                                    struct buffer value) {
    enum { OPEN_COLLECTION_BYTES = 2048 };
    struct budget *budget = &op->context->keyspace->budget;
    budget_charge_temporary(budget, OPEN_COLLECTION_BYTES + 2 * value.size);
    struct collection *collection = mem_alloc(sizeof *collection);
    struct head head;
    (void)head_decode_prefix(buffer_slice(&value), &head);
    *collection = (struct collection){
        .next = op->batch->collections,
        .staged = staged,
        .value = value,
        .pages = {.context = op->context, .database = op->project, .id = head.id}};
    collection->forest =
        forest_open(head.forest, &companion_store, &collection->pages, &budget->total);
    if (keyspace_charges(op)->discounts_interior_pages) {
        forest_discount_interior_pages(collection->forest);
    }
    /* IDs are unique only within a project. */
    forest_use_cache(collection->forest, &op->context->keyspace->page_cache,
                     head.id != 0 && op->project != NULL ? (op->project->id << 16) + head.id : 0);
    op->batch->collections = collection;
    return collection;
}

static struct collection *mark_used(struct write_batch *batch, struct collection *collection,
                                    enum key_type type) {
    collection->type = (uint8_t)type;
    if (!collection->is_used) {
        collection->is_used = true;
        collection->next_used = batch->used;
        batch->used = collection;
    }
    return collection;
}

struct collection *collection_open(struct operation *op, struct slice name, enum key_type type) {
    struct write_batch *batch = ensure_batch(op);
    const struct budget *budget = &op->context->keyspace->budget;
    if (budget_is_spent(budget)) {
        op->failure = budget_refusal(budget);
        OP_REFUSE(op, op->failure);
        return NULL;
    }
    struct buffer value = {0};
    struct staged_key *staged = batch_find(op, name, &value);
    if (staged->current.exists && staged->current.type != type) {
        buffer_free(&value);
        op->failure = REFUSAL_WRONG_TYPE;
        OP_REFUSE(op, REFUSAL_WRONG_TYPE);
        return NULL;
    }
    /* The limit on replies does not bound a pipeline of reads such as LPOS. */
    if (staged->stored.has_pages && op->context->keyspace->walks.may_pause) {
        (void)key_walk_admit(op, 0);
    }
    if (staged->collection == NULL) {
        staged->collection = open_head(op, staged, value);
    }
    return mark_used(batch, staged->collection, type);
}

struct collection *collection_replace(struct operation *op, struct slice name, enum key_type type) {
    struct write_batch *batch = ensure_batch(op);
    struct collection *collection = open_head(op, batch_find(op, name, NULL), (struct buffer){0});
    collection->replaces = true;
    collection->is_copy = true;
    return mark_used(batch, collection, type);
}

/* ---- what handlers use ---- */

struct tree *collection_tree(struct collection *collection, unsigned index) {
    return forest_tree(collection->forest, index);
}

static uint8_t event_named(const char *event) {
    static const struct {
        const char *name;
        uint8_t kind;
    } changes[] = {
#define CHANGE(kind, number, name, class) {name, number},
#include "node/machine/codec/changes.def"
    };
    /* Unrolling turns the first comparison into one branch for each initial letter. */
#pragma GCC unroll 64
    for (size_t i = 0; i < sizeof changes / sizeof changes[0]; i++) {
        if (changes[i].name[0] == event[0] && strcmp(changes[i].name, event) == 0) {
            return changes[i].kind;
        }
    }
    return MACHINE_EVENT_CHANGE;
}

void collection_notify(struct collection *collection, const char *event) {
    struct staged_key *staged = collection->staged;
    collection->is_notified = true;
    if (staged->n_events < STAGED_EVENTS_MAX) {
        staged->events[staged->n_events++] = event_named(event);
    }
}

void collection_notify_first(struct operation *op, const struct collection *collection) {
    if (keyspace_has_level(op, MACHINE_LEVEL_6)) {
        op->batch->notified_first = collection->staged;
    }
}

void keyspace_waive_quota(struct operation *op) {
    ensure_batch(op)->waives_quota = true;
}

bool keyspace_charge_work(struct operation *op, uint64_t units) {
    struct budget *budget = &op->context->keyspace->budget;
    const struct collection *latest = ensure_batch(op)->used;
    budget_charge_work(budget, units);
    if (budget->total.work == 0 && operation_may_continue(op)) {
        op->failure = REFUSAL_WORK;
    }
    return operation_may_continue(op) &&
           (latest == NULL || forest_status(latest->forest) == FOREST_OK);
}

struct sorting {
    struct keyspace *keyspace;
    item_comparator compare;
    void *data;
    uint64_t units_per_comparison;
    uint64_t units; /* since the last report of progress */
};

static int compare_and_yield(const void *a, const void *b, void *data) {
    struct sorting *sorting = data;
    sorting->units += sorting->units_per_comparison;
    if (sorting->units >= FOREST_PROGRESS_COST) {
        keyspace_note_progress(sorting->keyspace, sorting->units);
        sorting->units = 0;
    }
    return sorting->compare(a, b, sorting->data);
}

bool keyspace_sort(struct operation *op, void *items, size_t count, size_t size,
                   item_comparator compare, void *data) {
    enum { UNITS_PER_ITEM = 6, COMPARED_BYTES_PER_UNIT = 256 };
    struct keyspace *keyspace = op->context->keyspace;
    /* The items have been charged as memory, which bounds their average size. */
    int64_t bytes = keyspace->budget.total.used_bytes - keyspace->budget.row_bytes;
    uint64_t item_bytes = bytes > 0 ? (uint64_t)bytes / (count + 1) : 0;
    struct sorting sorting = {keyspace, compare, data, 1 + item_bytes / COMPARED_BYTES_PER_UNIT, 0};
    bool may_sort = keyspace_charge_work(op, count * UNITS_PER_ITEM);
    if (may_sort && count > 1) {
        qsort_r(items, count, size, compare_and_yield, &sorting);
    }
    return may_sort;
}

bool keyspace_charge_memory(struct operation *op, uint64_t bytes) {
    struct budget *budget = &op->context->keyspace->budget;
    (void)ensure_batch(op);
    if (!budget_has_memory(budget, (int64_t)bytes) ||
        !operation_reserve_memory(op->context, (int64_t)bytes)) {
        op->failure = REFUSAL_MEMORY;
        return false;
    }
    budget_charge_temporary(budget, bytes);
    return true;
}

uint64_t keyspace_now_ms(const struct operation *op) {
    const struct operation_context *context = op->context;
    return context->keyspace->is_applying ? context->now_ms : catalog_now_ms(context->catalog);
}

/* ---- after the handler ---- */

static void check_forest(struct operation *op, const struct forest *forest) {
    enum forest_status status = forest_status(forest);
    if (status == FOREST_OVER_BUDGET) {
        op->failure = budget_refusal(&op->context->keyspace->budget);
    } else if (status == FOREST_KEY_TOO_LARGE) {
        op->failure = REFUSAL_MEMBER_SIZE;
    } else if (status != FOREST_OK && op->context->code == ERROR_NONE) {
        op->context->code = collection_corruption_error(op->project, op->context->error);
    }
}

/* An empty collection is staged as a deletion, which discards all the stored pages. */
static void stage_collection(struct operation *op, struct collection *collection) {
    struct staged_key *staged = collection->staged;
    bool is_written = collection->is_notified || forest_is_changed(collection->forest);
    if (!collection->replaces && (!is_written || staged->collection != collection)) {
        return;
    }
    const struct forest_totals totals = forest_totals(collection->forest);
    struct key after = {.size = head_quota_size(collection->type, &totals)};
    if (after.size > 0) {
        after.exists = true;
        after.type = collection->type;
        after.expires_at_ms = collection->replaces ? 0 : staged->current.expires_at_ms;
    } else if (collection->replaces) {
        staged->n_events = 0; /* Redis reports only the deletion. */
    }
    collection->replaces = false;
    staged->collection = collection;
    staged->has_value = true;
    batch_stage(op, staged, after);
}

/* Handlers stop early with a better message. This check ensures that no write is stored if its
 * reply cannot be delivered. */
static void check_reply(struct operation *op) {
    uint64_t limit = keyspace_max_reply_size(op);
    if (op->result->data.size > limit && operation_may_continue(op) &&
        budget_covers_all_types(&op->context->keyspace->budget)) {
        OP_REFUSE(op, REFUSAL_RANGE_REPLY, .numbers = {limit}, .name = slice_of("COUNT"));
    }
}

void keyspace_finish(struct operation *op) {
    struct write_batch *batch = ensure_batch(op);
    bool writes = command_is_write(op->command->kind);
    check_reply(op);
    charge_minimum(op, batch->work);
    for (; batch->used != NULL; batch->used = batch->used->next_used) {
        batch->used->is_used = false;
        check_forest(op, batch->used->forest);
        if (writes && operation_may_continue(op)) {
            stage_collection(op, batch->used);
        }
    }
    batch->waives_quota = false;
    if (op->failure != 0) {
        OP_REFUSE(op, op->failure);
    }
    if (batch->is_implicit && writes) {
        (void)keyspace_commit(op);
    } else if (batch->is_implicit) {
        keyspace_abort(op);
    }
    const struct budget *budget = &op->context->keyspace->budget;
    if (op->context->code == ERROR_TOOBIG && budget_is_spent(budget)) {
        op->context->code = ERROR_NONE;
        OP_REFUSE(op, budget_refusal(budget));
    }
}

bool keyspace_has_level(const struct operation *op, unsigned level) {
    return op->context->catalog->state.level >= level;
}
