#include "backup/format/origin.h"

#include <inttypes.h>

#include "base/bytes.h"
#include "base/number.h"

void origin_set_parent(struct origin *origin, uint64_t parent_id, const char *parent_origin) {
    struct origin earlier;
    unsigned n = origin_parse(parent_origin, &earlier) ? earlier.n_ancestors : 0;
    origin->ancestors[0] = parent_id;
    origin->n_ancestors = 1;
    for (unsigned i = 0; i < n && origin->n_ancestors < ORIGIN_ANCESTORS_MAX; i++) {
        origin->ancestors[origin->n_ancestors++] = earlier.ancestors[i];
    }
}

void origin_format(const struct origin *origin, char text[ORIGIN_TEXT_SIZE]) {
    struct buffer out = {0};
    for (unsigned i = 0; i < origin->n_ancestors; i++) {
        buffer_printf(&out, "%s%016" PRIx64, i > 0 ? "+" : "", origin->ancestors[i]);
    }
    buffer_printf(&out, ",%" PRIu64, origin->restored_ms);
    for (unsigned i = 0; i < origin->n_shards; i++) {
        buffer_printf(&out, ",%" PRIu64, origin->indexes[i]);
    }
    slice_to_text(buffer_slice(&out), text, ORIGIN_TEXT_SIZE);
    buffer_free(&out);
}

bool origin_parse(const char *text, struct origin *origin) {
    struct slice rest = slice_of(text);
    *origin = (struct origin){0};
    struct slice ids = slice_cut(&rest, ',');
    bool is_valid = ids.size > 0 && number_parse_next(&rest, &origin->restored_ms) && rest.size > 0;
    while (is_valid && ids.size > 0) {
        is_valid =
            origin->n_ancestors < ORIGIN_ANCESTORS_MAX &&
            number_parse_hex(slice_cut(&ids, '+'), &origin->ancestors[origin->n_ancestors++]);
    }
    while (is_valid && rest.size > 0) {
        is_valid = origin->n_shards < LIMIT_SHARDS &&
                   number_parse_next(&rest, &origin->indexes[origin->n_shards++]);
    }
    return is_valid;
}

bool origin_shares_tag(const struct origin *origin, uint64_t cluster_id) {
    for (unsigned i = 0; i < origin->n_ancestors; i++) {
        if (origin_tag(origin->ancestors[i]) == origin_tag(cluster_id)) {
            return true;
        }
    }
    return false;
}
