#include "node/machine/exec/splits.h"

#include "base/mem.h"
#include "node/machine/codec/project_name.h"
#include "node/machine/exec/once/once_store.h"
#include "node/machine/keyspace/context.h"

static void save(struct catalog *catalog) {
    struct buffer bytes = {0};
    slot_map_encode(&catalog->slots, &bytes);
    statement_queue(&catalog->statements, STATEMENT_SPLITS_MAKE, NULL, 0);
    STATEMENT_QUEUE(&catalog->statements, STATEMENT_SPLITS_PUT, SQL_BYTES(buffer_slice(&bytes)));
    buffer_free(&bytes);
    catalog->state.split_steps = slot_map_steps(&catalog->slots);
}

/* ---- shard 0: the list ---- */

/* Returns false and sets an error result if the split is not possible. */
static bool check_plan(struct operation *op, uint64_t child, const struct split *split) {
    const struct slot_map *slots = &op->context->catalog->slots;
    unsigned all = slot_map_count(slots, split->parent, 0, SLOT_COUNT - 1);
    unsigned taken = slot_map_count(slots, split->parent, split->first, split->last);
    if (slot_map_unsettled_split(slots) != NULL || child != slot_map_shards(slots)) {
        OP_REFUSE(op, REFUSAL_SPLIT_RUNNING);
    } else if (child >= LIMIT_SHARDS) {
        result_set_error(op->result, ERROR_TOOBIG, "a cluster has at most %d shards", LIMIT_SHARDS);
    } else if (all == 1) {
        result_set_error(op->result, ERROR_INVALID,
                         "shard %u has a single slot, and cannot be split", split->parent);
    } else if (taken == 0 || taken == all) {
        OP_REFUSE(op, REFUSAL_SPLIT_RANGE, .numbers = {split->parent});
    }
    return operation_may_continue(op);
}

void apply_plan_split(struct operation *op) {
    struct slot_map *slots = &op->context->catalog->slots;
    uint64_t founded = next_number(op);
    uint64_t child = next_number(op);
    struct split split = {0};
    split.parent = (uint16_t)next_number(op);
    split.first = (uint16_t)(next_number(op) % SLOT_COUNT);
    split.last = (uint16_t)(next_number(op) % SLOT_COUNT);
    if (slots->n_splits == 0) {
        slots->n_bootstrap_shards = founded > 0 && founded <= LIMIT_SHARDS ? (unsigned)founded : 1;
    }
    if (check_plan(op, child, &split) && slot_map_record_split(slots, (unsigned)child, split)) {
        save(op->context->catalog);
        result_set_integer(op->result, (int64_t)child);
    }
}

static bool read_list(struct operation *op, struct slot_map *splits) {
    if (!slot_map_decode(next_arg(op), splits)) {
        op->context->code =
            error_set(op->context->error, ERROR_CORRUPT, "the list of splits is invalid");
    }
    return operation_may_continue(op);
}

/* The command carries the whole list, because after `recover` this shard may lack a planned split
 * that the parent knows. */
void apply_note_split(struct operation *op) {
    struct slot_map *slots = &op->context->catalog->slots;
    struct slot_map splits;
    if (!read_list(op, &splits)) {
        return;
    }
    slots->n_bootstrap_shards =
        slots->n_splits == 0 ? splits.n_bootstrap_shards : slots->n_bootstrap_shards;
    if (slot_map_merge(slots, &splits)) {
        save(op->context->catalog);
    }
    slot_map_free(&splits);
}

/* ---- parent and child ---- */

bool splits_would_take_effect(const struct catalog *catalog, const struct slot_map *splits) {
    const struct split *planned = slot_map_unsettled_split(splits);
    return planned != NULL && planned->index == 0 &&
           slot_map_steps(&catalog->slots) <= slot_map_steps(splits) &&
           (planned->parent == catalog->shard || slot_map_newest(splits) == catalog->shard);
}

/* The dropped projects continue to exist in the other shard, so no change events are emitted. */
static void drop_unowned_projects(struct keyspace *keyspace) {
    struct catalog *catalog = keyspace->catalog;
    struct projects *projects = &catalog->projects;
    struct machine_events *events = keyspace->events;
    bool *is_dropped = mem_zalloc(projects->count, sizeof *is_dropped);
    keyspace->events = NULL;
    slot_map_build_index(&catalog->slots);
    for (size_t i = 0; i < projects->count; i++) {
        is_dropped[i] = !catalog_owns(catalog, project_name(projects->by_id[i]));
        if (is_dropped[i]) {
            keyspace_retire_project(keyspace, projects->by_id[i]);
        }
    }
    projects_remove_some(projects, is_dropped);
    keyspace->events = events;
    mem_free(is_dropped);
}

/* A duplicate entry for the same split, proposed by another leader, has no effect. */
void apply_split(struct operation *op) {
    struct slot_map splits;
    if (!read_list(op, &splits) || !splits_would_take_effect(op->context->catalog, &splits)) {
        slot_map_free(&splits);
        return;
    }
    splits.splits[splits.n_splits - 1].index = op->context->index;
    slot_map_free(&op->context->catalog->slots);
    op->context->catalog->slots = splits;
    save(op->context->catalog);
    drop_unowned_projects(op->context->keyspace);
    once_release_moved(op->context->executor, op->context->now_ms);
}

void splits_catch_up(struct keyspace *keyspace, const struct slot_map *known) {
    struct catalog *catalog = keyspace->catalog;
    if (known->n_splits == 0) {
        return;
    }
    if (slot_map_steps(known) >= slot_map_steps(&catalog->slots)) {
        slot_map_free(&catalog->slots);
        catalog->slots.n_bootstrap_shards = known->n_bootstrap_shards;
        (void)slot_map_merge(&catalog->slots, known);
        save(catalog);
    }
    drop_unowned_projects(keyspace);
}

/* ---- where to split ---- */

void read_split_point(struct operation *op) {
    uint64_t by = next_number(op);
    uint64_t *weights = mem_zalloc(SLOT_COUNT, sizeof *weights);
    uint64_t now_ms = catalog_now_ms(op->context->catalog);
    uint64_t all = 0, most_work = 0, costliest = 0;
    for (size_t i = 0; i < op->context->catalog->projects.count; i++) {
        const struct project *each = op->context->catalog->projects.by_id[i];
        if (project_has_trait(each, KIND_IN_SHARD_0 | KIND_INTERNAL_ROWS)) {
            continue;
        }
        uint64_t work = by == SPLIT_BY_LOAD ? request_rate_of(each->work_rate, now_ms) : 0;
        uint64_t weight = by == SPLIT_BY_LOAD    ? request_rate_of(each->rate, now_ms) + work
                          : by == SPLIT_BY_BYTES ? each->used_bytes
                                                 : 1;
        if (work > most_work) {
            most_work = work;
            costliest = project_slot(project_name(each));
        }
        weights[project_slot(project_name(each))] += weight;
        all += weight;
    }
    uint64_t best = 0;
    uint64_t lighter = 0;
    uint64_t below = 0;
    for (unsigned slot = 0; slot < SLOT_COUNT; below += weights[slot++]) {
        uint64_t less = below < all - below ? below : all - below;
        if (less > lighter && weights[slot] > 0) {
            best = slot;
            lighter = less;
        }
    }
    mem_free(weights);
    op->result->kind = RESULT_INTEGERS;
    buffer_put_u64(&op->result->data, best);
    buffer_put_u64(&op->result->data, lighter);
    buffer_put_u64(&op->result->data, all);
    buffer_put_u64(&op->result->data, costliest);
    buffer_put_u64(&op->result->data, most_work);
}
