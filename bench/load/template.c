#include "bench/load/template.h"

#include "protocol/resp.h"

static void expand(struct buffer *out, struct slice word, const struct template_values *values,
                   uint64_t *serial) {
    for (size_t i = 0; i < word.size; i++) {
        uint8_t c = word.data[i];
        if (c == '@' || c == '#') {
            buffer_put_decimal(out, c == '@' ? values->key : values->member);
        } else if (c == '^') {
            buffer_put_decimal(out, values->member + 9);
        } else if (c == '?' || c == '!') {
            buffer_put_decimal(out, c == '?' ? values->random : ++*serial);
        } else {
            buffer_put_u8(out, c);
        }
    }
}

void template_encode(struct buffer *out, const char *text, const struct template_values *values,
                     uint64_t *serial) {
    size_t n_words = 0;
    for (struct slice rest = slice_of(text); rest.size > 0; n_words++) {
        (void)slice_cut(&rest, ' ');
    }
    resp_write_array(out, n_words);
    struct buffer word = {0};
    for (struct slice rest = slice_of(text); rest.size > 0; word.size = 0) {
        expand(&word, slice_cut(&rest, ' '), values, serial);
        resp_write_bulk(out, buffer_slice(&word));
    }
    buffer_free(&word);
}
