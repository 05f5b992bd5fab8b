#include "node/http/server/reply.h"

#include "base/assert.h"
#include "base/number.h"

enum reading { READ, READ_MORE, READ_BAD };

static bool take_line(struct slice *rest, struct slice *line) {
    const uint8_t *end = rest->size > 0 ? memchr(rest->data, '\n', rest->size) : NULL;
    if (end == NULL || end == rest->data || end[-1] != '\r') {
        return false;
    }
    *line = slice_make(rest->data, (size_t)(end - rest->data) - 1);
    *rest = slice_make(end + 1, rest->size - line->size - 2);
    return true;
}

static enum reading take_bulk(struct slice *rest, struct reply *reply) {
    uint64_t size = (uint64_t)reply->integer;
    reply->kind = reply->integer < 0 ? REPLY_NIL : REPLY_BULK;
    if (reply->kind == REPLY_NIL) {
        return READ;
    }
    if (rest->size < 2 || rest->size - 2 < size) {
        return READ_MORE;
    }
    reply->text = slice_make(rest->data, (size_t)size);
    *rest = slice_make(rest->data + size + 2, rest->size - (size_t)size - 2);
    return READ;
}

static enum reading read_one(struct slice *rest, struct reply *reply) {
    struct slice line;
    if (!take_line(rest, &line)) {
        return READ_MORE;
    }
    if (line.size == 0) {
        return READ_BAD;
    }
    char type = (char)line.data[0];
    *reply = (struct reply){.text = slice_make(line.data + 1, line.size - 1)};
    if (type == '+' || type == '-') {
        reply->kind = type == '+' ? REPLY_STATUS : REPLY_ERROR;
        return READ;
    }
    if (!number_parse_integer(reply->text, &reply->integer)) {
        return READ_BAD;
    }
    switch (type) {
    case ':':
        reply->kind = REPLY_INTEGER;
        return READ;
    case '$':
        return take_bulk(rest, reply);
    case '*':
        reply->kind = reply->integer < 0 ? REPLY_NIL : REPLY_ARRAY;
        return READ;
    default:
        return READ_BAD;
    }
}

size_t reply_size(struct slice bytes) {
    struct slice rest = bytes;
    uint64_t wanted = 1;
    while (wanted > 0) {
        struct reply reply;
        enum reading reading = read_one(&rest, &reply);
        if (reading != READ) {
            return reading == READ_MORE ? 0 : SIZE_MAX;
        }
        wanted--;
        wanted += reply.kind == REPLY_ARRAY ? (uint64_t)reply.integer : 0;
    }
    return bytes.size - rest.size;
}

struct reply reply_next(struct slice *rest) {
    struct reply reply;
    enum reading reading = read_one(rest, &reply);
    ASSERT(reading == READ);
    return reply;
}

void reply_skip(struct slice *rest) {
    for (uint64_t wanted = 1; wanted > 0; wanted--) {
        struct reply reply = reply_next(rest);
        wanted += reply.kind == REPLY_ARRAY ? (uint64_t)reply.integer : 0;
    }
}
