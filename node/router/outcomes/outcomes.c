#include "node/router/outcomes/outcomes.h"

#include <string.h>

#include "base/mem.h"
#include "base/threshold.h"

/* The records of one job. */
struct block {
    struct list_node link; /* in outcomes->blocks */
    unsigned shard;
    uint64_t last_index;
    uint64_t at_ms;
    size_t size;
    uint8_t records[];
};

struct large_result {
    struct list_node link; /* in outcomes->large */
    unsigned shard;
    uint64_t at_ms;
    struct job_result kept; /* borrows `data` */
    struct slice project;   /* borrows the end of `data` */
    uint8_t data[];
};

struct shard_outcomes {
    struct log_position applied;
    uint64_t since;           /* Results up to this index may be missing for any gateway. */
    struct job_voters voters; /* No results are cached for these nodes. */
    struct former_voter {
        uint32_t node; /* No results were cached for this node up to the index `until`. */
        uint64_t until;
    } former[LIMIT_VOTERS];
    unsigned next_former;
};

struct outcomes {
    uint64_t keep_ms;
    bool is_placed;
    uint64_t bytes;
    struct list_node blocks; /* oldest first */
    uint64_t large_bytes, large_bytes_max;
    struct memory_charger charger;
    struct list_node large; /* oldest first */
    struct buffer scratch;
    struct shard_outcomes shards[];
};

struct outcomes *outcomes_new(unsigned n_shards, uint64_t keep_ms, uint64_t large_bytes_max,
                              struct memory_charger charger) {
    struct outcomes *outcomes =
        mem_zalloc(1, sizeof *outcomes + n_shards * sizeof outcomes->shards[0]);
    outcomes->keep_ms = keep_ms;
    outcomes->large_bytes_max = large_bytes_max;
    outcomes->charger = charger;
    list_init(&outcomes->blocks);
    list_init(&outcomes->large);
    return outcomes;
}

static void mark_incomplete_until(struct shard_outcomes *shard, uint64_t index) {
    shard->since = index > shard->since ? index : shard->since;
}

static struct block *oldest_of(const struct outcomes *outcomes) {
    struct list_node *first = list_first(&outcomes->blocks);
    return first != NULL ? LIST_ENTRY(first, struct block, link) : NULL;
}

static void drop(struct outcomes *outcomes, struct block *block) {
    mark_incomplete_until(&outcomes->shards[block->shard], block->last_index);
    outcomes->bytes -= sizeof *block + block->size;
    list_remove(&block->link);
    mem_free(block);
}

static void charge_large(struct outcomes *outcomes, const struct large_result *large, int sign) {
    int64_t bytes = sign * (int64_t)large->kept.result.data.size;
    outcomes->large_bytes += (uint64_t)bytes;
    memory_charger_add(&outcomes->charger, large->project, MEMORY_FORWARDED, bytes);
}

static void drop_large(struct outcomes *outcomes, struct large_result *large) {
    charge_large(outcomes, large, -1);
    list_remove(&large->link);
    mem_free(large);
}

static void expire_large(struct outcomes *outcomes, uint64_t now_ms) {
    LIST_DRAIN(struct large_result, large, &outcomes->large, link) {
        if (now_ms < large->at_ms + outcomes->keep_ms) {
            return;
        }
        drop_large(outcomes, large);
    }
}

void outcomes_free(struct outcomes *outcomes) {
    expire_large(outcomes, UINT64_MAX);
    while (!list_empty(&outcomes->blocks)) {
        drop(outcomes, oldest_of(outcomes));
    }
    buffer_free(&outcomes->scratch);
    mem_free(outcomes);
}

void outcomes_tick(struct outcomes *outcomes, uint64_t now_ms) {
    struct block *block;
    uint64_t max_bytes =
        outcomes->is_placed ? THRESHOLD(OUTCOMES_BYTES) : OUTCOMES_NO_PLACEMENT_BYTES;
    while ((block = oldest_of(outcomes)) != NULL &&
           (outcomes->bytes > max_bytes || now_ms >= block->at_ms + outcomes->keep_ms)) {
        drop(outcomes, block);
    }
    expire_large(outcomes, now_ms);
}

uint64_t outcomes_memory(const struct outcomes *outcomes) {
    return outcomes->bytes;
}

/* --- caching ---------------------------------------------------------------------------------- */

void outcomes_restart(struct outcomes *outcomes, unsigned shard, struct log_position applied) {
    outcomes->shards[shard].applied = applied;
    mark_incomplete_until(&outcomes->shards[shard], applied.index);
}

static void take_voters(struct shard_outcomes *shard, const struct job_voters *voters) {
    for (unsigned i = 0; i < LIMIT_VOTERS && shard->voters.ids[i] != 0; i++) {
        if (!job_voters_have(voters, shard->voters.ids[i])) {
            struct former_voter *former = &shard->former[shard->next_former++ % LIMIT_VOTERS];
            mark_incomplete_until(shard, former->until);
            *former = (struct former_voter){shard->voters.ids[i], shard->applied.index};
        }
    }
    shard->voters = *voters;
}

static void put_record(struct buffer *out, const struct job_result *kept) {
    struct result instead = {0};
    bool is_long = kept->result.data.size > THRESHOLD(OUTCOMES_RESULT_BYTES);
    if (is_long) {
        result_set_error(&instead, ERROR_UNCERTAIN,
                         "the write was applied, but its reply was lost in a leader failover");
    }
    buffer_put_u32(out, kept->request_id.node);
    buffer_put_u64(out, kept->request_id.boot);
    buffer_put_u64(out, kept->request_id.sequence);
    buffer_put_u64(out, kept->index);
    buffer_put_u32(out, 0);
    size_t begin = out->size;
    result_encode(out, is_long ? &instead : &kept->result);
    bytes_put_u32(out->data + begin - 4, (uint32_t)(out->size - begin));
    result_free(&instead);
}

static void keep_results(struct outcomes *outcomes, const struct job *job, uint64_t now_ms) {
    enum { SCRATCH_BYTES = 256 << 10 };
    struct buffer *records = &outcomes->scratch;
    records->size = 0;
    for (unsigned i = 0; i < job->applied.n_results; i++) {
        if (job->applied.results[i].is_kept) {
            put_record(records, &job->applied.results[i]);
        }
    }
    if (records->size == 0) {
        return;
    }
    struct block *block = mem_alloc(sizeof *block + records->size);
    block->shard = job->shard;
    block->last_index = job->state.applied_index;
    block->at_ms = now_ms;
    block->size = records->size;
    memcpy(block->records, records->data, records->size);
    list_push(&outcomes->blocks, &block->link);
    outcomes->bytes += sizeof *block + block->size;
    if (records->capacity > SCRATCH_BYTES) {
        buffer_free(records);
    }
    outcomes_tick(outcomes, now_ms);
}

void outcomes_cache_results(struct outcomes *outcomes, const struct job *job, uint64_t now_ms) {
    struct shard_outcomes *shard = &outcomes->shards[job->shard];
    const struct log_position applied = {job->state.applied_index, job->state.applied_term};
    outcomes->is_placed = outcomes->is_placed || !job->apply.is_on_all_nodes;
    if (memcmp(&shard->voters, &job->apply.voters, sizeof job->apply.voters) != 0) {
        take_voters(shard, &job->apply.voters);
    }
    shard->applied = applied;
    keep_results(outcomes, job, now_ms);
}

/* The limits allow fewer than a hundred large results, so a search is cheap. */
static uint64_t large_bytes_of(const struct outcomes *outcomes, struct slice project) {
    uint64_t bytes = 0;
    LIST_EACH(const struct large_result, large, &outcomes->large, link) {
        bytes += slice_equal(large->project, project) ? large->kept.result.data.size : 0;
    }
    return bytes;
}

/* Returns the oldest result of the project that would hold the most once `project` has `size` more
 * bytes, or NULL if that project has none yet. */
static struct large_result *choose_victim(const struct outcomes *outcomes, struct slice project,
                                          size_t size) {
    struct large_result *victim = NULL;
    uint64_t most = size - 1; /* Among equal holders, the oldest result goes first. */
    LIST_EACH(struct large_result, large, &outcomes->large, link) {
        uint64_t held = large_bytes_of(outcomes, large->project) +
                        (slice_equal(large->project, project) ? size : 0);
        if (held > most) {
            victim = large;
            most = held;
        }
    }
    return victim;
}

void outcomes_cache_large(struct outcomes *outcomes, unsigned shard, struct slice project,
                          const struct job_result *result, uint64_t now_ms) {
    size_t size = result->result.data.size;
    if (size > LIMIT_ENTRY_SIZE) {
        return; /* No message can carry it. */
    }
    expire_large(outcomes, now_ms);
    while (outcomes->large_bytes > 0 && outcomes->large_bytes + size > outcomes->large_bytes_max) {
        struct large_result *victim = choose_victim(outcomes, project, size);
        if (victim == NULL) {
            return;
        }
        drop_large(outcomes, victim);
    }
    struct large_result *large = mem_alloc(sizeof *large + size + project.size);
    *large = (struct large_result){.shard = shard,
                                   .at_ms = now_ms,
                                   .kept = *result,
                                   .project = slice_make(large->data + size, project.size)};
    large->kept.result.data = (struct buffer){.data = large->data, .size = size};
    memcpy(large->data, result->result.data.data, size);
    if (project.size > 0) {
        memcpy(large->data + size, project.data, project.size);
    }
    list_push(&outcomes->large, &large->link);
    charge_large(outcomes, large, 1);
}

/* --- recalling -------------------------------------------------------------------------------- */

static struct slice read_record(struct reader *records, struct job_result *result) {
    result->request_id.node = reader_u32(records);
    result->request_id.boot = reader_u64(records);
    result->request_id.sequence = reader_u64(records);
    result->index = reader_u64(records);
    return reader_bytes(records);
}

static bool is_recalled(struct gateway_request_id id, struct gateway_request_id from) {
    return id.node == from.node && id.boot == from.boot && id.sequence >= from.sequence;
}

static void copy_records(const struct block *block, struct gateway_request_id from,
                         struct buffer *out) {
    struct reader records = reader_make(slice_make(block->records, block->size));
    while (records.rest.size > 0) {
        struct job_result record;
        const uint8_t *begin = records.rest.data;
        struct slice result = read_record(&records, &record);
        if (is_recalled(record.request_id, from)) {
            buffer_append(out, begin, (size_t)(result.data + result.size - begin));
        }
    }
}

static uint64_t complete_since_index(const struct shard_outcomes *shard, uint32_t node) {
    uint64_t since = shard->since;
    for (unsigned i = 0; i < LIMIT_VOTERS; i++) {
        if (shard->former[i].node == node && shard->former[i].until > since) {
            since = shard->former[i].until;
        }
    }
    return job_voters_have(&shard->voters, node) && shard->applied.index > since
               ? shard->applied.index
               : since;
}

struct outcomes_span outcomes_recall(const struct outcomes *outcomes, unsigned shard,
                                     struct gateway_request_id from, struct buffer *records) {
    LIST_EACH(const struct block, block, &outcomes->blocks, link) {
        if (block->shard == shard) {
            copy_records(block, from, records);
        }
    }
    return (struct outcomes_span){.since =
                                      complete_since_index(&outcomes->shards[shard], from.node),
                                  .term = outcomes->shards[shard].applied.term};
}

void outcomes_recall_large(const struct outcomes *outcomes, unsigned shard,
                           struct gateway_request_id from,
                           void (*visit)(void *data, const struct job_result *result), void *data) {
    LIST_EACH(const struct large_result, large, &outcomes->large, link) {
        if (large->shard == shard && is_recalled(large->kept.request_id, from)) {
            visit(data, &large->kept);
        }
    }
}

bool outcomes_next(struct reader *records, struct job_result *result) {
    *result = (struct job_result){0};
    if (records->rest.size == 0) {
        return false;
    }
    struct slice encoded = read_record(records, result);
    if (!records->failed && result_decode(encoded, &result->result, NULL) != ERROR_NONE) {
        records->failed = true;
    }
    return !records->failed;
}
