/* Implements keyspace.h: checks, direct writes and batches. */
#include "base/checked.h"
#include "node/lsm/row/digest.h"
#include "node/machine/keyspace/batch.h"
#include "node/machine/keyspace/charges.h"
#include "node/machine/keyspace/eviction.h"
#include "node/machine/keyspace/expiry.h"
#include "node/machine/keyspace/quota.h"
#include "node/machine/keyspace/savepoint.h"

/* ---- checks ---- */

bool keyspace_check_size(struct operation *op, uint64_t size, uint64_t max_value) {
    uint64_t limit = max_value < LIMIT_VALUE_SIZE_MAX ? max_value : LIMIT_VALUE_SIZE_MAX;
    return size <= limit || OP_REFUSE(op, REFUSAL_VALUE_SIZE, .numbers = {size, limit});
}

uint64_t keyspace_max_reply_size(const struct operation *op) {
    const struct result *earlier = op->context->transaction;
    return budget_reply_bytes(earlier != NULL ? &earlier->data : NULL);
}

bool keyspace_requested_expiry(struct operation *op, const char *name, uint64_t *expires_at_ms) {
    const struct command *command = op->command;
    *expires_at_ms = 0;
    if (command->expiry_mode == COMMAND_EXPIRY_NONE) {
        return true;
    }
    uint64_t from_ms = command->expiry_mode == COMMAND_EXPIRY_AFTER ? op->context->now_ms : 0;
    /* 0 means never, so the absolute time 0 becomes 1. */
    *expires_at_ms = from_ms + command->expiry_ms > 0 ? from_ms + command->expiry_ms : 1;
    return command->expiry_ms <= INT64_MAX - from_ms ||
           OP_REFUSE(op, REFUSAL_EXPIRY, .name = slice_of(name));
}

struct project *keyspace_open_project(struct operation *op, struct slice name) {
    struct catalog *catalog = op->context->catalog;
    struct project *project = projects_find(&catalog->projects, name);
    if (project == NULL && project_name_has_trait(name, KIND_SHARES_OWNER)) {
        return keyspace_open_project(op, project_owner(name)) != NULL
                   ? catalog_add_project(catalog, name, 0)
                   : NULL;
    }
    project =
        project != NULL ? project : catalog_add_project(catalog, name, quota_initial(op, name));
    if (project == NULL) {
        OP_REFUSE(op, REFUSAL_PROJECT_COUNT, .numbers = {LIMIT_PROJECTS});
    }
    return project;
}

bool keyspace_ensure_project(struct operation *op) {
    if (op->project == NULL) {
        op->project = keyspace_open_project(op, op->command->project);
    }
    return op->project != NULL;
}

struct operation keyspace_in_database(struct operation *op, unsigned database) {
    uint8_t bytes[PROJECT_NAME_MAX];
    struct operation other = *op;
    other.project =
        keyspace_open_project(op, project_of_database(op->command->project, database, bytes));
    return other;
}

/* Refuses a command that would take a project too far beyond its quota during a savepoint. */
static bool admit_deferred(struct operation *op, uint64_t growth) {
    struct savepoint *savepoint = op->context->keyspace->savepoint;
    savepoint->requested_bytes += growth;
    if (op->context->catalog->state.level < MACHINE_LEVEL_8) {
        return true;
    }
    uint64_t base_bytes = 0;
    for (struct project *each = operation_owner(op); each != NULL; each = project_next_live(each)) {
        base_bytes += savepoint->base_bytes[each->database];
    }
    return quota_admit_temporarily(op, base_bytes, growth);
}

static inline bool admit_growth(struct operation *op, uint64_t growth) {
    const struct savepoint *savepoint = op->context->keyspace->savepoint;
    return savepoint != NULL && savepoint->defers_quota && !op->context->ignores_quota
               ? admit_deferred(op, growth)
               : quota_admit(op, growth);
}

/* A project above its quota can still make writes that do not increase its usage. */
static inline bool fits_quota(struct operation *op, int64_t growth) {
    return op->context->code == ERROR_NONE && op->failure == 0 &&
           (growth <= 0 || admit_growth(op, (uint64_t)growth));
}

static int64_t growth_of(const struct key *key, bool exists, uint64_t size) {
    const struct key after = {.name = key->name, .exists = exists, .size = size};
    return (int64_t)key_usage(&after) - (int64_t)key_usage(key);
}

/* A batch is admitted as a whole when it commits. */
static inline bool admit_write(struct operation *op, int64_t growth) {
    return op->batch != NULL || (fits_quota(op, growth) && keyspace_ensure_project(op));
}

bool keyspace_admit(struct operation *op, int64_t growth) {
    return admit_write(op, growth);
}

static inline bool afford_memory(struct operation *op, int64_t bytes) {
    return (budget_has_memory(&op->context->keyspace->budget, bytes) &&
            operation_reserve_memory(op->context, bytes)) ||
           OP_REFUSE(op, REFUSAL_MEMORY);
}

/* A gateway cannot foresee the size of such a result, and ONCE stores a copy of it. */
bool keyspace_reserve_result(struct operation *op) {
    struct operation_context *context = op->context;
    return context->request == NULL || context->catalog->state.level < MACHINE_LEVEL_8 ||
           !operation_may_continue(op) || operation_reserve_memory(context, 0) ||
           OP_REFUSE(op, REFUSAL_MEMORY);
}

/* A string that outgrows a cache piece by piece would otherwise evict all other keys. */
static bool fits_empty_cache(struct operation *op, uint64_t usage) {
    return op->batch != NULL || !project_has_policy(op->project) || op->context->ignores_quota ||
           quota_fits_empty_cache(op, usage);
}

static inline bool admit_value(struct operation *op, const struct key *key, uint64_t size) {
    return admit_write(op, growth_of(key, true, size)) &&
           (size <= key->size || !key->exists || fits_empty_cache(op, key->name.size + size)) &&
           afford_memory(op, (int64_t)size - key->fresh_bytes);
}

bool keyspace_admit_value(struct operation *op, const struct key *key, uint64_t size) {
    return admit_value(op, key, size);
}

/* ---- reading ---- */

/* A write that cannot be rolled back must finish, and older entries keep their results. */
__attribute__((cold)) static void stop_at_spent_budget(struct operation *op) {
    struct operation_context *context = op->context;
    struct keyspace *keyspace = context->keyspace;
    bool may_stop = !keyspace->is_applying || keyspace->savepoint != NULL ||
                    (keyspace->is_mirror && !command_is_write(op->command->kind));
    if (may_stop && context->code == ERROR_NONE) {
        context->code = ERROR_TOOBIG;
        /* The budget must stay spent when the batch refunds its memory. */
        (void)budget_has_memory(&keyspace->budget, 0);
    }
}

static inline struct key find_stored(struct operation *op, struct slice name,
                                     struct buffer *value) {
    struct operation_context *context = op->context;
    struct key key = {.name = name};
    if (context->keyspace->n_lookups > 0) {
        operation_reserve_memory(context, 0);
        if (budget_is_spent(&context->keyspace->budget)) {
            stop_at_spent_budget(op);
        }
    }
    if (op->project != NULL && context->code == ERROR_NONE) {
        context->code = row_find(context->keyspace, op->project, &key, value, context->error);
        if (context->code != ERROR_NONE) {
            key = (struct key){.name = name};
        } else if (project_has_policy(op->project)) {
            eviction_note_lookup(op, &key);
        }
        CHECKED_ASSERT(context->keyspace->keeps_expired ||
                       !expiry_is_due(key.expires_at_ms, context->catalog->state.clock_ms));
        if (context->keyspace->n_lookups > 1) { /* The first one is part of any request. */
            charge_lookup(context->keyspace, &key);
        }
    }
    return key;
}

static struct staged_key *find_again(struct operation *op, struct staged_key *known,
                                     struct buffer *value) {
    if (value == NULL || known->collection != NULL) {
        return known;
    }
    if (known->has_value) {
        buffer_append_slice(value, known->value);
    } else if (known->current.exists && !find_stored(op, known->stored.name, value).exists) {
        known->current = (struct key){.name = known->stored.name, .staged = known};
    }
    return known;
}

struct staged_key *batch_find(struct operation *op, struct slice name, struct buffer *value) {
    struct write_batch *batch = op->batch;
    struct staged_key *staged = &batch->first;
    if (batch->last != NULL) {
        if (slice_equal(staged->stored.name, name)) {
            return find_again(op, staged, value);
        }
        uint64_t hash = digest_bytes((uintptr_t)batch, name); /* Clients cannot predict the seed. */
        HASH_EACH_MATCH(struct staged_key, known, &batch->others, node, hash) {
            if (slice_equal(known->stored.name, name)) {
                return find_again(op, known, value);
            }
        }
        budget_charge_temporary(&op->context->keyspace->budget, BUDGET_ROW_BYTES);
        staged = mem_alloc(sizeof *staged);
        *staged = (struct staged_key){0};
        hash_table_insert(&batch->others, &staged->node, hash);
        batch->last->next = staged;
    }
    batch->last = staged;
    /* The lookup counts its own time, so close_collections() must not count its charge again. */
    const struct budget *budget = &op->context->keyspace->budget;
    uint64_t work = budget->total.work;
    staged->stored = find_stored(op, name, value);
    batch->lookup_work += work - budget->total.work;
    staged->current = staged->stored;
    staged->current.staged = staged;
    return staged;
}

static inline struct key find(struct operation *op, struct slice name, struct buffer *value) {
    if (value != NULL) {
        value->size = 0;
    }
    const struct key key =
        op->batch != NULL ? batch_find(op, name, value)->current : find_stored(op, name, value);
    if (key.type != KEY_STRING && value != NULL) {
        value->size = 0;
    }
    return key;
}

struct key keyspace_find(struct operation *op, struct slice name) {
    return find(op, name, NULL);
}

struct key keyspace_get_any(struct operation *op, struct slice name, struct buffer *value) {
    return find(op, name, value);
}

struct key keyspace_get(struct operation *op, struct slice name, struct buffer *value) {
    struct key key = find(op, name, value);
    if (key.type != KEY_STRING) {
        op->failure = REFUSAL_WRONG_TYPE;
        key = (struct key){.name = name};
    }
    return key;
}

uint64_t keyspace_length(struct operation *op, const struct key *key) {
    struct buffer value = {0};
    struct head head;
    (void)find_stored(op, key->name, &value);
    (void)head_decode(key->type, buffer_slice(&value), &head);
    buffer_free(&value);
    return head.length;
}

int64_t keyspace_ttl_ms(const struct operation *op, const struct key *key) {
    uint64_t now_ms = catalog_now_ms(op->context->catalog);
    if (key->expires_at_ms == 0) {
        return key->exists ? -1 : -2;
    }
    return key->expires_at_ms > now_ms ? (int64_t)(key->expires_at_ms - now_ms) : 0;
}

/* ---- keyspace notifications ---- */

/* Nodes exchange events, and older releases reject the kinds of level 6. */
static bool has_redis_notifications(const struct operation *op) {
    return op->context->catalog->state.level >= MACHINE_LEVEL_6;
}

void keyspace_take_notifications(struct operation *op) {
    op->audience = has_redis_notifications(op) ? MACHINE_EVENT_FOR_WATCHES : 0;
}

void keyspace_notify(struct operation *op, enum machine_event_kind kind, struct slice name) {
    if (has_redis_notifications(op)) {
        machine_event_record(op->context->keyspace->events, op->project,
                             kind | MACHINE_EVENT_FOR_SUBSCRIBERS, name);
    }
}

enum machine_event_kind keyspace_string_event(const struct operation *op) {
    enum machine_event_kind kind = command_rules[op->command->kind].event;
    return machine_event_edits_string(kind) && has_redis_notifications(op) ? kind
                                                                           : MACHINE_EVENT_SET;
}

/* ---- writing ---- */

static bool is_changed(const struct staged_key *staged) {
    return staged->has_value || staged->current.exists != staged->stored.exists ||
           staged->current.expires_at_ms != staged->stored.expires_at_ms;
}

/* A key may have been looked up before an implicit batch began. */
static struct staged_key *staged_of(struct operation *op, const struct key *key) {
    return key->staged != NULL ? key->staged : batch_find(op, key->name, NULL);
}

void batch_stage(struct operation *op, struct staged_key *staged, struct key after) {
    struct key *key = &staged->current;
    int64_t growth = growth_of(key, after.exists, after.size);
    op->batch->growth += growth > 0 && op->batch->waives_quota ? 0 : growth;
    op->batch->is_checked = false;
    staged->has_value = staged->has_value && after.exists;
    staged->is_due = staged->is_due && after.expires_at_ms != 0;
    staged->collection = after.type != KEY_STRING ? staged->collection : NULL;
    key->exists = after.exists;
    key->type = after.type;
    key->size = after.size;
    key->expires_at_ms = after.expires_at_ms;
    key->version = !key->exists         ? 0
                   : is_changed(staged) ? op->context->index
                                        : staged->stored.version;
}

/* Must precede the replacement or removal of a key. Returns false after a storage error. */
static inline bool discard_pages(struct operation *op, const struct key *key) {
    struct operation_context *context = op->context;
    if (key->has_pages && context->code == ERROR_NONE) {
        context->code = row_discard_pages(context->keyspace, op->project, key, context->error);
    }
    return context->code == ERROR_NONE;
}

static void stage_value(struct operation *op, struct staged_key *staged, struct slice value,
                        uint64_t expires_at_ms) {
    struct slice args = op->command->args;
    bool is_argument = (uintptr_t)value.data - (uintptr_t)args.data < args.size;
    if (!is_argument) {
        buffer_assign(&staged->copy, value);
    }
    staged->value = is_argument ? value : buffer_slice(&staged->copy);
    staged->has_value = true;
    batch_stage(op, staged,
                (struct key){.exists = true, .size = value.size, .expires_at_ms = expires_at_ms});
}

/* The write must have been admitted. */
static inline void put(struct operation *op, const struct key *key, struct slice value,
                       uint64_t expires_at_ms, bool sets_expiry) {
    if (op->batch != NULL) {
        stage_value(op, staged_of(op, key), value, expires_at_ms);
    } else if (discard_pages(op, key)) {
        const struct key after = {
            .size = value.size, .expires_at_ms = expires_at_ms, .version = op->context->index};
        row_put(op->context->keyspace, op->project, key, &after, value,
                op->audience | (sets_expiry && expires_at_ms != 0 ? MACHINE_EVENT_SET_TIMED
                                                                  : keyspace_string_event(op)));
    }
}

/* Returns true if the new expiry time has deleted the key. */
static inline bool delete_if_due(struct operation *op, const struct key *key,
                                 uint64_t expires_at_ms) {
    bool is_due = expiry_is_due(expires_at_ms, op->context->now_ms);
    if (op->batch != NULL && op->batch->expiry == BATCH_EXPIRES_AT_COMMIT) {
        staged_of(op, key)->is_due = is_due;
        return false;
    }
    if (is_due) {
        keyspace_delete(op, key);
    }
    return is_due;
}

void keyspace_update(struct operation *op, const struct key *key, struct slice value) {
    if (admit_value(op, key, value.size)) {
        put(op, key, value, key->expires_at_ms, false);
    }
}

void keyspace_set(struct operation *op, const struct key *key, struct slice value,
                  uint64_t expires_at_ms) {
    if (!delete_if_due(op, key, expires_at_ms) && admit_value(op, key, value.size)) {
        put(op, key, value, expires_at_ms, true);
    }
}

void keyspace_expire(struct operation *op, const struct key *key, uint64_t expires_at_ms) {
    struct operation_context *context = op->context;
    if (!key->exists || delete_if_due(op, key, expires_at_ms)) {
        return;
    }
    if (expires_at_ms == key->expires_at_ms) {
        if (expires_at_ms != 0 && op->batch == NULL) {
            keyspace_notify(op, MACHINE_EVENT_EXPIRE, key->name);
        }
        return;
    }
    if (op->batch != NULL) {
        struct key after = staged_of(op, key)->current;
        after.expires_at_ms = expires_at_ms;
        batch_stage(op, after.staged, after);
    } else if (context->code == ERROR_NONE) {
        context->code = row_set_expiry(context->keyspace, op->project, key, expires_at_ms,
                                       context->index, context->error);
    }
}

void keyspace_delete(struct operation *op, const struct key *key) {
    if (op->batch != NULL) {
        batch_stage(op, staged_of(op, key), (struct key){0});
    } else if (key->exists && op->failure == 0 && discard_pages(op, key)) {
        row_remove(op->context->keyspace, op->project, key, op->audience | MACHINE_EVENT_DELETE);
    }
}

bool keyspace_admit_deletions(struct operation *op) {
    struct budget trial = op->context->keyspace->budget;
    uint64_t most = op->args.rest.size + (uint64_t)op->command->n_args * BUDGET_ROW_BYTES;
    if (budget_has_memory(&trial, (int64_t)most)) {
        return true;
    }
    uint64_t bytes = 0;
    for (struct reader names = op->args; names.rest.size > 0;) {
        const struct key key = keyspace_find(op, reader_bytes(&names));
        bytes += key.exists ? BUDGET_ROW_BYTES + key.name.size : 0;
    }
    return afford_memory(op, (int64_t)bytes);
}

/* ---- copying ---- */

/* A copy stays in memory until the next flush, so it costs more than reading the same bytes. */
static bool afford_pages(struct operation *op, const struct key *key) {
    struct budget *budget = &op->context->keyspace->budget;
    uint64_t bytes = key->size * (key->type == KEY_ZSET ? 2 : 1);
    uint64_t work = charge_at_rate(bytes, keyspace_charges(op)->copied_bytes_per_work);
    if (work > budget->total.work) {
        return OP_REFUSE(op, REFUSAL_WORK);
    }
    budget_charge_work(budget, work);
    return afford_memory(op, (int64_t)bytes);
}

/* Gives the head in `value` its own pages in the target's database. */
static void copy_pages(const struct operation *op, const struct operation *target,
                       struct buffer *value) {
    struct head head;
    struct buffer copy = {0};
    (void)head_decode_prefix(buffer_slice(value), &head);
    struct page_set from = {.context = op->context, .database = op->project, .id = head.id};
    struct page_set to = {.context = op->context, .database = target->project};
    companion_copy(&from, head.forest, &to);
    head_put_id(&copy, to.id);
    buffer_append_slice(&copy, head.forest);
    buffer_free(value);
    *value = copy;
}

void keyspace_copy(struct operation *op, const struct key *from, struct operation *target,
                   const struct key *to, bool deletes_source) {
    ASSERT(op->batch == NULL);
    bool renames = deletes_source && target->project == op->project;
    bool copies_pages = from->type != KEY_STRING && !renames;
    if (!admit_write(op, growth_of(to, true, from->size) +
                             growth_of(from, !deletes_source, from->size)) ||
        (copies_pages && !afford_pages(op, from)) ||
        (from->type == KEY_STRING && !afford_memory(op, (int64_t)from->size - to->fresh_bytes))) {
        return;
    }
    struct buffer value = {0};
    struct key key = find_stored(op, from->name, &value);
    if (copies_pages && key.exists) {
        copy_pages(op, target, &value);
    }
    key.version = op->context->index;
    enum machine_event_kind arrival = renames          ? MACHINE_EVENT_RENAME_TO
                                      : deletes_source ? MACHINE_EVENT_MOVE_TO
                                                       : MACHINE_EVENT_COPY_TO;
    keyspace_take_notifications(op);
    if (deletes_source) {
        keyspace_notify(op, renames ? MACHINE_EVENT_RENAME_FROM : MACHINE_EVENT_MOVE_FROM,
                        from->name);
    }
    keyspace_notify(target, arrival, to->name);
    if (discard_pages(target, to)) {
        row_put(op->context->keyspace, target->project, to, &key, buffer_slice(&value),
                op->audience | (key.type == KEY_STRING ? MACHINE_EVENT_SET : arrival));
    }
    buffer_free(&value);
    if (deletes_source) {
        key.has_pages = key.has_pages && !renames; /* The new name has taken them over. */
        keyspace_delete(op, &key);
    }
    if (copies_pages) {
        companion_reclaim_for_copy(op->context, target->project, key.size);
    }
}

/* ---- batches ---- */

void keyspace_begin(struct operation *op, enum batch_expiry expiry) {
    ASSERT(op->batch == NULL);
    op->batch = mem_alloc(sizeof *op->batch);
    *op->batch =
        (struct write_batch){.work = op->context->keyspace->budget.total.work, .expiry = expiry};
}

size_t keyspace_batch_size(const struct operation *op) {
    return op->batch->others.count + (op->batch->last != NULL);
}

bool keyspace_check_quota(struct operation *op) {
    op->batch->is_checked = fits_quota(op, op->batch->growth);
    return op->batch->is_checked;
}

static void write_collection(struct operation *op, const struct staged_key *staged) {
    struct keyspace *keyspace = op->context->keyspace;
    enum { HEAD_PREFIX_MAX = 1 + sizeof(uint64_t), TYPICAL_GROWTH = 128 };
    struct collection *collection = staged->collection;
    struct buffer forest = {0}, garbage = {0};
    if (collection->value.size == 0 && !discard_pages(op, &staged->stored)) {
        return;
    }
    collection->pages.database = op->project;
    /* The first page that is stored assigns the ID, so the value's prefix is written last. */
    buffer_reserve(&forest, HEAD_PREFIX_MAX + collection->value.size + TYPICAL_GROWTH);
    forest.size = HEAD_PREFIX_MAX;
    forest_commit(collection->forest, &forest, &garbage);
    row_add_garbage(keyspace, op->project, collection->pages.id, buffer_slice(&garbage));
    collection->value.size = 0;
    head_put_id(&collection->value, collection->pages.id);
    size_t start = HEAD_PREFIX_MAX - collection->value.size;
    memcpy(forest.data + start, collection->value.data, collection->value.size);
    row_put_head(keyspace, op->project, &staged->stored, &staged->current,
                 slice_make(forest.data + start, forest.size - start),
                 staged->n_events == 0 ? MACHINE_EVENT_CHANGE : 0);
    buffer_free(&forest);
    buffer_free(&garbage);
    if (collection->is_copy) {
        companion_reclaim_for_copy(op->context, op->project, staged->current.size);
    }
}

static void record_events(const struct operation *op, const struct staged_key *staged) {
    for (unsigned i = 0; i < staged->n_events; i++) {
        machine_event_record(op->context->keyspace->events, op->project,
                             op->audience | staged->events[i], staged->stored.name);
    }
}

/* Only creating the project can be refused, which precedes the first change. */
static void write_staged(struct operation *op, const struct staged_key *staged) {
    const struct key *stored = &staged->stored;
    uint64_t expires_at_ms = staged->current.expires_at_ms;
    if (!staged->current.exists || staged->is_due) {
        if (stored->exists) {
            record_events(op, staged);
        }
        keyspace_delete(op, stored);
    } else if (!staged->has_value && is_changed(staged)) {
        keyspace_expire(op, stored, expires_at_ms);
    } else if (staged->has_value && keyspace_ensure_project(op)) {
        record_events(op, staged);
        if (staged->collection != NULL) {
            write_collection(op, staged);
        } else {
            put(op, stored, staged->value, expires_at_ms, expires_at_ms != stored->expires_at_ms);
        }
    }
}

/* Lets the scheduler pace a project by what its collections have cost. */
static void close_collections(struct keyspace *keyspace, const struct write_batch *batch) {
    uint64_t us =
        (batch->work - batch->lookup_work - keyspace->budget.total.work) / BUDGET_UNITS_PER_US;
    for (struct collection *each = batch->collections, *next; each != NULL; each = next) {
        next = each->next;
        forest_close(each->forest);
        buffer_free(&each->value);
        mem_free(each);
    }
    keyspace->walks.work += us;
    keyspace_count_work(keyspace, us, 0);
}

static void end_batch(struct operation *op, bool commits) {
    struct write_batch *batch = op->batch;
    ASSERT(batch != NULL);
    op->batch = NULL;
    const struct staged_key *early = commits ? batch->notified_first : NULL;
    for (unsigned i = 0; early != NULL && i < early->n_events; i++) {
        keyspace_notify(op, early->events[i], early->stored.name);
    }
    for (struct staged_key *staged = &batch->first, *next; staged != NULL; staged = next) {
        if (early != NULL) {
            op->audience = staged == early ? MACHINE_EVENT_FOR_WATCHES : 0;
        }
        if (commits && operation_may_continue(op)) {
            write_staged(op, staged);
        }
        next = staged->next;
        buffer_free(&staged->copy);
        if (staged != &batch->first) {
            mem_free(staged);
        }
    }
    close_collections(op->context->keyspace, batch);
    budget_refund_temporary(&op->context->keyspace->budget);
    hash_table_free(&batch->others);
    mem_free(batch);
}

/* A commit copies the batch into rows, and cannot be stopped. */
static bool reserve_commit(struct operation *op) {
    return operation_reserve_memory(op->context,
                                    budget_temporary_bytes(&op->context->keyspace->budget)) ||
           OP_REFUSE(op, REFUSAL_MEMORY);
}

bool keyspace_commit(struct operation *op) {
    end_batch(op, operation_may_continue(op) &&
                      (op->batch->is_checked || keyspace_check_quota(op)) && reserve_commit(op));
    return operation_may_continue(op);
}

void keyspace_abort(struct operation *op) {
    end_batch(op, false);
}
