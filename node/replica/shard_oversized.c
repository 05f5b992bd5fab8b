/* Grants the claims that node/replica/oversized_entries.h describes. */
#include "base/threshold.h"
#include "node/replica/shard_internal.h"

enum {
    WAITER_GONE_MS = 1000, /* A replica that has stopped asking loses its place. */
    STALLED_MS = 60000     /* A holder may be waiting for disk space, so it cannot count forever. */
};

/* Rows that the disk has no room for have a limit of their own (node/worker/job_memory.h). */
static bool occupies_memory(const struct shard *shard, uint64_t index) {
    const struct machine_state *state = &shard->state;
    if (state->applied_index < index) {
        return shard_is_fetching(shard) || shard_is_applying(shard);
    }
    return state->flushed_index < index && state->is_full && !state->lacks_space;
}

static bool is_in_use(const struct shard *shard, uint64_t now_ms) {
    const struct oversized_claim *claim = &shard->oversized;
    if (list_empty(&claim->link)) {
        return false;
    }
    if (!claim->is_granted) {
        return now_ms < claim->asked_ms + WAITER_GONE_MS;
    }
    return now_ms < claim->asked_ms + STALLED_MS && occupies_memory(shard, claim->index);
}

/* A new leader's shard serves nobody until it has applied its backlog, so it waits only for other
 * leaders. This function also removes the claims that have ended. */
static bool has_room_before(struct oversized_entries *entries, const struct shard *asker,
                            uint64_t now_ms) {
    uint64_t oversized_bytes = entries->max_bytes, bytes = 0;
    LIST_EACH_SAFE(struct shard, shard, &entries->line, oversized.link) {
        if (shard == asker || bytes >= THRESHOLD(oversized_bytes)) {
            break;
        }
        if (!is_in_use(shard, now_ms)) {
            list_remove(&shard->oversized.link);
        } else if (shard_lead_term(asker) == 0 || shard_lead_term(shard) != 0) {
            bytes += shard->oversized.bytes;
        }
    }
    return bytes < THRESHOLD(oversized_bytes);
}

/* A trial has emptied the other replicas, and would end if its entry had to wait. Holders may be
 * waiting for a replica with stranded rows to reach the deletion that frees them. */
static bool needs_no_claim(const struct shard *shard, uint64_t index) {
    return (shard_lead_term(shard) != 0 && index > shard_inherited_index(shard)) ||
           shard->options.replay->on_trial == shard || shard->state.stranded_bytes > 0;
}

static bool is_waiting(const struct shard *shard) {
    const struct oversized_claim *claim = &shard->oversized;
    return !claim->is_granted && !list_empty(&claim->link) && is_in_use(shard, shard_now_ms(shard));
}

bool shard_claim_oversized_entry(struct shard *shard, uint64_t index, uint64_t bytes) {
    struct oversized_entries *entries = &shard->options.replay->oversized;
    struct oversized_claim *claim = &shard->oversized;
    if (needs_no_claim(shard, index)) {
        return true;
    }
    uint64_t now_ms = shard_now_ms(shard);
    if (!is_waiting(shard)) {
        list_move(&entries->line, &claim->link);
        claim->queued_ms = now_ms;
    }
    claim->index = index;
    claim->bytes = bytes;
    claim->asked_ms = now_ms;
    claim->is_granted = has_room_before(entries, shard, now_ms);
    return claim->is_granted;
}

bool shard_awaits_oversized_entry(const struct shard *shard) {
    return is_waiting(shard) && shard->oversized.asked_ms < shard->oversized.queued_ms + STALLED_MS;
}
