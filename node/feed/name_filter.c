#include "node/feed/name_filter.h"

#include "base/crc32c.h"
#include "base/mem.h"

enum {
    HASHED_BYTES_MAX = 63, /* a longer name is represented by its first bytes */
    PROBES_MAX = 8         /* more probes would cost as much as the search that they could save */
};

struct name_filter {
    uint32_t n_cells;
    uint64_t lengths; /* bit n is set if names_by_length[n] is not 0 */
    uint32_t names_by_length[HASHED_BYTES_MAX + 1];
    uint8_t cells[]; /* a counter that reaches UINT8_MAX stays there */
};

struct name_filter *name_filter_new(uint32_t n_cells) {
    struct name_filter *filter = mem_zalloc(1, sizeof *filter + n_cells);
    filter->n_cells = n_cells;
    return filter;
}

uint32_t name_filter_cells(const struct name_filter *filter) {
    return filter->n_cells;
}

static size_t hashed_length(struct slice name) {
    return name.size < HASHED_BYTES_MAX ? name.size : HASHED_BYTES_MAX;
}

/* A CRC is linear, so similar names would collide in patterns without the multiplication. */
static size_t cell_index(const struct name_filter *filter, struct slice text, size_t length) {
    uint64_t crc = length > 0 ? crc32c(0, text.data, length) : 0;
    return (size_t)(crc * UINT64_C(0x9E3779B97F4A7C15) >> 32) & (filter->n_cells - 1);
}

void name_filter_add(struct name_filter *filter, struct slice name) {
    size_t length = hashed_length(name);
    uint8_t *cell = &filter->cells[cell_index(filter, name, length)];
    if (*cell < UINT8_MAX) {
        ++*cell;
    }
    filter->names_by_length[length]++;
    filter->lengths |= UINT64_C(1) << length;
}

void name_filter_remove(struct name_filter *filter, struct slice name) {
    size_t length = hashed_length(name);
    uint8_t *cell = &filter->cells[cell_index(filter, name, length)];
    if (*cell < UINT8_MAX) {
        --*cell;
    }
    if (--filter->names_by_length[length] == 0) {
        filter->lengths &= ~(UINT64_C(1) << length);
    }
}

bool name_filter_may_contain(const struct name_filter *filter, struct slice name) {
    size_t length = hashed_length(name);
    return (filter->lengths >> length & 1) != 0 &&
           filter->cells[cell_index(filter, name, length)] > 0;
}

bool name_filter_may_contain_prefix(const struct name_filter *filter, struct slice text) {
    uint64_t lengths = filter->lengths & (UINT64_MAX >> (HASHED_BYTES_MAX - hashed_length(text)));
    if (__builtin_popcountll(lengths) > PROBES_MAX) {
        return true;
    }
    for (; lengths != 0; lengths &= lengths - 1) {
        if (filter->cells[cell_index(filter, text, (size_t)__builtin_ctzll(lengths))] > 0) {
            return true;
        }
    }
    return false;
}
