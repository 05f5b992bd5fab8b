/* Reads and changes parts of strings. A request loads each value once, however many of its commands
 * use it, so that a transaction can test and set thousands of bits in a large Bloom filter. */
#include "node/machine/keyspace/key_walk.h"

enum { LOADED_VALUES_MAX = 32, LOADED_BYTES_MAX = 64 << 20 };

/* A value that an earlier entry has written. It never becomes stale, because a key that the running
 * entry writes is read from the memtable. Every replica lists the same values, so that the charges
 * agree, but copies only those that it has not cached. */
struct loaded_value {
    uint64_t project;
    uint64_t epoch;
    uint64_t size;
    struct buffer name;
    struct buffer copy;
};

struct loaded_values {
    unsigned n;
    uint64_t bytes;
    struct loaded_value values[LOADED_VALUES_MAX];
};

static void drop_newest(struct loaded_values *loaded) {
    struct loaded_value *value = &loaded->values[--loaded->n];
    loaded->bytes -= value->size;
    buffer_free(&value->name);
    buffer_free(&value->copy);
}

void keyspace_free_loaded(struct keyspace *keyspace) {
    while (keyspace->loaded->n > 0) {
        drop_newest(keyspace->loaded);
    }
    mem_free(keyspace->loaded);
    keyspace->loaded = NULL;
}

/* Dropping the newest value keeps most of them loaded while a request cycles through too many. */
static struct loaded_value *find_or_add(struct operation *op, const struct key *key) {
    struct keyspace *keyspace = op->context->keyspace;
    const struct internal_key place = internal_key_of(op->project, key->name);
    if (keyspace->loaded == NULL) {
        keyspace->loaded = mem_zalloc(1, sizeof *keyspace->loaded);
    }
    struct loaded_values *loaded = keyspace->loaded;
    for (struct loaded_value *value = loaded->values; value < loaded->values + loaded->n; value++) {
        if (value->project == place.project && value->epoch == place.epoch &&
            slice_equal(buffer_slice(&value->name), key->name)) {
            return value;
        }
    }
    while (loaded->n == LOADED_VALUES_MAX ||
           (loaded->n > 0 && loaded->bytes + key->size > LOADED_BYTES_MAX)) {
        drop_newest(loaded);
    }
    struct loaded_value *value = &loaded->values[loaded->n++];
    *value =
        (struct loaded_value){.project = place.project, .epoch = place.epoch, .size = key->size};
    buffer_assign(&value->name, key->name);
    loaded->bytes += key->size;
    if (loaded->n > 1) {
        operation_reserve_memory(op->context, (int64_t)loaded->bytes);
    }
    budget_charge_bytes(&keyspace->budget, key->size);
    /* The limit on replies does not bound a pipeline of reads such as GETBIT. */
    if (key->size > ROW_PACKED_MAX) {
        (void)key_walk_admit(op, (unsigned)(key->size / REPLAY_BYTES_PER_US));
    }
    return value;
}

struct slice keyspace_view(struct operation *op, const struct key *key, uint64_t examined_bytes) {
    struct operation_context *context = op->context;
    struct keyspace *keyspace = context->keyspace;
    ASSERT(op->batch == NULL);
    if (!key->exists || context->code != ERROR_NONE) {
        return (struct slice){0};
    }
    budget_charge_bytes(&keyspace->budget, examined_bytes);
    keyspace_count_work(keyspace, 0, examined_bytes);
    struct slice value = {0};
    struct buffer *copy = key->fresh_bytes == 0 ? &find_or_add(op, key)->copy : NULL;
    if (copy != NULL && copy->size > 0) {
        return buffer_slice(copy);
    }
    if (context->code == ERROR_NONE) {
        context->code = row_view(keyspace, op->project, key->name, copy, &value, context->error);
    }
    return value;
}

bool keyspace_charge_string_work(struct operation *op, uint64_t units) {
    struct keyspace *keyspace = op->context->keyspace;
    ASSERT(op->batch == NULL);
    budget_charge_work(&keyspace->budget, units);
    keyspace_count_work(keyspace, units / BUDGET_UNITS_PER_US, 0);
    if (op->project != NULL) {
        (void)key_walk_admit(op, (unsigned)(units / BUDGET_UNITS_PER_US));
    }
    if (keyspace->budget.total.work == 0 && operation_may_continue(op)) {
        op->failure = REFUSAL_WORK;
    }
    return operation_may_continue(op);
}

uint8_t *keyspace_edit(struct operation *op, const struct key *key, uint64_t size) {
    ASSERT(size >= key->size);
    if (!keyspace_admit_value(op, key, size)) {
        return NULL;
    }
    struct slice value = keyspace_view(op, key, 0);
    return op->context->code == ERROR_NONE
               ? row_edit(op->context->keyspace, op->project, key, value, (size_t)size,
                          op->audience | keyspace_string_event(op))
               : NULL;
}

void keyspace_save_bytes(const struct operation *op, uint8_t *bytes, size_t size) {
    lsm_save_bytes(op->context->keyspace->lsm, bytes, size);
}
