/* CLUSTER SPLIT, ISOLATE and SPLITS: docs/splits.md. */
#include <string.h>

#include "base/mem.h"
#include "base/number.h"
#include "node/commands/handlers.h"
#include "node/machine/codec/project_name.h"
#include "node/metrics/status.h"
#include "protocol/resp.h"

enum { PLAN_NUMBERS = 5 };

/* The command whose result the step is waiting for. */
enum split_stage { FINDING_POINT, PLANNING, UPDATING_SHARD_0, PLANNING_AGAIN };

struct split_step {
    struct call_step base;
    enum split_stage stage;
    uint64_t plan[PLAN_NUMBERS];
    unsigned parent;
};

static void set_step_command(struct call_step *step, const struct session *session, unsigned shard,
                             enum command_kind kind, const uint64_t *numbers, unsigned n) {
    const struct command command = {.kind = kind};
    call_step_prepare(step, session, &command, NULL, 0);
    step->command.size = 0;
    command_encode_numbers(&step->command, &command, numbers, n);
    step->shard = shard;
}

static void prepare_plan(struct split_step *step, const struct session *session, unsigned first,
                         unsigned last) {
    const struct slot_map *slots = session_slots(session);
    const uint64_t plan[] = {slots->n_bootstrap_shards, slot_map_shards(slots), step->parent, first,
                             last};
    memcpy(step->plan, plan, sizeof step->plan);
    set_step_command(&step->base, session, 0, COMMAND_PLAN_SPLIT, step->plan, PLAN_NUMBERS);
    step->stage = PLANNING;
}

/* A node can report a split as done before shard 0 has recorded that. */
static bool shard_0_may_be_behind(const struct session *session, const struct result *result) {
    const struct slot_map *slots = session_slots(session);
    return result->kind == RESULT_ERROR && result->code == ERROR_BUSY && slots->n_splits > 0 &&
           slot_map_unsettled_split(slots) == NULL;
}

static void prepare_shard_0_update(struct split_step *step, const struct session *session) {
    const struct command command = {.kind = COMMAND_NOTE_SPLIT};
    struct buffer list = {0};
    slot_map_encode(session_slots(session), &list);
    const struct slice arg = buffer_slice(&list);
    call_step_prepare(&step->base, session, &command, &arg, 1);
    buffer_free(&list);
    step->base.shard = 0;
    step->stage = UPDATING_SHARD_0;
}

/* If the shard is empty or one slot has all the data, the slot range is halved. */
static bool continue_split(struct call_step *base, struct session *session,
                           const struct result *result, struct buffer *out) {
    struct split_step *step = (struct split_step *)base;
    (void)out;
    if (result->kind == RESULT_INTEGERS) {
        struct reader numbers = reader_make(buffer_slice(&result->data));
        unsigned slot = (unsigned)reader_u64(&numbers);
        if (reader_u64(&numbers) == 0) {
            slot = slot_map_middle(session_slots(session), step->parent);
        }
        prepare_plan(step, session, slot, SLOT_COUNT - 1);
        base->again = true;
    } else if (step->stage == PLANNING && shard_0_may_be_behind(session, result)) {
        prepare_shard_0_update(step, session);
        base->again = true;
    } else if (step->stage == UPDATING_SHARD_0 && result->kind != RESULT_ERROR) {
        /* The plan names the same child, so shard 0 still rejects it if another split came first.
         */
        set_step_command(base, session, 0, COMMAND_PLAN_SPLIT, step->plan, PLAN_NUMBERS);
        step->stage = PLANNING_AGAIN;
        base->again = true;
    }
    return false;
}

/* Returns NULL after an error reply. */
static struct split_step *begin(struct call *call, unsigned parent) {
    if (!call_check_level(call, MACHINE_LEVEL_3)) {
        return NULL;
    }
    struct split_step *step = mem_zalloc(1, sizeof *step);
    step->base.done = continue_split;
    step->base.blocks = true;
    step->parent = parent;
    return step;
}

void verb_cluster_split(struct call *call) {
    const uint64_t by_bytes = SPLIT_BY_BYTES;
    unsigned n_shards = slot_map_shards(session_slots(call->session));
    int64_t shard;
    if (!number_parse_integer(call->argv[2], &shard) || shard < 0 || shard >= n_shards) {
        call_error(call, ERROR_GENERIC, "shard is not a number from 0 to %u", n_shards - 1);
        return;
    }
    struct split_step *step = begin(call, (unsigned)shard);
    if (step != NULL) {
        set_step_command(&step->base, call->session, step->parent, COMMAND_SPLIT_POINT, &by_bytes,
                         1);
        call_submit_step(call, &step->base);
    }
}

void verb_cluster_isolate(struct call *call) {
    if (!call_check_project(call, call->argv[2])) {
        return;
    }
    unsigned slot = project_slot(call->argv[2]);
    struct split_step *step = begin(call, slot_map_owner(session_slots(call->session), slot));
    if (step != NULL) {
        prepare_plan(step, call->session, slot, slot);
        call_submit_step(call, &step->base);
    }
}

void verb_cluster_splits(struct call *call) {
    const struct slot_map *slots = session_slots(call->session);
    struct buffer *out = call_reply(call);
    resp_write_array(out, slots->n_splits);
    for (unsigned i = 0; i < slots->n_splits; i++) {
        const struct split *split = &slots->splits[i];
        resp_write_map(out, 6, call_resp_version(call));
        resp_write_number_field(out, "shard", slots->n_bootstrap_shards + i);
        resp_write_number_field(out, "parent", split->parent);
        resp_write_number_field(out, "first_slot", split->first);
        resp_write_number_field(out, "last_slot", split->last);
        resp_write_number_field(out, "index", split->index);
        resp_write_text_field(out, "state",
                              split->is_settled   ? "done"
                              : split->index != 0 ? "electing"
                                                  : "planned");
    }
}
