/* Multipart uploads, in which each part is retried separately. */
#include <openssl/rand.h>
#include <time.h>

#include "backup/store/s3_answer.h"
#include "backup/store/s3_internal.h"
#include "backup/store/xml.h"
#include "base/mem.h"
#include "base/number.h"
#include "os/clock.h"

enum {
    UPLOAD_PART_BYTES = 16 << 20,
    PARTS_MAX = 9000, /* S3 allows 10,000 */
    UPLOAD_MARKER_SIZE = 33,
    COMPLETION_TIMEOUT_S = 900, /* a store may send almost nothing while it completes an upload */
    COMPLETION_POLLS = 12,      /* checks for an upload whose completion was not confirmed */
    POLL_INTERVAL_S = 5
};

struct upload {
    const struct store *store;
    const char *name;
    uint64_t size;
    char mark[UPLOAD_MARKER_SIZE];
    struct buffer id;   /* percent-encoded upload ID */
    struct buffer list; /* of the parts, as XML */
};

static enum error_code begin_upload(struct upload *upload, struct error *error) {
    struct s3_call call = {
        .method = "POST", .name = upload->name, .query = "uploads=", .mark = upload->mark};
    struct http_answer answer;
    struct buffer id = {0};
    uint8_t random[UPLOAD_MARKER_SIZE / 2];
    if (RAND_bytes(random, sizeof random) != 1) {
        return error_set(error, ERROR_IO,
                         "cannot get random bytes from OpenSSL's random number generator");
    }
    hex_encode(random, sizeof random, upload->mark);
    enum error_code code = s3_send(upload->store, &call, &answer, error);
    if (code != ERROR_NONE) {
        return code;
    }
    bool good = xml_find(buffer_slice(&answer.answer), "UploadId", &id) && id.size > 0;
    buffer_append(&id, "", 1);
    percent_encode((const char *)id.data, false, &upload->id);
    buffer_append(&upload->id, "", 1);
    buffer_free(&id);
    buffer_free(&answer.answer);
    return good ? code
                : error_set(error, ERROR_IO,
                            "the S3 store did not start the upload of %s: its response has no "
                            "valid UploadId",
                            upload->name);
}

static enum error_code put_part(struct upload *upload, unsigned number, struct slice part,
                                struct error *error) {
    struct buffer query = {0};
    struct http_answer answer;
    buffer_printf(&query, "partNumber=%u&uploadId=%s", number, (const char *)upload->id.data);
    struct s3_call call = {
        .method = "PUT", .name = upload->name, .query = (const char *)query.data, .body = part};
    enum error_code code = s3_send(upload->store, &call, &answer, error);
    if (code == ERROR_NONE) {
        buffer_printf(&upload->list, "<Part><PartNumber>%u</PartNumber><ETag>%s</ETag></Part>",
                      number, answer.etag);
        buffer_free(&answer.answer);
    }
    buffer_free(&query);
    return code;
}

static void query_of(const struct upload *upload, struct buffer *query) {
    buffer_printf(query, "uploadId=%s", (const char *)upload->id.data);
}

static enum error_code abort_upload(const struct upload *upload, struct error *error) {
    struct buffer query = {0};
    query_of(upload, &query);
    struct s3_call call = {.method = "DELETE",
                           .name = upload->name,
                           .query = (const char *)query.data,
                           .is_cleanup = true};
    enum error_code code = s3_send_ignoring_body(upload->store, &call, error);
    buffer_free(&query);
    return code;
}

/* Sends CompleteMultipartUpload. */
static enum error_code complete_upload(const struct upload *upload, struct error *error) {
    struct buffer query = {0};
    struct buffer body = {0};
    struct http_answer answer;
    query_of(upload, &query);
    buffer_printf(&body, "<CompleteMultipartUpload>%.*s</CompleteMultipartUpload>",
                  (int)upload->list.size, (const char *)upload->list.data);
    struct s3_call call = {.method = "POST",
                           .name = upload->name,
                           .query = (const char *)query.data,
                           .body = buffer_slice(&body),
                           .idle_timeout_s = COMPLETION_TIMEOUT_S};
    enum error_code code = s3_send(upload->store, &call, &answer, error);
    if (code == ERROR_NONE) {
        struct buffer etag = {0};
        bool has_etag = xml_find(buffer_slice(&answer.answer), "ETag", &etag);
        code = has_etag
                   ? code
                   : error_set(
                         error, ERROR_IO,
                         "the S3 store did not confirm the upload of %s: its response has no ETag",
                         upload->name);
        buffer_free(&etag);
        buffer_free(&answer.answer);
    }
    buffer_free(&query);
    buffer_free(&body);
    return code;
}

static enum error_code put_parts(struct upload *upload, struct source *source,
                                 struct error *error) {
    uint64_t part = source->size / PARTS_MAX + 1;
    part = part > UPLOAD_PART_BYTES ? part : UPLOAD_PART_BYTES;
    uint8_t *data = mem_alloc((size_t)part);
    enum error_code code = ERROR_NONE;
    uint64_t left = source->size;
    for (unsigned number = 1; left > 0 && code == ERROR_NONE; number++) {
        size_t size = (size_t)(left < part ? left : part);
        code = source->read(source, data, size, error);
        code = code == ERROR_NONE ? put_part(upload, number, slice_make(data, size), error) : code;
        left -= size;
    }
    mem_free(data);
    return code;
}

/* Returns true if the object exists with this upload's marker and size. If a completion response is
 * lost, the retry fails because the store no longer knows the upload, so only the object shows the
 * outcome. */
static bool is_completed(const struct upload *upload) {
    struct s3_call call = {
        .method = "GET", .name = upload->name, .query = "", .from = upload->size - 1};
    struct http_answer answer;
    if (s3_send(upload->store, &call, &answer, NULL) != ERROR_NONE) {
        return false;
    }
    bool joined = answer.answer.size == 1 && strcmp(answer.mark, upload->mark) == 0;
    buffer_free(&answer.answer);
    return joined;
}

/* Polls for the object, because the store may still be completing the upload after the connection
 * was lost. */
static bool poll_for_completion(const struct upload *upload, enum error_code failure) {
    bool may_come = failure == ERROR_IO || failure == ERROR_MISSING;
    bool joined = is_completed(upload);
    for (unsigned i = 1; i < COMPLETION_POLLS && may_come && !joined &&
                         !transfer_is_cancelled(&upload->store->pace);
         i++) {
        clock_sleep_ms(POLL_INTERVAL_S * UINT64_C(1000));
        joined = is_completed(upload);
    }
    return joined;
}

enum error_code s3_put_multipart(const struct store *store, const char *name, struct source *source,
                                 struct error *error) {
    struct upload upload = {.store = store, .name = name, .size = source->size};
    enum error_code code = begin_upload(&upload, error);
    if (code == ERROR_NONE) {
        code = put_parts(&upload, source, error);
        bool all_there = code == ERROR_NONE;
        code = all_there ? complete_upload(&upload, error) : code;
        if (code != ERROR_NONE && all_there && poll_for_completion(&upload, code)) {
            code = ERROR_NONE;
        } else if (code != ERROR_NONE) {
            (void)abort_upload(&upload, NULL);
        }
    }
    buffer_free(&upload.id);
    buffer_free(&upload.list);
    return code;
}

struct abandoned {
    char before[32];    /* uploads that began before this time are abandoned */
    size_t prefix_size; /* length of the target's own prefix, which is stripped from keys */
    struct s3_ids uploads;
};

static size_t collect_abandoned(void *data, struct slice xml) {
    struct abandoned *abandoned = data;
    return s3_parse_upload_list(xml, abandoned->prefix_size, abandoned->before,
                                &abandoned->uploads);
}

enum error_code s3_abort_stale_uploads(struct store *store, const char *prefix,
                                       struct error *error) {
    struct abandoned abandoned = {.prefix_size = strlen(store->target.path)};
    time_t when = clock_wall_s() - STORE_ABANDONED_S;
    const char *name;
    const char *id;
    ASSERT(clock_format(abandoned.before, sizeof abandoned.before, "%Y-%m-%dT%H:%M:%S", when) > 0);
    enum error_code code =
        s3_list_pages(store, S3_UPLOADS, prefix, collect_abandoned, &abandoned, error);
    while (code == ERROR_NONE && s3_ids_next(&abandoned.uploads, &name, &id)) {
        struct upload upload = {.store = store, .name = name};
        percent_encode(id, false, &upload.id);
        buffer_append(&upload.id, "", 1);
        code = abort_upload(&upload, error);
        code = code == ERROR_MISSING ? ERROR_NONE : code;
        buffer_free(&upload.id);
    }
    buffer_free(&abandoned.uploads.text);
    return code;
}
