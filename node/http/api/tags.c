#include "node/http/api/tags.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

static void skip(struct slice *rest, size_t size) {
    *rest = slice_make(rest->data + size, rest->size - size);
}

static void skip_any(struct slice *rest, const char *bytes) {
    while (rest->size > 0 && strchr(bytes, rest->data[0]) != NULL && rest->data[0] != '\0') {
        skip(rest, 1);
    }
}

/* Consumes the next tag. Returns false at the end, where *rest is empty, or for invalid syntax. */
static bool next_tag(struct slice *rest, struct slice *tag) {
    skip_any(rest, " \t,");
    struct slice text = *rest;
    if (slice_has_prefix(text, "W/")) {
        skip(&text, 2);
    }
    const uint8_t *end =
        text.size > 1 && text.data[0] == '"' ? memchr(text.data + 1, '"', text.size - 1) : NULL;
    if (end == NULL) {
        return false;
    }
    *tag = slice_make(text.data + 1, (size_t)(end - text.data) - 1);
    skip(&text, tag->size + 2);
    skip_any(&text, " \t");
    if (text.size > 0 && text.data[0] != ',') {
        return false;
    }
    *rest = text;
    return true;
}

enum tags etags_parse(struct slice text) {
    struct slice tag;
    bool has_any = false;
    if (slice_equal(text, slice_of("*"))) {
        return TAGS_ANY;
    }
    while (next_tag(&text, &tag)) {
        has_any = true;
    }
    return has_any && text.size == 0 ? TAGS_LIST : TAGS_BAD;
}

bool etags_match(struct slice list, uint64_t version) {
    char plain[32], compressed[32];
    struct slice tag;
    snprintf(plain, sizeof plain, "%" PRIu64, version);
    snprintf(compressed, sizeof compressed, "%" PRIu64 "-gzip", version);
    while (next_tag(&list, &tag)) {
        if (slice_equal(tag, slice_of(plain)) || slice_equal(tag, slice_of(compressed))) {
            return true;
        }
    }
    return false;
}
