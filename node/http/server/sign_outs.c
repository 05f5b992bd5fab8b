#include "node/http/server/sign_outs.h"

#include "base/json.h"

static const char field[] = "\r\nsigned_out:";

/* Returns whether a pass with this ID could still be valid. It allows for clock skew on both the
 * node that recorded the sign-out and the node that issued the last pass. */
static bool is_still_needed(const struct sign_out *out, uint64_t now_s) {
    return out->at_s > 0 && now_s < out->at_s + PASS_LIFETIME_S + 2 * PASS_CLOCK_SKEW_S;
}

void sign_outs_add(struct sign_outs *outs, const uint8_t id[PASS_ID_SIZE], uint64_t at_s) {
    struct sign_out *oldest = &outs->list[0];
    for (unsigned i = 0; i < SIGN_OUTS_MAX; i++) {
        struct sign_out *out = &outs->list[i];
        if (out->at_s > 0 && memcmp(out->id, id, PASS_ID_SIZE) == 0) {
            return;
        }
        oldest = out->at_s < oldest->at_s ? out : oldest;
    }
    if (is_still_needed(oldest, at_s) && oldest->at_s >= outs->since_s) {
        outs->since_s = oldest->at_s + 1;
    }
    oldest->at_s = at_s;
    memcpy(oldest->id, id, PASS_ID_SIZE);
}

enum sign_out_state sign_outs_check(const struct sign_outs *outs, const struct pass *pass) {
    for (unsigned i = 0; i < SIGN_OUTS_MAX; i++) {
        if (outs->list[i].at_s > 0 && memcmp(outs->list[i].id, pass->id, PASS_ID_SIZE) == 0) {
            return SESSION_HAS_ENDED;
        }
    }
    return pass->until_s - PASS_LIFETIME_S < outs->since_s ? SESSION_IS_UNKNOWN : SESSION_IS_VALID;
}

void sign_outs_write(const struct sign_outs *outs, uint64_t now_s, struct buffer *out) {
    struct buffer bytes = {0};
    buffer_put_u64(&bytes, outs->since_s);
    for (unsigned i = 0; i < SIGN_OUTS_MAX; i++) {
        if (is_still_needed(&outs->list[i], now_s)) {
            buffer_put_u64(&bytes, outs->list[i].at_s);
            buffer_append(&bytes, outs->list[i].id, PASS_ID_SIZE);
        }
    }
    buffer_append_slice(out, slice_of(field + 2)); /* the previous line supplies the CR LF */
    base64_encode(buffer_slice(&bytes), out);
    buffer_append_slice(out, slice_of("\r\n"));
    buffer_free(&bytes);
}

static void merge_list(struct sign_outs *outs, struct slice bytes) {
    struct reader reader = reader_make(bytes);
    uint64_t since_s = reader_u64(&reader);
    if (reader.failed) {
        return;
    }
    outs->has_heard = true;
    outs->since_s = since_s < outs->since_s ? since_s : outs->since_s;
    while (reader.rest.size > 0) {
        uint64_t at_s = reader_u64(&reader);
        struct slice id = reader_take(&reader, PASS_ID_SIZE);
        if (reader.failed) {
            return;
        }
        sign_outs_add(outs, id.data, at_s);
    }
}

void sign_outs_merge(struct sign_outs *outs, struct slice report) {
    struct buffer bytes = {0};
    const uint8_t *at =
        report.size > 0 ? memmem(report.data, report.size, field, sizeof field - 1) : NULL;
    if (at == NULL) {
        return;
    }
    at += sizeof field - 1;
    size_t left = report.size - (size_t)(at - report.data);
    const uint8_t *end = memchr(at, '\r', left);
    if (end != NULL && base64_decode(slice_make(at, (size_t)(end - at)), &bytes)) {
        merge_list(outs, buffer_slice(&bytes));
    }
    buffer_free(&bytes);
}
