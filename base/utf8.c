#include "base/utf8.h"

/* Returns the size of the character that starts with `first`, or 0 for an invalid lead byte. *low
 * and *high limit the second byte, to exclude overlong forms, surrogates and values above
 * U+10FFFF. */
static size_t utf8_size(uint8_t first, uint8_t *low, uint8_t *high) {
    *low = 0x80;
    *high = 0xBF;
    if (first < 0x80) {
        return 1;
    }
    if (first >= 0xC2 && first <= 0xDF) {
        return 2;
    }
    if (first >= 0xE0 && first <= 0xEF) {
        *low = first == 0xE0 ? 0xA0 : 0x80;
        *high = first == 0xED ? 0x9F : 0xBF;
        return 3;
    }
    if (first >= 0xF0 && first <= 0xF4) {
        *low = first == 0xF0 ? 0x90 : 0x80;
        *high = first == 0xF4 ? 0x8F : 0xBF;
        return 4;
    }
    return 0;
}

size_t utf8_character_size(struct slice text, bool *cut) {
    uint8_t low;
    uint8_t high;
    size_t size = utf8_size(text.data[0], &low, &high);
    *cut = false;
    for (size_t i = 1; i < size; i++) {
        if (i == text.size) {
            *cut = true;
            return 0;
        }
        uint8_t c = text.data[i];
        if (c < (i == 1 ? low : 0x80) || c > (i == 1 ? high : 0xBF)) {
            return 0;
        }
    }
    return size;
}

static size_t skip_ascii_words(struct slice text, size_t at) {
    for (; text.size - at >= sizeof(uint64_t); at += sizeof(uint64_t)) {
        uint64_t word;
        memcpy(&word, text.data + at, sizeof word);
        if ((word & UINT64_C(0x8080808080808080)) != 0) {
            break;
        }
    }
    return at;
}

size_t utf8_valid_size(struct slice text) {
    bool cut;
    size_t at = 0;
    size_t size = 1;
    while (size > 0 && (at = skip_ascii_words(text, at)) < text.size) {
        size = utf8_character_size((struct slice){.data = text.data + at, .size = text.size - at},
                                   &cut);
        at += size;
    }
    return at;
}

bool utf8_is_valid(struct slice text) {
    return utf8_valid_size(text) == text.size;
}

void utf8_append(struct buffer *out, uint32_t code) {
    if (code < 0x80) {
        buffer_put_u8(out, (uint8_t)code);
        return;
    }
    int n_continuation = code < 0x800 ? 1 : code < 0x10000 ? 2 : 3;
    static const uint8_t lead_bits[] = {0, 0xC0, 0xE0, 0xF0};
    buffer_put_u8(out, (uint8_t)(lead_bits[n_continuation] | code >> (6 * n_continuation)));
    while (n_continuation-- > 0) {
        buffer_put_u8(out, (uint8_t)(0x80 | (code >> (6 * n_continuation) & 0x3F)));
    }
}

bool utf8_is_control(const uint8_t *character) {
    return character[0] < ' ' || character[0] == 0x7f ||
           (character[0] == 0xc2 && character[1] < 0xa0);
}

void utf8_append_escaped(struct buffer *out, struct slice bytes, bool keeps_controls) {
    while (bytes.size > 0) {
        bool cut;
        size_t size = utf8_character_size(bytes, &cut);
        if (size > 0 && (keeps_controls || !utf8_is_control(bytes.data))) {
            buffer_append(out, bytes.data, size);
        } else {
            buffer_printf(out, "\\x%02x", (unsigned)bytes.data[0]);
            size = 1;
        }
        bytes = slice_make(bytes.data + size, bytes.size - size);
    }
}
