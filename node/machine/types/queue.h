/* The storage of a job queue. Each job has one element in each of three trees:
 *
 *     records    ID -> position, u32 attempt, u32 attempts, u64 backoff, u64 created, u64 receipt,
 *                      and the last error
 *     payloads   ID -> payload, so that a claim does not rewrite it
 *     order      position -> ID
 *
 * A position is a u8 section, a u64 time and a u64 sequence number, in big-endian order. The state
 * of a job follows from its position and the clock, so an expiring lease needs no write. */
#pragma once

#include "node/machine/keyspace/collection.h"
#include "protocol/commands/queue.h"

enum { QUEUE_TREE_RECORDS, QUEUE_TREE_PAYLOADS, QUEUE_TREE_ORDER };
enum { QUEUE_POSITION_SIZE = 17 };

/* The time of a job is its due time, the end of its lease, or the time of its last failure. */
enum queue_section { QUEUE_SECTION_WAITING, QUEUE_SECTION_LEASED, QUEUE_SECTION_DEAD };

struct queue {
    struct tree *records;
    struct tree *payloads;
    struct tree *order;
    uint64_t now_ms;
};

/* A copy of a job's record. */
struct queue_job {
    uint8_t position[QUEUE_POSITION_SIZE]; /* as stored; queue_save() updates it */
    enum queue_section section;
    uint64_t time_ms;
    uint32_t attempt;
    uint32_t attempts;
    uint64_t backoff_ms;
    uint64_t created_ms;
    uint64_t receipt; /* identifies the current claim; 0 matches none */
    size_t id_size;
    size_t error_size;
    uint8_t id[QUEUE_ID_MAX];
    uint8_t error[QUEUE_ERROR_MAX];
};

static inline struct slice queue_job_id(const struct queue_job *job) {
    return slice_make(job->id, job->id_size);
}

/* Returns false if the command was refused. */
bool queue_open(struct operation *op, struct slice key, struct queue *queue);

bool queue_find(const struct queue *queue, struct slice id, struct queue_job *job);
/* Ranks refer to the order tree. */
bool queue_at(const struct queue *queue, uint64_t rank, struct queue_job *job);
/* Returns the number of jobs before this time in this section, and in earlier sections. */
uint64_t queue_rank(const struct queue *queue, enum queue_section section, uint64_t time_ms);
/* Returns the earliest time at which a job can be claimed, or UINT64_MAX. `rank` may be NULL. */
uint64_t queue_next_due(const struct queue *queue, uint64_t *rank);
enum queue_state queue_state_of(const struct queue *queue, const struct queue_job *job);

/* Returns false if the ID exists. It must fit QUEUE_ID_MAX. */
bool queue_insert(struct queue *queue, struct slice id, struct slice payload,
                  struct queue_job *job);
/* Stores an existing job, after the others with the same section and time. */
void queue_save(struct queue *queue, struct queue_job *job, enum queue_section section,
                uint64_t time_ms);
void queue_remove(struct queue *queue, const struct queue_job *job);
/* `limit` must not exceed QUEUE_ERROR_MAX. */
void queue_set_error(struct queue_job *job, struct slice error, size_t limit);

/* Adds the job's fields to a result, with at most `payload_max` bytes of its payload. Returns the
 * size of the whole payload. */
uint64_t queue_add_job(const struct queue *queue, const struct queue_job *job, uint64_t payload_max,
                       struct result *result);
/* Appends the same fields with buffer_put_bytes(), and the numbers in decimal. */
void queue_export_job(const struct queue *queue, const struct queue_job *job, struct buffer *cells);
