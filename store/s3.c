/* An S3-compatible store. A file of up to 16 MiB is one request. */
#include "base/mem.h"
#include "store/s3_answer.h"
#include "store/s3_internal.h"

enum { WHOLE_MAX = 16 << 20 /* larger files go in parts */ };

static enum error_code put(struct store *store, const char *name, struct source *source,
                           struct error *error) {
    if (source->size > WHOLE_MAX) {
        return s3_put_large(store, name, source, error);
    }
    uint8_t *data = mem_alloc((size_t)source->size + 1);
    struct s3_call call = {.method = "PUT", .name = name, .query = ""};
    enum error_code code = source->read(source, data, (size_t)source->size, error);
    call.body = slice_make(data, (size_t)source->size);
    code = code == ERROR_NONE ? s3_tell(store, &call, error) : code;
    mem_free(data);
    return code;
}

static enum error_code copy(struct store *store, const char *from, const char *to,
                            struct error *error) {
    struct buffer source = {0};
    buffer_printf(&source, "/%s/", store->place.bucket);
    s3_encode(store->place.path, true, &source);
    s3_encode(from, true, &source);
    buffer_append(&source, "", 1);
    /* It may fail behind its status 200. */
    struct s3_call call = {.method = "PUT",
                           .name = to,
                           .query = "",
                           .copy_source = (const char *)source.data,
                           .end = "</CopyObjectResult>"};
    enum error_code code = s3_tell(store, &call, error);
    buffer_free(&source);
    return code;
}

/* --- the rest --------------------------------------------------------------------------------- */

static enum error_code get(struct store *store, const char *name, struct sink *sink,
                           struct error *error) {
    struct s3_call call = {.method = "GET", .name = name, .query = "", .to = sink};
    return s3_tell(store, &call, error);
}

/* Where a list goes on, and what was had before. */
struct place_in_list {
    struct buffer token; /* empty: behind `name` */
    struct buffer name;
    unsigned n_empty; /* answers without a name, one after the other */
};

static void put_parameter(struct buffer *query, const char *name, const struct buffer *value) {
    buffer_printf(query, "%s=", name);
    s3_encode((const char *)value->data, false, query);
}

/* Up to 1000 names. */
static enum error_code list_some(const struct store *store, const char *prefix,
                                 const struct place_in_list *at, struct store_list *list,
                                 struct s3_more *more, struct error *error) {
    struct buffer query = {0};
    struct http_answer answer;
    if (at->token.size > 0) {
        put_parameter(&query, "continuation-token", &at->token);
        buffer_append(&query, "&", 1);
    }
    buffer_printf(&query, "encoding-type=url&list-type=2&prefix=");
    s3_encode(store->place.path, false, &query);
    s3_encode(prefix, false, &query);
    if (at->token.size == 0 && at->name.size > 0) {
        put_parameter(&query, "&start-after", &at->name);
    }
    buffer_append(&query, "", 1);
    struct s3_call call = {
        .method = "GET", .query = (const char *)query.data, .end = "</ListBucketResult>"};
    enum error_code code = s3_ask(store, &call, &answer, error);
    if (code == ERROR_NONE) {
        code = s3_answer_list(buffer_slice(&answer.answer), strlen(store->place.path), list, more,
                              error);
        buffer_free(&answer.answer);
    }
    buffer_free(&query);
    return code;
}

static void replace(struct buffer *to, const struct buffer *from) {
    to->size = 0;
    buffer_append_slice(to, buffer_slice(from));
    buffer_append(to, "", 1);
    to->size--;
}

/* A token that is missing, or the one that was just used, leads nowhere: then the last name tells
 * where to go on. False: the list does not come to its end so, either. */
static bool move_on(struct place_in_list *at, const struct s3_more *more) {
    enum { EMPTY_MAX = 1000 }; /* names that were removed may leave some */
    bool is_new =
        more->token.size > 0 && !slice_equal(buffer_slice(&more->token), buffer_slice(&at->token));
    int order = slice_compare(buffer_slice(&more->last), buffer_slice(&at->name));
    at->n_empty = order == 0 ? at->n_empty + 1 : 0;
    if (order < 0 || (order == 0 && !is_new) || at->n_empty > EMPTY_MAX) {
        return false;
    }
    replace(&at->name, &more->last);
    at->token.size = 0;
    if (is_new) {
        replace(&at->token, &more->token);
    }
    return true;
}

static enum error_code list_files(struct store *store, const char *prefix, struct store_list *list,
                                  struct error *error) {
    struct place_in_list at = {.n_empty = 0};
    struct s3_more more = {.is_cut = false};
    enum error_code code;
    do {
        code = list_some(store, prefix, &at, list, &more, error);
        if (code == ERROR_NONE && more.is_cut && !move_on(&at, &more)) {
            code = error_set(error, ERROR_IO, "%s: the store's list of files does not end",
                             store->place.endpoint);
        }
    } while (code == ERROR_NONE && more.is_cut);
    buffer_free(&at.token);
    buffer_free(&at.name);
    buffer_free(&more.token);
    buffer_free(&more.last);
    return code;
}

static enum error_code tidy(struct store *store, const char *prefix, struct error *error) {
    enum error_code code = s3_drop_uploads(store, prefix, error);
    return code == ERROR_NONE ? s3_drop_versions(store, prefix, error) : code;
}

static const char *kept(const struct store *store) {
    const struct s3 *s3 = store->data;
    return s3->kept[0] != '\0' ? s3->kept : NULL;
}

static void close_s3(struct store *store) {
    struct s3 *s3 = store->data;
    store_http_close(s3->http);
    s3_keys_free(&s3->keys);
    mem_free(s3);
}

static const struct store_kind kind = {.put = put,
                                       .copy = copy,
                                       .get = get,
                                       .list = list_files,
                                       .remove = s3_remove,
                                       .tidy = tidy,
                                       .kept = kept,
                                       .close = close_s3};

enum error_code store_s3_open(struct store *store, struct error *error) {
    struct s3 *s3 = mem_zalloc(1, sizeof *s3);
    s3->host = strstr(store->place.endpoint, "://") + 3;
    s3->host_size = strcspn(s3->host, "/");
    enum error_code code = s3_keys_read(store->place.credentials, &s3->keys, error);
    code = code == ERROR_NONE ? store_http_open(&s3->http, store->place.ca_file, error) : code;
    store->kind = &kind;
    store->data = s3;
    return code;
}
