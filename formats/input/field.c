#include "formats/input/field.h"

#include <math.h>

#include "base/json.h"
#include "base/number.h"

/* The limit of SET ... PX. */
#define TTL_MAX_MS (((int64_t)1 << 53) - ((int64_t)1 << 43))

int64_t field_clamp_ttl(int64_t ttl_ms) {
    return ttl_ms < TTL_MAX_MS ? ttl_ms : TTL_MAX_MS;
}

static bool is_null(struct slice text) {
    static const char *const words[] = {"null", "\\N", "None", "NA", "NaN"};
    for (size_t i = 0; i < sizeof words / sizeof words[0]; i++) {
        if (slice_equal_nocase(text, words[i])) {
            return true;
        }
    }
    return text.size == 0;
}

bool field_parse_expiry(struct slice text, int64_t unit_ms, int64_t *ms) {
    long double number;
    *ms = 0;
    if (is_null(text)) {
        return true;
    }
    if (!number_parse_float(text, &number)) {
        return false;
    }
    if (number <= 0 || isinf(number)) {
        return number >= 0 || number == -1;
    }
    number = number * (long double)unit_ms + 0.5L; /* the cast below then rounds to nearest */
    /* A fraction of a millisecond must not round to 0, which means no expiry. */
    *ms = number >= (long double)TTL_MAX_MS ? TTL_MAX_MS : number < 1 ? 1 : (int64_t)number;
    return true;
}

bool field_decode_base64(struct slice raw, struct buffer *out) {
    if (raw.size < 2 || raw.data[0] != '"') {
        return false;
    }
    /* Canonical base64 needs no copy, which matters for large values. */
    if (base64_decode(slice_make(raw.data + 1, raw.size - 2), out)) {
        return true;
    }
    struct buffer text = {0};
    bool is_valid = json_decode_string(raw, &text);
    size_t size = 0;
    for (size_t i = 0; i < text.size; i++) {
        uint8_t c = text.data[i];
        if (c != '\n' && c != '\r') {
            text.data[size++] = c == '-' ? '+' : c == '_' ? '/' : c;
        }
    }
    text.size = size;
    while (text.size % 4 != 0) {
        buffer_put_u8(&text, '=');
    }
    is_valid = is_valid && base64_decode(buffer_slice(&text), out);
    buffer_free(&text);
    return is_valid;
}
