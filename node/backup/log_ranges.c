#include "node/backup/log_ranges.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/number.h"
#include "protocol/health/node_info.h"

static const char target_field[] = "archive_target";
static const char range_field[] = "archive_range";

/* Advances `report` past the next line with this name. */
static bool next_field(struct slice *report, const char *field, struct slice *value) {
    struct slice name;
    while (node_info_line(report, &name, value)) {
        if (slice_equal(name, slice_of(field))) {
            return true;
        }
    }
    return false;
}

void log_ranges_write_target(uint64_t target, struct buffer *report) {
    buffer_printf(report, "%s:%" PRIu64 "\r\n", target_field, target);
}

bool log_ranges_read_target(struct slice report, uint64_t *target) {
    struct slice value;
    return next_field(&report, target_field, &value) && number_parse_next(&value, target);
}

void log_ranges_write(const struct log_range *range, struct buffer *report) {
    buffer_printf(report, "%s:%u,%" PRIu64 ",%" PRIu64 ",%" PRIu64 "\r\n", range_field,
                  range->shard, range->archived, range->first, range->last);
}

void log_ranges_read(struct slice report, struct log_ranges *ranges) {
    struct slice value;
    while (next_field(&report, range_field, &value)) {
        struct log_range range = {0};
        uint64_t shard;
        if (number_parse_next(&value, &shard) && shard < LIMIT_SHARDS &&
            number_parse_next(&value, &range.archived) && number_parse_next(&value, &range.first) &&
            number_parse_next(&value, &range.last)) {
            range.shard = (unsigned)shard;
            buffer_append(&ranges->items, &range, sizeof range);
        }
    }
}

void log_ranges_free(struct log_ranges *ranges) {
    buffer_free(&ranges->items);
}

static int compare_first(const void *a, const void *b) {
    const struct log_range *left = a;
    const struct log_range *right = b;
    return (left->first > right->first) - (left->first < right->first);
}

static void raise_to(uint64_t *index, uint64_t least) {
    *index = *index > least ? *index : least;
}

struct shard_set log_ranges_uncovered(const struct log_ranges *own, struct log_ranges *others) {
    const struct log_range *needed = (const void *)own->items.data;
    struct log_range *held = (void *)others->items.data;
    size_t n_needed = own->items.size / sizeof *needed;
    size_t n_held = others->items.size / sizeof *held;
    uint64_t next[LIMIT_SHARDS] = {0}; /* the first entry that is not known to exist elsewhere */
    struct shard_set uncovered = {0};
    for (size_t i = 0; i < n_needed; i++) {
        raise_to(&next[needed[i].shard], needed[i].first);
        raise_to(&next[needed[i].shard], needed[i].archived + 1);
    }
    /* A node forgets the archived index when it restarts, so another node may know a later one. */
    for (size_t i = 0; i < n_held; i++) {
        raise_to(&next[held[i].shard], held[i].archived + 1);
    }
    if (n_held > 0) {
        qsort(held, n_held, sizeof *held, compare_first);
    }
    for (size_t i = 0; i < n_held; i++) {
        if (held[i].first <= next[held[i].shard]) {
            raise_to(&next[held[i].shard], held[i].last + 1);
        }
    }
    for (size_t i = 0; i < n_needed; i++) {
        if (next[needed[i].shard] <= needed[i].last) {
            shard_set_add(&uncovered, needed[i].shard);
        }
    }
    return uncovered;
}
