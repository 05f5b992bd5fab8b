/* Paginated listings of objects, object versions and multipart uploads.
 *
 * Not every store lists keys in lexicographic order (S3 directory buckets do not), so progress is
 * never judged by comparing keys. A listing continues for as long as the store returns a cursor
 * that has not been used yet, within the limits below. */
#include <openssl/sha.h>
#include <search.h>

#include "backup/store/s3_answer.h"
#include "backup/store/s3_internal.h"
#include "backup/store/xml.h"
#include "base/mem.h"
#include "base/number.h"

enum {
    IDLE_PAGES_MAX = 1000, /* consecutive pages with nothing new; deleted keys can cause some */
    PAGES_MAX = 100000,
    ENTRIES_MAX = 10000000
};

/* --- detecting a listing that never ends ------------------------------------------------------ */

struct pagination {
    void *cursors; /* tsearch() set of the cursors that were used */
    void *samples; /* tsearch() set with one entry of each page */
    unsigned n_pages;
    unsigned n_idle_pages;
};

static int compare_hashes(const void *a, const void *b) {
    return memcmp(a, b, SHA256_DIGEST_LENGTH);
}

/* Returns false if `text` is empty or already in the set. The set holds hashes because the store
 * chooses the length of the text. */
static bool insert_if_unseen(void **set, const struct buffer *text) {
    if (text->size == 0) {
        return false;
    }
    uint8_t *hash = mem_alloc(SHA256_DIGEST_LENGTH);
    SHA256(text->data, text->size, hash);
    uint8_t *const *stored = tsearch(hash, set, compare_hashes);
    if (stored != NULL && *stored == hash) {
        return true;
    }
    mem_free(hash);
    return false;
}

/* Counts a truncated page, of which `sample` identifies one entry. Returns false at a limit. */
static bool count_page(struct pagination *pages, const struct buffer *sample, size_t n_entries) {
    pages->n_idle_pages = insert_if_unseen(&pages->samples, sample) ? 0 : pages->n_idle_pages + 1;
    pages->n_pages++;
    return pages->n_idle_pages <= IDLE_PAGES_MAX && pages->n_pages < PAGES_MAX &&
           n_entries < ENTRIES_MAX;
}

static void pagination_free(struct pagination *pages) {
    tdestroy(pages->cursors, mem_free);
    tdestroy(pages->samples, mem_free);
}

static enum error_code refuse(const struct store *store, const char *what, struct error *error) {
    return error_set(error, ERROR_IO,
                     "%s: the store's list of %s does not end: the store repeats pages, returns no "
                     "usable continuation token, or exceeds the limit of %d pages or %d entries",
                     store->target.endpoint, what, PAGES_MAX, ENTRIES_MAX);
}

/* --- queries, whose parameters must be sorted for the signature ------------------------------- */

/* Appends "name=value&", unless the value is empty. */
static void put_parameter(struct buffer *query, const char *name, struct buffer *value) {
    if (value->size > 0) {
        buffer_append(value, "", 1);
        value->size--;
        buffer_printf(query, "%s=", name);
        percent_encode((const char *)value->data, false, query);
        buffer_append(query, "&", 1);
    }
}

static void put_prefix(struct buffer *query, const struct store *store, const char *prefix) {
    buffer_printf(query, "prefix=");
    percent_encode(store->target.path, false, query);
    percent_encode(prefix, false, query);
    buffer_append(query, "&", 1);
}

/* Sends and frees a query that ends with "&". */
static enum error_code request_page(const struct store *store, struct buffer *query,
                                    const char *end, struct http_answer *answer,
                                    struct error *error) {
    query->data[query->size - 1] = '\0';
    struct s3_call call = {.method = "GET", .query = (const char *)query->data, .end = end};
    enum error_code code = s3_send(store, &call, answer, error);
    buffer_free(query);
    return code;
}

/* --- objects ---------------------------------------------------------------------------------- */

/* Reads the page that follows `more`: by its token if it has one, otherwise by its last key. */
static enum error_code read_objects(const struct store *store, const char *prefix,
                                    struct store_list *list, struct s3_page_cursor *more,
                                    struct error *error) {
    struct buffer query = {0};
    struct http_answer answer;
    put_parameter(&query, "continuation-token", &more->token);
    buffer_printf(&query, "encoding-type=url&list-type=2&");
    put_prefix(&query, store, prefix);
    if (more->token.size == 0) {
        put_parameter(&query, "start-after", &more->last);
    }
    enum error_code code = request_page(store, &query, "</ListBucketResult>", &answer, error);
    if (code == ERROR_NONE) {
        code = s3_parse_object_list(buffer_slice(&answer.answer), strlen(store->target.path), list,
                                    more, error);
        buffer_free(&answer.answer);
    }
    return code;
}

static bool is_sorted_from(const struct store_list *list, size_t first) {
    for (size_t i = first > 0 ? first : 1; i < list->n; i++) {
        if (strcmp(list->entries[i - 1].name, list->entries[i].name) > 0) {
            return false;
        }
    }
    return true;
}

/* Some stores omit the token or repeat it. The listing then resumes after the last key, which is
 * only complete if the store sorts its keys. */
enum error_code s3_list_objects(struct store *store, const char *prefix, struct store_list *list,
                                struct error *error) {
    struct pagination pages = {0};
    struct s3_page_cursor more = {.is_cut = false};
    bool is_sorted = true;
    bool needs_order = false;
    enum error_code code;
    do {
        size_t n_before = list->n;
        code = read_objects(store, prefix, list, &more, error);
        is_sorted = is_sorted && is_sorted_from(list, n_before);
        bool advances = !more.is_cut || count_page(&pages, &more.last, list->n);
        if (more.is_cut && !insert_if_unseen(&pages.cursors, &more.token)) {
            more.token.size = 0;
            needs_order = true;
            advances = advances && pages.n_idle_pages == 0;
        }
        if (code == ERROR_NONE && (!advances || (needs_order && !is_sorted))) {
            code = refuse(store, "files", error);
        }
    } while (code == ERROR_NONE && more.is_cut);
    pagination_free(&pages);
    buffer_free(&more.token);
    buffer_free(&more.last);
    return code;
}

/* --- versions and uploads, whose cursor is a key and an id ------------------------------------ */

static const struct listing_names {
    const char *resource;
    const char *id_element;
    const char *next_id_element;
    const char *id_parameter;
} listings[] = {
    [S3_VERSIONS] = {"versions", "VersionId", "NextVersionIdMarker", "version-id-marker"},
    [S3_UPLOADS] = {"uploads", "UploadId", "NextUploadIdMarker", "upload-id-marker"}};

struct markers {
    struct buffer key;
    struct buffer id;
};

static bool is_truncated(struct slice xml) {
    struct buffer text = {0};
    bool truncated =
        xml_find(xml, "IsTruncated", &text) && slice_equal_nocase(buffer_slice(&text), "true");
    buffer_free(&text);
    return truncated;
}

/* Reads the markers of a truncated page. Returns false if the listing makes no progress. */
static bool advance(struct pagination *pages, const struct listing_names *names, struct slice xml,
                    size_t n_entries, struct markers *next) {
    struct buffer cursor = {0};
    struct buffer sample = {0};
    next->key.size = 0;
    next->id.size = 0;
    (void)xml_find(xml, "NextKeyMarker", &next->key);
    (void)xml_find(xml, names->next_id_element, &next->id);
    put_parameter(&cursor, "key-marker", &next->key);
    put_parameter(&cursor, names->id_parameter, &next->id);
    (void)xml_find(xml, "Key", &sample);
    (void)xml_find(xml, names->id_element, &sample);
    bool advances = next->key.size > 0 && insert_if_unseen(&pages->cursors, &cursor) &&
                    count_page(pages, &sample, n_entries);
    buffer_free(&cursor);
    buffer_free(&sample);
    return advances;
}

enum error_code s3_list_pages(const struct store *store, enum s3_listing listing,
                              const char *prefix, s3_collect_fn *collect, void *data,
                              struct error *error) {
    const struct listing_names *names = &listings[listing];
    struct pagination pages = {0};
    struct markers next = {.key = {0}};
    size_t n_entries = 0;
    enum error_code code = ERROR_NONE;
    for (bool has_more = true; has_more && code == ERROR_NONE;) {
        struct buffer query = {0};
        struct http_answer answer;
        put_parameter(&query, "key-marker", &next.key);
        put_prefix(&query, store, prefix);
        put_parameter(&query, names->id_parameter, &next.id);
        buffer_printf(&query, "%s=&", names->resource);
        code = request_page(store, &query, NULL, &answer, error);
        if (code != ERROR_NONE) {
            break;
        }
        struct slice xml = buffer_slice(&answer.answer);
        n_entries += collect(data, xml);
        has_more = is_truncated(xml);
        if (!xml_visit(xml, NULL, NULL)) {
            code = error_set(error, ERROR_IO, "the store's list of %s is not valid XML",
                             names->resource);
        } else if (has_more && !advance(&pages, names, xml, n_entries, &next)) {
            code = refuse(store, names->resource, error);
        }
        buffer_free(&answer.answer);
    }
    pagination_free(&pages);
    buffer_free(&next.key);
    buffer_free(&next.id);
    return code;
}
