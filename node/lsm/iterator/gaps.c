#include "node/lsm/iterator/gaps.h"

#include "base/limits.h"
#include "base/mem.h"
#include "base/search.h"
#include "base/threshold.h"
#include "node/lsm/row/key_prefix.h"

/* Enough for two gaps between keys of the maximum size. */
#define KEY_BYTES_MAX (320 * KIB)

/* Returns the index of the first gap that ends after the key. */
static unsigned first_ending_after(const struct gaps *gaps, struct slice key) {
    unsigned low = 0;
    LOWER_BOUND(low, gaps->n, i, key_compare(buffer_slice(&gaps->items[i].high), key) <= 0);
    return low;
}

static bool begins_by(const struct gaps *gaps, unsigned at, struct slice key) {
    return at < gaps->n && key_compare(buffer_slice(&gaps->items[at].low), key) <= 0;
}

static void assign(struct buffer *buffer, struct slice bytes) {
    buffer_free(buffer);
    buffer_append_slice(buffer, bytes);
}

static void gap_free(struct gap *gap) {
    buffer_free(&gap->low);
    buffer_free(&gap->high);
}

static struct gap remove_gap_at(struct gaps *gaps, unsigned at) {
    struct gap gap = gaps->items[at];
    gaps->n--;
    gaps->key_bytes -= gap.low.size + gap.high.size;
    memmove(&gaps->items[at], &gaps->items[at + 1], (gaps->n - at) * sizeof gap);
    return gap;
}

/* Takes ownership of the gap, and drops it if it is not worth a seek. */
static void insert(struct gaps *gaps, unsigned at, struct gap *gap) {
    if (gap->tombstones < THRESHOLD(GAP_TOMBSTONES_MIN) ||
        slice_equal(buffer_slice(&gap->low), buffer_slice(&gap->high))) {
        gap_free(gap);
        return;
    }
    gaps->items = mem_realloc(gaps->items, (gaps->n + 1) * sizeof *gap);
    memmove(&gaps->items[at + 1], &gaps->items[at], (gaps->n - at) * sizeof *gap);
    gaps->items[at] = *gap;
    gaps->n++;
    gaps->key_bytes += gap->low.size + gap->high.size;
}

static bool is_recent(const struct gaps *gaps, const struct gap *gap) {
    return gaps->step - gap->used_step <= GAP_RECENT_STEPS;
}

static bool is_less_useful(const struct gaps *gaps, const struct gap *a, const struct gap *b) {
    return is_recent(gaps, a) != is_recent(gaps, b) ? is_recent(gaps, b)
                                                    : a->tombstones < b->tombstones;
}

/* Returns the number of tombstones in the recently used gaps that it evicted. */
static uint64_t enforce_limits(struct gaps *gaps) {
    uint64_t lost = 0;
    while (gaps->n > THRESHOLD(GAPS_MAX) || gaps->key_bytes > KEY_BYTES_MAX) {
        unsigned victim = 0;
        for (unsigned i = 1; i < gaps->n; i++) {
            victim = is_less_useful(gaps, &gaps->items[i], &gaps->items[victim]) ? i : victim;
        }
        struct gap gap = remove_gap_at(gaps, victim);
        lost += is_recent(gaps, &gap) ? gap.tombstones : 0;
        gap_free(&gap);
    }
    return lost;
}

const struct gap *gaps_find(struct gaps *gaps, struct slice key) {
    unsigned at = first_ending_after(gaps, key);
    if (!begins_by(gaps, at, key)) {
        return NULL;
    }
    gaps->items[at].used_step = gaps->step;
    return &gaps->items[at];
}

uint64_t gaps_add(struct gaps *gaps, struct slice low, struct slice high, uint64_t tombstones) {
    struct gap gap = {.tombstones = tombstones, .used_step = gaps->step};
    unsigned at = first_ending_after(gaps, low);
    assign(&gap.low, low);
    assign(&gap.high, high);
    while (begins_by(gaps, at, high)) {
        struct gap old = remove_gap_at(gaps, at);
        if (key_compare(buffer_slice(&old.low), low) < 0) {
            assign(&gap.low, buffer_slice(&old.low));
        }
        if (key_compare(buffer_slice(&old.high), high) > 0) {
            assign(&gap.high, buffer_slice(&old.high));
        }
        gap.tombstones += old.tombstones;
        gap_free(&old);
    }
    insert(gaps, at, &gap);
    uint64_t lost = enforce_limits(gaps);
    return tombstones > lost ? tombstones - lost : 0;
}

/* Estimates the tombstones before the key. The end of the gap that shares a longer prefix with the
 * key is nearer to it, so sequential writes shorten a gap instead of fragmenting it. */
static uint64_t estimate_before(const struct gap *gap, struct slice key) {
    enum { BITS_PER_BYTE = 4, BYTES_MAX = 15 }; /* Keys mostly count in decimal or hexadecimal. */
    size_t with_low = key_common_prefix_size(buffer_slice(&gap->low), key);
    size_t with_high = key_common_prefix_size(buffer_slice(&gap->high), key);
    size_t bytes = with_low > with_high ? with_low - with_high : with_high - with_low;
    uint64_t smaller = bytes <= BYTES_MAX ? gap->tombstones >> (1 + BITS_PER_BYTE * bytes) : 0;
    return with_low > with_high ? smaller : gap->tombstones - smaller;
}

void gaps_split(struct gaps *gaps, struct slice key) {
    unsigned at = first_ending_after(gaps, key);
    if (!begins_by(gaps, at, key)) {
        return;
    }
    struct gap old = remove_gap_at(gaps, at);
    struct gap before = {
        .low = old.low, .tombstones = estimate_before(&old, key), .used_step = old.used_step};
    struct gap after = {.high = old.high,
                        .tombstones = old.tombstones - before.tombstones,
                        .used_step = old.used_step};
    assign(&before.high, key);
    assign(&after.low, key);
    buffer_put_u8(&after.low, 0);
    insert(gaps, at, &after);
    insert(gaps, at, &before);
    (void)enforce_limits(gaps);
}

void gaps_clear(struct gaps *gaps) {
    for (unsigned i = 0; i < gaps->n; i++) {
        gap_free(&gaps->items[i]);
    }
    mem_free(gaps->items);
    *gaps = (struct gaps){.step = gaps->step};
}
