/* Implements queue.h. */
#include <inttypes.h>
#include <stdio.h>

#include "node/machine/types/queue.h"

enum { TIME_AT = 1, SEQUENCE_AT = 9, RECORD_SIZE = QUEUE_POSITION_SIZE + 32 };

bool queue_open(struct operation *op, struct slice key, struct queue *queue) {
    struct collection *collection = collection_open(op, key, KEY_QUEUE);
    if (collection == NULL) {
        return false;
    }
    *queue = (struct queue){.records = collection_tree(collection, QUEUE_TREE_RECORDS),
                            .payloads = collection_tree(collection, QUEUE_TREE_PAYLOADS),
                            .order = collection_tree(collection, QUEUE_TREE_ORDER),
                            .now_ms = keyspace_now_ms(op)};
    return true;
}

/* ---- positions ---- */

static struct slice encode_position(uint8_t bytes[QUEUE_POSITION_SIZE], enum queue_section section,
                                    uint64_t time_ms, uint64_t sequence) {
    bytes[0] = (uint8_t)section;
    bytes_put_u64(bytes + TIME_AT, __builtin_bswap64(time_ms));
    bytes_put_u64(bytes + SEQUENCE_AT, __builtin_bswap64(sequence));
    return slice_make(bytes, QUEUE_POSITION_SIZE);
}

static uint64_t number_at(const uint8_t *position, size_t offset) {
    return __builtin_bswap64(bytes_get_u64(position + offset));
}

/* Returns NULL unless the rank is in this section. */
static const uint8_t *position_at(const struct queue *queue, uint64_t rank,
                                  enum queue_section section) {
    struct element element;
    bool is_found = tree_at(queue->order, rank, &element) &&
                    element.key.size == QUEUE_POSITION_SIZE && element.key.data[0] == section;
    return is_found ? element.key.data : NULL;
}

uint64_t queue_rank(const struct queue *queue, enum queue_section section, uint64_t time_ms) {
    uint8_t bytes[QUEUE_POSITION_SIZE];
    return tree_rank(queue->order, encode_position(bytes, section, time_ms, 0));
}

static uint64_t time_at(const struct queue *queue, uint64_t rank, enum queue_section section) {
    const uint8_t *position = position_at(queue, rank, section);
    return position != NULL ? number_at(position, TIME_AT) : UINT64_MAX;
}

uint64_t queue_next_due(const struct queue *queue, uint64_t *rank) {
    uint64_t first_leased = queue_rank(queue, QUEUE_SECTION_LEASED, 0);
    uint64_t leased_ms = time_at(queue, first_leased, QUEUE_SECTION_LEASED);
    uint64_t waiting_ms = time_at(queue, 0, QUEUE_SECTION_WAITING);
    if (rank != NULL) {
        *rank = waiting_ms < leased_ms ? 0 : first_leased;
    }
    return waiting_ms < leased_ms ? waiting_ms : leased_ms;
}

/* ---- reading ---- */

/* Cuts text before a UTF-8 character instead of within it. */
static struct slice truncate_utf8(struct slice text, uint64_t limit) {
    if (text.size > limit) {
        text.size = limit;
        while (text.size > 0 && limit - text.size < 3 && (text.data[text.size] & 0xc0) == 0x80) {
            text.size--;
        }
    }
    return text;
}

void queue_set_error(struct queue_job *job, struct slice error, size_t limit) {
    job->error_size = truncate_utf8(error, limit).size;
    if (job->error_size > 0) {
        memcpy(job->error, error.data, job->error_size);
    }
}

static void set_id(struct queue_job *job, struct slice id) {
    ASSERT(id.size > 0 && id.size <= QUEUE_ID_MAX);
    job->id_size = id.size;
    memcpy(job->id, id.data, id.size);
}

bool queue_find(const struct queue *queue, struct slice id, struct queue_job *job) {
    struct element element;
    if (id.size == 0 || id.size > QUEUE_ID_MAX || !tree_find(queue->records, id, &element) ||
        element.value.size < RECORD_SIZE) {
        return false;
    }
    struct reader record = reader_make(element.value);
    set_id(job, element.key);
    memcpy(job->position, element.value.data, reader_take(&record, QUEUE_POSITION_SIZE).size);
    job->section = (enum queue_section)job->position[0];
    job->time_ms = number_at(job->position, TIME_AT);
    job->attempt = reader_u32(&record);
    job->attempts = reader_u32(&record);
    job->backoff_ms = reader_u64(&record);
    job->created_ms = reader_u64(&record);
    job->receipt = reader_u64(&record);
    queue_set_error(job, record.rest, QUEUE_ERROR_MAX);
    return true;
}

bool queue_at(const struct queue *queue, uint64_t rank, struct queue_job *job) {
    struct element element;
    return tree_at(queue->order, rank, &element) && queue_find(queue, element.value, job);
}

enum queue_state queue_state_of(const struct queue *queue, const struct queue_job *job) {
    return job->section == QUEUE_SECTION_DEAD     ? QUEUE_DEAD
           : job->time_ms <= queue->now_ms        ? QUEUE_DUE
           : job->section == QUEUE_SECTION_LEASED ? QUEUE_ACTIVE
                                                  : QUEUE_DELAYED;
}

/* ---- writing ---- */

static void store(struct queue *queue, struct queue_job *job) {
    uint64_t rank = queue_rank(queue, job->section, job->time_ms + 1);
    const uint8_t *last = rank > 0 ? position_at(queue, rank - 1, job->section) : NULL;
    bool is_tied = last != NULL && number_at(last, TIME_AT) == job->time_ms;
    struct slice position = encode_position(job->position, job->section, job->time_ms,
                                            is_tied ? number_at(last, SEQUENCE_AT) + 1 : 0);
    struct buffer record = {0};
    buffer_append_slice(&record, position);
    buffer_put_u32(&record, job->attempt);
    buffer_put_u32(&record, job->attempts);
    buffer_put_u64(&record, job->backoff_ms);
    buffer_put_u64(&record, job->created_ms);
    buffer_put_u64(&record, job->receipt);
    buffer_append(&record, job->error, job->error_size);
    (void)tree_put(queue->order, position, queue_job_id(job));
    (void)tree_put(queue->records, queue_job_id(job), buffer_slice(&record));
    buffer_free(&record);
}

bool queue_insert(struct queue *queue, struct slice id, struct slice payload,
                  struct queue_job *job) {
    struct element existing;
    if (tree_find(queue->records, id, &existing)) {
        return false;
    }
    set_id(job, id);
    (void)tree_put(queue->payloads, id, payload);
    store(queue, job);
    return true;
}

void queue_save(struct queue *queue, struct queue_job *job, enum queue_section section,
                uint64_t time_ms) {
    (void)tree_delete(queue->order, slice_make(job->position, sizeof job->position));
    job->section = section;
    job->time_ms = time_ms;
    store(queue, job);
}

void queue_remove(struct queue *queue, const struct queue_job *job) {
    (void)tree_delete(queue->order, slice_make(job->position, sizeof job->position));
    (void)tree_delete(queue->records, queue_job_id(job));
    (void)tree_delete(queue->payloads, queue_job_id(job));
}

/* ---- the fields of a job ---- */

struct field {
    struct slice text;
    bool is_number;
    uint64_t number;
};

static uint64_t get_fields(const struct queue *queue, const struct queue_job *job,
                           uint64_t payload_max, struct field out[QUEUE_FIELDS]) {
    static const char *const states[] = {QUEUE_STATE_NAMES};
    struct element payload;
    (void)tree_find(queue->payloads, queue_job_id(job), &payload);
    const struct field fields[QUEUE_FIELDS] = {
        {.text = queue_job_id(job)},
        {.text = truncate_utf8(payload.value, payload_max)},
        {.text = slice_of(states[queue_state_of(queue, job)])},
        {.is_number = true, .number = job->time_ms},
        {.is_number = true, .number = job->attempt},
        {.is_number = true, .number = job->attempts},
        {.is_number = true, .number = job->backoff_ms},
        {.is_number = true, .number = job->created_ms},
        {.text = slice_make(job->error, job->error_size)}};
    memcpy(out, fields, sizeof fields);
    return payload.value.size;
}

uint64_t queue_add_job(const struct queue *queue, const struct queue_job *job, uint64_t payload_max,
                       struct result *result) {
    struct field fields[QUEUE_FIELDS];
    uint64_t payload_size = get_fields(queue, job, payload_max, fields);
    result_add_array(result, QUEUE_FIELDS);
    for (unsigned i = 0; i < QUEUE_FIELDS; i++) {
        if (fields[i].is_number) {
            result_add_integer(result, (int64_t)fields[i].number);
        } else {
            result_add_bulk(result, fields[i].text);
        }
    }
    return payload_size;
}

void queue_export_job(const struct queue *queue, const struct queue_job *job,
                      struct buffer *cells) {
    struct field fields[QUEUE_FIELDS];
    get_fields(queue, job, QUEUE_PAYLOAD_MAX, fields);
    for (unsigned i = 0; i < QUEUE_FIELDS; i++) {
        char digits[24];
        snprintf(digits, sizeof digits, "%" PRIu64, fields[i].number);
        buffer_put_bytes(cells, fields[i].is_number ? slice_of(digits) : fields[i].text);
    }
}
