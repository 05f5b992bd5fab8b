/* Whatever a row or an export of Deno KV holds: what it becomes is JSON, or it is refused with a
 * reason. The first byte chooses. */
#include <stdlib.h>

#include "base/json.h"
#include "formats/deno/deno.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void require(bool truth) {
    if (!truth) {
        abort();
    }
}

static void try_json(struct slice text, struct deno *deno) {
    bool is_typed;
    if (!json_is_value(text)) {
        return;
    }
    struct json_cursor cursor = json_cursor_make(text, true);
    (void)json_skip_value(&cursor, &text);
    bool is_good = text.data[0] == '[' ? deno_key_of_json(deno, text, &is_typed)
                                       : deno_value_of_json(deno, text);
    require(is_good || deno->reason != NULL);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct buffer out = {0};
    struct deno deno = {.out = &out};
    if (size == 0) {
        return 0;
    }
    struct slice rest = slice_make(data + 1, size - 1);
    if (data[0] == 'j') {
        try_json(rest, &deno);
    } else if (data[0] == 'k') {
        require(deno_key_of_row(&deno, rest) || deno.reason != NULL);
    } else {
        bool is_good = deno_value_of_row(&deno, rest, 1);
        bool is_bytes = memchr(data, 'B', size) != NULL || memchr(data, '~', size) != NULL;
        require(is_good ? is_bytes || json_is_value(buffer_slice(&out)) : deno.reason != NULL);
    }
    buffer_free(&out);
    return 0;
}
