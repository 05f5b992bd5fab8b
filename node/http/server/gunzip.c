#include "node/http/server/gunzip.h"

#include <zlib.h>

#include "base/assert.h"
#include "base/mem.h"

enum { GZIP_WINDOW_BITS = MAX_WBITS + 16 /* selects the gzip format */ };

struct gunzip {
    z_stream stream;
    struct buffer input;
    bool has_member_ended;
};

struct gunzip *gunzip_new(void) {
    struct gunzip *gunzip = mem_zalloc(1, sizeof *gunzip);
    int result = inflateInit2(&gunzip->stream, GZIP_WINDOW_BITS);
    ASSERT(result == Z_OK);
    return gunzip;
}

void gunzip_free(struct gunzip *gunzip) {
    if (gunzip != NULL) {
        (void)inflateEnd(&gunzip->stream);
        buffer_free(&gunzip->input);
        mem_free(gunzip);
    }
}

struct buffer *gunzip_input(struct gunzip *gunzip) {
    return &gunzip->input;
}

enum gunzip_state gunzip_read(struct gunzip *gunzip, struct buffer *out) {
    z_stream *stream = &gunzip->stream;
    struct buffer *input = &gunzip->input;
    /* zlib reads a member's trailer only after it has returned all of the member's data. */
    if (input->size == 0) {
        return gunzip->has_member_ended ? GUNZIP_COMPLETE : GUNZIP_INCOMPLETE;
    }
    if (gunzip->has_member_ended) {
        (void)inflateReset(stream);
    }
    buffer_reserve(out, GUNZIP_PART);
    stream->next_in = input->data;
    stream->avail_in = (uInt)input->size;
    stream->next_out = out->data + out->size;
    stream->avail_out = GUNZIP_PART;
    int result = inflate(stream, Z_NO_FLUSH);
    if (result != Z_OK && result != Z_STREAM_END) {
        return GUNZIP_INVALID;
    }
    out->size += GUNZIP_PART - stream->avail_out;
    buffer_consume(input, input->size - stream->avail_in);
    gunzip->has_member_ended = result == Z_STREAM_END;
    return GUNZIP_AGAIN;
}
