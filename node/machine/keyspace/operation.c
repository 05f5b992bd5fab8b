/* Implements keyspace.h: the quota, direct writes and batches. */
#include "node/lsm/row/digest.h"
#include "node/machine/codec/project_name.h"
#include "node/machine/keyspace/expiry.h"
#include "node/machine/keyspace/key_walk.h"

struct staged_key {
    struct hash_node node;
    struct staged_key *next;
    struct key stored;
    struct key current; /* after the writes so far */
    bool has_value;     /* `value` replaces the stored one */
    bool is_due;        /* see BATCH_EXPIRES_AT_COMMIT */
    struct slice value; /* points into a command, or to `copy` */
    struct buffer copy;
};

struct write_batch {
    struct hash_table keys;
    struct staged_key *first;
    struct staged_key **end;
    int64_t growth; /* of the project's usage */
    /* The growth has passed the quota check. Another check could purge further keys. */
    bool is_checked;
    enum batch_expiry expiry;
};

/* ---- checks ---- */

bool keyspace_refuse(struct operation *op, struct refusal refusal) {
    refusal.part = op->part;
    return catalog_refuse(op->context->catalog, refusal, op->result);
}

bool keyspace_check_size(struct operation *op, uint64_t size, uint64_t max_value) {
    uint64_t limit = max_value < LIMIT_VALUE_SIZE_MAX ? max_value : LIMIT_VALUE_SIZE_MAX;
    return size <= limit || OP_REFUSE(op, REFUSAL_VALUE_SIZE, .numbers = {size, limit});
}

uint64_t keyspace_reply_room(const struct operation *op) {
    const struct result *earlier = op->context->transaction;
    if (earlier == NULL) {
        /* The largest element must fit together with its key. */
        return LIMIT_ANSWER_SIZE + 2 * (uint64_t)LIMIT_KEY_SIZE;
    }
    size_t used = earlier->data.size;
    return used < LIMIT_TRANSACTION_ANSWER ? LIMIT_TRANSACTION_ANSWER - used : 0;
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

static uint64_t initial_quota(const struct operation *op, struct slice project) {
    return project_is_of_scripts(project) ? LIMIT_SCRIPT_TEXTS : op->context->default_quota;
}

struct project *keyspace_open_project(struct operation *op, struct slice name) {
    struct catalog *catalog = op->context->catalog;
    struct project *project = projects_find(&catalog->projects, name);
    project =
        project != NULL ? project : catalog_add_project(catalog, name, initial_quota(op, name));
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

/* Purges expired keys as needed to stay within the quota. */
static bool may_grow(struct operation *op, uint64_t growth) {
    struct operation_context *context = op->context;
    const struct project *project = op->project;
    uint64_t used = project != NULL ? project->used_bytes : 0;
    uint64_t quota = project != NULL ? project->quota : initial_quota(op, op->command->project);
    bool fits = used + growth <= quota;
    if (!fits && project != NULL) {
        context->code = expiry_reclaim(context->keyspace, project, growth, &fits, context->error);
        used = project->used_bytes;
    }
    if (!fits) {
        const struct project_label label = project_label(op->command->project);
        OP_REFUSE(op, REFUSAL_QUOTA, .name = slice_of(label.text),
                  .numbers = {used + growth, quota});
    }
    return fits && context->code == ERROR_NONE;
}

/* A project above its quota can still make writes that do not increase its usage. */
static inline bool fits_quota(struct operation *op, int64_t growth) {
    return op->context->code == ERROR_NONE && (growth <= 0 || may_grow(op, (uint64_t)growth));
}

static int64_t growth_of(const struct key *key, bool exists, uint64_t size) {
    const struct key after = {.name = key->name, .exists = exists, .size = size};
    return (int64_t)key_usage(&after) - (int64_t)key_usage(key);
}

/* A batch is admitted as a whole when it commits. */
static inline bool admit(struct operation *op, int64_t growth) {
    return op->batch != NULL || (fits_quota(op, growth) && keyspace_ensure_project(op));
}

/* ---- reading ---- */

static inline struct key find_stored(struct operation *op, struct slice name,
                                     struct buffer *value) {
    struct operation_context *context = op->context;
    struct key key = {.name = name};
    if (op->project != NULL && context->code == ERROR_NONE) {
        context->code = row_find(context->keyspace, op->project, &key, value, context->error);
        if (context->code != ERROR_NONE) {
            key = (struct key){.name = name};
        }
    }
    return key;
}

static struct key find_staged(struct operation *op, struct slice name, struct buffer *value) {
    struct write_batch *batch = op->batch;
    uint64_t hash = digest_bytes((uintptr_t)batch, name); /* Clients cannot predict this seed. */
    HASH_EACH_MATCH(struct staged_key, known, &batch->keys, node, hash) {
        if (!slice_equal(known->stored.name, name)) {
            continue;
        }
        if (value != NULL && known->has_value) {
            buffer_append_slice(value, known->value);
        } else if (value != NULL && known->current.exists && !find_stored(op, name, value).exists) {
            return (struct key){.name = name, .staged = known};
        }
        return known->current;
    }
    struct staged_key *staged = mem_alloc(sizeof *staged);
    *staged = (struct staged_key){.stored = find_stored(op, name, value)};
    staged->current = staged->stored;
    staged->current.staged = staged;
    hash_table_insert(&batch->keys, &staged->node, hash);
    *batch->end = staged;
    batch->end = &staged->next;
    return staged->current;
}

struct key keyspace_find(struct operation *op, struct slice name) {
    return op->batch != NULL ? find_staged(op, name, NULL) : find_stored(op, name, NULL);
}

struct key keyspace_get(struct operation *op, struct slice name, struct buffer *value) {
    value->size = 0;
    return op->batch != NULL ? find_staged(op, name, value) : find_stored(op, name, value);
}

struct key keyspace_get_paced(struct operation *op, struct slice name, struct buffer *value) {
    uint64_t size = keyspace_find(op, name).size;
    if (size > ROW_PACKED_MAX && op->batch == NULL) {
        (void)key_walk_admit(op, (unsigned)(size / REPLAY_BYTES_PER_US));
    }
    return keyspace_get(op, name, value);
}

int64_t keyspace_ttl_ms(const struct operation *op, const struct key *key) {
    uint64_t now_ms = catalog_now_ms(op->context->catalog);
    if (key->expires_at_ms == 0) {
        return key->exists ? -1 : -2;
    }
    return key->expires_at_ms > now_ms ? (int64_t)(key->expires_at_ms - now_ms) : 0;
}

/* ---- writing ---- */

static bool is_changed(const struct staged_key *staged) {
    return staged->has_value || staged->current.exists != staged->stored.exists ||
           staged->current.expires_at_ms != staged->stored.expires_at_ms;
}

static void stage(struct operation *op, struct staged_key *staged, bool exists, uint64_t size,
                  uint64_t expires_at_ms) {
    struct key *key = &staged->current;
    op->batch->growth += growth_of(key, exists, size);
    op->batch->is_checked = false;
    staged->has_value = staged->has_value && exists;
    staged->is_due = staged->is_due && expires_at_ms != 0;
    key->exists = exists;
    key->size = size;
    key->expires_at_ms = expires_at_ms;
    key->version = !exists ? 0 : is_changed(staged) ? op->context->index : staged->stored.version;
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
    stage(op, staged, true, value.size, expires_at_ms);
}

/* The write must have been admitted. */
static inline void put(struct operation *op, const struct key *key, struct slice value,
                       uint64_t expires_at_ms, bool sets_expiry) {
    if (op->batch != NULL) {
        stage_value(op, key->staged, value, expires_at_ms);
    } else if (op->context->code == ERROR_NONE) {
        row_put(op->context->keyspace, op->project, key, value, expires_at_ms, op->context->index,
                sets_expiry && expires_at_ms != 0 ? MACHINE_EVENT_SET_TIMED : MACHINE_EVENT_SET);
    }
}

/* Returns true if the new expiry time has deleted the key. */
static inline bool delete_if_due(struct operation *op, const struct key *key,
                                 uint64_t expires_at_ms) {
    bool is_due = expiry_is_due(expires_at_ms, op->context->now_ms);
    if (op->batch != NULL && op->batch->expiry == BATCH_EXPIRES_AT_COMMIT) {
        key->staged->is_due = is_due;
        return false;
    }
    if (is_due) {
        keyspace_delete(op, key);
    }
    return is_due;
}

void keyspace_update(struct operation *op, const struct key *key, struct slice value) {
    if (admit(op, growth_of(key, true, value.size))) {
        put(op, key, value, key->expires_at_ms, false);
    }
}

void keyspace_set(struct operation *op, const struct key *key, struct slice value,
                  uint64_t expires_at_ms) {
    if (!delete_if_due(op, key, expires_at_ms) && admit(op, growth_of(key, true, value.size))) {
        put(op, key, value, expires_at_ms, true);
    }
}

void keyspace_expire(struct operation *op, const struct key *key, uint64_t expires_at_ms) {
    struct operation_context *context = op->context;
    if (!key->exists || delete_if_due(op, key, expires_at_ms) ||
        expires_at_ms == key->expires_at_ms) {
        return;
    }
    if (op->batch != NULL) {
        stage(op, key->staged, true, key->size, expires_at_ms);
    } else if (context->code == ERROR_NONE) {
        context->code = row_touch(context->keyspace, op->project, key, expires_at_ms,
                                  context->index, context->error);
    }
}

void keyspace_delete(struct operation *op, const struct key *key) {
    if (op->batch != NULL) {
        stage(op, key->staged, false, 0, 0);
    } else if (key->exists && op->context->code == ERROR_NONE) {
        row_remove(op->context->keyspace, op->project, key, MACHINE_EVENT_DELETE);
    }
}

void keyspace_copy(struct operation *op, const struct key *from, const struct key *to,
                   bool deletes_source) {
    if (!admit(op,
               growth_of(to, true, from->size) + growth_of(from, !deletes_source, from->size))) {
        return;
    }
    struct buffer value = {0};
    (void)keyspace_get(op, from->name, &value);
    put(op, to, buffer_slice(&value), from->expires_at_ms, false);
    buffer_free(&value);
    if (op->batch != NULL) {
        to->staged->is_due = from->staged->is_due;
    }
    if (deletes_source) {
        keyspace_delete(op, from);
    }
}

/* ---- batches ---- */

void keyspace_begin(struct operation *op, enum batch_expiry expiry) {
    ASSERT(op->batch == NULL);
    op->batch = mem_alloc(sizeof *op->batch);
    *op->batch = (struct write_batch){.end = &op->batch->first, .expiry = expiry};
}

size_t keyspace_batch_size(const struct operation *op) {
    return op->batch->keys.count;
}

bool keyspace_check_quota(struct operation *op) {
    op->batch->is_checked = fits_quota(op, op->batch->growth);
    return op->batch->is_checked;
}

/* Only creating the project can be refused, which precedes the first change. */
static void write_staged(struct operation *op, const struct staged_key *staged) {
    const struct key *stored = &staged->stored;
    uint64_t expires_at_ms = staged->current.expires_at_ms;
    if (!staged->current.exists || staged->is_due) {
        keyspace_delete(op, stored);
    } else if (!staged->has_value && is_changed(staged)) {
        keyspace_expire(op, stored, expires_at_ms);
    } else if (staged->has_value && keyspace_ensure_project(op)) {
        put(op, stored, staged->value, expires_at_ms, expires_at_ms != stored->expires_at_ms);
    }
}

static void end_batch(struct operation *op, bool commits) {
    struct write_batch *batch = op->batch;
    op->batch = NULL;
    for (struct staged_key *staged = batch->first, *next; staged != NULL; staged = next) {
        if (commits && operation_may_continue(op)) {
            write_staged(op, staged);
        }
        next = staged->next;
        buffer_free(&staged->copy);
        mem_free(staged);
    }
    hash_table_free(&batch->keys);
    mem_free(batch);
}

bool keyspace_commit(struct operation *op) {
    end_batch(op,
              operation_may_continue(op) && (op->batch->is_checked || keyspace_check_quota(op)));
    return operation_may_continue(op);
}

void keyspace_abort(struct operation *op) {
    end_batch(op, false);
}
