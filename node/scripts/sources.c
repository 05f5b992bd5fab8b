/* Finds the sources of a batch's scripts, and stores new ones. */
#include <stdlib.h>

#include "base/mem.h"
#include "node/machine/codec/project_name.h"
#include "node/scripts/scripts_internal.h"

static int compare_texts(const void *a, const void *b) {
    return slice_compare(((const struct batch_source *)a)->sha,
                         ((const struct batch_source *)b)->sha);
}

struct batch_source *sources_find(const struct script_queue *queue, struct slice sha) {
    const struct batch_source wanted = {.sha = sha};
    struct batch_source *text =
        bsearch(&wanted, queue->batch_sources, queue->n_texts, sizeof wanted, compare_texts);
    ASSERT(text != NULL);
    return text;
}

/* Lists the distinct sources in order. Returns true if a call includes its source. */
static bool gather_texts(struct script_queue *queue) {
    uint32_t n = 0;
    bool has_text = false;
    LIST_EACH(const struct run, run, &queue->batch, link) {
        for (const struct script_call *call = run->calls; call < run->calls + run->n_calls;
             call++) {
            ARRAY_GROW(queue->batch_sources, n, queue->texts_capacity, 4);
            queue->batch_sources[n++] =
                (struct batch_source){.sha = call->sha,
                                      .text = call->text,
                                      .is_known = (call->flags & SCRIPT_CALL_HAS_SOURCE) != 0};
        }
    }
    struct batch_source *texts = queue->batch_sources;
    qsort(texts, n, sizeof texts[0], compare_texts);
    queue->n_texts = 0;
    for (uint32_t i = 0; i < n; i++) {
        if (i == 0 || compare_texts(&texts[i], &texts[queue->n_texts - 1]) != 0) {
            texts[queue->n_texts++] = texts[i];
        } else if (texts[i].is_known) {
            texts[queue->n_texts - 1] = texts[i];
        }
        has_text = has_text || texts[i].is_known;
    }
    return has_text;
}

static void read_with_usage(struct script_queue *queue, const struct command *get) {
    const struct command usage = {.kind = COMMAND_USAGE, .project = get->project};
    struct command both = {.kind = COMMAND_READ_TRANSACTION, .project = get->project, .n_args = 3};
    struct buffer args = {0};
    buffer_put_bytes(&args, SLICE_U64(0));
    command_put_nested(&args, get);
    command_put_nested(&args, &usage);
    both.args = buffer_slice(&args);
    reads_submit(queue, &queue->texts, &both);
    buffer_free(&args);
}

/* The cache's size matters only if a source may be new. A plain read is cheaper, because it can run
 * on the event loop. */
void sources_read(struct script_queue *queue) {
    bool may_be_new = gather_texts(queue);
    struct buffer name = project_of_scripts(script_queue_project(queue));
    struct buffer shas = {0};
    for (uint32_t i = 0; i < queue->n_texts; i++) {
        buffer_put_bytes(&shas, queue->batch_sources[i].sha);
    }
    const struct command get = {.kind = COMMAND_GET_MANY,
                                .project = buffer_slice(&name),
                                .n_args = queue->n_texts,
                                .args = buffer_slice(&shas)};
    if (may_be_new) {
        read_with_usage(queue, &get);
    } else {
        reads_submit(queue, &queue->texts, &get);
    }
    buffer_free(&shas);
    buffer_free(&name);
}

/* Returns a reader for the stored sources. */
static struct reader take_result(struct script_queue *queue) {
    struct result_view texts = result_view_of(&queue->sources_result);
    if (texts.kind == RESULT_RESULTS) {
        struct reader results = reader_make(texts.data);
        (void)reader_u32(&results);
        texts = result_next(&results);
        struct reader usage = reader_make(result_next(&results).data);
        (void)reader_u64(&usage);
        queue->stored_source_bytes = reader_u64(&usage);
    }
    struct reader stored = reader_make(texts.kind == RESULT_ARRAY ? texts.data : (struct slice){0});
    (void)reader_u32(&stored);
    return stored;
}

static bool find_recent(const struct script_queue *queue, struct slice sha, struct slice *text) {
    struct buffer owner = script_queue_identity(queue);
    bool is_found = recent_texts_find(queue->scripts->recent, buffer_slice(&owner), sha, text);
    buffer_free(&owner);
    return is_found;
}

void sources_put(struct script_queue *queue, struct buffer *frame) {
    struct reader stored = take_result(queue);
    buffer_put_u32(frame, queue->n_texts);
    for (uint32_t i = 0; i < queue->n_texts; i++) {
        struct batch_source *text = &queue->batch_sources[i];
        text->is_stored = reader_u8(&stored) == RESULT_TAG_BULK;
        if (text->is_stored) {
            text->text = reader_bytes(&stored);
            text->is_known = true;
        }
        struct slice source = text->text;
        if (!text->is_known && queue->is_read_only && find_recent(queue, text->sha, &source)) {
            /* Another queue may evict the source while this one runs. */
            buffer_assign(&queue->sources_result.data, source);
            text->text = buffer_slice(&queue->sources_result.data);
            text->is_known = true;
        }
        buffer_append_slice(frame, text->sha);
        buffer_put_u8(frame, text->is_known);
        buffer_put_bytes(frame, text->text);
    }
}

/* ---- new sources ---- */

static struct batch_source *new_text(const struct script_queue *queue,
                                     const struct script_call *call) {
    struct batch_source *text =
        (call->flags & SCRIPT_CALL_HAS_SOURCE) != 0 ? sources_find(queue, call->sha) : NULL;
    return text != NULL && text->is_valid && !text->is_stored ? text : NULL;
}

bool sources_is_new(const struct script_queue *queue, const struct script_call *call) {
    return new_text(queue, call) != NULL;
}

static void add_to_entry(struct buffer *entry, const struct command *command,
                         const struct slice *args, uint32_t n_args) {
    struct buffer bytes = {0};
    command_encode(&bytes, command, args, n_args);
    command_batch_add(entry, (struct gateway_request_id){0}, buffer_slice(&bytes));
    buffer_free(&bytes);
}

/* If the source exceeds the cache's limit, all older ones are cleared first. */
static void store(struct script_queue *queue, struct batch_source *text, struct buffer *entry) {
    struct buffer name = project_of_scripts(script_queue_project(queue));
    const struct command clear = {.kind = COMMAND_CLEAR, .project = buffer_slice(&name)};
    const struct command set = {.kind = COMMAND_SET, .project = clear.project};
    const struct slice args[] = {text->sha, text->text};
    uint64_t size = SCRIPT_SHA_SIZE + text->text.size;
    bool is_large = router_level(queue->scripts->options.router, queue->shard) >= MACHINE_LEVEL_5;
    if (queue->stored_source_bytes + size >
        (is_large ? LIMIT_SCRIPT_TEXTS_LEVEL_5 : LIMIT_SCRIPT_TEXTS)) {
        add_to_entry(entry, &clear, NULL, 0);
        queue->stored_source_bytes = 0;
    }
    add_to_entry(entry, &set, args, 2);
    queue->stored_source_bytes += size;
    queue->n_stored++;
    text->is_stored = true;
    buffer_free(&name);
}

/* An entry counts its commands in 16 bits, and a source takes up to two. */
static bool has_room(const struct script_queue *queue, const struct buffer *entry) {
    return queue->n_stored < (UINT16_MAX - SCRIPTS_PER_BATCH) / 2 &&
           entry->size < LIMIT_ENTRY_SIZE - 2 * LIMIT_SCRIPT_TEXT;
}

void sources_store(struct script_queue *queue, const struct run *run, struct buffer *entry) {
    /* The leader does not know the token of a read-only script that its gateway has delegated. */
    if (run->command.kind == COMMAND_EVAL && (run->calls[0].flags & SCRIPT_CALL_READ_ONLY) != 0) {
        return;
    }
    for (uint32_t i = 0; i < run->n_calls && has_room(queue, entry); i++) {
        struct batch_source *text = new_text(queue, &run->calls[i]);
        if (text != NULL) {
            store(queue, text, entry);
        }
    }
}
