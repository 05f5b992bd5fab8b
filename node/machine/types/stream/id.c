#include "node/machine/types/stream/id.h"

#include <endian.h>

#include "base/number.h"

struct slice id_encode(struct stream_id id, uint8_t bytes[STREAM_ID_SIZE]) {
    const uint64_t words[] = {htobe64(id.ms), htobe64(id.sequence)};
    memcpy(bytes, words, STREAM_ID_SIZE);
    return slice_make(bytes, STREAM_ID_SIZE);
}

struct stream_id id_decode(struct slice bytes) {
    if (bytes.size < STREAM_ID_SIZE) {
        return STREAM_ID_MIN;
    }
    const uint8_t *at = bytes.data + bytes.size - STREAM_ID_SIZE;
    return (struct stream_id){__builtin_bswap64(bytes_get_u64(at)),
                              __builtin_bswap64(bytes_get_u64(at + 8))};
}

static char *prepend_decimal(char *at, uint64_t number) {
    do {
        *--at = (char)('0' + number % 10);
        number /= 10;
    } while (number > 0);
    return at;
}

struct slice id_format(struct stream_id id, char text[STREAM_ID_TEXT_SIZE]) {
    char *end = text + STREAM_ID_TEXT_SIZE;
    char *at = prepend_decimal(end, id.sequence);
    *--at = '-';
    at = prepend_decimal(at, id.ms);
    return slice_make(at, (size_t)(end - at));
}

static bool parse_part(struct slice text, uint64_t *number) {
    return number_take_digits(&text, number) && text.size == 0;
}

bool id_parse(struct slice text, struct stream_id *id) {
    struct slice ms;
    *id = STREAM_ID_MIN;
    return slice_try_cut(&text, '-', &ms)
               ? parse_part(ms, &id->ms) && parse_part(text, &id->sequence)
               : parse_part(text, &id->ms);
}

bool id_require(struct operation *op, struct slice text, struct stream_id *id) {
    return id_parse(text, id) || OP_REFUSE(op, REFUSAL_STREAM_ID);
}

bool id_require_bound(struct operation *op, struct slice text, enum id_bound bound,
                      struct stream_id *id) {
    if (slice_equal_nocase(text, "-") || slice_equal_nocase(text, "+")) {
        *id = text.data[0] == '-' ? STREAM_ID_MIN : STREAM_ID_MAX;
        return true;
    }
    bool is_exclusive = slice_has_prefix(text, "(");
    if (!id_require(op, is_exclusive ? slice_make(text.data + 1, text.size - 1) : text, id)) {
        return false;
    }
    if (bound == ID_START) {
        return !is_exclusive || id_increment(id) || OP_REFUSE(op, REFUSAL_STREAM_START);
    }
    id->sequence = slice_contains(text, "-") ? id->sequence : UINT64_MAX;
    return !is_exclusive || id->sequence-- != 0 || id->ms-- != 0 ||
           OP_REFUSE(op, REFUSAL_STREAM_END);
}
