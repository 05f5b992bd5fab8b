#include "node/scripts/messages.h"

#include <openssl/evp.h>

#include "base/number.h"
#include "node/machine/codec/command.h"

void script_hash(struct slice text, char sha[SCRIPT_SHA_SIZE]) {
    char digits[SCRIPT_SHA_SIZE + 1];
    uint8_t digest[EVP_MAX_MD_SIZE];
    unsigned size = 0;
    int good = EVP_Digest(text.size > 0 ? (const void *)text.data : "", text.size, digest, &size,
                          EVP_sha1(), NULL);
    ASSERT(good == 1 && 2 * size == SCRIPT_SHA_SIZE);
    hex_encode(digest, size, digits);
    memcpy(sha, digits, SCRIPT_SHA_SIZE);
}

static void put_words(struct buffer *out, const struct slice *words, uint32_t n) {
    buffer_put_u32(out, n);
    for (uint32_t i = 0; i < n; i++) {
        buffer_put_bytes(out, words[i]);
    }
}

void script_call_encode(struct buffer *out, uint8_t flags, struct slice sha, struct slice text,
                        const struct slice *keys, uint32_t n_keys, const struct slice *args,
                        uint32_t n_args) {
    ASSERT(sha.size == SCRIPT_SHA_SIZE);
    buffer_put_u8(out, flags);
    buffer_append_slice(out, sha);
    buffer_put_bytes(out, text);
    put_words(out, keys, n_keys);
    put_words(out, args, n_args);
}

/* Reads a count and that many length-prefixed strings. Returns the strings in encoded form. */
static struct slice take_words(struct reader *reader, uint32_t *n) {
    *n = reader_u32(reader);
    const uint8_t *start = reader->rest.data;
    for (uint32_t i = 0; i < *n && !reader->failed; i++) {
        (void)reader_bytes(reader);
    }
    if (reader->failed) {
        return (struct slice){0};
    }
    return slice_make(start, (size_t)(reader->rest.data - start));
}

bool script_call_decode(struct slice bytes, struct script_call *call) {
    struct reader reader = reader_make(bytes);
    call->flags = reader_u8(&reader);
    call->sha = reader_take(&reader, SCRIPT_SHA_SIZE);
    call->text = reader_bytes(&reader);
    call->keys = take_words(&reader, &call->n_keys);
    call->args = take_words(&reader, &call->n_args);
    return reader_done(&reader) && (call->flags & ~SCRIPT_CALL_FLAGS) == 0;
}

void script_call_reencode(struct buffer *out, const struct script_call *call) {
    buffer_put_u8(out, call->flags);
    buffer_append_slice(out, call->sha);
    buffer_put_bytes(out, call->text);
    buffer_put_u32(out, call->n_keys);
    buffer_append_slice(out, call->keys);
    buffer_put_u32(out, call->n_args);
    buffer_append_slice(out, call->args);
}

void script_frame_begin(struct buffer *out) {
    ASSERT(out->size == 0);
    buffer_put_u32(out, 0);
}

void script_frame_end(struct buffer *out) {
    bytes_put_u32(out->data, (uint32_t)(out->size - sizeof(uint32_t)));
}
