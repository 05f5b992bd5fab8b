/* The backend for S3-compatible stores. */
#include "backup/store/s3_internal.h"
#include "base/mem.h"
#include "base/number.h"

enum { SINGLE_PUT_MAX = 16 << 20 /* larger files use a multipart upload */ };

static enum error_code put(struct store *store, const char *name, struct source *source,
                           struct error *error) {
    if (source->size > SINGLE_PUT_MAX) {
        return s3_put_multipart(store, name, source, error);
    }
    uint8_t *data = mem_alloc((size_t)source->size + 1);
    struct s3_call call = {.method = "PUT", .name = name, .query = ""};
    enum error_code code = source->read(source, data, (size_t)source->size, error);
    call.body = slice_make(data, (size_t)source->size);
    code = code == ERROR_NONE ? s3_send_ignoring_body(store, &call, error) : code;
    mem_free(data);
    return code;
}

static enum error_code copy(struct store *store, const char *from, const char *to,
                            struct error *error) {
    struct buffer source = {0};
    buffer_printf(&source, "/%s/", store->target.bucket);
    percent_encode(store->target.path, true, &source);
    percent_encode(from, true, &source);
    buffer_append(&source, "", 1);
    /* A copy can fail after the status 200 has been sent. */
    struct s3_call call = {.method = "PUT",
                           .name = to,
                           .query = "",
                           .copy_source = (const char *)source.data,
                           .end = "</CopyObjectResult>"};
    enum error_code code = s3_send_ignoring_body(store, &call, error);
    buffer_free(&source);
    return code;
}

/* ---- other operations ---- */

static enum error_code get(struct store *store, const char *name, struct sink *sink,
                           struct error *error) {
    struct s3_call call = {.method = "GET", .name = name, .query = "", .to = sink};
    return s3_send_ignoring_body(store, &call, error);
}

static enum error_code reclaim_space(struct store *store, const char *prefix, struct error *error) {
    enum error_code code = s3_abort_stale_uploads(store, prefix, error);
    return code == ERROR_NONE ? s3_delete_old_versions(store, prefix, error) : code;
}

static const char *unreclaimed_warning(const struct store *store) {
    const struct s3 *s3 = store->data;
    return s3->unreclaimed_warning[0] != '\0' ? s3->unreclaimed_warning : NULL;
}

static void close_s3(struct store *store) {
    struct s3 *s3 = store->data;
    store_http_close(s3->http);
    s3_keys_free(&s3->keys);
    mem_free(s3);
}

static const struct store_backend kind = {.put = put,
                                          .copy = copy,
                                          .get = get,
                                          .list = s3_list_objects,
                                          .remove = s3_remove,
                                          .reclaim_space = reclaim_space,
                                          .unreclaimed_warning = unreclaimed_warning,
                                          .close = close_s3};

enum error_code store_s3_open(struct store *store, struct error *error) {
    struct s3 *s3 = mem_zalloc(1, sizeof *s3);
    s3->host = strstr(store->target.endpoint, "://") + 3;
    s3->host_size = strcspn(s3->host, "/");
    enum error_code code = s3_keys_read(store->target.credentials, &s3->keys, error);
    code = code == ERROR_NONE ? store_http_open(&s3->http, store->target.ca_file, error) : code;
    store->kind = &kind;
    store->data = s3;
    return code;
}
