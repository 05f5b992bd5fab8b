#include "client/cli/diff/fingerprint.h"

#define XXH_INLINE_ALL
#include <xxhash.h>

#include "base/number.h"

uint64_t fingerprint_bytes(uint64_t seed, struct slice bytes) {
    return XXH64(bytes.data != NULL ? (const void *)bytes.data : "", bytes.size, seed);
}

uint64_t fingerprint_key(unsigned database, struct slice key) {
    return fingerprint_bytes(fingerprint_bytes(0, SLICE_U64(database)), key);
}

static uint64_t score_bits(struct slice text) {
    int64_t integer;
    double score = 0;
    if (number_parse_integer(text, &integer)) {
        score = (double)integer;
    } else {
        (void)number_parse_double(text, &score);
    }
    return double_to_bits(score + 0.0); /* The addition turns -0 into 0. */
}

uint64_t fingerprint_element(const struct element_type *type, const struct element_view *element) {
    enum { CONSUMER_TIME = 3, PENDING_TIME = 4 };
    if (type->has_score) {
        return fingerprint_bytes(fingerprint_bytes(0, element->cells[0]),
                                 SLICE_U64(score_bits(element->cells[1])));
    }
    if (type->n_cells == 1) {
        return fingerprint_bytes(0, element->cells[0]);
    }
    if (type->n_cells != 0 ||
        !(element_is(element, "consumer") || element_is(element, "pending"))) {
        return fingerprint_bytes(0, element->encoded);
    }
    unsigned time_cell = element_is(element, "consumer") ? CONSUMER_TIME : PENDING_TIME;
    uint64_t hash = 0;
    for (unsigned i = 0; i < ELEMENT_VIEW_CELLS; i++) {
        hash = i == time_cell ? hash : fingerprint_bytes(hash, element->cells[i]);
    }
    return hash;
}

/* Skips the cached count of a dense or sparse HyperLogLog, which Redis changes on a read. */
static uint64_t fingerprint_string(struct slice value) {
    enum { COUNT_AT = 8, REGISTERS_AT = 16 };
    if (value.size <= REGISTERS_AT || (memcmp(value.data, "HYLL\0\0\0\0", COUNT_AT) != 0 &&
                                       memcmp(value.data, "HYLL\1\0\0\0", COUNT_AT) != 0)) {
        return fingerprint_bytes(0, value);
    }
    return fingerprint_bytes(bytes_get_u64(value.data),
                             slice_make(value.data + REGISTERS_AT, value.size - REGISTERS_AT));
}

void fingerprint_add(struct fingerprint *fingerprint, const struct entry *entry) {
    const struct element_type *type = entry->chunk.type;
    if (type == NULL) {
        *fingerprint = (struct fingerprint){.length = entry->value.size,
                                            .value = fingerprint_string(entry->value)};
        return;
    }
    bool is_ordered = strcmp(type->name, "list") == 0;
    struct element_view element;
    for (struct slice rest = entry->value; elements_next(&rest, &element);) {
        uint64_t hash = fingerprint_element(type, &element);
        if (type->n_cells != 0 || element_is(&element, "entry")) {
            fingerprint->length++;
            fingerprint->value = is_ordered ? fingerprint_bytes(fingerprint->value, SLICE_U64(hash))
                                            : fingerprint->value + hash;
        } else if (element_is(&element, "stream")) {
            fingerprint->stream_state = hash;
        } else {
            fingerprint->groups += hash;
        }
    }
}
