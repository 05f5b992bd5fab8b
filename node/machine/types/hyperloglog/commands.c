/* PFADD, PFCOUNT and PFMERGE.
 *
 * In Redis, PFCOUNT stores the cached count. Here it is a read that any replica can serve, so the
 * infrequent writes store the count instead: PFMERGE, and the PFADD that creates a key. A later
 * PFADD only marks it as stale. */
#include "base/limits.h"
#include "node/machine/keyspace/keyspace.h"
#include "node/machine/types/hyperloglog/encoding.h"

/* Charges in the units of budget.h. They decide results, so a change needs a feature level. */
enum { WORK_PER_KEY = 8, HASHED_BYTES_PER_WORK = 16 };

/* Charges for decoding, encoding or counting a sketch whose encoding has this size. Empty registers
 * are skipped quickly. */
static bool charge_pass(struct operation *op, uint64_t size, uint64_t own_work) {
    const struct charges *charges = keyspace_charges(op);
    return keyspace_charge_string_work(
        op, own_work + charges->sketch_work + charge_at_rate(size, charges->sketch_bytes_per_work));
}

struct stored_hll {
    struct key key;
    struct slice value;         /* valid until the next lookup */
    enum hll_encoding encoding; /* HLL_SPARSE for a missing key */
};

/* A value that is too large to be a HyperLogLog is refused without being read. */
static bool look_up(struct operation *op, struct slice name, struct stored_hll *stored) {
    *stored = (struct stored_hll){.key = keyspace_get(op, name, NULL), .encoding = HLL_SPARSE};
    if (stored->key.size > HLL_SIZE_MAX) {
        stored->encoding = HLL_INVALID;
    } else if (stored->key.exists) {
        stored->value = keyspace_view(op, &stored->key, 0);
        stored->encoding = hll_encoding_of(stored->value);
    }
    return keyspace_charge_string_work(op, WORK_PER_KEY) &&
           (stored->encoding != HLL_INVALID || OP_REFUSE(op, REFUSAL_NOT_HLL));
}

static bool merge(struct operation *op, struct hll_sketch *sketch,
                  const struct stored_hll *stored) {
    if (!stored->key.exists) {
        return true;
    }
    uint64_t work =
        stored->encoding == HLL_DENSE
            ? keyspace_charges(op)->dense_pass_work
            : charge_at_rate(stored->value.size, keyspace_charges(op)->sparse_bytes_per_work);
    return charge_pass(op, stored->value.size, work) &&
           (hll_merge(sketch, stored->value) || OP_REFUSE(op, REFUSAL_CORRUPT_HLL));
}

/* Merges the keys in the remaining arguments. As in Redis, the union is dense if any of them is. */
static bool merge_keys(struct operation *op, uint32_t n_keys, struct hll_sketch *sketch,
                       enum hll_encoding *encoding) {
    *encoding = HLL_SPARSE;
    if (n_keys > LIMIT_COMBINED_KEYS) {
        return OP_REFUSE(op, REFUSAL_COMBINED_KEYS, .numbers = {LIMIT_COMBINED_KEYS});
    }
    for (uint32_t i = 0; i < n_keys; i++) {
        struct stored_hll source;
        if (!look_up(op, next_arg(op), &source) || !merge(op, sketch, &source)) {
            return false;
        }
        *encoding = source.encoding == HLL_DENSE ? HLL_DENSE : *encoding;
    }
    return true;
}

/* ---- PFADD ---- */

static void add_to_dense(struct operation *op, const struct stored_hll *stored) {
    uint8_t *edited = NULL;
    while (op->args.rest.size > 0) {
        const struct hll_sample sample = hll_sample_of(next_arg(op));
        if (sample.rank <=
            hll_dense_get(edited != NULL ? edited : stored->value.data, sample.index)) {
            continue;
        }
        result_set_integer(op->result, 1);
        if (edited == NULL) {
            edited = keyspace_edit(op, &stored->key, HLL_DENSE_SIZE);
            if (edited == NULL) {
                return;
            }
            keyspace_save_bytes(op, edited, HLL_DENSE_SIZE);
        }
        hll_dense_set(edited, sample.index, sample.rank);
    }
}

static void add_to_sparse(struct operation *op, const struct stored_hll *stored,
                          uint64_t max_value) {
    struct hll_sketch sketch = {0};
    if (!merge(op, &sketch, stored)) {
        return;
    }
    bool has_changed = !stored->key.exists;
    while (op->args.rest.size > 0) {
        const struct hll_sample sample = hll_sample_of(next_arg(op));
        has_changed |= hll_raise(&sketch, sample.index, sample.rank);
    }
    if (!has_changed || !charge_pass(op, stored->key.size, keyspace_charges(op)->encoding_work)) {
        return;
    }
    struct buffer value = hll_encode(&sketch, HLL_SPARSE);
    if (!stored->key.exists) {
        hll_cache_count(value.data, hll_estimate(&sketch));
    }
    result_set_integer(op->result, 1);
    if (keyspace_check_size(op, value.size, max_value)) {
        keyspace_update(op, &stored->key, buffer_slice(&value));
    }
    buffer_free(&value);
}

void apply_pfadd(struct operation *op) {
    struct slice name = next_arg(op);
    uint64_t max_value = next_number(op);
    struct stored_hll stored;
    if (!look_up(op, name, &stored) ||
        !keyspace_charge_string_work(op, op->args.rest.size / HASHED_BYTES_PER_WORK)) {
        return;
    }
    result_set_integer(op->result, 0);
    if (stored.encoding == HLL_DENSE) {
        add_to_dense(op, &stored);
    } else {
        add_to_sparse(op, &stored, max_value);
    }
}

void apply_pfcreate(struct operation *op) {
    apply_pfadd(op);
}

/* ---- PFCOUNT ---- */

/* The charges for the sources cover the registers that are in use. */
static void reply_estimate(struct operation *op, const struct hll_sketch *sketch) {
    if (charge_pass(op, 0, keyspace_charges(op)->dense_pass_work)) {
        result_set_integer(op->result, hll_estimate(sketch));
    }
}

/* A sparse value is decoded even if it has a count, so that corruption is always reported. */
static void count_one_key(struct operation *op, struct hll_sketch *sketch) {
    struct stored_hll stored;
    if (!look_up(op, next_arg(op), &stored)) {
        return;
    }
    int64_t cached = stored.key.exists ? hll_cached_count(stored.value) : 0;
    if ((cached < 0 || stored.encoding == HLL_SPARSE) && !merge(op, sketch, &stored)) {
        return;
    }
    if (cached < 0) {
        reply_estimate(op, sketch);
    } else {
        result_set_integer(op->result, cached);
    }
}

void read_pfcount(struct operation *op) {
    struct hll_sketch sketch = {0};
    enum hll_encoding encoding;
    if (op->command->n_args == 1) {
        count_one_key(op, &sketch);
    } else if (merge_keys(op, op->command->n_args, &sketch, &encoding)) {
        reply_estimate(op, &sketch);
    }
}

/* ---- PFMERGE ---- */

void apply_pfmerge(struct operation *op) {
    struct slice name = next_arg(op);
    uint64_t max_value = next_number(op);
    struct hll_sketch sketch = {0};
    enum hll_encoding encoding;
    struct stored_hll destination;
    if (!merge_keys(op, op->command->n_args - 2, &sketch, &encoding) ||
        !charge_pass(op, 0,
                     keyspace_charges(op)->encoding_work + keyspace_charges(op)->dense_pass_work) ||
        !look_up(op, name, &destination)) {
        return;
    }
    struct buffer value = hll_encode(&sketch, encoding);
    hll_cache_count(value.data, hll_estimate(&sketch));
    if (slice_equal(buffer_slice(&value), destination.value)) {
        keyspace_notify(op, MACHINE_EVENT_PFADD, name); /* Redis reports every merge. */
    } else if (keyspace_check_size(op, value.size, max_value)) {
        keyspace_update(op, &destination.key, buffer_slice(&value));
    }
    buffer_free(&value);
}
