#include "client/src/pipeline.h"

#include <stdlib.h>
#include <string.h>

#include "client/src/once.h"

enum {
    OUTPUT_RETAINED_MAX = 256 * 1024, /* a larger output buffer is freed once it is empty */
    BODY_COPY_BYTES_MAX = 16 * 1024,  /* larger request bodies are sent without copying */
    IN_FLIGHT_COMMANDS_MAX = 32768    /* limits the unanswered requests */
};

bool pipeline_init(struct pipeline *pipeline, const ikv_client *client,
                   struct connection *connection) {
    pipeline->client = client;
    pipeline->connection = connection;
    pipeline->silent_since_ms = client->now_ms;
    list_init(&pipeline->pending);
    pipeline->reader = value_reader_new(&pipeline->builder, (size_t)client->options.max_reply);
    return pipeline->reader != NULL;
}

void pipeline_free(struct pipeline *pipeline) {
    redisReaderFree(pipeline->reader);
    value_builder_clear(&pipeline->builder);
    text_free(&pipeline->out);
    free(pipeline->large_memory);
    free(pipeline->ring);
    free(pipeline->transaction_error);
    free(pipeline->reported_error);
}

/* --- ring of expected replies ----------------------------------------------------------------- */

static struct entry *entry_at(struct pipeline *pipeline, uint64_t number) {
    return &pipeline->ring[number & (pipeline->ring_capacity - 1)];
}

static bool grow_ring(struct pipeline *pipeline) {
    size_t count = (size_t)(pipeline->ring_tail - pipeline->ring_head);
    if (count < pipeline->ring_capacity) {
        return true;
    }
    size_t capacity = pipeline->ring_capacity > 0 ? pipeline->ring_capacity * 2 : 8;
    struct entry *ring = calloc(capacity, sizeof *ring);
    if (ring == NULL) {
        return false;
    }
    for (uint64_t i = pipeline->ring_head; i < pipeline->ring_tail; i++) {
        ring[i & (capacity - 1)] = *entry_at(pipeline, i);
    }
    free(pipeline->ring);
    pipeline->ring = ring;
    pipeline->ring_capacity = capacity;
    return true;
}

/* Adds a ring entry for the command that will be written next. Returns NULL if out of memory. */
static struct entry *add_entry(struct pipeline *pipeline, enum entry_kind kind) {
    if (!grow_ring(pipeline)) {
        return NULL;
    }
    if (pipeline->ring_head == pipeline->ring_tail) {
        pipeline->silent_since_ms = pipeline->client->now_ms;
    }
    struct entry *entry = entry_at(pipeline, pipeline->ring_tail++);
    *entry = (struct entry){.kind = kind,
                            .replies = 1,
                            .start = pipeline->sent + pipeline->out.size - pipeline->out_offset};
    return entry;
}

bool pipeline_put_internal(struct pipeline *pipeline, enum entry_kind kind, uint64_t subject,
                           unsigned argc, const char *const *argv) {
    struct entry *entry = add_entry(pipeline, kind);
    if (entry == NULL || !text_append_command(&pipeline->out, argc, argv)) {
        return false;
    }
    entry->subject = subject;
    return true;
}

/* --- requests --------------------------------------------------------------------------------- */

static bool append_prefix(struct text *out, const struct request *request) {
    static const char *const multi[] = {"MULTI"};
    if (request->commands > 0) {
        return text_append_command(out, 1, multi);
    }
    unsigned extra = once_is_sent(request) ? once_argc(request) : 0;
    return text_append_header(out, '*', request->argc + extra) &&
           (extra == 0 || once_append(out, request));
}

static bool append_suffix(struct text *out, const struct request *request) {
    static const char *const exec[] = {"EXEC"};
    if (request->commands == 0) {
        return true;
    }
    if (request->once == NULL) {
        return text_append_command(out, 1, exec);
    }
    return text_append_header(out, '*', once_argc(request) + 1) && once_append(out, request) &&
           text_append_bulk(out, exec[0], strlen(exec[0]));
}

/* A large single command is sent without copying. No output may be added until it has been sent. */
static bool is_sent_in_place(const struct request *request) {
    return request->commands == 0 && request->body_size > BODY_COPY_BYTES_MAX;
}

bool pipeline_put_request(struct pipeline *pipeline, struct request *request) {
    struct text *out = &pipeline->out;
    bool in_place = is_sent_in_place(request);
    struct entry *entry = add_entry(pipeline, ENTRY_REQUEST);
    if (entry == NULL || !append_prefix(out, request) ||
        (!in_place && !text_append(out, request->body, request->body_size)) ||
        !append_suffix(out, request)) {
        return false;
    }
    entry->request = request;
    entry->body_size = request->body_size;
    pipeline->body_bytes += request->body_size;
    request->reply.sends++;
    request->pipeline = pipeline;
    entry->replies = request->commands > 0 ? request->commands + 2 : 1;
    request->number = pipeline->ring_tail - 1;
    request->state = REQUEST_SENT;
    list_remove(&request->link);
    if (in_place) {
        pipeline->large_body = request->body;
        pipeline->large_size = request->body_size;
        pipeline->large_request = request;
    }
    return true;
}

struct request *pipeline_next_pending(const struct pipeline *pipeline, size_t max_output) {
    bool has_room = pipeline->large_body == NULL && pipeline->out.size < max_output &&
                    pipeline_in_flight(pipeline) < IN_FLIGHT_COMMANDS_MAX;
    return has_room && !list_empty(&pipeline->pending)
               ? LIST_ENTRY(list_first(&pipeline->pending), struct request, link)
               : NULL;
}

/* --- sending ---------------------------------------------------------------------------------- */

static void consume_large(struct pipeline *pipeline, size_t size) {
    pipeline->large_body += size;
    pipeline->large_size -= size;
    if (pipeline->large_size == 0) {
        pipeline->large_body = NULL;
        pipeline->large_request = NULL;
        free(pipeline->large_memory);
        pipeline->large_memory = NULL;
    }
}

static void consume_out(struct pipeline *pipeline, size_t size) {
    struct text *out = &pipeline->out;
    pipeline->out_offset += size;
    if (pipeline->out_offset == out->size) {
        pipeline->out_offset = 0;
        out->size = 0;
        if (out->capacity > OUTPUT_RETAINED_MAX) {
            text_free(out);
        }
    }
}

struct slice pipeline_output(const struct pipeline *pipeline) {
    const struct text *out = &pipeline->out;
    return out->size > 0
               ? slice_make(out->data + pipeline->out_offset, out->size - pipeline->out_offset)
               : slice_make(pipeline->large_body, pipeline->large_size);
}

void pipeline_consume(struct pipeline *pipeline, size_t size) {
    /* No reply can be late before its request has been sent. */
    if (pipeline_in_flight(pipeline) == 1 ||
        (pipeline_in_flight(pipeline) > 1 &&
         pipeline->sent < entry_at(pipeline, pipeline->ring_head + 1)->start)) {
        pipeline->silent_since_ms = pipeline->client->now_ms;
    }
    pipeline->sent += size;
    if (pipeline->out.size > 0) {
        consume_out(pipeline, size);
    } else {
        consume_large(pipeline, size);
    }
}

/* --- replies ---------------------------------------------------------------------------------- */

static void note_queue_error(struct pipeline *pipeline) {
    const ikv_value *value = &pipeline->builder.root;
    if (value->type == IKV_ERROR && pipeline->transaction_error == NULL) {
        pipeline->transaction_error = strdup(value->data);
    }
}

/* Replaces the generic error of EXEC with the error of the first rejected command. */
static void report_queue_error(struct pipeline *pipeline) {
    ikv_value *value = &pipeline->builder.root;
    if (pipeline->transaction_error == NULL) {
        return;
    }
    free(pipeline->reported_error);
    pipeline->reported_error = pipeline->transaction_error;
    pipeline->transaction_error = NULL;
    if (value->type == IKV_ERROR) {
        value->data = pipeline->reported_error;
        value->size = strlen(value->data);
    }
}

bool pipeline_match_reply(struct pipeline *pipeline, struct entry *done) {
    struct entry *entry = entry_at(pipeline, pipeline->ring_head);
    if (--entry->replies > 0) {
        note_queue_error(pipeline);
        return false;
    }
    *done = *entry;
    pipeline->body_bytes -= entry->body_size;
    pipeline->ring_head++;
    report_queue_error(pipeline);
    if (done->request != NULL) {
        done->request->state = REQUEST_WAITING;
    }
    return true;
}

struct request *pipeline_oldest_request(struct pipeline *pipeline) {
    return pipeline_in_flight(pipeline) > 0 ? entry_at(pipeline, pipeline->ring_head)->request
                                            : NULL;
}

struct request *pipeline_pop_request(struct pipeline *pipeline, bool *is_sent) {
    while (pipeline_in_flight(pipeline) > 0) {
        const struct entry *entry = entry_at(pipeline, pipeline->ring_head++);
        if (entry->request != NULL) {
            *is_sent = pipeline->sent > entry->start;
            return entry->request;
        }
    }
    return NULL;
}

void pipeline_orphan(struct request *request) {
    struct pipeline *pipeline = request->pipeline;
    entry_at(pipeline, request->number)->request = NULL;
    if (pipeline->large_request == request) {
        /* The rest of the body must still be sent, or the node could not parse later commands. */
        pipeline->large_memory = request->body_memory;
        request->body_memory = NULL;
        pipeline->large_request = NULL;
    }
}
