#include "node/history/history.h"

#include <assert.h>
#include <math.h>

#include "base/crc32c.h"
#include "node/history/marks.h"
#include "protocol/resp.h"

enum {
    DOWN_AFTER_MS = 5000,    /* nodes normally report every second */
    REPORT_DELAY_S = 2,      /* every live node has reported data of this age */
    MERGE_WINDOW_MS = 10000, /* repeats of a node's event within this time are merged */
    RATE_WINDOW_MS =
        600000, /* a node gets at most MARKS_PER_WINDOW marks of one kind in this time */
    MARKS_PER_WINDOW = 5,
    STEP_S = 10, /* resolution of the first ring */
    MARKS_OFFSET = 0,
    NODES_OFFSET = HISTORY_MARKS * HISTORY_MARK_SIZE
};

static const struct ring {
    unsigned step_s;
    unsigned count;
    unsigned first; /* index of its first record in a node's section */
} rings[HISTORY_RINGS] = {{STEP_S, 720, 1}, {60, 1500, 721}, {600, 1100, 2221}};

/* ---- metrics ---- */

enum fold { UNUSED, MEAN, MOST, LEAST, LAST };

static const struct metric {
    const char *name;
    enum fold fold;
} metrics[HISTORY_METRICS] = {
#define KEPT(number, name, fold, value, help) [number] = {name, fold},
#include "node/history/kept.def"
};

/* Accumulates several samples into one value per metric. */
struct aggregate {
    unsigned n[HISTORY_METRICS]; /* number of samples that were not NaN */
    float values[HISTORY_METRICS];
};

static void aggregate_add(struct aggregate *aggregate, const float values[HISTORY_METRICS]) {
    for (unsigned i = 0; i < HISTORY_METRICS; i++) {
        float value = values[i];
        float *to = &aggregate->values[i];
        if (isnan(value)) {
            continue;
        }
        bool replaces = metrics[i].fold == LAST || aggregate->n[i] == 0 ||
                        (metrics[i].fold == MOST && value > *to) ||
                        (metrics[i].fold == LEAST && value < *to);
        if (metrics[i].fold == MEAN && aggregate->n[i] > 0) {
            *to += value;
        } else if (replaces) {
            *to = value;
        }
        aggregate->n[i]++;
    }
}

static void aggregate_finish(const struct aggregate *aggregate, float values[HISTORY_METRICS]) {
    for (unsigned i = 0; i < HISTORY_METRICS; i++) {
        unsigned n = aggregate->n[i];
        float by = metrics[i].fold == MEAN && n > 0 ? (float)n : 1;
        values[i] = n > 0 ? aggregate->values[i] / by : NAN;
    }
}

static void read_metrics(const struct node_info *info, float values[HISTORY_METRICS]) {
    for (unsigned i = 0; i < HISTORY_METRICS; i++) {
        values[i] = NAN;
    }
#define LATENCY(member) (info->requests_per_1000s > 0 ? (float)info->member : NAN)
#define KEPT(number, name, fold, value, help) values[number] = value;
#include "node/history/kept.def"
#undef LATENCY
}

/* --- a node ----------------------------------------------------------------------------------- */

struct series {
    uint64_t node; /* 0 if the slot is unused */
    uint64_t received_ms;
    struct seen seen;
    uint32_t slot_s;       /* start of the current ten-second interval */
    struct aggregate slot; /* the samples of that interval */
    bool is_unsaved;       /* the whole section must be written */
    uint32_t saved_s;      /* intervals before this time are saved */
    uint8_t *bytes;        /* the node's file section, of HISTORY_NODE_SIZE bytes */
};

struct history {
    uint64_t self;
    uint64_t ticked_ms;
    struct series series[LIMIT_NODES];
    struct node_info info; /* scratch space for parsing a report */
    uint32_t n_marks;      /* total number ever created */
    uint32_t saved_marks;
    bool are_marks_unsaved; /* the whole mark area must be written, including unused slots */
    uint8_t marks[HISTORY_MARKS * HISTORY_MARK_SIZE];
};

static_assert(HISTORY_MARK_SIZE == 32 + MARK_TEXT_MAX, "a mark's text ends with it");
static_assert(HISTORY_NODE_SIZE / HISTORY_RECORD_SIZE == 2221 + 1100,
              "the rings fill a node's part");

static uint32_t file_offset_of(const struct history *history, const struct series *series,
                               unsigned record) {
    unsigned number = (unsigned)(series - history->series);
    return NODES_OFFSET + number * (uint32_t)HISTORY_NODE_SIZE +
           record * (uint32_t)HISTORY_RECORD_SIZE;
}

static uint32_t checksum_of(uint32_t file_offset, const uint8_t *bytes, size_t size) {
    uint8_t start[4];
    bytes_put_u32(start, file_offset);
    return crc32c(crc32c(0, start, sizeof start), bytes + 4, size - 4);
}

static void write_checksum(uint32_t file_offset, uint8_t *bytes, size_t size) {
    bytes_put_u32(bytes, checksum_of(file_offset, bytes, size));
}

static bool is_valid(uint32_t file_offset, const uint8_t *bytes, size_t size) {
    return bytes_get_u32(bytes) == checksum_of(file_offset, bytes, size);
}

static unsigned record_at(const struct ring *ring, uint32_t time_s) {
    return ring->first + time_s / ring->step_s % ring->count;
}

static void put_record(const struct history *history, struct series *series,
                       const struct ring *ring, uint32_t time_s,
                       const float values[HISTORY_METRICS]) {
    unsigned record = record_at(ring, time_s);
    uint8_t *bytes = series->bytes + (size_t)record * HISTORY_RECORD_SIZE;
    bytes_put_u32(bytes + 4, time_s);
    for (unsigned i = 0; i < HISTORY_METRICS; i++) {
        uint32_t bits;
        memcpy(&bits, &values[i], sizeof bits);
        bytes_put_u32(bytes + 8 + 4 * (size_t)i, bits);
    }
    write_checksum(file_offset_of(history, series, record), bytes, HISTORY_RECORD_SIZE);
}

/* Adds the ring's record for `time_s`, if it has one. */
static void aggregate_record(const struct series *series, const struct ring *ring, uint32_t time_s,
                             struct aggregate *aggregate) {
    const uint8_t *bytes = series->bytes + (size_t)record_at(ring, time_s) * HISTORY_RECORD_SIZE;
    float values[HISTORY_METRICS];
    if (bytes_get_u32(bytes + 4) != time_s) {
        return;
    }
    for (unsigned i = 0; i < HISTORY_METRICS; i++) {
        uint32_t bits = bytes_get_u32(bytes + 8 + 4 * (size_t)i);
        memcpy(&values[i], &bits, sizeof bits);
    }
    aggregate_add(aggregate, values);
}

/* Stores the current interval, and recomputes the enclosing record of each coarser ring from the
 * next finer ring. */
static void update_rings(const struct history *history, struct series *series) {
    float values[HISTORY_METRICS];
    aggregate_finish(&series->slot, values);
    put_record(history, series, &rings[0], series->slot_s, values);
    for (unsigned i = 1; i < HISTORY_RINGS; i++) {
        struct aggregate aggregate = {.n = {0}};
        uint32_t begin_s = series->slot_s / rings[i].step_s * rings[i].step_s;
        for (uint32_t at_s = begin_s; at_s <= series->slot_s; at_s += rings[i - 1].step_s) {
            aggregate_record(series, &rings[i - 1], at_s, &aggregate);
        }
        aggregate_finish(&aggregate, values);
        put_record(history, series, &rings[i], begin_s, values);
    }
}

/* Encodes the node's last known state, so that it survives a restart. */
static void encode_node_state(const struct history *history, struct series *series) {
    uint8_t *bytes = series->bytes;
    const struct seen *seen = &series->seen;
    memset(bytes, 0, HISTORY_RECORD_SIZE);
    bytes_put_u32(bytes + 4, (uint32_t)series->node);
    bytes_put_u64(bytes + 8, seen->leads);
    bytes_put_u32(bytes + 16, seen->started_s);
    bytes_put_u32(bytes + 20, seen->level);
    bytes[24] = seen->is_down;
    bytes[25] = seen->is_disk_full;
    bytes_put_u64(bytes + 32, seen->quarantined_at_ms);
    bytes_put_u64(bytes + 40, seen->rebuilt_at_ms);
    write_checksum(file_offset_of(history, series, 0), bytes, HISTORY_RECORD_SIZE);
}

static void decode_node_state(struct series *series) {
    const uint8_t *bytes = series->bytes;
    series->node = bytes_get_u32(bytes + 4);
    series->seen = (struct seen){.leads = bytes_get_u64(bytes + 8),
                                 .started_s = bytes_get_u32(bytes + 16),
                                 .level = bytes_get_u32(bytes + 20),
                                 .is_down = bytes[24] != 0,
                                 .is_disk_full = bytes[25] != 0,
                                 .quarantined_at_ms = bytes_get_u64(bytes + 32),
                                 .rebuilt_at_ms = bytes_get_u64(bytes + 40)};
}

/* Finds or adds a node's series. If all slots are used, evicts the node with the oldest report. */
static struct series *series_of(struct history *history, uint64_t node) {
    struct series *oldest = &history->series[0];
    for (unsigned i = 0; i < LIMIT_NODES; i++) {
        struct series *series = &history->series[i];
        if (series->node == node) {
            return series;
        }
        bool is_older = series->node == 0 || series->received_ms < oldest->received_ms;
        oldest = oldest->node != 0 && is_older ? series : oldest;
    }
    mem_free(oldest->bytes);
    *oldest = (struct series){
        .node = node, .is_unsaved = true, .bytes = mem_zalloc(1, (size_t)HISTORY_NODE_SIZE)};
    return oldest;
}

unsigned history_level(const struct history *history) {
    for (unsigned i = 0; i < LIMIT_NODES; i++) {
        if (history->series[i].node == history->self) {
            return history->series[i].seen.level;
        }
    }
    return 0;
}

struct history *history_open(uint64_t self) {
    struct history *history = mem_zalloc(1, sizeof *history);
    history->self = self;
    history->are_marks_unsaved = true;
    return history;
}

void history_close(struct history *history) {
    for (unsigned i = 0; history != NULL && i < LIMIT_NODES; i++) {
        mem_free(history->series[i].bytes);
    }
    mem_free(history);
}

/* --- marks ------------------------------------------------------------------------------------ */

static uint8_t *mark_bytes(struct history *history, uint32_t number) {
    return history->marks + (size_t)(number % HISTORY_MARKS) * HISTORY_MARK_SIZE;
}

/* Returns false if the mark does not exist or has been overwritten. */
static bool read_mark(const struct history *history, uint32_t number, struct mark *mark) {
    const uint8_t *bytes = history->marks + (size_t)(number % HISTORY_MARKS) * HISTORY_MARK_SIZE;
    size_t size = bytes[29] < MARK_TEXT_MAX ? bytes[29] : MARK_TEXT_MAX;
    *mark = (struct mark){.at_ms = bytes_get_u64(bytes + 8),
                          .value = bytes_get_u64(bytes + 16),
                          .node = bytes_get_u32(bytes + 24),
                          .kind = bytes[28] < MARK_KINDS ? bytes[28] : MARK_NONE};
    memcpy(mark->text, bytes + 32, size);
    return bytes_get_u32(bytes + 4) == number && mark->kind != MARK_NONE;
}

static void put_mark(struct history *history, uint32_t number, const struct mark *mark) {
    uint8_t *bytes = mark_bytes(history, number);
    size_t size = strlen(mark->text);
    memset(bytes, 0, HISTORY_MARK_SIZE);
    bytes_put_u32(bytes + 4, number);
    bytes_put_u64(bytes + 8, mark->at_ms);
    bytes_put_u64(bytes + 16, mark->value);
    bytes_put_u32(bytes + 24, (uint32_t)mark->node);
    bytes[28] = (uint8_t)mark->kind;
    bytes[29] = (uint8_t)size;
    memcpy(bytes + 32, mark->text, size);
    write_checksum(MARKS_OFFSET + number % HISTORY_MARKS * HISTORY_MARK_SIZE, bytes,
                   HISTORY_MARK_SIZE);
    history->saved_marks = number < history->saved_marks ? number : history->saved_marks;
}

static uint32_t oldest_mark(const struct history *history) {
    return history->n_marks > HISTORY_MARKS ? history->n_marks - HISTORY_MARKS : 0;
}

/* Uses the absolute difference. After the clock steps back, a mark in the future must not absorb
 * all events until then. */
static bool is_within(uint64_t a_ms, uint64_t b_ms, uint64_t span_ms) {
    return (a_ms > b_ms ? a_ms - b_ms : b_ms - a_ms) < span_ms;
}

static void add_mark(void *data, const struct mark *mark) {
    struct history *history = data;
    struct mark known, newest = {.at_ms = 0};
    uint32_t number = 0;
    unsigned n = 0;
    for (uint32_t i = history->n_marks; i-- > oldest_mark(history);) {
        if (read_mark(history, i, &known) && known.node == mark->node && known.kind == mark->kind &&
            is_within(known.at_ms, mark->at_ms, RATE_WINDOW_MS)) {
            number = n == 0 ? i : number;
            newest = n == 0 ? known : newest;
            n++;
        }
    }
    if (n >= MARKS_PER_WINDOW || (n > 0 && is_within(newest.at_ms, mark->at_ms, MERGE_WINDOW_MS))) {
        newest.value = mark->kind == MARK_BECAME_LEADER ? newest.value | mark->value : mark->value;
        if (mark->kind == MARK_BECAME_LEADER) {
            memcpy(newest.text, mark->text, sizeof newest.text);
        }
        put_mark(history, number, &newest);
    } else {
        put_mark(history, history->n_marks++, mark);
    }
}

/* ---- receiving reports ---- */

void history_record_report(struct history *history, uint64_t node, struct slice report,
                           struct history_time time) {
    struct series *series = series_of(history, node);
    uint32_t slot_s = (uint32_t)(time.wall_ms / 1000 / STEP_S * STEP_S);
    float values[HISTORY_METRICS];
    memset(&history->info, 0, sizeof history->info);
    node_info_parse(&history->info, report);
    history->info.id = node;
    series->received_ms = time.now_ms;
    marks_detect_events(&series->seen, &history->info, node == history->self, time.wall_ms,
                        add_mark, history);
    if (slot_s != series->slot_s) {
        series->slot_s = slot_s;
        series->slot = (struct aggregate){.n = {0}};
    }
    read_metrics(&history->info, values);
    node_info_free(&history->info);
    aggregate_add(&series->slot, values);
    update_rings(history, series);
}

void history_tick(struct history *history, struct history_time time) {
    /* If this process was paused, missing reports do not mean that other nodes are down. */
    bool was_paused = time.now_ms > history->ticked_ms + DOWN_AFTER_MS;
    history->ticked_ms = time.now_ms;
    for (unsigned i = 0; i < LIMIT_NODES; i++) {
        struct series *series = &history->series[i];
        if (was_paused) {
            series->received_ms = time.now_ms;
        }
        if (series->node != 0 && series->node != history->self && !series->seen.is_down &&
            time.now_ms > series->received_ms + DOWN_AFTER_MS) {
            uint64_t silent_ms = time.now_ms - series->received_ms;
            struct mark mark = {
                .at_ms = time.wall_ms - silent_ms, .node = series->node, .kind = MARK_DOWN};
            series->seen.is_down = true;
            series->seen.leads = 0;
            add_mark(history, &mark);
        }
    }
}

/* --- the file --------------------------------------------------------------------------------- */

static void put_file_range(struct buffer *out, uint32_t file_offset, const uint8_t *bytes,
                           size_t size) {
    buffer_put_u64(out, file_offset);
    buffer_put_bytes(out, slice_make(bytes, size));
}

static void take_records(const struct history *history, const struct series *series,
                         const struct ring *ring, struct buffer *out) {
    uint32_t at_s = series->saved_s / ring->step_s * ring->step_s;
    for (; at_s <= series->slot_s; at_s += ring->step_s) {
        unsigned record = record_at(ring, at_s);
        put_file_range(out, file_offset_of(history, series, record),
                       series->bytes + (size_t)record * HISTORY_RECORD_SIZE, HISTORY_RECORD_SIZE);
    }
}

static void take_series(const struct history *history, struct series *series, struct buffer *out) {
    /* Rewrite the whole section after a long gap or a backward clock step. */
    bool has_time_jump = series->slot_s < series->saved_s || series->slot_s - series->saved_s > 600;
    encode_node_state(history, series);
    if (series->is_unsaved || has_time_jump) {
        put_file_range(out, file_offset_of(history, series, 0), series->bytes,
                       (size_t)HISTORY_NODE_SIZE);
    } else {
        put_file_range(out, file_offset_of(history, series, 0), series->bytes, HISTORY_RECORD_SIZE);
        for (unsigned i = 0; i < HISTORY_RINGS; i++) {
            take_records(history, series, &rings[i], out);
        }
    }
    series->is_unsaved = false;
    series->saved_s = series->slot_s;
}

void history_take_changes(struct history *history, struct buffer *out) {
    uint32_t oldest = oldest_mark(history);
    uint32_t at = history->saved_marks > oldest ? history->saved_marks : oldest;
    if (history->are_marks_unsaved) {
        put_file_range(out, MARKS_OFFSET, history->marks, sizeof history->marks);
    }
    for (; at < history->n_marks && !history->are_marks_unsaved; at++) {
        put_file_range(out, MARKS_OFFSET + at % HISTORY_MARKS * HISTORY_MARK_SIZE,
                       mark_bytes(history, at), HISTORY_MARK_SIZE);
    }
    history->saved_marks = history->n_marks;
    history->are_marks_unsaved = false;
    for (unsigned i = 0; i < LIMIT_NODES; i++) {
        if (history->series[i].node != 0) {
            take_series(history, &history->series[i], out);
        }
    }
}

void history_set_unsaved(struct history *history) {
    history->are_marks_unsaved = true;
    for (unsigned i = 0; i < LIMIT_NODES; i++) {
        history->series[i].is_unsaved = true;
    }
}

static void load_marks(struct history *history, struct slice file) {
    for (uint32_t i = 0; i < HISTORY_MARKS; i++) {
        uint32_t file_offset = MARKS_OFFSET + i * HISTORY_MARK_SIZE;
        const uint8_t *bytes = file.data + file_offset;
        if (file_offset + (size_t)HISTORY_MARK_SIZE <= file.size &&
            is_valid(file_offset, bytes, HISTORY_MARK_SIZE)) {
            uint32_t number = bytes_get_u32(bytes + 4);
            memcpy(history->marks + (size_t)i * HISTORY_MARK_SIZE, bytes, HISTORY_MARK_SIZE);
            history->n_marks = number >= history->n_marks ? number + 1 : history->n_marks;
        }
    }
    history->saved_marks = history->n_marks;
    history->are_marks_unsaved = file.size < NODES_OFFSET;
}

/* Skips the whole section if its first record, which identifies the node, is invalid. */
static void load_series(struct history *history, struct series *series, struct slice file) {
    uint32_t begin = file_offset_of(history, series, 0);
    for (unsigned i = 0; i <= HISTORY_RECORDS; i++) {
        uint32_t file_offset = file_offset_of(history, series, i);
        bool is_good = file_offset + (size_t)HISTORY_RECORD_SIZE <= file.size &&
                       is_valid(file_offset, file.data + file_offset, HISTORY_RECORD_SIZE);
        if (i == 0 && !is_good) {
            return;
        }
        if (i == 0) {
            series->bytes = mem_zalloc(1, (size_t)HISTORY_NODE_SIZE);
            series->is_unsaved = file.size < begin + (size_t)HISTORY_NODE_SIZE;
        }
        if (is_good) {
            memcpy(series->bytes + (size_t)i * HISTORY_RECORD_SIZE, file.data + file_offset,
                   HISTORY_RECORD_SIZE);
        }
    }
    decode_node_state(series);
}

void history_load(struct history *history, struct slice file) {
    load_marks(history, file);
    for (unsigned i = 0; i < LIMIT_NODES; i++) {
        load_series(history, &history->series[i], file);
    }
}

/* ---- queries ---- */

/* The ring that serves a query, and the `n` points at from_s, from_s + step_s and so on. */
struct span {
    const struct ring *ring;
    uint32_t from_s;
    uint32_t step_s;
    unsigned n;
};

static uint64_t round_up(uint64_t number, uint64_t to) {
    ASSERT(to > 0);
    return (number + to - 1) / to * to;
}

/* Selects the finest ring that reaches back far enough, or a coarser one if it still meets the
 * requested resolution. `newest_s` is the latest time with complete data. */
static struct span make_span(const struct history_query *question, uint64_t newest_s) {
    const struct ring *longest = &rings[HISTORY_RINGS - 1];
    uint64_t reach_s = (uint64_t)longest->step_s * (longest->count - 1);
    uint64_t oldest_s = newest_s > reach_s ? newest_s - reach_s : 0;
    uint64_t to_s = question->to_ms / 1000 < newest_s ? question->to_ms / 1000 : newest_s;
    uint64_t from_s = question->from_ms / 1000;
    unsigned i = 0;
    from_s = from_s > oldest_s ? from_s : oldest_s;
    from_s = from_s < newest_s ? from_s : newest_s;
    uint64_t step_s = from_s < to_s ? (to_s - from_s) / (HISTORY_POINTS_MAX - 2) : 0;
    step_s = question->step_ms / 1000 > step_s ? question->step_ms / 1000 : step_s;
    step_s = step_s < reach_s ? step_s : reach_s; /* a larger step adds work but no data */
    while (i + 1 < HISTORY_RINGS &&
           (newest_s - from_s >= (uint64_t)rings[i].step_s * (rings[i].count - 1) ||
            step_s >= rings[i + 1].step_s)) {
        i++;
    }
    step_s = round_up(step_s > 0 ? step_s : 1, rings[i].step_s);
    from_s = from_s / step_s * step_s;
    uint64_t n = from_s <= to_s ? (to_s - from_s) / step_s + 1 : 0;
    return (struct span){.ring = &rings[i],
                         .from_s = (uint32_t)from_s,
                         .step_s = (uint32_t)step_s,
                         .n = (unsigned)(n < HISTORY_POINTS_MAX ? n : HISTORY_POINTS_MAX)};
}

/* Rounds to four significant digits to keep replies small. */
static void put_value(struct buffer *out, float value) {
    uint64_t tenths = value > 0 ? (uint64_t)((double)value * 10 + 0.5) : 0;
    uint64_t unit = 1;
    if (isnan(value)) {
        buffer_append(out, "null", 4);
        return;
    }
    while (tenths / unit >= 10000) {
        unit *= 10;
    }
    tenths = (tenths + unit / 2) / unit * unit;
    buffer_put_decimal(out, tenths / 10);
    if (tenths % 10 != 0) {
        buffer_put_u8(out, '.');
        buffer_put_u8(out, (uint8_t)('0' + tenths % 10));
    }
}

static void write_series(const struct series *series, const struct span *span, struct buffer *out,
                         int version) {
    float(*values)[HISTORY_METRICS] = mem_zalloc(span->n + 1, sizeof *values);
    struct buffer text = {0};
    unsigned n_metrics = 0;
    for (unsigned i = 0; i < span->n; i++) {
        struct aggregate aggregate = {.n = {0}};
        uint32_t begin_s = span->from_s + i * span->step_s;
        for (uint32_t at_s = begin_s; at_s < begin_s + span->step_s; at_s += span->ring->step_s) {
            aggregate_record(series, span->ring, at_s, &aggregate);
        }
        aggregate_finish(&aggregate, values[i]);
    }
    for (unsigned k = 0; k < HISTORY_METRICS; k++) {
        n_metrics += metrics[k].fold != UNUSED;
    }
    resp_write_map(out, 1 + n_metrics, version);
    resp_write_number_field(out, "id", series->node);
    for (unsigned k = 0; k < HISTORY_METRICS; k++) {
        if (metrics[k].fold == UNUSED) {
            continue;
        }
        text.size = 0;
        for (unsigned i = 0; i < span->n; i++) {
            buffer_append(&text, ",", i > 0);
            put_value(&text, values[i][k]);
        }
        resp_write_bulk(out, slice_of(metrics[k].name));
        resp_write_bulk(out, buffer_slice(&text));
    }
    buffer_free(&text);
    mem_free(values);
}

static bool matches_query(const struct history_query *question, uint64_t node) {
    return node != 0 && (question->node == 0 || question->node == node);
}

/* Reads a mark and returns true if it matches the query. */
static bool find_mark(const struct history *history, const struct history_query *question,
                      uint32_t number, struct mark *mark) {
    return read_mark(history, number, mark) && matches_query(question, mark->node) &&
           mark->at_ms >= question->from_ms && mark->at_ms <= question->to_ms;
}

static void write_marks(const struct history *history, const struct history_query *question,
                        struct buffer *out, int version) {
    struct mark mark;
    size_t n = 0;
    for (uint32_t i = oldest_mark(history); i < history->n_marks; i++) {
        n += find_mark(history, question, i, &mark);
    }
    resp_write_array(out, n);
    for (uint32_t i = oldest_mark(history); i < history->n_marks; i++) {
        if (find_mark(history, question, i, &mark)) {
            resp_write_map(out, 5, version);
            resp_write_number_field(out, "at_ms", mark.at_ms);
            resp_write_number_field(out, "node", mark.node);
            resp_write_text_field(out, "kind", mark_name(mark.kind));
            resp_write_number_field(out, "value", mark.value);
            resp_write_text_field(out, "text", mark.text);
        }
    }
}

static bool has_first_point(const struct series *series, const struct span *span) {
    for (uint32_t at_s = span->from_s; at_s < span->from_s + span->step_s;
         at_s += span->ring->step_s) {
        size_t record = record_at(span->ring, at_s);
        if (bytes_get_u32(series->bytes + record * HISTORY_RECORD_SIZE + 4) == at_s) {
            return true;
        }
    }
    return false;
}

/* Drops the leading points for which no selected node has data. */
static void skip_leading_gap(const struct history *history, const struct history_query *question,
                             struct span *span) {
    while (span->n > 0) {
        for (unsigned i = 0; i < LIMIT_NODES; i++) {
            const struct series *series = &history->series[i];
            if (matches_query(question, series->node) && has_first_point(series, span)) {
                return;
            }
        }
        span->from_s += span->step_s;
        span->n--;
    }
}

void history_write(const struct history *history, const struct history_query *question,
                   uint64_t wall_ms, struct buffer *out, int version) {
    size_t n = 0;
    for (unsigned i = 0; i < LIMIT_NODES; i++) {
        n += matches_query(question, history->series[i].node);
    }
    struct span span = make_span(question, wall_ms / 1000 - REPORT_DELAY_S);
    skip_leading_gap(history, question, &span);
    resp_write_map(out, 5, version);
    resp_write_number_field(out, "from_ms", (uint64_t)span.from_s * 1000);
    resp_write_number_field(out, "step_ms", (uint64_t)span.step_s * 1000);
    resp_write_number_field(out, "points", span.n);
    resp_write_array_field(out, "nodes", n);
    for (unsigned i = 0; i < LIMIT_NODES; i++) {
        if (matches_query(question, history->series[i].node)) {
            write_series(&history->series[i], &span, out, version);
        }
    }
    resp_write_bulk(out, slice_of("marks"));
    write_marks(history, question, out, version);
}
