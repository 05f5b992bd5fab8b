/* Invariants of committed command entries. Their times never decrease, even across leaders.
 *
 * A client's write appears in the log once. Its gateway resends it only if the previous attempt can
 * no longer take effect. Two commands with the same gateway and sequence number are therefore a
 * duplicate write, even if no client could notice. */
#include <string.h>

#include "node/machine/codec/command.h"
#include "tests/sim/cluster.h"

struct logged_write {
    struct gateway_request_id request_id; /* node 0 marks a free slot */
    unsigned shard;
    uint64_t index; /* the entry's log index */
};

/* The newest entry of each shard. */
static struct newest {
    uint64_t index;
    uint64_t time_ms;
} newest[SIM_SHARDS];

/* A hash table with open addressing that is at most half full. */
static struct logged_write *slots;
static uint64_t n_slots; /* a power of two, or 0 */
static uint64_t n_used;

static bool is_same(const struct logged_write *a, const struct logged_write *b) {
    return a->request_id.sequence == b->request_id.sequence &&
           a->request_id.boot == b->request_id.boot && a->request_id.node == b->request_id.node &&
           a->shard == b->shard;
}

static struct logged_write *find(const struct logged_write *wanted) {
    uint64_t hash = wanted->request_id.sequence * 0x9E3779B97F4A7C15U ^
                    (wanted->request_id.boot + wanted->request_id.node) * 0xC2B2AE3D27D4EB4FU;
    uint64_t at = (hash ^ hash >> 32) & (n_slots - 1);
    while (slots[at].request_id.node != 0 && !is_same(&slots[at], wanted)) {
        at = (at + 1) & (n_slots - 1);
    }
    return &slots[at];
}

static void grow(void) {
    struct logged_write *old = slots;
    uint64_t n_old = n_slots;
    n_slots = n_old == 0 ? 4096 : 2 * n_old;
    slots = sim_alloc(n_slots * sizeof *slots);
    for (uint64_t i = 0; i < n_old; i++) {
        if (old[i].request_id.node != 0) {
            *find(&old[i]) = old[i];
        }
    }
    sim_free(old);
}

static void note(const struct logged_write *logged_write) {
    if (2 * n_used >= n_slots) {
        grow();
    }
    struct logged_write *there = find(logged_write);
    if (there->request_id.node == 0) {
        *there = *logged_write;
        n_used++;
    } else if (there->index != logged_write->index) {
        sim_fail("TWICE shard %u: entries %llu and %llu both carry write %llu of node %u",
                 logged_write->shard, (unsigned long long)there->index,
                 (unsigned long long)logged_write->index,
                 (unsigned long long)logged_write->request_id.sequence,
                 logged_write->request_id.node);
    }
}

static bool has_script_effects(const struct command *command) {
    return command_is_script_effects(command->kind == COMMAND_ONCE
                                         ? command_view(command_unwrap_once(command)).kind
                                         : command->kind);
}

void origins_note_split(unsigned child, uint64_t index, uint64_t time_ms) {
    newest[child] = (struct newest){index, time_ms};
}

void origins_note_committed(unsigned shard, uint64_t index, struct slice entry) {
    struct command_batch batch;
    struct command command;
    struct error error = {0};
    struct logged_write logged_write = {.shard = shard, .index = index};
    if (command_batch_decode(entry, &batch, &error) != ERROR_NONE) {
        sim_fail("ENTRY shard %u: %llu is no batch: %s", shard, (unsigned long long)index,
                 error.message);
    }
    if (index > newest[shard].index && batch.time_ms < newest[shard].time_ms) {
        sim_fail("TIME shard %u: entry %llu is from before the one in front of it", shard,
                 (unsigned long long)index);
    }
    newest[shard] = (struct newest){index, batch.time_ms};
    for (unsigned i = 0; i < batch.count; i++) {
        if (command_batch_next(&batch, &logged_write.request_id, &command, &error) != ERROR_NONE) {
            sim_fail("ENTRY shard %u: command %u of %llu: %s", shard, i, (unsigned long long)index,
                     error.message);
        }
        /* A script's effects are proposed again if they were not applied. */
        if (logged_write.request_id.node != 0 && command.kind != COMMAND_FENCE &&
            !has_script_effects(&command)) {
            note(&logged_write);
        }
    }
}
