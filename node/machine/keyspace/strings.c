/* Reads and changes parts of strings. A request loads each value once, however many of its commands
 * use it, so that a transaction can test and set thousands of bits in a large Bloom filter. */
#include "node/lsm/row/digest.h"
#include "node/machine/keyspace/charges.h"
#include "node/machine/keyspace/key_walk.h"
#include "node/machine/keyspace/loaded_values.h"

static struct loaded_value *newest(const struct loaded_values *loaded) {
    return LIST_ENTRY(loaded->list.prev, struct loaded_value, link);
}

/* Any command may hold one value beyond its budget. */
static void charge_loaded(struct keyspace *keyspace) {
    const struct loaded_values *loaded = keyspace->loaded;
    uint64_t bytes = loaded->table.count > 0 ? loaded->bytes - newest(loaded)->bytes : 0;
    budget_set_loaded(&keyspace->budget,
                      charges_of(keyspace)->counts_loaded_values ? (int64_t)bytes : 0);
}

/* Loaded values leave half of the budget to the request's writes. A script's replay has no memory
 * limit of its own, so the entry's applies. */
static bool has_room(const struct operation_context *context, uint64_t size) {
    const struct keyspace *keyspace = context->keyspace;
    const struct loaded_values *loaded = keyspace->loaded;
    const struct charges *charges = charges_of(keyspace);
    if (!charges->counts_loaded_values) {
        return loaded->table.count < charges->loaded_values_max &&
               loaded->bytes + size <= charges->loaded_bytes_max;
    }
    int64_t limit =
        keyspace->is_mirror ? keyspace->budget.total.max_bytes : (int64_t)context->budget_bytes;
    return keyspace->budget.row_bytes + (int64_t)loaded->bytes <= limit / 2;
}

/* Dropping the newest value keeps most of them loaded while a request cycles through too many. */
static struct loaded_value *find_or_add(struct operation *op, const struct key *key) {
    struct keyspace *keyspace = op->context->keyspace;
    const struct internal_key place = internal_key_of(op->project, key->name);
    if (keyspace->loaded == NULL) {
        keyspace->loaded = mem_zalloc(1, sizeof *keyspace->loaded);
        list_init(&keyspace->loaded->list);
    }
    struct loaded_values *loaded = keyspace->loaded;
    uint64_t hash =
        digest_bytes((uintptr_t)loaded, key->name); /* Clients cannot predict the seed. */
    HASH_EACH_MATCH(struct loaded_value, value, &loaded->table, node, hash) {
        if (value->project == place.project && value->epoch == place.epoch &&
            slice_equal(buffer_slice(&value->name), key->name)) {
            return value;
        }
    }
    while (loaded->table.count > 0 && !has_room(op->context, key->size)) {
        loaded_values_drop(loaded, newest(loaded));
    }
    uint64_t overhead =
        charges_of(keyspace)->counts_loaded_values ? BUDGET_ROW_BYTES + key->name.size : 0;
    struct loaded_value *value = mem_alloc(sizeof *value);
    *value = (struct loaded_value){
        .project = place.project, .epoch = place.epoch, .bytes = key->size + overhead};
    buffer_assign(&value->name, key->name);
    hash_table_insert(&loaded->table, &value->node, hash);
    list_push(&loaded->list, &value->link);
    loaded->bytes += value->bytes;
    charge_loaded(keyspace);
    if (loaded->table.count > 1) {
        operation_reserve_memory(op->context,
                                 (int64_t)loaded->bytes - keyspace->budget.loaded_bytes);
    }
    charge_whole_string(keyspace, key->size);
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
        keyspace_take_value_slot(keyspace, copy->size);
        return buffer_slice(copy);
    }
    if (context->code == ERROR_NONE) {
        context->code = row_view(keyspace, op->project, key->name, copy, &value, context->error);
    }
    return value;
}

void keyspace_reserve_value(const struct operation *op, struct buffer *value, size_t size) {
    keyspace_take_value_slot(op->context->keyspace, size);
    buffer_reserve(value, size);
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
    if (op->context->code != ERROR_NONE) {
        return NULL;
    }
    /* The memtable rounds sizes up, so a growing value moves rarely enough to charge only growth.
     */
    struct keyspace *keyspace = op->context->keyspace;
    uint64_t copied = key->fresh_bytes > 0 ? size - key->size : size;
    keyspace_count_work(keyspace, 0, copied);
    charge_whole_string(keyspace, copied);
    uint8_t *edited = row_edit(keyspace, op->project, key, value, (size_t)size,
                               op->audience | keyspace_string_event(op));
    if (key->exists && key->fresh_bytes == 0 && charges_of(keyspace)->counts_loaded_values) {
        /* The memtable has the value from now on. */
        loaded_values_drop(keyspace->loaded, find_or_add(op, key));
        charge_loaded(keyspace);
    }
    return edited;
}

void keyspace_save_bytes(const struct operation *op, uint8_t *bytes, size_t size) {
    lsm_save_bytes(op->context->keyspace->lsm, bytes, size);
}
