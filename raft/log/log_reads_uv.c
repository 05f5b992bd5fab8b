/* Reads uncached entries in libuv's thread pool, and relocates the remaining entries of old
 * segments so that those segments can be removed. */

#include "base/assert.h"
#include "base/bytes.h"
#include "base/crc32c.h"
#include "base/mem.h"
#include "base/threshold.h"
#include "os/fs.h"
#include "raft/log/log_internal.h"

/* ---- Thread pool ---- */

/* These functions read entries from their segments and verify the checksums. They are synchronous
 * and access only their batch. */

/* An entry to read. It is skipped if entry.payload was already set from the cache. */
struct log_read_item {
    unsigned group;
    uint64_t index;
    uint32_t size;
    int file;
    struct log_location location;
    struct log_entry entry;
};

struct log_read_batch {
    uint64_t identity;
    enum error_code code; /* if already an error, nothing is read */
    unsigned n;
    struct log_read_item *items;
};

/* The records of different groups are interleaved. One read across a gap is cheaper than two
 * reads. */
#define GAP_MAX (64 * KIB)
#define SPAN_MAX (4 * MIB)

static void log_read_batch_init(struct log_read_batch *batch, uint64_t identity,
                                unsigned capacity) {
    *batch = (struct log_read_batch){.identity = identity};
    batch->items = mem_zalloc(capacity > 0 ? capacity : 1, sizeof *batch->items);
}

/* Drops the payloads that are still in the items. */
static void log_read_batch_free(struct log_read_batch *batch) {
    for (unsigned k = 0; k < batch->n; k++) {
        payload_unref(batch->items[k].entry.payload);
    }
    mem_free(batch->items);
}

static uint64_t item_offset(const struct log_read_item *item) {
    return log_location_offset(item->location);
}

static uint64_t item_end(const struct log_read_item *item) {
    return item_offset(item) + log_record_size(item->size);
}

/* Number of items from `from` on that one read covers. */
static unsigned span_length(const struct log_read_batch *batch, unsigned from) {
    const struct log_read_item *start = &batch->items[from];
    uint64_t end = item_end(start);
    unsigned k = from + 1;
    for (; k < batch->n; k++) {
        const struct log_read_item *item = &batch->items[k];
        if (item->entry.payload != NULL || item->location.segment != start->location.segment ||
            item_offset(item) < end || item_offset(item) - end > THRESHOLD(GAP_MAX) ||
            item_end(item) - item_offset(start) > THRESHOLD(SPAN_MAX)) {
            break;
        }
        end = item_end(item);
    }
    return k - from;
}

static bool record_matches(const struct log_record *record, const struct log_read_item *item) {
    return (record->type == LOG_RECORD_ENTRY || record->type == LOG_RECORD_RELOCATED) &&
           record->group == item->group && record->index == item->index &&
           record->term == item->entry.term && record->kind == item->entry.kind &&
           record->size == item->size;
}

/* Verifies the record at offset `at` of the span, and takes its payload. A record above SPAN_MAX is
 * alone in its span, and keeps that memory. */
static bool item_parse(struct log_read_item *item, struct buffer *span, size_t at, uint32_t seed) {
    struct slice bytes = slice_make(span->data + at, span->size - at);
    struct log_record record;
    if (!log_record_decode_at(bytes, item_offset(item), seed, &record) ||
        !record_matches(&record, item)) {
        return false;
    }
    struct slice payload = slice_make(bytes.data + LOG_RECORD_HEADER, record.size);
    if (crc32c(0, payload.data, payload.size) != record.payload_crc) {
        return false;
    }
    if (payload.size > THRESHOLD(SPAN_MAX)) {
        struct buffer moved = buffer_reuse(span, (struct slice){0}, payload);
        item->entry.payload = payload_from_buffer(&moved);
    } else {
        item->entry.payload = payload_copy(payload);
    }
    return true;
}

static enum error_code span_read(struct log_read_batch *batch, unsigned from, unsigned n,
                                 struct buffer *buffer) {
    const struct log_read_item *start = &batch->items[from];
    uint64_t offset = item_offset(start);
    size_t size = (size_t)(item_end(&batch->items[from + n - 1]) - offset);
    buffer->size = 0;
    buffer_reserve(buffer, size);
    ssize_t done = fs_read_at(start->file, offset, buffer->data, size);
    if (done < 0) {
        return ERROR_IO;
    }
    buffer->size = (size_t)done;
    uint32_t seed = log_record_seed(batch->identity, start->location.segment);
    for (unsigned k = from; k < from + n; k++) {
        struct log_read_item *item = &batch->items[k];
        size_t at = (size_t)(item_offset(item) - offset);
        if (at > buffer->size || !item_parse(item, buffer, at, seed)) {
            return ERROR_CORRUPT;
        }
    }
    return ERROR_NONE;
}

/* Reads every missing payload. Fails with ERROR_IO, or with ERROR_CORRUPT if a record is invalid or
 * does not match the index. */
static enum error_code log_read_batch_run(struct log_read_batch *batch) {
    struct buffer buffer = {.data = NULL};
    enum error_code code = batch->code;
    for (unsigned k = 0; k < batch->n && code == ERROR_NONE;) {
        if (batch->items[k].entry.payload != NULL) {
            k++;
            continue;
        }
        unsigned n = span_length(batch, k);
        code = span_read(batch, k, n, &buffer);
        k += n;
    }
    buffer_free(&buffer);
    batch->code = code;
    return code;
}

/* ---- Event loop ---- */

enum {
    /* Relocation starts above this many segments. The caller of log_pinned_by(log, 4, ...) thus has
     * a chance to truncate the log first. */
    RELOCATE_SEGMENTS = 5,
    /* Entries are relocated if they fill at most an eighth of their segment, or at most half of it
     * once the log has more segments than this. */
    RELOCATE_SEGMENTS_LATE = 16,
    /* The maximum number of entries per relocation. */
    RELOCATE_ENTRIES = 256
};
#define RELOCATE_BYTES (1 * MIB)
struct read {
    uv_work_t work;
    struct list_node node;
    struct log *log;
    unsigned group;
    uint64_t first;     /* first index for log_read(); unused by relocations */
    log_read_done done; /* NULL for a relocation */
    void *data;
    enum error_code code;
    struct log_read_batch batch;
    struct segment **segments; /* a segment reference per item, or NULL if cached */
    uint64_t disk_bytes;       /* of the entries that are not cached */
    uv_after_work_cb after;
    bool is_waiting; /* for another large read */
};

static void read_work(uv_work_t *work) {
    struct read *read = work->data;
    read->code = log_read_batch_run(&read->batch);
}

static struct read *read_new(struct log *log, unsigned group, unsigned n) {
    struct read *read = mem_zalloc(1, sizeof *read);
    read->work.data = read;
    read->log = log;
    read->group = group;
    log_read_batch_init(&read->batch, log->files.identity, n);
    read->segments = mem_zalloc(n, sizeof *read->segments);
    return read;
}

static void read_add(struct read *read, unsigned group, uint64_t index,
                     const struct log_index_entry *entry) {
    struct log_read_item *item = &read->batch.items[read->batch.n];
    *item = (struct log_read_item){
        .group = group,
        .index = index,
        .size = entry->size,
        .entry = {.term = entry->term, .kind = (enum log_entry_kind)entry->kind},
    };
    if (entry->payload != NULL) {
        item->entry.payload = payload_ref(entry->payload);
    } else {
        struct segment *segment = log_segment_find(read->log, entry->location.segment);
        segment->readers++;
        read->segments[read->batch.n] = segment;
        item->file = segment->file;
        read->disk_bytes += entry->size;
    }
    if (!entry->pending) {
        item->location = entry->location;
    }
    read->batch.n++;
}

static void read_release_segments(struct read *read) {
    for (unsigned k = 0; k < read->batch.n; k++) {
        if (read->segments[k] != NULL) {
            log_segment_release(read->segments[k]);
            read->segments[k] = NULL;
        }
    }
}

static void read_free(struct read *read) {
    list_remove(&read->node);
    log_read_batch_free(&read->batch);
    mem_free(read->segments);
    mem_free(read);
}

/* Every group can have a read for each follower, and each read returns at least one entry. */
static bool read_is_large(const struct read *read) {
    return read->disk_bytes > THRESHOLD(SPAN_MAX);
}

static void read_submit(struct read *read) {
    struct log *log = read->log;
    read->is_waiting = read_is_large(read) && log->is_reading_large;
    if (!read->is_waiting) {
        log->is_reading_large = log->is_reading_large || read_is_large(read);
        int result = uv_queue_work(log->loop, &read->work, read_work, read->after);
        ASSERT(result == 0);
    }
}

static void read_start(struct read *read, uv_after_work_cb after) {
    list_push(&read->log->reads, &read->node);
    read->after = after;
    read_submit(read);
}

/* Releases what a read needed while it was running. */
static void read_end(struct read *ended) {
    read_release_segments(ended);
    if (!read_is_large(ended)) {
        return;
    }
    ended->log->is_reading_large = false;
    LIST_EACH(struct read, read, &ended->log->reads, node) {
        if (read->is_waiting) {
            read_submit(read);
            return;
        }
    }
}

/* Returns true if the log still contains all entries that were read. */
static bool read_still_valid(const struct read *read) {
    for (unsigned k = 0; k < read->batch.n; k++) {
        const struct log_read_item *item = &read->batch.items[k];
        const struct log_index_entry *entry =
            log_index_get(read->log->index, item->group, item->index);
        if (entry == NULL || entry->term != item->entry.term) {
            return false;
        }
    }
    return true;
}

/* Returns true if an entry moved during the read. Its old segment may then have been recycled and
 * overwritten. */
static bool read_was_moved(const struct read *read) {
    for (unsigned k = 0; k < read->batch.n; k++) {
        const struct log_read_item *item = &read->batch.items[k];
        const struct log_index_entry *entry =
            log_index_get(read->log->index, item->group, item->index);
        if (entry != NULL && item->location.segment != 0 &&
            (entry->pending || entry->location.segment != item->location.segment ||
             entry->location.unit != item->location.unit)) {
            return true;
        }
    }
    return false;
}

static void read_deliver(struct read *read) {
    unsigned n = read->code == ERROR_NONE ? read->batch.n : 0;
    struct log_entry *entries = n > 0 ? mem_alloc(n * sizeof *entries) : NULL;
    for (unsigned k = 0; k < n; k++) {
        entries[k] = read->batch.items[k].entry;
        read->batch.items[k].entry.payload = NULL;
    }
    log_read_done done = read->done;
    void *data = read->data;
    uint64_t first = read->first;
    enum error_code code = read->code;
    read_free(read);
    done(data, code, first, entries, n);
    mem_free(entries);
}

static void read_after(uv_work_t *work, int status) {
    (void)status;
    struct read *read = work->data;
    struct log *log = read->log;
    read_end(read);
    if (read->code == ERROR_NONE || read->code == ERROR_CORRUPT) {
        if (!read_still_valid(read)) {
            read->code = ERROR_INVALID;
        } else if (read->code == ERROR_CORRUPT && read_was_moved(read)) {
            uint64_t first = read->first;
            log_read(log, read->group, first, read->batch.n, UINT64_MAX, read->done, read->data);
            read_free(read);
            return;
        }
    }
    read_deliver(read);
    log_maybe_closed(log);
}

void log_read(struct log *log, unsigned group, uint64_t first, unsigned n, uint64_t max_bytes,
              log_read_done done, void *data) {
    struct log_group_state state = log_index_state(log->index, group);
    bool valid =
        n > 0 && first >= state.first && first <= state.last && n - 1 <= state.last - first;
    struct read *read = read_new(log, group, valid ? n : 0);
    read->first = first;
    read->done = done;
    read->data = data;
    read->batch.code = valid ? ERROR_NONE : ERROR_INVALID;
    uint64_t bytes = 0;
    for (unsigned k = 0; valid && k < n; k++) {
        const struct log_index_entry *entry = log_index_get(log->index, group, first + k);
        ASSERT(entry != NULL);
        bytes += entry->size;
        if (k > 0 && bytes > max_bytes) {
            break;
        }
        read_add(read, group, first + k, entry);
    }
    read_start(read, read_after);
}

/* Whether copying all live entries would free at least twice the space that it takes. */
static bool is_mostly_garbage(const struct log *log) {
    enum { RECORD_OVERHEAD = 64 };
    uint64_t live = 0;
    for (unsigned g = 0; g < log_groups(log); g++) {
        struct log_group_state state = log_index_state(log->index, g);
        live +=
            log_index_group_bytes(log->index, g) + RECORD_OVERHEAD * (state.last + 1 - state.first);
    }
    return 3 * live < (log->segments.n - 1) * log->files.segment_size;
}

bool log_relocation_is_due(const struct log *log) {
    /* On a nearly full disk, relocate early only if a spare exists to take the copies. */
    bool is_early = log->is_disk_low && log->n_spares > 0;
    if (log->relocating || log->relocations > 0 || log->closing ||
        log->segments.n <= (is_early ? 1 : THRESHOLD(RELOCATE_SEGMENTS))) {
        return false;
    }
    uint64_t live = log_index_oldest_live_total(log->index);
    uint64_t most = log->segments.n > THRESHOLD(RELOCATE_SEGMENTS_LATE)
                        ? log->files.segment_size / 2
                        : log->files.segment_size / 8;
    bool is_forced = log->is_stalled && log->segments.n > THRESHOLD(RELOCATE_SEGMENTS) &&
                     log_has_space(log) && is_mostly_garbage(log);
    return live > 0 && (is_forced || log_index_oldest_live_bytes(log->index) <= most);
}

static void relocate_after(uv_work_t *work, int status) {
    (void)status;
    struct read *read = work->data;
    struct log *log = read->log;
    read_end(read);
    log->relocating = false;
    if (read->code != ERROR_NONE && !log->closing && !read_was_moved(read) &&
        read_still_valid(read)) {
        assert_fatal("cannot read an entry of shard %u in the oldest log segment in %s: %s; "
                     "rebuild this node from its peers (replace the node)",
                     read->batch.items[0].group, log->dir, error_describe(read->code));
    }
    for (unsigned k = 0; k < read->batch.n && read->code == ERROR_NONE && !log->closing; k++) {
        struct log_read_item *item = &read->batch.items[k];
        const struct log_index_entry *entry = log_index_get(log->index, item->group, item->index);
        if (entry == NULL || entry->pending || entry->location.segment != item->location.segment ||
            entry->location.unit != item->location.unit) {
            continue; /* replaced or truncated during the read */
        }
        struct log_op *op = log_op_new(LOG_OP_RELOCATE, item->group, item->index, 0, 1);
        op->from = item->location;
        log_op_set_entry(op, 0, item->entry.term, item->entry.kind, item->entry.payload);
        log->relocations++;
        log_push(log, op, false);
    }
    read_free(read);
    log_submit_background(log);
    log_maybe_closed(log);
}

static void relocate_collect(struct log *log, struct read *read, unsigned group, uint64_t *bytes) {
    struct log_group_state state = log_index_state(log->index, group);
    uint32_t oldest = log_index_segment_oldest(log->index);
    uint64_t left = log_index_oldest_live(log->index, group);
    for (uint64_t i = state.first; i <= state.last && left > 0; i++) {
        const struct log_index_entry *entry = log_index_get(log->index, group, i);
        if (entry->pending || entry->location.segment != oldest) {
            continue;
        }
        if (read->batch.n == RELOCATE_ENTRIES || *bytes >= THRESHOLD(RELOCATE_BYTES)) {
            return;
        }
        *bytes += entry->size;
        left--;
        read_add(read, group, i, entry);
    }
}

void log_relocate(struct log *log) {
    struct read *read = read_new(log, 0, RELOCATE_ENTRIES);
    uint64_t bytes = 0;
    for (unsigned g = 0; g < log_groups(log); g++) {
        if (log_index_oldest_live(log->index, g) > 0) {
            relocate_collect(log, read, g, &bytes);
        }
    }
    log->relocating = true;
    read_start(read, relocate_after);
}
