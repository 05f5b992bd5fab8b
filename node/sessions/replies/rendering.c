#include "node/sessions/replies/rendering.h"

#include "base/assert.h"
#include "base/mem.h"
#include "base/threshold.h"
#include "node/sessions/replies/reply_slot.h"
#include "protocol/resp.h"

enum { RENDER_STEP_BYTES = 256 << 10, SIZE_CLASS_FACTOR = 4 };

struct rendering {
    struct list_node link;
    struct list_node *queue; /* one of host->renderings */
    struct session *session;
    struct buffer out;
    struct unrendered rest; /* of the current result */
    /* A transaction's results are interleaved with the replies that were computed while queueing.
     */
    struct reader results, parts;
    uint32_t n_remaining;
};

static size_t source_size(const struct reply_slot *slot) {
    return slot->result.data.size + slot->plan.parts.size;
}

static void begin(struct rendering *rendering, const struct reply_slot *slot) {
    const struct result_view view = result_view_of(&slot->result);
    buffer_reserve(&rendering->out, source_size(slot) + source_size(slot) / 16);
    if (view.kind == RESULT_RESULTS) {
        rendering->results = reader_make(view.data);
        rendering->parts = reader_make(buffer_slice(&slot->plan.parts));
        uint32_t n_results = reader_u32(&rendering->results);
        ASSERT(!slot->is_exec || n_results == slot->plan.results);
        rendering->n_remaining = slot->is_exec ? slot->plan.count : n_results;
        resp_write_array(&rendering->out, rendering->n_remaining);
    } else if (view.kind == RESULT_NIL && slot->is_exec) {
        resp_write_null_array(&rendering->out, slot->version);
    } else {
        rendering->rest = render_begin(&rendering->out, &view, slot->version);
    }
}

/* Returns true if the reply is complete. */
static bool advance(struct rendering *rendering, const struct reply_slot *slot, size_t limit) {
    struct buffer *out = &rendering->out;
    if (out->capacity == 0) {
        begin(rendering, slot);
    }
    while (render_more(out, &rendering->rest, slot->version, limit)) {
        if (rendering->n_remaining == 0 || out->size >= limit) {
            return rendering->n_remaining == 0;
        }
        rendering->n_remaining--;
        if (!slot->is_exec || !transaction_plan_next(&rendering->parts, &rendering->rest.bytes)) {
            const struct result_view next = result_next(&rendering->results);
            rendering->rest = render_begin(out, &next, slot->version);
        }
    }
    return false;
}

static void enqueue(struct session *session, size_t size) {
    struct rendering *rendering = mem_zalloc(1, sizeof *rendering);
    unsigned size_class = 0;
    for (size /= THRESHOLD(RENDER_STEP_BYTES);
         size >= SIZE_CLASS_FACTOR && size_class + 1 < RENDERING_QUEUES;
         size /= SIZE_CLASS_FACTOR) {
        size_class++;
    }
    rendering->session = session;
    rendering->queue = &session->host->renderings[size_class];
    list_push(rendering->queue, &rendering->link);
    session->replies.rendering = rendering;
}

bool rendering_has_turn(const struct session *session) {
    const struct rendering *rendering = session->replies.rendering;
    return rendering->queue->next == &rendering->link;
}

void rendering_end(struct session *session) {
    struct rendering *rendering = session->replies.rendering;
    list_remove(&rendering->link);
    if (!list_empty(rendering->queue)) {
        session_notify(LIST_ENTRY(rendering->queue->next, struct rendering, link)->session);
    }
    buffer_free(&rendering->out);
    mem_free(rendering);
    session->replies.rendering = NULL;
}

bool rendering_step(const struct reply_slot *slot, struct buffer *reply) {
    struct session *session = slot->session;
    struct rendering *rendering = session->replies.rendering;
    if (rendering != NULL) {
        if (!advance(rendering, slot, rendering->out.size + THRESHOLD(RENDER_STEP_BYTES))) {
            return false;
        }
        *reply = rendering->out;
        rendering->out = (struct buffer){0};
        rendering_end(session);
        return true;
    }
    if (source_size(slot) > THRESHOLD(RENDER_STEP_BYTES)) {
        enqueue(session, source_size(slot));
        return false;
    }
    struct rendering whole = {0};
    (void)advance(&whole, slot, SIZE_MAX);
    *reply = whole.out;
    return true;
}
